//! The other members of the cluster, as this node sees them.
//!
//! Any thread may read [`Members`]. The table thread writes it, and its failure detector
//! decides which members are alive. Most submodules define
//! messages between members, such as `config_consistency`, `leader_messages`, `pending_handovers`,
//! `remote_session_commands` and `relay_codec`. [`SharedPeerState`] stores the received state that several
//! threads need.

pub mod call_history_messages;
mod cluster_view;
pub mod config_consistency;
pub mod config_diff;
mod counter_transport;
pub mod diagnostic_queries;
pub mod failback_timing;
mod failover_candidates;
mod failover_reports;
pub mod fitness;
pub mod frozen;
pub mod heartbeat_transports;
pub mod host_addresses;
pub mod joining;
pub mod latest_by_member;
pub mod leader_messages;
mod peer_state;
pub mod peers;
pub mod pending_handovers;
pub mod pending_replies;
pub mod placement;
pub mod raft_datagrams;
mod raft_transport;
pub mod recorded_messages;
pub mod relay_codec;
pub mod remote_session_commands;
pub mod reports;
pub mod request_queue;
mod restart_lock;
pub mod ride_through_inputs;
pub(crate) mod share_claim;
pub mod topics;
pub mod trace_messages;
pub mod traffic;
pub mod trunk_reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::liveness::{Health, Service};
use holdfast_cluster::reachability::{Extent, Reachability};
use holdfast_cluster::{NodeId, Timers, replica};
use tokio::sync::mpsc;

pub use self::cluster_view::{ClusterView, has_applied};
use self::config_consistency::{ConfigConsistencyChecker, ConfigDigests};
pub use self::failover_candidates::FailoverCandidates;
pub use self::failover_reports::Failover;
use self::host_addresses::MemberHostNetworks;
use self::joining::JoinRequest;
use self::leader_messages::LeaderCommandQueues;
pub use self::peer_state::{PeerNotification, SharedPeerState};
use self::pending_handovers::HandoverRequest;
pub use self::raft_transport::PeerRaftTransport;
use self::remote_session_commands::RemoteCommandQueue;
use holdfast_config::{Config, MemberConfig};
use holdfast_io::{TlsPacketSink, clock};

use self::peers::{Frame, PeersHandle};
use self::traffic::CounterStore;

/// This node's view of the cluster's members, readable from any thread.
#[derive(Debug)]
pub struct Members {
    pub peers: PeersHandle,
    pub witnesses: ArcSwap<BTreeSet<NodeId>>,
    pub peer_state: Arc<SharedPeerState>,
    /// The committed Raft membership. The configuration file may differ.
    pub group: ArcSwap<replica::Members>,
    pub alive: ArcSwap<BTreeSet<NodeId>>,
    /// The last applied log index that each member has reported.
    pub applied: ArcSwap<BTreeMap<NodeId, u64>>,
    /// The end of this node's lease, the leader's permission to act as the owner of its tunnels, in
    /// milliseconds of CLOCK_BOOTTIME.
    pub lease_until_ms: AtomicU64,
    pub lacks_quorum: AtomicBool,
    /// How long this node may keep forwarding while it is out of sync with the leader.
    pub isolation_limit: Duration,
    /// Milliseconds since boot until which this node may forward. It is a deadline and not a flag, so that it
    /// expires even if the table's thread hangs.
    pub forward_until_ms: AtomicU64,
    /// The index of the last Raft log entry that all nodes which still forward have applied.
    pub horizon: AtomicU64,
    /// This node's reachability of the LACs and the core, which it reports to the other members.
    pub own_reach: ArcSwap<Reachability>,
    /// The reachability that each live member reports, including this node.
    pub reach: ArcSwap<BTreeMap<NodeId, Reachability>>,
    /// How well each member can serve subscribers. Tunnel groups go to the members with the highest level.
    pub services: ArcSwap<BTreeMap<NodeId, Service>>,
    /// The live members whose disks are full.
    pub disk_full: ArcSwap<BTreeSet<NodeId>>,
    /// The health of the living members, including this node.
    pub health: ArcSwap<BTreeMap<NodeId, Health>>,
    pub timing: ArcSwap<ClusterTiming>,
    /// `[cluster] failure_timeout`.
    pub shortest_timeout: ArcSwap<Duration>,
    failovers: failover_reports::FailoverReports,
}

/// The cluster's timers, and the measurements from which they are derived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterTiming {
    /// The timers currently in use.
    pub timers: Timers,
    /// The longest failure timeout that any member needs.
    pub needed_timeout: Duration,
    /// The round-trip time from this node to each other member.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

impl Members {
    /// Creates the view, with no member marked alive yet.
    pub fn new(
        peers: PeersHandle,
        witnesses: BTreeSet<NodeId>,
        isolation_limit: Duration,
        peer_state: Arc<SharedPeerState>,
    ) -> Self {
        let _ = peer_state.counters.peers.set(peers.clone());
        Self {
            peers,
            witnesses: ArcSwap::from_pointee(witnesses),
            peer_state,
            group: ArcSwap::default(),
            alive: ArcSwap::default(),
            applied: ArcSwap::default(),
            lease_until_ms: AtomicU64::new(0),
            lacks_quorum: AtomicBool::new(false),
            isolation_limit,
            forward_until_ms: AtomicU64::new(0),
            horizon: AtomicU64::new(0),
            own_reach: ArcSwap::default(),
            reach: ArcSwap::default(),
            services: ArcSwap::default(),
            disk_full: ArcSwap::default(),
            health: ArcSwap::default(),
            timing: ArcSwap::default(),
            shortest_timeout: ArcSwap::default(),
            failovers: Default::default(),
        }
    }

    /// Returns the connections to the other members.
    pub fn peers(&self) -> &PeersHandle {
        &self.peers
    }

    /// Sets the packet threads that receive what other nodes relay to this one. Only the first call has an
    /// effect.
    pub fn open(&self, packet_sink: TlsPacketSink) {
        let _ = self.peer_state.packet_sink.set(packet_sink);
    }

    /// Returns the comparison of the members' configurations.
    pub fn agreements(&self) -> &ConfigConsistencyChecker {
        &self.peer_state.consistency
    }

    /// Applies a reloaded configuration: connects to new members, disconnects from removed ones, and sends
    /// the new digests.
    pub fn reconfigure(&self, config: &Config) {
        self.witnesses.store(Arc::new(witnesses(&config.members)));
        self.set_shortest_timeout(config);
        self.connect(config);
        let agreement = ConfigDigests::of(config);
        self.peer_state.consistency.reconfigure(agreement);
        self.peers.set_configuration(agreement.encode());
        // A member that misses this message gets the digests with the next Hello.
        self.peers.broadcast(&agreement.encode());
    }

    /// Takes `[cluster] failure_timeout` from the configuration.
    pub fn set_shortest_timeout(&self, config: &Config) {
        let timeout = config.cluster.as_ref().map(|cluster| cluster.failure_timeout);
        self.shortest_timeout.store(Arc::new(timeout.unwrap_or_default()));
    }

    /// Returns the cluster's timers, and the measurements from which they are derived.
    pub fn timing(&self) -> Arc<ClusterTiming> {
        self.timing.load_full()
    }

    /// Returns the thread health that a live member reports.
    pub fn health(&self, node: NodeId) -> Health {
        self.health.load().get(&node).copied().unwrap_or_default()
    }

    /// Returns the best confirmed reachability of the LACs and the core among the other nodes that serve
    /// subscribers and are not sick (stalling or hung), or `None` if there is no such node.
    pub fn best_stand_in(&self) -> Option<Extent> {
        self.peer_state.failover.best(clock::since_boot(), |node| self.can_stand_in(node))
    }

    /// Like [`Self::best_stand_in`], but also leaves out the unsteady nodes.
    pub fn best_well_stand_in(&self) -> Option<Extent> {
        self.peer_state.failover.best_well(clock::since_boot(), |node| self.can_stand_in(node))
    }

    /// Only voters count. A learner or a removed node holds no elections, so its heartbeats still name a leader after
    /// the cluster has lost its quorum.
    fn can_stand_in(&self, node: NodeId) -> bool {
        self.group.load().voters.contains(&node) && !self.is_witness(node) && !self.drops_sessions(node)
    }

    /// Whether a member that still runs has begun to stop.
    pub fn is_any_stopping(&self) -> bool {
        self.peer_state.stopping.load().iter().any(|node| self.is_alive(*node))
    }

    /// Whether the member's last process has announced an orderly stop. It may have exited since.
    pub fn has_announced_stop(&self, node: NodeId) -> bool {
        self.peer_state.stopping.load().contains(&node)
    }

    /// Whether this node can forward, and every other node is sick, down or has worse routes.
    pub fn is_indispensable(&self) -> bool {
        !self.is_isolated() && self.best_stand_in() < Some(self.own_reach.load().now())
    }

    /// Tells a member that an operator has drained it.
    pub fn tell_drained(&self, node: NodeId, me: NodeId) {
        if node == me {
            self.peer_state.handle_drain();
        } else {
            self.peers.send(node, Frame::Message(pending_handovers::HandoverMessage::Drained.encode()));
        }
    }

    /// Whether an operator has drained this node since the last call.
    pub fn take_drained(&self) -> bool {
        self.peer_state.drained.swap(false, Relaxed)
    }

    /// Tells a node that lost its groups in a failover from one that was drained.
    pub fn share_claim(&self) -> &share_claim::ShareClaim {
        &self.peer_state.share_claim
    }

    /// Sets whether this node is attaching the XDP program, which resets its NICs' links. Meanwhile it does
    /// not ask for tunnel groups.
    pub fn set_resetting_links(&self, resetting: bool) {
        self.peer_state.resets_links.store(resetting, Relaxed);
    }

    /// See [`Self::set_resetting_links`].
    pub fn is_resetting_links(&self) -> bool {
        self.peer_state.resets_links.load(Relaxed)
    }

    /// Connects to the configured members. Members that were deleted from the configuration stay connected
    /// until they have left the Raft group.
    fn connect(&self, config: &Config) {
        let group = self.group();
        let peers = self.peers.status().into_iter().map(|peer| peer.member);
        let leaving = peers.filter(|member| group.contains(member.id) && !config.has_member(member.id));
        let all: Vec<MemberConfig> = config.members.iter().cloned().chain(leaving).collect();
        self.peers.set_members(&all);
    }

    /// Disconnects from members that are neither in the configuration nor in the Raft group.
    pub fn forget_removed(&self, config: &Config) {
        let group = self.group();
        let is_left = |node| !group.contains(node) && !config.has_member(node);
        if self.peers.status().iter().any(|peer| is_left(peer.member.id)) {
            self.connect(config);
        }
    }

    /// Returns the Raft membership as known to this node.
    pub fn group(&self) -> Arc<replica::Members> {
        self.group.load_full()
    }

    /// Whether a member answers, as far as this node can tell.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.alive.load().contains(&node)
    }

    /// Returns the live members, including this node.
    pub fn alive(&self) -> BTreeSet<NodeId> {
        BTreeSet::clone(&self.alive.load())
    }

    /// Returns the last applied log index that each member has reported.
    pub fn applied(&self) -> Arc<BTreeMap<NodeId, u64>> {
        self.applied.load_full()
    }

    /// Returns the pending commands for the leader.
    pub fn leader_orders(&self) -> &LeaderCommandQueues {
        &self.peer_state.leader_commands
    }

    /// Returns the session queries between this node and other members.
    pub fn inquiries(&self) -> &diagnostic_queries::DiagnosticQueries {
        &self.peer_state.queries
    }

    /// Returns the CoA and Disconnect requests that are forwarded between nodes.
    pub fn remote_commands(&self) -> &RemoteCommandQueue {
        &self.peer_state.remote_commands
    }

    /// Returns a warning for each problem with the network paths between members.
    pub fn route_warnings(&self) -> Vec<holdfast_api::Condition> {
        self.peer_state.heartbeats.warnings()
    }

    /// Returns whether this node (`node`) was removed from the Raft group. Either it has applied the removal,
    /// or other members report it and this node has no leader.
    pub fn is_removed(&self, node: NodeId) -> bool {
        let group = self.group.load();
        let is_excluded = !group.voters.is_empty() && !group.contains(node);
        is_excluded || (self.lacks_quorum() && self.peer_state.leader_commands.no_member_says().is_some())
    }

    /// Returns the end of this node's lease. Until then, it may send frames that do not wait for a commit.
    pub fn fresh_until(&self) -> Duration {
        Duration::from_millis(self.lease_until_ms.load(Acquire))
    }

    /// Whether a quorum has recently confirmed what this node owns.
    pub fn has_lease(&self) -> bool {
        holdfast_io::clock::since_boot() < self.fresh_until()
    }

    /// Traffic that other members have counted.
    pub fn reports(&self) -> &CounterStore {
        &self.exchange().reports
    }

    /// Returns whether a member has connected since the last call. That member may have missed earlier
    /// counter reports.
    pub fn has_newcomer(&self) -> bool {
        self.peer_state.peer_connected.swap(false, Relaxed)
    }

    /// Whether there has been no quorum or no leader for a while, so that nothing can be acknowledged here.
    pub fn lacks_quorum(&self) -> bool {
        self.lacks_quorum.load(Relaxed)
    }

    /// Returns whether this node must not forward, because it has been out of sync with the leader for too
    /// long or has never been in sync.
    pub fn is_isolated(&self) -> bool {
        clock::since_boot() >= Duration::from_millis(self.forward_until_ms.load(Relaxed))
    }

    /// Returns the last log index that all nodes which still forward have applied.
    pub fn horizon(&self) -> u64 {
        self.horizon.load(Relaxed)
    }

    /// Returns whether a live member's disk is full. Such a member accepts no new calls and gets no groups.
    pub fn is_full(&self, node: NodeId) -> bool {
        self.disk_full.load().contains(&node)
    }

    /// Sets this node's reachability, which is then reported to the other members.
    pub fn set_reachability(&self, reach: Reachability) {
        self.own_reach.store(Arc::new(reach));
    }

    /// Returns the reachability of a live member, which may be this node.
    pub fn reachability(&self, node: NodeId) -> Reachability {
        self.reach.load().get(&node).copied().unwrap_or_default()
    }

    /// Returns the best confirmed reachability among the other members except witnesses, or `None` if there
    /// is no such member.
    pub fn best_of_others(&self, me: NodeId) -> Option<Extent> {
        placement::best_reachability(&self.reach.load(), me, &self.witnesses.load())
    }

    /// Returns whether another member has, or has had, a route to the core.
    pub fn others_reach_core(&self, me: NodeId) -> bool {
        placement::others_reach_core(&self.reach.load(), me)
    }

    /// What the other members have reported about Ethernet pseudowires and their trunk interfaces.
    pub fn trunks(&self) -> &trunk_reports::TrunkReports {
        &self.peer_state.trunks
    }

    /// Returns the listeners for message types that other crates define.
    pub fn topics(&self) -> &topics::TopicListeners {
        &self.peer_state.topics
    }

    /// Returns the addresses of the other members' hosts and neighbouring routers.
    pub fn hosts(&self) -> &MemberHostNetworks {
        &self.peer_state.hosts
    }

    /// Whether a member could be given groups now.
    pub fn can_own(&self, node: NodeId) -> bool {
        self.is_alive(node) && self.may_own(node)
    }

    /// See [`placement::fittest`].
    pub fn fit(&self, nodes: Vec<NodeId>) -> Vec<NodeId> {
        placement::fittest(nodes, &self.services.load(), &self.health.load())
    }

    /// The members that can take groups from `from` now.
    pub fn eligible_owners(&self, from: Option<NodeId>) -> Vec<NodeId> {
        let others = self.alive().into_iter().filter(|node| from != Some(*node));
        self.fit(others.filter(|node| self.may_own(*node)).collect())
    }

    /// See [`placement::serving_voters`].
    pub fn serving_voters(&self) -> Vec<NodeId> {
        placement::serving_voters(&self.group(), &self.witnesses.load())
    }

    /// The members that lead only if no other can: a witness, and a node that has a full disk, is sick or is
    /// being stopped.
    pub fn unwilling_leaders(&self) -> BTreeSet<NodeId> {
        let mut unwilling = placement::unwilling_leaders(&self.witnesses.load(), &self.health.load());
        unwilling.extend(self.disk_full.load().union(&self.peer_state.stopping.load()));
        unwilling
    }

    /// Returns whether another connected member could be given groups, now or as soon as it answers
    /// heartbeats.
    pub fn could_take_over(&self) -> bool {
        self.peers.connected().into_iter().any(|node| self.may_own(node))
    }

    fn may_own(&self, node: NodeId) -> bool {
        !self.has_announced_stop(node) && self.serving_voters().contains(&node)
    }

    /// Notifies the other members that this node is stopping.
    pub fn announce_stop(&self) {
        // A member that misses this message detects the stop when the node is gone.
        self.peers.broadcast(&pending_handovers::HandoverMessage::Stopping.encode());
    }

    /// Takes the receiver for other members' handover requests. Later calls return `None`.
    pub fn hand_overs(&self) -> Option<mpsc::Receiver<HandoverRequest>> {
        self.peer_state.handovers.take_receiver()
    }

    /// Returns the pending join requests of other nodes.
    pub fn knocks(&self) -> BTreeMap<NodeId, JoinRequest> {
        self.peer_state.join_requests.waiting(|node| self.peer_state.boot_id(node))
    }

    /// Sends this node's join request to all connected members.
    pub fn knock(&self) {
        let request = JoinRequest { boot: self.peers.boot(), has_lost: false };
        // The caller repeats the request, so a lost one does no harm.
        self.peers.broadcast(&request.encode());
    }

    /// Returns whether a member is a witness, which owns no groups.
    pub fn is_witness(&self, node: NodeId) -> bool {
        self.witnesses.load().contains(&node)
    }
}

/// Returns the IDs of the members that are configured as witnesses.
pub fn witnesses(members: &[MemberConfig]) -> BTreeSet<NodeId> {
    let witnesses = members.iter().filter(|member| member.witness);
    witnesses.map(|member| member.id).collect()
}
