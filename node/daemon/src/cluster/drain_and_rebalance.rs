//! Executes cluster commands. For `holdfast cluster drain`, `undrain` and `rebalance`, it plans which tunnel
//! groups go to which node, and moves them. A group is one of the 256 sets of tunnels that change owner as a
//! unit.

use std::collections::BTreeMap;

use holdfast_api::{ApiError, ClusterOperation, ClusterStatus, Condition, ConditionCode};
use holdfast_cluster::commands::Command;
use holdfast_cluster::liveness::Health;
use holdfast_cluster::table::GroupAssignment;
use holdfast_cluster::{ApplyResult, NodeId};
use holdfast_control::actors::context::NodeHandles;
use holdfast_dataplane::ipsec::Mode;
use holdfast_io::clock;
use holdfast_members::Members;
use holdfast_members::failback_timing::RebalanceScope;
use holdfast_members::fitness::MissingCapability;
use holdfast_members::peers::revocation::Revocation;
use holdfast_members::placement::plan_moves;
use holdfast_protocol::Group;
use holdfast_table::ProposalReplyTarget;
use tokio::sync::oneshot;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::handover::Share;
use super::{frozen_queries, handover, leader_commands, maintenance, poll_until, rolling_restart, status};
use crate::backend::ProcessState;
use crate::commands::shutdown;
use crate::recovery::promotion::PromotionCandidate;

/// How long to wait for the table to accept or reject a move.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a rebalance waits for a running member that cannot own groups yet.
const ELIGIBILITY_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time for the members to agree on who is eligible, before a rebalance moves groups again.
const ROUND_PAUSE: Duration = Duration::from_secs(3);

/// Executes a cluster command, and returns the resulting cluster status.
pub(crate) async fn execute(
    shared: &NodeHandles,
    process: &ProcessState,
    operation: ClusterOperation,
) -> Result<ClusterStatus, ApiError> {
    let Some(members) = &shared.members else {
        return Err(ApiError::not_found(
            "this is a standalone node: its configuration has no [cluster] section",
        ));
    };
    if !matches!(operation, ClusterOperation::Show | ClusterOperation::TakeTurn { .. }) {
        frozen_queries::refuse_if_frozen(shared)?;
    }
    let mut warnings = Vec::new();
    let groups_moved = match operation {
        ClusterOperation::Show => 0,
        ClusterOperation::Promote { force } => {
            let (config, table) = (&shared.config.load_full(), &shared.table);
            return PromotionCandidate { config, members, table }.promote(force).await;
        }
        ClusterOperation::TakeTurn { .. } => {
            // Taking the lock writes a file. On a stalled disk, the client would time out and systemd send SIGTERM.
            if process.pulses.condition().health == Health::Hung
                && shared.table.published().frozen().is_none()
            {
                shutdown::check(shared)?;
            }
            // The first check leaves the lock to a member that needs another restart. The second one covers a member
            // that has returned in between.
            let check_others = || super::first_announcement::check_others(process.finalization.members());
            check_others().await?;
            rolling_restart::acquire_lock(shared, members).await?;
            check_others().await.map(|()| 0)?
        }
        ClusterOperation::Rebalance => rebalance(shared, members, &mut warnings).await?,
        ClusterOperation::BeginMaintenance { node } => maintenance::begin(shared, members, node).await?,
        ClusterOperation::EndMaintenance { node } => maintenance::end(shared, members, node).await?,
        ClusterOperation::Undrain { node } if shared.table.published().is_in_maintenance(node) => {
            let text = MissingCapability::Maintenance.text(format_args!("node {node}"));
            return Err(ApiError::unavailable(text));
        }
        ClusterOperation::Drain { .. } | ClusterOperation::Undrain { .. } => {
            move_groups(shared, members, operation).await?
        }
        ClusterOperation::Add { .. } | ClusterOperation::Remove { .. } => {
            leader_commands::execute_on_leader(shared, members, operation).await?
        }
    };
    let mut status = status::show(shared, members, process).await?;
    status.groups_moved = groups_moved;
    warnings.extend(
        handover::drain_undone_warning(&status, operation).map(|text| ConditionCode::DrainUndone.with(&text)),
    );
    for warning in warnings {
        status.warnings.push(warning.text.clone());
        status.conditions.push(Condition { since_unix_s: clock::unix().as_secs(), ..warning });
    }
    Ok(status)
}

/// Gives each running member its share, and adds a warning for each that cannot take it. A member that has just joined
/// or paused is ineligible for a moment, here or on an owner, so one round of moves may leave it out.
async fn rebalance(
    shared: &NodeHandles,
    members: &Members,
    warnings: &mut Vec<Condition>,
) -> Result<u32, ApiError> {
    let owners = || Group::all().map(|group| shared.table.published().owner(group));
    let (until, before) = (Instant::now() + ELIGIBILITY_TIMEOUT, Vec::from_iter(owners()));
    loop {
        // Moves without a member would take away the groups that it has.
        poll_until(until, POLL_INTERVAL, || ineligible_members(shared, members).is_empty()).await;
        move_groups(shared, members, ClusterOperation::Rebalance).await?;
        let short = plan(shared, members, ClusterOperation::Rebalance)?.into_keys();
        *warnings = ineligible_members(shared, members);
        warnings.extend(
            short.map(|node| left_out(node, "the owners have chosen other nodes; run the command again")),
        );
        if warnings.is_empty() || Instant::now() >= until {
            return Ok(owners().zip(before).filter(|(now, before)| now != before).count() as u32);
        }
        sleep(ROUND_PAUSE).await;
    }
}

fn left_out(node: NodeId, cause: &str) -> Condition {
    ConditionCode::RebalanceIncomplete.about(node, format!("node {node} has not got its share: {cause}"))
}

/// Returns a warning for each running voter that should own groups, but cannot now.
fn ineligible_members(shared: &NodeHandles, members: &Members) -> Vec<Condition> {
    let (me, connected) = (shared.table.published().me(), members.peers().connected());
    let running = members.serving_voters().into_iter().filter(|node| *node == me || connected.contains(node));
    running
        .filter(|node| !shared.table.published().is_in_maintenance(*node))
        .filter_map(|node| Some(left_out(node, &eligible_owners(members, None, Some(node)).err()?.message)))
        .collect()
}

/// Revokes a certificate on all members.
pub(crate) async fn revoke(
    shared: &NodeHandles,
    process: &ProcessState,
    certificate: &str,
    node: NodeId,
) -> Result<ClusterStatus, ApiError> {
    let certificate = certificate.parse().map_err(ApiError::bad_request)?;
    let revocation = Revocation { certificate, node, since: clock::unix().as_secs() };
    if let Some(members) = &shared.members {
        let revoked = members.peers().revoke(revocation);
        revoked.map_err(|error| ApiError::unavailable(error.to_string()))?;
    }
    execute(shared, process, ClusterOperation::Show).await
}

/// Moves tunnel groups as the command requires. Returns the number of groups moved.
pub(crate) async fn move_groups(
    shared: &NodeHandles,
    members: &Members,
    operation: ClusterOperation,
) -> Result<u32, ApiError> {
    let moves = plan(shared, members, operation)?;
    let drained = match operation {
        ClusterOperation::Drain { node } => Some(node),
        _ => None,
    };
    let must_have = match operation {
        ClusterOperation::Undrain { node } => Some(Share { node, among: RebalanceScope::FitMembers }),
        _ => None,
    };
    handover::transfer_groups(shared, members, moves, drained, must_have).await
}

/// Gives a node that runs for the first time its full share of the groups, and returns how many have moved.
/// The plan includes all serving members, running or not, because nodes that start together disagree about
/// which are running and would take each other's groups.
pub(crate) async fn move_first_share(shared: &NodeHandles, members: &Members) -> Result<u32, ApiError> {
    let node = shared.table.published().me();
    let is_voter = members.group().voters.contains(&node);
    let share = Share { node, among: RebalanceScope::AllMembers };
    let moves = share.missing(shared, members);
    match (is_voter, moves.is_empty()) {
        (false, _) => Err(ApiError::unavailable("this node is not a voter yet")),
        (true, true) => Ok(0),
        (true, false) => {
            eligible_owners(members, None, Some(node))?;
            handover::transfer_groups(shared, members, moves, None, Some(share)).await
        }
    }
}

/// Returns the groups to move, keyed by their new owner.
fn plan(
    shared: &NodeHandles,
    members: &Members,
    operation: ClusterOperation,
) -> Result<BTreeMap<NodeId, Vec<u32>>, ApiError> {
    let (from, to) = match operation {
        ClusterOperation::Drain { node } | ClusterOperation::Remove { node } => {
            (Some(require_member(shared, members, node)?), None)
        }
        ClusterOperation::Undrain { node } => (None, Some(require_member(shared, members, node)?)),
        ClusterOperation::Rebalance => (None, None),
        ClusterOperation::Show
        | ClusterOperation::Add { .. }
        | ClusterOperation::BeginMaintenance { .. }
        | ClusterOperation::EndMaintenance { .. }
        | ClusterOperation::Promote { .. }
        | ClusterOperation::TakeTurn { .. } => {
            return Ok(BTreeMap::new());
        }
    };
    let owners = eligible_owners(members, from, to)?;
    Ok(plan_moves(&shares(shared), &owners, from, to))
}

/// Returns the nodes that can take groups from `from`. The error explains why there is none, or why `to` is
/// not among them.
fn eligible_owners(
    members: &Members,
    from: Option<NodeId>,
    to: Option<NodeId>,
) -> Result<Vec<NodeId>, ApiError> {
    if let Some(to) = to.filter(|to| !members.can_own(*to)) {
        let text = format!(
            "node {to} cannot own tunnel groups: it is a witness, is not a voter, is stopping or is \
             unresponsive"
        );
        return Err(ApiError::unavailable(text));
    }
    let owners = members.eligible_owners(from);
    if let Some(to) = to.filter(|to| members.is_full(*to) && !owners.contains(to)) {
        let text = format!("the disk of node {to} is full; free some space on that node first");
        return Err(ApiError::unavailable(text));
    }
    if let Some(to) = to.filter(|to| members.health(*to).is_sick() && !owners.contains(to)) {
        let text = format!("node {to} is stalling; see \"holdfast cluster status\"");
        return Err(ApiError::unavailable(text));
    }
    if let Some(to) = to.filter(|to| members.is_unfit(*to) && !owners.contains(to))
        && let Some(missing) = members.lacks(to).first()
    {
        return Err(ApiError::unavailable(missing.text(format_args!("node {to}"))));
    }
    if let Some(to) = to.filter(|to| !owners.contains(to)) {
        let text = match (members.reachability(to).lacs.is_sure(), members.reachability(to).core.is_sure()) {
            (false, _) => "the LACs",
            (true, _) => "the core",
        };
        let text = format!(
            "node {to} has no route to {text}, or the route returned only seconds ago, while other nodes \
             have routes to both the LACs and the core; see \"holdfast cluster status\""
        );
        return Err(ApiError::unavailable(text));
    }
    if owners.is_empty() {
        let text = "no other node is available to take over the tunnel groups";
        return Err(ApiError::unavailable(text));
    }
    Ok(owners)
}

/// Returns this node's view of the groups and their owners.
pub(crate) fn shares(shared: &NodeHandles) -> GroupAssignment {
    let tied = shared.directory.ipsec_tunnels(Mode::Transport).into_iter();
    GroupAssignment::new(
        |group| shared.table.published().owner(group),
        tied.map(|(tunnel, _)| tunnel.group()),
    )
}

pub(super) fn require_member(
    shared: &NodeHandles,
    members: &Members,
    node: NodeId,
) -> Result<NodeId, ApiError> {
    let config = shared.config.load();
    let is_member = config.has_member(node) || members.group().contains(node);
    is_member.then_some(node).ok_or_else(|| ApiError::not_found(format!("no [[member]] has the ID {node}")))
}

/// Proposes a command to the table, and waits for the result.
pub(crate) async fn propose(shared: &NodeHandles, command: impl Into<Command>) -> Result<(), ApiError> {
    let (waiter, result) = oneshot::channel();
    shared.table.propose(ProposalReplyTarget::Waiter(waiter), command);
    match timeout(MOVE_TIMEOUT, result).await {
        Ok(Ok(ApplyResult::Accepted { .. })) => Ok(()),
        Ok(Ok(ApplyResult::Refused(refusal))) => Err(ApiError::unavailable(refusal.to_string())),
        Ok(Err(_)) | Err(_) => Err(ApiError::unavailable(
            "the change was not committed in time, but may still take effect: the cluster has no quorum, or the \
             leader has just changed; try again",
        )),
    }
}
