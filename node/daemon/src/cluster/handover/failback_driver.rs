//! Automatic failback: a node takes its even share of the tunnel groups (the units in which tunnels change
//! owner) when a new cluster starts. It also does so when it is healthy again after losing its groups by
//! stalling, hanging or being unfit, such as without RADIUS.

use std::sync::Arc;

use holdfast_api::{ApiError, ClusterOperation};
use holdfast_cluster::NodeId;
use holdfast_cluster::liveness::Health;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::tasks::Task;
use holdfast_io::{ThreadProgressRegistry, clock};
use holdfast_members::Members;
use holdfast_members::failback_timing::{NodeState, RebalanceScope, TunnelGroupReclaimer};
use holdfast_protocol::Group;

use crate::cluster::drain_and_rebalance::{move_first_share, move_groups};

/// Takes this node's initial share of the groups, and takes it back after each recovery. Spawn it as a task.
pub(crate) async fn run(shared: Arc<NodeHandles>, progress: Arc<ThreadProgressRegistry>) {
    let Some(members) = &shared.members else { return };
    // Only a founding member takes its first share here. With `[cluster] automatic`, `rolling_restart` does
    // that, and with `join`, the node waits for the operator.
    let is_founder = shared.table.published().incarnation() == 1
        && matches!(&shared.config.load().cluster, Some(cluster) if !cluster.join && !cluster.automatic);
    let mut reclaim = TunnelGroupReclaimer::monitor(clock::since_boot(), is_founder);
    // The state outlives a restart, or else a drained founder would take its first share again.
    let task = Task::essential("failback");
    while task.must_restart(reclaim_share(&shared, members, &mut reclaim, &progress)).await {}
}

async fn reclaim_share(
    shared: &NodeHandles,
    members: &Members,
    reclaim: &mut TunnelGroupReclaimer,
    progress: &ThreadProgressRegistry,
) {
    while let Some(among) = next_request(shared, members, reclaim, Some(progress)).await {
        let moved = move_share(shared, members, among).await;
        if !reclaim.handle_result(clock::since_boot(), moved.as_ref().ok().copied()) {
            continue;
        }
        match (among, moved) {
            (RebalanceScope::AllMembers, Ok(groups)) => {
                tracing::info!(groups, "this node has taken over its share of the tunnel groups")
            }
            (RebalanceScope::FitMembers, Ok(groups)) => tracing::info!(
                groups,
                "this node has recovered and has taken its share of the tunnel groups back"
            ),
            (RebalanceScope::AllMembers, Err(error)) => {
                tracing::debug!("this node cannot take its share yet: {error}")
            }
            (RebalanceScope::FitMembers, Err(error)) => {
                tracing::debug!("this node cannot take its tunnel groups back yet: {error}")
            }
        }
    }
}

/// Drives `reclaim` until it asks for groups or ends. Only [`TunnelGroupReclaimer::monitor`] needs the health
/// of the threads.
pub(crate) async fn next_request(
    shared: &NodeHandles,
    members: &Members,
    reclaim: &mut TunnelGroupReclaimer,
    progress: Option<&ThreadProgressRegistry>,
) -> Option<RebalanceScope> {
    let published = shared.table.published();
    loop {
        tokio::time::sleep(reclaim.poll_timeout()?.saturating_sub(clock::since_boot())).await;
        if reclaim.handle_drain(clock::since_boot(), || members.take_drained()) {
            members.fitness().handle_drain();
        }
        let node = NodeState {
            owns_groups: published.own_groups().next().is_some(),
            health: progress.map_or(Health::Well, |progress| progress.condition().health),
            is_unfit: members.is_unfit(published.me()),
            is_held_down: published.is_in_maintenance(published.me()) || members.fitness().is_held_down(),
            is_resetting_links: members.is_resetting_links(),
            has_unowned_groups: Group::all().any(|group| published.owner(group) == NodeId::NONE),
        };
        // While the node replays its log, the table can show groups that it owned before a drain.
        if published.caught_up() {
            members.share_claim().observe(node.owns_groups);
        }
        if let Some(among) = reclaim.handle_timeout(clock::since_boot(), node) {
            return Some(among);
        }
    }
}

/// Moves this node's share to it, and returns the number of groups that have moved.
pub(crate) async fn move_share(
    shared: &NodeHandles,
    members: &Members,
    among: RebalanceScope,
) -> Result<u32, ApiError> {
    let node = shared.table.published().me();
    match among {
        RebalanceScope::AllMembers => move_first_share(shared, members).await,
        RebalanceScope::FitMembers => move_groups(shared, members, ClusterOperation::Undrain { node }).await,
    }
}
