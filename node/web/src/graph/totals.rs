//! Draws the session count and the traffic of the whole cluster.

use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{TimelineQuery, TimelineReport, TimelineSample};
use maud::{Html, html};

use super::axis::{TimeAxis, round_up};
use super::{BLUE, ColumnValues, GraphPanel, TEXT, bars, draw, highest, rates, steps};

type Columns = [Option<TimelineSample>];

/// Draws the number of sessions, for the report that `query` has returned.
pub(crate) fn sessions(report: &TimelineReport, query: &TimelineQuery, clock: LocalTimeFormatter) -> Html {
    graph(report, query, clock, &[session_panel])
}

/// As [`sessions`], with the traffic below.
pub(crate) fn sessions_and_traffic(
    report: &TimelineReport,
    query: &TimelineQuery,
    clock: LocalTimeFormatter,
) -> Html {
    graph(report, query, clock, &[session_panel, traffic_panel])
}

fn graph(
    report: &TimelineReport,
    query: &TimelineQuery,
    clock: LocalTimeFormatter,
    panels: &[fn(&Columns) -> GraphPanel],
) -> Html {
    let end_s = query.until_unix_s.unwrap_or(u64::MAX).min(report.now_unix_s);
    let times =
        report.samples.iter().map(|it| it.from_unix_s).chain(report.events.iter().map(|it| it.at_unix_s));
    let axis = TimeAxis::ending_at(
        end_s,
        clock,
        end_s.saturating_sub(query.since_unix_s),
        report.sample_seconds,
        times,
    );
    let columns = axis.group(&report.samples, |it| it.from_unix_s, join);
    let panels = Vec::from_iter(panels.iter().map(|panel| panel(&columns)));
    let tips = columns.iter().map(|it| it.map(summary)).collect();
    let TimelineSample { sessions_min, sessions_max, .. } = join(&report.samples);
    let label =
        format!("Between {sessions_min} and {sessions_max} sessions since {}", clock.at(axis.start()));
    draw(&axis, &panels, tips, (&[], &report.events), &label)
}

/// The line shows the lowest count of each column, so that a short outage stays visible.
fn session_panel(columns: &Columns) -> GraphPanel {
    let (low, high) = (values(columns, |it| it.sessions_min), values(columns, |it| it.sessions_max));
    let top = round_up((1.05 * highest(&high)).max(10.0));
    GraphPanel {
        legend: vec![("Sessions", BLUE), ("lowest and highest", TEXT)],
        top,
        label: |count| human::number(count as u64),
        shapes: html! { (bars(&[], &high, top, BLUE, 0.1)) (bars(&[], &low, top, BLUE, 0.12)) (steps(&low, top, BLUE)) },
    }
}

fn traffic_panel(columns: &Columns) -> GraphPanel {
    rates(&values(columns, |it| it.down_bits_per_second), &values(columns, |it| it.up_bits_per_second), &[])
}

fn values(columns: &Columns, of: fn(TimelineSample) -> u64) -> ColumnValues {
    columns.iter().map(|it| it.map(|it| of(it) as f64)).collect()
}

fn join(samples: &[TimelineSample]) -> TimelineSample {
    let mean = |of: fn(&TimelineSample) -> u64| {
        samples.iter().map(of).fold(0, u64::saturating_add) / samples.len().max(1) as u64
    };
    TimelineSample {
        from_unix_s: samples.first().map_or(0, |it| it.from_unix_s),
        sessions_min: samples.iter().map(|it| it.sessions_min).min().unwrap_or(0),
        sessions_max: samples.iter().map(|it| it.sessions_max).max().unwrap_or(0),
        down_bits_per_second: mean(|it| it.down_bits_per_second),
        up_bits_per_second: mean(|it| it.up_bits_per_second),
    }
}

fn summary(it: TimelineSample) -> String {
    let [down, up] = [it.down_bits_per_second, it.up_bits_per_second].map(human::throughput);
    let from = (it.sessions_min < it.sessions_max).then(|| format!("{} to ", human::number(it.sessions_min)));
    format!("{}{}, {down} down, {up} up", from.unwrap_or_default(), human::count(it.sessions_max, "session"))
}
