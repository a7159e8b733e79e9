//! `holdfast lacs` and `holdfast lac`: the loss, latency and throughput of LACs.

use holdfast_management::api::{LacInfo, Reply, Request, SeriesSubject};
use holdfast_service::human;

use super::output::graph::{self, Period};
use super::output::list::{Format, List};
use super::output::text_table::Align::{Left, Right};
use super::output::text_table::TextTable;
use super::output::{self, Output};
use super::{CliError, NodeArgs, query};

/// Lists the connected LACs.
pub fn list(node: &NodeArgs, format: Format) -> Result<(), CliError> {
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
    query::list(node, Request::Lacs, List::new(format, "LAC", table, row), pick)
}

/// Draws the graph of a LAC or of a `[[lac]]`.
pub fn show(node: &NodeArgs, name: String, period: Period, json: bool) -> Result<(), CliError> {
    let report = graph::fetch(node, SeriesSubject::Lac(name), period)?;
    if json {
        return output::print_json(&report);
    }
    let mut output = Output::new();
    graph::rows(&report).iter().try_for_each(|row| output.line(row))?;
    output.finish()
}

fn row(info: &LacInfo) -> [String; 9] {
    [
        info.host_name.clone(),
        info.address.clone(),
        info.profile.clone(),
        info.sessions.to_string(),
        info.loss_percent.map_or_else(human::dash, human::percent),
        info.lossy_lines
            .map_or_else(human::dash, |lines| lines.to_string()),
        info.latency_mean_us.map_or_else(human::dash, human::latency),
        info.down_bits_per_second.map_or_else(human::dash, human::speed),
        info.up_bits_per_second.map_or_else(human::dash, human::speed),
    ]
}
