//! Folds a long series of disconnects into one event, because `holdfast disconnect --lac` sends a command for each
//! session. No I/O.

use std::collections::BTreeMap;

use holdfast_api::frontend::human;
use holdfast_api::{EventKind, OperatorAction, TimelineEvent};

use super::entry::EventId;

/// This many disconnects of a series have their own events.
const LISTED_MAX: u64 = 10;
/// A longer pause ends a series.
const PAUSE_MAX_MS: u64 = 15_000;

/// The current series of each operator.
#[derive(Debug, Default)]
pub(crate) struct DisconnectRuns(BTreeMap<String, Run>);

#[derive(Debug, Default)]
struct Run {
    last_ms: u64,
    count: u64,
    summary: Option<EventId>,
}

impl DisconnectRuns {
    /// Returns what to record for an action.
    pub(super) fn fold(&mut self, id: EventId, event: TimelineEvent) -> (EventId, TimelineEvent) {
        self.0.retain(|_, run| id.at_ms.abs_diff(run.last_ms) <= PAUSE_MAX_MS);
        if event.code != OperatorAction::DISCONNECT_SESSION {
            return (id, event);
        }
        let run = self.0.entry(event.operator.clone()).or_default();
        (run.last_ms, run.count) = (id.at_ms, run.count + 1);
        let more @ 1.. = run.count.saturating_sub(LISTED_MAX) else {
            return (id, event);
        };
        let text = format!("disconnected {}", human::count(more, "more session"));
        let summary = TimelineEvent {
            until_unix_s: Some(id.at_ms / 1_000),
            subscribers: Some(more),
            operator: event.operator,
            ..EventKind::OperatorAction.event("disconnect_sessions", text)
        };
        (*run.summary.get_or_insert(id), summary)
    }
}
