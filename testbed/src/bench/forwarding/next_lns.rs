//! The LNS to which the server under test relays sessions in the tunnel switching benchmark. It runs in the
//! core namespace.

use std::net::Ipv4Addr;
use std::path::Path;

use holdfast_host::Result;
use holdfast_lab::next_lns;
use holdfast_lab::node_config::{NodeUnderTest, Settings};

use super::topology::{BenchTopology, CORE};

/// Listen address of the next LNS.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 3);

/// Returns the configuration that makes the server under test switch sessions to the next LNS.
pub(crate) fn sections() -> String {
    next_lns::sections(ADDRESS)
}

/// Starts the next LNS on the cores that the server does not use.
pub(super) fn start(bed: &BenchTopology, program: &Path) -> Result<NodeUnderTest> {
    bed.core.ip(&format!("addr replace {ADDRESS}/24 dev eth0"))?;
    let settings = Settings {
        // An XDP program on the core's interface would disturb the count of arrivals.
        tun_lines: "fast_path = []\n".to_owned(),
        ..next_lns::settings(&bed.core, ADDRESS, CORE)
    };
    NodeUnderTest::start(program, &settings)
}

/// Keeps the next LNS stopped with SIGSTOP until dropped. Its interface still counts packets, and its full
/// socket drops them cheaply.
pub(crate) struct FreezeGuard<'a>(&'a NodeUnderTest);

impl<'a> FreezeGuard<'a> {
    pub(super) fn new(node: &'a NodeUnderTest) -> Result<Self> {
        node.daemon.freeze()?;
        Ok(Self(node))
    }
}

impl Drop for FreezeGuard<'_> {
    fn drop(&mut self) {
        // Thawing fails only if the process has exited, which the next case detects.
        let _ = self.0.daemon.thaw();
    }
}
