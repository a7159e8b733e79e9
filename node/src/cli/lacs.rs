//! `holdfast lacs` and `holdfast lac`: the loss, latency and throughput of LACs.

use holdfast_api::frontend::human;
use holdfast_api::{LacInfo, QualityQueryTarget, Reply, Request};

use super::output::graph::{self, GraphPeriod};
use super::output::list::{ListFormat, ListPrinter};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::{CliError, NodeArgs, output, request};

/// Lists the connected LACs.
pub(super) fn list(node: &NodeArgs, format: ListFormat) -> Result<(), CliError> {
    let table = TextTable::new([
        ("LAC", Left),
        ("ADDRESS", Left),
        ("PROFILE", Left),
        ("SESSIONS", Right),
        ("LOSS", Right),
        ("LOSSY LINES", Right),
        ("LATENCY", Right),
        ("DOWN", Right),
        ("UP", Right),
    ]);
    let pick = |reply| match reply {
        Reply::Lac(info) => Some(*info),
        _ => None,
    };
    request::list(node, Request::Lacs, ListPrinter::new(format, "LAC", table, row), pick)
}

/// Draws the graph of a LAC or of a `[[lac]]`.
pub(super) fn show(node: &NodeArgs, name: String, period: GraphPeriod, json: bool) -> Result<(), CliError> {
    let report = graph::fetch(node, QualityQueryTarget::Lac(name), period)?;
    if json {
        return output::print_json(&report);
    }
    output::print(graph::rows(&report).join("\n"))
}

fn row(info: &LacInfo) -> [String; 9] {
    [
        info.host_name.clone(),
        info.address.clone(),
        info.profile.clone(),
        info.sessions.to_string(),
        info.loss_percent.map_or_else(human::dash, human::percent),
        info.lossy_lines.map_or_else(human::dash, |lines| lines.to_string()),
        info.latency_mean_us.map_or_else(human::dash, human::latency),
        info.down_bits_per_second.map_or_else(human::dash, human::speed),
        info.up_bits_per_second.map_or_else(human::dash, human::speed),
    ]
}
