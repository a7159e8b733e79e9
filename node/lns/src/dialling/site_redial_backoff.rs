//! Exponential backoff for redialling a site-to-site tunnel that is down.

use std::time::Duration;

/// Delay between the first two attempts. It doubles with each further attempt.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
/// Maximum delay between two attempts.
const MAX_DELAY: Duration = Duration::from_secs(60);
/// The delay doubles at most this often, which prevents an overflow. It must be enough to reach [`MAX_DELAY`].
const DOUBLINGS_MAX: u32 = 6;
/// The backoff is reset when a link has been up for this long.
const RESET_AFTER: Duration = Duration::from_secs(60);

/// Redials immediately, then after 1, 2, 4 and more seconds. A jitter of ±10 % keeps all links to a recovered
/// peer from reconnecting at the same time.
#[derive(Clone, Copy, Debug, Default)]
pub struct RedialBackoff {
    attempts: u32,
    next: Duration,
    up_since: Option<Duration>,
}

impl RedialBackoff {
    /// Records that the link is up.
    pub fn note_up(&mut self, now: Duration) {
        let since = *self.up_since.get_or_insert(now);
        if now.saturating_sub(since) >= RESET_AFTER {
            self.attempts = 0;
        }
    }

    /// Records that the link is down. Returns whether to dial now, and if so schedules the next attempt.
    pub fn dials(&mut self, now: Duration, random: u16) -> bool {
        self.up_since = None;
        if now < self.next {
            return false;
        }
        let wait = (INITIAL_DELAY * (1 << self.attempts.min(DOUBLINGS_MAX))).min(MAX_DELAY);
        self.attempts = self.attempts.saturating_add(1);
        self.next = now + wait * (90 + u32::from(random % 21)) / 100;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the times in seconds of all attempts until `end`, if each fails immediately.
    fn attempts(backoff: &mut RedialBackoff, from: u64, end: u64) -> Vec<u64> {
        let all = from * 10..end * 10;
        let dials = all.filter(|tenth| backoff.dials(Duration::from_millis(tenth * 100), 10));
        dials.map(|tenth| tenth / 10).collect()
    }

    #[test]
    fn s_213_redial_delay_doubles_and_resets_after_a_stable_period() {
        let mut backoff = RedialBackoff::default();
        assert_eq!(attempts(&mut backoff, 100, 300), [100, 101, 103, 107, 115, 131, 163, 223, 283]);
        // A short uptime does not reset the backoff, but a long one does.
        backoff.note_up(Duration::from_secs(350));
        backoff.note_up(Duration::from_secs(355));
        assert_eq!(attempts(&mut backoff, 356, 400), [356]);
        backoff.note_up(Duration::from_secs(500));
        backoff.note_up(Duration::from_secs(560));
        assert_eq!(attempts(&mut backoff, 561, 566), [561, 562, 564]);
    }
}
