//! `holdfast blackhole`.

use std::net::IpAddr;

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_api::{BlackholeInfo, Reply, Request};
use holdfast_io::clock;

use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, request};

#[derive(Debug, Args)]
pub(super) struct BlackholeArgs {
    /// The subscriber's address; for IPv6, any address in the prefix
    #[arg(requires = "action", value_parser = parse_address)]
    address: Option<IpAddr>,
    /// How long it lasts from now on, such as 30m; at most 7d
    #[arg(long = "for", value_name = "DURATION", group = "action", requires = "address", value_parser = human::parse_period)]
    seconds: Option<u64>,
    /// End it now
    #[arg(long, group = "action", requires = "address")]
    end: bool,
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    format: ListFormat,
}

pub(super) fn run(args: &BlackholeArgs) -> Result<(), CliError> {
    let seconds = args.seconds.unwrap_or(0);
    let request = args.address.map_or(Request::Blackholes, |address| Request::Blackhole { address, seconds });
    let table = TextTable::new([("NETWORK", Left), ("USER", Left), ("ENDS IN", Right)]);
    let row = |it: &BlackholeInfo| {
        let left = it.until_unix_s.saturating_sub(clock::unix().as_secs());
        [it.network.clone(), human::or_dash(&it.user), human::duration(left)]
    };
    let noun = if args.end { "ended blackhole" } else { "blackhole" };
    request::list(&args.node, request, ListPrinter::new(args.format, noun, table, row), |reply| match reply {
        Reply::Blackhole(it) => Some(it),
        _ => None,
    })
}

/// Also takes a network as the list shows it. A wider IPv4 network would be misunderstood.
fn parse_address(text: &str) -> Result<IpAddr, &'static str> {
    let prefix = text.parse::<ipnet::Ipv6Net>().map(|net| net.addr().into());
    prefix
        .or_else(|_| text.trim_suffix("/32").parse())
        .map_err(|_| "must be one IPv4 address, or an IPv6 address or prefix")
}
