//! Decides which outage or mass disconnect of the timeline an ended call was part of. No I/O.

use holdfast_api::EventKind::{MassDisconnect, ProblemRaised};
use holdfast_api::TimelineEvent;

use super::classify::Call;
use super::detector::Input;
use super::mass_disconnects::{self, Disconnect};
use super::rules::Key;

/// Another member may have recorded the event, by its own clock.
const CLOCK_SKEW_S: u64 = 5;

/// What a call is evidence of.
#[derive(Debug)]
pub(crate) struct Suspects {
    outages: Vec<Key>,
    disconnect: Option<Disconnect>,
}

impl Suspects {
    pub(super) fn of(call: &Call<'_>) -> Self {
        let key = |input| match input {
            Input::Failed(failure) => Some(failure.key),
            _ => None,
        };
        Self { outages: call.ended(0).into_iter().filter_map(key).collect(), disconnect: call.disconnect() }
    }

    /// Whether the event fits the call, apart from the time.
    pub(super) fn include(&self, event: &TimelineEvent) -> bool {
        self.outage(event).is_some() || self.is_mass_disconnect(event)
    }

    /// Prefers the outage, which has the cause and the end. `events` has the oldest first.
    pub(super) fn find<'a>(&self, over_s: u64, events: &'a [TimelineEvent]) -> Option<&'a TimelineEvent> {
        let during = |skew_s: u64| {
            events.iter().rev().filter(move |it| {
                it.at_unix_s <= over_s + skew_s
                    && it.until_unix_s.is_none_or(|end_s| over_s.saturating_sub(skew_s) <= end_s)
            })
        };
        let mut current = during(0).chain(during(CLOCK_SKEW_S));
        let mass = current.clone().find(|it| self.is_mass_disconnect(it));
        // An outage stays open until its subscribers are back. A single line that fails meanwhile is not part of it.
        let is_part = |key: &Key, start_s: u64| {
            !key.kind.is_disconnect()
                || mass.is_some()
                || over_s.saturating_sub(start_s) <= key.kind.window_s()
        };
        current.find(|it| self.outage(it).is_some_and(|key| is_part(key, it.at_unix_s))).or(mass)
    }

    fn outage(&self, event: &TimelineEvent) -> Option<&Key> {
        let is_same = |key: &&Key| key.kind.code().name() == event.code && key.subject == event.subject;
        self.outages.iter().find(is_same).filter(|_| event.is(ProblemRaised))
    }

    fn is_mass_disconnect(&self, event: &TimelineEvent) -> bool {
        event.is(MassDisconnect)
            && self.disconnect.as_ref().is_some_and(|it| {
                [&it.lac, &it.profile].contains(&&event.subject)
                    && event.code == mass_disconnects::code(it.why)
            })
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::Why;

    use super::super::rules::Kind;
    use super::*;

    #[test]
    fn call_is_linked_only_to_an_outage_of_its_lac_and_time() {
        let events = [TimelineEvent {
            at_unix_s: 1_000,
            subject: "a@::1".into(),
            ..ProblemRaised.event("lac_outage", "")
        }];
        let is_linked = |(lac, over_s): (&str, u64)| {
            let disconnect = Some(Disconnect {
                caller: super::super::evidence::Caller::Known(1),
                online_ms: 1,
                lac: lac.into(),
                profile: "any".into(),
                why: Why::LineLost,
            });
            Suspects { outages: vec![Kind::LacOutage.of(lac)], disconnect }.find(over_s, &events).is_some()
        };
        let calls = [("a@::1", 1_010), ("b@::1", 1_010), ("a@::1", 900), ("a@::1", 5_000)];
        assert_eq!(calls.map(is_linked), [true, false, false, false]);
    }
}
