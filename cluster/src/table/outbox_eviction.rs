//! Chooses which pending accounting record to drop when the outbox is full.
//!
//! The subscriber line with the most pending records loses its oldest one. A line that redials endlessly thus
//! displaces only its own records. The index is derived only from the records, so all members choose the same
//! one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::accounting_outbox::PendingRecord;

/// The pending accounting records, indexed by subscriber line.
#[derive(Clone, Debug, Default)]
pub(super) struct EvictionIndex {
    /// The sequence numbers of each line's records.
    lines: BTreeMap<u64, BTreeSet<u64>>,
    /// The lines, sorted by their number of records. On a tie, the line with the oldest record sorts last.
    sizes: BTreeSet<(usize, Reverse<u64>, u64)>,
}

impl EvictionIndex {
    pub(super) fn add(&mut self, record: &PendingRecord) {
        self.change(record, |records| records.insert(record.sequence));
    }

    pub(super) fn remove(&mut self, record: &PendingRecord) {
        self.change(record, |records| records.remove(&record.sequence));
    }

    /// Returns the oldest record of the line with the most records.
    pub(super) fn next_to_evict(&self) -> Option<u64> {
        self.sizes.last().map(|(_, Reverse(oldest), _)| *oldest)
    }

    fn change(&mut self, record: &PendingRecord, change: impl FnOnce(&mut BTreeSet<u64>) -> bool) {
        let line = subscriber_line_key(record);
        let records = self.lines.entry(line).or_default();
        let size = |records: &BTreeSet<u64>| Some((records.len(), Reverse(*records.first()?), line));
        if let Some(before) = size(records) {
            self.sizes.remove(&before);
        }
        change(records);
        match size(records) {
            Some(after) => drop(self.sizes.insert(after)),
            None => drop(self.lines.remove(&line)),
        }
    }
}

/// Identifies a subscriber line by hashing the LAC address, calling number and user name. The hasher has no
/// random key, so all members get the same value.
fn subscriber_line_key(record: &PendingRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    let lac = record.peer.as_ref().map(|peer| &peer.ip);
    (lac, &record.session.calling_number, record.session.user()).hash(&mut hasher);
    hasher.finish()
}
