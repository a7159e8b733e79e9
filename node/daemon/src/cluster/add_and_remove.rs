//! `holdfast cluster add` and `remove`: the leader changes the Raft membership, one node at a time.
//!
//! A new node receives the whole table before it becomes a voter, so that no commit waits for it. A node hands over all
//! its tunnel groups before it is removed. An interrupted command can be repeated, and resumes where it stopped.

use std::time::Duration;

use holdfast_api::{ApiError, ClusterOperation, ErrorCode};
use holdfast_cluster::reachability::Extent;
use holdfast_cluster::replica::{self, MemberChange, MembersError};
use holdfast_cluster::{NodeId, Replica};
use holdfast_control::actors::context::NodeHandles;
use holdfast_members::Members;
use holdfast_members::leader_messages::LeaderCommandOutcome;
use holdfast_members::placement::{check_removal, pass_leadership};
use holdfast_table::TableHandle;
use tokio::time::{Instant, sleep};

use super::drain_and_rebalance::move_groups;
use super::poll_until;
use crate::backend::table_not_responding;

/// The time limit for one membership change, even if the client would wait longer.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// How long to wait for a new member to confirm that it reaches the LACs and the core.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(3);

/// How often to check whether a change has taken effect.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a node waits for another node to take over the leadership.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Adds a member, first as a learner and then as a voter. Makes no more changes after `given_up`, the
/// client's deadline.
pub async fn add(
    shared: &NodeHandles,
    members: &Members,
    node: NodeId,
    given_up: Instant,
) -> Result<(), ApiError> {
    let until = given_up.min(Instant::now() + CHANGE_TIMEOUT);
    if members.group().voters.contains(&node) {
        wait_for_voters(shared, members, until).await?;
        return Err(ApiError::new(ErrorCode::NotAllowed, format!("node {node} is already a member")));
    }
    check_can_join(shared, members, node)?;
    check_table_version(shared, members, node).await?;
    change(shared, members, MemberChange::Learner(node), until, |group| group.contains(node)).await?;
    while !has_caught_up(&shared.table, node).await {
        if Instant::now() > until {
            let text = format!(
                "node {node} is still receiving the session table and is not a voter yet; check \"holdfast \
                 cluster status\" and run the command again"
            );
            return Err(ApiError::unavailable(text));
        }
        sleep(POLL_INTERVAL).await;
    }
    change(shared, members, MemberChange::Voter(node), until, |group| group.voters.contains(&node)).await?;
    wait_for_voters(shared, members, until).await?;
    // Wait until the node can own groups, so that a rebalance can follow immediately. If it stays
    // unresponsive or has no routes, `cluster status` shows that.
    poll_until(until, POLL_INTERVAL, || members.is_alive(node)).await;
    let until = until.min(Instant::now() + REACHABILITY_TIMEOUT);
    poll_until(until, POLL_INTERVAL, || members.reachability(node).surely() == Extent::Whole).await;
    Ok(())
}

/// Moves a member's groups away, then removes it. To remove this node, it transfers the leadership instead,
/// so that the new leader can do it. `given_up` is the client's deadline, as in [`add`].
pub async fn remove(
    shared: &NodeHandles,
    members: &Members,
    node: NodeId,
    given_up: Instant,
) -> Result<LeaderCommandOutcome, ApiError> {
    let group = members.group();
    if !group.contains(node) {
        wait_for_voters(shared, members, given_up.min(Instant::now() + CHANGE_TIMEOUT)).await?;
        let text = format!("node {node} is not a member");
        return Err(ApiError::not_found(text));
    }
    check_quorum_remains(members, &group, node)?;
    let moved = move_groups(shared, members, ClusterOperation::Remove { node }).await?;
    if node == shared.config.load().node.id {
        return match transfer_leadership(shared).await {
            Some(_) => Ok(LeaderCommandOutcome::HandedOver { groups_moved: moved }),
            None => Err(ApiError::new(
                ErrorCode::NotAllowed,
                "cannot remove the leader: its tunnel groups were handed over, but no other node took over \
                 the leadership; try again",
            )),
        };
    }
    let until = given_up.min(Instant::now() + CHANGE_TIMEOUT);
    change(shared, members, MemberChange::Remove(node), until, |group| !group.contains(node)).await?;
    wait_for_voters(shared, members, until).await?;
    Ok(LeaderCommandOutcome::Done { groups_moved: moved })
}

/// If this node is the leader, transfers the leadership to the voter with the most complete log. Returns the
/// new leader if the transfer succeeded.
pub async fn transfer_leadership(shared: &NodeHandles) -> Option<NodeId> {
    let (table, members) = (&shared.table, shared.members.as_ref());
    let avoid = members.map(|members| members.unwilling_leaders()).unwrap_or_default();
    let until = Instant::now() + LEADERSHIP_TRANSFER_TIMEOUT;
    if !table.published().leads() {
        return None;
    }
    while table.published().leads() {
        if Instant::now() > until || table.published().stopped() {
            tracing::warn!("the leadership transfer timed out; the other members must elect a new leader");
            return None;
        }
        // Retry if no voter took over: a transfer attempt expires after 200 ms.
        let avoid = avoid.clone();
        let result = table.steer(move |replica| pass_leadership(replica, &avoid));
        if result.await.flatten().is_none() {
            tracing::info!("cannot transfer the leadership: no other voter is available");
            return None;
        }
        let attempt = Instant::now() + LEADERSHIP_TRANSFER_TIMEOUT / 4;
        poll_until(attempt, POLL_INTERVAL, || !table.published().leads()).await;
    }
    // This node is a follower now, but may not have learned the new leader's ID yet.
    poll_until(until, POLL_INTERVAL, || table.published().status().leader_id != NodeId::NONE).await;
    Some(table.published().status().leader_id).filter(|leader| *leader != NodeId::NONE)
}

fn check_can_join(shared: &NodeHandles, members: &Members, node: NodeId) -> Result<(), ApiError> {
    let config = shared.config.load();
    if !config.has_member(node) {
        let text = format!(
            "no [[member]] has the ID {node}: add it to the configuration file of every member, run \
             \"holdfast reload\" on each, then run this command again"
        );
        return Err(ApiError::not_found(text));
    }
    if !members.peers().connected().contains(&node) {
        let text = format!("node {node} is unreachable: start it with [cluster] join = true");
        return Err(ApiError::unavailable(text));
    }
    let differences = members.agreements().differences(node);
    match differences.iter().find(|difference| difference.is_grave()) {
        Some(difference) => Err(ApiError::new(ErrorCode::NotAllowed, difference.text(node))),
        None => Ok(()),
    }
}

/// Fails if the node does not support the table's version. That version never decreases, so the node would
/// stop at the first log entry.
async fn check_table_version(shared: &NodeHandles, members: &Members, node: NodeId) -> Result<(), ApiError> {
    let peers = members.peers().status();
    let peer = peers.iter().find(|peer| peer.member.id == node);
    let supported = peer.and_then(|peer| peer.hello.as_ref()).map(|hello| hello.newest_version);
    let needed = shared.table.ask_soon(|table| table.version()).await;
    match (supported, needed) {
        (Some(supported), Some(needed)) if supported < needed => Err(ApiError::new(
            ErrorCode::NotAllowed,
            format!(
                "the cluster uses version {needed} of the session table, but node {node} supports only \
                 versions up to {supported}: upgrade that node to a release that supports version {needed}"
            ),
        )),
        _ => Ok(()),
    }
}

/// Fails unless more than half of the remaining voters are alive. Otherwise nothing could be committed after
/// the removal.
fn check_quorum_remains(members: &Members, group: &replica::Members, node: NodeId) -> Result<(), ApiError> {
    let Err((alive, all)) = check_removal(&group.voters, node, |voter| members.is_alive(voter)) else {
        return Ok(());
    };
    let text = format!(
        "without node {node}, only {alive} of {all} members would be up, which is not a quorum: start the \
         other members first"
    );
    Err(ApiError::new(ErrorCode::NotAllowed, text))
}

/// Proposes a membership change until `done` returns true. Retries while another change is in progress.
async fn change(
    shared: &NodeHandles,
    members: &Members,
    change: MemberChange,
    until: Instant,
    done: impl Fn(&replica::Members) -> bool,
) -> Result<(), ApiError> {
    while !done(&members.group()) {
        if Instant::now() > until {
            let text = "the membership change timed out; check \"holdfast cluster status\" and run the \
                 command again";
            return Err(ApiError::unavailable(text));
        }
        let proposed = shared.table.steer(move |replica| replica.propose_members(&[change])).await;
        match proposed {
            Some(Ok(()) | Err(MembersError::Busy | MembersError::Unchanged)) => sleep(POLL_INTERVAL).await,
            Some(Err(error)) => return Err(ApiError::unavailable(error.to_string())),
            None => return Err(table_not_responding()),
        }
    }
    Ok(())
}

/// Waits until the voters have applied the latest membership change. If the leader failed before that, they could
/// need the vote of a node that the operator has already switched off.
async fn wait_for_voters(shared: &NodeHandles, members: &Members, until: Instant) -> Result<(), ApiError> {
    loop {
        let (applied, alive) = (members.applied(), members.alive());
        let unaware = move |replica: &mut Replica| {
            replica.voters_unaware_of_membership(&applied, |voter| alive.contains(&voter))
        };
        let unaware = shared.table.steer(unaware).await.ok_or_else(table_not_responding)?;
        let Some(voter) = unaware.first() else { return Ok(()) };
        if Instant::now() > until {
            let text = format!(
                "node {voter} has not applied the last membership change yet; keep all nodes running, check \
                 \"holdfast cluster status\" and run the command again"
            );
            return Err(ApiError::unavailable(text));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn has_caught_up(table: &TableHandle, node: NodeId) -> bool {
    let caught_up = move |replica: &mut Replica| replica.has_caught_up(node);
    table.steer(caught_up).await == Some(true)
}
