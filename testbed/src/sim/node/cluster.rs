//! Cluster communication of a simulated process: the failure detector, and the frames that the engines
//! exchange.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use holdfast_cluster::{NodeId, Timers, liveness, replica};
use holdfast_control::engine::session_commands;
use holdfast_members::peers::tags::{MessageKind, classify};
use holdfast_members::peers::{Frame, RelayedControlMessage, StreamPauseTracker};
use holdfast_members::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};
use holdfast_members::traffic::TrafficTotals;
use holdfast_members::traffic::exchange::CounterExchange;
use holdfast_members::{ClusterView, PeerNotification, has_applied, raft_datagrams, relay_codec};
use holdfast_protocol::TunnelId;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::v3::Transport;
use holdfast_table::ProposalReplyTarget;
use holdfast_table::thread::failure_detector::LocalStatus;
use holdfast_table::thread::failure_detector::decisions::{DetectorInputs, FailoverCause, MemberSnapshot};
use holdfast_telemetry::metrics::Counter;

use super::process::{Process, ProcessOutput};
use super::table::TableThreadInput;
use super::wire::NodeMessage;
use crate::sim::facts::ObservedEvent;
use crate::sim::setup::SimulationParams;

/// The other members, as seen by the engines (the daemon's I/O-free control logic).
#[derive(Debug)]
pub(super) struct SimulatedClusterView {
    pub(super) isolation_limit: Duration,
    is_billing: bool,
    exchange: Arc<CounterExchange>,
    known: Mutex<ClusterState>,
}

/// What the failure detector has published at its last tick, and the frames that wait to be sent.
#[derive(Debug, Default)]
struct ClusterState {
    group: replica::Members,
    others: Vec<NodeId>,
    members: Arc<MemberSnapshot>,
    frames: Vec<(NodeId, Frame)>,
}

impl SimulatedClusterView {
    pub(super) fn new(setup: &SimulationParams, exchange: Arc<CounterExchange>) -> Self {
        Self {
            isolation_limit: setup.isolation_limit,
            is_billing: setup.billing,
            exchange,
            known: Mutex::default(),
        }
    }

    pub(super) fn set_group(&self, group: replica::Members) {
        self.known().group = group;
    }

    fn known(&self) -> MutexGuard<'_, ClusterState> {
        self.known.lock().expect("not poisoned")
    }
}

impl ClusterView for SimulatedClusterView {
    fn is_alive(&self, node: NodeId) -> bool {
        self.known().others.contains(&node)
    }

    fn has_applied(&self, node: NodeId, index: u64) -> bool {
        let known = self.known();
        has_applied(&known.group, &known.members.applied, node, index)
    }

    fn fresh_until(&self) -> Duration {
        self.known().members.lease_until
    }

    fn timers(&self) -> Timers {
        self.known().members.timing.timers
    }

    fn horizon(&self) -> u64 {
        self.known().members.horizon
    }

    fn isolation_limit(&self) -> Duration {
        self.isolation_limit
    }

    fn addresses(&self) -> Vec<IpAddr> {
        Vec::new()
    }

    fn traffic_elsewhere(&self, acct_session_id: &str) -> TrafficTotals {
        self.exchange.reports.of(acct_session_id)
    }

    fn traffic_reported_until(&self) -> Duration {
        match self.is_billing {
            true => self.exchange.freshness.reported_until(),
            false => Duration::MAX,
        }
    }

    fn send(&self, to: NodeId, frame: Frame) -> bool {
        self.known().frames.push((to, frame));
        true
    }

    fn broadcast(&self, message: &[u8]) {
        let ClusterState { others, frames, .. } = &mut *self.known();
        frames.extend(others.iter().map(|to| (*to, Frame::Message(message.to_vec()))));
    }
}

/// How often this process may still relay each message: once for each copy that came from a LAC, or that was
/// relayed to it as the owner or, for a control message, as a former owner.
#[derive(Debug, Default)]
pub(super) struct RelayBudget(HashMap<Vec<u8>, u32>);

impl RelayBudget {
    pub(super) fn note_datagram(&mut self, octets: &[u8]) {
        match header::decode(octets) {
            Ok(Packet::Data(packet)) => self.note(packet.payload),
            // An L2TPv3 frame gains its Address and Control fields if its session is switched.
            Err(_) if octets.starts_with(&[0, 3]) => {
                let frame = &octets[Transport::Udp.lead() + crate::sim::lac::COOKIE..];
                self.note(frame);
                self.note(&[&[0xff, 0x03], frame].concat());
            }
            Ok(Packet::Control(_)) | Err(_) => self.note(octets),
        }
    }

    fn note(&mut self, message: &[u8]) {
        *self.0.entry(message.to_vec()).or_default() += 1;
    }

    fn take(&mut self, message: &[u8]) -> bool {
        self.0.get_mut(message).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
    }
}

impl Process {
    /// Processes a message from another node.
    pub(crate) fn on_wire(&mut self, from: u64, wire: NodeMessage) {
        let node = NodeId::new(from);
        if wire.is_stream() {
            self.note_stream(from);
            self.raft_copies.note_frame(self.now, node);
        }
        let started = StreamPauseTracker::new(self.started);
        let pauses = self.pauses.entry(from).or_insert(started);
        if wire.is_stream() {
            pauses.note_frame(self.now);
        }
        match wire {
            NodeMessage::Probe(_) | NodeMessage::RaftCopy(_) => self.heartbeats.record_udp(self.now, node),
            NodeMessage::StreamProbe(_) | NodeMessage::Beat => self.heartbeats.record_tcp(self.now, node),
            _ => {}
        }
        match wire {
            NodeMessage::Beat => return,
            NodeMessage::Relay(relay) if pauses.is_stale(&relay) => {
                return self.runtime.shared.metrics.count(Counter::SetupStale);
            }
            NodeMessage::Raft(octets) => self.inbox.push_back(TableThreadInput::Message(octets)),
            NodeMessage::RaftCopy(_) if !self.raft_copies.accepts(self.now, node) => return,
            NodeMessage::RaftCopy(copy) => self
                .inbox
                .extend(raft_datagrams::decode(&copy).map(|it| TableThreadInput::Message(it.to_vec()))),
            NodeMessage::Refused => return self.tell_detector(&PeerNotification::Gone(node)),
            NodeMessage::Probe(probe) | NodeMessage::StreamProbe(probe) => {
                // Track which nodes could take over. Only a node that is unwell or has no lease needs this, and
                // decoding every heartbeat twice would slow the simulation down.
                if self.members.lease_until <= self.now || self.health.health != liveness::Health::Well {
                    self.health.candidates.note(self.now, node, &probe);
                }
                return self.tell_detector(&PeerNotification::Probe(node, probe));
            }
            NodeMessage::Relay(relay) => self.on_relay(relay),
            NodeMessage::Passed(passed) => self.runtime.handle_passed(passed),
            NodeMessage::Message(message) => self.on_member_message(node, &message).expect("a valid message"),
            NodeMessage::Tallies(message) => self.on_tallies(node, &message),
            NodeMessage::Connected => self.counters.exchange.resynchronize(node),
            NodeMessage::Counters(report) => self.counters.take_report(from, &report),
        }
        self.drain();
    }

    fn on_member_message(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let shared = &self.runtime.shared;
        match classify(message)? {
            MessageKind::Topic(_) => self.topics.take(from, message).then_some(())?,
            MessageKind::SessionCommand => {
                session_commands::execute(shared, &RemoteSessionCommand::decode(message)?)
            }
            MessageKind::EchoReply => {
                shared.table.published().signs.note(EchoReplyNotice::decode(message)?.0)
            }
            kind => panic!("the simulation does not handle {kind:?}"),
        }
        Some(())
    }

    fn on_relay(&mut self, relay: RelayedControlMessage) {
        let (message, epoch, is_control) = (relay.octets.clone(), relay.epoch, relay.session.is_none());
        let packet = relay_codec::from_relay(relay).expect("a valid encoding");
        let published = self.runtime.shared.table.published();
        let current = |tunnel: TunnelId| u64::from(published.epoch(tunnel.group()).get());
        let will_own = |tunnel| epoch > current(tunnel);
        let has_moved = |tunnel| is_control && epoch < current(tunnel);
        // An SCCRQ that turns out to be a retransmission goes on to the owner of its tunnel.
        if relay_codec::tunnel_of(&packet).is_none_or(|tunnel| {
            published.owns(tunnel) || will_own(tunnel) || has_moved(tunnel) || !self.runtime.has_groups()
        }) {
            self.relay_budget.note(&message);
        }
        self.runtime.handle_packet(packet);
    }

    /// Sends what the engines have queued for other members.
    pub(super) fn send_frames(&mut self) {
        let frames = std::mem::take(&mut self.cluster.known().frames);
        for (to, frame) in frames {
            let wire = match frame {
                Frame::Message(message) => NodeMessage::Message(message),
                Frame::Counters(report) => NodeMessage::Counters(report),
                Frame::Passed(passed) => NodeMessage::Passed(passed),
                Frame::Relay(relay) => {
                    let before = u32::from(!self.relay_budget.take(&relay.octets));
                    self.fact(ObservedEvent::Relayed { node: self.id, before });
                    NodeMessage::Relay(relay)
                }
                other => panic!("unexpected engine output: {other:?}"),
            };
            self.send(to, wire);
        }
    }

    pub(super) fn send(&mut self, to: NodeId, wire: NodeMessage) {
        let (to, after) = (to.get(), Duration::ZERO);
        self.out.push(ProcessOutput::Message { to, after, message: wire });
    }

    /// Returns the other members that are alive.
    pub(super) fn others(&self) -> Vec<NodeId> {
        self.cluster.known().others.clone()
    }

    /// Runs one tick of the failure detector, and carries out its decisions.
    pub(super) fn detect_failures(&mut self) {
        for (from, applied) in self.runtime.table.take_decided_assigns() {
            self.detector.handle_result(from, applied);
        }
        let inputs = DetectorInputs {
            own: LocalStatus {
                incarnation: self.runtime.shared.table.published().incarnation(),
                applied: self.runtime.table.handed_out(),
                health: self.health.health,
            },
            shortest_timeout: self
                .shortest_timeout
                .max(self.heartbeats.needed_timeout(self.now))
                .max(self.runtime.shared.table.published().mass_redial.needed_timeout(self.now)),
            reachability: self.watch.reach.unwrap_or_default(),
            unfit: Default::default(),
            witnesses: &self.witnesses,
        };
        let (is_witness, replica) = (self.witnesses.contains(&self.node()), self.runtime.table.replica_mut());
        let decided = self.detector.step(self.now, replica, &inputs);
        self.detector
            .step_down_if_witness(replica, is_witness, || decided.members.unwilling_leaders(&self.witnesses));
        // The detector repeats a transfer that fails.
        decided.next_leader.into_iter().for_each(|next| _ = replica.transfer_leadership(next));
        self.send_probes();
        self.publish(decided.members);
        decided.timers.into_iter().for_each(|timers| self.propose(timers));
        for (assign, cause) in decided.assigns {
            if matches!(cause, FailoverCause::NoRouteToLacs | FailoverCause::NoRouteToCore) {
                self.fact(ObservedEvent::Handover {
                    node: self.id,
                    from: assign.from,
                    targets: assign.alive.clone(),
                });
            }
            self.runtime.table.propose(ProposalReplyTarget::Assign(NodeId::new(assign.from)), assign.into());
        }
    }

    /// Whether this process could send PPP frames at its last input.
    pub fn has_lease(&self) -> bool {
        self.now < self.members.lease_until
    }

    /// The failure timeout by which this process paces failovers and elections.
    pub(crate) fn failure_timeout(&self) -> Duration {
        self.members.timing.needed_timeout.min(Timers::TIMEOUT_MAX).max(self.members.timing.timers.timeout())
    }

    /// This process's view of the cluster, for a trace.
    pub(crate) fn describe(&self) -> String {
        let (leadership, members) = (self.replica().leadership(), &self.members);
        let alive = members.services.iter().map(|(node, service)| (node.get(), service.surely));
        format!(
            "term {}, leader {:?}, lease {}, timeout {:?}, {:?}, alive {:?}",
            leadership.term,
            leadership.leader.map(NodeId::get),
            self.now < members.lease_until,
            self.failure_timeout(),
            self.health.health,
            Vec::from_iter(alive),
        )
    }

    fn publish(&mut self, members: MemberSnapshot) {
        self.members = Arc::new(members);
        let mut known = self.cluster.known();
        known.others = self.members.alive.iter().copied().filter(|node| *node != self.node()).collect();
        known.members = self.members.clone();
    }

    fn tell_detector(&mut self, input: &PeerNotification) {
        // The heartbeat of a node that is not a member is dropped.
        let _ = self.detector.handle_input(self.now, input);
        self.send_probes();
    }

    fn send_probes(&mut self) {
        while let Some(output) = self.detector.poll_output() {
            match output {
                liveness::Output::Send { to, octets } => {
                    self.send(to, NodeMessage::Probe(octets.clone()));
                    self.send(to, NodeMessage::StreamProbe(octets));
                }
                liveness::Output::LacksQuorum(lacks_quorum) => self.lacks_quorum = lacks_quorum,
                liveness::Output::Down(_) | liveness::Output::Back(_) => {}
            }
        }
    }
}
