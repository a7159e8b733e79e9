//! Limits the lines per second of messages that a remote peer can trigger.

use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::SUPPRESSED;

/// Lines per second that one [`throttled!`] call site may log.
pub(super) const LINES_PER_SECOND: usize = 5;
/// Additional lines per second for LACs that had no line in that second, so that one flapping LAC does not
/// hide the others.
const OTHER_LAC_LINES_PER_SECOND: usize = 5;

/// The rate limiter of one log statement. Use [`throttled!`], which creates one per call site.
#[derive(Debug)]
pub struct Throttle {
    /// Maximum number of lines per second.
    lines: usize,
    window: Mutex<ThrottleWindow>,
}

#[derive(Debug)]
struct ThrottleWindow {
    /// The start of the current one-second window, since an arbitrary origin.
    start: Duration,
    /// The LAC of each line logged in this window.
    lines: Vec<Option<IpAddr>>,
    suppressed: u64,
}

impl Throttle {
    /// Creates a limiter with the default rate.
    #[expect(clippy::new_without_default, reason = "made in statics, where Default cannot be called")]
    pub const fn new() -> Self {
        Self::allowing(LINES_PER_SECOND)
    }

    /// Creates a limiter that allows `lines` per second, for important messages.
    pub const fn allowing(lines: usize) -> Self {
        Self {
            lines,
            window: Mutex::new(ThrottleWindow { start: Duration::ZERO, lines: Vec::new(), suppressed: 0 }),
        }
    }

    /// Checks whether a line caused by `lac` may be logged now. If so, returns the number of lines suppressed
    /// since the previous one.
    pub fn admit(&self, lac: impl FnOnce() -> Option<IpAddr>) -> Option<u64> {
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        self.admit_at(ORIGIN.elapsed(), lac)
    }

    fn admit_at(&self, now: Duration, lac: impl FnOnce() -> Option<IpAddr>) -> Option<u64> {
        // The counts remain valid even if a thread panicked while it held the lock.
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_sub(window.start) >= Duration::from_secs(1) {
            window.start = now;
            window.lines.clear();
        }
        if window.lines.len() < self.lines + OTHER_LAC_LINES_PER_SECOND {
            let lac = lac();
            let is_another = lac.is_some() && !window.lines.contains(&lac);
            if window.lines.len() < self.lines || is_another {
                window.lines.push(lac);
                return Some(std::mem::take(&mut window.suppressed));
            }
        }
        window.suppressed += 1;
        SUPPRESSED.fetch_add(1, Ordering::Relaxed);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_lines_are_suppressed_and_counted() {
        let throttle = Throttle::new();
        let at = |ms| throttle.admit_at(Duration::from_millis(ms), || None);
        for _ in 0..LINES_PER_SECOND {
            assert_eq!(at(10), Some(0));
        }
        assert_eq!(at(20), None);
        assert_eq!(at(999), None);
        assert_eq!(at(1010), Some(2), "the next line has the suppressed count");
        assert_eq!(at(1011), Some(0));
    }

    #[test]
    fn flood_from_one_lac_does_not_suppress_lines_of_other_lacs() {
        let throttle = Throttle::new();
        let lac = |last: u8| Some(IpAddr::from([192, 0, 2, last]));
        let of = |last, ms| throttle.admit_at(Duration::from_millis(ms), || lac(last)).is_some();
        for second in 0..3 {
            let written = (0..1_000).filter(|ms| of(1, second * 1_000 + ms)).count();
            assert_eq!(written, LINES_PER_SECOND);
            let others = (2..=200).filter(|last| of(*last, second * 1_000 + 999)).count();
            assert_eq!(others, OTHER_LAC_LINES_PER_SECOND);
        }
    }
}
