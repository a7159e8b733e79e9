//! Searches for the highest packet rate with almost no loss. Raises the offered rate until the loss exceeds
//! the tolerance, then bisects between the highest good rate and the lowest bad rate.
//!
//! A failed step is repeated once, because on a shared machine a single stall of a few milliseconds exceeds
//! the tolerance with any server.

/// Fraction of the packets that may be lost.
pub(crate) const TOLERANCE: f64 = 0.001;
/// The search ends when the interval is at most this fraction of its upper bound.
const PRECISION: f64 = 0.02;
/// Factor by which the rate grows until the first step fails.
const GROWTH: f64 = 1.6;
/// The generator is the bottleneck if it stays below this fraction of the requested rate `SHORTFALLS` times
/// in a row.
const MIN_OFFERED_FRACTION: f64 = 0.97;
const SHORTFALLS: u32 = 3;
/// Lowest rate to try, in packets per second.
const FLOOR: f64 = 1000.0;

/// Result of one search step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SearchStepResult {
    /// Packets per second that the generator actually sent.
    pub offered: f64,
    /// Fraction of the packets that were lost.
    pub loss: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SearchResult {
    /// Packets per second. 0 if even the lowest rate lost too many packets.
    pub rate: f64,
    /// The generator could not offer more.
    pub generator_bound: bool,
}

/// State of a rate search.
#[derive(Clone, Debug)]
pub(crate) struct RateSearch {
    good: f64,
    bad: Option<f64>,
    next: f64,
    repeated: bool,
    /// Times in a row that the generator fell short.
    shortfalls: u32,
    generator_bound: bool,
}

impl RateSearch {
    /// Begins near `hint`.
    pub(super) fn new(hint: f64) -> Self {
        Self {
            good: 0.0,
            bad: None,
            next: hint.max(FLOOR),
            repeated: false,
            shortfalls: 0,
            generator_bound: false,
        }
    }

    /// The next rate to try; `None` at the end.
    pub(crate) fn poll_rate(&self) -> Option<f64> {
        let over = match self.bad {
            _ if self.generator_bound => true,
            Some(bad) => bad - self.good <= PRECISION * bad || bad <= FLOOR,
            None => false,
        };
        (!over).then_some(self.next)
    }

    pub(crate) fn handle_step(&mut self, step: SearchStepResult) {
        if step.loss <= TOLERANCE {
            self.repeated = false;
            self.good = self.good.max(step.offered);
            if step.offered < self.next * MIN_OFFERED_FRACTION {
                self.shortfalls += 1;
                self.generator_bound = self.shortfalls == SHORTFALLS;
                return;
            }
            self.shortfalls = 0;
        } else if !self.repeated {
            self.repeated = true;
            return;
        } else {
            self.repeated = false;
            // If the generator fell short, the loss occurred at the rate actually sent.
            let lost_at = self.next.min(step.offered).max(FLOOR);
            self.bad = Some(self.bad.map_or(lost_at, |bad| bad.min(lost_at)));
        }
        self.next = match self.bad {
            Some(bad) if self.good > 0.0 => f64::midpoint(self.good.min(bad), bad),
            Some(bad) => (bad / GROWTH).max(FLOOR),
            None => self.next * GROWTH,
        };
    }

    pub(super) fn found(&self) -> SearchResult {
        SearchResult { rate: self.good, generator_bound: self.generator_bound }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a search with a server limited to `capacity` and a generator limited to `ceiling`. Returns the
    /// result and the number of steps.
    fn search(hint: f64, capacity: f64, ceiling: f64) -> (SearchResult, u32) {
        let mut search = RateSearch::new(hint);
        let mut steps = 0;
        while let Some(rate) = search.poll_rate() {
            let offered = rate.min(ceiling);
            let loss = ((offered - capacity) / offered).max(0.0);
            search.handle_step(SearchStepResult { offered, loss });
            steps += 1;
            assert!(steps < 60, "the search does not converge: {search:?}");
        }
        (search.found(), steps)
    }

    #[test]
    fn search_finds_the_capacity_from_a_higher_or_lower_start_rate() {
        for hint in [100_000.0, 400_000.0, 5_000_000.0] {
            let (found, steps) = search(hint, 430_000.0, 1e9);
            assert!((420_000.0..=431_000.0).contains(&found.rate), "{found:?}");
            assert!(!found.generator_bound);
            assert!(steps <= 20, "{steps}");
        }
    }

    #[test]
    fn generator_limit_is_reported() {
        let (found, _) = search(100_000.0, 900_000.0, 600_000.0);
        assert_eq!(found.rate, 600_000.0);
        assert!(found.generator_bound);
    }

    #[test]
    fn server_just_below_generator_limit_is_not_generator_bound() {
        let (found, _) = search(400_000.0, 550_000.0, 600_000.0);
        assert!((535_000.0..=551_000.0).contains(&found.rate), "{found:?}");
        assert!(!found.generator_bound);
    }

    #[test]
    fn rate_is_lowered_only_after_two_lossy_steps() {
        let mut search = RateSearch::new(100_000.0);
        let bad = SearchStepResult { offered: 100_000.0, loss: 0.1 };
        search.handle_step(bad);
        assert_eq!(search.poll_rate(), Some(100_000.0));
        search.handle_step(bad);
        assert!(search.poll_rate().unwrap() < 100_000.0);
    }

    #[test]
    fn a_server_that_forwards_nothing_ends_the_search() {
        let (found, _) = search(400_000.0, 0.0, 1e9);
        assert_eq!(found.rate, 0.0);
    }
}
