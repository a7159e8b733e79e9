//! The LNS in the core to which the cluster passes all its sessions on.

use std::net::Ipv4Addr;
use std::path::Path;

use super::bed::CORE;
use super::error::Result;
use crate::namespace::Namespace;
use crate::next_lns;
use crate::node_config::NodeUnderTest;

/// Where it listens.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 20, 0, 3);

/// What the nodes of the cluster say of it.
pub fn sections() -> String {
    next_lns::sections(ADDRESS)
}

/// Starts it. Its subscribers may ping its host: that is the core.
pub fn start(program: &Path, core: &Namespace) -> Result<NodeUnderTest> {
    core.ip(&format!("addr add {ADDRESS}/24 dev r2"))?;
    let mut node = NodeUnderTest::with(program, &next_lns::settings(core, ADDRESS, CORE))?;
    node.daemon.start()?;
    Ok(node)
}
