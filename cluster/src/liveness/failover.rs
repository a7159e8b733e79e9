//! Failover decisions: which nodes lose their tunnel groups, and when the leader proposes or retries the
//! reassignment.
//!
//! An owner that is down loses all its groups in one command, and `apply` distributes them over the live
//! members. The groups do not move back when the owner returns. At most one command per node is pending.
//!
//! A live but degraded owner (see [`Service`]) also loses its groups once its lease has expired, but only if
//! another member is certainly more capable. Otherwise no groups move. A stalling owner loses its groups to a
//! healthy node that is equally capable.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_planted_bugs::{Bug, is_planted};

use super::degraded::{Service, most_able};
use super::stall_detection::{Health, without_sick};
use crate::failure_timeout_and_lease::Timers;
use crate::ids::NodeId;
use crate::limits::{REASSIGN_RETRY_MS, REASSIGN_TIMEOUT_MS, RESTART_GRACE_MS, START_GRACE_MS};
use crate::reachability::Extent;
use crate::table::Ownership;

/// The member states on which the leader may base a failover; see [`super::Liveness::judgement`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// The live members with their reported incarnations (process start counts). It is 0 until the process
    /// has registered in the session table.
    pub alive: BTreeMap<NodeId, u64>,
    /// The service levels of the live members. A member that is not listed is fully capable.
    pub services: BTreeMap<NodeId, Service>,
    /// The members that are down, with their last reported incarnations (0 if none).
    pub down: BTreeMap<NodeId, u64>,
    /// The nodes whose state is not known yet. A node that is neither here nor in `alive` or `down` is not a
    /// member, and can no longer act as an owner.
    pub undecided: BTreeSet<NodeId>,
}

impl Judgement {
    fn guaranteed_service(&self, node: NodeId) -> Extent {
        self.services.get(&node).map_or(Extent::Whole, |service| service.surely)
    }

    fn best_case_service(&self, node: NodeId) -> Extent {
        self.services.get(&node).map_or(Extent::Whole, |service| service.perhaps)
    }
}

/// The inputs of a failover decision besides the [`Judgement`].
#[derive(Clone, Copy, Debug)]
pub(super) struct FailoverContext<'a> {
    /// The members that only vote, and never get tunnel groups.
    pub(super) witnesses: &'a BTreeSet<NodeId>,
    /// A member that is not listed is healthy.
    pub(super) health: &'a BTreeMap<NodeId, Health>,
    pub(super) timers: Timers,
}

/// A reassignment of groups that the leader must propose (`Assign` in commands.proto).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassign {
    /// The owner that loses its groups, or 0 for the unowned groups.
    pub from: NodeId,
    /// The owner's incarnation at the time of the decision. `apply` refuses the command if the table has a
    /// newer one.
    pub incarnation: u64,
    /// The candidates for the groups, sorted by ID. Never empty.
    pub alive: Vec<NodeId>,
    /// The owner is alive, but has a fault such as missing routes, a full disk or stalled threads.
    pub steps_aside: bool,
}

/// The leader's pending failovers in its current term.
#[derive(Debug, Default)]
pub(super) struct FailoverPlanner {
    /// When this leader was first allowed to decide on failovers.
    since: Option<Duration>,
    attempts: BTreeMap<NodeId, FailoverAttempt>,
    /// For each failed owner: its newest incarnation in the table, and when this leader first saw that
    /// incarnation.
    registered: BTreeMap<NodeId, (u64, Duration)>,
    /// The degraded owners that are about to lose their groups, each with the time at which its lease renewal
    /// stopped.
    leaving: BTreeMap<NodeId, Duration>,
}

#[derive(Clone, Copy, Debug)]
struct FailoverAttempt {
    proposed: Duration,
    answered: bool,
}

impl FailoverAttempt {
    fn retry_at(self) -> Duration {
        let wait = if self.answered { REASSIGN_RETRY_MS } else { REASSIGN_TIMEOUT_MS };
        self.proposed + Duration::from_millis(wait)
    }
}

impl FailoverPlanner {
    /// Returns the reassignments to propose now, and marks them as pending.
    pub(super) fn due_reassignments(
        &mut self,
        now: Duration,
        assessment: &Judgement,
        groups: &[Ownership],
        context: FailoverContext<'_>,
    ) -> Vec<Reassign> {
        let since = *self.since.get_or_insert(now);
        let starting = now < since + Duration::from_millis(START_GRACE_MS);
        let (alive, complete) = failover_candidates(assessment, context.witnesses);
        let alive = without_sick(alive, context.health);
        let mut orphaned = owners_not_alive(assessment, groups);
        orphaned.append(&mut self.fence_degraded_owners(now, assessment, groups, &alive, context));
        self.attempts.retain(|from, _| orphaned.contains_key(from));
        self.registered.retain(|from, _| orphaned.contains_key(from));
        if alive.is_empty() {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (from, in_table) in orphaned {
            // At cluster start-up, wait for all members. Otherwise the first one would get every group.
            if from == NodeId::NONE && starting && !complete {
                continue;
            }
            let reported = assessment.down.get(&from).or(assessment.alive.get(&from)).copied();
            let Some(incarnation) = self.incarnation_to_replace(now, from, reported, in_table) else {
                continue;
            };
            if self.attempts.get(&from).is_some_and(|attempt| now < attempt.retry_at()) {
                continue;
            }
            self.attempts.insert(from, FailoverAttempt { proposed: now, answered: false });
            due.push(Reassign {
                from,
                incarnation,
                alive: alive.clone(),
                steps_aside: assessment.alive.contains_key(&from),
            });
        }
        due
    }

    /// Returns whether a degraded owner is about to lose its groups. The leader grants it no lease.
    pub(super) fn is_losing_groups(&self, node: NodeId) -> bool {
        self.leaving.contains_key(&node)
    }

    /// Postpones the time at which the leases of degraded owners count as expired.
    pub(super) fn extend_lease_waits(&mut self, delay: Duration) {
        self.leaving.values_mut().for_each(|since| *since += delay);
    }

    /// Stops lease renewal for degraded owners that have a better replacement. Returns those whose lease has
    /// expired, each with its newest incarnation in the table.
    fn fence_degraded_owners(
        &mut self,
        now: Duration,
        assessment: &Judgement,
        groups: &[Ownership],
        candidates: &[NodeId],
        FailoverContext { health, timers, .. }: FailoverContext<'_>,
    ) -> BTreeMap<NodeId, u64> {
        let best = candidates.iter().map(|node| assessment.guaranteed_service(*node)).max();
        let health = |node: &NodeId| health.get(node).copied().unwrap_or_default();
        let has_healthy_peer = candidates.iter().any(|node| health(node) == Health::Well);
        let leave = |owner: &NodeId| {
            let own = Some(assessment.best_case_service(*owner));
            let should_move = own == best && health(owner) == Health::Stalling && has_healthy_peer;
            assessment.alive.contains_key(owner) && (own < best || should_move)
        };
        let owners = incarnations(groups, leave);
        self.leaving.retain(|owner, _| owners.contains_key(owner));
        for owner in owners.keys() {
            self.leaving.entry(*owner).or_insert(now);
        }
        let over = |owner: &NodeId| now >= self.leaving[owner] + timers.lease_wait();
        owners.into_iter().filter(|(owner, _)| over(owner)).collect()
    }

    /// Records that the pending reassignment of `from`'s groups has a result.
    pub(super) fn handle_result(&mut self, from: NodeId) {
        if let Some(attempt) = self.attempts.get_mut(&from) {
            attempt.answered = true;
        }
    }

    /// Returns the incarnation of the owner that is to lose its groups. Returns `None` if a new process has
    /// registered since the owner last answered: that process gets [`RESTART_GRACE_MS`] to answer.
    fn incarnation_to_replace(
        &mut self,
        now: Duration,
        from: NodeId,
        reported: Option<u64>,
        in_table: u64,
    ) -> Option<u64> {
        let known = self.registered.entry(from).or_insert((in_table, now));
        if known.0 != in_table {
            *known = (in_table, now);
        }
        match reported {
            Some(_) if is_planted(Bug::SlowFailover) && now < known.1 + Duration::from_secs(5) => None,
            Some(reported) if reported >= in_table => Some(reported),
            Some(0) | None => Some(in_table),
            Some(_) => (now >= known.1 + Duration::from_millis(RESTART_GRACE_MS)).then_some(in_table),
        }
    }
}

/// Returns the nodes that may get groups: those with the highest guaranteed service level. Also returns
/// whether the list is final, meaning that no member is undecided or has yet to register.
fn failover_candidates(assessment: &Judgement, witnesses: &BTreeSet<NodeId>) -> (Vec<NodeId>, bool) {
    let candidates = assessment.alive.iter().filter(|(node, _)| !witnesses.contains(node));
    let (registered, unregistered): (Vec<_>, Vec<_>) =
        candidates.partition(|(_, incarnation)| **incarnation != 0);
    let complete = assessment.undecided.is_empty() && unregistered.is_empty();
    let candidates = registered.into_iter().map(|(node, _)| *node).collect();
    (most_able(candidates, &assessment.services), complete)
}

/// Returns the failed owners, each with its newest incarnation in the table. Node 0 represents the unowned
/// groups.
fn owners_not_alive(assessment: &Judgement, groups: &[Ownership]) -> BTreeMap<NodeId, u64> {
    let kept = |owner: &NodeId| assessment.alive.contains_key(owner) || assessment.undecided.contains(owner);
    let mut owners = incarnations(groups, |owner| !kept(owner));
    // Unowned groups have no process, and so no incarnation.
    owners.entry(NodeId::NONE).and_modify(|incarnation| *incarnation = 0);
    owners
}

/// Returns the selected owners with their newest incarnations in the table.
fn incarnations(groups: &[Ownership], selects: impl Fn(&NodeId) -> bool) -> BTreeMap<NodeId, u64> {
    let mut owners = BTreeMap::new();
    // The leader runs this at every tick, and neighbouring groups mostly have the same owner.
    for group in
        groups.chunk_by(|one, next| one.owner == next.owner).filter(|run| selects(&run[0].owner)).flatten()
    {
        let incarnation = owners.entry(group.owner).or_insert(0);
        *incarnation = group.incarnation.max(*incarnation);
    }
    owners
}
