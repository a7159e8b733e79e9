//! Finds the calls that have ended since a time, and tells whether the history has them all.

use std::io;
use std::ops::ControlFlow::{self, Break, Continue};

use holdfast_api::support::RecordPrefilter;

use super::{CallRecord, HistoryReader};

/// Older calls count as missed. This many take about 100 MB.
const CALLS_MAX: usize = 200_000;

/// The calls that have ended since a time.
#[derive(Debug)]
pub struct EndedCalls {
    /// The newest first.
    pub records: Vec<CallRecord>,
    since_table_ms: u64,
    /// The number of the next older call. The search ends when it reaches `earlier`.
    expected: u64,
    earlier: u64,
    holes: u64,
}

impl EndedCalls {
    /// Begins with the call that has the number `newest`. The first `earlier` calls are known to have ended before the time.
    pub fn new(since_table_ms: u64, earlier: u64, newest: u64) -> Self {
        Self { records: Vec::new(), since_table_ms, expected: newest, earlier, holes: 0 }
    }

    /// Whether the history may lack one of the calls.
    pub fn has_gap(&self) -> bool {
        self.holes > 0 || self.expected > self.earlier
    }

    /// Takes the records from the newest on. After a crash, some are in the history twice.
    fn add(&mut self, record: &CallRecord) -> ControlFlow<()> {
        if let Some(order) = record.order.filter(|order| order.number <= self.expected) {
            self.holes += self.expected.saturating_sub(order.number.max(self.earlier));
            let is_wanted = order.ended_table_ms >= self.since_table_ms;
            self.expected = if is_wanted { order.number.saturating_sub(1) } else { 0 };
            self.records.extend(is_wanted.then(|| record.clone()));
        }
        if self.expected <= self.earlier || self.records.len() == CALLS_MAX {
            Break(())
        } else {
            Continue(())
        }
    }
}

impl HistoryReader {
    /// Adds the records to `calls`.
    pub fn fill(&mut self, calls: &mut EndedCalls) -> io::Result<()> {
        self.index.read(|_| true, RecordPrefilter::default(), |record| calls.add(record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::CallOrder;

    #[test]
    fn gap_is_reported_unless_every_number_back_to_an_earlier_call_is_there() {
        // The call with number N has ended at 10 * N, and 0 stands for a refusal.
        let cases: [(&[u64], u64, &[u64], bool); 7] = [
            (&[1, 2, 3, 0, 4, 5, 6], 30, &[5, 4, 3], false),
            (&[1, 2, 3, 4, 5], 0, &[5, 4, 3, 2, 1], false),
            (&[2, 3, 4, 3, 4, 5], 30, &[5, 4, 3], false),
            (&[2, 5], 51, &[], false),
            (&[2, 3, 5], 30, &[5, 3], true),
            (&[3, 4, 5], 30, &[5, 4, 3], true),
            (&[2, 3, 4], 45, &[], true),
        ];
        for (stored, since, expected, has_gap) in cases {
            let mut calls = EndedCalls::new(since, 0, 5);
            let _ = stored.iter().rev().try_for_each(|&number| {
                let order = CallOrder { number, ended_table_ms: 10 * number, opened_table_ms: None };
                calls.add(&CallRecord { order: (number > 0).then_some(order), ..CallRecord::default() })
            });
            let numbers = Vec::from_iter(calls.records.iter().filter_map(|it| Some(it.order?.number)));
            assert_eq!((&numbers[..], calls.has_gap()), (expected, has_gap), "{stored:?}");
        }
        assert!(!EndedCalls::new(60, 5, 5).has_gap(), "a snapshot has skipped only earlier calls");
    }
}
