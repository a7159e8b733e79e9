//! CoDel (RFC 8289): detects a standing queue in a flow, and decides when to drop or mark a packet.

use std::time::Duration;

use super::rate_and_burst::RateLimit;

/// The target queue delay on a fast line.
const TARGET: Duration = Duration::from_millis(5);
/// How long the delay may stay above the target before the first drop.
const INTERVAL: Duration = Duration::from_millis(100);
/// Nothing is dropped while the backlog is at most one full-size packet.
const MIN_BACKLOG_BYTES: usize = 1_514;

/// Returns the target queue delay, which on a slow line is the time of two full-size packets.
pub(super) fn target(limit: Option<&RateLimit>) -> Duration {
    limit.map_or(TARGET, |limit| limit.time_of(2 * MIN_BACKLOG_BYTES).max(TARGET))
}

/// The state of one flow.
#[derive(Debug, Default)]
pub(super) struct Codel {
    first_above: Option<Duration>,
    drop_next: Duration,
    count: u32,
    dropping: bool,
}

impl Codel {
    /// Returns whether to drop or mark a dequeued packet that has waited for `sojourn`. `left` is the
    /// remaining backlog in bytes.
    pub(super) fn should_drop(
        &mut self,
        now: Duration,
        sojourn: Duration,
        left: usize,
        target: Duration,
    ) -> bool {
        let interval = INTERVAL.max(target);
        let late = self.is_persistently_above_target(now, sojourn, left, target, interval);
        if !late {
            self.dropping = false;
            return false;
        }
        if !self.dropping {
            self.dropping = true;
            let recently = now.saturating_sub(self.drop_next) < interval * 16;
            self.count = if recently && self.count > 2 { self.count - 2 } else { 1 };
            self.drop_next = now + self.drop_interval(interval);
            return true;
        }
        if now < self.drop_next {
            return false;
        }
        self.count = self.count.saturating_add(1);
        self.drop_next += self.drop_interval(interval);
        true
    }

    fn is_persistently_above_target(
        &mut self,
        now: Duration,
        sojourn: Duration,
        left: usize,
        target: Duration,
        interval: Duration,
    ) -> bool {
        if sojourn < target || left <= MIN_BACKLOG_BYTES {
            self.first_above = None;
            return false;
        }
        now >= *self.first_above.get_or_insert(now + interval)
    }

    fn drop_interval(&self, interval: Duration) -> Duration {
        interval.div_f64(f64::from(self.count.max(1)).sqrt())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn burst_passes_but_a_standing_queue_gets_increasing_drops() {
        let mut codel = Codel::default();
        let drops: Vec<u64> =
            (0..500).filter(|at| codel.should_drop(ms(1000 + at), ms(20), 9_000, TARGET)).collect();
        assert_eq!(drops[0], 100, "after an interval");
        let pauses: Vec<u64> = drops.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(pauses.is_sorted_by(|one, next| one >= next), "{pauses:?}");
        assert_eq!(pauses[0], 100);
        assert!(pauses.len() >= 5, "{pauses:?}");
    }

    #[test]
    fn no_drops_below_the_target_or_with_one_packet_of_backlog() {
        let mut codel = Codel::default();
        assert!((0..500).all(|at| !codel.should_drop(ms(at), ms(4), 9_000, TARGET)));
        assert!((0..500).all(|at| !codel.should_drop(ms(at), ms(400), 1_500, TARGET)));
        let slow = ms(300);
        assert!((0..500).all(|at| !codel.should_drop(ms(at), ms(299), 9_000, slow)));
    }

    #[test]
    fn drop_rate_is_resumed_if_the_queue_returns_soon() {
        let mut codel = Codel::default();
        let late = |codel: &mut Codel, from: u64| {
            (from..from + 600).filter(|at| codel.should_drop(ms(*at), ms(20), 9_000, TARGET)).count()
        };
        let first = late(&mut codel, 1_000);
        assert!(!codel.should_drop(ms(1_601), ms(1), 9_000, TARGET));
        let second = late(&mut codel, 1_700);
        assert!(second > first, "{first}, {second}");
    }
}
