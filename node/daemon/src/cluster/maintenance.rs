//! Takes a member out of service, and back into it.
//!
//! The session table has the state, so it outlasts reboots, and every member knows it. A member in maintenance counts as
//! [unfit](holdfast_members::fitness). It therefore serves again if no other member can.

use std::collections::BTreeSet;

use holdfast_api::{ApiError, ClusterOperation, Condition, ConditionCode, NodeStatus};
use holdfast_cluster::NodeId;
use holdfast_cluster::commands::SetMaintenance;
use holdfast_cluster::limits::MAINTENANCE_VERSION;
use holdfast_control::actors::context::NodeHandles;
use holdfast_members::Members;
use holdfast_members::fitness::MissingCapability;
use tokio::time::{Duration, Instant};

use super::drain_and_rebalance::{move_groups, propose, require_member};

/// How long the members may take to learn of a change.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the number of groups that have moved.
pub(super) async fn begin(shared: &NodeHandles, members: &Members, node: NodeId) -> Result<u32, ApiError> {
    require_member(shared, members, node)?;
    let published = shared.table.published();
    if published.version() < MAINTENANCE_VERSION {
        return Err(ApiError::unavailable(
            "maintenance waits for the finalization of the upgrade; use \"holdfast cluster drain\"",
        ));
    }
    let before = published.maintenance();
    let mut after = BTreeSet::clone(&before);
    after.insert(node);
    let voters = members.group().voters.clone();
    let stays = |other: &NodeId| {
        !after.contains(other) && members.is_alive(*other) && !members.has_announced_stop(*other)
    };
    let (staying, needed) = (voters.iter().copied().filter(stays).count(), voters.len() / 2 + 1);
    if staying < needed {
        return Err(ApiError::unavailable(format!(
            "without node {node}, {staying} of {} voters would be in service, and a quorum needs {needed}; start the other \
             members, or end their maintenance",
            voters.len()
        )));
    }
    let can_replace = |other: &NodeId| {
        let is_lacking =
            members.lacks(*other).iter().any(|it| it.affects_tunnels() && !members.lacks(node).contains(it));
        stays(other) && members.peer(*other).is_healthy && !members.health(*other).is_sick() && !is_lacking
    };
    if !members.is_witness(node) && !voters.iter().any(can_replace) {
        return Err(ApiError::unavailable(format!(
            "no other member can serve the subscribers of node {node}; see \"holdfast problems\""
        )));
    }
    change(shared, &before, &after).await?;
    let moved = move_groups(shared, members, ClusterOperation::Drain { node }).await?;
    // The node withdraws its routes before it reports this.
    until(|| members.is_unfit(node) || members.is_witness(node) || !members.is_alive(node)).await;
    Ok(moved)
}

/// Returns the number of groups that have moved.
pub(super) async fn end(shared: &NodeHandles, members: &Members, node: NodeId) -> Result<u32, ApiError> {
    let before = shared.table.published().maintenance();
    let mut after = BTreeSet::clone(&before);
    if !after.remove(&node) {
        return Err(ApiError::not_found(format!("node {node} is not in maintenance")));
    }
    change(shared, &before, &after).await?;
    if members.is_witness(node) || !members.is_alive(node) || !members.group().contains(node) {
        return Ok(0);
    }
    until(|| {
        !members.lacks(node).contains(&MissingCapability::Maintenance)
            && members.eligible_owners(None).contains(&node)
    })
    .await;
    move_groups(shared, members, ClusterOperation::Undrain { node }).await.map_err(|error| {
        let text = format!(
            "the maintenance has ended, but {}; then run \"holdfast cluster undrain {node}\"",
            error.message
        );
        ApiError::new(error.code, text)
    })
}

/// Replaces the problems that a maintenance is expected to cause with one that says so.
pub(super) fn mark(nodes: &[NodeStatus], has_quorum: bool, conditions: &mut Vec<Condition>) {
    use ConditionCode::{Maintenance, MemberNoRoute, MemberNoUdp, MemberUnhealthy, MemberUnresponsive};
    for node in nodes.iter().filter(|node| node.maintenance) {
        let (id, subject) = (node.id, node.id.to_string());
        let expected = [MemberNoRoute, MemberNoUdp, MemberUnhealthy, MemberUnresponsive];
        conditions.retain(|it| !(has_quorum && it.subject == subject && it.is_any(&expected)));
        let state = match () {
            () if node.state == "silent" => "and is down, so it does not count towards the quorum",
            () if node.groups > 0 => "but owns tunnels until another member can serve them",
            () => "and serves no subscribers",
        };
        let text = format!(
            "node {id} is in maintenance {state}; to end that, run \"holdfast cluster maintenance {id} --end\""
        );
        conditions.push(Maintenance.about(id, text));
    }
}

async fn change(
    shared: &NodeHandles,
    before: &BTreeSet<NodeId>,
    after: &BTreeSet<NodeId>,
) -> Result<(), ApiError> {
    let [before_ids, after_ids] = [before, after].map(|nodes| nodes.iter().map(|node| node.get()).collect());
    propose(shared, SetMaintenance { before: before_ids, after: after_ids }).await?;
    until(|| *shared.table.published().maintenance() == *after).await;
    Ok(())
}

async fn until(holds: impl Fn() -> bool) {
    super::poll_until(Instant::now() + SETTLE_TIMEOUT, POLL_INTERVAL, holds).await;
}
