//! Decides when the sessions of an outage are disconnected, so that their lines log in properly.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_telemetry::names;

use super::{OUTAGE_AFTER, RadiusAvailability};
use crate::radius::client::test_logins::TestedServer;

const MINUTE: Duration = Duration::from_secs(60);
/// For how many minutes a server must accept its test account after the first, second and further outages in a row.
const PROBATION_MINUTES: [u32; 4] = [1, 4, 16, 64];
/// An outage this long after the end of a probation counts as the first.
const RELAPSE_PERIOD: Duration = Duration::from_secs(3_600);
/// The pace grows slowly, because a CPE may take half a minute to redial. These are sessions per round.
const PACE_STEP: f32 = 0.25;
const PACE_MAX: f32 = 500.0;
const SHARED_FROM_SESSIONS: usize = 8;

/// The recovery of each server group, on one node.
#[derive(Debug, Default)]
pub struct Recovery(BTreeMap<String, GroupRecovery>);

#[derive(Debug, Default)]
struct GroupRecovery {
    outages: usize,
    /// When the last probation ended.
    recovered_at: Option<Duration>,
    /// Whether a server accepts or rejects the test account.
    is_answering: bool,
    pace: f32,
    /// How many sessions may still be disconnected in this round.
    budget: f32,
}

impl Recovery {
    pub const ROUND: Duration = Duration::from_secs(1);

    /// Begins a round. `is_overloaded` means that calls wait for something else than RADIUS.
    pub fn begin_round(&mut self, view: &RadiusAvailability, is_overloaded: bool) {
        let mut before = std::mem::take(&mut self.0);
        for TestedServer { group, .. } in &view.servers {
            self.0.entry(group.clone()).or_insert_with(|| {
                let mut state = before.remove(group).unwrap_or_default();
                let servers = Vec::from_iter(view.of(std::slice::from_ref(group)));
                state.update(view.measured_at, &servers, is_overloaded);
                state
            });
        }
    }

    /// Whether any session may be disconnected in this round.
    pub fn has_budget(&self) -> bool {
        self.0.values().any(|group| group.budget >= 1.0)
    }

    /// Whether a session with these groups may be disconnected now. If so, it is counted.
    pub fn take(&mut self, groups: &[String]) -> bool {
        let gets_login = |name: &&String| self.0.get(*name).is_some_and(|it| it.is_answering);
        let group = groups.iter().find(gets_login).and_then(|name| self.0.get_mut(name));
        group.filter(|it| it.budget >= 1.0).map(|it| it.budget -= 1.0).is_some()
    }
}

impl GroupRecovery {
    fn update(&mut self, now: Duration, servers: &[&TestedServer], is_overloaded: bool) {
        let answering = servers.iter().filter(|it| it.rejects_test || it.accepted.is_some());
        let best = answering.clone().map(|it| it.priority).min();
        // These servers would get the logins.
        let mut preferred = answering.filter(|it| Some(it.priority) == best);
        self.is_answering = best.is_some();
        if servers.iter().all(|it| it.silent_for >= OUTAGE_AFTER) {
            self.outages = match self.recovered_at.take() {
                Some(at) if now > at + RELAPSE_PERIOD => 1,
                Some(_) => PROBATION_MINUTES.len().min(self.outages + 1),
                None => self.outages.max(1),
            };
        }
        let probation = MINUTE * PROBATION_MINUTES[self.outages.saturating_sub(1)];
        let has_passed = |it: &&TestedServer| {
            it.silent_for < OUTAGE_AFTER && it.accepted.is_some_and(|(first, last)| last >= first + probation)
        };
        let is_stable = preferred.clone().all(|it| !it.rejects_test) && preferred.clone().any(has_passed);
        self.recovered_at = self.recovered_at.or(is_stable.then_some(now));
        let is_busy = is_overloaded || preferred.any(|it| it.is_busy);
        self.pace = match () {
            () if !is_stable => 0.0,
            () if is_busy => self.pace / 2.0,
            () if self.budget >= 1.0 => self.pace,
            () => (self.pace + PACE_STEP).clamp(1.0, PACE_MAX),
        };
        self.budget = if is_busy { 0.0 } else { self.pace };
    }
}

/// The users and lines whose Stops RADIUS has not acknowledged, each with the start of its oldest such call. The server
/// still counts these sessions, and would reject the next login or grant its volume twice.
#[derive(Debug, Default)]
pub struct UnconfirmedStops([HashMap<Vec<u8>, u64>; 3]);

impl UnconfirmedStops {
    pub fn add(&mut self, ended: &SessionRow) {
        for (known, key) in self.0.iter_mut().zip(user_and_line(ended)).filter(|(_, key)| !key.is_empty()) {
            let oldest = known.entry(key).or_insert(u64::MAX);
            *oldest = ended.created_ms.min(*oldest);
        }
    }

    /// Forgets the names and calling numbers that so many of these sessions have that they identify no line.
    pub fn forget_shared<'r>(&mut self, sessions: impl Iterator<Item = &'r SessionRow>) {
        let mut counts = HashMap::<_, usize>::new();
        for (kind, key) in sessions.flat_map(|row| user_and_line(row).into_iter().take(2).enumerate()) {
            if self.0[kind].contains_key(&key) {
                *counts.entry((kind, key)).or_default() += 1;
            }
        }
        for ((kind, key), _) in counts.iter().filter(|(_, count)| **count >= SHARED_FROM_SESSIONS) {
            self.0[*kind].remove(key);
        }
    }

    /// Whether one of them belongs to an earlier call of this session's user or line.
    pub fn precede(&self, session: &SessionRow) -> bool {
        let mut starts = self.0.iter().zip(user_and_line(session)).filter_map(|(known, key)| known.get(&key));
        starts.any(|start_ms| *start_ms <= session.created_ms)
    }
}

/// The user, the line, and both together.
fn user_and_line(row: &SessionRow) -> [Vec<u8>; 3] {
    let (user, line) = (names::folded(row.user().unwrap_or_default()), row.calling_number.clone());
    let both = [&user[..], &line].join(&0);
    [user, line, both]
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::PppRow;

    use super::*;

    fn call(user: &str, line: &str, created_ms: u64) -> SessionRow {
        let ppp = Some(PppRow { user: user.into(), ..PppRow::default() });
        SessionRow { calling_number: line.into(), created_ms, ppp, ..SessionRow::default() }
    }

    #[test]
    fn a_stop_holds_later_sessions_of_its_user_and_its_line_unless_all_lines_have_that_number() {
        let mut stops = UnconfirmedStops::default();
        stops.add(&call("ada", "1", 5));
        let calls = [call("ADA", "2", 6), call("bob", "1", 6), call("bob", "2", 6), call("ada", "1", 4)];
        assert_eq!(calls.each_ref().map(|it| stops.precede(it)), [true, true, false, false]);
        stops.forget_shared(std::iter::repeat_n(&calls[1], SHARED_FROM_SESSIONS));
        assert_eq!(calls.each_ref().map(|it| stops.precede(it)), [true, false, false, false]);
    }
}
