//! Decides from a task's panics when it restarts, and what the operator is told.

use std::time::Duration;

use super::Task;

/// The delay before the first restart. It doubles with each panic of a series.
const RESTART_DELAY_MIN: Duration = Duration::from_millis(100);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);
/// A series ends after this time without a panic.
const SERIES_GAP: Duration = Duration::from_secs(60);
/// A series of this many panics shows that restarts do not help.
const PERSISTENT_PANICS: u32 = 3;
/// How long the problem is shown after the last panic.
const REPORTED_FOR: Duration = Duration::from_secs(15 * 60);

/// The latest series of panics of one task. Times count from boot.
#[derive(Clone, Copy, Debug)]
pub struct Failure {
    task: Task,
    panics: u32,
    last: Duration,
}

impl Failure {
    /// The name of the task.
    pub fn name(&self) -> &'static str {
        self.task.name
    }

    pub fn prevents_readiness(&self, now: Duration) -> bool {
        self.task.is_essential && self.persists(now)
    }

    /// Describes the problem and the remedy. It leaves out the panic's message, which could quote a secret.
    pub fn text(&self, now: Duration) -> String {
        let state = match self.persists(now) {
            true => {
                "keeps failing with an internal error (panic), so its work is not done; restart this node, and"
            }
            false => "has had an internal error (panic), which interrupted its work;",
        };
        format!(
            "the background task {} {state} report the bug with the log lines around \"panicked\"",
            self.name()
        )
    }

    pub(super) fn of(task: Task) -> Self {
        Self { task, panics: 0, last: Duration::ZERO }
    }

    pub(super) fn note_panic(&mut self, now: Duration) {
        self.panics = if now < self.last + SERIES_GAP { self.panics.saturating_add(1) } else { 1 };
        self.last = now;
    }

    pub(super) fn restart_delay(&self) -> Duration {
        (RESTART_DELAY_MIN * 2_u32.saturating_pow(self.panics.saturating_sub(1))).min(RESTART_DELAY_MAX)
    }

    pub(super) fn persists(&self, now: Duration) -> bool {
        self.panics >= PERSISTENT_PANICS && now < self.last + SERIES_GAP
    }

    pub(super) fn is_recent(&self, now: Duration) -> bool {
        now < self.last + REPORTED_FOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_000);

    fn after_panics(task: Task, panics: u32) -> Failure {
        let mut failure = Failure::of(task);
        (0..panics).for_each(|_| failure.note_panic(NOW));
        failure
    }

    #[test]
    fn delay_doubles_up_to_its_limit_and_starts_over_after_a_quiet_time() {
        let delay_ms = |panics| after_panics(Task::essential("a"), panics).restart_delay().as_millis();
        assert_eq!([1, 2, 3, 7, 100].map(delay_ms), [100, 200, 400, 5_000, 5_000]);
        let mut failure = after_panics(Task::essential("a"), 100);
        failure.note_panic(NOW + SERIES_GAP);
        assert_eq!(failure.restart_delay(), RESTART_DELAY_MIN);
    }

    #[test]
    fn only_a_current_series_of_an_essential_task_prevents_readiness() {
        assert!(!after_panics(Task::essential("a"), 2).prevents_readiness(NOW));
        assert!(!after_panics(Task::optional("a"), 3).prevents_readiness(NOW));
        let failure = after_panics(Task::essential("a"), 3);
        let state = |after| (failure.prevents_readiness(NOW + after), failure.is_recent(NOW + after));
        assert_eq!(
            [RESTART_DELAY_MAX, SERIES_GAP, REPORTED_FOR].map(state),
            [(true, true), (false, true), (false, false)]
        );
    }
}
