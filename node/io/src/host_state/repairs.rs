//! Decides when an item of the host is repaired, and when its damage is reported. This module does no I/O.

use std::collections::VecDeque;
use std::time::Duration;

/// Damage that is gone sooner is not reported. A reload adds the route of a new pool within this time.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// This many repairs within [`MEMORY`] mean that another program keeps undoing them.
const REPAIRS_MAX: usize = 10;
const MEMORY: Duration = Duration::from_secs(600);
/// As many repairs within this time are a fight, in which repairing at once only causes load.
const FIGHT: Duration = Duration::from_secs(60);
/// Repairs within this time count once, because flushing many routes takes a while.
const ONE_REPAIR: Duration = Duration::from_secs(2);
/// The longest pause between two attempts.
const BACK_OFF: Duration = Duration::from_secs(60);

/// The recent damage and repairs of one item.
#[derive(Debug, Default)]
pub(super) struct RepairHistory {
    damaged_since: Option<Duration>,
    next_attempt: Duration,
    repairs: VecDeque<Duration>,
    /// A fight lasts for as long as each pause ends with another repair.
    fight_until: Duration,
}

impl RepairHistory {
    pub(super) fn may_repair(&self, now: Duration) -> bool {
        now >= self.next_attempt
    }

    /// Records a repair that has worked.
    pub(super) fn repaired(&mut self, now: Duration) {
        self.repairs.retain(|at| now - *at < MEMORY);
        if self.repairs.back().is_none_or(|last| now - *last >= ONE_REPAIR) {
            self.repairs.push_back(now);
        }
        if self.repairs_within(now, FIGHT) >= REPAIRS_MAX || self.backs_off(now) {
            (self.next_attempt, self.fight_until) = (now + BACK_OFF, now + 2 * BACK_OFF);
        }
        self.intact(now);
    }

    /// Records a repair that has not helped. The pauses double.
    pub(super) fn failed(&mut self, now: Duration) {
        self.next_attempt = now + (now - self.damaged_since.unwrap_or(now)).min(BACK_OFF);
    }

    pub(super) fn intact(&mut self, now: Duration) {
        self.damaged_since = None;
        if !self.backs_off(now) {
            self.next_attempt = now;
        }
    }

    /// Records that the item is damaged, and returns whether to report that.
    pub(super) fn damaged(&mut self, now: Duration) -> bool {
        now - *self.damaged_since.get_or_insert(now) >= REPORT_AFTER
    }

    /// Whether another program keeps undoing the repairs.
    pub(super) fn is_contested(&self, now: Duration) -> bool {
        self.repairs_within(now, MEMORY) >= REPAIRS_MAX || self.backs_off(now)
    }

    pub(super) fn backs_off(&self, now: Duration) -> bool {
        now < self.fight_until
    }

    fn repairs_within(&self, now: Duration, time: Duration) -> usize {
        self.repairs.iter().filter(|at| now < **at + time).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: fn(u64) -> Duration = Duration::from_secs;

    #[test]
    fn item_that_is_damaged_all_the_time_is_soon_repaired_only_once_a_minute() {
        let mut history = RepairHistory::default();
        let repairs = Vec::from_iter(
            (0..200)
                .step_by(2)
                .filter(|now| history.may_repair(T(*now)).then(|| history.repaired(T(*now))).is_some()),
        );
        assert_eq!(repairs, [0, 2, 4, 6, 8, 10, 12, 14, 16, 18, 78, 138, 198]);
        assert!(history.is_contested(T(200)) && !history.is_contested(T(700)));
    }

    #[test]
    fn item_that_is_damaged_now_and_then_is_reported_but_always_repaired_at_once() {
        let mut history = RepairHistory::default();
        for now in (0..600).step_by(10).map(T) {
            assert!(history.may_repair(now));
            history.repaired(now);
            assert_eq!(history.is_contested(now), now >= T(90));
        }
    }

    #[test]
    fn one_long_flush_is_no_contest() {
        let mut history = RepairHistory::default();
        (0..50).for_each(|step| history.repaired(Duration::from_millis(200) * step));
        assert!(!history.is_contested(T(10)));
    }

    #[test]
    fn failed_repair_is_reported_and_tried_less_and_less_often() {
        let mut history = RepairHistory::default();
        let attempts = Vec::from_iter((0..200).filter(|now| {
            assert_eq!(history.damaged(T(*now)), *now > 0);
            history.may_repair(T(*now)).then(|| history.failed(T(*now))).is_some()
        }));
        assert_eq!(attempts, [0, 1, 2, 4, 8, 16, 32, 64, 124, 184]);
        history.intact(T(200));
        assert!(history.may_repair(T(200)) && !history.is_contested(T(200)));
    }
}
