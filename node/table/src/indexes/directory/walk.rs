//! Walks over all sessions: for searches, and periodically for their counters.
//!
//! A session's counters are behind a chain of pointers, and none of it is in the CPU's cache. The walk
//! follows the chains of a batch side by side, so that their cache misses overlap.

use std::hint::black_box;
use std::sync::Arc;

use dashmap::mapref::multiple::RefMulti;
use holdfast_cluster::records::SessionRow;
use holdfast_dataplane::SharedSessionState;
use holdfast_lns::rows;
use holdfast_protocol::SessionIds;

use super::{SessionIndexEntry, TunnelSessionIndex};

/// Sessions in one batch. The table's thread waits at most while one batch is copied.
const BATCH: usize = 64;

/// A session whose [totals](SharedSessionState::totals) have been prefetched.
#[derive(Debug)]
pub struct PrefetchedSession {
    pub ids: SessionIds,
    pub row: Arc<SessionRow>,
    pub shared: Arc<SharedSessionState>,
}

impl TunnelSessionIndex {
    /// Visits the sessions that exist now, except those that end before their turn. No lock is held during `visit`.
    pub fn walk(&self, mut visit: impl FnMut(&[PrefetchedSession])) {
        for ids in self.all_sessions().chunks(BATCH) {
            let batch = self.copy(ids);
            SharedSessionState::fetch_for_totals(batch.iter().map(|session| &*session.shared));
            visit(&batch);
        }
    }

    /// Scans the sessions, and returns up to `most` that match a predicate, with their rows.
    pub fn select(
        &self,
        most: usize,
        matches: impl Fn(SessionIds, &SessionIndexEntry) -> bool,
    ) -> Vec<(SessionIds, Arc<SessionRow>)> {
        self.select_among(most, matches, |_, _| true)
    }

    /// Like [`Self::select`], for a predicate that reads many rows. Those of the candidates are prefetched for it.
    pub fn select_among(
        &self,
        most: usize,
        is_candidate: impl Fn(SessionIds, &SessionIndexEntry) -> bool,
        matches: impl Fn(SessionIds, &SessionRow) -> bool,
    ) -> Vec<(SessionIds, Arc<SessionRow>)> {
        let (mut batches, mut found) = (self.scan(), Vec::new());
        while found.len() < most
            && let Some(mut batch) = batches.next()
        {
            batch.retain(|entry| is_candidate(*entry.key(), entry.value()));
            rows::prefetch(batch.iter().map(|entry| &entry.row));
            let matching = batch.iter().filter(|entry| matches(*entry.key(), &entry.row));
            found.extend(matching.map(|entry| (*entry.key(), entry.row.clone())));
        }
        found.truncate(most);
        found
    }

    /// Calls `visit` for every session. The callback runs under a lock, and can block the table thread.
    pub fn for_each_session(&self, mut visit: impl FnMut(SessionIds, &SessionIndexEntry)) {
        for entry in self.scan().flatten() {
            visit(*entry.key(), entry.value());
        }
    }

    /// The accounting IDs and the counters of the ended sessions that have not been forgotten yet.
    pub fn ended_session_counters(&self) -> Vec<(String, Arc<SharedSessionState>)> {
        let all = self.unreported.iter();
        all.map(|ended| (ended.key().clone(), ended.shared.clone())).collect()
    }

    fn scan(&self) -> impl Iterator<Item = Vec<RefMulti<'_, SessionIds, Box<SessionIndexEntry>>>> {
        let mut entries = self.sessions.iter();
        std::iter::from_fn(move || {
            let batch: Vec<_> = entries.by_ref().take(BATCH).collect();
            for facts in &batch {
                black_box((facts.terms, facts.is_connecting));
            }
            (!batch.is_empty()).then_some(batch)
        })
    }

    fn copy(&self, ids: &[SessionIds]) -> Vec<PrefetchedSession> {
        let found: Vec<_> = ids.iter().filter_map(|ids| self.sessions.get(ids)).collect();
        // Prefetch first, because cloning an `Arc` waits for all earlier loads.
        for facts in &found {
            black_box((Arc::strong_count(&facts.row), Arc::strong_count(&facts.shared)));
        }
        found
            .iter()
            .map(|facts| PrefetchedSession {
                ids: *facts.key(),
                row: facts.row.clone(),
                shared: facts.shared.clone(),
            })
            .collect()
    }
}
