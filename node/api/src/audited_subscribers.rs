//! Finds the subscribers in an answer, so that the audit log has their user names even if the request had only an
//! address, a number, a session ID or a part of a name.

use std::collections::BTreeSet;

use holdfast_telemetry::names;

use super::{HolderReport, Reply, SessionInfo, TimelineEvent, WhyReport, WorstLine};

/// Keeps a line short enough for journald and syslog.
const NAMES_PER_LINE: usize = 25;

/// An answer with data of subscribers.
pub trait ShowsSubscribers {
    /// The user names, in any order and with repetitions. A call without one gives the ID of its line.
    fn subscriber_names(&self) -> Vec<&str>;

    /// The distinct names, escaped and joined to one text for each line of the audit log.
    fn audit_lines(&self) -> Vec<String> {
        let distinct = BTreeSet::from_iter(self.subscriber_names());
        let all = Vec::from_iter(distinct.into_iter().filter(|name| !name.is_empty()).map(names::printable));
        all.chunks(NAMES_PER_LINE).map(|line| line.join(" ")).collect()
    }
}

impl ShowsSubscribers for String {
    fn subscriber_names(&self) -> Vec<&str> {
        vec![self]
    }
}

impl<T: ShowsSubscribers> ShowsSubscribers for [T] {
    fn subscriber_names(&self) -> Vec<&str> {
        self.iter().flat_map(T::subscriber_names).collect()
    }
}

impl ShowsSubscribers for SessionInfo {
    fn subscriber_names(&self) -> Vec<&str> {
        let own = first_known([&self.user, &self.circuit_id, &self.remote_id, &self.calling_number]);
        self.lines.iter().map(|line| line.user.as_str()).chain([own]).collect()
    }
}

impl ShowsSubscribers for WorstLine {
    fn subscriber_names(&self) -> Vec<&str> {
        vec![first_known([&self.user, &self.line])]
    }
}

impl ShowsSubscribers for WhyReport {
    fn subscriber_names(&self) -> Vec<&str> {
        let listed =
            self.subscribers.iter().map(|it| [&it.user, &it.circuit_id, &it.remote_id, &it.calling_number]);
        let past = self.past.iter().map(|it| [&it.user, &it.circuit_id, &it.remote_id, &it.calling_number]);
        listed.chain(past).map(first_known).chain(self.sessions.subscriber_names()).collect()
    }
}

impl ShowsSubscribers for HolderReport {
    fn subscriber_names(&self) -> Vec<&str> {
        let all = self.holders.iter().chain(&self.before).chain(&self.after);
        all.map(|it| first_known([&it.user, &it.circuit_id, &it.remote_id, &it.calling_number])).collect()
    }
}

impl ShowsSubscribers for TimelineEvent {
    fn subscriber_names(&self) -> Vec<&str> {
        vec![&self.user]
    }
}

impl ShowsSubscribers for Reply {
    fn subscriber_names(&self) -> Vec<&str> {
        match self {
            Self::Session(session) => session.subscriber_names(),
            Self::Why(report) => report.subscriber_names(),
            Self::Holder(report) => report.subscriber_names(),
            Self::Timeline(report) => report.events.subscriber_names(),
            Self::Blackhole(it) => it.subscriber_names(),
            Self::Traced(line) => vec![&line.who],
            _ => Vec::new(),
        }
    }
}

fn first_known<const N: usize>(names: [&String; N]) -> &str {
    names.into_iter().find(|name| !name.is_empty()).map_or("", String::as_str)
}
