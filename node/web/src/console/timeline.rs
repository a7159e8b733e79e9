//! The console's timeline: past events, with the graphs of the session count and the traffic.

use holdfast_api::frontend::human;
use holdfast_api::frontend::timeline::{self, AROUND_S};
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{EventKind, TimelineEvent, TimelineQuery};
use holdfast_telemetry::dates;
use holdfast_telemetry::names::printable;
use maud::{Markup, html};
use serde::Deserialize;

use super::layout::{Page, PageLayout};
use super::problems::OF_LACS;
use super::widgets::Column::{MoreNumber, MoreText, Text};
use super::widgets::{GraphPeriod, PERIODS, StatusColour, card, event_legend, sentence, table, text};
use super::{WebStateExtractor, url};
use crate::error::{Query, RequestFailure, Result};
use crate::graph::{self, Severity};

const EVENTS_PER_PAGE: usize = 100;
/// The values of the parameter `kind` that the form offers, with their labels.
const KINDS: [(&str, &str); 9] = [
    ("", "All events"),
    ("problem", "Problems"),
    ("mass_disconnect", "Mass disconnects"),
    ("line_switch", "Line switches"),
    ("failover", "Failovers"),
    ("restart", "Restarts"),
    ("reload", "Reloads"),
    ("upgrade", "Upgrades"),
    ("operator_action", "Operators' actions"),
];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Selection {
    last: Option<String>,
    /// The middle of the period, instead of `last`: a local date and time, or seconds since 1970.
    at: String,
    kind: String,
    /// The number of newer events on the preceding pages.
    skip: usize,
}

pub(crate) async fn page(
    web: WebStateExtractor,
    frame: PageLayout,
    Query(it): Query<Selection>,
) -> Result<Page> {
    let (clock, period) = (frame.clock, GraphPeriod::parse(it.last.clone())?);
    let at = (!it.at.is_empty()).then(|| parse_moment(&it.at, clock)).transpose()?;
    let query = TimelineQuery {
        since_unix_s: at
            .map_or(clock.now_unix_s.saturating_sub(period.seconds), |at| at.saturating_sub(AROUND_S)),
        until_unix_s: at.map(|at| at + AROUND_S),
        kinds: it.kind.split_terminator(',').map(str::to_owned).collect(),
        limit: Some(TimelineQuery::LIMIT_MAX),
        samples: true,
    };
    let report = web.backend().timeline(query.clone()).await?;
    let end = report.events.len().saturating_sub(it.skip);
    let first = end.saturating_sub(EVENTS_PER_PAGE);
    frame.audit(&report.events[first..end]);
    let skipping = |skip: usize| {
        url(
            "/timeline",
            &[("last", &period.text), ("at", &it.at), ("kind", &it.kind), ("skip", &skip.to_string())],
        )
    };
    let content = html! {
        div.heading { h1 { "Timeline" } (form(at, &it.kind, &period, clock)) }
        (card("history", "Sessions and traffic", html! {
            nav.periods aria-label="Period of the timeline" {
                @for (last, name) in PERIODS {
                    a href=(url("/timeline", &[("last", last), ("kind", &it.kind)])) aria-current=[(at.is_none() && last == period.text).then_some("true")] { (name) }
                }
            }
            @if report.samples.is_empty() { p.empty { "Nothing was measured in this period." } } @else {
                (graph::sessions_and_traffic(&report, &query, clock))
                p.legend { (event_legend()) span { "Blank periods were not measured." } }
            }
        }))
        (card("events", &human::count(report.events.len() as u64 + report.events_more, "event"), html! {
            @for warning in &report.warnings { p.notice.doubtful { (sentence(warning)) } }
            (events(&report.events[first..end], clock))
            p.legend {
                span { "Problems that began earlier and lasted into the period are included." }
                span.downloads {
                    @if it.skip > 0 { a href=(skipping(it.skip.saturating_sub(EVENTS_PER_PAGE))) { "Newer" } }
                    @if first > 0 { a href=(skipping(it.skip + EVENTS_PER_PAGE)) { "Older" } }
                }
            }
        }))
    };
    Ok(frame.within("/timeline").page("Timeline", content))
}

/// Returns the URL of the timeline around an event.
pub(crate) fn url_of(event: &TimelineEvent) -> String {
    format!("/timeline?at={}", event.at_unix_s)
}

fn parse_moment(text: &str, clock: LocalTimeFormatter) -> Result<u64> {
    let local = || {
        dates::parse_unix_s(&format!("{text}Z"), dates::UTC)?.checked_sub(clock.offset.whole_seconds().into())
    };
    let unix_s = text.parse().ok().or_else(local).and_then(|unix_s| u64::try_from(unix_s).ok());
    unix_s.filter(|unix_s| *unix_s <= clock.now_unix_s + AROUND_S).ok_or_else(|| {
        RequestFailure::bad_request("the time must be in the past, and have the form 2026-12-24T03:10")
    })
}

fn form(at: Option<u64>, kind: &str, period: &GraphPeriod, clock: LocalTimeFormatter) -> Markup {
    let at = at.map(|at| dates::format_unix_s(at - at % 60, |_| clock.offset).replace(' ', "T"));
    html! {
        form.filter action="/timeline" {
            input type="hidden" name="last" value=(period.text);
            label { "Around " input type="datetime-local" name="at" value=[at]; }
            select name="kind" aria-label="Kind of event" {
                @for (value, name) in KINDS { option value=(value) selected[value == kind] { (name) } }
            }
            button { "Show" }
        }
    }
}

/// Lists the events, the newest first.
fn events(events: &[TimelineEvent], clock: LocalTimeFormatter) -> Markup {
    let row = |event: &TimelineEvent| {
        let tone = match Severity::of(event) {
            Severity::Fault => StatusColour::Bad,
            Severity::Recovery => StatusColour::Good,
            Severity::Change => StatusColour::Plain,
        };
        let is_of_lac =
            event.is(EventKind::MassDisconnect) || OF_LACS.iter().any(|it| it.name() == event.code);
        let time = dates::format_unix_s(event.at_unix_s, |_| clock.offset);
        [
            html! { a href=(url_of(event)) { @for part in time.split(' ') { span.nowrap { (part) } " " } } },
            tone.badge(&printable(&event.kind).replace('_', " ")),
            html! {
                @if event.node != 0 { strong { "Node " (event.node) ": " } }
                (sentence(&timeline::describe(event))) " "
                @if is_of_lac { a href=(url("/lac", &[("name", &event.subject)])) { "Show the LAC" } " " }
                code { (printable(&event.code)) }
            },
            text(&timeline::lasted(event)),
        ]
    };
    let columns = [Text("Time"), MoreText("Kind"), Text("What happened"), MoreNumber("Lasted")];
    html! {
        @if events.is_empty() { p.empty { "No event is recorded for this selection." } }
        @else { (table(columns, events.iter().rev().map(row))) }
    }
}
