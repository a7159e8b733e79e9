//! A Holdfast that stands alone in the core and takes the sessions that the ones under test pass on.

use std::net::Ipv4Addr;

use crate::namespace::Namespace;
use crate::node_config::Settings;

/// Shared by both sides.
pub const SECRET: &str = "between two LNSs";

/// What those who pass all sessions on to `address` say of it.
pub fn sections(address: Ipv4Addr) -> String {
    format!(
        "[[forward]]\nname = \"next\"\nlacs = [\"any\"]\nendpoints = [\"{address}\"]\nsecret = \"{SECRET}\"\n"
    )
}

/// Its own. Its subscribers may reach `host`, an address of its namespace; they cannot reach `address`, to which tunnels lead.
pub fn settings(core: &Namespace, address: Ipv4Addr, host: Ipv4Addr) -> Settings {
    Settings {
        shards: 1,
        tun: "always",
        listen: Some((address, 1701).into()),
        pool: "100.96.0.0/15",
        lac: "host_name = \"*\"\nsecret = \"between two LNSs\"",
        sections: format!("[protect]\nopen = [\"permit in ip from any to {host}\"]\n"),
        launcher: core.launcher(),
        ..Settings::default()
    }
}
