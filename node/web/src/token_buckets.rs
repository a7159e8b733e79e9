//! Rate limits for any number of clients in constant memory.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

use holdfast_lns::token_bucket::TokenBucket;
use parking_lot::Mutex;

/// The number of sets of token buckets. A key's hash selects the set. The hash has a random seed, so a client
/// cannot choose it.
const SETS: usize = 2_048;
/// Keys share a bucket only while all buckets of their set are in use.
const BUCKETS_PER_SET: usize = 8;

/// Buckets, each with the hash of its key.
type BucketSet = [(u64, TokenBucket); BUCKETS_PER_SET];

/// One event per `interval` on average, and `burst` at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rate {
    pub interval: Duration,
    pub burst: u32,
}

/// A token bucket for each key, stored as the time at which it is full again.
pub(crate) struct Throttle {
    seed: u128,
    buckets: Mutex<Vec<BucketSet>>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self::new(rand::random())
    }
}

impl Throttle {
    pub(crate) fn new(seed: u128) -> Self {
        let buckets = Mutex::new(vec![BucketSet::default(); SETS]);
        Self { seed, buckets }
    }

    /// Whether all of the key's tokens are available.
    pub(crate) fn is_full(&self, now: Duration, key: impl Hash) -> bool {
        self.with_bucket(Some(now), key, |bucket| bucket.is_full(now))
    }

    /// Takes a token, or returns the time until one is available.
    pub(crate) fn take(&self, now: Duration, key: impl Hash, rate: Rate) -> Result<(), Duration> {
        self.with_bucket(Some(now), key, |bucket| bucket.take(now, rate.burst, rate.interval))
    }

    /// Puts a token back into the bucket.
    pub(crate) fn refund(&self, key: impl Hash, rate: Rate) {
        self.with_bucket(None, key, |bucket| bucket.refund(rate.interval));
    }

    /// With `now`, a key without a bucket takes over one that is full, and therefore unused.
    fn with_bucket<T>(
        &self,
        now: Option<Duration>,
        key: impl Hash,
        work: impl FnOnce(&mut TokenBucket) -> T,
    ) -> T {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((self.seed, key));
        let mut sets = self.buckets.lock();
        let set = &mut sets[hash as usize % SETS];
        let own = set.iter().position(|(owner, _)| *owner == hash).or_else(|| {
            let now = now?;
            let unused = set.iter().position(|(_, bucket)| bucket.is_full(now))?;
            set[unused].0 = hash;
            Some(unused)
        });
        work(&mut set[own.unwrap_or(0)].1)
    }
}

impl std::fmt::Debug for Throttle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Throttle").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_keys_each_have_their_own_bucket() {
        let (throttle, interval) = (Throttle::new(1), Duration::from_secs(1));
        let take = |key: &u32| throttle.take(interval, key, Rate { interval, burst: 1 }).is_ok();
        assert_eq!([(); 2].map(|()| (0..1_000).filter(take).count()), [1_000, 0]);
    }

    #[test]
    fn throttle_allows_a_burst_and_then_one_event_per_interval() {
        let (throttle, at) = (Throttle::default(), Duration::from_secs);
        let rate = Rate { interval: at(10), burst: 2 };
        let take = |second| throttle.take(at(second), "key", rate);
        assert_eq!(
            [100, 100, 100, 109, 110, 110].map(take),
            [Ok(()), Ok(()), Err(at(10)), Err(at(1)), Ok(()), Err(at(10))]
        );
        throttle.refund("key", rate);
        assert_eq!(take(110), Ok(()));
        assert_eq!([900; 3].map(take), [Ok(()), Ok(()), Err(at(10))], "idle time is not saved up");
    }
}
