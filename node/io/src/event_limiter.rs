//! A fixed-window rate limiter that allows a number of events per second.

use std::time::Duration;

/// Counts the events in the current second.
#[derive(Debug, Default)]
pub(crate) struct PerSecondLimiter {
    second: u64,
    used: u32,
}

impl PerSecondLimiter {
    /// Returns whether one more event is allowed at `now`, and counts it if so.
    pub(crate) fn take(&mut self, now: Duration, per_second: u32) -> bool {
        if self.second != now.as_secs() {
            *self = Self { second: now.as_secs(), used: 0 };
        }
        let allowed = self.used < per_second;
        self.used += u32::from(allowed);
        allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_resets_every_second() {
        let mut allowance = PerSecondLimiter::default();
        let mut take = |milliseconds| allowance.take(Duration::from_millis(milliseconds), 2);
        let taken = [0, 500, 999, 1000, 1000, 1999, 2000].map(&mut take);
        assert_eq!(taken, [true, true, false, true, true, false, true]);
    }
}
