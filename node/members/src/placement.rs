//! Decides which members can serve, and which tunnel groups move to them. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::liveness::{Health, Service, most_able, without_sick};
use holdfast_cluster::reachability::{Extent, Reachability};
use holdfast_cluster::table::GroupAssignment;
use holdfast_cluster::{NodeId, Replica, replica};

/// Tunnel groups by their new owner.
pub type GroupsByNewOwner = BTreeMap<NodeId, Vec<u32>>;

/// Plans which tunnel groups move to which of `owners`, given the current ownership in `shares`. With `from`,
/// it moves all groups of that node; otherwise it rebalances. With `to`, it returns only the moves to that
/// node.
pub fn plan_moves(
    shares: &GroupAssignment,
    owners: &[NodeId],
    from: Option<NodeId>,
    to: Option<NodeId>,
) -> GroupsByNewOwner {
    let planned = match from {
        Some(from) => shares.drain(from, owners),
        None => shares.rebalance(owners),
    };
    let mut moves = GroupsByNewOwner::new();
    for (group, owner) in planned {
        if to.is_none_or(|to| to == owner) {
            moves.entry(owner).or_default().push(group.get().into());
        }
    }
    moves
}

/// The members that may own groups, whether they run or not: the voters, except witnesses.
pub fn serving_voters(group: &replica::Members, witnesses: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let voters = group.voters.iter().copied();
    voters.filter(|node| !witnesses.contains(node)).collect()
}

/// The `nodes` with the highest confirmed level of service, preferring those that are not sick.
pub fn fittest(
    nodes: Vec<NodeId>,
    services: &BTreeMap<NodeId, Service>,
    health: &BTreeMap<NodeId, Health>,
) -> Vec<NodeId> {
    without_sick(most_able(nodes, services), health)
}

/// The members that lead only if no other can, because they are witnesses or sick.
pub fn unwilling_leaders(
    witnesses: &BTreeSet<NodeId>,
    health: &BTreeMap<NodeId, Health>,
) -> BTreeSet<NodeId> {
    let sick = health.keys().filter(|node| health[node].is_sick());
    witnesses.iter().chain(sick).copied().collect()
}

/// Starts a leadership transfer, if possible to a voter that is not `unwilling`. Returns that voter.
pub fn pass_leadership(replica: &mut Replica, unwilling: &BTreeSet<NodeId>) -> Option<NodeId> {
    let preferred = replica.pass_leadership_on(unwilling);
    preferred.or_else(|| replica.pass_leadership_on(&BTreeSet::new()))
}

/// The best confirmed reachability of the LACs and the core among the other members, except witnesses.
pub fn best_reachability(
    reach: &BTreeMap<NodeId, Reachability>,
    me: NodeId,
    witnesses: &BTreeSet<NodeId>,
) -> Option<Extent> {
    let others = reach.iter().filter(|(node, _)| **node != me && !witnesses.contains(node));
    others.map(|(_, reach)| reach.surely()).max()
}

/// Whether another member has, or has had, a route to the core.
pub fn others_reach_core(reach: &BTreeMap<NodeId, Reachability>, me: NodeId) -> bool {
    reach.iter().any(|(node, reach)| *node != me && reach.core.is_known())
}

/// Checks that a quorum is up without `node`. The error has the numbers of live and of all remaining voters.
pub fn check_removal(
    voters: &[NodeId],
    node: NodeId,
    is_alive: impl Fn(NodeId) -> bool,
) -> Result<(), (usize, usize)> {
    let remaining = || voters.iter().filter(|voter| **voter != node);
    let alive = remaining().filter(|voter| is_alive(**voter)).count();
    let all = remaining().count();
    (alive * 2 > all).ok_or((alive, all))
}
