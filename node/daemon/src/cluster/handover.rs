//! Planned handover of tunnel groups to other nodes: for `drain`, `undrain`, `rebalance` and `remove`, and when one
//! node of a cluster shuts down.
//!
//! The current owner performs the handover. It delays new calls, lets PPP negotiations finish, and commits the next
//! owner to the table ([`holdfast_lns::handover_timing`] decides when). The node that received the command asks
//! the owner and watches the table, and moves the groups itself if the owner is dead or too slow.

pub(crate) mod failback_driver;
mod when_stopping;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiError, ClusterOperation, ClusterStatus};
use holdfast_cluster::NodeId;
use holdfast_cluster::commands::Move;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_lns::handover_timing::{FINISH_TIMEOUT, HandoverPhase, HandoverProgress, TRANSFER_TIMEOUT};
use holdfast_members::Members;
use holdfast_members::failback_timing::RebalanceScope;
use holdfast_members::peers::Frame;
use holdfast_members::pending_handovers::{HandoverMessage, HandoverRequest};
use holdfast_members::placement::{GroupsByNewOwner, plan_moves};
use holdfast_protocol::Group;
use holdfast_table::ProposalReplyTarget;
use holdfast_telemetry::metrics::Counter;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep};

use super::drain_and_rebalance::{propose, shares};
use super::{add_and_remove, poll_until};
pub use when_stopping::hand_over_all_groups;

const TASK: Task = Task::essential("handovers");

/// How often to check which groups are ready to move, and which have moved.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A move that is not committed within this time is proposed again, because a change of leader may have lost
/// it.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for the owner beyond its own time limit for the handover.
const OWNER_TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// How long a drained leader may take to transfer the leadership.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The planned new owner of each group. `NodeId::NONE` means any node.
type PlannedOwners = BTreeMap<Group, NodeId>;

/// Performs the handovers that other members request, for as long as the node runs. Spawn it as a task.
pub async fn serve(shared: Arc<NodeHandles>) {
    let requests = shared.members.as_ref().and_then(|members| members.hand_overs());
    let Some(mut requests) = requests else { return };
    while TASK.must_restart(serve_requests(&shared, &mut requests)).await {}
}

async fn serve_requests(shared: &Arc<NodeHandles>, requests: &mut Receiver<HandoverRequest>) {
    while let Some(HandoverRequest { groups, to, lead }) = requests.recv().await {
        let shared = shared.clone();
        tokio::spawn(TASK.catch_async(async move {
            hand_over(&shared, groups.into_iter().map(|group| (group, to)).collect()).await;
            if lead {
                transfer_own_leadership(&shared).await;
            }
        }));
    }
}

/// The even share of one node.
pub(crate) struct Share {
    pub(crate) node: NodeId,
    pub(crate) among: RebalanceScope,
}

impl Share {
    /// The moves that complete the share now.
    pub(crate) fn missing(&self, shared: &NodeHandles, members: &Members) -> GroupsByNewOwner {
        let owners = match self.among {
            RebalanceScope::AllMembers => members.serving_voters(),
            RebalanceScope::FitMembers => members.eligible_owners(None),
        };
        plan_moves(&shares(shared), &owners, None, Some(self.node))
    }
}

/// Moves groups from their current owners to the new owners in `moves`, waits for completion, and returns the
/// number of groups.
///
/// The node `drained` also gives up the leadership. The share `must_have` is completed even if the owners choose
/// other nodes, because they may not have learned yet that its node is serving.
pub(crate) async fn transfer_groups(
    shared: &NodeHandles,
    members: &Members,
    moves: GroupsByNewOwner,
    drained: Option<NodeId>,
    must_have: Option<Share>,
) -> Result<u32, ApiError> {
    let published = shared.table.published();
    let mut here = PlannedOwners::new();
    let mut remote: BTreeMap<(NodeId, NodeId), Vec<Group>> = BTreeMap::new();
    let mut left = with_owners(shared, moves);
    for &(group, from, to) in &left {
        if from == published.me() {
            here.insert(group, to);
        } else {
            remote.entry((from, to)).or_default().push(group);
        }
    }
    let count = left.len() as u32;
    let mut at_once = Vec::new();
    for ((from, to), groups) in remote {
        let request = HandoverRequest { groups: groups.clone(), to, lead: false };
        let frame = Frame::Message(HandoverMessage::HandOver(request).encode());
        if !members.is_alive(from) || !members.peers().send(from, frame) {
            at_once.extend(groups.into_iter().map(|group| (group, from, to)));
        }
    }
    move_without_handover(shared, members, at_once).await?;
    hand_over(shared, here).await;
    let until = Instant::now() + FINISH_TIMEOUT + TRANSFER_TIMEOUT + OWNER_TIMEOUT_MARGIN;
    let is_left = |(group, from, to): &(Group, NodeId, NodeId)| {
        let owner = published.owner(*group);
        owner == *from || (must_have.is_some() && owner != *to)
    };
    left.retain(is_left);
    while !left.is_empty() && Instant::now() < until {
        sleep(POLL_INTERVAL).await;
        left.retain(is_left);
    }
    // The groups that went to a third node may be all that it has.
    if let Some(share) = must_have.filter(|_| !left.is_empty()) {
        left = with_owners(shared, share.missing(shared, members));
        if left.is_empty() && !members.eligible_owners(None).contains(&share.node) {
            return Err(stopped_meanwhile(share.node));
        }
    }
    if !left.is_empty() {
        tracing::warn!(
            groups = left.len(),
            "the owner did not hand over these tunnel groups in time; reassigning them without a handover"
        );
        move_without_handover(shared, members, left).await?;
    }
    if let Some(drained) = drained {
        members.tell_drained(drained, published.me());
        transfer_leadership_from(shared, members, drained).await;
    }
    Ok(count)
}

/// Returns each group with its present and its new owner.
fn with_owners(shared: &NodeHandles, moves: GroupsByNewOwner) -> Vec<(Group, NodeId, NodeId)> {
    let each = |(to, groups): (NodeId, Vec<u32>)| {
        let groups = groups.into_iter().filter_map(Group::from_record);
        groups.map(move |group| (group, shared.table.published().owner(group), to))
    };
    moves.into_iter().flat_map(each).collect()
}

/// Returns a warning if a drained node owns groups again, because of another command or a failover.
pub(crate) fn drain_undone_warning(status: &ClusterStatus, operation: ClusterOperation) -> Option<String> {
    let ClusterOperation::Drain { node } = operation else {
        return None;
    };
    let groups = status.nodes.iter().find(|row| row.id == node)?.groups;
    (groups > 0).then(|| {
        format!(
            "node {node} was assigned tunnel groups during the drain and owns {groups}; drain it again when \
             no other cluster operation is in progress"
        )
    })
}

/// Reassigns groups without their owner's cooperation, as in a failover.
async fn move_without_handover(
    shared: &NodeHandles,
    members: &Members,
    moves: Vec<(Group, NodeId, NodeId)>,
) -> Result<(), ApiError> {
    let mut by_owner: BTreeMap<NodeId, Vec<u32>> = BTreeMap::new();
    for (group, _, to) in moves {
        by_owner.entry(to).or_default().push(u32::from(group.get()));
    }
    for (to, groups) in by_owner {
        if !members.can_own(to) {
            return Err(stopped_meanwhile(to));
        }
        propose(shared, Move { groups, to: to.get() }).await?;
    }
    Ok(())
}

fn stopped_meanwhile(node: NodeId) -> ApiError {
    let text = format!(
        "node {node}, which was chosen to take over tunnel groups, is stopping or unresponsive; run the command again"
    );
    ApiError::unavailable(text)
}

/// Makes a drained node transfer the leadership, if it is the leader.
async fn transfer_leadership_from(shared: &NodeHandles, members: &Members, drained: NodeId) {
    if shared.table.published().status().leader_id != drained {
        return;
    }
    if drained == shared.table.published().me() {
        return transfer_own_leadership(shared).await;
    }
    let request = HandoverRequest { lead: true, ..HandoverRequest::default() };
    members.peers().send(drained, Frame::Message(HandoverMessage::HandOver(request).encode()));
    let until = Instant::now() + LEADERSHIP_TRANSFER_TIMEOUT;
    let is_settled = || ![drained, NodeId::NONE].contains(&shared.table.published().status().leader_id);
    poll_until(until, POLL_INTERVAL, is_settled).await;
}

async fn transfer_own_leadership(shared: &NodeHandles) {
    if let Some(leader) = add_and_remove::transfer_leadership(shared).await {
        tracing::info!(leader = leader.get(), "transferred the leadership");
    }
}

/// Hands over the groups in `wanted` that this node owns and that no other task is handing over. Returns when
/// they have moved, or when the handover has failed.
async fn hand_over(shared: &NodeHandles, wanted: PlannedOwners) {
    let Some(members) = &shared.members else { return };
    let claims = GroupHandoverGuard::new(shared, wanted.keys().copied());
    if claims.groups.is_empty() {
        return;
    }
    let published = shared.table.published();
    let is_here = |group| published.owner(group) == published.me();
    let is_busy = |group| shared.engine.gate.departures.has_under_way(group);
    let mut handover = HandoverProgress::new(clock::since_boot(), claims.groups.iter().copied());
    let mut proposed = Duration::ZERO;
    let mut due: Vec<Group> = Vec::new();
    loop {
        let now = clock::since_boot();
        let newly = handover.handle_look(now, is_here, is_busy);
        claims.set_phases(handover.phases(now));
        shared.metrics.add(Counter::GroupsCut, newly.iter().filter(|group| is_busy(**group)).count() as u64);
        if handover.is_done() || handover.is_in_vain(now) {
            break;
        }
        // Move only the groups that became ready in an earlier poll. By now, the table has applied the
        // changes that were proposed for them before they started to leave.
        if now.saturating_sub(proposed) >= RETRY_INTERVAL {
            proposed = now;
            due = handover.leaving().filter(|group| !newly.contains(group)).collect();
        }
        if !propose_moves(shared, members, &wanted, due) {
            break;
        }
        due = newly;
        sleep(POLL_INTERVAL).await;
    }
    let kept = claims.groups.iter().filter(|group| is_here(**group)).count();
    report_handover_result(shared, claims.groups.len() - kept, kept);
}

/// Proposes a new owner for each of `groups`. Returns `false` if no node can take them.
fn propose_moves(
    shared: &NodeHandles,
    members: &Members,
    wanted: &PlannedOwners,
    groups: Vec<Group>,
) -> bool {
    let mut moves: BTreeMap<NodeId, Vec<u32>> = BTreeMap::new();
    let able = successors(shared, members);
    // Fallback owners for groups whose planned owner can no longer take them.
    let instead = LazyCell::new(|| shares(shared).drain(shared.table.published().me(), &able));
    if able.is_empty() {
        return groups.is_empty();
    }
    for group in groups {
        let planned = wanted.get(&group).filter(|node| able.contains(node));
        let Some(&to) = planned.or_else(|| instead.get(&group)) else {
            continue;
        };
        moves.entry(to).or_default().push(u32::from(group.get()));
    }
    for (to, groups) in moves {
        // No reply is needed: the caller sees the result in the table.
        shared.table.propose(ProposalReplyTarget::Nobody, Move { groups, to: to.get() });
    }
    true
}

/// The other nodes that can take over groups now.
fn successors(shared: &NodeHandles, members: &Members) -> Vec<NodeId> {
    members.eligible_owners(Some(shared.table.published().me()))
}

fn report_handover_result(shared: &NodeHandles, moved: usize, kept: usize) {
    shared.metrics.add(Counter::GroupsHandedOver, moved as u64);
    shared.metrics.add(Counter::GroupsKept, kept as u64);
    match kept {
        0 => tracing::info!(groups = moved, "tunnel groups handed over"),
        _ => tracing::warn!(
            groups = moved,
            kept,
            "handover incomplete: this node keeps the tunnel groups that no other node took over"
        ),
    }
}

/// The groups that one task is handing over. Dropping it releases the claims, whether or not the groups have
/// moved.
struct GroupHandoverGuard<'a> {
    shared: &'a NodeHandles,
    groups: Vec<Group>,
}

impl<'a> GroupHandoverGuard<'a> {
    fn new(shared: &'a NodeHandles, groups: impl Iterator<Item = Group>) -> Self {
        let published = shared.table.published();
        let is_here = |group: &Group| published.owner(*group) == published.me();
        let groups = groups.filter(|group| is_here(group) && shared.engine.gate.departures.claim(*group));
        Self { groups: groups.collect(), shared }
    }

    fn set_phases(&self, phases: impl Iterator<Item = (Group, HandoverPhase)>) {
        for (group, phase) in phases {
            self.shared.engine.gate.departures.set_phase(group, phase);
        }
    }
}

impl Drop for GroupHandoverGuard<'_> {
    fn drop(&mut self) {
        for group in &self.groups {
            self.shared.engine.gate.departures.release(*group);
        }
    }
}
