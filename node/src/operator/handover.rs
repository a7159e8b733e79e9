//! Planned handover of tunnel groups to other nodes: for `drain`, `undrain`, `rebalance` and `remove`, and when one
//! node of a cluster shuts down.
//!
//! The current owner performs the handover. It delays new calls, lets PPP negotiations finish, and commits the next
//! owner to the table ([`crate::lns::handover`] decides when). The node that received the command asks the owner and
//! watches the table, and moves the groups itself if the owner is dead or too slow.

pub mod comeback;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::commands::Move;
use holdfast_protocol::Group;
use tokio::time::{Instant, sleep};

use super::cluster_orders::{propose, shares};
use super::membership;
use crate::actors::context::Shared;
use crate::api::{ApiError, ClusterOrder, ClusterStatus, ErrorCode};
use crate::io::clock;
use crate::lns::handover::{FINISH, Handover, LEAVE, Phase};
use crate::members::Members;
use crate::members::handover::{HandOver, Notice};
use crate::metrics::Counter;
use crate::peers::Frame;
use crate::table::ReplyTo;

const LOG_TARGET: &str = "holdfast::operator::handover";

/// How often it is looked who may go, and who is gone.
const LOOK: Duration = Duration::from_millis(10);

/// A move that is not decided by then is proposed again: it may have been lost with a leader.
const AGAIN: Duration = Duration::from_millis(500);

/// How much longer than the owner may take its answer is waited for.
const ANSWER: Duration = Duration::from_secs(1);

/// How long a drained leader may take to pass the lead on.
const LEAD: Duration = Duration::from_secs(2);

/// Until the word of other nodes that are being stopped at the same moment is here: none of them must be given anything.
const OTHERS_HEARD: Duration = Duration::from_millis(50);

/// Until what the shards hold for the next owners is on its way.
const LAST_RELAYS: Duration = Duration::from_millis(50);

/// Groups, each with the node that is to have it; none: any.
type Wanted = BTreeMap<Group, NodeId>;

/// Hands over what other members order, as long as the node runs. To be spawned.
pub async fn serve(shared: Arc<Shared>) {
    let orders = shared.members.as_ref().and_then(|members| members.hand_overs());
    let Some(mut orders) = orders else { return };
    while let Some(HandOver { groups, to, lead }) = orders.recv().await {
        let shared = shared.clone();
        tokio::spawn(async move {
            hand_over(&shared, groups.into_iter().map(|group| (group, to)).collect()).await;
            if lead {
                pass_lead_on(&shared).await;
            }
        });
    }
}

/// Has these groups, by their new owners, change hands, whoever owns them, and waits for it. Gives how many did. The node
/// `drained` is to lead no longer, either; what `must_have` was to get and another one got goes to it after all: not all members may know yet that it
/// serves.
pub async fn give(
    shared: &Shared,
    members: &Members,
    moves: BTreeMap<NodeId, Vec<u32>>,
    drained: Option<NodeId>,
    must_have: Option<NodeId>,
) -> Result<u32, ApiError> {
    let published = shared.table.published();
    let mut here = Wanted::new();
    let mut elsewhere: BTreeMap<(NodeId, NodeId), Vec<Group>> = BTreeMap::new();
    let mut left: Vec<(Group, NodeId, NodeId)> = Vec::new();
    for (to, groups) in moves {
        for group in groups.into_iter().filter_map(Group::from_record) {
            let from = published.owner(group);
            left.push((group, from, to));
            if from == published.me() {
                here.insert(group, to);
            } else {
                elsewhere.entry((from, to)).or_default().push(group);
            }
        }
    }
    let count = left.len() as u32;
    let mut at_once = Vec::new();
    for ((from, to), groups) in elsewhere {
        let order = HandOver {
            groups: groups.clone(),
            to,
            lead: false,
        };
        let order = Frame::Order(Notice::HandOver(order).encode());
        if !members.is_alive(from) || !members.peers().send(from, order) {
            at_once.extend(groups.into_iter().map(|group| (group, from, to)));
        }
    }
    move_now(shared, members, at_once).await?;
    hand_over(shared, here).await;
    let until = Instant::now() + FINISH + LEAVE + ANSWER;
    let is_left = |(group, from, to): &(Group, NodeId, NodeId)| {
        let owner = published.owner(*group);
        owner == *from || (must_have == Some(*to) && owner != *to)
    };
    left.retain(is_left);
    while !left.is_empty() && Instant::now() < until {
        sleep(LOOK).await;
        left.retain(is_left);
    }
    if !left.is_empty() {
        tracing::warn!(
            target: LOG_TARGET,
            groups = left.len(),
            "the owner did not hand over these tunnel groups in time; reassigning them without a handover"
        );
        move_now(shared, members, left).await?;
    }
    if let Some(drained) = drained {
        members.tell_drained(drained, published.me());
        take_lead_from(shared, members, drained).await;
    }
    Ok(count)
}

/// What is to be said of a drained node that owns something all the same: another order, or a node that died, gave it that.
pub fn given_again(status: &ClusterStatus, order: ClusterOrder) -> Option<String> {
    let ClusterOrder::Drain { node } = order else {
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

/// Without the owner, as when it is dead.
async fn move_now(
    shared: &Shared,
    members: &Members,
    moves: Vec<(Group, NodeId, NodeId)>,
) -> Result<(), ApiError> {
    let mut by_owner: BTreeMap<NodeId, Vec<u32>> = BTreeMap::new();
    for (group, _, to) in moves {
        by_owner.entry(to).or_default().push(u32::from(group.get()));
    }
    for (to, groups) in by_owner {
        if !members.can_own(to) {
            let text = format!(
                "node {to}, which was chosen to take over tunnel groups, is stopping or unresponsive; run \
                 the command again"
            );
            return Err(ApiError::new(ErrorCode::Unavailable, text));
        }
        propose(shared, Move { groups, to: to.get() }).await?;
    }
    Ok(())
}

/// Has another node lead than a drained one.
async fn take_lead_from(shared: &Shared, members: &Members, drained: NodeId) {
    let leads = || shared.table.published().status().leader_id == drained;
    if !leads() {
        return;
    }
    if drained == shared.table.published().me() {
        return pass_lead_on(shared).await;
    }
    let order = HandOver {
        lead: true,
        ..HandOver::default()
    };
    members
        .peers()
        .send(drained, Frame::Order(Notice::HandOver(order).encode()));
    let until = Instant::now() + LEAD;
    while leads() && Instant::now() < until {
        sleep(LOOK).await;
    }
}

async fn pass_lead_on(shared: &Shared) {
    if let Some(leader) = membership::hand_over(shared).await {
        tracing::info!(target: LOG_TARGET, leader = leader.get(), "transferred the leadership");
    }
}

/// A node that is being stopped gives away all that it owns, if there is anybody to take it.
pub async fn leave(shared: &Shared, members: &Members) {
    if !members.could_take_over() {
        return;
    }
    let published = shared.table.published();
    let until = Instant::now() + OTHERS_HEARD + FINISH + LEAVE;
    sleep(OTHERS_HEARD).await;
    // Others that are being stopped may give us theirs meanwhile; one that is silent at the moment may answer again.
    while published.own_groups().next().is_some() && members.could_take_over() && Instant::now() < until {
        hand_over(
            shared,
            shares(shared).drain(published.me(), &successors(shared, members)),
        )
        .await;
        sleep(LOOK).await;
    }
    sleep(LAST_RELAYS).await;
}

/// A leader of the previous release does not know that this node is unfit, so the node hands its groups over itself.
/// To be spawned.
pub async fn leave_while_unfit(shared: Arc<Shared>) {
    let Some(members) = &shared.members else { return };
    let published = shared.table.published();
    loop {
        sleep(AGAIN).await;
        if members.is_unfit(published.me())
            && members
                .agreements()
                .is_before_fitness(published.status().leader_id)
        {
            leave(&shared, members).await;
        }
    }
}

/// Hands over those of the groups that this node owns and that nobody hands over already. Returns when they are gone, or if
/// that is in vain.
async fn hand_over(shared: &Shared, wanted: Wanted) {
    let Some(members) = &shared.members else { return };
    let claims = Claims::new(shared, wanted.keys().copied());
    if claims.groups.is_empty() {
        return;
    }
    let published = shared.table.published();
    let is_here = |group| published.owner(group) == published.me();
    let is_under_way = |group| shared.engine.gate.departures.has_under_way(group);
    let mut handover = Handover::new(clock::since_boot(), claims.groups.iter().copied());
    let mut proposed = Duration::ZERO;
    let mut due: Vec<Group> = Vec::new();
    loop {
        let now = clock::since_boot();
        let newly = handover.handle_look(now, is_here, is_under_way);
        claims.set_phases(handover.phases(now));
        note_cut(shared, newly.iter().filter(|group| is_under_way(**group)).count());
        if handover.is_done() || handover.is_in_vain(now) {
            break;
        }
        // Those of the last look: what was proposed for them before they began to leave has been judged meanwhile.
        if now.saturating_sub(proposed) >= AGAIN {
            proposed = now;
            due = handover
                .leaving()
                .filter(|group| !newly.contains(group))
                .collect();
        }
        if !propose_moves(shared, members, &wanted, due) {
            break;
        }
        due = newly;
        sleep(LOOK).await;
    }
    let kept = claims.groups.iter().filter(|group| is_here(**group)).count();
    note_end(shared, claims.groups.len() - kept, kept);
}

/// `false` if there is nobody who could take a group.
fn propose_moves(shared: &Shared, members: &Members, wanted: &Wanted, groups: Vec<Group>) -> bool {
    let mut moves: BTreeMap<NodeId, Vec<u32>> = BTreeMap::new();
    let able = successors(shared, members);
    // For groups whose planned owner has become unfit meanwhile.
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
        // Whether it was accepted is seen in the table.
        shared
            .table
            .propose(ReplyTo::Nobody, Move { groups, to: to.get() });
    }
    true
}

/// The other nodes that can take over groups now.
fn successors(shared: &Shared, members: &Members) -> Vec<NodeId> {
    let me = shared.table.published().me();
    let alive = members.alive().into_iter();
    members.fit(
        alive
            .filter(|node| *node != me && members.can_own(*node))
            .collect(),
    )
}

fn note_cut(shared: &Shared, groups: usize) {
    for _ in 0..groups {
        shared.metrics.count(Counter::GroupsCut);
    }
}

fn note_end(shared: &Shared, gone: usize, kept: usize) {
    for _ in 0..gone {
        shared.metrics.count(Counter::GroupsHandedOver);
    }
    for _ in 0..kept {
        shared.metrics.count(Counter::GroupsKept);
    }
    match kept {
        0 => tracing::info!(target: LOG_TARGET, groups = gone, "tunnel groups handed over"),
        _ => tracing::warn!(
            target: LOG_TARGET,
            groups = gone,
            kept,
            "handover incomplete: this node keeps the tunnel groups that no other node took over"
        ),
    }
}

/// Groups that one task hands over; dropped, they stay, or are another's.
struct Claims<'a> {
    shared: &'a Shared,
    groups: Vec<Group>,
}

impl<'a> Claims<'a> {
    fn new(shared: &'a Shared, groups: impl Iterator<Item = Group>) -> Self {
        let published = shared.table.published();
        let is_here = |group: &Group| published.owner(*group) == published.me();
        let groups = groups.filter(|group| is_here(group) && shared.engine.gate.departures.claim(*group));
        Self {
            groups: groups.collect(),
            shared,
        }
    }

    fn set_phases(&self, phases: impl Iterator<Item = (Group, Phase)>) {
        for (group, phase) in phases {
            self.shared.engine.gate.departures.set_phase(group, phase);
        }
    }
}

impl Drop for Claims<'_> {
    fn drop(&mut self) {
        for group in &self.groups {
            self.shared.engine.gate.departures.release(*group);
        }
    }
}
