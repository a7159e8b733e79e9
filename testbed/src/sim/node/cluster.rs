//! Cluster communication of a simulated process: the failure detector, and the frames that the engines
//! exchange.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use holdfast_cluster::{NodeId, Timers, liveness, replica};
use holdfast_control::engine::session_commands;
use holdfast_protocol::TunnelId;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::v3::Transport;
use holdfast_runtime::members::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};
use holdfast_runtime::members::{ClusterView, has_applied, relay_codec};
use holdfast_runtime::peers::{Frame, RelayedControlMessage, StreamPauseTracker};
use holdfast_runtime::table::ProposalReplyTarget;
use holdfast_runtime::table::thread::failure_detector::{LocalStatus, rules};
use holdfast_runtime::traffic::TrafficTotals;
use holdfast_runtime::traffic::exchange::CounterExchange;

use super::process::{Process, ProcessOutput};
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
    others: BTreeSet<NodeId>,
    fresh_until: Duration,
    timers: Timers,
    horizon: u64,
    applied: std::collections::BTreeMap<NodeId, u64>,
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
        has_applied(&known.group, &known.applied, node, index)
    }

    fn fresh_until(&self) -> Duration {
        self.known().fresh_until
    }

    fn timers(&self) -> Timers {
        self.known().timers
    }

    fn horizon(&self) -> u64 {
        self.known().horizon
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

    fn order_all(&self, order: &[u8]) {
        let ClusterState { others, frames, .. } = &mut *self.known();
        frames.extend(others.iter().map(|to| (*to, Frame::Order(order.to_vec()))));
    }
}

/// How often this process may still relay each message: once for each copy that came from a LAC, or that was
/// relayed to it as the owner.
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
    pub fn on_wire(&mut self, from: u64, wire: NodeMessage) {
        if wire.is_stream() {
            self.note_stream(from);
        }
        let started = StreamPauseTracker::new(self.started);
        let pauses = self.pauses.entry(from).or_insert(started);
        if wire.is_stream() {
            pauses.note_frame(self.now);
        }
        match wire {
            NodeMessage::Beat => return,
            NodeMessage::Relay(relay) if pauses.is_stale(&relay) => return,
            NodeMessage::Raft(octets) => {
                self.inbox.push_back(super::table::TableThreadInput::Message(octets))
            }
            NodeMessage::Probe(probe) | NodeMessage::StreamProbe(probe) => {
                // Track which nodes could take over. Only a node that is unwell or has no lease needs this, and
                // decoding every heartbeat twice would slow the simulation down.
                if self.cluster.fresh_until() <= self.now || self.health.health != liveness::Health::Well {
                    self.health.candidates.note(self.now, NodeId::new(from), &probe);
                }
                // A malformed heartbeat is dropped.
                let _ = self.liveness.handle_message(self.now, NodeId::new(from), &probe);
                return self.send_probes();
            }
            NodeMessage::Relay(relay) => self.on_relay(relay),
            NodeMessage::Passed(passed) => self.runtime.handle_passed(passed),
            NodeMessage::Order(order) if self.topics.take(NodeId::new(from), &order) => {}
            NodeMessage::Order(order) => {
                match (RemoteSessionCommand::decode(&order), EchoReplyNotice::decode(&order)) {
                    (Some(order), _) => session_commands::execute(&self.runtime.shared, &order),
                    (None, Some(EchoReplyNotice(ids))) => {
                        self.runtime.shared.table.published().signs.note(ids)
                    }
                    (None, None) => panic!("unknown command: {order:?}"),
                }
            }
            NodeMessage::Tallies(message) => self.on_tallies(NodeId::new(from), &message),
            NodeMessage::Connected => self.counters.exchange.resynchronize(NodeId::new(from)),
            NodeMessage::Counters(report) => self.counters.take_report(from, &report),
        }
        self.drain();
    }

    fn on_relay(&mut self, relay: RelayedControlMessage) {
        let (message, epoch) = (relay.octets.clone(), relay.epoch);
        let packet = relay_codec::from_relay(relay).expect("a valid encoding");
        let published = self.runtime.shared.table.published();
        let will_own = |tunnel: TunnelId| epoch > u64::from(published.epoch(tunnel.group()).get());
        // An SCCRQ that turns out to be a retransmission goes on to the owner of its tunnel.
        if relay_codec::tunnel_of(&packet)
            .is_none_or(|tunnel| published.owns(tunnel) || will_own(tunnel) || !self.runtime.has_groups())
        {
            self.relay_budget.note(&message);
        }
        self.runtime.handle_packet(packet);
    }

    /// Sends what the engines have queued for other members.
    pub(super) fn send_frames(&mut self) {
        let frames = std::mem::take(&mut self.cluster.known().frames);
        for (to, frame) in frames {
            let wire = match frame {
                Frame::Order(order) => NodeMessage::Order(order),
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
        self.cluster.known().others.iter().copied().collect()
    }

    /// One tick of the failure detector.
    pub(super) fn detect_failures(&mut self) {
        for (from, applied) in self.runtime.table.take_decided_assigns() {
            self.liveness.handle_verdict(from, applied);
        }
        let timers = self.replica().table().timers();
        let own = LocalStatus {
            incarnation: self.runtime.shared.table.published().incarnation(),
            applied: self.runtime.table.handed_out(),
            health: self.health.health,
        };
        rules::update_view(&mut self.liveness, self.now, self.runtime.table.replica(), own);
        self.liveness.handle_timeout(self.now);
        self.send_probes();
        let mut known = self.cluster.known();
        known.others = self.liveness.alive().into_keys().filter(|node| *node != self.node()).collect();
        known.fresh_until = self.liveness.fresh_until().unwrap_or(Duration::MAX);
        (known.timers, known.horizon) = (timers, self.liveness.horizon());
        known.applied = self.liveness.applied();
        drop(known);
        self.reassign_groups();
    }

    fn send_probes(&mut self) {
        while let Some(output) = self.liveness.poll_output() {
            match output {
                liveness::Output::Send { to, octets } => {
                    self.send(to, NodeMessage::Probe(octets.clone()));
                    self.send(to, NodeMessage::StreamProbe(octets));
                }
                liveness::Output::Lonely(lacks_quorum) => self.lacks_quorum = lacks_quorum,
                liveness::Output::Down(_) | liveness::Output::Back(_) => {}
            }
        }
    }

    /// On the leader, reassigns the tunnel groups that have no owner, or whose owner is down, unhealthy or
    /// without routes.
    fn reassign_groups(&mut self) {
        let due = self.liveness.reassign(self.now, &self.groups, &self.witnesses);
        let term = self.replica().leadership().term;
        for reassign in due {
            let (from, is_handover) = (reassign.from, reassign.steps_aside);
            let assign = rules::assign_command(reassign, term);
            if is_handover && !self.liveness.health()[&from].is_sick() {
                self.fact(ObservedEvent::Handover {
                    node: self.id,
                    from: from.get(),
                    targets: assign.alive.clone(),
                });
            }
            self.runtime.table.propose(ProposalReplyTarget::Assign(from), assign.into());
        }
    }
}
