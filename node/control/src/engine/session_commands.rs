//! Routes a command to the node that owns a session: a CoA or Disconnect request from RADIUS, or a liveness
//! check.

use std::sync::Arc;

use holdfast_cluster::records::{SessionRow, Why};
use holdfast_lns::rows::quota;
use holdfast_members::peers::Frame;
use holdfast_members::remote_session_commands::{RemoteCommandOutcome, RemoteSessionCommand};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_table::messages::SessionCommand;

use super::ControlPlaneState;

/// Sends the command to the session's owner, or executes it on this node. A command can be lost, so the
/// caller repeats it until it has an [`outcome`].
pub fn send(shared: &ControlPlaneState, command: &RemoteSessionCommand) {
    let (published, Some((tunnel, _))) = (shared.table.published(), command.ids()) else {
        return;
    };
    match &shared.cluster {
        Some(cluster) if !published.owns(tunnel) && !is_planted(Bug::CommandNotForwarded) => {
            cluster.send(published.owner(tunnel.group()), Frame::Message(command.encode()));
        }
        _ => execute(shared, command),
    }
}

/// Returns whether the command has completed or become impossible, according to this node's table. `None`
/// means that it is pending.
pub fn outcome(shared: &ControlPlaneState, command: &RemoteSessionCommand) -> Option<RemoteCommandOutcome> {
    // A change applies to the session's own service, which the quota policy may hide.
    let row = row(shared, command).map(|row| quota::unthrottled(Arc::unwrap_or_clone(row)));
    // If the row records the request's ID, the quota was committed with it and needs no check.
    let limits = command.change.quota.filter(|_| command.change.request.is_none());
    let has_quota =
        limits.is_none_or(|limits| limits.are_in(row.as_ref().and_then(|row| row.grant.quota.as_deref())));
    command.outcome(row.as_ref()).filter(|outcome| *outcome != RemoteCommandOutcome::Done || has_quota)
}

/// Executes the command if this node owns the session.
pub fn execute(shared: &ControlPlaneState, command: &RemoteSessionCommand) {
    let is_ours = |(tunnel, _): &_| shared.table.published().owns(*tunnel) && row(shared, command).is_some();
    let Some(ids) = command.ids().filter(is_ours) else {
        return;
    };
    if !command.change.is_empty() {
        shared.command_session(ids, SessionCommand::Change(Box::new(command.change.clone())));
    }
    if command.probe {
        shared.command_session(ids, SessionCommand::Probe);
    }
    if command.end {
        shared.command_session(ids, SessionCommand::Close(Why::RadiusOrder));
    }
}

/// Returns the row of the command's session, or `None` if the session has ended, even if another session has
/// reused its IDs.
fn row(shared: &ControlPlaneState, command: &RemoteSessionCommand) -> Option<Arc<SessionRow>> {
    let (tunnel, session) = command.ids()?;
    let row = shared.directory.session(tunnel, session)?.row;
    Some(row).filter(|row| row.acct_session_id == command.acct_session_id)
}
