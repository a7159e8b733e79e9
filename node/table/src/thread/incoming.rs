//! Receives the messages of other members, and dispatches each to the table thread, a shard, a packet thread or
//! [`SharedPeerState`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_cluster::{NodeId, replica};
use holdfast_io::{InboundMessage, clock};
use holdfast_protocol::TunnelId;
use holdfast_telemetry::metrics::{Counter, Metrics};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::TableHandle;
use crate::ended_calls::HistoryEvent;
use holdfast_members::config_consistency::ConfigDigests;
use holdfast_members::joining::JoinRequest;
use holdfast_members::leader_messages::LeaderMessage;
use holdfast_members::peers::tags::{MessageKind, classify};
use holdfast_members::peers::{Frame, Hello, PeerEventHandler, TcpForwardedPacket};
use holdfast_members::raft_datagrams::{self, RaftDatagramFilter};
use holdfast_members::remote_session_commands::{EchoReplyNotice, RemoteSessionCommand};
use holdfast_members::topics::Topic;
use holdfast_members::{
    PeerNotification, SharedPeerState, call_history_messages, host_addresses, pending_handovers, relay_codec,
    trace_messages,
};

/// Dispatches the messages of other members. It runs on the peers thread, and must not block.
#[derive(Debug)]
pub struct PeerDispatcher {
    table: TableHandle,
    shards: Vec<mpsc::Sender<InboundMessage>>,
    peer_state: Arc<SharedPeerState>,
    metrics: Arc<Metrics>,
    /// The members that have been connected since their process last exited.
    seen: Mutex<BTreeSet<NodeId>>,
    raft_copies: RaftDatagramFilter,
}

impl PeerDispatcher {
    pub fn new(
        table: TableHandle,
        shards: Vec<mpsc::Sender<InboundMessage>>,
        peer_state: Arc<SharedPeerState>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let _ = peer_state.counters.metrics.set(metrics.clone());
        peer_state.topics.listen(Topic::MassRedial, table.published().mass_redial.clone());
        peer_state.topics.listen(Topic::LateSccrq, table.published().late_sccrqs.clone());
        peer_state.topics.listen(Topic::Discarded, table.published().ride_through.discarded.clone());
        Self {
            table,
            shards,
            peer_state,
            metrics,
            seen: Mutex::default(),
            raft_copies: RaftDatagramFilter::default(),
        }
    }

    fn on_member_message(&self, from: NodeId, message: &[u8]) {
        let kind = classify(message);
        if kind.and_then(|kind| self.dispatch(from, kind, message)).is_none() {
            self.metrics.count(Counter::MemberMessagesIgnored);
            tracing::debug!(
                from = from.get(),
                ?kind,
                "ignoring an unknown command from a member with a newer version"
            );
        }
    }

    /// Returns `None` if the message cannot be decoded.
    fn dispatch(&self, from: NodeId, kind: MessageKind, message: &[u8]) -> Option<()> {
        use MessageKind as Kind;
        let (state, published) = (&self.peer_state, self.table.published());
        let queued = |has_room: bool| self.metrics.add(Counter::CommandsDropped, u64::from(!has_room));
        let record = |event| published.calls_over.note(&self.metrics, event);
        match kind {
            Kind::Disconnect => self.deliver(Some(relay_codec::decode_disconnect(message)?), 0),
            Kind::Topic(topic) => state.topics.deliver(topic, from, message).then_some(())?,
            Kind::ConfigDigests => state.consistency.changed(from, ConfigDigests::decode(message)?),
            Kind::Leader => queued(state.leader_commands.take(from, LeaderMessage::decode(message)?)),
            Kind::Handover => self.on_hand_over(from, pending_handovers::HandoverMessage::decode(message)?),
            Kind::SessionCommand => {
                queued(state.remote_commands.take(RemoteSessionCommand::decode(message)?))
            }
            Kind::EchoReply => published.signs.note(EchoReplyNotice::decode(message)?.0),
            Kind::HostNetworks => state.hosts.set(from, host_addresses::decode(message)?),
            // The transport has taken the valid ones.
            Kind::Revocations => return None,
            Kind::JoinRequest => state.join_requests.record(from, JoinRequest::decode(message)?),
            Kind::HistoryRecord => {
                record(HistoryEvent::Told(call_history_messages::decode(message)?.to_vec()))
            }
            Kind::ForgetUser => {
                record(HistoryEvent::Forget(call_history_messages::decode_forget(message)?.to_vec(), None))
            }
            Kind::Trace => trace_messages::handle_message(&published.tracer, from, message).then_some(())?,
            Kind::Diagnostics => queued(state.queries.take(from, message)?),
            Kind::TrunkReport => state.trunks.take(from, message).then_some(())?,
        }
        Some(())
    }

    fn on_totals(&self, from: NodeId, report: &[u8]) {
        let exchange = &self.peer_state.counters.exchange;
        let Some(taken) = exchange.handle_totals(clock::since_boot(), from, report) else {
            return tracing::debug!(from = from.get(), "ignoring a malformed traffic report");
        };
        self.metrics.add(Counter::ReportsRefused, taken.refused);
        if !taken.clock.is_zero() {
            self.peer_state.consistency.clock(from, taken.clock, clock::unix());
        }
    }

    fn on_raft(&self, from: NodeId, message: Vec<u8>) {
        match replica::sender(&message) == Some(from) {
            true => self.table.from_peer(PeerNotification::Raft(message)),
            false => self.metrics.count(Counter::RaftForged),
        }
    }

    fn on_heartbeat(&self, from: NodeId, octets: Vec<u8>) {
        self.peer_state.frozen.record_heartbeat(clock::since_boot(), from);
        self.peer_state.failover.note(clock::since_boot(), from, &octets);
        self.table.from_peer(PeerNotification::Probe(from, octets));
    }

    fn on_hand_over(&self, from: NodeId, message: pending_handovers::HandoverMessage) {
        match message {
            pending_handovers::HandoverMessage::Stopping => self.peer_state.set_stopping(from, true),
            pending_handovers::HandoverMessage::Drained => self.peer_state.handle_drain(),
            pending_handovers::HandoverMessage::HandOver(message) => {
                if !self.peer_state.handovers.push(message) {
                    tracing::warn!(from = from.get(), "too many pending handover requests; ignoring one");
                }
            }
        }
    }

    /// Handles a subscriber packet that another node has passed on because only the session's owner can
    /// process it. It goes directly to the packet thread of its tunnel.
    fn on_anchored_packet(&self, TcpForwardedPacket { tunnel, packet }: TcpForwardedPacket) {
        let tunnel = u16::try_from(tunnel).ok().and_then(TunnelId::new);
        let sink = self.peer_state.packet_sink.get();
        let taken = tunnel.zip(sink).is_some_and(|(tunnel, sink)| sink.take(tunnel, &packet));
        if !taken {
            self.metrics.count(Counter::PassedDropped);
        }
    }

    /// Sends a packet to the shard of its tunnel. An SCCRQ has no tunnel, so `spread` selects its shard.
    fn deliver(&self, packet: Option<InboundMessage>, spread: usize) {
        let shards = self.shards.len();
        let taken = packet.is_some_and(|packet| {
            let shard = relay_codec::tunnel_of(&packet)
                .map_or(spread % shards, |tunnel: TunnelId| tunnel.shard(shards));
            self.shards[shard].try_send(packet).is_ok()
        });
        if !taken {
            self.metrics.count(Counter::RelaysDropped);
        }
    }
}

impl PeerEventHandler for PeerDispatcher {
    fn on_frame(&self, from: NodeId, frame: Frame) {
        self.raft_copies.note_frame(clock::since_boot(), from);
        match frame {
            Frame::Raft(message) => self.on_raft(from, message),
            Frame::Relay(relayed) => {
                let spread = usize::from(relayed.from.port());
                self.deliver(relay_codec::from_relay(relayed), spread);
            }
            Frame::Message(message) => self.on_member_message(from, &message),
            Frame::Passed(passed) => self.on_anchored_packet(passed),
            Frame::Probe(octets) => {
                self.peer_state.heartbeats.record_tcp(clock::since_boot(), from);
                self.on_heartbeat(from, octets);
            }
            Frame::Counters(report) => self.on_totals(from, &report),
        }
    }

    fn on_datagram(&self, from: NodeId, octets: Vec<u8>) {
        self.peer_state.heartbeats.record_udp(clock::since_boot(), from);
        match raft_datagrams::decode(&octets) {
            Some(copy) if self.raft_copies.accepts(clock::since_boot(), from) => {
                self.on_raft(from, copy.to_vec())
            }
            Some(_) => {}
            None => self.on_heartbeat(from, octets),
        }
    }

    fn on_up(&self, node: NodeId, hello: Hello) {
        self.seen.lock().insert(node);
        self.peer_state.handle_connected(node, hello.boot);
        self.peer_state.counters.exchange.resynchronize(node);
        self.peer_state.peer_connected.store(true, Relaxed);
        tracing::info!(node = node.get(), program = hello.program, "connected to a member");
        self.peer_state.consistency.hello(node, &hello);
    }

    fn on_superseded(&self, node: NodeId) {
        self.table.from_peer(PeerNotification::Superseded(node));
    }

    fn on_down(&self, node: NodeId, refused: bool) {
        if refused {
            self.peer_state.counters.exchange.freshness.note_exit(clock::since_boot(), node);
            // Report an exit only for a member that was connected before.
            if self.seen.lock().remove(&node) {
                self.table.from_peer(PeerNotification::Gone(node));
            }
        } else {
            tracing::info!(node = node.get(), "disconnected from a member");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle;
    use holdfast_members::config_consistency::ConfigConsistencyChecker;

    fn dispatcher() -> (PeerDispatcher, mpsc::Receiver<InboundMessage>) {
        let metrics = Arc::new(Metrics::default());
        let (table, _end) = handle::channel(NodeId::new(1), metrics.clone());
        let (shard, delivered) = mpsc::channel(1);
        let own = ConfigDigests::decode(&[&[1_u8][..], &[0; 48]].concat()).expect("three digests");
        let peer_state = Arc::new(SharedPeerState::new(ConfigConsistencyChecker::new(own, (1, 1))));
        (PeerDispatcher::new(table, vec![shard], peer_state, metrics), delivered)
    }

    #[test]
    fn only_unknown_and_malformed_messages_are_counted_as_ignored() {
        let (incoming, _delivered) = dispatcher();
        let total_after = |message: &[u8]| {
            incoming.on_member_message(NodeId::new(2), message);
            incoming.metrics.get(Counter::MemberMessagesIgnored)
        };
        let mut valid = holdfast_members::recorded_messages::messages();
        valid.retain(|message| !matches!(classify(message), Some(MessageKind::Topic(_))));
        valid.push(Topic::Frozen.encode(b"{}"));
        valid.iter().for_each(|message| assert_eq!(total_after(message), 0, "{message:?}"));
        let invalid: [&[u8]; 5] = [&[], &[0x77; 9], &[0xec], &valid[1][..9], &Topic::Frozen.encode(b"{")];
        assert_eq!(invalid.map(total_after), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn disconnect_command_is_never_confused_with_other_messages() {
        let (incoming, mut delivered) = dispatcher();
        let told = |message| incoming.on_frame(NodeId::new(2), Frame::Message(message));
        for tunnel in (1..=u16::MAX).filter_map(TunnelId::new) {
            told(relay_codec::encode_disconnect(tunnel, None));
            let ended = delivered.try_recv().ok();
            assert_eq!(ended.as_ref().and_then(relay_codec::tunnel_of), Some(tunnel));
        }
        for user in ["a", "al", "bob", "anna"] {
            told(call_history_messages::encode_forget(user.as_bytes()));
            assert!(delivered.try_recv().is_err(), "{user}");
        }
        let mut events = incoming.table.published().calls_over.take().expect("not taken yet");
        let forgotten = std::iter::from_fn(|| events.try_recv().ok());
        let users = forgotten.filter_map(|event| match event {
            HistoryEvent::Forget(user, None) => String::from_utf8(user).ok(),
            _ => None,
        });
        assert!(users.eq(["a", "al", "bob", "anna"]));
    }
}
