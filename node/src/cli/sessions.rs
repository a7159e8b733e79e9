//! `holdfast sessions`: lists, searches and sorts sessions.

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_api::frontend::human::{dash, or_dash};
use holdfast_api::{Order, Reply, Request, SessionInfo, SessionSelection};

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, name_argument, request};

mod details;

pub(super) use details::show;

/// The arguments that filter, sort and limit the session list.
#[derive(Debug, Args)]
pub(crate) struct SessionListArgs {
    /// List only the sessions of this user
    #[arg(long, value_name = "NAME", conflicts_with_all = ["find", "selection"], value_parser = name_argument())]
    user: Option<String>,
    /// List only the sessions that match this search text
    ///
    /// WHO is a user name or part of it, a calling number, a circuit ID, a remote ID, an address, a network
    /// or a LAC.
    #[arg(long, value_name = "WHO", conflicts_with = "selection", value_parser = name_argument())]
    find: Option<String>,
    #[command(flatten)]
    selection: SessionSelection,
    /// Sort by this value, highest first, and list only the top sessions
    #[arg(long, value_enum, value_name = "KEY")]
    sort: Option<Order>,
    /// With --sort, list this many sessions [default: 20]
    #[arg(long, value_name = "NUMBER", requires = "sort")]
    top: Option<usize>,
}

/// Prints the list of sessions.
pub(super) fn sessions(node: &NodeArgs, which: SessionListArgs, format: ListFormat) -> Result<(), CliError> {
    let request = match which.find {
        Some(query) => Request::Find { who: query },
        None if which.selection.is_empty() => Request::Sessions { user: which.user },
        None => Request::Select { selection: which.selection },
    };
    match which.sort {
        None => request::list(node, request, printer(format), session),
        Some(order) => {
            let request = Request::Rank { list: request.into(), order, top: which.top.unwrap_or(20) };
            request::list(node, request, printer(format).without_count(), session)
        }
    }
}

pub(super) fn printer(format: ListFormat) -> ListPrinter<SessionInfo, 14> {
    ListPrinter::new(format, "session", columns(), row)
}

fn session(reply: Reply) -> Option<SessionInfo> {
    match reply {
        Reply::Session(info) => Some(*info),
        _ => None,
    }
}

fn columns() -> TextTable<14> {
    TextTable::new([
        ("SESSION", Left),
        ("USER", Left),
        ("ADDRESS", Left),
        ("STATE", Left),
        ("CONNECTED", Right),
        ("RX", Right),
        ("TX", Right),
        ("DROPS", Right),
        ("AUTH", Left),
        ("MRU", Right),
        ("LIMIT DOWN/UP", Right),
        ("CURRENT RATE", Right),
        ("FILTERS", Left),
        ("CALLING", Left),
    ])
}

fn row(info: &SessionInfo) -> [String; 14] {
    let rates = [info.rate_down_bits_per_second, info.rate_up_bits_per_second];
    let own_rules = (!info.filter_rules.is_empty()).then_some("(rules)");
    let filters: Vec<&str> = info.filters.iter().map(String::as_str).chain(own_rules).collect();
    [
        format!("{}/{}", info.tunnel_id, info.session_id),
        or_dash(&info.user),
        or_dash(
            info.address
                .as_deref()
                .or(info.link_prefix.as_deref())
                .or(info.delegated_prefix.as_deref())
                .unwrap_or_default(),
        ) + if info.vrf.is_empty() { "" } else { "%" }
            + &info.vrf,
        if info.unverified.is_some() && info.state == "open" {
            "unverified".into()
        } else {
            info.state.clone()
        },
        info.connected_seconds.map_or_else(dash, human::duration),
        human::octets(info.rx_octets),
        human::octets(info.tx_octets),
        info.drops.to_string(),
        or_dash(&info.auth_method),
        info.mru.to_string(),
        or_dash(&match rates {
            [0, 0] => String::new(),
            rates => rates.map(human::rate).join("/"),
        }),
        info.tx_rate_bits_per_second
            .zip(info.rx_rate_bits_per_second)
            .map_or_else(dash, |(down, up)| [down, up].map(human::speed).join("/")),
        or_dash(&filters.join(",")),
        or_dash(&info.calling_number),
    ]
}
