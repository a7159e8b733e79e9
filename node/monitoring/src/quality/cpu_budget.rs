//! Slows down probing (the LCP echoes that measure lines) when it exceeds its CPU budget. This module does no
//! I/O.

use std::time::Duration;

/// The intervals are never lengthened by more than this factor.
const SLOWDOWN_MAX: u16 = 100;
/// The weight of a new measurement. One preemption of a packet thread must not change the rate.
const SMOOTHING: f64 = 0.25;
/// Probing speeds up again only if it would then use less than this share of the budget.
const HEADROOM: f64 = 0.8;

/// Tracks the CPU time of probing, and derives the slowdown factor.
#[derive(Debug)]
pub struct CpuBudget {
    /// The cores that probing would use without a slowdown.
    demand: f64,
    slowdown: u16,
}

impl Default for CpuBudget {
    fn default() -> Self {
        Self {
            demand: 0.0,
            slowdown: 1,
        }
    }
}

impl CpuBudget {
    /// Takes the time that probing has `used` during `elapsed`, and returns the factor for all intervals.
    pub fn update(&mut self, used: Duration, elapsed: Duration, percent: u32) -> u16 {
        let cores = used.as_secs_f64() / elapsed.as_secs_f64().max(f64::EPSILON);
        self.demand += (cores * f64::from(self.slowdown) - self.demand) * SMOOTHING;
        let needed = |share: f64| (self.demand * 100.0 / (f64::from(percent) * share)).ceil() as u16;
        self.slowdown = self
            .slowdown
            .clamp(needed(1.0), needed(HEADROOM))
            .clamp(1, SLOWDOWN_MAX);
        self.slowdown
    }

    /// The current use, in percent of a core.
    pub fn percent(&self) -> u64 {
        (self.demand * 100.0 / f64::from(self.slowdown)).round() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probing_settles_within_its_budget_and_recovers() {
        let (mut budget, second) = (CpuBudget::default(), Duration::from_secs(1));
        let mut run = |demand_ms: u64, seconds| {
            let step = |_| {
                budget.update(
                    Duration::from_millis(demand_ms) / u32::from(budget.slowdown),
                    second,
                    50,
                )
            };
            (0..seconds).map(step).last()
        };
        assert_eq!(run(200, 20), Some(1));
        assert_eq!(run(900, 1), Some(1), "a single preemption");
        assert_eq!(run(1_400, 30), Some(3));
        assert_eq!(run(950, 30), Some(3), "too close to the limit");
        assert_eq!(run(300, 30), Some(1));
    }
}
