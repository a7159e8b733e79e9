//! Records in the timeline and the log that customers' downloads have moved to another line.

use std::collections::BTreeMap;

use holdfast_api::{EventKind, TimelineEvent};
use holdfast_protocol::SessionIds;
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::names;

use crate::timeline::Timeline;

/// If more customers switch in one second for the same cause, one event counts them all.
const SINGLE_EVENTS_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SwitchCause {
    Silent,
    Ended,
    Recovered,
    Connected,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Switch {
    pub from: SessionIds,
    pub to: SessionIds,
    pub cause: SwitchCause,
}

impl SwitchCause {
    fn event(self, customers: usize) -> TimelineEvent {
        let (code, because) = match self {
            Self::Silent => ("line_silent", "the active line is silent"),
            Self::Ended => ("line_ended", "the active line has disconnected or is renegotiating"),
            Self::Recovered => ("line_recovered", "a silent line is stable again"),
            Self::Connected => ("line_connected", "a preferred line has connected"),
        };
        let text = match customers {
            1 => format!("a customer's traffic moved to another line, because {because}"),
            _ => format!("the traffic of {customers} customers moved to another line, because {because}"),
        };
        TimelineEvent { subscribers: Some(customers as u64), ..EventKind::LineSwitch.event(code, text) }
    }
}

pub(super) fn record(node: &RuntimeHandles, timeline: &Timeline, switches: Vec<Switch>) {
    node.metrics.add(Counter::LineSwitches, switches.len() as u64);
    let mut by_cause = BTreeMap::<_, Vec<_>>::new();
    switches.into_iter().for_each(|switch| by_cause.entry(switch.cause).or_default().push(switch));
    for (cause, switches) in by_cause {
        if switches.len() > SINGLE_EVENTS_MAX {
            let event = cause.event(switches.len());
            tracing::info!("{}", event.text);
            timeline.record(event);
            continue;
        }
        for Switch { from, to, .. } in switches {
            let facts = node.directory.session(to.0, to.1);
            let user = facts.as_ref().and_then(|facts| facts.row.user()).unwrap_or_default();
            let event = TimelineEvent {
                subject: format!("from session {}/{} to {}/{}", from.0, from.1, to.0, to.1),
                user: names::text(user),
                ..cause.event(1)
            };
            tracing::info!(user = %EscapedText(user), "{} ({})", event.text, event.subject);
            timeline.record(event);
        }
    }
}
