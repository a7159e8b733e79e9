//! The table thread's notes for accounting: when each session is due for an interim update, and that a new record is
//! pending.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_cluster::{Effect, Table, panics};
use holdfast_protocol::SessionIds;
use tokio::sync::Notify;

use super::stop_times::StopTimes;
use crate::aaa::accounting::interim::{Interims, Session};

/// See the module.
#[derive(Debug, Default)]
pub struct AccountingNotes {
    interims: Mutex<Interims>,
    /// Seconds, of sessions that have no interval of their own; 0: none.
    interval_s: AtomicU32,
    closed_before: AtomicU64,
    followed_before: AtomicU64,
    /// The last Stop of each of the newest sessions that have ended, by its number.
    stops: Mutex<HashMap<SessionIds, u64>>,
    /// Records that were dropped undelivered since this was last asked.
    lost: Mutex<Vec<u64>>,
    news: Notify,
    /// The real ends of sessions that were cleared during an outage.
    pub stop_times: Arc<StopTimes>,
}

/// Stops whose numbers are remembered; twice as many at times.
const STOPS: u64 = 32_768;

impl AccountingNotes {
    /// Follows a change of the table.
    pub(super) fn follow(&self, table: &Table, effect: &Effect) {
        match effect {
            Effect::SessionChanged {
                tunnel,
                session,
                row,
                after_open: true,
                ..
            } => put(&mut self.interims(), table.now_ms(), (*tunnel, *session), row),
            Effect::SessionRemoved { tunnel, session, .. } => self.interims().remove((*tunnel, *session)),
            Effect::AccountingOwed { sequence } => {
                self.note_stop(table, *sequence);
                self.followed_before.store(sequence + 1, Relaxed);
                self.news.notify_one();
            }
            Effect::AccountingLost { sequence } => self.lost().push(*sequence),
            Effect::TableReplaced => self.rebuild(table),
            Effect::SessionChanged { .. }
            | Effect::SessionReplaced { .. }
            | Effect::TunnelChanged { .. }
            | Effect::TunnelRemoved { .. }
            | Effect::GroupTaken { .. } => {}
        }
    }

    fn note_stop(&self, table: &Table, sequence: u64) {
        let owed = table.owed(sequence);
        let Some(owed) = owed.filter(|owed| owed.kind == AccountingKind::Stop) else {
            return;
        };
        let Some(session) = owed.session.id() else { return };
        let mut stops = self.stops.lock().unwrap_or_else(PoisonError::into_inner);
        stops.insert((owed.tunnel, session), sequence);
        if stops.len() as u64 > 2 * STOPS {
            stops.retain(|_, number| *number + STOPS > sequence);
        }
    }

    /// The number of the Stop with which a session has ended, unless that is long ago. It may be confirmed by now.
    pub fn stop_of(&self, session: SessionIds) -> Option<u64> {
        let stops = self.stops.lock().unwrap_or_else(PoisonError::into_inner);
        stops.get(&session).copied()
    }

    /// Sessions without an interval of their own have this one from the next [`Self::rebuild`] on. Whether that is another one than before.
    pub fn set_interval(&self, interval_s: u32) -> bool {
        self.interval_s.swap(interval_s, Relaxed) != interval_s
    }

    /// Derives the schedule from the table.
    pub fn rebuild(&self, table: &Table) {
        self.followed_before.store(table.next_owed(), Relaxed);
        let mut interims = self.interims();
        let before = std::mem::take(&mut *interims);
        interims.set_default(self.interval_s.load(Relaxed));
        for (tunnel, found) in table.tunnels() {
            panics::note_rebuild(Some(tunnel));
            for (session, row) in found.sessions().filter(|(_, row)| row.is_open()) {
                put(&mut interims, table.now_ms(), (tunnel, session), row);
                interims.note_reported((tunnel, session), before.reported_ms((tunnel, session)));
            }
        }
        panics::note_done();
    }

    /// The sessions, of all nodes, that are due at this table time, `max` at most.
    pub fn take_due(&self, now_ms: u64, max: usize) -> Vec<SessionIds> {
        self.interims().take_due(now_ms, max)
    }

    /// The effects of the records below this number have reached the node. The table may already have later ones,
    /// because the effects of a large entry take several rounds.
    pub fn followed_before(&self) -> u64 {
        self.followed_before.load(Relaxed)
    }

    /// See [`Interims::note_reported`].
    pub fn note_reported(&self, session: SessionIds, elapsed_ms: u64) {
        self.interims().note_reported(session, elapsed_ms);
    }

    /// See [`Interims::reported_ms`].
    pub fn reported_ms(&self, session: SessionIds) -> u64 {
        self.interims().reported_ms(session)
    }

    /// See [`Interims::retry`].
    pub fn retry(&self, session: SessionIds, at_ms: u64) {
        self.interims().retry(session, at_ms);
    }

    /// Records that the table has dropped undelivered since this was last asked.
    pub fn take_lost(&self) -> Vec<u64> {
        std::mem::take(&mut *self.lost())
    }

    /// A record has become owed since this was last asked.
    pub async fn news(&self) {
        self.news.notified().await;
    }

    /// Of the sessions whose Stops have lower numbers this node has said its last word, once it has said all that it counts now.
    pub fn closed_before(&self) -> u64 {
        self.closed_before.load(Relaxed)
    }

    /// See [`Self::closed_before`].
    pub fn set_closed_before(&self, sequence: u64) {
        self.closed_before.store(sequence, Relaxed);
    }

    fn lost(&self) -> MutexGuard<'_, Vec<u64>> {
        self.lost.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn interims(&self) -> MutexGuard<'_, Interims> {
        // Each change of it is whole or leaves a session out of the schedule.
        self.interims.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn put(interims: &mut Interims, now_ms: u64, ids: SessionIds, row: &SessionRow) {
    let Some(ppp) = &row.ppp else { return };
    let session = Session {
        name: &row.acct_session_id,
        opened_ms: ppp.opened_table_ms(),
        interval_s: ppp.interim_interval,
        families: ppp.open_protocols(),
    };
    interims.put(now_ms, ids, &session);
}
