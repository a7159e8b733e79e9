//! Coordinates rolling restarts. A member gets the restart lock (its "turn") from the leader before it stops,
//! and takes its share of the tunnels back when it returns.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_management::api::{ApiError, ClusterOperation, ErrorCode};
use holdfast_runtime::members::Members;
use holdfast_runtime::members::failback_timing::{RebalanceScope, TunnelGroupReclaimer};
use tokio::time::{Instant, sleep};

use super::handover::failback_driver::{move_share, next_request};
use super::leader_commands;

const LOG_TARGET: &str = "holdfast::operator::turns";

/// How long to wait for the leader. A leader that does not reply in time runs an older release, or is losing
/// the leadership.
const LEADER_REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// With `[cluster] automatic`, a node that returns after an unplanned stop waits this long before it takes
/// its share, so that a flapping node causes no disruption.
const STABILITY_DELAY: Duration = Duration::from_secs(60);
/// Marker file in the data directory: the node takes its share right after it starts, because its stop was
/// planned or it is new.
const TAKE_SHARE_MARKER: &str = "stopped-in-turn";
/// Marker file: the node was drained when it stopped, and stays drained.
const DRAINED_MARKER: &str = "stopped-empty";
/// Marker file: the node takes its share after [`STABILITY_DELAY`]. It has no groups yet, but was not drained.
const WAITING_MARKER: &str = "waits-for-share";

/// Acquires the restart lock for this node. The error explains what the node must wait for.
pub async fn acquire_lock(shared: &NodeHandles, members: &Members) -> Result<(), ApiError> {
    let me = shared.config.load().node.id;
    let not_yet = |text: String| ApiError::new(ErrorCode::NotYet, text);
    if members.is_removed(me) {
        return Ok(());
    }
    write_marker_file(shared, members);
    if shared.table.published().frozen().is_some() {
        return members
            .freeze_state()
            .request_restart(clock::since_boot())
            .map_err(not_yet);
    }
    let leader = match leader_commands::wait_for_leader(shared).await {
        Ok(leader) => leader,
        // An isolated node no longer forwards, so it can stop at any time.
        Err(_) if members.is_isolated() => return Ok(()),
        Err(_) => {
            let text = "the cluster has no leader; see \"holdfast cluster status\"";
            return Err(not_yet(text.into()));
        }
    };
    let order = ClusterOperation::TakeTurn { node: me };
    let decision = match leader == me {
        true => None,
        false => Some(
            leader_commands::forward_to_leader(members, leader, order, Instant::now() + LEADER_REPLY_TIMEOUT)
                .await,
        ),
    };
    match decision {
        Some(Ok(_)) => {}
        Some(Err(error)) if error.code == ErrorCode::NotYet => return Err(error),
        // This node is the leader, or the leader did not reply. Decide from the local view.
        None | Some(Err(_)) => grant_lock(shared, members, me)?,
    }
    Ok(())
}

/// Acquires or renews the restart lock before attaching the XDP program, which can reset a NIC's link. Unlike
/// a restart, that can always wait, so only the leader may grant it.
pub(crate) async fn acquire_lock_from_leader(
    shared: &NodeHandles,
    members: &Members,
) -> Result<(), ApiError> {
    let node = shared.config.load().node.id;
    let no_leader = |_| ApiError::new(ErrorCode::NotYet, "the cluster has no leader");
    let leader = leader_commands::wait_for_leader(shared)
        .await
        .map_err(no_leader)?;
    if leader == node {
        return grant_lock(shared, members, node);
    }
    let order = ClusterOperation::TakeTurn { node };
    leader_commands::forward_to_leader(members, leader, order, Instant::now() + LEADER_REPLY_TIMEOUT)
        .await
        .map(drop)
}

/// Writes the marker file that makes this node take its share back after the restart, or stay drained. This
/// happens before the lock is granted, because a host shutdown does not wait indefinitely.
fn write_marker_file(shared: &NodeHandles, members: &Members) {
    let config = shared.config.load();
    let dir = &config.node.data_dir;
    let is_empty =
        shared.table.published().own_groups().next().is_none() && !members.fitness().has_given_up_groups();
    // A witness is not marked as drained, because it may be a serving node after the restart.
    if is_empty && !members.is_witness(config.node.id) && !dir.join(WAITING_MARKER).exists() {
        // If the write fails, a member with `[cluster] automatic` takes its share despite the drain.
        let _ = fs::write(dir.join(DRAINED_MARKER), "");
        return;
    }
    let _ = fs::remove_file(dir.join(DRAINED_MARKER));
    expect_share(dir);
}

/// Writes the marker file that makes the node take its share of the tunnels right after its next start.
pub fn expect_share(data_dir: &Path) {
    if let Err(error) = fs::write(data_dir.join(TAKE_SHARE_MARKER), "") {
        tracing::warn!(
            target: LOG_TARGET,
            "cannot write the restart marker file, so this node may need \"holdfast cluster undrain\" after \
             it restarts: {error}"
        );
    }
}

/// Grants the restart lock to `node`, or returns the reason to wait. This normally runs on the leader.
pub fn grant_lock(shared: &NodeHandles, members: &Members, node: NodeId) -> Result<(), ApiError> {
    let term = shared.table.published().status().term;
    let decision = members.take_turn(node, term, clock::since_boot());
    decision.map_err(|text| ApiError::new(ErrorCode::NotYet, text))
}

/// Takes this node's share of the tunnel groups after a planned restart, and with `[cluster] automatic` also
/// after an unplanned one. Spawn it as a task.
pub async fn take_share_after_restart(shared: Arc<NodeHandles>) {
    let Some(members) = &shared.members else { return };
    let config = shared.config.load_full();
    let dir = &config.node.data_dir;
    let mark = dir.join(TAKE_SHARE_MARKER);
    if fs::remove_file(dir.join(DRAINED_MARKER)).is_ok() && !mark.exists() {
        return;
    }
    if !mark.exists() {
        if !config.is_automatic() {
            return;
        }
        let _ = fs::write(dir.join(WAITING_MARKER), "");
        sleep(STABILITY_DELAY).await;
    }
    take_share_as(&shared, members, shared.table.published().incarnation() == 1).await;
}

/// Retries until this node has its share of the groups. Without `[cluster] automatic`, gives up after a
/// timeout.
pub async fn take_share(shared: &NodeHandles, members: &Members) {
    take_share_as(shared, members, false).await;
}

async fn take_share_as(shared: &NodeHandles, members: &Members, is_new: bool) {
    let config = shared.config.load_full();
    let (node, dir) = (config.node.id, &config.node.data_dir);
    let among = match is_new {
        true => RebalanceScope::AllMembers,
        false => RebalanceScope::FitMembers,
    };
    let mut reclaim = TunnelGroupReclaimer::rejoin(clock::since_boot(), among, config.is_automatic());
    while let Some(among) = next_request(shared, members, &mut reclaim, None).await {
        let moved = match members.is_witness(node) {
            true => Ok(0),
            false => move_share(shared, members, among).await,
        };
        if !reclaim.handle_result(clock::since_boot(), moved.as_ref().ok().copied()) {
            continue;
        }
        match moved {
            Ok(groups) => {
                tracing::info!(target: LOG_TARGET, groups, "this node has taken over its share of the tunnel groups")
            }
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, "this node could not take over its share of the tunnel groups: {error}");
            }
        }
    }
    for done in [TAKE_SHARE_MARKER, WAITING_MARKER] {
        let _ = fs::remove_file(dir.join(done));
    }
}
