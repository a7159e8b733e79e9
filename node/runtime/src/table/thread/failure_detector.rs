//! The failure detector, which runs on the table thread. If this node is the leader, the detector reassigns
//! the tunnel groups of dead nodes to other members.

pub mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::commands::Assign;
use holdfast_cluster::liveness::{self, Health, Liveness, Reassign};
use holdfast_cluster::replica::{self, Lineage};
use holdfast_cluster::table::Ownership;
use holdfast_cluster::{NodeId, Replica, Table, Timers};
use holdfast_io::clock;
use holdfast_protocol::Group;
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};

use self::rules::{WitnessAsLeaderTicks, to_liveness_members};
use crate::members::{ClusterTiming, Failover, Members, PeerNotification};
use crate::peers::StoredMembership;
use crate::table::forwarding::isolation_limit::IsolationMonitor;

const LOG_TARGET: &str = "holdfast::table::detector";

/// The state of this process that it reports to the other members.
#[derive(Clone, Copy, Debug)]
pub struct LocalStatus {
    /// The number that this process got when it claimed its node's groups at start-up. Each restart gets a
    /// higher one.
    pub incarnation: u64,
    /// The last log entry whose effects have reached the whole node. The leader renews a node's lease (its
    /// permission to act as owner) only once it has applied any entry that took groups from it.
    pub applied: u64,
    /// The health of this node's threads.
    pub health: Health,
}

/// The result of one round of failure detection. The first three fields are set only on the leader.
#[derive(Debug, Default)]
pub struct FailureDetectorOutput {
    /// The group reassignments to propose.
    pub assigns: Vec<Assign>,
    /// The next adjustment of the cluster's timers to propose.
    pub timers: Option<Timers>,
    /// The member to which this node should transfer the leadership, because it is stalling or its disk is
    /// full.
    pub next_leader: Option<NodeId>,
    /// Until when this node may forward user data, whether it leads or not.
    pub forward_until: Duration,
    /// Until when this node's table is current enough to treat an address as unassigned.
    pub knows_until: Duration,
}

/// Drives [`Liveness`] on the table thread, and publishes its results.
#[derive(Debug)]
pub struct FailureDetector {
    node: NodeId,
    witness_leadership: WitnessAsLeaderTicks,
    members: Arc<Members>,
    liveness: Liveness,
    /// The cluster generation in this node's Hello.
    lineage: Lineage,
    metrics: Arc<Metrics>,
    isolation: IsolationMonitor,
    /// The stored membership in this node's Hello.
    past: StoredMembership,
    /// The failovers that this node has proposed, by the failed member.
    proposed: BTreeMap<NodeId, Failover>,
}

impl FailureDetector {
    /// Creates a failure detector that sends its first heartbeats at once. `boot` must be unique to this
    /// process.
    pub fn new(
        node: NodeId,
        boot: u64,
        members: Arc<Members>,
        group: replica::Members,
        lineage: Lineage,
        metrics: Arc<Metrics>,
    ) -> Self {
        let now = clock::since_boot();
        let mut liveness = Liveness::new(node, boot, to_liveness_members(&group), now);
        liveness.set_isolation_limit(members.isolation_limit);
        metrics.set_limit(Limit::Isolation, members.isolation_limit.as_secs());
        members.group.store(Arc::new(group));
        Self {
            node,
            witness_leadership: WitnessAsLeaderTicks::default(),
            liveness,
            lineage,
            isolation: IsolationMonitor::new(members.clone(), metrics.clone()),
            members,
            metrics,
            past: StoredMembership::default(),
            proposed: BTreeMap::new(),
        }
    }

    /// Returns this node's view of the members.
    pub fn view(&self) -> &dyn crate::members::ClusterView {
        &*self.members
    }

    pub(crate) fn members(&self) -> &Arc<Members> {
        &self.members
    }

    /// Transfers the leadership away from a witness, which should lead only while no other member can. Call
    /// this once per Raft tick.
    pub fn pass_leadership_on(&mut self, replica: &mut Replica) {
        let leads_as_witness = self.members.is_witness(self.node) && replica.leadership().is_self;
        if self.witness_leadership.tick(leads_as_witness)
            && let Some(to) = replica.pass_leadership_at_once(&self.members.unwilling_leaders())
        {
            tracing::info!(target: LOG_TARGET, to = to.get(), "this node is a witness; transferring leadership");
        }
    }

    /// Applies a change of the Raft group's membership.
    pub fn set_group(&mut self, now: Duration, group: replica::Members) {
        self.liveness.set_members(now, to_liveness_members(&group));
        self.members.group.store(Arc::new(group));
        self.process_outputs();
    }

    /// Handles a member's heartbeat or the exit of its process.
    pub fn handle(&mut self, now: Duration, from: PeerNotification) {
        match from {
            // The replica and the table thread handle these.
            PeerNotification::Raft(_) | PeerNotification::Superseded(_) => {}
            PeerNotification::Probe(node, octets) => {
                if self.liveness.handle_message(now, node, &octets).is_err() {
                    self.metrics.count(Counter::ProbesMalformed);
                }
            }
            PeerNotification::Gone(node) => self.liveness.handle_closed(now, node),
        }
        self.process_outputs();
    }

    /// Sends the heartbeats that are due, and decides whether groups or the leadership must move to other
    /// nodes.
    pub fn judge(&mut self, now: Duration, replica: &mut Replica, own: LocalStatus) -> FailureDetectorOutput {
        let leadership = replica.leadership();
        self.update_liveness_inputs(now, replica, own);
        self.liveness.handle_timeout(now);
        self.process_outputs();
        self.publish();
        let timers = self.tune_timers(now, replica);
        let forward_until = self.isolation.update(now, self.liveness.forward_until());
        let valid_until = self.isolation.unassigned_valid_until(forward_until);
        if self.lineage != replica.lineage() {
            // This node is joining a cluster, and has received its table.
            self.lineage = replica.lineage();
            self.members.peers.set_lineage(self.lineage);
        }
        self.advertise_membership(stored_membership(replica));
        if !leadership.is_self {
            return FailureDetectorOutput {
                forward_until,
                knows_until: valid_until,
                ..FailureDetectorOutput::default()
            };
        }
        let groups: Vec<Ownership> = Group::all().map(|group| replica.table().ownership(group)).collect();
        let due = self.liveness.reassign(now, &groups, &self.members.witnesses.load());
        let assign = |reassign| self.assign(reassign, leadership.term, replica.table());
        FailureDetectorOutput {
            assigns: due.into_iter().map(assign).collect(),
            timers,
            next_leader: self.next_leader(now, &groups, replica),
            forward_until,
            knows_until: valid_until,
        }
    }

    fn update_liveness_inputs(&mut self, now: Duration, replica: &Replica, own: LocalStatus) {
        rules::update_view(&mut self.liveness, now, replica, own);
        self.liveness.set_shortest_timeout(**self.members.shortest_timeout.load());
        self.liveness.set_ways(**self.members.own_reach.load());
        self.liveness.set_full(replica.reserve_in_use());
        self.liveness.set_health(own.health);
        self.liveness.set_unfit_members(self.members.fitness().unfit());
    }

    /// Publishes the timers and the round-trip times. On the leader, returns new timers to propose, if they
    /// need adjusting.
    fn tune_timers(&mut self, now: Duration, replica: &mut Replica) -> Option<Timers> {
        let timing = ClusterTiming {
            timers: replica.table().timers(),
            needed_timeout: self.liveness.needed_timeout(now),
            round_trips: self.liveness.round_trips(now),
        };
        if timing.timers.timeout() != self.members.timing().timers.timeout() {
            self.metrics.count(Counter::TimeoutChanges);
            let timeout_ms = timing.timers.timeout().as_millis() as u64;
            tracing::info!(target: LOG_TARGET, timeout_ms, "the failure timeout of the cluster has changed");
        }
        store_if_changed(&self.members.timing, timing);
        rules::adapt_timers(&mut self.liveness, now, replica)
    }

    fn next_leader(&mut self, now: Duration, groups: &[Ownership], replica: &Replica) -> Option<NodeId> {
        let voters = replica.members().voters;
        let mut progress = replica.progress();
        progress.retain(|member| voters.contains(&member.id));
        let serves = |node| !self.members.is_witness(node);
        progress.sort_by_key(|member| {
            std::cmp::Reverse((serves(member.id), member.recently_active, member.matched))
        });
        let best: Vec<NodeId> = progress.into_iter().map(|member| member.id).collect();
        let next = self.liveness.pass_lead_to(now, groups, &best)?;
        let why = match replica.reserve_in_use() {
            true => "the disk is full",
            false => "this node is stalling",
        };
        tracing::warn!(target: LOG_TARGET, to = next.get(), "{why}; transferring leadership to another node");
        Some(next)
    }

    fn assign(&mut self, reassign: Reassign, term: u64, table: &Table) -> Assign {
        let from = reassign.from;
        if from != NodeId::NONE {
            self.metrics.count(Counter::Takeovers);
            let why = match () {
                () if !reassign.steps_aside => "is down",
                () if self.members.health(from) == Health::Hung => "has a hung thread",
                () if self.members.health(from) == Health::Stalling => "is stalling",
                () if self.liveness.full().contains(&from) => "has a full disk",
                () if self.members.is_unfit(from) => "lacks a filter or RADIUS",
                () if self.members.ways(from).lacs.is_missed() => "has no route to the LACs",
                () => "has no route to the core",
            };
            tracing::warn!(
                target: LOG_TARGET,
                node = from.get(),
                to = %crate::table::format_node_ids(&reassign.alive),
                "the groups of a node that {why} are reassigned to other nodes (failover)"
            );
            let tunnels = table.tunnels().filter(|(id, _)| table.ownership(id.group()).owner == from);
            let sessions = tunnels.map(|(_, tunnel)| tunnel.session_count() as u64).sum();
            self.proposed.insert(from, Failover { from, cause: why, sessions, at: clock::unix() });
        }
        rules::assign_command(reassign, term)
    }

    /// Records that an Assign proposal was decided or lost. `applied` is the last applied log index at that
    /// time.
    pub fn assign_judged(&mut self, from: NodeId, applied: u64) {
        self.liveness.handle_verdict(from, applied);
    }

    /// Reports a decided failover for the timeline, if it has taken effect.
    pub(super) fn report_failover(&mut self, from: NodeId, table: &Table) {
        if let Some(failover) = self.proposed.remove(&from)
            && Group::all().all(|group| table.ownership(group).owner != from)
        {
            self.members.report_failover(failover);
        }
    }

    fn process_outputs(&mut self) {
        while let Some(output) = self.liveness.poll_output() {
            match output {
                liveness::Output::Send { to, octets } => self.members.peers.send_probe(to, octets),
                liveness::Output::Down(node) => {
                    tracing::warn!(target: LOG_TARGET, node = node.get(), "a member is unresponsive")
                }
                liveness::Output::Back(node) => {
                    tracing::info!(target: LOG_TARGET, node = node.get(), "a member is responding")
                }
                liveness::Output::Lonely(no_quorum) => {
                    self.members.lacks_quorum.store(no_quorum, Relaxed);
                    log_quorum_change(no_quorum);
                }
            }
        }
    }

    /// Updates the stored membership in the Hello of future connections.
    fn advertise_membership(&mut self, past: StoredMembership) {
        if self.past != past {
            self.past.clone_from(&past);
            self.members.peers.set_past(past);
        }
    }

    fn publish(&self) {
        let fresh = self.liveness.fresh_until().unwrap_or(Duration::MAX);
        let fresh = u64::try_from(fresh.as_millis()).unwrap_or(u64::MAX);
        // Release ordering: a thread that sees this lease also sees which groups have moved to other nodes.
        self.members.lease_until_ms.store(fresh, Release);
        self.members.applied.store(Arc::new(self.liveness.applied()));
        self.members.horizon.store(self.liveness.horizon(), Relaxed);
        store_if_changed(&self.members.alive, self.liveness.alive().into_keys().collect());
        store_if_changed(&self.members.reach, self.liveness.ways());
        store_if_changed(&self.members.services, self.liveness.services());
        store_if_changed(&self.members.disk_full, self.liveness.full());
        store_if_changed(&self.members.health, self.liveness.health());
    }
}

/// Returns the membership that a replica has stored.
pub fn stored_membership(replica: &Replica) -> StoredMembership {
    let members = replica.members();
    StoredMembership {
        group: members.all().into_iter().collect(),
        known: replica.table().known_nodes().collect(),
        learners: members.learners,
    }
}

fn store_if_changed<T: PartialEq>(known: &ArcSwap<T>, now: T) {
    if **known.load() != now {
        known.store(Arc::new(now));
    }
}

fn log_quorum_change(no_quorum: bool) {
    if no_quorum {
        tracing::error!(
            target: LOG_TARGET,
            "there is no quorum of the cluster: established sessions continue, but no tunnel or session can \
             be set up or closed"
        );
    } else {
        tracing::info!(target: LOG_TARGET, "the cluster has a quorum again");
    }
}
