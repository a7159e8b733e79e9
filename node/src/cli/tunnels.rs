//! `holdfast tunnels`: lists the tunnels.

use holdfast_api::frontend::human;
use holdfast_api::{Reply, Request, TunnelInfo};

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::request::list;
use super::{CliError, NodeArgs};

/// `holdfast tunnels`
pub(super) fn tunnels(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let table = TextTable::new([
        ("TUNNEL", Right),
        ("PEER", Left),
        ("HOST NAME", Left),
        ("PROFILE", Left),
        ("STATE", Left),
        ("SESSIONS", Right),
        ("SHARD", Right),
        ("NS", Right),
        ("NR", Right),
        ("UNACKED", Right),
        ("WINDOW", Right),
        ("AGE", Right),
        ("L2TP", Left),
        ("IPSEC", Left),
    ]);
    let pick = |reply| match reply {
        Reply::Tunnel(info) => Some(*info),
        _ => None,
    };
    list(node, Request::Tunnels, ListPrinter::new(format, "tunnel", table, tunnel_row), pick)
}

fn tunnel_row(info: &TunnelInfo) -> [String; 14] {
    [
        info.tunnel_id.to_string(),
        info.peer.clone(),
        info.host_name.clone(),
        info.profile.clone(),
        info.state.clone(),
        info.sessions.to_string(),
        info.shard.to_string(),
        info.ns.to_string(),
        info.nr.to_string(),
        info.unacknowledged.to_string(),
        info.peer_window.to_string(),
        human::duration(info.age_seconds),
        match (info.version, info.transport.as_str()) {
            (3, transport) => format!("v3/{transport}"),
            _ => "v2".to_owned(),
        },
        info.ipsec.as_ref().map_or_else(String::new, |ipsec| ipsec.text.clone()),
    ]
}
