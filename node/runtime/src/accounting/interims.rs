//! Builds the Interim-Updates that are due.

use std::time::Duration;

use holdfast_aaa::accounting::{InterimSnapshot, server_group};
use holdfast_io::clock;

use super::table_queries::DueInterimUpdate;
use super::{AccountingDeliveryTask, DeliveryJobResult, table_queries};
use crate::traffic::{TrafficTotals, exchange};

/// Maximum Interim-Updates created per iteration.
const INTERIMS_PER_TURN: usize = 1_024;

/// The retry delay for an Interim-Update whose counters a quorum has not confirmed.
const INTERIM_RETRY_MS: u64 = 1_000;

impl AccountingDeliveryTask {
    pub(super) async fn make_interims(&mut self) {
        // Without the leader's lease, which confirms this node's ownership, another node may own these
        // sessions already and would send different counters.
        if self
            .common
            .members
            .as_ref()
            .is_some_and(|members| !members.has_lease())
        {
            return;
        }
        // The updates stay due until this process's counters are at least as high as those of the previous
        // process or owner.
        if !self.checkpoint.is_complete() || self.is_counting {
            return;
        }
        let published = self.common.table.published();
        // A former owner that runs the previous release does not report what it has billed. Only totals
        // collected after the ownership change are certain to be as high.
        let may_be_mixed = self.common.members.is_some() && published.version() < exchange::SUPPORTED_FROM;
        if may_be_mixed && self.checkpoint.updated_at() < self.epochs_changed_at {
            return;
        }
        let due = published
            .accounting
            .take_due(published.table_ms(), INTERIMS_PER_TURN);
        if due.is_empty() {
            return;
        }
        let (mut due, checkpoint) = (
            table_queries::read_due_interims(&self.common, due).await,
            self.checkpoint.clone(),
        );
        due.retain(|due| server_group(&due.session).is_some());
        self.is_counting = true;
        self.work.spawn(async move {
            let ids: Vec<_> = due
                .iter()
                .map(|due| due.session.acct_session_id.as_str())
                .collect();
            let totals = checkpoint.interim_totals(&ids).await;
            DeliveryJobResult::Counted(due, totals)
        });
    }

    pub(super) fn send_interims(&mut self, due: Vec<DueInterimUpdate>, totals: Option<Vec<TrafficTotals>>) {
        self.is_counting = false;
        let published = self.common.table.published();
        let ids = |due: &DueInterimUpdate| due.tunnel.id().zip(due.session.id());
        let Some(totals) = totals else {
            let at_ms = published.table_ms() + INTERIM_RETRY_MS;
            return due
                .iter()
                .filter_map(ids)
                .for_each(|ids| published.accounting.retry(ids, at_ms));
        };
        for (due, totals) in due.into_iter().zip(totals) {
            let session = &due.session;
            // The session may have ended or moved during the query.
            let own = ids(&due).filter(|(tunnel, _)| published.owns(*tunnel));
            let present = own.and_then(|(tunnel, session)| self.common.directory.session(tunnel, session));
            if present.is_none_or(|facts| facts.row.acct_session_id != session.acct_session_id) {
                continue;
            }
            let Some(group) = server_group(session).filter(|group| self.client.accounts(group)) else {
                continue;
            };
            let interim = InterimSnapshot {
                traffic: totals.into(),
                tunnel: due.tunnel,
                session: session.clone(),
                lasted: due
                    .session
                    .ppp
                    .as_ref()
                    .map_or(Duration::ZERO, |ppp| ppp.lasted(due.elapsed_ms)),
                unix_s: clock::unix().as_secs(),
            };
            self.outbox.sender.interim(group, interim);
        }
    }
}
