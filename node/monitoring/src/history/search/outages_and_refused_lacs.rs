//! Searches the call history for calls that ended in the same outage, and for LACs that were recently rejected.

use std::io;
use std::ops::ControlFlow::{Break, Continue};

use holdfast_api::support::RecordPrefilter;

use super::HistoryReader;
use crate::history::CallRecord;
use crate::history::index::IndexedRecordBlock;

/// Calls that end within this time of each other are attributed to the same outage.
const SAME_OUTAGE_WINDOW_MS: u64 = 60_000;

/// A rejected LAC is reported for this long.
const REJECTED_LAC_WINDOW_MS: u64 = 3_600_000;

/// The maximum number of rejected LACs to report.
const LACS_MAX: usize = 5;

impl HistoryReader {
    /// Counts the calls of the same LAC that ended for the same reason within a minute of `with`, including
    /// `with` itself.
    pub fn together(&mut self, with: &CallRecord) -> io::Result<u64> {
        let (from_ms, until_ms) = (
            with.over_ms.saturating_sub(SAME_OUTAGE_WINDOW_MS),
            with.over_ms.saturating_add(SAME_OUTAGE_WINDOW_MS),
        );
        let is_same = |record: &CallRecord| {
            record.why == with.why
                && record.lac_address == with.lac_address
                && record.lac == with.lac
                && record.was_online() == with.was_online()
        };
        let is_near = |block: &IndexedRecordBlock| block.oldest_ms <= until_ms && block.newest_ms >= from_ms;
        let mut count = 0;
        self.index.read(is_near, RecordPrefilter::of(&with.lac), |record| {
            count += u64::from((from_ms..=until_ms).contains(&record.over_ms) && is_same(record));
            Continue(())
        })?;
        Ok(count)
    }

    /// Returns one record for each LAC whose tunnel was rejected recently, newest first.
    pub fn turned_away(&mut self) -> io::Result<Vec<CallRecord>> {
        let from_ms = self.now_ms.saturating_sub(REJECTED_LAC_WINDOW_MS).max(self.kept_from_ms);
        let is_wanted = |block: &IndexedRecordBlock| block.has_turned_away && block.newest_ms >= from_ms;
        let mut lacs = Vec::new();
        self.index.read(is_wanted, RecordPrefilter::default(), |record| {
            let is_known =
                |known: &CallRecord| (&known.lac_address, &known.lac) == (&record.lac_address, &record.lac);
            if record.is_lac_turned_away() && record.over_ms >= from_ms && !lacs.iter().any(is_known) {
                lacs.push(record.clone());
            }
            if lacs.len() < LACS_MAX { Continue(()) } else { Break(()) }
        })?;
        Ok(lacs)
    }
}
