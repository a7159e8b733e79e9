//! The failure detector's decisions, without I/O. The table thread and the simulation pass in the time and the
//! inputs, carry out the results, and publish the snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::commands::Assign;
use holdfast_cluster::liveness::{self, Health, Liveness, ProbeError, Reassign, Service};
use holdfast_cluster::reachability::Reachability;
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{NodeId, Replica, Table, Timers, replica};
use holdfast_protocol::Group;

use super::LocalStatus;
use super::rules::{self, WitnessAsLeaderTicks, to_liveness_members};
use holdfast_members::{ClusterTiming, PeerNotification, placement};

/// What the rest of the node tells the detector at each tick.
#[derive(Debug)]
pub struct DetectorInputs<'a> {
    pub own: LocalStatus,
    /// `[cluster] failure_timeout`.
    pub shortest_timeout: Duration,
    /// Whether this node reaches the LACs and the core.
    pub reachability: Reachability,
    /// The members that lack a filter or RADIUS.
    pub unfit: BTreeSet<NodeId>,
    pub witnesses: &'a BTreeSet<NodeId>,
}

/// The result of one tick. Only the leader has more than the snapshot.
#[derive(Debug, Default)]
pub struct Decisions {
    pub members: MemberSnapshot,
    /// The group reassignments to propose.
    pub assigns: Vec<(Assign, FailoverCause)>,
    /// The next adjustment of the cluster's timers to propose.
    pub timers: Option<Timers>,
    /// The member to which this node must transfer the leadership.
    pub next_leader: Option<NodeId>,
}

/// The members as the detector sees them. [`holdfast_members::Members`] describes the fields.
#[derive(Debug, Default)]
pub struct MemberSnapshot {
    pub lease_until: Duration,
    /// `None` in a cluster of one, which has no isolation limit.
    pub forward_until: Option<Duration>,
    pub horizon: u64,
    pub timing: ClusterTiming,
    pub alive: BTreeSet<NodeId>,
    pub applied: BTreeMap<NodeId, u64>,
    pub reach: BTreeMap<NodeId, Reachability>,
    pub services: BTreeMap<NodeId, Service>,
    pub disk_full: BTreeSet<NodeId>,
    pub health: BTreeMap<NodeId, Health>,
}

/// Why a node loses its groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverCause {
    Down,
    Hung,
    Stalling,
    DiskFull,
    Unfit,
    NoRouteToLacs,
    NoRouteToCore,
}

impl FailoverCause {
    /// Completes "a node that".
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Down => "is down",
            Self::Hung => "has a hung thread",
            Self::Stalling => "is stalling",
            Self::DiskFull => "has a full disk",
            Self::Unfit => "lacks a filter or RADIUS",
            Self::NoRouteToLacs => "has no route to the LACs",
            Self::NoRouteToCore => "has no route to the core",
        }
    }

    fn of(reassign: &Reassign, members: &MemberSnapshot, unfit: &BTreeSet<NodeId>) -> Self {
        let from = &reassign.from;
        match members.health.get(from) {
            _ if !reassign.steps_aside => Self::Down,
            Some(Health::Hung) => Self::Hung,
            Some(Health::Stalling) => Self::Stalling,
            _ if members.disk_full.contains(from) => Self::DiskFull,
            _ if unfit.contains(from) => Self::Unfit,
            _ if members.reach.get(from).is_some_and(|reach| reach.lacs.is_missed()) => Self::NoRouteToLacs,
            _ => Self::NoRouteToCore,
        }
    }
}

impl MemberSnapshot {
    /// The members that lead only if no other can.
    pub fn unwilling_leaders(&self, witnesses: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        &placement::unwilling_leaders(witnesses, &self.health) | &self.disk_full
    }
}

/// Decides which members are alive, and when groups or the leadership must move.
#[derive(Debug)]
pub struct DetectorCore {
    liveness: Liveness,
    witness_leadership: WitnessAsLeaderTicks,
}

impl DetectorCore {
    /// `boot` must be unique to this process.
    pub fn new(
        now: Duration,
        node: NodeId,
        boot: u64,
        group: &replica::Members,
        isolation_limit: Duration,
    ) -> Self {
        let mut liveness = Liveness::new(node, boot, to_liveness_members(group), now);
        liveness.set_isolation_limit(isolation_limit);
        Self { liveness, witness_leadership: WitnessAsLeaderTicks::default() }
    }

    /// Applies a change of the Raft group's membership.
    pub fn set_group(&mut self, now: Duration, group: &replica::Members) {
        self.liveness.set_members(now, to_liveness_members(group));
    }

    /// Handles a member's heartbeat or the exit of its process.
    pub fn handle_input(&mut self, now: Duration, input: &PeerNotification) -> Result<(), ProbeError> {
        match input {
            PeerNotification::Probe(node, octets) => self.liveness.handle_message(now, *node, octets)?,
            PeerNotification::Gone(node) => self.liveness.handle_closed(now, *node),
            // The replica and the table thread handle these.
            PeerNotification::Raft(_) | PeerNotification::Superseded(_) => {}
        }
        Ok(())
    }

    /// Records that an Assign was decided or lost. `applied` is the last applied log index at that time.
    pub fn handle_result(&mut self, from: NodeId, applied: u64) {
        self.liveness.handle_result(from, applied);
    }

    /// The next heartbeat to send, or change of a member's state.
    pub fn poll_output(&mut self) -> Option<liveness::Output> {
        self.liveness.poll_output()
    }

    /// Runs one tick.
    pub fn step(&mut self, now: Duration, replica: &mut Replica, inputs: &DetectorInputs<'_>) -> Decisions {
        rules::update_view(&mut self.liveness, now, replica, inputs.own);
        self.liveness.set_shortest_timeout(inputs.shortest_timeout);
        self.liveness.set_reachability(inputs.reachability);
        self.liveness.set_full(replica.reserve_in_use());
        self.liveness.set_health(inputs.own.health);
        self.liveness.set_unfit_members(inputs.unfit.clone());
        self.liveness.handle_timeout(now);
        let members = self.snapshot(now, replica.table().timers());
        let (timers, leadership) =
            (rules::adapt_timers(&mut self.liveness, now, replica), replica.leadership());
        if !leadership.is_self {
            return Decisions { members, ..Decisions::default() };
        }
        let groups = owners(replica.table());
        let assign = |reassign| {
            let cause = FailoverCause::of(&reassign, &members, &inputs.unfit);
            (rules::assign_command(reassign, leadership.term), cause)
        };
        Decisions {
            assigns: self.liveness.reassign(now, &groups, inputs.witnesses).into_iter().map(assign).collect(),
            next_leader: self.liveness.pass_lead_to(now, &groups, &ranked_voters(replica, inputs.witnesses)),
            timers,
            members,
        }
    }

    /// Transfers the leadership away from a witness, which should lead only while no other member can. Call this
    /// once per tick. Returns the new leader.
    pub fn step_down_if_witness(
        &mut self,
        replica: &mut Replica,
        is_witness: bool,
        unwilling: impl FnOnce() -> BTreeSet<NodeId>,
    ) -> Option<NodeId> {
        let is_due = self.witness_leadership.tick(is_witness && replica.leadership().is_self);
        is_due.then(|| replica.pass_leadership_at_once(&unwilling()))?
    }

    fn snapshot(&self, now: Duration, timers: Timers) -> MemberSnapshot {
        let (liveness, health) = (&self.liveness, self.liveness.health());
        MemberSnapshot {
            lease_until: liveness.fresh_until().unwrap_or(Duration::MAX),
            forward_until: liveness.forward_until(),
            horizon: liveness.horizon(),
            timing: ClusterTiming {
                timers,
                needed_timeout: liveness.needed_timeout(now),
                round_trips: liveness.round_trips(now),
            },
            alive: health.keys().copied().collect(),
            applied: liveness.applied(),
            reach: liveness.reachability(),
            services: liveness.services(),
            disk_full: liveness.full(),
            health,
        }
    }
}

/// One group of each process that owns any.
fn owners(table: &Table) -> Vec<Ownership> {
    let mut owners = Vec::<Ownership>::new();
    for group in Group::all().map(|group| table.ownership(group)) {
        if !owners.iter().any(|it| it.owner == group.owner && it.incarnation == group.incarnation) {
            owners.push(group);
        }
    }
    // A process can die after it has registered, and before it has claimed its predecessor's groups. The table
    // then accepts only a failover that names the new incarnation.
    owners.iter_mut().for_each(|it| it.incarnation = table.incarnation(it.owner).unwrap_or(it.incarnation));
    owners
}

/// The voters, with the best successor of this leader first.
fn ranked_voters(replica: &Replica, witnesses: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let (voters, mut progress) = (replica.members().voters, replica.progress());
    progress.retain(|member| voters.contains(&member.id));
    progress.sort_by_key(|member| {
        std::cmp::Reverse((!witnesses.contains(&member.id), member.recently_active, member.matched))
    });
    progress.into_iter().map(|member| member.id).collect()
}
