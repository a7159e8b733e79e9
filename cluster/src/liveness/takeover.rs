//! Whose groups need a new owner, and when to propose it (again).
//!
//! The leader asks at each judgement. An owner that is down loses all its groups to those alive, in one command;
//! `apply` spreads them. Nothing is given back when it returns. At most one command for a node is under way.
//!
//! An owner that lives and can do only a part of its work (see [`Service`]) loses its groups alike, once nobody vouches for it any more, if
//! somebody else can surely do more. Where nobody can, all stay with whom they are. A stalling owner loses its groups to a healthy node that can do
//! as much.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::aside::{Service, most_able};
use super::health::{Health, without_sick};
use crate::ids::NodeId;
use crate::limits::{REASSIGN_PATIENCE_MS, REASSIGN_RETRY_MS, REBORN_GRACE_MS, START_GRACE_MS};
use crate::table::Ownership;
use crate::timers::Timers;
use crate::ways::Extent;

/// What a leader may act on: see [`super::Liveness::judgement`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Who is alive, with the incarnation heard of it (0: not registered yet).
    pub alive: BTreeMap<NodeId, u64>,
    /// How much of their work these can do; all of it, if nothing is said.
    pub services: BTreeMap<NodeId, Service>,
    /// Who is down, with the incarnation last heard (0: never).
    pub down: BTreeMap<NodeId, u64>,
    /// Of whom nothing can be said yet. Who is in none of the three is no member, and cannot act any more.
    pub undecided: BTreeSet<NodeId>,
}

impl Judgement {
    fn surely(&self, node: NodeId) -> Extent {
        self.services
            .get(&node)
            .map_or(Extent::Whole, |service| service.surely)
    }

    fn perhaps(&self, node: NodeId) -> Extent {
        self.services
            .get(&node)
            .map_or(Extent::Whole, |service| service.perhaps)
    }
}

/// What a leader takes into account besides its [`Judgement`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Circumstances<'a> {
    /// The members that own no groups.
    pub(super) witnesses: &'a BTreeSet<NodeId>,
    /// A member that is not listed is healthy.
    pub(super) health: &'a BTreeMap<NodeId, Health>,
    pub(super) timers: Timers,
}

/// The command that is due (`Assign` in commands.proto).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassign {
    /// The owner that loses its groups; 0: the groups that nobody owns.
    pub from: NodeId,
    /// Its incarnation as it was judged. `apply` refuses if the table knows a newer one.
    pub incarnation: u64,
    /// Who may get them, in order; not empty.
    pub alive: Vec<NodeId>,
    /// The owner lives and steps aside.
    pub steps_aside: bool,
}

/// The proposals of a leader in its term that are under way.
#[derive(Debug, Default)]
pub(super) struct Takeover {
    /// When this leader first had a judgement.
    since: Option<Duration>,
    attempts: BTreeMap<NodeId, Attempt>,
    /// The newest incarnation in the table of each owner that was not alive, and since when it is known.
    registered: BTreeMap<NodeId, (u64, Duration)>,
    /// The owners that step aside, each with the time since when nobody vouches for it.
    leaving: BTreeMap<NodeId, Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    proposed: Duration,
    answered: bool,
}

impl Attempt {
    fn next(self) -> Duration {
        let wait = if self.answered {
            REASSIGN_RETRY_MS
        } else {
            REASSIGN_PATIENCE_MS
        };
        self.proposed + Duration::from_millis(wait)
    }
}

impl Takeover {
    /// What is to be proposed now; it then counts as under way.
    pub(super) fn due(
        &mut self,
        now: Duration,
        judgement: &Judgement,
        groups: &[Ownership],
        circumstances: Circumstances<'_>,
    ) -> Vec<Reassign> {
        let since = *self.since.get_or_insert(now);
        let starting = now < since + Duration::from_millis(START_GRACE_MS);
        let (alive, complete) = heirs(judgement, circumstances.witnesses);
        let alive = without_sick(alive, circumstances.health);
        let mut orphaned = owners_not_alive(judgement, groups);
        orphaned.append(&mut self.left(now, judgement, groups, &alive, circumstances));
        self.attempts.retain(|from, _| orphaned.contains_key(from));
        self.registered.retain(|from, _| orphaned.contains_key(from));
        if alive.is_empty() {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (from, in_table) in orphaned {
            // A cluster that starts waits for all: the first one up would get every group.
            if from == NodeId::NONE && starting && !complete {
                continue;
            }
            let heard = judgement.down.get(&from).or(judgement.alive.get(&from)).copied();
            let Some(incarnation) = self.judged_incarnation(now, from, heard, in_table) else {
                continue;
            };
            if self
                .attempts
                .get(&from)
                .is_some_and(|attempt| now < attempt.next())
            {
                continue;
            }
            self.attempts.insert(
                from,
                Attempt {
                    proposed: now,
                    answered: false,
                },
            );
            due.push(Reassign {
                from,
                incarnation,
                alive: alive.clone(),
                steps_aside: judgement.alive.contains_key(&from),
            });
        }
        due
    }

    /// Whether an owner steps aside and is about to lose its groups: the leader does not vouch for it.
    pub(super) fn is_leaving(&self, node: NodeId) -> bool {
        self.leaving.contains_key(&node)
    }

    /// The owners that step aside and whom nobody vouches for any more, each with its newest incarnation in the table.
    fn left(
        &mut self,
        now: Duration,
        judgement: &Judgement,
        groups: &[Ownership],
        heirs: &[NodeId],
        Circumstances { health, timers, .. }: Circumstances<'_>,
    ) -> BTreeMap<NodeId, u64> {
        let best = heirs.iter().map(|node| judgement.surely(*node)).max();
        let health = |node: &NodeId| health.get(node).copied().unwrap_or_default();
        let has_healthy_heir = heirs.iter().any(|node| health(node) == Health::Well);
        let leave = |owner: &NodeId| {
            let own = Some(judgement.perhaps(*owner));
            let is_relieved = own == best && health(owner) == Health::Stalling && has_healthy_heir;
            judgement.alive.contains_key(owner) && (own < best || is_relieved)
        };
        let owners = incarnations(groups.iter().filter(|group| leave(&group.owner)));
        self.leaving.retain(|owner, _| owners.contains_key(owner));
        for owner in owners.keys() {
            self.leaving.entry(*owner).or_insert(now);
        }
        let over = |owner: &NodeId| now >= self.leaving[owner] + timers.lease_wait();
        owners.into_iter().filter(|(owner, _)| over(owner)).collect()
    }

    /// The attempt is over.
    pub(super) fn handle_verdict(&mut self, from: NodeId) {
        if let Some(attempt) = self.attempts.get_mut(&from) {
            attempt.answered = true;
        }
    }

    /// Which process of the owner is to lose its groups. `None`: a new one has registered itself since it was last
    /// heard; it gets [`REBORN_GRACE_MS`] to be heard.
    fn judged_incarnation(
        &mut self,
        now: Duration,
        from: NodeId,
        heard: Option<u64>,
        in_table: u64,
    ) -> Option<u64> {
        let known = self.registered.entry(from).or_insert((in_table, now));
        if known.0 != in_table {
            *known = (in_table, now);
        }
        match heard {
            Some(heard) if heard >= in_table => Some(heard),
            Some(0) | None => Some(in_table),
            Some(_) => (now >= known.1 + Duration::from_millis(REBORN_GRACE_MS)).then_some(in_table),
        }
    }
}

/// Who may get groups, and whether that is all who ever will: nobody undecided, nobody yet to register. They are those who can
/// surely do most.
fn heirs(judgement: &Judgement, witnesses: &BTreeSet<NodeId>) -> (Vec<NodeId>, bool) {
    let heirs = judgement
        .alive
        .iter()
        .filter(|(node, _)| !witnesses.contains(node));
    let (registered, unregistered): (Vec<_>, Vec<_>) = heirs.partition(|(_, incarnation)| **incarnation != 0);
    let complete = judgement.undecided.is_empty() && unregistered.is_empty();
    let heirs = registered.into_iter().map(|(node, _)| *node).collect();
    (most_able(heirs, &judgement.services), complete)
}

/// The owners whose groups need a new one, 0 among them, each with its newest incarnation in the table.
fn owners_not_alive(judgement: &Judgement, groups: &[Ownership]) -> BTreeMap<NodeId, u64> {
    let kept = |owner| judgement.alive.contains_key(owner) || judgement.undecided.contains(owner);
    let mut owners = incarnations(groups.iter().filter(|group| !kept(&group.owner)));
    // Nobody is no process.
    owners
        .entry(NodeId::NONE)
        .and_modify(|incarnation| *incarnation = 0);
    owners
}

/// The owners of these groups with their newest incarnations in the table.
fn incarnations<'a>(groups: impl Iterator<Item = &'a Ownership>) -> BTreeMap<NodeId, u64> {
    let mut owners = BTreeMap::new();
    for group in groups {
        let incarnation = owners.entry(group.owner).or_insert(0);
        *incarnation = group.incarnation.max(*incarnation);
    }
    owners
}
