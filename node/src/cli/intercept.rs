//! `holdfast intercept`.

use std::net::IpAddr;

use clap::{ArgGroup, Args, Subcommand};
use holdfast_api::frontend::human;
use holdfast_api::{InterceptLogEntry, InterceptOperation, InterceptOrder, NewIntercept, Reply, Request};
use holdfast_telemetry::dates::{format_unix_s, local_offset, parse_unix_s};

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, request};

#[derive(Debug, Subcommand)]
pub(super) enum InterceptCommand {
    /// List the orders in force, with their copies and problems
    List(Common),
    /// Copy the packets of a user, a line or the holder of an address
    Add(AddArgs),
    /// End the orders with an intercept ID, whoever has given them
    End {
        /// The intercept ID
        id: u32,
        #[command(flatten)]
        common: Common,
    },
    /// Show who has given and ended orders, the refused orders, and the gaps in the copies
    Log {
        /// Only this intercept ID
        id: Option<u32>,
        #[command(flatten)]
        common: Common,
    },
}

#[derive(Debug, Args)]
pub(super) struct Common {
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    format: ListFormat,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub(super) struct AddArgs {
    /// The intercept ID, a decimal number that the device finds in each copy
    id: u32,
    /// The name of a mediation device in the configuration
    #[arg(long, value_name = "NAME")]
    device: String,
    /// A user name
    #[arg(long, group = "target", value_name = "NAME")]
    user: Option<String>,
    /// A calling number, circuit ID or remote ID, exactly as "holdfast session" shows it
    #[arg(long, group = "target")]
    line: Option<String>,
    /// An address that a subscriber has now; the order stays with that subscriber
    #[arg(long, group = "target")]
    address: Option<IpAddr>,
    /// The VRF of the address
    #[arg(long, requires = "address", value_name = "NAME")]
    vrf: Option<String>,
    /// When the order ends, such as "2030-01-31 23:59"; a date alone means its 00:00
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<u64>,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(command: InterceptCommand) -> Result<(), CliError> {
    match command {
        InterceptCommand::List(common) => orders(&common, InterceptOperation::List, "order"),
        InterceptCommand::End { id, common } => orders(&common, InterceptOperation::End(id), "ended order"),
        InterceptCommand::Log { id, common } => log(&common, id),
        InterceptCommand::Add(AddArgs { id, device, user, line, address, vrf, until, common }) => {
            let order = NewIntercept { id, device, user, line, address, vrf, until_unix_s: until };
            orders(&common, InterceptOperation::Give(order), "order")
        }
    }
}

fn orders(common: &Common, operation: InterceptOperation, noun: &'static str) -> Result<(), CliError> {
    let table = TextTable::new([
        ("ID", Right),
        ("TARGET", Left),
        ("DEVICE", Left),
        ("GIVEN BY", Left),
        ("UNTIL", Left),
        ("SESSIONS", Right),
        ("COPIED", Right),
        ("LOST", Right),
        ("PROBLEMS", Left),
    ]);
    let row = |it: &InterceptOrder| {
        [
            it.id.to_string(),
            target([&it.user, &it.line, &it.acct_session_id]),
            it.device.clone(),
            it.given_by.clone(),
            it.until_unix_s.map_or_else(human::dash, time),
            human::number(it.sessions),
            human::number(it.copied),
            human::number(it.lost),
            human::or_dash(&it.problems.join(". ")),
        ]
    };
    let request = Request::Intercept { operation, operator: String::new() };
    request::list(&common.node, request, ListPrinter::new(common.format, noun, table, row), |reply| {
        match reply {
            Reply::Intercept(it) => Some(*it),
            _ => None,
        }
    })
}

fn log(common: &Common, id: Option<u32>) -> Result<(), CliError> {
    let table = TextTable::new([
        ("TIME", Left),
        ("NODE", Right),
        ("EVENT", Left),
        ("ID", Right),
        ("TARGET", Left),
        ("BY", Left),
        ("DETAIL", Left),
    ]);
    let row = |it: &InterceptLogEntry| {
        [
            time(it.time_unix_s),
            it.node.to_string(),
            format!("{:?}", it.event).to_lowercase(),
            it.id.to_string(),
            target([&it.user, &it.line, &it.acct_session_id]),
            human::or_dash(&it.by),
            human::or_dash(&it.text),
        ]
    };
    let request = Request::Intercept { operation: InterceptOperation::Log(id), operator: String::new() };
    request::list(&common.node, request, ListPrinter::new(common.format, "event", table, row), |reply| {
        match reply {
            Reply::InterceptLog(it) => Some(*it),
            _ => None,
        }
    })
}

fn target(parts: [&String; 3]) -> String {
    let named = ["user", "line", "session"].iter().zip(parts).filter(|(_, part)| !part.is_empty());
    human::or_dash(&Vec::from_iter(named.map(|(kind, part)| format!("{kind} {part}"))).join(", "))
}

fn time(unix_s: u64) -> String {
    format_unix_s(unix_s, local_offset)
}

fn parse_time(text: &str) -> Result<u64, &'static str> {
    let unix_s = parse_unix_s(text, local_offset).and_then(|it| it.try_into().ok());
    unix_s.ok_or("must be a time such as \"2030-01-31 23:59\" or 2030-01-31T23:59+01:00")
}
