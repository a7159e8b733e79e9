//! Spreads one packet thread's probes (LCP echoes that measure subscriber lines) evenly over each second.
//!
//! The index of a line's session in the forwarding table determines its 10 ms time slot, so its probes stay a second
//! apart when other sessions come and go. Neighbouring indexes form a group with one slot, because their state lies in
//! the same pages of memory. Within a slot the lines are ordered by LAC, so that a LAC's probes leave as one message.

use std::time::Duration;

use holdfast_protocol::{SessionIds, TunnelId};

use super::LineProber;

const SLOTS: u64 = 100;
const SLOT_MS: u64 = 1_000 / SLOTS;

/// From one slot's groups to the next one's. It is coprime to [`SLOTS`], and also spreads the first few groups.
const GROUP_STRIDE: u64 = 37;

/// A timer wheel that visits each subscriber line once per second.
#[derive(Debug)]
pub struct ProbeSchedule {
    /// See [`place`].
    groups: Vec<Group>,
    /// The number of lines in the groups `n`, `n + SLOTS` and so on, which share a slot.
    slot_lines: [usize; SLOTS as usize],
    lines: usize,
    /// The LACs and indexes of the lines that the slot in progress has yet to visit.
    due: Vec<(u32, u32)>,
    /// The next slot to begin, counted since boot.
    tick: u64,
    /// No visit is due before this tick, so earlier loop iterations can skip the lookup.
    quiet_until: u64,
}

/// This thread's lines among up to 64 neighbouring indexes.
#[derive(Clone, Debug, Default)]
struct Group {
    /// A bit for each line.
    members: u64,
    /// In the order of their bits.
    lines: Vec<ScheduledLine>,
}

#[derive(Clone, Copy, Debug)]
pub struct ScheduledLine {
    pub ids: SessionIds,
    index: u32,
    pub prober: LineProber,
}

impl Group {
    /// Where the line with this bit is, or else where it belongs.
    fn position(&self, bit: u64) -> Result<usize, usize> {
        let position = (self.members & (bit - 1)).count_ones() as usize;
        if self.members & bit == 0 { Err(position) } else { Ok(position) }
    }
}

impl ProbeSchedule {
    /// `now` is the time since boot.
    pub fn new(now: Duration) -> Self {
        let (groups, due) = (Vec::new(), Vec::new());
        Self { groups, slot_lines: [0; _], lines: 0, due, tick: tick(now), quiet_until: 0 }
    }

    /// Adds the line of the session at `index`, unless it is known.
    pub fn add(&mut self, index: u32, ids: SessionIds) {
        let (number, bit) = place(index);
        self.groups.resize(self.groups.len().max(number + 1), Group::default());
        let group = &mut self.groups[number];
        let Err(position) = group.position(bit) else { return };
        group.members |= bit;
        group.lines.reserve_exact(1);
        group.lines.insert(position, ScheduledLine { ids, index, prober: LineProber::new(hash(ids) as u16) });
        let slot_lines = &mut self.slot_lines[number % SLOTS as usize];
        *slot_lines += 1;
        // Visits must not allocate.
        self.due.reserve(slot_lines.saturating_sub(self.due.len()));
        self.lines += 1;
        self.quiet_until = 0;
    }

    pub fn remove(&mut self, index: u32) {
        let (number, bit) = place(index);
        let Some(group) = self.groups.get_mut(number) else { return };
        let Ok(position) = group.position(bit) else { return };
        group.members &= !bit;
        group.lines.remove(position);
        group.lines.shrink_to(2 * group.lines.len());
        self.slot_lines[number % SLOTS as usize] -= 1;
        self.lines -= 1;
    }

    #[inline]
    pub fn get_mut(&mut self, index: u32) -> Option<&mut ScheduledLine> {
        let (number, bit) = place(index);
        let group = self.groups.get_mut(number)?;
        let position = group.position(bit).ok()?;
        Some(&mut group.lines[position])
    }

    /// Returns whether [`Self::next_due`] may return a line. Must be called in every loop iteration.
    pub fn is_due(&mut self, now: Duration) -> bool {
        let is_due = tick(now) >= self.quiet_until;
        // Keep advancing while idle. Otherwise a line that is added to a slot which has passed would be due
        // at once.
        if !is_due && self.tick <= tick(now) {
            self.tick = tick(now) + 1;
        }
        is_due
    }

    /// The indexes of the next lines to visit at `now`, at most `N`. A line may have been removed since its slot began.
    /// `lac_of` must be the same for tunnels with the same peer.
    pub fn next_due<const N: usize>(
        &mut self,
        now: Duration,
        lac_of: impl Fn(TunnelId) -> u32,
    ) -> [Option<u32>; N] {
        if self.due.is_empty() {
            let has_lines = |tick: &u64| self.slot_lines[first_group(*tick)] > 0;
            self.quiet_until = (self.tick..self.tick + SLOTS).find(has_lines).unwrap_or(u64::MAX);
            if self.is_due(now) {
                let groups = self.groups[first_group(self.quiet_until)..].iter().step_by(SLOTS as usize);
                self.due.extend(groups.flat_map(|it| &it.lines).map(|it| (lac_of(it.ids.0), it.index)));
                self.due.sort_unstable();
                self.tick = self.quiet_until + 1;
            }
        }
        std::array::from_fn(|_| self.due.pop().map(|(_, index)| index))
    }

    /// How long the thread may sleep, in whole milliseconds.
    pub fn wait(&self, now: Duration) -> Duration {
        Duration::from_millis(self.quiet_until.saturating_mul(SLOT_MS).saturating_sub(now.as_millis() as u64))
    }

    /// After a stall: skips the visits that were missed, and forgets all probes in flight.
    pub fn resume(&mut self, now: Duration) {
        self.tick = tick(now) + 1;
        self.due.clear();
        self.groups.iter_mut().flat_map(|it| &mut it.lines).for_each(|line| line.prober.forget_probes());
    }

    /// Skips the next visit of every line.
    pub fn skip_second(&mut self, now: Duration) {
        self.tick = tick(now) + SLOTS;
        self.due.clear();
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
            2 * slots <= self.shards && slots * schedule.lines <= LINES_PER_ROUND * SLOTS as usize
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

/// Fibonacci hashing, which also spreads consecutive IDs evenly.
fn hash((tunnel, session): SessionIds) -> u64 {
    (u64::from(tunnel.get()) << 16 | u64::from(session.get())).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

/// The lowest number among the groups of a slot.
fn first_group(tick: u64) -> usize {
    (tick % SLOTS * GROUP_STRIDE % SLOTS) as usize
}

/// The number of an index's group, and its bit there. The first 200 groups have one index, and each further hundred
/// twice as many, up to 64. A small node's probes are therefore spread evenly too.
#[inline]
fn place(index: u32) -> (usize, u64) {
    let shift = (index / SLOTS as u32).clamp(1, u64::BITS).ilog2();
    ((SLOTS as u32 * shift + (index >> shift)) as usize, 1 << (index % (1 << shift)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use holdfast_protocol::SessionId;
    use proptest::prelude::*;

    use super::*;

    fn ids(index: u32) -> SessionIds {
        TunnelId::new(1 + index as u16 % 7).zip(SessionId::new(1 + (index / 7) as u16)).expect("not zero")
    }

    fn lac_of(tunnel: TunnelId) -> u32 {
        u32::from(tunnel.get() % 3)
    }

    #[test]
    fn lines_are_spread_evenly_at_every_size_and_ordered_by_lac() {
        for lines in [100, 250, 3_000, 10_000, 100_000] {
            let mut schedule = ProbeSchedule::new(Duration::ZERO);
            (0..lines).for_each(|index| schedule.add(index, ids(index)));
            let (mut visited, mut sizes) = (Vec::new(), Vec::new());
            for now in (0..SLOTS).map(|slot| Duration::from_millis(slot * SLOT_MS)) {
                let first = visited.len();
                while schedule.is_due(now) {
                    visited.extend(schedule.next_due::<32>(now, lac_of).into_iter().flatten());
                }
                sizes.push(visited.len() - first);
                assert!(visited[first..].iter().rev().is_sorted_by_key(|index| lac_of(ids(*index).0)));
            }
            sizes.sort_unstable();
            assert!(sizes[99] <= (2 * sizes[0]).min(sizes[0] + 64), "{sizes:?}");
            visited.sort_unstable();
            assert!(visited.into_iter().eq(0..lines));
        }
    }

    proptest! {
        #[test]
        fn line_keeps_its_state_and_its_time_while_others_come_and_go(
            changes in prop::collection::vec((6_000u32..7_000, any::<bool>()), 300),
        ) {
            let (mut schedule, mut now) = (ProbeSchedule::new(Duration::ZERO), Duration::ZERO);
            let mut visits = BTreeMap::from_iter((6_000..7_000).step_by(2).map(|index| (index, Vec::new())));
            visits.keys().for_each(|index| schedule.add(*index, ids(*index)));
            let mut changes = changes.into_iter();
            while now < Duration::from_secs(5) {
                for index in schedule.next_due::<4>(now, lac_of).into_iter().flatten() {
                    prop_assert_eq!(schedule.get_mut(index).map(|it| it.ids), visits.get(&index).map(|_| ids(index)));
                    visits.entry(index).and_modify(|times| times.push(now.as_millis()));
                }
                match changes.next() {
                    Some((index, true)) => _ = (schedule.add(index, ids(index)), visits.entry(index).or_default()),
                    Some((index, false)) => _ = (schedule.remove(index), visits.remove(&index)),
                    None => {}
                }
                now += schedule.wait(now);
            }
            for times in visits.values() {
                prop_assert!(times.len() >= 2 && times.is_sorted_by(|a, b| b - a == 1_000), "{times:?}");
            }
        }
    }

    #[test]
    fn thread_among_many_wakes_rarely_and_still_visits_each_line_once_a_second() {
        let (rounds, mut now) = (ProbeRounds { shard: 7, shards: 64 }, Duration::from_secs(50));
        let mut schedule = ProbeSchedule::new(now);
        (0..150).for_each(|index| schedule.add(index, ids(index)));
        let (mut visits, mut sleeps) = (BTreeMap::<_, Vec<_>>::new(), 0);
        while now < Duration::from_secs(60) {
            let (round, _) = rounds.current(&schedule, now);
            schedule
                .next_due::<8>(round, lac_of)
                .into_iter()
                .flatten()
                .for_each(|index| visits.entry(index).or_default().push(now));
            sleeps += u32::from(!rounds.wait(&schedule, now).is_zero());
            now += rounds.wait(&schedule, now);
        }
        assert_eq!((visits.len(), sleeps), (150, 51));
        let is_regular =
            |times: &Vec<Duration>| times.windows(2).all(|pair| (pair[1] - pair[0]).as_millis() == 1_000);
        assert!(visits.values().all(|times| times.len() >= 9 && is_regular(times)), "{visits:?}");
    }
}
