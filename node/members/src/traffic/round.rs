//! The periodic round that collects, reports and writes the counters, and how long it keeps ended sessions.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::records::AccountingKind;
use holdfast_cluster::table::PendingRecord;

use super::exchange::CounterExchange;
use super::{CounterStore, TotalsBySession};

/// How often a cluster member writes the totals and reports them to the other members.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// How often ended sessions are forgotten. It leaves time for the call history, and for a table that lags.
const SWEEP_INTERVAL: Duration = Duration::from_secs(20);

/// The state that is carried from one round to the next.
#[derive(Debug, Default)]
pub struct CheckpointRoundState {
    /// The totals of the last report.
    pub reported: Arc<TotalsBySession>,
    swept_at: Duration,
}

impl CheckpointRoundState {
    /// If a sweep is due, forgets the sessions that the last report lacks, and returns the count from
    /// [`CounterStore::retain`]. A standalone node has no `exchange`.
    pub fn sweep(&mut self, now: Duration, store: &CounterStore, exchange: Option<&CounterExchange>) -> u64 {
        if now < self.swept_at + SWEEP_INTERVAL {
            return 0;
        }
        self.swept_at = now;
        let unknown = store.retain(|id| self.reported.get(id).is_some());
        if exchange.is_none_or(CounterExchange::take_settled) {
            store.compact();
        }
        unknown
    }
}

/// The Stop records without final counters. A round counts their sessions beside the live ones.
pub fn open_stops(table: &Table) -> impl Iterator<Item = &Arc<PendingRecord>> {
    table.outbox().filter(|record| record.kind == AccountingKind::Stop && record.traffic.is_none())
}
