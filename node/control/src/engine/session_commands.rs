//! Routes a command to the node that owns a session: a CoA or Disconnect request from RADIUS, or a liveness
//! check.

use std::sync::Arc;

use holdfast_cluster::records::{SessionRow, Why};
use holdfast_lns::rows::quota;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_runtime::members::remote_session_commands::{RemoteCommandOutcome, RemoteSessionCommand};
use holdfast_runtime::messages::SessionCommand;
use holdfast_runtime::peers::Frame;

use super::ControlPlaneState;

/// Sends the command to the session's owner, or executes it on this node. A command can be lost, so the
/// caller repeats it until it has an [`outcome`].
pub fn send(shared: &ControlPlaneState, order: &RemoteSessionCommand) {
    let (published, Some((tunnel, _))) = (shared.table.published(), order.ids()) else {
        return;
    };
    match &shared.cluster {
        Some(cluster) if !published.owns(tunnel) && !is_planted(Bug::OrderNotForwarded) => {
            cluster.send(published.owner(tunnel.group()), Frame::Order(order.encode()));
        }
        _ => execute(shared, order),
    }
}

/// Returns whether the command has completed or become impossible, according to this node's table. `None`
/// means that it is pending.
pub fn outcome(shared: &ControlPlaneState, order: &RemoteSessionCommand) -> Option<RemoteCommandOutcome> {
    let stored = order.ids().and_then(|ids| shared.directory.quotas().get(ids));
    // A change applies to the session's own service, which the quota policy may hide.
    let row = row(shared, order).map(|row| match stored.as_deref() {
        None => row,
        stored => Arc::new(quota::unthrottled(Arc::unwrap_or_clone(row), stored)),
    });
    let outcome = order.outcome(row.as_deref());
    // If the row records the request's ID, the quota and the expiry date were committed with it and need no check.
    let limits = order.change.quota.filter(|_| order.change.order.is_none());
    let lacks_quota = limits.is_some_and(|limits| !limits.are_in(stored.as_deref()));
    let date = order.change.expires_unix_s.filter(|_| order.change.order.is_none());
    let lacks_date = date.is_some() && date != order.ids().and_then(|ids| shared.directory.expiry(ids));
    outcome.filter(|outcome| *outcome != RemoteCommandOutcome::Done || !(lacks_date || lacks_quota))
}

/// Executes the command if this node owns the session.
pub fn execute(shared: &ControlPlaneState, order: &RemoteSessionCommand) {
    let is_ours = |(tunnel, _): &_| shared.table.published().owns(*tunnel) && row(shared, order).is_some();
    let Some(ids) = order.ids().filter(is_ours) else {
        return;
    };
    if !order.change.is_empty() {
        shared.order_session(ids, SessionCommand::Change(Box::new(order.change.clone())));
    }
    if order.probe {
        shared.order_session(ids, SessionCommand::Probe);
    }
    if order.end {
        shared.order_session(ids, SessionCommand::Close(Why::RadiusOrder));
    }
}

/// Returns the row of the command's session, or `None` if the session has ended, even if another session has
/// reused its IDs.
fn row(shared: &ControlPlaneState, order: &RemoteSessionCommand) -> Option<Arc<SessionRow>> {
    let (tunnel, session) = order.ids()?;
    let row = shared.directory.session(tunnel, session)?.row;
    Some(row).filter(|row| row.acct_session_id == order.acct_session_id)
}
