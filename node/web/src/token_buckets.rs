//! Rate limits for any number of clients in constant memory.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_lns::token_bucket::TokenBucket;

/// The number of token buckets. Clients whose hashes collide share one. The hash has a random seed, so a
/// client cannot choose whose bucket it shares.
const BUCKETS: usize = 16_384;

/// One event per `interval` on average, and `burst` at once.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    pub interval: Duration,
    pub burst: u32,
}

/// A token bucket for each key, stored as the time at which it is full again.
pub struct Throttle {
    hasher: RandomState,
    buckets: Mutex<Vec<TokenBucket>>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            hasher: RandomState::new(),
            buckets: Mutex::new(vec![TokenBucket::default(); BUCKETS]),
        }
    }
}

impl Throttle {
    /// Takes a token, or returns the time until one is available.
    pub fn take(&self, now: Duration, key: impl Hash, rate: Rate) -> Result<(), Duration> {
        self.buckets()[self.index(key)].take(now, rate.burst, rate.interval)
    }

    /// Puts a token back into the bucket.
    pub fn refund(&self, key: impl Hash, rate: Rate) {
        self.buckets()[self.index(key)].refund(rate.interval);
    }

    fn index(&self, key: impl Hash) -> usize {
        self.hasher.hash_one(key) as usize % BUCKETS
    }

    fn buckets(&self) -> MutexGuard<'_, Vec<TokenBucket>> {
        self.buckets.lock().unwrap_or_else(PoisonError::into_inner)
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
    fn throttle_allows_a_burst_and_then_one_event_per_interval() {
        let (throttle, at) = (Throttle::default(), Duration::from_secs);
        let rate = Rate {
            interval: at(10),
            burst: 2,
        };
        let take = |second| throttle.take(at(second), "key", rate);
        assert_eq!(
            [100, 100, 100, 109, 110, 110].map(take),
            [Ok(()), Ok(()), Err(at(10)), Err(at(1)), Ok(()), Err(at(10))]
        );
        throttle.refund("key", rate);
        assert_eq!(take(110), Ok(()));
        assert_eq!(
            [900; 3].map(take),
            [Ok(()), Ok(()), Err(at(10))],
            "idle time is not saved up"
        );
    }
}
