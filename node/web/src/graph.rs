//! Draws the graphs of loss, latency, throughput and session count as SVG.
//!
//! Labels are placed in percent and only the plots are stretched, so the text has the same size at any width.
//! Colours are attributes, so that an image needs no style sheet; the console overrides them by class.

mod axis;
mod event_marks;
mod totals;

use std::fmt::Write;

use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{Measurement, SeriesReport, TimelineEvent};
use holdfast_telemetry::names;
use maud::{Html, html};

use self::axis::{TimeAxis, round_up};
pub(crate) use self::event_marks::Severity;
pub(crate) use self::totals::sessions;
pub(crate) use self::totals::sessions_and_traffic;

/// Heights in pixels: a panel's title, its plot, a row of marks, and the time axis.
const TITLE: u32 = 30;
const PLOT: u32 = 84;
const MARKS: u32 = 14;
const AXIS: u32 = 24;
const IMAGE_WIDTH: u32 = 900;
const IMAGE_MARGIN: u32 = 12;
/// The width in pixels of the y-axis labels to the left of a graph. The console's style sheet leaves the same
/// margin.
const SCALES: u32 = 68;
/// The latency scale is capped at about this multiple of the highest mean, so that a single slow reply does
/// not flatten the line of the means.
const LATENCY_HEADROOM: f64 = 4.0;

const RED: Colour = Colour("loss", "#d1342f");
const BLUE: Colour = Colour("latency", "#2270c9");
const GREEN: Colour = Colour("down", "#14805e");
const VIOLET: Colour = Colour("up", "#8a55cc");
const AMBER: Colour = Colour("drops", "#a86500");
const GREY: Colour = Colour("measured", "#828c9a");
const TEXT: Colour = Colour("label", "#566170");

/// A CSS class, and its default colour for a white background.
#[derive(Clone, Copy)]
struct Colour(&'static str, &'static str);

/// Marks a login or a disconnect on the time axis.
#[derive(Clone, Debug)]
pub(crate) struct SessionEventMarker {
    pub at_unix_s: u64,
    pub is_login: bool,
    pub text: String,
}

/// The two rows of marks below a graph: a line's logins and disconnects, and the events of the timeline.
pub(crate) type Marks<'a> = (&'a [SessionEventMarker], &'a [TimelineEvent]);

/// One value per column; `None` where nothing was measured.
type ColumnValues = Vec<Option<f64>>;

struct GraphPanel {
    /// The legend's entries. The first entry is the panel's title.
    legend: Vec<(&'static str, Colour)>,
    /// The value at the top of the plot.
    top: f64,
    label: fn(f64) -> String,
    shapes: Html,
}

/// Draws the graph of a line or a LAC as inline SVG. It covers the last `seconds`, or the part of them that
/// was measured.
pub(crate) fn quality(
    report: &SeriesReport,
    clock: LocalTimeFormatter,
    seconds: u64,
    marks: Marks<'_>,
) -> Html {
    let times =
        report.bins.iter().map(|bin| bin.from_unix_s).chain(marks.0.iter().map(|mark| mark.at_unix_s));
    let timeline = TimeAxis::new(clock, seconds, report.bin_seconds, times);
    let columns = timeline.group(&report.bins, |bin| bin.from_unix_s, Measurement::sum);
    let values = |of: fn(&Measurement) -> Option<f64>| -> ColumnValues {
        columns.iter().map(|it| of(it.as_ref()?)).collect()
    };
    let panels = [loss(&values), latency(&values), throughput(&values)];
    let tips = columns.iter().map(|column| column.as_ref().map(summary)).collect();
    let label = format!(
        "Loss, latency and throughput since {}: {}",
        clock.at(timeline.start()),
        summary(&Measurement::sum(&report.bins))
    );
    draw(&timeline, &panels, tips, marks, &label)
}

/// Draws the graph of a line or a LAC as a standalone SVG document.
pub(crate) fn image(
    report: &SeriesReport,
    clock: LocalTimeFormatter,
    seconds: u64,
    events: &[TimelineEvent],
) -> String {
    let (width, height) = (SCALES + IMAGE_WIDTH + 2 * IMAGE_MARGIN, height(3, row_height(events)));
    let image = html! {
        svg xmlns="http://www.w3.org/2000/svg" width=(width) height=(height) viewBox={ "0 0 " (width) " " (height) } {
            rect width="100%" height="100%" fill="#fff" {}
            svg x=(IMAGE_MARGIN + SCALES) width=(IMAGE_WIDTH) height=(height) overflow="visible" { (quality(report, clock, seconds, (&[], events))) }
        }
    };
    image.into_string()
}

type SeriesSelector<'a> = &'a dyn Fn(fn(&Measurement) -> Option<f64>) -> ColumnValues;

fn loss(values: SeriesSelector<'_>) -> GraphPanel {
    let loss = values(Measurement::loss_percent);
    let top = round_up(highest(&loss).max(2.0)).min(100.0);
    // The line along the bottom distinguishes "no loss" from "not measured".
    let measured: ColumnValues = loss.iter().map(|loss| loss.map(|_| 0.0)).collect();
    GraphPanel {
        legend: vec![("Loss", RED)],
        top,
        label: human::percent,
        shapes: html! { (steps(&measured, top, GREY)) (bars(&[], &loss, top, RED, 0.8)) },
    }
}

fn latency(values: SeriesSelector<'_>) -> GraphPanel {
    let lowest = values(|it| Some(it.latency_min_us? as f64));
    let mean = values(|it| Some(it.latency_mean_us? as f64));
    let worst = values(|it| Some(it.latency_max_us? as f64));
    let top = round_up(highest(&worst).min(LATENCY_HEADROOM * highest(&mean)).max(2e3));
    GraphPanel {
        legend: vec![("Latency", BLUE), ("mean and range", TEXT)],
        top,
        label: |microseconds| human::latency(microseconds as u64),
        shapes: html! { (bars(&lowest, &worst, top, BLUE, 0.2)) (steps(&mean, top, BLUE)) },
    }
}

fn throughput(values: SeriesSelector<'_>) -> GraphPanel {
    let (down, up) = (values(|it| Some(it.rates()[0] as f64)), values(|it| Some(it.rates()[1] as f64)));
    let limited = values(|it| (it.down_drops > 0 || it.up_drops > 0).then_some(1.0));
    rates(&down, &up, &limited)
}

fn rates(down: &[Option<f64>], up: &[Option<f64>], limited: &[Option<f64>]) -> GraphPanel {
    let top = round_up(highest(down).max(highest(up)).max(10e3));
    let mut legend = vec![("Download", GREEN), ("Upload", VIOLET)];
    legend.extend(limited.iter().flatten().next().map(|_| ("At the rate limit", AMBER)));
    GraphPanel {
        legend,
        top,
        label: |rate| human::throughput(rate as u64),
        shapes: html! {
            (bars(&[], down, top, GREEN, 0.25)) (steps(down, top, GREEN)) (steps(up, top, VIOLET))
            (bars(&vec![Some(0.95); limited.len()], limited, 1.0, AMBER, 1.0))
        },
    }
}

fn summary(measured: &Measurement) -> String {
    let [down, up] = measured.rates().map(human::throughput);
    let loss = measured
        .loss_percent()
        .map_or_else(|| "loss not measured".to_owned(), |loss| format!("loss {}", human::percent(loss)));
    let latency = measured.latency_mean_us.zip(measured.latency_max_us);
    let latency = latency.map(|(mean, worst)| {
        format!(", latency {} (at most {})", human::latency(mean), human::latency(worst))
    });
    format!("{loss}{}, {down} down, {up} up", latency.unwrap_or_default())
}

const fn row_height<T>(marks: &[T]) -> u32 {
    if marks.is_empty() { 0 } else { MARKS }
}

const fn height(panels: usize, marks: u32) -> u32 {
    panels as u32 * (TITLE + PLOT) + marks + AXIS
}

fn draw(
    timeline: &TimeAxis,
    panels: &[GraphPanel],
    tips: Vec<Option<String>>,
    (marks, events): Marks<'_>,
    label: &str,
) -> Html {
    let marks: Vec<_> = marks.iter().filter(|mark| mark.at_unix_s >= timeline.start()).collect();
    let bottom = panels.len() as u32 * (TITLE + PLOT);
    let height = height(panels.len(), row_height(&marks) + row_height(events));
    let ticks = timeline.ticks();
    html! {
        svg.graph role="img" aria-label=(label) width="100%" height=(height) overflow="visible" font-family="system-ui, sans-serif" font-size="12" {
            @for (index, panel) in panels.iter().enumerate() {
                g transform={ "translate(0 " (index as u32 * (TITLE + PLOT)) ")" } { (draw_panel(panel, timeline.columns(), &ticks)) }
            }
            @for (x, text) in &ticks {
                text.label x=(x) y=(height - 7) text-anchor="middle" fill=(TEXT.1) { (text) }
            }
            svg height=(bottom) viewBox={ "0 0 " (timeline.columns()) " 1" } preserveAspectRatio="none" fill-opacity="0" {
                @for (column, tip) in tips.iter().enumerate() {
                    @if let Some(tip) = tip {
                        rect.column x=(column) width="1" height="1" { title { (timeline.name(column)) ": " (tip) } }
                    }
                }
            }
            (event_marks::draw(timeline, events, panels.len() as u32, bottom + row_height(&marks)))
            @for mark in marks { (draw_mark(mark, &timeline.position(mark.at_unix_s), panels.len())) }
        }
    }
}

fn draw_panel(panel: &GraphPanel, columns: usize, ticks: &[(String, String)]) -> Html {
    html! {
        text y=(TITLE - 8) font-size="13" {
            @for (index, (name, Colour(class, colour))) in panel.legend.iter().enumerate() {
                tspan class=(class) fill=(colour) dx=[(index > 0).then_some(12)] font-weight=[(*class != TEXT.0).then_some(600)] { (name) }
            }
        }
        rect.plot y=(TITLE) width="100%" height=(PLOT) fill="#f4f6f9" {}
        g.grid stroke="#dde2e9" {
            line x2="100%" y1=(TITLE + PLOT / 2) y2=(TITLE + PLOT / 2) {}
            @for (x, _) in ticks { line x1=(x) x2=(x) y1=(TITLE) y2=(TITLE + PLOT) {} }
        }
        svg y=(TITLE) height=(PLOT) viewBox={ "0 0 " (columns) " 100" } preserveAspectRatio="none" { (panel.shapes) }
        g.scale fill=(TEXT.1) font-size="11" text-anchor="end" {
            text x="-6" y=(TITLE + 5) { ((panel.label)(panel.top)) }
            text x="-6" y=(TITLE + PLOT / 2 + 4) { ((panel.label)(panel.top / 2.0)) }
            text x="-6" y=(TITLE + PLOT + 2) { "0" }
        }
    }
}

fn draw_mark(mark: &SessionEventMarker, x: &str, panels: usize) -> Html {
    let (Colour(class, colour), shape) = match mark.is_login {
        true => (GREEN, "m0 2l5 9h-10z"),
        false => (RED, "m0 12l5 -9h-10z"),
    };
    html! {
        svg.mark.(class) x=(x) overflow="visible" fill=(colour) stroke=(colour) {
            title { (names::printable(&mark.text)) }
            @for panel in 0..panels as u32 {
                path d={ "M0 " (panel * (TITLE + PLOT) + TITLE) "v" (PLOT) } stroke-dasharray="2 3" opacity="0.6" {}
            }
            path d={ "M0 " (panels as u32 * (TITLE + PLOT)) (shape) } stroke="none" {}
        }
    }
}

/// Draws a bar in each column. A bar starts at the column's value in `from`, or else at the bottom.
fn bars(
    from: &[Option<f64>],
    to: &[Option<f64>],
    top: f64,
    Colour(class, colour): Colour,
    opacity: f32,
) -> Html {
    let mut path = String::new();
    for (column, to) in to.iter().enumerate().filter_map(|(column, to)| Some((column, (*to)?))) {
        let from = from.get(column).copied().flatten().map_or(100.0, |from| y(from, top));
        if to > 0.0 {
            let _ = write!(path, "M{column} {from:.1}V{:.1}h1V{from:.1}z", y(to, top).min(from - 1.0));
        }
    }
    html! { path.fill.(class) d=(Html::from_already_escaped(path)) fill=(colour) fill-opacity=(opacity) {} }
}

/// Draws a step line, with gaps where nothing was measured. The upload is dashed, so that it differs from the
/// download by more than colour.
fn steps(values: &[Option<f64>], top: f64, Colour(class, colour): Colour) -> Html {
    let mut path = String::new();
    for (column, value) in values.iter().enumerate() {
        let is_joined = column > 0 && values[column - 1].is_some();
        let _ = match value {
            Some(value) if is_joined => write!(path, "V{:.1}h1", y(*value, top)),
            Some(value) => write!(path, "M{column} {:.1}h1", y(*value, top)),
            None => Ok(()),
        };
    }
    html! { path.line.(class) d=(Html::from_already_escaped(path)) fill="none" stroke=(colour) stroke-width="1.5" stroke-dasharray=[(class == VIOLET.0).then_some("4 3")] vector-effect="non-scaling-stroke" {} }
}

/// Maps a value to a y coordinate from 1 (top) to 99 (bottom), so that a line at either edge is not clipped.
fn y(value: f64, top: f64) -> f64 {
    99.0 - 98.0 * (value / top).min(1.0)
}

fn highest(values: &[Option<f64>]) -> f64 {
    values.iter().flatten().copied().fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use time::UtcOffset;

    use super::*;

    #[test]
    fn missing_measurements_are_drawn_as_a_gap_not_as_loss() {
        let bin = |from_unix_s, lost| Measurement {
            from_unix_s,
            seconds: 100,
            probes: 100,
            lost,
            ..Measurement::default()
        };
        let report = SeriesReport {
            bin_seconds: 100,
            bins: vec![bin(9_000, 0), bin(9_100, 10), bin(9_900, 5)],
            ..SeriesReport::default()
        };
        let clock = LocalTimeFormatter { now_unix_s: 9_950, offset: UtcOffset::UTC };
        let drawn = quality(&report, clock, 3_600, (&[], &[])).into_string();
        assert!(
            drawn.contains(r#"class="fill loss" d="M1 100.0V1.0h1V100.0zM9 100.0V50.0h1V100.0z""#),
            "{drawn}"
        );
        assert!(drawn.contains(r#"class="line measured" d="M0 99.0h1V99.0h1M9 99.0h1""#), "{drawn}");
        assert!(drawn.contains("since 02:30: loss 5 %") && drawn.contains(">10 %<"), "{drawn}");
    }
}
