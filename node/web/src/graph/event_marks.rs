//! Marks the events of the timeline on a graph. A mark names no subscriber and no operator.

use holdfast_api::frontend::timeline;
use holdfast_api::{EventKind, TimelineEvent};
use holdfast_telemetry::names;
use maud::{Html, html};

use super::axis::TimeAxis;
use super::{Colour, GREEN, GREY, PLOT, RED, TITLE};

/// The axis has this many places for marks. The events of one place share a mark.
const PLACES: u64 = 100;
/// The number of events that a mark's tooltip lists.
const LISTED_MAX: usize = 6;

/// How much an event matters, the most first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    Fault,
    Recovery,
    Change,
}

impl Severity {
    pub(crate) fn of(event: &TimelineEvent) -> Self {
        let faults = [
            EventKind::ProblemRaised,
            EventKind::ProblemWorsened,
            EventKind::Failover,
            EventKind::MassDisconnect,
        ];
        match event.code.as_str() {
            "restarted_after_crash" | "failed" | "refused" | "line_silent" => Self::Fault,
            "line_recovered" => Self::Recovery,
            _ if faults.into_iter().any(|kind| event.is(kind)) => Self::Fault,
            _ if event.is(EventKind::ProblemCleared) => Self::Recovery,
            _ => Self::Change,
        }
    }
}

/// Draws the marks in a row that begins at `y`. The events must be sorted by time.
pub(super) fn draw(axis: &TimeAxis, events: &[TimelineEvent], panels: u32, y: u32) -> Html {
    let place = |event: &TimelineEvent| axis.place(event.at_unix_s, PLACES);
    let groups = events.chunk_by(|one, next| place(one) == place(next));
    html! { @for group in groups.filter(|group| place(&group[0]).is_some()) { (mark(axis, group, panels, y)) } }
}

fn mark(axis: &TimeAxis, group: &[TimelineEvent], panels: u32, y: u32) -> Html {
    let mut group = Vec::from_iter(group);
    group.sort_by_key(|event| Severity::of(event));
    let (main, severity) = (group[0], Severity::of(group[0]));
    let (Colour(class, colour), shape) = match severity {
        Severity::Fault => (RED, "m0 1l6 6l-6 6l-6 -6z"),
        Severity::Recovery => (GREEN, "m-4.5 7a4.5 4.5 0 0 0 9 0a4.5 4.5 0 0 0 -9 0z"),
        Severity::Change => (GREY, "m-4 3h8v8h-8z"),
    };
    html! {
        a href=(crate::console::timeline::url_of(main)) tabindex="-1" {
            svg.event-mark.(class) x=(axis.position(main.at_unix_s)) overflow="visible" fill=(colour) stroke=(colour) {
                title {
                    @for event in group.iter().take(LISTED_MAX) { (axis.time(event.at_unix_s)) ": " (summary(event)) "\n" }
                    @if group.len() > LISTED_MAX { "and " (group.len() - LISTED_MAX) " more" }
                }
                @for panel in (0..panels).filter(|_| severity == Severity::Fault) {
                    path d={ "M0 " (panel * (TITLE + PLOT) + TITLE) "v" (PLOT) } stroke=(GREY.1) stroke-dasharray="5 3" opacity="0.6" {}
                }
                path d={ "M0 " (y) (shape) } stroke="none" {}
            }
        }
    }
}

fn summary(event: &TimelineEvent) -> String {
    let short = TimelineEvent { subject: event.subject.clone(), ..event.clone().without_personal_data() };
    let node = if event.node == 0 { String::new() } else { format!(", node {}", event.node) };
    names::printable(&format!("{}{node}: {}", event.kind.replace('_', " "), timeline::describe(&short)))
}
