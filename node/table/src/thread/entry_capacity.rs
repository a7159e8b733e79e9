//! Limits the changes per Raft log entry by the speed at which this node applies them. This module does no
//! I/O.
//!
//! The acknowledgement of a LAC's HELLO can queue behind up to two log entries from each member. On a slow or
//! overloaded host, full entries would delay it by seconds. Time spent waiting for the disk or for other
//! members is not measured, because larger entries make up for it.

use std::time::Duration;

use holdfast_cluster::limits::BATCH_COMMANDS_MAX;

/// Lower limit for an entry's capacity. With fewer changes, syncing the log would cost more than applying it.
const CAPACITY_MIN: usize = 64;
/// Applying one entry should take the failure timeout divided by this number: 20 ms by default, and more
/// between distant members.
const ENTRIES_PER_TIMEOUT: u32 = 15;
/// Changes in one measurement.
const SAMPLE_CHANGES: usize = 256;
/// Rounds with fewer changes are ignored, because overhead dominates them.
const ROUND_CHANGES_MIN: usize = 16;

/// What one round of the table's thread has applied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ApplyRoundStats {
    /// The number of tunnel changes and ended sessions.
    pub(crate) changes: usize,
    /// The wall-clock duration, including the time in which other threads had the CPU.
    pub(crate) time: Duration,
    /// Whether work was left for the next round.
    pub(crate) is_cut: bool,
}

/// An adaptive limit on the number of changes in one log entry.
#[derive(Debug)]
pub(crate) struct ChangesPerEntryLimit {
    capacity: usize,
    sample: ApplyRoundStats,
}

impl Default for ChangesPerEntryLimit {
    fn default() -> Self {
        Self { capacity: BATCH_COMMANDS_MAX, sample: ApplyRoundStats::default() }
    }
}

impl ChangesPerEntryLimit {
    /// Returns the number of changes for one entry.
    pub(crate) fn update(&mut self, round: ApplyRoundStats, failure_timeout: Duration) -> usize {
        if round.is_cut || round.changes >= ROUND_CHANGES_MIN {
            self.sample.changes += round.changes;
            self.sample.time += round.time;
        }
        if self.sample.changes >= SAMPLE_CHANGES {
            let ApplyRoundStats { changes, time, .. } = std::mem::take(&mut self.sample);
            let fitting = changes as f64 * (failure_timeout / ENTRIES_PER_TIMEOUT).div_duration_f64(time);
            // The capacity falls quickly and rises slowly, because some kinds of change are cheap.
            let fitting = (fitting as usize).clamp(self.capacity / 2, self.capacity + self.capacity / 8);
            self.capacity = fitting.clamp(CAPACITY_MIN, BATCH_COMMANDS_MAX);
        }
        self.capacity
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_adapts_to_the_apply_speed_and_the_failure_timeout() {
        let mut capacity = ChangesPerEntryLimit::default();
        for (changes, micros_each, timeout_ms, expected) in [
            (1, 900, 300, BATCH_COMMANDS_MAX),
            (50, 90, 300, 222),
            (50, 90, 1_200, 888),
            (50, 5_000, 300, CAPACITY_MIN),
            (50, 10, 300, BATCH_COMMANDS_MAX),
            (50, 0, 300, BATCH_COMMANDS_MAX),
        ] {
            let round = ApplyRoundStats {
                changes,
                time: Duration::from_micros(micros_each) * changes as u32,
                is_cut: false,
            };
            let last = (0..1_000).fold(0, |_, _| capacity.update(round, Duration::from_millis(timeout_ms)));
            assert_eq!(last, expected, "{round:?}");
        }
    }
}
