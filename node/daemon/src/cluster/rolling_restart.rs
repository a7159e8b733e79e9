//! Coordinates rolling restarts. A member gets the restart lock (its "turn") from the leader before it stops,
//! and takes its share of the tunnels back when it returns.

mod failback_after_restart;

use std::time::Duration;

use holdfast_api::{ApiError, ClusterOperation, ErrorCode};
use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::Members;
use tokio::time::Instant;

use super::leader_commands;
use crate::commands::shutdown;
pub use failback_after_restart::expect_share;
use failback_after_restart::write_marker_file;
pub(crate) use failback_after_restart::{awaits_share, take_share, take_share_after_restart};

/// How long to wait for the leader. A leader that does not reply in time runs an older release, or is losing
/// the leadership.
const LEADER_REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Acquires the restart lock for this node. The error explains what the node must wait for.
pub(crate) async fn acquire_lock(shared: &NodeHandles, members: &Members) -> Result<(), ApiError> {
    let me = shared.config.load().node.id;
    let not_yet = |text: String| ApiError::new(ErrorCode::NotYet, text);
    if members.is_removed(me) {
        return Ok(());
    }
    write_marker_file(shared, members).await;
    if shared.table.published().frozen().is_some() {
        return members.freeze_state().request_restart(clock::since_boot()).map_err(not_yet);
    }
    shutdown::check(shared)?;
    let leader = match leader_commands::wait_for_leader(shared).await {
        Ok(leader) => leader,
        // An isolated node no longer forwards, so it can stop at any time.
        Err(_) if members.is_isolated() => return Ok(()),
        Err(_) => {
            let text = "the cluster has no leader; see \"holdfast cluster status\"";
            return Err(not_yet(text.into()));
        }
    };
    match request_lock(shared, members, leader, me).await {
        // The leader did not reply. Decide from the local view.
        Err(error) if error.code != ErrorCode::NotYet => grant_lock(shared, members, me),
        decision => decision,
    }
}

/// Acquires or renews the restart lock before attaching the XDP program, which can reset a NIC's link. Unlike
/// a restart, that can always wait, so only the leader may grant it.
pub(crate) async fn acquire_lock_from_leader(
    shared: &NodeHandles,
    members: &Members,
) -> Result<(), ApiError> {
    let node = shared.config.load().node.id;
    let no_leader = |_| ApiError::new(ErrorCode::NotYet, "the cluster has no leader");
    let leader = leader_commands::wait_for_leader(shared).await.map_err(no_leader)?;
    request_lock(shared, members, leader, node).await
}

/// Asks `leader` for the restart lock for this node, `me`, which may be the leader itself.
async fn request_lock(
    shared: &NodeHandles,
    members: &Members,
    leader: NodeId,
    me: NodeId,
) -> Result<(), ApiError> {
    if leader == me {
        return grant_lock(shared, members, me);
    }
    let (operation, until) = (ClusterOperation::TakeTurn { node: me }, Instant::now() + LEADER_REPLY_TIMEOUT);
    leader_commands::forward_to_leader(members, leader, operation, until).await.map(drop)
}

/// Grants the restart lock to `node`, or returns the reason to wait. This normally runs on the leader.
pub(crate) fn grant_lock(shared: &NodeHandles, members: &Members, node: NodeId) -> Result<(), ApiError> {
    let term = shared.table.published().status().term;
    let decision = members.take_turn(node, term, clock::since_boot());
    decision.map_err(|text| ApiError::new(ErrorCode::NotYet, text))
}
