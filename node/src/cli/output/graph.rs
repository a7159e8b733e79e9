//! Draws the loss, latency and throughput of a subscriber line or a LAC as a graph in the terminal.

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{Measurement, QualityQueryTarget, Reply, Request, SeriesReport};

use crate::cli::{CliError, NodeArgs, request};

/// The width of the graph. With the label and the scale, a row fits into 80 columns.
const COLUMNS: u64 = 46;
/// The characters for the bar heights, starting with zero.
const BLOCKS: [char; 9] = ['·', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const ASCII: [char; 9] = ['.', '_', ',', '-', ':', '=', '+', '*', '#'];

/// How far back a graph goes.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct GraphPeriod {
    /// Draw this period, such as 90m, 6h or 30d
    #[arg(long = "last", value_name = "PERIOD", default_value = "25h", value_parser = human::parse_period)]
    seconds: u64,
}

/// Requests a time series from the node.
pub(crate) fn fetch(
    node: &NodeArgs,
    of: QualityQueryTarget,
    period: GraphPeriod,
) -> Result<SeriesReport, CliError> {
    let seconds = period.seconds;
    match request::request_reply(node, Request::Series { of, seconds })? {
        Reply::Series(report) => Ok(*report),
        _ => Err(request::unexpected_reply()),
    }
}

/// The rows of the graph, with block characters if the locale has them.
pub(crate) fn rows(report: &SeriesReport) -> Vec<String> {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"]
        .into_iter()
        .find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()));
    let is_utf8 = locale.is_some_and(|locale| locale.to_lowercase().replace('-', "").contains("utf8"));
    draw(report, LocalTimeFormatter::local(report.now_unix_s), if is_utf8 { &BLOCKS } else { &ASCII })
}

fn draw(report: &SeriesReport, clock: LocalTimeFormatter, levels: &[char; 9]) -> Vec<String> {
    let (Some(first), bin_s @ 1..) = (report.bins.first().map(|bin| bin.from_unix_s), report.bin_seconds)
    else {
        return vec!["Nothing has been recorded in this period.".to_owned()];
    };
    let bins = report.now_unix_s.saturating_sub(first) / bin_s + 1;
    let column_s = bins.div_ceil(COLUMNS) * bin_s;
    let mut columns: Vec<Vec<&Measurement>> = vec![Vec::new(); (bins * bin_s).div_ceil(column_s) as usize];
    for bin in &report.bins {
        let column = columns.get_mut((bin.from_unix_s.saturating_sub(first) / column_s) as usize);
        column.into_iter().for_each(|column| column.push(bin));
    }
    // A short series gets wider columns.
    let width = (COLUMNS as usize / columns.len()).min(4);
    let row = |(label, value, text): &GraphRow| {
        let values: Vec<Option<f64>> = columns.iter().map(|bins| value(bins)).collect();
        let highest = values.iter().flatten().copied().reduce(f64::max)?;
        let level =
            |value: f64| levels[if value > 0.0 { (value / highest * 8.0).ceil() as usize } else { 0 }];
        let cells: String =
            values.iter().map(|value| value.map_or(' ', level).to_string().repeat(width)).collect();
        Some(format!("{label:<15}{cells}  max {}", text(highest)))
    };
    let mut rows: Vec<String> = ROWS.iter().filter_map(row).collect();
    let (from, span) = (clock.at(first), columns.len() * width);
    rows.push(format!("{:15}{from:<pad$} to now", "", pad = span.saturating_sub(7)));
    rows.push(format!(
        "{:15}in steps of {}; \"{}\" is zero, and a blank was not measured",
        "",
        human::duration(column_s),
        levels[0]
    ));
    let missing = report.missing_nodes.iter();
    rows.extend(
        missing.map(|node| format!("{:15}node {node} did not answer, so the graph may have gaps", "")),
    );
    rows
}

/// One row of the graph: its label, a function that computes a column's value from its bins, and a function
/// that formats the value.
type GraphRow = (&'static str, fn(&[&Measurement]) -> Option<f64>, fn(f64) -> String);

const ROWS: [GraphRow; 7] = [
    ("loss", |bins| ratio(bins, |bin| (100 * bin.lost, bin.probes)), human::percent),
    ("lossy lines", |bins| highest(bins, |bin| bin.lossy_lines), |lines| lines.to_string()),
    (
        "latency",
        |bins| ratio(bins, |bin| (bin.latency_mean_us.unwrap_or(0).saturating_mul(bin.replies), bin.replies)),
        latency,
    ),
    ("worst latency", |bins| highest(bins, |bin| bin.latency_max_us), latency),
    ("download", |bins| ratio(bins, |bin| (bin.down_bytes, bin.seconds)), rate),
    ("upload", |bins| ratio(bins, |bin| (bin.up_bytes, bin.seconds)), rate),
    (
        "limit drops",
        |bins| ratio(bins, |bin| (bin.down_drops + bin.up_drops, bin.seconds)),
        |rate| format!("{rate:.1}/s"),
    ),
];

fn ratio(bins: &[&Measurement], parts: fn(&Measurement) -> (u64, u64)) -> Option<f64> {
    let add = |(above, below), bin: &&Measurement| (above + parts(bin).0 as f64, below + parts(bin).1 as f64);
    let (above, below) = bins.iter().fold((0.0, 0.0), add);
    (below > 0.0).then(|| above / below)
}

fn highest(bins: &[&Measurement], value: fn(&Measurement) -> Option<u64>) -> Option<f64> {
    bins.iter().filter_map(|bin| value(bin)).max().map(|value| value as f64)
}

fn latency(microseconds: f64) -> String {
    human::latency(microseconds as u64)
}

fn rate(bytes_per_second: f64) -> String {
    human::throughput((bytes_per_second * 8.0) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_blank_and_loss_is_not_plotted_without_probes() {
        let bin = |at: u64, lost: u64| Measurement {
            from_unix_s: at * 100,
            seconds: 100,
            probes: 100,
            lost,
            replies: 100 - lost,
            latency_mean_us: Some(12_000),
            latency_max_us: Some(12_000 + 1_000 * lost),
            down_bytes: 25_000_000,
            ..Measurement::default()
        };
        let mut report = SeriesReport {
            now_unix_s: 450,
            bin_seconds: 100,
            bins: vec![bin(0, 0), bin(1, 1), bin(3, 8), bin(4, 4)],
            missing_nodes: vec![],
        };
        let clock = LocalTimeFormatter { now_unix_s: 450, offset: time::UtcOffset::UTC };
        let expected = [
            "loss           ····▁▁▁▁    ████▄▄▄▄  max 8 %",
            "latency        ████████    ████████  max 12 ms",
            "worst latency  ▅▅▅▅▆▆▆▆    ████▇▇▇▇  max 20 ms",
            "download       ████████    ████████  max 2.0 Mbit/s",
            "upload         ········    ········  max 0 bit/s",
            "limit drops    ········    ········  max 0.0/s",
            "               00:00         to now",
            "               in steps of 1m 40s; \"·\" is zero, and a blank was not measured",
        ];
        assert_eq!(draw(&report, clock, &BLOCKS), expected);
        report.bins = (0..900).map(|at| Measurement { probes: 0, ..bin(at, 0) }).collect();
        report.now_unix_s = 89_999;
        let rows = draw(&report, clock, &ASCII);
        assert!(rows[0].starts_with("latency") && rows.iter().all(|row| row.len() <= 80), "{rows:#?}");
    }
}
