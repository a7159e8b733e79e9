//! The console's timeline: past events, with the graphs of the session count and the traffic.

use holdfast_api::frontend::human;
use holdfast_api::frontend::timeline::{self, AROUND_S};
use holdfast_api::frontend::why_summary::LocalTimeFormatter;
use holdfast_api::{ErrorCode, EventKind, TimelineEvent, TimelineQuery};
use holdfast_telemetry::dates;
use holdfast_telemetry::names::printable;
use maud::{Html, html};

use super::layout::{Page, PageLayout};
use super::parameters::Parameters;
use super::problems::OF_LACS;
use super::widgets::Column::{MoreNumber, MoreText, Text};
use super::widgets::{GraphPeriod, PERIODS, StatusColour, card, event_legend, sentence, table, text};
use super::{WebStateExtractor, advice, url};
use crate::error::{RequestFailure, Result};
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

/// What the page shows.
struct Selection<'a> {
    period: GraphPeriod,
    /// The middle of a short period, which replaces `period`.
    at: Option<u64>,
    /// The end of `period`, unless that is now.
    until: Option<u64>,
    kind: &'a str,
}

impl Selection<'_> {
    fn query(&self, now_s: u64) -> TimelineQuery {
        let (until_unix_s, seconds) = match self.at {
            Some(at) => (Some(at + AROUND_S), 2 * AROUND_S),
            None => (self.until, self.period.seconds),
        };
        TimelineQuery {
            since_unix_s: until_unix_s.unwrap_or(now_s).saturating_sub(seconds),
            until_unix_s,
            kinds: self.kind.split_terminator(',').map(str::to_owned).collect(),
            limit: Some(TimelineQuery::LIMIT_MAX),
            samples: true,
        }
    }

    /// The URL of a period of this length that ends at `until`.
    fn url(&self, until: Option<u64>, skip: &str) -> String {
        let number = |unix_s: Option<u64>| unix_s.map(|it| it.to_string()).unwrap_or_default();
        let time = match self.at {
            Some(_) => ("at", number(until.map(|until| until.saturating_sub(AROUND_S)))),
            None => ("until", number(until)),
        };
        url(
            "/timeline",
            &[("last", &self.period.text), (time.0, &time.1), ("kind", self.kind), ("skip", skip)],
        )
    }

    /// Links to the periods before and after this one.
    fn neighbours(&self, query: &TimelineQuery, now_s: u64) -> Html {
        let later =
            query.until_unix_s.filter(|until| *until < now_s).map(|until| 2 * until - query.since_unix_s);
        let later = later.map(|until| Some(until).filter(|until| self.at.is_some() || *until < now_s));
        html! {
            span.downloads {
                a #earlier href=(self.url(Some(query.since_unix_s), "")) { "Earlier" }
                @if let Some(until) = later { a #later href=(self.url(until, "")) { "Later" } }
            }
        }
    }
}

pub(crate) async fn page(
    web: WebStateExtractor,
    mut frame: PageLayout,
    parameters: Parameters,
) -> Result<Page> {
    let clock = frame.clock;
    let [at, until] =
        ["at", "until"].map(|name| frame.or_default(parse_moment(parameters.text(name), clock)));
    let period = frame.or_default(GraphPeriod::parse(parameters.text("last")));
    let (it, skip) =
        (Selection { period, at, until, kind: parameters.text("kind") }, frame.or_default(parameters.skip()));
    let query = it.query(clock.now_unix_s);
    let report = match web.backend().timeline(query.clone()).await {
        Err(error) if error.code == ErrorCode::BadRequest => frame.or_default(Err(error.into())),
        report => Some(report?),
    };
    let heading = html! { div.heading { h1 { "Timeline" } (form(at, it.kind, &it.period, clock)) } };
    // The events of another period would be mistaken for the answer.
    let Some(report) = report.filter(|_| !frame.has_errors()) else {
        return Ok(frame.within("/timeline").page("Timeline", heading));
    };
    let end = report.events.len().saturating_sub(skip);
    let first = end.saturating_sub(EVENTS_PER_PAGE);
    frame.audit(&report.events[first..end]);
    let skipping = |skip: usize| it.url(query.until_unix_s, &skip.to_string());
    let content = html! {
        (heading)
        (card("history", "Sessions and traffic", html! {
            nav.periods aria-label="Period of the timeline" {
                @for (last, name) in PERIODS {
                    a href=(url("/timeline", &[("last", last), ("kind", it.kind)])) aria-current=[(at.is_none() && last == it.period.text).then_some("true")] { (name) }
                }
            }
            p.legend {
                span { "From " (clock.at(query.since_unix_s)) " to " (query.until_unix_s.map_or("now".to_owned(), |it| clock.at(it))) }
                (it.neighbours(&query, clock.now_unix_s))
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
                    @if skip > 0 { a href=(skipping(skip.saturating_sub(EVENTS_PER_PAGE))) { "Newer events" } }
                    @if first > 0 { a href=(skipping(skip + EVENTS_PER_PAGE)) { "Older events" } }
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

/// Reads a date and time with or without a zone, or seconds since 1970.
fn parse_moment(text: &str, clock: LocalTimeFormatter) -> Result<Option<u64>> {
    if text.is_empty() {
        return Ok(None);
    }
    let date = |text: &str| dates::parse_unix_s(text, |_| clock.offset);
    // In a URL, the plus sign of a zone stands for a space.
    let with_plus = || text.rsplit_once(' ').and_then(|(time, zone)| date(&format!("{time}+{zone}")));
    let unix_s =
        text.parse().ok().or_else(|| date(text)).or_else(with_plus).and_then(|it| u64::try_from(it).ok());
    match unix_s {
        Some(unix_s) if unix_s <= clock.now_unix_s + 2 * AROUND_S => Ok(Some(unix_s)),
        Some(_) => Err(RequestFailure::bad_request(format!("the time \"{text}\" is in the future"))),
        None => Err(RequestFailure::bad_request(format!(
            "\"{text}\" is not a time such as 2026-12-24T03:10 or 2026-12-24T03:10+01:00"
        ))),
    }
}

fn form(at: Option<u64>, kind: &str, period: &GraphPeriod, clock: LocalTimeFormatter) -> Html {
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
fn events(events: &[TimelineEvent], clock: LocalTimeFormatter) -> Html {
    let row = |event: &TimelineEvent| {
        let tone = match Severity::of(event) {
            Severity::Fault => StatusColour::Bad,
            Severity::Recovery => StatusColour::Good,
            Severity::Change => StatusColour::Plain,
        };
        let is_of_lac =
            event.is(EventKind::MassDisconnect) || OF_LACS.iter().any(|it| it.name() == event.code);
        let lac = url("/lac", &[("name", &event.subject)]);
        let time = dates::format_unix_s(event.at_unix_s, |_| clock.offset);
        [
            html! { a href=(url_of(event)) { @for part in time.split(' ') { span.nowrap { (part) } " " } } },
            tone.badge(&printable(&event.kind).replace('_', " ")),
            html! {
                @if event.node != 0 { strong { "Node " (event.node) ": " } }
                (advice::linked(&sentence(&timeline::describe(event)), &lac)) " "
                @if is_of_lac { a href=(lac) { "Show the LAC" } " " }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_local_unless_it_has_a_zone() {
        let offset = time::UtcOffset::from_hms(5, 30, 0).expect("an offset");
        let parse = |text| {
            parse_moment(text, LocalTimeFormatter { now_unix_s: 1_800_000_000, offset }).ok().flatten()
        };
        let same = [
            "2026-12-24T23:30",
            "2026-12-24T18:00Z",
            "2026-12-24T19:00+01:00",
            "2026-12-24T19:00 01:00",
            "2026-12-24 13:00-05:00",
            "1798135200",
        ];
        assert_eq!(same.map(parse), [Some(1_798_135_200); 6]);
        assert_eq!(["yesterday", "2099-01-01", "-5"].map(parse), [None; 3]);
    }
}
