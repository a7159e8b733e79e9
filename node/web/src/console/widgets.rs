//! HTML components that several console pages use: cards, tables, badges and graphs.

use holdfast_api::frontend::human;
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{Measurement, SeriesReport, TimelineEvent};
use holdfast_config::Role;
use holdfast_telemetry::names::printable;
use maud::{Html, html};

use super::layout::PageLayout;
use super::url;
use crate::error::{RequestFailure, Result};
use crate::graph::{self, SessionEventMarker};

/// The selectable graph periods: the value of the parameter `last`, and its label.
pub(crate) const PERIODS: [(&str, &str); 5] =
    [("1h", "1 hour"), ("6h", "6 hours"), ("25h", "25 hours"), ("7d", "7 days"), ("30d", "30 days")];
const PERIOD_DEFAULT: &str = "25h";

/// The colour of a status. The text next to it always gives the same information.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatusColour {
    Good,
    Doubtful,
    Bad,
    Plain,
}

/// How a column is laid out.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Column {
    Text(&'static str),
    Number(&'static str),
    /// `MoreText` and `MoreNumber` columns move below their row on a narrow screen.
    MoreText(&'static str),
    MoreNumber(&'static str),
}

/// The period of a page's graph.
#[derive(Debug)]
pub(super) struct GraphPeriod {
    pub text: String,
    pub seconds: u64,
}

impl StatusColour {
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Doubtful => "doubtful",
            Self::Bad => "bad",
            Self::Plain => "plain",
        }
    }

    pub(super) fn badge(self, text: &str) -> Html {
        html! { span.badge.(self.class()) { (text) } }
    }
}

impl Column {
    const fn parts(self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::Text(name) => (name, None),
            Self::Number(name) => (name, Some("number")),
            Self::MoreText(name) => (name, Some("more")),
            Self::MoreNumber(name) => (name, Some("number more")),
        }
    }
}

impl GraphPeriod {
    /// An empty text gives the default.
    pub(super) fn parse(last: &str) -> Result<Self> {
        let text = if last.is_empty() { PERIOD_DEFAULT } else { last }.to_owned();
        let seconds = human::parse_period(&text)
            .map_err(|why| RequestFailure::bad_request(format!("the value \"{last}\" of last {why}")))?;
        Ok(Self { text, seconds })
    }
}

impl Default for GraphPeriod {
    fn default() -> Self {
        Self::parse("").expect("the default is a period")
    }
}

/// Renders a section with a heading. The console's script refreshes it periodically.
pub(super) fn card(id: &str, heading: &str, content: Html) -> Html {
    html! { section.card #(id) data-live aria-labelledby={ (id) "-heading" } { h2 #{ (id) "-heading" } { (heading) } (content) } }
}

/// Renders a table. The first cell of each row is the row's header.
pub(super) fn table<const N: usize>(columns: [Column; N], rows: impl IntoIterator<Item = [Html; N]>) -> Html {
    let (columns, dash) = (columns.map(Column::parts), text("").into_string());
    let is_more = |class: Option<&str>| class.is_some_and(|class| class.ends_with("more"));
    html! {
        div.table {
            table {
                thead { tr { @for (name, class) in columns { th scope="col" class=[class] { (name) } } } }
                tbody {
                    @for row in rows {
                        tr {
                            @for (index, (cell, (_, class))) in row.iter().zip(columns).enumerate() {
                                @if index == 0 { th scope="row" class=[class] { (cell) } } @else { td class=[class] { (cell) } }
                            }
                        }
                        @let more = row.iter().zip(columns).filter(|(cell, (_, class))| is_more(*class) && Html::clone(cell).into_string() != dash);
                        tr.rest { td colspan=(N) { @for (cell, (name, _)) in more { span { small { (name) } " " (cell) } " " } } }
                    }
                }
            }
        }
    }
}

/// Renders key numbers in large type, each with its name and a remark.
pub(crate) fn stat_tiles<const N: usize>(stats: [(&str, String, String); N]) -> Html {
    html! { dl.figures { @for (name, value, remark) in stats { div { dt { (name) } dd { strong { (value) } " " small { (remark) } } } } } }
}

/// Renders untrusted text safely, or a dash if it is empty.
pub(super) fn text(text: &str) -> Html {
    html! { @if text.is_empty() { span.quiet { "–" } } @else { bdi { (printable(text)) } } }
}

/// Shows the state of a session or of a subscriber.
pub(super) fn state_badge(state: &str, is_unverified: bool) -> Html {
    match state {
        "online" | "open" if is_unverified => StatusColour::Doubtful.badge("unverified"),
        "online" | "open" | "forwarded" => StatusColour::Good.badge("online"),
        "offline" => StatusColour::Bad.badge(state),
        "disconnecting" => StatusColour::Doubtful.badge(state),
        _ => StatusColour::Doubtful.badge("connecting"),
    }
}

/// Renders the card of a trace. `parameters` select its calls.
pub(super) fn trace_card(frame: &PageLayout, parameters: &[(&str, &str)], whose: &str) -> Html {
    let stream = url("/api/v1/trace", &[parameters, &[("exact", "true")]].concat());
    html! {
        section.card aria-labelledby="trace-heading" {
            div.heading {
                h2 #trace-heading { "Trace" }
                @if frame.has_role(Role::Support) { button #trace type="button" data-url=(stream) { "Start trace" } }
            }
            p.legend #trace-state role="status" {
                @if frame.has_role(Role::Support) { "Shows this " (whose) "'s L2TP and PPP negotiation on all nodes, for up to five minutes." }
                @else { "A trace needs the role support." }
            }
            div #trace-lines role="log" aria-label="Trace" aria-live="off" tabindex="0" hidden {}
        }
    }
}

pub(super) fn link(url: &str, name: &str) -> Html {
    html! { a href=(url) { (text(name)) } }
}

pub(crate) fn value_or_dash<T>(value: Option<T>, format: fn(T) -> String) -> Html {
    text(&value.map(format).unwrap_or_default())
}

pub(super) fn loss(percent: Option<f64>) -> Html {
    html! { span.alarming[percent >= Some(1.0)] { (value_or_dash(percent, human::percent)) } }
}

/// Formats a message as a sentence, with a capital letter and a full stop.
pub(super) fn sentence(message: &str) -> String {
    let message = printable(message);
    let mut characters = message.trim_end_matches('.').chars();
    let first: String = characters.next().into_iter().flat_map(char::to_uppercase).collect();
    format!("{first}{}.", characters.as_str())
}

/// Explains the marks of the timeline's events.
pub(crate) fn event_legend() -> Html {
    html! {
        span { span.loss aria-hidden="true" { "◆ " } "Fault or mass disconnect" }
        span { span.down aria-hidden="true" { "● " } "Problem cleared" }
        span { span.measured aria-hidden="true" { "■ " } "Other event" }
    }
}

/// The card with the graph of a line or a LAC.
#[derive(Debug)]
pub(crate) struct GraphCard<'a> {
    pub report: &'a SeriesReport,
    pub period: &'a GraphPeriod,
    pub marks: &'a [SessionEventMarker],
    pub events: &'a [TimelineEvent],
    /// The path and the parameters of the page.
    pub page: (&'a str, &'a [(&'a str, &'a str)]),
    /// The parameters of the same graph in the API.
    pub in_api: &'a [(&'a str, &'a str)],
}

impl GraphCard<'_> {
    pub(super) fn draw(&self, clock: LocalTimeFormatter) -> Html {
        let with_period =
            |path, parameters: &[(&str, &str)], last| url(path, &[parameters, &[("last", last)]].concat());
        let offset = clock.offset.whole_minutes().to_string();
        let in_api = [self.in_api, &[("utc_offset_minutes", &offset)]].concat();
        let content = html! {
            nav.periods aria-label="Period of the graph" {
                @for (last, name) in PERIODS {
                    a href=(with_period(self.page.0, self.page.1, last)) aria-current=[(last == self.period.text).then_some("true")] { (name) }
                }
            }
            @if self.report.bins.is_empty() {
                p.empty { "Nothing was measured in this period." }
            } @else {
                (summary(&Measurement::sum(&self.report.bins)))
                (graph::quality(self.report, clock, self.period.seconds, (self.marks, self.events)))
                p.legend {
                    @if !self.marks.is_empty() {
                        span { span.down aria-hidden="true" { "▲ " } "Login" }
                        span { span.loss aria-hidden="true" { "▼ " } "Disconnect" }
                    }
                    @if !self.events.is_empty() { (event_legend()) }
                    span { "Blank periods were not measured." }
                    @for node in &self.report.missing_nodes { span { "Node " (node) " did not answer, so there may be more gaps." } }
                    span.downloads {
                        a href=(with_period("/api/v1/graph/csv", &in_api, &self.period.text)) { "CSV" }
                        a href=(with_period("/api/v1/graph/svg", &in_api, &self.period.text)) { "SVG" }
                    }
                }
            }
        };
        card("quality", "Quality", content)
    }
}

fn summary(all: &Measurement) -> Html {
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "–".to_owned());
    let range = all.latency_min_us.zip(all.latency_max_us);
    let range =
        range.map(|(lowest, highest)| format!("{} to {}", human::latency(lowest), human::latency(highest)));
    let [down, up] = all.rates().map(|rate| format!("{} on average", human::throughput(rate)));
    let probes = match all.probes {
        0 => "not measured".to_owned(),
        probes => format!("{} of {} probes", human::number(all.lost), human::number(probes)),
    };
    stat_tiles([
        ("Loss", or_dash(all.loss_percent().map(human::percent)), probes),
        (
            "Latency",
            or_dash(all.latency_mean_us.map(human::latency)),
            range.unwrap_or_else(|| "not measured".to_owned()),
        ),
        ("Downloaded", human::octets(all.down_bytes), down),
        ("Uploaded", human::octets(all.up_bytes), up),
    ])
}
