//! Tracks when each session is due for an interim accounting update, and signals new pending accounting
//! records.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use holdfast_aaa::accounting::interim_schedule::{InterimScheduler, ScheduleParams};
use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_cluster::{Effect, Table, panics};
use holdfast_protocol::SessionIds;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, SetOnce};

use super::delivery_state::SharedDeliveryState;
use super::indexes::pending_stops::PendingStopIndex;
use super::stop_backdating::AccountingStopTimes;

/// The accounting state that the table thread derives from applied changes.
#[derive(Debug, Default)]
pub struct AccountingSchedule {
    interims: Mutex<InterimScheduler>,
    /// The default interim interval in seconds, or 0 for none.
    interval_s: AtomicU32,
    closed_before: AtomicU64,
    processed_before: AtomicU64,
    /// The sequence number of the last Stop record of each recently ended session.
    stops: Mutex<HashMap<SessionIds, u64>>,
    /// The records that were dropped undelivered since the last [`Self::take_lost`].
    lost: Mutex<Vec<u64>>,
    changed: Notify,
    /// The actual end times of sessions that were cleared during an outage.
    pub stop_times: Arc<AccountingStopTimes>,
    /// The Stops that a login must wait for.
    pub pending_stops: PendingStopIndex,
    /// What other tasks exchange with the task that delivers the records.
    pub delivery: Arc<SharedDeliveryState>,
    /// The result of `shutdown --disconnect`. The error says which records are left.
    pub at_shutdown: SetOnce<Result<(), String>>,
}

/// The Stops among this many recent records are remembered. The map is pruned at twice this size.
const RECENT_STOPS: u64 = 32_768;

impl AccountingSchedule {
    /// Updates the state after a change of the table.
    pub(super) fn apply_effect(&self, table: &Table, effect: &Effect) {
        match effect {
            Effect::SessionChanged { tunnel, session, row, after_open: true, .. } => {
                schedule_session(&mut self.interims(), table.now_ms(), (*tunnel, *session), row)
            }
            Effect::SessionRemoved { tunnel, session, .. } => self.interims().remove((*tunnel, *session)),
            Effect::RecordQueued { sequence } => {
                self.record_stop(table, *sequence);
                self.processed_before.store(sequence + 1, Relaxed);
                self.changed.notify_one();
            }
            Effect::AccountingLost { sequence } => self.lost.lock().push(*sequence),
            Effect::TableReplaced => self.rebuild(table),
            Effect::SessionChanged { .. }
            | Effect::SessionReplaced { .. }
            | Effect::TunnelChanged { .. }
            | Effect::TunnelRemoved { .. }
            | Effect::GroupTaken { .. } => {}
        }
    }

    fn record_stop(&self, table: &Table, sequence: u64) {
        let record = table.pending_record(sequence);
        let Some(record) = record.filter(|record| record.kind == AccountingKind::Stop) else {
            return;
        };
        let Some(session) = record.session.id() else {
            return;
        };
        let mut stops = self.stops.lock();
        stops.insert((record.tunnel, session), sequence);
        if stops.len() as u64 > 2 * RECENT_STOPS {
            stops.retain(|_, number| *number + RECENT_STOPS > sequence);
        }
    }

    /// Sets the default interim interval, which takes effect at the next [`Self::rebuild`]. Returns whether
    /// it has changed.
    pub fn set_interval(&self, interval_s: u32) -> bool {
        self.interval_s.swap(interval_s, Relaxed) != interval_s
    }

    /// Derives the schedule from the table.
    pub fn rebuild(&self, table: &Table) {
        self.processed_before.store(table.next_record(), Relaxed);
        let mut interims = self.interims();
        let before = std::mem::take(&mut *interims);
        interims.set_default(self.interval_s.load(Relaxed));
        for (tunnel, found) in table.tunnels() {
            panics::note_rebuild(Some(tunnel));
            for (session, row) in found.sessions().filter(|(_, row)| row.is_open()) {
                schedule_session(&mut interims, table.now_ms(), (tunnel, session), row);
                interims.note_reported((tunnel, session), before.reported_ms((tunnel, session)));
            }
        }
        panics::note_done();
        self.pending_stops.rebuild(table);
    }

    /// Removes and returns up to `max` sessions, of any owner, that are due at `now_ms` on the table's
    /// replicated clock.
    pub fn take_due(&self, now_ms: u64, max: usize) -> Vec<SessionIds> {
        self.interims().take_due(now_ms, max)
    }

    /// Returns the sequence number below which this node has processed the effects of all records. The table
    /// may already have later records, because the effects of a large entry take several rounds.
    pub fn processed_before(&self) -> u64 {
        self.processed_before.load(Relaxed)
    }

    /// See [`InterimScheduler::note_reported`].
    pub fn note_reported(&self, session: SessionIds, elapsed_ms: u64) {
        self.interims().note_reported(session, elapsed_ms);
    }

    /// See [`InterimScheduler::reported_ms`].
    pub(crate) fn reported_ms(&self, session: SessionIds) -> u64 {
        self.interims().reported_ms(session)
    }

    /// See [`InterimScheduler::retry`].
    pub fn retry(&self, session: SessionIds, at_ms: u64) {
        self.interims().retry(session, at_ms);
    }

    /// Returns the records that the table has dropped undelivered since the last call.
    pub fn take_lost(&self) -> Vec<u64> {
        std::mem::take(&mut *self.lost.lock())
    }

    /// Waits until a new accounting record has become pending since the last call.
    pub async fn news(&self) {
        self.changed.notified().await;
    }

    /// Returns a record sequence number. For sessions whose Stop is below it, this node's current traffic
    /// counters are final.
    pub fn closed_before(&self) -> u64 {
        self.closed_before.load(Relaxed)
    }

    /// See [`Self::closed_before`].
    pub fn set_closed_before(&self, sequence: u64) {
        self.closed_before.store(sequence, Relaxed);
    }

    fn interims(&self) -> MutexGuard<'_, InterimScheduler> {
        // A panic is harmless: an interrupted change at worst leaves one session out of the schedule.
        self.interims.lock()
    }
}

fn schedule_session(interims: &mut InterimScheduler, now_ms: u64, ids: SessionIds, row: &SessionRow) {
    let Some(ppp) = &row.ppp else { return };
    let session = ScheduleParams {
        name: &row.acct_session_id,
        opened_ms: ppp.opened.unwrap_or_default().table_ms,
        interval_s: row.grant.interim_interval_s(),
        families: ppp.open_protocols(),
    };
    interims.put(now_ms, ids, &session);
}
