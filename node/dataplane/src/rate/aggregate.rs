//! The packet path's part of aggregates, which limit the total rate of many sessions: counts each aggregate's
//! bytes, and limits each session to its share.
//!
//! An aggregate has no queue and no bucket. It has a *level* in bit/s, and a session's *share* is that level
//! times the session's weight. A thread of the daemon adjusts the level until the total fits the limit.
//! `docs/design/shaping.md` explains why.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::rate_and_burst::STEPS_PER_SECOND;
use crate::ledger::CacheLine;

/// The highest aggregate number. Numbers start at 1.
pub const AGGREGATES_MAX: usize = u8::MAX as usize;
const NUMBERS: usize = AGGREGATES_MAX + 1;
/// Index of the per-packet overhead in an aggregate's settings, after the levels of the two directions.
const OVERHEAD: usize = 2;
/// In an aggregate's counters, the first of the two words for [`AggregateBytes::held`].
const HELD: usize = 2;
const WORDS: usize = size_of::<CacheLine>() / size_of::<u64>();

/// The direction of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the subscriber.
    Up,
    /// To the subscriber.
    Down,
}

impl Direction {
    /// Both directions, in index order.
    pub const BOTH: [Self; 2] = [Self::Up, Self::Down];
}

/// The aggregates of a session. Mirrors `struct membership` of `node/bpf/fast.h`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct AggregateMembership {
    /// The aggregate numbers. 0 marks an unused entry.
    pub numbers: [u8; 3],
    /// The session's weight. At least 1 if the session is in any aggregate.
    pub weight: u8,
}

impl AggregateMembership {
    /// Whether the session is in no aggregate.
    pub fn is_empty(self) -> bool {
        self.numbers == [0; 3]
    }

    /// The numbers that are in use.
    pub fn numbers(self) -> impl Iterator<Item = u8> {
        self.numbers.into_iter().filter(|number| *number != 0)
    }

    /// Packs the membership in the format that the XDP program reads.
    pub fn packed(self) -> u32 {
        let [first, second, third] = self.numbers;
        u32::from_ne_bytes([first, second, third, self.weight])
    }

    pub(super) fn unpacked(word: u32) -> Self {
        let [numbers @ .., weight] = word.to_ne_bytes();
        Self { numbers, weight }
    }
}

/// The bytes of one aggregate in one direction, since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AggregateBytes {
    /// All bytes, including the aggregate's per-packet overhead.
    pub all: u64,
    /// The bytes of packets that were delayed because of this aggregate.
    pub held: u64,
}

/// The levels and the counters of a node's packet threads.
#[derive(Debug)]
pub struct Aggregates {
    /// Per aggregate: the level of each direction in bit/s (0 means unlimited), and the overhead.
    settings: Box<[CacheLine]>,
    /// One cache line per shard and aggregate, each with a single writer.
    counters: Box<[CacheLine]>,
}

impl Aggregates {
    /// Creates the state with all aggregates unlimited.
    pub fn new(shards: usize) -> Self {
        let lines = |count| (0..count).map(|_| CacheLine::default()).collect();
        Self { settings: lines(NUMBERS), counters: lines(shards * NUMBERS) }
    }

    /// Sets a level, and the bytes that the aggregate adds to each packet.
    pub fn set(&self, number: u8, direction: Direction, level: u64, overhead: u8) {
        let CacheLine(words) = &self.settings[usize::from(number)];
        words[direction as usize].store(level, Relaxed);
        words[OVERHEAD].store(overhead.into(), Relaxed);
    }

    /// Returns an aggregate's byte counts, summed over all shards.
    pub fn carried(&self, number: u8, direction: Direction) -> AggregateBytes {
        let lines = || self.counters.iter().skip(number.into()).step_by(NUMBERS);
        let sum = |first: usize| {
            lines()
                .fold(0, |sum: u64, line| sum.wrapping_add(line.0[first + direction as usize].load(Relaxed)))
        };
        AggregateBytes { all: sum(0), held: sum(HELD) }
    }

    /// The session's lowest share in bit/s, and the aggregate that it is from.
    pub(super) fn share(&self, member: AggregateMembership, direction: Direction) -> Option<(u64, u8)> {
        let level =
            |number: u8| (self.settings[usize::from(number)].0[direction as usize].load(Relaxed), number);
        let (level, number) = member.numbers().map(level).filter(|(level, _)| *level > 0).min()?;
        Some((level * u64::from(member.weight), number))
    }

    pub(super) fn count(
        &self,
        shard: usize,
        member: AggregateMembership,
        direction: Direction,
        bytes: usize,
    ) {
        for number in member.numbers() {
            self.add(shard, number, direction as usize, bytes);
        }
    }

    pub(super) fn count_held(&self, shard: usize, number: u8, direction: Direction, bytes: usize) {
        self.add(shard, number, HELD + direction as usize, bytes);
    }

    fn add(&self, shard: usize, number: u8, word: usize, bytes: usize) {
        let bytes = bytes as u64 + self.settings[usize::from(number)].0[OVERHEAD].load(Relaxed);
        let counter = &self.counters[shard * NUMBERS + usize::from(number)].0[word];
        counter.store(counter.load(Relaxed).wrapping_add(bytes), Relaxed);
    }
}

/// The aggregate levels and counters of the XDP program: its maps `levels` and `aggregated`. The program
/// never delays packets, so it counts only total bytes.
#[derive(Clone, Copy, Debug)]
pub struct XdpAggregates {
    /// The `levels` map, of [`Self::SETTINGS_LINES`] cache lines.
    pub settings: &'static [CacheLine],
    /// The `aggregated` map, of [`Self::COUNTERS_LINES`] cache lines.
    pub counters: &'static [CacheLine],
}

impl XdpAggregates {
    /// Size of the settings: one cache line per aggregate.
    pub const SETTINGS_LINES: usize = NUMBERS;
    /// Size of the counters in cache lines: one word per CPU, aggregate and direction.
    pub const COUNTERS_LINES: usize = Self::CPUS * NUMBERS * 2 / WORDS;
    /// Number of per-CPU counter sets. Additional CPUs share them.
    const CPUS: usize = 64;
    /// A level is stored as the time that `1 << PRICE_SHIFT` bytes take at that rate, in the token buckets'
    /// clock steps ([`STEPS_PER_SECOND`]).
    const PRICE_SHIFT: u32 = 16;

    /// Like [`Aggregates::set`], for the XDP program.
    pub fn set(&self, number: u8, direction: Direction, level: u64, overhead: u8) {
        let CacheLine(words) = &self.settings[usize::from(number)];
        let price = ((8 * STEPS_PER_SECOND) << Self::PRICE_SHIFT).checked_div(level);
        words[direction as usize].store(price.unwrap_or(0), Relaxed);
        words[OVERHEAD].store(overhead.into(), Relaxed);
    }

    /// Returns an aggregate's total bytes on the fast path. See [`AggregateBytes::all`].
    pub fn carried(&self, number: u8, direction: Direction) -> u64 {
        let words = (0..Self::CPUS)
            .map(|cpu| self.counter((cpu * NUMBERS + usize::from(number)) * 2 + direction as usize));
        words.fold(0, |sum, word| sum.wrapping_add(word.load(Relaxed)))
    }

    fn counter(&self, at: usize) -> &AtomicU64 {
        &self.counters[at / WORDS].0[at % WORDS]
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::rate::{RateLimits, SessionBuckets};

    #[test]
    fn lowest_limit_applies_and_delayed_bytes_are_attributed_to_it() {
        let (aggregates, buckets) = (Arc::new(Aggregates::new(2)), SessionBuckets::default());
        buckets.join(&aggregates);
        let membership = AggregateMembership { numbers: [1, 0, 255], weight: 2 };
        buckets.set(&RateLimits::new((0, 0), (10_000, 0)).within(membership, false));
        let send = |levels: [u64; 2]| {
            aggregates.set(1, Direction::Down, levels[0], 0);
            aggregates.set(255, Direction::Down, levels[1], 20);
            buckets.count(1, Direction::Down, 100);
            buckets.count_held(1, Direction::Down, 100);
            buckets.rate(Direction::Down).expect("a limit").0.ip_rate()
        };
        assert_eq!(
            [[0, 0], [6_000, 0], [4_000, 3_000], [1_000, 3_000]].map(send),
            [10_000, 10_000, 6_000, 2_000]
        );
        assert_eq!(aggregates.carried(1, Direction::Down), AggregateBytes { all: 400, held: 100 });
        assert_eq!(aggregates.carried(255, Direction::Down), AggregateBytes { all: 480, held: 120 });
        assert_eq!(aggregates.carried(1, Direction::Up), AggregateBytes::default());

        aggregates.set(1, Direction::Up, 7_000, 0);
        let without_own_rate = buckets.rate(Direction::Up).expect("a limit").0;
        assert_eq!(without_own_rate.ip_rate(), 14_000);
    }
}
