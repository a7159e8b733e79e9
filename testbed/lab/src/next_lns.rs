//! Configures the next LNS for tunnel switching tests: a standalone Holdfast in the core that terminates the
//! switched sessions.

use std::net::Ipv4Addr;

use crate::namespace::Namespace;
use crate::node_config::Settings;

/// Tunnel secret between the nodes under test and the next LNS.
pub const SECRET: &str = "between two LNSs";

/// Returns the `[[forward]]` section that switches all sessions to `address`.
pub fn sections(address: Ipv4Addr) -> String {
    format!(
        "[[forward]]\nname = \"next\"\nlacs = [\"any\"]\nendpoints = [\"{address}\"]\nsecret = \"{SECRET}\"\n"
    )
}

/// Returns the settings of the next LNS. Its subscribers may reach `host`, an address in its namespace, but
/// not the tunnel endpoint `address`.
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
