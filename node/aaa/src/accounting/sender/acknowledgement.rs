//! Acknowledges delivered accounting records in batches, which removes them from the session table's queue of
//! pending records.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Command, Sender};

/// Maximum records per acknowledgement: the command that removes delivered records from the session table.
const ACKNOWLEDGE_BATCH_MAX: usize = 1_024;

/// No further records are acknowledged while this many await the table's result. The limit is needed because
/// acknowledgements take priority over the commands of calls.
pub(super) const ACKNOWLEDGING_MAX: usize = 4 * ACKNOWLEDGE_BATCH_MAX;

/// How long a delivered record waits, so that it can be acknowledged in a batch.
const ACKNOWLEDGE_DELAY: Duration = Duration::from_millis(200);

impl Sender {
    /// Reports the table's result for a [`Command::Acknowledge`]. Unless it was `accepted`, the records are
    /// acknowledged again.
    pub fn acknowledged(&mut self, now: Duration, sequences: &[u64], accepted: bool) {
        for sequence in sequences {
            if self.proposed.remove(sequence) && !accepted {
                self.queue_acknowledgement(now, *sequence);
            }
        }
    }

    pub(super) fn queue_acknowledgement(&mut self, now: Duration, sequence: u64) {
        self.unproposed.insert(sequence);
        self.unproposed_since.get_or_insert(now);
    }

    pub(super) fn acknowledge_at(&self) -> Option<Duration> {
        let since = self.unproposed_since.filter(|_| self.proposed.len() < ACKNOWLEDGING_MAX)?;
        Some(since + ACKNOWLEDGE_DELAY)
    }

    pub(super) fn acknowledge(&mut self, now: Duration) -> Option<Command> {
        if now < self.acknowledge_at()? && self.unproposed.len() < ACKNOWLEDGE_BATCH_MAX {
            return None;
        }
        let rest = match self.unproposed.iter().nth(ACKNOWLEDGE_BATCH_MAX) {
            Some(&first) => self.unproposed.split_off(&first),
            None => BTreeSet::new(),
        };
        let sequences = std::mem::replace(&mut self.unproposed, rest);
        if self.unproposed.is_empty() {
            self.unproposed_since = None;
        }
        let proposed = sequences.iter().copied().collect();
        self.proposed.extend(sequences);
        Some(Command::Acknowledge(proposed))
    }
}
