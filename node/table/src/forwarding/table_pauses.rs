//! Measures how long the table's clock has stood still, which it does while the cluster has no leader.
//!
//! The pools time their hold-downs on the local clock. After a pause, they would otherwise assign addresses that the
//! table still refuses, and the calls would be cleared.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_aaa::pool::HOLD_DOWN_TIME;
use holdfast_cluster::Table;
use holdfast_planted_bugs::{Bug, is_planted};

use super::ForwardingUpdater;

/// The ticks of the table's clock during the last [`HOLD_DOWN_TIME`] of that clock, oldest first.
#[derive(Debug, Default)]
pub(super) struct TablePauses(VecDeque<AppliedTick>);

#[derive(Clone, Copy, Debug)]
struct AppliedTick {
    table_time: Duration,
    /// A new leader's first tick changes only the wall time.
    unix_s: u64,
    local_time: Duration,
}

impl TablePauses {
    /// If the tick is new, returns how long the table's clock has stood still within its last [`HOLD_DOWN_TIME`].
    fn handle_tick(&mut self, tick: AppliedTick) -> Option<Duration> {
        if self.0.back().is_some_and(|last| (last.table_time, last.unix_s) == (tick.table_time, tick.unix_s))
        {
            return None;
        }
        while self.0.pop_front_if(|old| old.table_time + HOLD_DOWN_TIME < tick.table_time).is_some() {}
        // Leaders that never get to advance the clock must not fill the list.
        let repeats = self.0.iter().rev().take_while(|old| old.table_time == tick.table_time).count();
        self.0.truncate(self.0.len() - repeats.saturating_sub(1));
        self.0.push_back(tick);
        let paused_since = |old: &AppliedTick| {
            let advanced = tick.table_time.saturating_sub(old.table_time);
            tick.local_time.saturating_sub(old.local_time + advanced)
        };
        self.0.iter().map(paused_since).max()
    }
}

impl ForwardingUpdater {
    /// Must be called after each applied log entry.
    pub(crate) fn follow_table_clock(&mut self, now: Duration, table: &Table) {
        self.follow_blackholes(now, table);
        self.follow_intercepts(table);
        let table_time = Duration::from_millis(table.now_ms());
        let tick = AppliedTick { table_time, unix_s: table.unix_s(), local_time: now };
        if let Some(paused) = self.pauses.handle_tick(tick).filter(|_| !is_planted(Bug::TablePauseIgnored)) {
            let mut pools = self.pools.pools.lock().expect("the lock is not poisoned");
            let mut prefixes = self.pools.prefixes.lock().expect("the lock is not poisoned");
            holdfast_aaa::vrf::set_table_pause(paused, &mut pools, &mut prefixes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pause in seconds after a tick with this table time and wall time, which is applied at `local_s`.
    fn tick(pauses: &mut TablePauses, table_s: u64, unix_s: u64, local_s: u64) -> Option<u64> {
        let [table_time, local_time] = [table_s, local_s].map(Duration::from_secs);
        pauses.handle_tick(AppliedTick { table_time, unix_s, local_time }).map(|paused| paused.as_secs())
    }

    #[test]
    fn pauses_add_up_and_count_until_the_earlier_hold_downs_have_ended() {
        let pauses = &mut TablePauses::default();
        assert_eq!(tick(pauses, 10, 100, 100), Some(0));
        assert_eq!(tick(pauses, 10, 100, 130), None, "no leader");
        assert_eq!(tick(pauses, 10, 140, 140), Some(40));
        assert_eq!(tick(pauses, 11, 141, 141), Some(40));
        assert_eq!(tick(pauses, 11, 146, 146), Some(45));
        assert_eq!(tick(pauses, 42, 177, 177), Some(45));
        assert_eq!(tick(pauses, 43, 178, 178), Some(5));
        assert_eq!(tick(pauses, 44, 179, 179), Some(0));
    }

    #[test]
    fn a_member_that_has_caught_up_sees_no_pause() {
        let pauses = &mut TablePauses::default();
        tick(pauses, 10, 100, 100);
        let paused = Vec::from_iter((1..=20).map(|passed| tick(pauses, 10 + passed, 100 + passed, 120)));
        assert_eq!((paused[0], paused[19]), (Some(19), Some(0)));
    }

    #[test]
    fn elections_without_progress_need_no_memory() {
        let pauses = &mut TablePauses::default();
        (0..100).for_each(|at| assert_eq!(tick(pauses, 10, at, at), Some(at)));
        assert_eq!(pauses.0.len(), 2);
    }
}
