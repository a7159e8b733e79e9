//! Finds the sessions that have ended together for one reason, for the timeline. Unlike an outage, a mass disconnect
//! may be planned, and its subscribers may be back at once. No I/O.

use std::collections::BTreeMap;

use holdfast_api::frontend::human;
use holdfast_api::support::disconnect_reasons;
use holdfast_api::{EventKind, TimelineEvent};
use holdfast_cluster::records::Why;

use super::evidence::Caller;
use super::known_lacs::KnownLacs;
use super::rules::{Census, Kind, MANY};
use crate::timeline::EventId;

/// Disconnects count as together within this time.
const WINDOW_MS: u64 = 60_000;
/// For a reason that also ends single sessions every day, this share of the sessions must end, or else this number.
const SHARE_PERCENT: u64 = 10;
const MANY_ON_ANY_LAC: u64 = 1_000;
/// The maximum number of pairs of a LAC and a reason that are tracked.
const TRACKED_MAX: usize = 131_072;
/// The maximum number of subscribers whose last disconnect is remembered.
const CALLERS_MAX: usize = 1_000_000;

/// The end of a session that was online.
#[derive(Debug)]
pub(super) struct Disconnect {
    /// `HOST@ADDRESS`.
    pub lac: String,
    pub profile: String,
    pub why: Why,
    pub caller: Caller,
    /// For how long the session was online.
    pub online_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct MassDisconnects {
    /// The disconnects since the last evaluation, by LAC, profile and reason.
    new: BTreeMap<(String, String, Why), Batch>,
    /// The time of each subscriber's last disconnect within the window.
    last_ms: BTreeMap<(Caller, Why), u64>,
    bursts: BTreeMap<(Scope, Why), Burst>,
}

/// The disconnects of a LAC or, with [`Kind::ProfileOutage`], of the VPN clients of a profile.
type Scope = super::rules::Key;

#[derive(Clone, Copy, Debug)]
struct Batch {
    first_ms: u64,
    last_ms: u64,
    count: u64,
}

#[derive(Debug, Default)]
struct Burst {
    /// One batch per evaluation within the window.
    recent: Vec<Batch>,
    event: Option<OpenEvent>,
}

#[derive(Debug)]
struct OpenEvent {
    id: EventId,
    total: Batch,
    /// The event ends when the window has fewer disconnects.
    threshold: u64,
}

impl MassDisconnects {
    /// Returns `false` if a limit is reached. Ignores old disconnects, which a node applies while it catches up.
    pub(super) fn note(&mut self, now_ms: u64, at_ms: u64, disconnect: Disconnect) -> bool {
        let has_room = self.new.len() + self.bursts.len() < TRACKED_MAX && self.last_ms.len() < CALLERS_MAX;
        if has_room && now_ms.abs_diff(at_ms) < WINDOW_MS {
            let Disconnect { lac, profile, why, caller, online_ms } = disconnect;
            // A flapping line counts once. Sessions that share a name, but were online together, all count.
            let previous_ms = self.last_ms.insert((caller, why), at_ms);
            let is_redial = previous_ms.is_some_and(|ms| ms <= at_ms.saturating_sub(online_ms));
            add(
                &mut self.new,
                (lac, profile, why),
                Batch { first_ms: at_ms, last_ms: at_ms, count: u64::from(!is_redial) },
            );
        }
        has_room
    }

    /// Returns the events that are new or have grown.
    pub(super) fn evaluate(
        &mut self,
        now_ms: u64,
        census: &Census,
        known: &KnownLacs,
        id_at: impl Fn(u64) -> EventId,
    ) -> Vec<(EventId, TimelineEvent)> {
        self.bursts.retain(|_, burst| burst.expire(now_ms));
        self.last_ms.retain(|_, at_ms| now_ms.abs_diff(*at_ms) < WINDOW_MS);
        let mut batches = BTreeMap::new();
        for ((lac, profile, why), batch) in std::mem::take(&mut self.new) {
            // Any other peer may be a VPN client, whose name and address are personal data.
            let is_lac = known.contains(&lac) || batch.count > 1;
            let scope = if is_lac { Kind::LacOutage.of(&lac) } else { Kind::ProfileOutage.of(&profile) };
            add(&mut batches, (scope, why), batch);
        }
        let mut events = Vec::new();
        for ((scope, why), batch) in batches {
            let burst = self.bursts.entry((scope.clone(), why)).or_default();
            burst.recent.push(batch);
            if let Some(open) = &mut burst.event {
                open.total = open.total.and(batch);
            } else {
                let total = burst.recent.iter().copied().reduce(Batch::and).unwrap_or(batch);
                let threshold = threshold(scope.kind, why, census.online(&scope) + total.count);
                burst.event = (total.count >= threshold).then(|| OpenEvent {
                    id: id_at(total.first_ms),
                    total,
                    threshold,
                });
            }
            events.extend(burst.event.as_ref().map(|open| (open.id, event(scope, why, open.total))));
        }
        events
    }
}

impl Burst {
    /// Returns whether the burst goes on.
    fn expire(&mut self, now_ms: u64) -> bool {
        self.recent.retain(|batch| now_ms.abs_diff(batch.last_ms) < WINDOW_MS);
        let count: u64 = self.recent.iter().map(|batch| batch.count).sum();
        count >= self.event.as_ref().map_or(1, |open| open.threshold.div_ceil(2))
    }
}

impl Batch {
    fn and(self, other: Self) -> Self {
        Self {
            first_ms: self.first_ms.min(other.first_ms),
            last_ms: self.last_ms.max(other.last_ms),
            count: self.count + other.count,
        }
    }
}

/// The code of the event for this reason.
pub(super) fn code(why: Why) -> String {
    disconnect_reasons::key(why, &[])
}

fn add<K: Ord>(batches: &mut BTreeMap<K, Batch>, key: K, batch: Batch) {
    batches.entry(key).and_modify(|it| *it = it.and(batch)).or_insert(batch);
}

fn threshold(scope: Kind, why: Why, sessions: u64) -> u64 {
    match (why, scope) {
        (Why::Operator | Why::Shutdown | Why::Internal, _)
        | (Why::LacSilent | Why::LacClosedTunnel | Why::LacRestarted, Kind::LacOutage) => MANY,
        _ => (sessions * SHARE_PERCENT / 100).clamp(MANY, MANY_ON_ANY_LAC),
    }
}

fn event(scope: Scope, why: Why, total: Batch) -> TimelineEvent {
    let (sessions, cause) = (human::count(total.count, "session"), disconnect_reasons::cause(why, &[]));
    let of = if scope.kind == Kind::LacOutage { "LAC" } else { "the LAC profile" };
    TimelineEvent {
        until_unix_s: Some(total.last_ms / 1_000),
        subscribers: Some(total.count),
        detail: format!("{sessions} of {of} {} went offline: {cause}", scope.subject),
        subject: scope.subject,
        ..EventKind::MassDisconnect.event(&code(why), format!("{sessions} went offline: {cause}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::ConnectedLac;
    use super::*;

    /// Ends one session at each of the times, beside 1,000 that stay online. Returns the events' subjects and counts.
    fn events(why: Why, lac: fn(u64) -> String, seconds: impl Iterator<Item = u64>) -> Vec<(String, u64)> {
        events_of_one_name(why, lac, seconds, u64::MAX)
    }

    fn events_of_one_name(
        why: Why,
        lac: fn(u64) -> String,
        seconds: impl Iterator<Item = u64>,
        online_ms: u64,
    ) -> Vec<(String, u64)> {
        let (mut census, mut known) = (Census::default(), KnownLacs::default());
        census.lacs.insert("a@::1".into(), ConnectedLac { online: 1_000, ..ConnectedLac::default() });
        known.update(0, &census, [].iter());
        let (mut detector, mut events) = (MassDisconnects::default(), BTreeMap::new());
        for ms in seconds.map(|second| WINDOW_MS + second * 1_000) {
            detector.note(
                ms,
                ms,
                Disconnect { lac: lac(ms), profile: "vpn".into(), why, caller: Caller::Known(1), online_ms },
            );
            events.extend(detector.evaluate(ms, &census, &known, |at_ms| EventId {
                at_ms,
                recorder: 1,
                serial: 1,
            }));
        }
        events.into_values().map(|it| (it.subject, it.subscribers.unwrap())).collect()
    }

    #[test]
    fn paced_disconnect_is_one_event_and_ordinary_logouts_are_none() {
        let lac = |_| "a@::1".to_owned();
        assert_eq!(
            events(Why::Operator, lac, (0..300).chain(500..507).chain(900..904)),
            [(lac(0), 300), (lac(0), 7)]
        );
        assert_eq!(events(Why::HungUp, lac, 0..300), []);
        assert_eq!(events(Why::HungUp, lac, (0..300).map(|it| it / 10)), [(lac(0), 300)]);
    }

    #[test]
    fn flapping_line_is_no_mass_disconnect() {
        assert_eq!(events_of_one_name(Why::Internal, |_| "a@::1".to_owned(), 0..300, 500), []);
    }

    #[test]
    fn vpn_clients_are_counted_under_their_profile() {
        assert_eq!(events(Why::Shutdown, |ms| format!("{ms}@::2"), 0..8), [("vpn".to_owned(), 8)]);
    }
}
