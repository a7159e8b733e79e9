//! The LNS to which the nodes relay sessions in the tunnel switching scenarios. It runs in the core
//! namespace.

use std::net::Ipv4Addr;
use std::path::Path;

use super::error::Result;
use super::topology::CORE;
use crate::namespace::Namespace;
use crate::next_lns;
use crate::node_config::NodeUnderTest;

/// Listen address of the next LNS.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 20, 0, 3);

/// Returns the configuration that makes the nodes switch all sessions to the next LNS.
pub fn sections() -> String {
    next_lns::sections(ADDRESS)
}

/// Starts the next LNS. Its subscribers may ping its host, which is the core host.
pub fn start(program: &Path, core: &Namespace) -> Result<NodeUnderTest> {
    core.ip(&format!("addr add {ADDRESS}/24 dev r2"))?;
    let mut node = NodeUnderTest::with(program, &next_lns::settings(core, ADDRESS, CORE))?;
    node.daemon.start()?;
    Ok(node)
}
