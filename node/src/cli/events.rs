//! `holdfast events`: what has happened in the whole cluster.

use holdfast_api::frontend::human;
use holdfast_api::frontend::timeline::{self, AROUND_S};
use holdfast_api::{Reply, Request, TimelineEvent, TimelineQuery};
use holdfast_io::clock;
use holdfast_telemetry::dates::{self, local_offset};

use super::address_history::parse_time;
use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, output, request};

#[derive(Debug, clap::Args)]
pub(crate) struct EventsArgs {
    /// Show the 15 minutes before and after this time, such as 03:10 or "2026-12-24 03:10"
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with_all = ["since", "until"])]
    at: Option<u64>,
    /// Start of the period: a time, a date, or an age such as 90m, 6h or 7d
    #[arg(long, visible_alias = "last", value_name = "TIME", value_parser = parse_time_or_age)]
    since: Option<u64>,
    /// End of the period, in the same forms
    #[arg(long, value_name = "TIME", value_parser = parse_time_or_age)]
    until: Option<u64>,
    /// Show only these kinds: problem, failover, restart, reload, upgrade, operator_action, mass_disconnect or
    /// line_switch
    #[arg(long, value_delimiter = ',')]
    kind: Vec<String>,
    /// Show at most this many of the newest events
    #[arg(long, value_name = "NUMBER", default_value_t = TimelineQuery::LIMIT_DEFAULT)]
    limit: usize,
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    format: ListFormat,
}

/// Lists the events, the oldest first.
pub(super) fn list(args: EventsArgs) -> Result<(), CliError> {
    let query = TimelineQuery {
        since_unix_s: args.at.map(|at| at.saturating_sub(AROUND_S)).or(args.since).unwrap_or(0),
        until_unix_s: args.at.map(|at| at + AROUND_S).or(args.until),
        kinds: args.kind,
        limit: Some(args.limit),
        samples: false,
    };
    let Reply::Timeline(report) = request::request_reply(&args.node, Request::Timeline(query))? else {
        return Err(request::unexpected_reply());
    };
    let table = TextTable::new([
        ("TIME", Left),
        ("KIND", Left),
        ("NODE", Right),
        ("LASTED", Right),
        ("WHAT HAPPENED", Left),
    ]);
    ListPrinter::new(args.format, "event", table, row).all(&report.events)?;
    let more = (report.events_more > 0).then(|| {
        format!(
            "{} not shown; use --until, --kind or --limit",
            human::count(report.events_more, "older event")
        )
    });
    for note in report.warnings.iter().chain(&more) {
        output::print_stderr(format_args!("holdfast: {note}"));
    }
    Ok(())
}

fn parse_time_or_age(text: &str) -> Result<u64, String> {
    let age = human::parse_period(text).ok().map(|age| clock::unix().as_secs().saturating_sub(age));
    let midnight =
        dates::parse_date(text).and_then(|_| dates::parse_unix_s(text, local_offset)?.try_into().ok());
    match age.or(midnight) {
        Some(unix_s) => Ok(unix_s),
        None => {
            parse_time(text).map_err(|error| format!("{error}; a date, or an age such as 6h, also works"))
        }
    }
}

fn row(event: &TimelineEvent) -> [String; 5] {
    [
        dates::format_unix_s(event.at_unix_s, local_offset),
        event.kind.clone(),
        if event.node == 0 { human::dash() } else { event.node.to_string() },
        human::or_dash(&timeline::lasted(event)),
        timeline::describe(event),
    ]
}
