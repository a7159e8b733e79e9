//! Recovers from panics. A tunnel's or session's state machine (its core) that has panicked is dropped, and a
//! new one is restored from its row in the session table.
//!
//! actix restarts an actor that has stopped, but not one that has panicked, so each engine runs its state
//! machine inside [`catch_panic`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// An actor that panics more often than this within [`PANIC_WINDOW`] is closed instead of restored.
pub(crate) const PANICS_MAX: usize = 30;

/// See [`PANICS_MAX`].
pub(crate) const PANIC_WINDOW: Duration = Duration::from_secs(60);

/// How many consecutive restores may panic before the actor is closed.
pub(crate) const FAILED_RESTORES_MAX: u32 = 5;

/// Runs `work` on a core; `None` if it panicked, after which the core must be dropped.
pub fn catch_panic<R>(work: impl FnOnce() -> R) -> Option<R> {
    // Unwind safety: the caller drops whatever the closure has touched, and the row is the source of truth.
    catch_unwind(AssertUnwindSafe(work)).ok()
}

/// Distinguishes occasional panics from a panic loop.
#[derive(Debug, Default)]
pub(crate) struct PanicHistory {
    recent: Vec<Duration>,
    failed_restores: u32,
}

impl PanicHistory {
    /// Records a panic. Returns `true` if the actor is in a panic loop and must be closed.
    pub(crate) fn panicked(&mut self, now: Duration) -> bool {
        self.recent.retain(|at| now.saturating_sub(*at) < PANIC_WINDOW);
        self.recent.push(now);
        self.failed_restores += 1;
        self.recent.len() > PANICS_MAX || self.failed_restores > FAILED_RESTORES_MAX
    }

    /// Records that the core has handled an input without a panic.
    pub(crate) fn handled(&mut self) {
        self.failed_restores = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn panic_returns_none_and_success_returns_the_result() {
        assert_eq!(catch_panic(|| 7), Some(7));
        assert_eq!(catch_panic(|| -> u8 { panic!("contained by design") }), None);
    }

    #[test]
    fn twenty_panics_are_tolerated_but_a_panic_loop_is_fatal() {
        let mut history = PanicHistory::default();
        for _ in 0..20 {
            assert!(!history.panicked(at(1)));
            history.handled();
        }
        for _ in 0..PANICS_MAX - 20 {
            assert!(!history.panicked(at(2)));
            history.handled();
        }
        assert!(history.panicked(at(3)));
        assert!(!PanicHistory::default().panicked(at(4)));
    }

    #[test]
    fn consecutive_failed_restores_are_a_panic_loop() {
        let mut history = PanicHistory::default();
        assert!((0..FAILED_RESTORES_MAX).all(|_| !history.panicked(at(1))));
        assert!(history.panicked(at(1)));
    }

    #[test]
    fn old_panics_are_forgotten() {
        let mut history = PanicHistory::default();
        for second in 0..1000 {
            assert!(!history.panicked(at(second * 3)));
            history.handled();
        }
    }
}
