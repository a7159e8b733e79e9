//! Schedules each session's Interim-Update records (RFC 2869 §2.1).
//!
//! The schedule depends only on the session's row: its start time, its interval, and its accounting ID, which spreads
//! sessions that opened together over half an interval. Every node therefore knows every session's schedule, and a new
//! owner continues it after a failover at no cost. Each poll visits only the sessions that are due.

use std::collections::BTreeSet;

use holdfast_dataplane::split_map::PartitionedHashMap;
use holdfast_protocol::SessionIds;

/// Minimum interim interval in seconds. Shorter intervals are raised to it (RFC 2869 §5.16, S-156).
pub const INTERVAL_MIN_S: u32 = 60;

/// The session fields that determine its interim schedule.
#[derive(Clone, Copy, Debug)]
pub struct ScheduleParams<'a> {
    /// Acct-Session-Id.
    pub name: &'a str,
    /// When the session first opened, in milliseconds of table time: the cluster's replicated clock, which
    /// stops while there is no leader.
    pub opened_ms: u64,
    /// The session's own interim interval in seconds, or 0 to use the configured default.
    pub interval_s: u32,
    /// Number of open NCPs. When a second one opens, an Interim-Update reports its addresses immediately.
    pub families: usize,
}

/// The schedule of one session. It is packed because every node stores one for every session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(Rust, packed(2))]
struct SessionSchedule {
    first_ms: u64,
    next_ms: u64,
    interval_s: u32,
    /// Time of the last Interim-Update in seconds, rounded up. It uses the table's elapsed time: the
    /// replicated clock plus all time without a leader.
    reported_s: u32,
    families: u8,
}

impl SessionSchedule {
    fn of(session: &ScheduleParams, interval_s: u32) -> Self {
        let interval_s = interval_s.max(INTERVAL_MIN_S);
        let spread_ms = u64::from(interval_s) * 1_000 / 2;
        let first_ms = session.opened_ms.saturating_add(spread_ms + stable_hash(session.name) % spread_ms);
        Self {
            first_ms,
            next_ms: first_ms,
            interval_s,
            reported_s: 0,
            families: u8::try_from(session.families).unwrap_or(u8::MAX),
        }
    }

    /// Returns the first scheduled time after `now_ms`.
    fn next_after(&self, now_ms: u64) -> u64 {
        let interval_ms = u64::from(self.interval_s) * 1_000;
        match now_ms.checked_sub(self.first_ms) {
            None => self.first_ms,
            Some(late_ms) => self.first_ms + (late_ms / interval_ms + 1) * interval_ms,
        }
    }
}

/// Hashes a session ID with FNV-1a, which gives the same result on every node.
fn stable_hash(name: &str) -> u64 {
    name.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, octet| (hash ^ u64::from(octet)).wrapping_mul(0x0100_0000_01b3))
}

/// The Interim-Update schedules of all sessions.
#[derive(Debug, Default)]
pub struct InterimScheduler {
    /// Interval in seconds for sessions that have none of their own. 0 disables their Interim-Updates.
    default_s: u32,
    plans: PartitionedHashMap<SessionIds, SessionSchedule>,
    due: BTreeSet<(u64, SessionIds)>,
}

impl InterimScheduler {
    /// Sets the default interval. It applies to an existing session only after another call to [`Self::put`].
    pub fn set_default(&mut self, interval_s: u32) {
        self.default_s = interval_s;
    }

    /// Adds or updates an open session. `now_ms` is table time.
    pub fn put(&mut self, now_ms: u64, ids: SessionIds, session: &ScheduleParams) {
        let interval_s = match session.interval_s {
            0 => self.default_s,
            own => own,
        };
        if interval_s == 0 {
            return self.remove(ids);
        }
        let mut plan = SessionSchedule::of(session, interval_s);
        plan.next_ms = plan.next_after(now_ms);
        if let Some(before) = self.plans.get(&ids) {
            plan.reported_s = before.reported_s;
            let is_same = (before.first_ms, before.interval_s) == (plan.first_ms, plan.interval_s);
            let has_more = before.families > 0 && plan.families > before.families;
            match (is_same, has_more) {
                (_, true) => plan.next_ms = now_ms,
                (true, false) => plan.next_ms = before.next_ms,
                (false, false) => {}
            }
            self.due.remove(&(before.next_ms, ids));
        }
        self.due.insert((plan.next_ms, ids));
        self.plans.insert(ids, plan);
    }

    /// Records that an Interim-Update reported the session as online at `elapsed_ms`, a value of
    /// `Table::elapsed_ms`.
    pub fn note_reported(&mut self, ids: SessionIds, elapsed_ms: u64) {
        if let Some(plan) = self.plans.get_mut(&ids) {
            plan.reported_s = u32::try_from(elapsed_ms.div_ceil(1_000)).unwrap_or(u32::MAX);
        }
    }

    /// Returns the table's elapsed time at the session's last Interim-Update, or 0 if none is known.
    pub fn reported_ms(&self, ids: SessionIds) -> u64 {
        self.plans.get(&ids).map_or(0, |plan| u64::from(plan.reported_s) * 1_000)
    }

    /// Makes a session due again at table time `at_ms`, without shifting its regular schedule.
    pub fn retry(&mut self, ids: SessionIds, at_ms: u64) {
        if let Some(plan) = self.plans.get_mut(&ids) {
            self.due.remove(&(plan.next_ms, ids));
            plan.next_ms = at_ms;
            self.due.insert((at_ms, ids));
        }
    }

    /// Removes a session's schedule.
    pub fn remove(&mut self, ids: SessionIds) {
        if let Some(plan) = self.plans.remove(&ids) {
            self.due.remove(&(plan.next_ms, ids));
        }
    }

    /// Removes all schedules.
    pub fn clear(&mut self) {
        self.plans = PartitionedHashMap::default();
        self.due.clear();
    }

    /// Returns up to `max` sessions that are due, and schedules their next update.
    pub fn take_due(&mut self, now_ms: u64, max: usize) -> Vec<SessionIds> {
        let mut taken = Vec::new();
        while taken.len() < max {
            let Some(&(at_ms, ids)) = self.due.first().filter(|(at_ms, _)| *at_ms <= now_ms) else {
                break;
            };
            self.due.remove(&(at_ms, ids));
            if let Some(plan) = self.plans.get_mut(&ids) {
                plan.next_ms = plan.next_after(now_ms);
                self.due.insert((plan.next_ms, ids));
            }
            taken.push(ids);
        }
        taken
    }

    /// Returns the table time in milliseconds at which the next update is due.
    pub fn poll_timeout(&self) -> Option<u64> {
        self.due.first().map(|(at_ms, _)| *at_ms)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    fn ids(session: u16) -> SessionIds {
        let tunnel = TunnelId::new(0x0301).expect("nonzero ID");
        (tunnel, SessionId::new(session).expect("nonzero ID"))
    }

    fn session(name: &str, interval_s: u32) -> ScheduleParams<'_> {
        ScheduleParams { name, opened_ms: 1_000, interval_s, families: 1 }
    }

    /// Polls once a second from `from_ms` to `until_ms`, and returns the times at which an update was due.
    fn due(interims: &mut InterimScheduler, from_ms: u64, until_ms: u64) -> Vec<u64> {
        (from_ms / 1_000..=until_ms / 1_000)
            .map(|second| second * 1_000)
            .filter(|now_ms| !interims.take_due(*now_ms, 10).is_empty())
            .collect()
    }

    #[test]
    fn interims_start_after_half_an_interval_and_repeat_every_interval() {
        let mut interims = InterimScheduler::default();
        interims.put(1_000, ids(1), &session("a", 100));
        let times = due(&mut interims, 1_000, 1_000_000);
        assert!(times.len() >= 9, "{times:?}");
        assert!((51_000..=102_000).contains(&times[0]), "{times:?}");
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] == 100_000), "{times:?}");
    }

    #[test]
    fn schedule_is_identical_on_a_node_that_starts_later() {
        let (mut first, mut second) = (InterimScheduler::default(), InterimScheduler::default());
        first.put(1_000, ids(1), &session("a", 600));
        let times = due(&mut first, 1_000, 4_000_000);
        second.put(2_000_000, ids(1), &session("a", 600));
        let later: Vec<_> = times.iter().copied().filter(|at| *at > 2_000_000).collect();
        assert_eq!(due(&mut second, 2_000_000, 4_000_000), later);
    }

    #[test]
    fn s_156_interval_below_a_minute_is_raised_to_a_minute() {
        let mut interims = InterimScheduler::default();
        interims.put(1_000, ids(1), &session("a", 1));
        let times = due(&mut interims, 1_000, 301_000);
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] == 60_000), "{times:?}");
    }

    #[test]
    fn session_without_an_interval_uses_the_default_or_has_no_interims() {
        let mut interims = InterimScheduler::default();
        interims.put(1_000, ids(1), &session("a", 0));
        assert_eq!(interims.poll_timeout(), None);
        interims.set_default(600);
        interims.put(1_000, ids(1), &session("a", 0));
        assert!(interims.poll_timeout().is_some());
        interims.remove(ids(1));
        assert_eq!(interims.poll_timeout(), None);
    }

    #[test]
    fn interims_of_sessions_opened_together_are_staggered() {
        let mut interims = InterimScheduler::default();
        for session_id in 1..=1_000 {
            interims.put(1_000, ids(session_id), &session(&format!("{session_id:024x}"), 1_000));
        }
        let in_each_second: Vec<usize> =
            (501..1_002).map(|second| interims.take_due(second * 1_000, 1_000).len()).collect();
        assert_eq!(in_each_second.iter().sum::<usize>(), 1_000);
        assert!(in_each_second.iter().all(|due| *due < 15), "{in_each_second:?}");
    }

    #[test]
    fn take_due_respects_its_limit_and_skips_no_session() {
        let mut interims = InterimScheduler::default();
        for session_id in 1..=5 {
            interims.put(1_000, ids(session_id), &session(&session_id.to_string(), 60));
        }
        let taken: BTreeSet<_> = (0..3).flat_map(|_| interims.take_due(62_000, 2)).collect();
        assert_eq!(taken.len(), 5);
        assert!(interims.take_due(62_000, 2).is_empty());
    }

    #[test]
    fn second_ncp_triggers_an_interim_and_new_interval_reschedules() {
        let mut interims = InterimScheduler::default();
        interims.put(1_000, ids(1), &session("a", 600));
        let both = ScheduleParams { families: 2, ..session("a", 600) };
        interims.put(5_000, ids(1), &both);
        assert_eq!(interims.take_due(5_000, 9), [ids(1)]);
        let next = interims.poll_timeout().expect("session is open");
        interims.put(6_000, ids(1), &both);
        assert_eq!(interims.poll_timeout(), Some(next), "nothing has changed");
        interims.put(6_000, ids(1), &session("a", 60));
        assert!(interims.poll_timeout() < Some(70_000));
    }
}
