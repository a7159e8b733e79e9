//! A token bucket for events: allows a burst, then one event per interval.

use std::time::Duration;

/// A token bucket stored as a single timestamp, because every session has one.
#[derive(Clone, Debug, Default)]
pub struct TokenBucket {
    /// When the bucket is full again, in nanoseconds.
    full_at_ns: u64,
}

impl TokenBucket {
    /// Takes a token, or returns the time until there is one. The bucket holds `burst` tokens and gains one
    /// per `interval`.
    pub fn take(&mut self, now: Duration, burst: u32, interval: Duration) -> Result<(), Duration> {
        let full_at = now.max(Duration::from_nanos(self.full_at_ns)) + interval;
        let wait = full_at.saturating_sub(now + interval * burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.full_at_ns = full_at.as_nanos() as u64;
        Ok(())
    }

    /// Takes a token if one is available, from a bucket that holds one second of its rate.
    pub(crate) fn allows_rate(&mut self, now: Duration, per_second: u32) -> bool {
        let interval = Duration::from_secs(1) / per_second.max(1);
        self.take(now, per_second, interval).is_ok()
    }

    /// Whether the bucket is full, so that a new one could replace it.
    pub fn is_full(&self, now: Duration) -> bool {
        Duration::from_nanos(self.full_at_ns) <= now
    }

    /// Returns a token to the bucket.
    pub fn refund(&mut self, interval: Duration) {
        self.full_at_ns = self.full_at_ns.saturating_sub(interval.as_nanos() as u64);
    }

    /// Takes a token if one is available, and returns whether the event is allowed. `at_once` is the burst
    /// size.
    pub fn allows(&mut self, now: Duration, at_once: u32, interval: Duration) -> bool {
        self.take(whole_millis(now), at_once, whole_millis(interval)).is_ok()
    }

    /// Charges an event to the bucket and returns how long to delay it. The delay is at most one interval,
    /// however many events are waiting.
    pub fn wait(&mut self, now: Duration, at_once: u32, interval: Duration) -> Duration {
        let (now, interval) = (whole_millis(now), whole_millis(interval));
        let Err(wait) = self.take(now, at_once, interval) else {
            return Duration::ZERO;
        };
        let wait = wait.min(interval);
        self.full_at_ns = (now + interval * at_once + wait).as_nanos() as u64;
        wait
    }
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_a_burst_then_one_per_interval_and_caps_the_credit() {
        let mut pace = TokenBucket::default();
        let mut happened = |from: u64, to: u64| {
            let times = (from..to).map(|tenth| Duration::from_millis(100 * tenth));
            times.filter(|now| pace.allows(*now, 3, Duration::from_secs(5))).count()
        };
        assert_eq!(happened(0, 49), 3);
        assert_eq!(happened(50, 1_050), 20);
        assert_eq!(happened(10_000, 10_049), 3);
    }
}
