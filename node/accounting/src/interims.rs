//! Builds the Interim-Updates that are due.

use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::{InterimSnapshot, server_group};
use holdfast_cluster::limits::TABLE_TIME_STEP_MS;
use holdfast_cluster::records::{SessionRow, TunnelRow};
use holdfast_io::clock;
use holdfast_lns::ride_through::liveness_audit::{gets_echoes, has_outlived};
use holdfast_protocol::SessionIds;

use super::{AccountingDeliveryTask, DeliveryJobResult};
use holdfast_members::traffic::TrafficTotals;
use holdfast_table::{RuntimeHandles, stop_backdating};

/// Maximum Interim-Updates created per iteration.
const INTERIMS_PER_TURN: usize = 1_024;

/// The retry delay for an Interim-Update whose counters a quorum has not confirmed.
const INTERIM_RETRY_MS: u64 = 1_000;

/// After a loss of quorum, an audit checks which sessions still exist. An Interim-Update that must wait for
/// that check is due again after this many milliseconds.
const AUDIT_RETRY_MS: u64 = 5_000;

/// A session that is due for an Interim-Update.
#[derive(Debug)]
pub(super) struct DueInterimUpdate {
    pub tunnel: Arc<TunnelRow>,
    pub session: Arc<SessionRow>,
    /// When the rows were read, on the replicated clock that measures Acct-Session-Time.
    pub elapsed_ms: u64,
    is_audited: bool,
}

impl AccountingDeliveryTask {
    pub(super) async fn make_interims(&mut self) {
        // Without the leader's lease, which confirms this node's ownership, another node may own these
        // sessions already and would send different counters.
        if self.common.members.as_ref().is_some_and(|members| !members.has_lease()) {
            return;
        }
        // The updates stay due until this process's counters are at least as high as those of the previous
        // process or owner.
        if !self.checkpoint.is_complete() || self.is_counting {
            return;
        }
        let published = self.common.table.published();
        let due = published.accounting.take_due(published.table_ms(), INTERIMS_PER_TURN);
        if due.is_empty() {
            return;
        }
        let (mut due, checkpoint) = (read_due_interims(&self.common, due).await, self.checkpoint.clone());
        due.retain(|due| server_group(&due.session).is_some());
        self.is_counting = true;
        self.work.spawn(async move {
            let ids: Vec<_> = due.iter().map(|due| due.session.acct_session_id.as_str()).collect();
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
            return due.iter().filter_map(ids).for_each(|ids| published.accounting.retry(ids, at_ms));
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
                lasted: due.session.ppp.as_ref().map_or(Duration::ZERO, |ppp| ppp.lasted(due.elapsed_ms)),
                unix_s: clock::unix().as_secs(),
            };
            self.outbox.sender.interim(group, interim);
        }
    }
}

/// The rows of those due sessions for which this node sends an Interim-Update now.
async fn read_due_interims(common: &RuntimeHandles, these: Vec<SessionIds>) -> Vec<DueInterimUpdate> {
    let node = common.clone();
    let read = move |table: &holdfast_cluster::Table| {
        let own = these.iter().filter(|ids| claim_interim(&node, table, **ids));
        let found = own.filter_map(|(tunnel, session)| {
            let is_audited = node.table.published().ride_through.audit_of(table, *tunnel).is_some();
            let tunnel = table.tunnel(*tunnel)?;
            let session = tunnel.session(*session).filter(|row| row.is_open())?;
            Some(DueInterimUpdate {
                tunnel: tunnel.row().clone(),
                session: session.clone(),
                elapsed_ms: table.elapsed_ms(),
                is_audited,
            })
        });
        found.collect()
    };
    let due: Vec<DueInterimUpdate> = common.table.peek(read).await.unwrap_or_default();
    // During an audit the other members cannot predict when Interim-Updates are sent. Tell them, so that a
    // later owner of the session does not date its Stop before the last update.
    if let Some(members) = &common.members {
        let audited = due.iter().filter(|due| due.is_audited);
        for message in
            stop_backdating::encode(audited.map(|due| (due.session.acct_session_id.as_str(), due.elapsed_ms)))
        {
            members.peers().broadcast(&message);
        }
    }
    due
}

/// Returns whether this node sends a due session's Interim-Update now. Records the time, because the
/// session's Stop must not be earlier.
fn claim_interim(common: &RuntimeHandles, table: &holdfast_cluster::Table, ids: SessionIds) -> bool {
    let published = common.table.published();
    let audit = published.ride_through.audit_of(table, ids.0);
    if !published.owns(ids.0) {
        // This node may become the owner. The present owner reports the session at about this time.
        if audit.is_none() {
            published.accounting.note_reported(ids, table.elapsed_ms() + TABLE_TIME_STEP_MS);
        }
        return false;
    }
    // A record for a session that was cleared during an outage would bill the time since then.
    let is_unconfirmed = audit.is_some_and(|audit| {
        let facts = common.directory.session(ids.0, ids.1).filter(|facts| gets_echoes(&facts.row));
        let last_rx = facts.map(|facts| facts.shared.last_received());
        last_rx.is_some_and(|last_rx| {
            last_rx.is_none_or(|at| !has_outlived(audit, common.now().elapsed_ms_at(at)))
        })
    });
    match is_unconfirmed {
        true => published.accounting.retry(ids, table.now_ms() + AUDIT_RETRY_MS),
        false => published.accounting.note_reported(ids, table.elapsed_ms()),
    }
    !is_unconfirmed
}
