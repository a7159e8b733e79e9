//! Reads what accounting needs from the session table: pending records, and the rows of sessions that are due for an
//! interim update.

use std::sync::Arc;

use holdfast_cluster::limits::TABLE_TIME_STEP_MS;
use holdfast_cluster::records::{SessionRow, TunnelRow};
use holdfast_lns::ride_through::liveness_audit::{gets_echoes, has_outlived};
use holdfast_protocol::SessionIds;

use super::outbox::OutboxPage;
use crate::table::{RuntimeHandles, TableHandle, stop_backdating};

/// After a loss of quorum, an audit checks which sessions still exist. An Interim-Update that must wait for
/// that check is due again after this many milliseconds.
const RETRY_MS: u64 = 5_000;

/// Reads a page of records, starting at the sequence number `from`.
pub(super) async fn read_page(table: &TableHandle, from: u64) -> Option<OutboxPage> {
    let handle = table.clone();
    let read = move |table: &_| OutboxPage::read(table, handle.published(), from);
    table.peek(read).await
}

/// A session that is due for an Interim-Update.
#[derive(Debug)]
pub(super) struct DueInterimUpdate {
    pub tunnel: Arc<TunnelRow>,
    pub session: Arc<SessionRow>,
    /// When the rows were read, on the replicated clock that measures Acct-Session-Time.
    pub elapsed_ms: u64,
    is_audited: bool,
}

/// The rows of those due sessions for which this node sends an Interim-Update now.
pub(super) async fn read_due_interims(
    common: &RuntimeHandles,
    these: Vec<SessionIds>,
) -> Vec<DueInterimUpdate> {
    let node = common.clone();
    let read = move |table: &holdfast_cluster::Table| {
        let own = these.iter().filter(|ids| claim_interim(&node, table, **ids));
        let found = own.filter_map(|(tunnel, session)| {
            let is_audited = node
                .table
                .published()
                .ride_through
                .audit_of(table, *tunnel)
                .is_some();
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
            members.peers().order_all(&message);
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
            published
                .accounting
                .note_reported(ids, table.elapsed_ms() + TABLE_TIME_STEP_MS);
        }
        return false;
    }
    // A record for a session that was cleared during an outage would bill the time since then.
    let is_unconfirmed = audit.is_some_and(|audit| {
        let facts = common
            .directory
            .session(ids.0, ids.1)
            .filter(|facts| gets_echoes(&facts.row));
        let last_rx = facts.map(|facts| facts.shared.last_received());
        last_rx.is_some_and(|last_rx| {
            last_rx.is_none_or(|at| !has_outlived(audit, common.now().elapsed_ms_at(at)))
        })
    });
    match is_unconfirmed {
        true => published.accounting.retry(ids, table.now_ms() + RETRY_MS),
        false => published.accounting.note_reported(ids, table.elapsed_ms()),
    }
    !is_unconfirmed
}
