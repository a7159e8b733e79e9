//! Samples packets to find the busy sessions. `node/bpf/division.h` does the same in the XDP program.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::BucketId;
use crate::ledger::CacheLine;
use crate::rate::RateLimit;

/// The samples that one path keeps between two steps. Further samples replace earlier ones.
pub const SAMPLES_MAX: usize = 32_768;
/// A sample of weight 1 stands for this much traffic at the session's rate, about 17 ms.
pub(super) const SAMPLE_TIME: Duration = Duration::from_nanos(1 << SAMPLE_SHIFT);
const SAMPLE_SHIFT: u32 = 24;
/// 2^32 divided by the golden ratio. Its multiples are spread more evenly than random numbers.
const DRAW_INCREMENT: u32 = 0x9e37_79b9;

/// The indexes of `enum division_word`.
const PARTS_EXPIRY: usize = 0;
const SAMPLE_COUNT: usize = 8;
const FIRST_SAMPLE: usize = 16;
const WORDS: usize = size_of::<CacheLine>() / size_of::<u64>();

/// A sampled packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateSample {
    /// The packet's session and direction.
    pub bucket: BucketId,
    /// 1, or more for a packet that takes several times 17 ms at its session's rate.
    pub weight: u64,
}

/// Selects the samples of one packet thread.
#[derive(Debug, Default)]
pub struct RateSampler(Cell<u32>);

impl RateSampler {
    /// Selects a packet with a probability in proportion to its time at the rate, and returns its weight.
    #[inline]
    pub fn select(&self, limit: &RateLimit, bytes: usize) -> Option<u64> {
        self.0.set(self.0.get().wrapping_add(DRAW_INCREMENT));
        limit
            .takes_longer(bytes, self.0.get() >> (u32::BITS - SAMPLE_SHIFT))
            .then(|| (limit.time_of(bytes).as_nanos() as u64 >> SAMPLE_SHIFT).max(1))
    }
}

/// A lock-free buffer of samples with many writers and one reader, on the heap or in the XDP map `division`. A sample
/// that is written while the buffer is read can be lost or late.
#[derive(Clone, Copy, Debug)]
pub struct RateSamples<Lines = Box<[CacheLine]>>(pub Lines);

impl RateSamples {
    /// The size of a buffer, in cache lines.
    pub const LINES: usize = (FIRST_SAMPLE + SAMPLES_MAX) / WORDS;
}

impl Default for RateSamples {
    fn default() -> Self {
        Self((0..Self::LINES).map(|_| CacheLine::default()).collect())
    }
}

impl<Lines: Deref<Target = [CacheLine]>> RateSamples<Lines> {
    /// Adds a sample.
    pub fn record(&self, RateSample { bucket, weight }: RateSample) {
        let at = self.word(SAMPLE_COUNT).fetch_add(1, Relaxed) as usize % SAMPLES_MAX;
        self.word(FIRST_SAMPLE + at).store(weight << BucketId::BITS | bucket.0, Relaxed);
    }

    /// Moves the samples to `out`, and returns how many have been replaced by later ones.
    pub fn drain(&self, out: &mut Vec<RateSample>) -> u64 {
        let count = self.word(SAMPLE_COUNT).swap(0, Relaxed) as usize;
        // After an overflow, unscaled samples would make busy sessions look idle.
        let stands_for = count.div_ceil(SAMPLES_MAX) as u64;
        let words = (0..count.min(SAMPLES_MAX)).map(|at| self.word(FIRST_SAMPLE + at).swap(0, Relaxed));
        out.extend(words.filter(|word| *word != 0).map(|word| RateSample {
            bucket: BucketId(word % (1 << BucketId::BITS)),
            weight: (word >> BucketId::BITS) * stands_for,
        }));
        count.saturating_sub(SAMPLES_MAX) as u64
    }

    /// Sets the time since boot from which the XDP program allows every session its whole rate again.
    pub fn expire_parts_at(&self, expiry: Duration) {
        self.word(PARTS_EXPIRY).store(expiry.as_nanos() as u64, Relaxed);
    }

    fn word(&self, at: usize) -> &AtomicU64 {
        &self.0[at / WORDS].0[at % WORDS]
    }
}
