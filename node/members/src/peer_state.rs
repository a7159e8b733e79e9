//! The state received from other members that several threads need. The peers thread writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use holdfast_cluster::NodeId;
use holdfast_io::TlsPacketSink;
use parking_lot::Mutex;

use super::config_consistency::ConfigConsistencyChecker;
use super::counter_transport::CounterMessageListener;
use super::diagnostic_queries::DiagnosticQueries;
use super::failover_candidates::FailoverCandidates;
use super::fitness::SharedFitnessAssessor;
use super::frozen::{FreezeReport, FreezeTracker};
use super::heartbeat_transports::HeartbeatArrivalTimes;
use super::host_addresses::MemberHostNetworks;
use super::joining::JoinRequests;
use super::leader_messages::LeaderCommandQueues;
use super::pending_handovers::HandoverRequest;
use super::remote_session_commands::RemoteCommandQueue;
use super::reports::Report;
use super::request_queue::RequestQueue;
use super::restart_lock::RestartLock;
use super::share_claim::ShareClaim;
use super::topics::{Topic, TopicListeners};

/// Maximum queued handover requests. Further requests are ignored, and their sender then moves the groups
/// itself.
const HAND_OVERS_MAX: usize = 64;

/// A message or state change of another member, for the table's thread.
#[derive(Debug)]
pub enum PeerNotification {
    /// A message of the Raft group.
    Raft(Vec<u8>),
    /// A heartbeat or its reply.
    Probe(NodeId, Vec<u8>),
    /// Nothing listens at the member's address any more, so its process has exited.
    Gone(NodeId),
    /// The member belongs to a cluster that was recovered without this node.
    Superseded(NodeId),
}

/// The state received from other members, shared with [`super::Members`].
#[derive(Debug)]
pub struct SharedPeerState {
    pub consistency: Arc<ConfigConsistencyChecker>,
    pub fitness: Arc<SharedFitnessAssessor>,
    pub counters: Arc<CounterMessageListener>,
    pub leader_commands: LeaderCommandQueues,
    pub remote_commands: RemoteCommandQueue,
    pub queries: DiagnosticQueries,
    pub heartbeats: HeartbeatArrivalTimes,
    pub failover: FailoverCandidates,
    pub hosts: MemberHostNetworks,
    pub join_requests: JoinRequests,
    pub trunks: super::trunk_reports::TrunkReports,
    pub topics: TopicListeners,
    pub frozen: FreezeTracker,
    /// Set when a member connects, because it may have missed earlier reports.
    pub peer_connected: AtomicBool,
    /// An operator has drained this node.
    pub(crate) drained: AtomicBool,
    pub(crate) share_claim: ShareClaim,
    /// Set while this node is out of service to attach the XDP program.
    pub(crate) resets_links: AtomicBool,
    /// Members that are being stopped.
    pub stopping: ArcSwap<BTreeSet<NodeId>>,
    /// Lets only one member restart at a time. It is used only while this node is the leader.
    pub(crate) restart_lock: Mutex<RestartLock>,
    /// The boot ID of each member's most recently connected process.
    boots: Mutex<BTreeMap<NodeId, u64>>,
    pub handovers: RequestQueue<HandoverRequest, HAND_OVERS_MAX>,
    /// Passes packets that other members relay over TLS to the packet threads. It is set later, because those
    /// threads start after the peer connections.
    pub packet_sink: OnceLock<TlsPacketSink>,
}

impl SharedPeerState {
    pub fn new(consistency: ConfigConsistencyChecker) -> Self {
        let topics = TopicListeners::default();
        let (consistency, fitness) = (Arc::new(consistency), Arc::<SharedFitnessAssessor>::default());
        topics.listen(Topic::Settings, consistency.clone());
        topics.listen(Topic::Fitness, fitness.clone());
        FreezeReport::listen(&topics);
        let counters = Arc::<CounterMessageListener>::default();
        topics.listen(Topic::Counters, counters.clone());
        Self {
            stopping: ArcSwap::default(),
            restart_lock: Mutex::default(),
            boots: Mutex::default(),
            handovers: RequestQueue::default(),
            consistency,
            fitness,
            counters,
            leader_commands: LeaderCommandQueues::default(),
            remote_commands: RemoteCommandQueue::default(),
            queries: DiagnosticQueries::default(),
            heartbeats: HeartbeatArrivalTimes::default(),
            failover: FailoverCandidates::default(),
            hosts: MemberHostNetworks::default(),
            join_requests: JoinRequests::default(),
            trunks: Default::default(),
            topics,
            frozen: FreezeTracker::default(),
            peer_connected: AtomicBool::new(false),
            drained: AtomicBool::new(false),
            share_claim: ShareClaim::default(),
            resets_links: AtomicBool::new(false),
            packet_sink: OnceLock::new(),
        }
    }

    /// Records that an operator has drained this node.
    pub fn handle_drain(&self) {
        self.share_claim.handle_drain();
        self.drained.store(true, Relaxed);
    }

    /// Records that a member has connected. Its stopping flag survives reconnects of the same process, and is
    /// cleared for a new process.
    pub fn handle_connected(&self, node: NodeId, boot: u64) {
        let mut boots = self.boots.lock();
        if boots.insert(node, boot) != Some(boot) {
            self.set_stopping(node, false);
            FreezeReport::listen(&self.topics).0.lock().remove(node);
        }
    }

    /// Returns the boot ID of the member's most recently connected process.
    pub(crate) fn boot_id(&self, node: NodeId) -> Option<u64> {
        let boots = self.boots.lock();
        boots.get(&node).copied()
    }

    pub fn set_stopping(&self, node: NodeId, is_stopping: bool) {
        self.stopping.rcu(|stopping| {
            let mut stopping = BTreeSet::clone(stopping);
            match is_stopping {
                true => stopping.insert(node),
                false => stopping.remove(&node),
            };
            stopping
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config_consistency::ConfigDigests;

    #[test]
    fn stopping_flag_survives_reconnects_but_not_a_restart() {
        let own = ConfigDigests::decode(&[&[1_u8][..], &[0; 48]].concat()).expect("three digests");
        let peer_state = SharedPeerState::new(ConfigConsistencyChecker::new(own, (1, 1)));
        let is_stopping = |node| peer_state.stopping.load().contains(&node);
        peer_state.handle_connected(NodeId::new(2), 70);
        peer_state.handle_connected(NodeId::new(3), 80);
        peer_state.set_stopping(NodeId::new(2), true);
        peer_state.handle_connected(NodeId::new(2), 70);
        peer_state.handle_connected(NodeId::new(3), 81);
        assert!(is_stopping(NodeId::new(2)), "the same process reconnected");
        peer_state.handle_connected(NodeId::new(2), 71);
        assert!(!is_stopping(NodeId::new(2)));
        peer_state.set_stopping(NodeId::new(4), true);
        peer_state.handle_connected(NodeId::new(4), 90);
        assert!(!is_stopping(NodeId::new(4)), "the sender's boot ID is unknown");
    }
}
