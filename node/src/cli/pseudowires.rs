//! `holdfast pseudowires`: lists the Ethernet pseudowires and their state.

use holdfast_api::frontend::human;
use holdfast_api::{EthernetInfo, Reply, Request};

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, request};

/// Lists the Ethernet pseudowires.
pub(super) fn list(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let table = TextTable::new([
        ("PSEUDOWIRE", Left),
        ("STATE", Left),
        ("UP FOR", Right),
        ("TRUNK", Left),
        ("VLAN", Right),
        ("PEER", Left),
        ("NODE", Right),
        ("MACS", Right),
        ("SESSION", Left),
        ("REASON", Left),
    ]);
    let pick = |reply| match reply {
        Reply::Pseudowire(info) => Some(*info),
        _ => None,
    };
    request::list(node, Request::Pseudowires, ListPrinter::new(format, "pseudowire", table, row), pick)
}

fn row(info: &EthernetInfo) -> [String; 10] {
    let of_session = |text: String| if info.session_id > 0 { text } else { String::new() };
    [
        info.name.clone(),
        info.state.clone(),
        if info.is_up() { human::duration(info.age_seconds) } else { String::new() },
        info.trunk.clone(),
        info.vlan.map_or_else(|| "all".to_owned(), |vlan| vlan.to_string()),
        info.peer.clone(),
        of_session(info.owner.to_string()),
        of_session(info.addresses.to_string()),
        of_session(format!("{}/{}", info.tunnel_id, info.session_id)),
        info.reason.clone(),
    ]
}
