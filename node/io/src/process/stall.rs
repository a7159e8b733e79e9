//! Detects that a thread has stalled, as opposed to waiting idle. The cause can be SIGSTOP, a suspended host, CPU
//! starvation, or work that took too long.
//!
//! The cluster may declare a stalled node dead, so the packets in its queues may be for tunnels that it no longer owns.
//! The thread reports when it starts to wait and, as often as it likes, that it is running. Any time between two
//! reports beyond the requested wait is a stall. This module reads no clock.

use std::time::Duration;

/// A thread has stalled if it did not run for longer than this. The value equals the time for which an
/// acknowledged leader heartbeat proves that this node still owns its tunnels.
pub(crate) const STALL_THRESHOLD: Duration = Duration::from_millis(200);

/// Maximum idle wait. A stall can overlap the unused part of a wait, so it can exceed [`STALL_THRESHOLD`] by
/// this much without being detected. The sum stays below the 300 ms of silence after which the leader
/// declares a node down. Longer waits need the [watcher](crate::idle_watch).
pub(crate) const LONGEST_WAIT: Duration = Duration::from_millis(50);

/// Detects the stalls of one thread. All times are since boot ([`crate::clock::since_boot`]), so they include
/// host suspension.
#[derive(Debug)]
pub(crate) struct StallDetector {
    /// When the thread was last known to run.
    ran: Duration,
    /// The timeout of the current wait, which is not counted as a stall.
    waits: Duration,
}

impl StallDetector {
    /// Creates a detector for a thread that is running at `now`.
    pub(crate) fn new(now: Duration) -> Self {
        Self { ran: now, waits: Duration::ZERO }
    }

    /// Records that the thread starts to wait for at most `timeout`. Call [`Self::check`] first, because this
    /// method does not check the time before `now`.
    pub(crate) fn begin_wait(&mut self, now: Duration, timeout: Duration) {
        self.ran = now;
        self.waits = timeout;
    }

    /// Records that the thread is running at `now`. If it has stalled since the last report, returns the
    /// minimum length of the stall.
    pub(crate) fn check(&mut self, now: Duration) -> Option<Duration> {
        let away = now.saturating_sub(self.ran).saturating_sub(self.waits);
        self.ran = now;
        self.waits = Duration::ZERO;
        (away > STALL_THRESHOLD).then_some(away)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// Creates a detector for a thread that last ran at 1000 ms.
    fn detector() -> StallDetector {
        StallDetector::new(ms(1000))
    }

    #[test]
    fn an_idle_thread_has_not_stalled() {
        let mut detector = detector();
        for round in 0..100 {
            let now = ms(1000) + LONGEST_WAIT * round;
            assert_eq!(detector.check(now), None);
            detector.begin_wait(now, LONGEST_WAIT);
        }
    }

    #[test]
    fn late_wakeup_is_a_stall_only_beyond_the_threshold() {
        for (slept, expected) in
            [(10, None), (50, None), (250, None), (251, Some(ms(201))), (1050, Some(ms(1000)))]
        {
            let mut detector = detector();
            detector.begin_wait(ms(1000), ms(50));
            assert_eq!(detector.check(ms(1000 + slept)), expected, "slept {slept} ms");
        }
    }

    #[test]
    fn zero_timeout_does_not_extend_the_threshold() {
        let mut detector = detector();
        detector.begin_wait(ms(1000), Duration::ZERO);
        assert_eq!(detector.check(ms(1201)), Some(ms(201)));
    }

    #[test]
    fn a_long_piece_of_work_is_a_stall_and_many_short_ones_are_not() {
        let mut detector = detector();
        detector.begin_wait(ms(1000), ms(50));
        assert_eq!(detector.check(ms(1050)), None);
        for now in [1150, 1250, 1350, 1550] {
            assert_eq!(detector.check(ms(now)), None, "at {now} ms");
        }
        assert_eq!(detector.check(ms(1751)), Some(ms(201)));
    }

    /// The unused part of a timeout does not excuse slow work after the wakeup.
    #[test]
    fn unused_timeout_is_discarded_on_wakeup() {
        let mut detector = detector();
        detector.begin_wait(ms(1000), ms(50));
        assert_eq!(detector.check(ms(1000)), None);
        assert_eq!(detector.check(ms(1201)), Some(ms(201)));
    }

    #[test]
    fn each_stall_is_reported_once() {
        let mut detector = detector();
        for start in [1000, 5000, 9000] {
            detector.begin_wait(ms(start), ms(50));
            assert_eq!(detector.check(ms(start + 650)), Some(ms(600)));
            assert_eq!(detector.check(ms(start + 650)), None, "already reported");
            assert_eq!(detector.check(ms(start + 1250)), Some(ms(600)), "a second stall");
            assert_eq!(detector.check(ms(start + 1251)), None);
        }
    }

    #[test]
    fn stopped_or_reversed_clock_is_not_a_stall() {
        let mut detector = detector();
        assert_eq!(detector.check(ms(1000)), None);
        assert_eq!(detector.check(ms(900)), None);
    }
}
