//! The LNS in the core to which Holdfast passes the sessions on.

use std::net::Ipv4Addr;
use std::path::Path;

use holdfast_host::{Error, Result};
use holdfast_lab::next_lns;
use holdfast_lab::node_config::{NodeUnderTest, Settings};

use super::bed::{Bed, CORE};

/// Where it listens.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 3);

/// What the server under test says of it.
pub fn sections() -> String {
    next_lns::sections(ADDRESS)
}

/// Starts it, on the cores that are not the server's.
pub fn start(bed: &Bed, program: &Path) -> Result<NodeUnderTest> {
    bed.core.ip(&format!("addr replace {ADDRESS}/24 dev eth0"))?;
    let settings = Settings {
        // An XDP program on the core's interface would disturb the count of arrivals.
        tun_lines: "fast_path = []\n".to_owned(),
        ..next_lns::settings(&bed.core, ADDRESS, CORE)
    };
    let mut node =
        NodeUnderTest::with(program, &settings).map_err(|source| Error::io("configuration", source))?;
    node.daemon.start().map_err(Error::unmet)?;
    Ok(node)
}

/// While this lives the LNS does nothing, so that what arrives is counted and dropped at the cost of a full socket.
pub struct Asleep<'a>(&'a NodeUnderTest);

impl<'a> Asleep<'a> {
    pub fn new(node: &'a NodeUnderTest) -> Result<Self> {
        node.daemon.freeze().map_err(Error::unmet)?;
        Ok(Self(node))
    }
}

impl Drop for Asleep<'_> {
    fn drop(&mut self) {
        // One that cannot be woken has ended, which the next cell shows.
        let _ = self.0.daemon.thaw();
    }
}
