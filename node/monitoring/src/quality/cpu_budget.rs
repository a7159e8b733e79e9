//! Slows down probing (the LCP echoes that measure lines) when it exceeds its CPU budget, or when a member
//! stalls. This module does no I/O.

use std::time::Duration;

/// The intervals are never lengthened by more than this factor.
const SLOWDOWN_MAX: u16 = 100;
/// The weight of a new measurement. One preemption of a packet thread must not change the rate.
const SMOOTHING: f64 = 0.25;
/// Probing speeds up again only if it would then use less than this share of the budget.
const HEADROOM: f64 = 0.8;
/// The most probes per second in the whole cluster after a member has stalled. That member lacks CPU time, and
/// the others need theirs to take over its tunnels.
pub(crate) const PROBE_RATE_AFTER_STALL: u64 = 10_000;
/// How long that limit lasts. If probing caused the stalls, an early end would move the tunnels back and forth.
const STALL_BACKOFF: Duration = Duration::from_secs(300);

/// Tracks the CPU time of probing, and derives the slowdown factor.
#[derive(Debug)]
pub(crate) struct CpuBudget {
    /// The cores that probing would use without a slowdown.
    demand: f64,
    slowdown: u16,
    /// The slowdown that a stall requires, and for how much longer.
    stall_backoff: Option<(u16, Duration)>,
}

impl Default for CpuBudget {
    fn default() -> Self {
        Self { demand: 0.0, slowdown: 1, stall_backoff: None }
    }
}

impl CpuBudget {
    /// Takes the time that probing has `used` during `elapsed`, and returns the factor for all intervals.
    pub(super) fn update(&mut self, used: Duration, elapsed: Duration, percent: u32) -> u16 {
        let cores = used.as_secs_f64() / elapsed.as_secs_f64().max(f64::EPSILON);
        self.demand += (cores * f64::from(self.slowdown) - self.demand) * SMOOTHING;
        let needed = |share: f64| (self.demand * 100.0 / (f64::from(percent) * share)).ceil() as u16;
        self.stall_backoff =
            self.stall_backoff.and_then(|(factor, left)| Some((factor, left.checked_sub(elapsed)?)));
        self.slowdown = self
            .slowdown
            .clamp(needed(1.0), needed(HEADROOM))
            .max(self.stall_backoff.map_or(1, |(factor, _)| factor))
            .clamp(1, SLOWDOWN_MAX);
        self.slowdown
    }

    /// Records that a member stalls. `probe_rate` is the cluster's probes per second without a slowdown.
    pub(super) fn note_stall(&mut self, probe_rate: u64) {
        let factor = probe_rate.div_ceil(PROBE_RATE_AFTER_STALL).min(SLOWDOWN_MAX.into());
        self.stall_backoff = Some((factor as u16, STALL_BACKOFF));
    }

    /// Whether a stall, and not the budget, determines the slowdown.
    pub(crate) fn is_backing_off(&self) -> bool {
        self.stall_backoff.is_some_and(|(factor, _)| factor == self.slowdown)
    }

    /// The current use, in percent of a core.
    pub(super) fn percent(&self) -> u64 {
        (self.demand * 100.0 / f64::from(self.slowdown)).round() as u64
    }
}

/// Returns the probes per second for `sessions` lines. `exceptions` has the sessions and the interval of each LAC
/// that does not use the `default` interval. An interval of zero disables probing.
pub(crate) fn probe_rate(
    mut sessions: usize,
    default: Duration,
    exceptions: impl IntoIterator<Item = (usize, Duration)>,
) -> u64 {
    let rate = |lines: usize, interval: Duration| (lines as u64).checked_div(interval.as_secs()).unwrap_or(0);
    let mut total = 0;
    for (lines, interval) in exceptions {
        sessions = sessions.saturating_sub(lines);
        total += rate(lines, interval);
    }
    total + rate(sessions, default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_rate_uses_the_interval_of_each_lac() {
        let [off, fast, slow] = [0, 1, 10].map(Duration::from_secs);
        assert_eq!(probe_rate(1_000, slow, []), 100);
        assert_eq!(probe_rate(1_000, slow, [(400, fast), (100, off)]), 450);
        assert_eq!(probe_rate(1_000, off, [(400, fast)]), 400);
    }

    #[test]
    fn stall_slows_down_only_a_large_cluster_and_only_for_five_minutes() {
        for (probe_rate, slowdown) in [(0, 1), (10_000, 1), (500_000, 50)] {
            let mut budget = CpuBudget::default();
            budget.note_stall(probe_rate);
            let factors =
                [1, 299, 1].map(|seconds| budget.update(Duration::ZERO, Duration::from_secs(seconds), 50));
            assert_eq!(factors, [slowdown, slowdown, 1]);
        }
    }

    #[test]
    fn probing_settles_within_its_budget_and_recovers() {
        let (mut budget, second) = (CpuBudget::default(), Duration::from_secs(1));
        let mut run = |demand_ms: u64, seconds| {
            let step =
                |_| budget.update(Duration::from_millis(demand_ms) / u32::from(budget.slowdown), second, 50);
            (0..seconds).map(step).last()
        };
        assert_eq!(run(200, 20), Some(1));
        assert_eq!(run(900, 1), Some(1), "a single preemption");
        assert_eq!(run(1_400, 30), Some(3));
        assert_eq!(run(950, 30), Some(3), "too close to the limit");
        assert_eq!(run(300, 30), Some(1));
    }
}
