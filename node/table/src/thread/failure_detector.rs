//! The failure detector, which runs on the table thread. If this node is the leader, the detector reassigns
//! the tunnel groups of dead nodes to other members.

pub mod decisions;
pub mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::commands::Assign;
use holdfast_cluster::liveness::{self, Health};
use holdfast_cluster::replica::{self, Lineage};
use holdfast_cluster::{NodeId, Replica, Table, Timers};
use holdfast_io::clock;
use holdfast_protocol::Group;
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};

use self::decisions::{Decisions, DetectorCore, DetectorInputs, FailoverCause, MemberSnapshot};
use crate::forwarding::isolation_limit::IsolationMonitor;
use holdfast_members::peers::StoredMembership;
use holdfast_members::{Failover, Members, PeerNotification};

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

/// Drives [`DetectorCore`] on the table thread, and publishes its results.
#[derive(Debug)]
pub struct FailureDetector {
    /// The failure timeout that the present load needs.
    pub(super) timeout_for_load: Duration,
    node: NodeId,
    members: Arc<Members>,
    core: DetectorCore,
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
        let core = DetectorCore::new(clock::since_boot(), node, boot, &group, members.isolation_limit);
        metrics.set_limit(Limit::Isolation, members.isolation_limit.as_secs());
        members.group.store(Arc::new(group));
        Self {
            timeout_for_load: Duration::ZERO,
            node,
            core,
            lineage,
            isolation: IsolationMonitor::new(members.clone(), metrics.clone()),
            members,
            metrics,
            past: StoredMembership::default(),
            proposed: BTreeMap::new(),
        }
    }

    /// Returns this node's view of the members.
    pub fn view(&self) -> &dyn holdfast_members::ClusterView {
        &*self.members
    }

    pub(crate) fn members(&self) -> &Arc<Members> {
        &self.members
    }

    /// Transfers the leadership away from a witness, which should lead only while no other member can. Call
    /// this once per Raft tick.
    pub(crate) fn pass_leadership_on(&mut self, replica: &mut Replica) {
        let (is_witness, unwilling) =
            (self.members.is_witness(self.node), || self.members.unwilling_leaders());
        if let Some(to) = self.core.step_down_if_witness(replica, is_witness, unwilling) {
            tracing::info!(to = to.get(), "this node is a witness; transferring leadership");
        }
    }

    /// Applies a change of the Raft group's membership.
    pub fn set_group(&mut self, now: Duration, group: replica::Members) {
        self.core.set_group(now, &group);
        self.members.group.store(Arc::new(group));
        self.process_outputs();
    }

    /// Handles a member's heartbeat or the exit of its process.
    pub fn handle(&mut self, now: Duration, from: PeerNotification) {
        if self.core.handle_input(now, &from).is_err() {
            self.metrics.count(Counter::ProbesMalformed);
        }
        self.process_outputs();
    }

    /// Sends the heartbeats that are due, and decides whether groups or the leadership must move to other
    /// nodes.
    pub fn judge(&mut self, now: Duration, replica: &mut Replica, own: LocalStatus) -> FailureDetectorOutput {
        let needed = self.timeout_for_load.max(self.members.peer_state.heartbeats.needed_timeout(now));
        let inputs = DetectorInputs {
            own,
            shortest_timeout: needed.max(**self.members.shortest_timeout.load()),
            reachability: **self.members.own_reach.load(),
            unfit: self.members.fitness().unfit(),
            witnesses: &self.members.witnesses.load(),
        };
        let Decisions { members, assigns, timers, next_leader } = self.core.step(now, replica, &inputs);
        self.process_outputs();
        let forward_until = members.forward_until;
        self.publish(members);
        let forward_until = self.isolation.update(now, forward_until);
        if self.lineage != replica.lineage() {
            // This node is joining a cluster, and has received its table.
            self.lineage = replica.lineage();
            self.members.peers.set_lineage(self.lineage);
        }
        self.advertise_membership(stored_membership(replica));
        for (assign, cause) in assigns.iter().filter(|(assign, _)| assign.from != NodeId::NONE.get()) {
            self.record_failover(assign, *cause, replica.table());
        }
        if let Some(next) = next_leader {
            let why = if replica.reserve_in_use() { "the disk is full" } else { "this node is stalling" };
            tracing::warn!(to = next.get(), "{why}; transferring leadership to another node");
        }
        FailureDetectorOutput {
            assigns: assigns.into_iter().map(|(assign, _)| assign).collect(),
            timers,
            next_leader,
            forward_until,
            knows_until: self.isolation.unassigned_valid_until(forward_until),
        }
    }

    fn record_failover(&mut self, assign: &Assign, cause: FailoverCause, table: &Table) {
        let (from, why) = (NodeId::new(assign.from), cause.text());
        let successors: Vec<NodeId> = NodeId::each(assign.alive.iter().copied());
        self.metrics.count(Counter::Takeovers);
        tracing::warn!(
            node = from.get(),
            to = %crate::format_node_ids(&successors),
            "the groups of a node that {why} are reassigned to other nodes (failover)"
        );
        let tunnels = table.tunnels().filter(|(id, _)| table.ownership(id.group()).owner == from);
        let sessions = tunnels.map(|(_, tunnel)| tunnel.session_count() as u64).sum();
        self.proposed.insert(from, Failover { from, cause: why, sessions, at: clock::unix() });
    }

    /// Records that an Assign proposal was decided or lost. `applied` is the last applied log index at that
    /// time.
    pub(crate) fn assign_decided(&mut self, from: NodeId, applied: u64) {
        self.core.handle_result(from, applied);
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
        while let Some(output) = self.core.poll_output() {
            match output {
                liveness::Output::Send { to, octets } => self.members.peers.send_probe(to, octets),
                liveness::Output::Down(node) => {
                    tracing::warn!(node = node.get(), "a member is unresponsive")
                }
                liveness::Output::Back(node) => {
                    tracing::info!(node = node.get(), "a member is responding")
                }
                liveness::Output::LacksQuorum(no_quorum) => {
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

    fn publish(&self, seen: MemberSnapshot) {
        let lease_ms = u64::try_from(seen.lease_until.as_millis()).unwrap_or(u64::MAX);
        // Release ordering: a thread that sees this lease also sees which groups have moved to other nodes.
        self.members.lease_until_ms.store(lease_ms, Release);
        self.members.applied.store(Arc::new(seen.applied));
        self.members.horizon.store(seen.horizon, Relaxed);
        store_if_changed(&self.members.alive, seen.alive);
        store_if_changed(&self.members.reach, seen.reach);
        store_if_changed(&self.members.services, seen.services);
        store_if_changed(&self.members.disk_full, seen.disk_full);
        store_if_changed(&self.members.health, seen.health);
        if seen.timing.timers.timeout() != self.members.timing().timers.timeout() {
            self.metrics.count(Counter::TimeoutChanges);
            let timeout_ms = seen.timing.timers.timeout().as_millis() as u64;
            tracing::info!(timeout_ms, "the failure timeout of the cluster has changed");
        }
        store_if_changed(&self.members.timing, seen.timing);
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
        tracing::error!("there is no quorum of the cluster: no tunnel or session can be set up or closed");
    } else {
        tracing::info!("the cluster has a quorum again");
    }
}
