//! Accumulates the loss and latency that LCP echoes (probes) measure on a session's line. The packet thread
//! adds the results, and another thread periodically takes and records them.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64};

use super::loss_classifier::{EchoBehaviour, ProbeLossCounts};
use crate::{DropReason, SessionTotals};

/// Counts one reply in the `replies` word. The count is in the high bits and the sum of round-trip times in
/// the low bits, so that the two always agree.
const REPLY: u64 = 1 << 44;
/// The time after which a reading has about a third of its weight in the trend, in seconds.
const TREND_S: f32 = 200.0;

/// Lock-free accumulators for one session's loss and latency. The fields that every probe updates come first,
/// so that they are adjacent in memory.
#[derive(Debug, Default)]
#[repr(C)]
pub struct LineQualityMeter {
    replies: AtomicU64,
    /// Probes in the high half, losses in the low half.
    outcomes: AtomicU64,
    /// The bitwise complement of the shortest round-trip time, so that 0 means none.
    shortest_us: AtomicU32,
    longest_us: AtomicU32,
    echoes: AtomicU8,
    /// See [`Self::take_round_trip_ms`]. 0 means none.
    latest_ms: AtomicU8,
    /// The fields of [`ProbeStreak`]. Only the packet thread writes them.
    has_answered: AtomicBool,
    is_streak_lost: AtomicBool,
    streak_probes: AtomicU16,
    streak_s: AtomicU16,
    /// The session's traffic totals at the last reading.
    traffic: [AtomicU64; 6],
    /// The probes, losses, replies and round-trip times of past readings as `f32`, with less weight the older they are.
    trend: [AtomicU32; 4],
}

/// Probe results and traffic since the last reading. Arrays have the downstream direction first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LineQualitySample {
    /// Probes with a known outcome. They are counted a few seconds later than their replies.
    pub probes: u64,
    pub lost: u64,
    pub replies: u64,
    pub round_trip_sum_us: u64,
    /// The minimum and the maximum are 0 if there were no replies.
    pub round_trip_min_us: u64,
    pub round_trip_max_us: u64,
    pub echoes: EchoBehaviour,
    pub bytes: [u64; 2],
    pub packets: [u64; 2],
    /// Packets that the rate limit has dropped.
    pub drops: [u64; 2],
}

/// The latest probes of a line that had the same outcome. Sums cannot show whether a line answers now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeStreak {
    pub is_lost: bool,
    pub probes: u64,
    /// The sum of these probes' intervals.
    pub seconds: u64,
    /// Whether the session has ever answered a probe of this node.
    pub has_answered: bool,
}

impl LineQualityMeter {
    #[inline]
    pub(crate) fn prefetch(&self) {
        std::hint::black_box((self.replies.load(Relaxed), self.echoes.load(Relaxed)));
    }

    pub(super) fn note_reply(&self, round_trip_us: u32) {
        for (extreme, new) in [(&self.shortest_us, !round_trip_us), (&self.longest_us, round_trip_us)] {
            // A load costs far less than an update.
            if new > extreme.load(Relaxed) {
                extreme.fetch_max(new, Relaxed);
            }
        }
        self.replies.fetch_add(REPLY + u64::from(round_trip_us), Relaxed);
        self.latest_ms.store(round_trip_us.div_ceil(1_000).min(u8::MAX.into()) as u8, Relaxed);
    }

    /// The latest round-trip time since the last call, up to 255 ms.
    pub fn take_round_trip_ms(&self) -> Option<u8> {
        Some(self.latest_ms.swap(0, Relaxed)).filter(|ms| *ms > 0)
    }

    pub(super) fn note_outcomes(&self, outcomes: ProbeLossCounts, echoes: EchoBehaviour) {
        self.outcomes.fetch_add(u64::from(outcomes.probes) << 32 | u64::from(outcomes.lost), Relaxed);
        self.echoes.store(echoes as u8, Relaxed);
    }

    /// Extends the streak by one probe, or begins a new streak.
    pub(super) fn note_streak(&self, is_lost: bool, interval_s: u16) {
        let continues = self.is_streak_lost.load(Relaxed) == is_lost;
        for (sum, more) in [(&self.streak_probes, 1), (&self.streak_s, interval_s)] {
            let before = if continues { sum.load(Relaxed) } else { 0 };
            sum.store(before.saturating_add(more), Relaxed);
        }
        self.is_streak_lost.store(is_lost, Relaxed);
        if !is_lost {
            self.has_answered.store(true, Relaxed);
        }
    }

    /// The current streak. It is out of date on a node that has stopped probing the line.
    pub fn streak(&self) -> ProbeStreak {
        ProbeStreak {
            is_lost: self.is_streak_lost.load(Relaxed),
            probes: self.streak_probes.load(Relaxed).into(),
            seconds: self.streak_s.load(Relaxed).into(),
            has_answered: self.has_answered.load(Relaxed),
        }
    }

    /// Adds a reading that covers `seconds` seconds to the trend. Only the thread that takes the results may
    /// call this.
    pub fn remember(&self, reading: &LineQualitySample, seconds: u64) {
        let weight = TREND_S / (TREND_S + seconds as f32);
        let new = [reading.probes, reading.lost, reading.replies, reading.round_trip_sum_us];
        for (sum, new) in self.trend.iter().zip(new) {
            sum.store((f32::from_bits(sum.load(Relaxed)) * weight + new as f32).to_bits(), Relaxed);
        }
    }

    /// The loss in thousandths and the latency in microseconds over the last minutes, roughly, for ranking
    /// lines. `None` if this node has not probed the line lately.
    pub fn trend(&self) -> Option<(u32, u32)> {
        let [probes, lost, replies, sum_us] =
            self.trend.each_ref().map(|sum| f32::from_bits(sum.load(Relaxed)));
        (probes >= 0.5).then(|| ((1e3 * lost / probes) as u32, (sum_us / replies) as u32))
    }

    /// Returns the results and resets them. `totals` are the session's traffic totals. Only one thread may
    /// call this.
    pub fn take(&self, totals: &SessionTotals) -> LineQualitySample {
        let (timed, outcomes) = (self.replies.swap(0, Relaxed), self.outcomes.swap(0, Relaxed));
        let (replies, round_trip_sum_us) = (timed / REPLY, timed % REPLY);
        // A reply that arrives between these reads has its extremes in one reading and its sum in the other.
        let extremes = round_trip_sum_us.checked_div(replies).map(|mean| {
            let (shortest, longest) = (!self.shortest_us.swap(0, Relaxed), self.longest_us.swap(0, Relaxed));
            (mean.min(shortest.into()), mean.max(longest.into()))
        });
        let (round_trip_min_us, round_trip_max_us) = extremes.unwrap_or_default();
        let more = |at: usize, total: u64| total.saturating_sub(self.traffic[at].fetch_max(total, Relaxed));
        LineQualitySample {
            probes: outcomes >> 32,
            lost: outcomes & u64::from(u32::MAX),
            replies,
            round_trip_sum_us,
            round_trip_min_us,
            round_trip_max_us,
            echoes: [EchoBehaviour::Normal, EchoBehaviour::Ignored, EchoBehaviour::RateLimited]
                [usize::from(self.echoes.swap(0, Relaxed))],
            bytes: [more(0, totals.sent_octets), more(1, totals.received_octets)],
            packets: [more(2, totals.sent_packets), more(3, totals.received_packets)],
            drops: [
                more(4, totals.dropped(DropReason::RateDown)),
                more(5, totals.dropped(DropReason::RateUp)),
            ],
        }
    }
}
