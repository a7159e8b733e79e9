//! Spreads one packet thread's probes (LCP echoes that measure subscriber lines) evenly over each second.
//!
//! A line's tunnel and session IDs determine its 10 ms time slot, so its probes stay a second apart when
//! other sessions come and go. Within a slot the lines are ordered by tunnel, so that the probes for one LAC
//! can be sent in one system call.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::LineProber;

const SLOTS: u64 = 100;
const SLOT_MS: u64 = 1_000 / SLOTS;

/// A timer wheel that visits each subscriber line once per second.
#[derive(Debug)]
pub struct ProbeSchedule {
    /// Keyed by `slot << 32 | tunnel << 16 | session`.
    lines: BTreeMap<u64, LineProber>,
    /// The slot in progress, counted since boot.
    tick: u64,
    /// The lowest IDs in that slot that have not been visited.
    next_ids: u64,
    /// No visit is due before this tick, so earlier loop iterations can skip the lookup.
    quiet_until: u64,
}

impl ProbeSchedule {
    /// `now` is the time since boot.
    pub fn new(now: Duration) -> Self {
        Self { lines: BTreeMap::new(), tick: tick(now), next_ids: 0, quiet_until: 0 }
    }

    /// Adds a line, unless it is known.
    pub fn add(&mut self, ids: SessionIds) {
        self.lines.entry(key(ids)).or_insert_with(|| LineProber::new(hash(ids) as u16));
        self.quiet_until = 0;
    }

    pub fn remove(&mut self, ids: SessionIds) {
        self.lines.remove(&key(ids));
    }

    pub fn get_mut(&mut self, ids: SessionIds) -> Option<&mut LineProber> {
        self.lines.get_mut(&key(ids))
    }

    /// Returns whether [`Self::next_due`] may return a line. Must be called in every loop iteration.
    pub fn is_due(&mut self, now: Duration) -> bool {
        let is_due = tick(now) >= self.quiet_until;
        // Keep advancing while idle. Otherwise a line that is added to a slot which has passed would be due
        // at once.
        if !is_due && self.tick <= tick(now) {
            (self.tick, self.next_ids) = (tick(now) + 1, 0);
        }
        is_due
    }

    /// The next lines that are to be visited at `now`, at most `N`.
    pub fn next_due<const N: usize>(&mut self, now: Duration) -> [Option<(SessionIds, &mut LineProber)>; N] {
        let (due, first) = self.upcoming().unwrap_or((u64::MAX, 0));
        self.quiet_until = due;
        if !self.is_due(now) {
            return [const { None }; N];
        }
        self.tick = due;
        let mut slot = self.lines.range_mut(first..=first | u64::from(u32::MAX));
        std::array::from_fn(|_| {
            let (key, line) = slot.next()?;
            self.next_ids = (key & u64::from(u32::MAX)) + 1;
            Some(((TunnelId::new((key >> 16) as u16)?, SessionId::new(*key as u16)?), line))
        })
    }

    /// How long the thread may sleep, in whole milliseconds.
    pub fn wait(&self, now: Duration) -> Duration {
        Duration::from_millis(self.quiet_until.saturating_mul(SLOT_MS).saturating_sub(now.as_millis() as u64))
    }

    /// After a stall: skips the visits that were missed, and forgets all probes in flight.
    pub fn resume(&mut self, now: Duration) {
        (self.tick, self.next_ids) = (tick(now) + 1, 0);
        self.lines.values_mut().for_each(LineProber::forget_probes);
    }

    /// Skips the next visit of every line.
    pub fn skip_second(&mut self, now: Duration) {
        (self.tick, self.next_ids) = (tick(now) + SLOTS, 0);
    }

    /// The tick and the key of the next visit.
    fn upcoming(&self) -> Option<(u64, u64)> {
        let (second, slot) = (self.tick - self.tick % SLOTS, self.tick % SLOTS);
        match self.lines.range((slot << 32) + self.next_ids..).next() {
            Some((key, _)) => Some((second + (key >> 32), *key)),
            None => self.lines.keys().next().map(|key| (second + SLOTS + (key >> 32), *key)),
        }
    }
}

/// A round covers several slots only while it has at most this many lines on average.
const LINES_PER_ROUND: usize = 32;

/// Joins the slots of a thread with few lines into rounds. Each of many threads would otherwise wake up for single
/// probes. The threads take turns, so the node's probes stay evenly spread.
#[derive(Clone, Copy, Debug)]
pub struct ProbeRounds {
    pub shard: usize,
    pub shards: usize,
}

impl ProbeRounds {
    /// Returns the start of the round at `now`, which is the time to give to the schedule, and its number of slots.
    pub fn current(self, schedule: &ProbeSchedule, now: Duration) -> (Duration, u64) {
        let fits = |slots: &usize| {
            2 * slots <= self.shards && slots * schedule.lines.len() <= LINES_PER_ROUND * SLOTS as usize
        };
        // These divide a second, so a line's probes stay a second apart.
        let Some(slots) = [25, 20, 10, 5, 2].into_iter().find(fits) else { return (now, 1) };
        let start = tick(now).saturating_sub((tick(now) + self.shard as u64) % slots as u64);
        (Duration::from_millis(start * SLOT_MS), slots as u64)
    }

    /// How long the thread may sleep.
    pub fn wait(self, schedule: &ProbeSchedule, now: Duration) -> Duration {
        let (start, slots) = self.current(schedule, now);
        let ahead = schedule.quiet_until.saturating_sub(tick(start)).min(2 * SLOTS).next_multiple_of(slots);
        Duration::from_millis(((tick(start) + ahead) * SLOT_MS).saturating_sub(now.as_millis() as u64))
    }
}

fn tick(now: Duration) -> u64 {
    now.as_millis() as u64 / SLOT_MS
}

fn packed((tunnel, session): SessionIds) -> u64 {
    u64::from(tunnel.get()) << 16 | u64::from(session.get())
}

/// Fibonacci hashing, which also spreads consecutive IDs evenly.
fn hash(ids: SessionIds) -> u64 {
    packed(ids).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

fn key(ids: SessionIds) -> u64 {
    ((hash(ids) * SLOTS) >> 32) << 32 | packed(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_among_many_wakes_rarely_and_still_visits_each_line_once_a_second() {
        let (rounds, mut now) = (ProbeRounds { shard: 7, shards: 64 }, Duration::from_secs(50));
        let mut schedule = ProbeSchedule::new(now);
        (1..=150).for_each(|id| schedule.add(TunnelId::new(7).zip(SessionId::new(id)).expect("not zero")));
        let (mut visits, mut sleeps) = (BTreeMap::<_, Vec<_>>::new(), 0);
        while now < Duration::from_secs(60) {
            let (round, _) = rounds.current(&schedule, now);
            schedule
                .next_due::<8>(round)
                .into_iter()
                .flatten()
                .for_each(|(ids, _)| visits.entry(ids).or_default().push(now));
            sleeps += u32::from(!rounds.wait(&schedule, now).is_zero());
            now += rounds.wait(&schedule, now);
        }
        assert_eq!((visits.len(), sleeps), (150, 51));
        let is_regular =
            |times: &Vec<Duration>| times.windows(2).all(|pair| (pair[1] - pair[0]).as_millis() == 1_000);
        assert!(visits.values().all(|times| times.len() >= 9 && is_regular(times)), "{visits:?}");
    }
}
