//! Simulates the packet threads with the daemon's forwarding table and classifier, without sockets.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use holdfast_config::Config;
use holdfast_control::engine::ControlPlaneState;
use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::encapsulation::HEADER_MAX;
use holdfast_dataplane::ipsec::{self, InterfaceIndex, PayloadKind, SasAndInterfaces};
use holdfast_dataplane::uplink::{self, ShardSettings, UplinkAction};
use holdfast_dataplane::{DropReason, Encapsulation, ForwardingTable, TableUpdate, lcp_echo};
use holdfast_io::InboundMessage;
use holdfast_io::inbound::is_terminate_request;
use holdfast_members::peers::{Frame, TcpForwardedPacket};
use holdfast_ppp::frame;
use holdfast_ppp::iana::protocol;
use holdfast_ppp_client::{PACKETS_PER_PING, packet};
use holdfast_table::forwarding::packet_path::DataplaneControl;
use holdfast_table::indexes::directory::TunnelIndexEntry;

use super::Event;

/// One packet thread serves all shards.
const POLICY: ShardSettings =
    ShardSettings { shard: 0, shards: 1, own_address: std::net::Ipv4Addr::UNSPECIFIED, has_tun: true };

/// Every node has one network interface, which is treated as an IPsec interface.
const INTERFACE: InterfaceIndex = InterfaceIndex::MIN;

#[derive(Clone, Debug)]
pub(super) struct SimulatedPacketPath(pub(super) Arc<Mutex<ForwardingTable>>);

impl DataplaneControl for SimulatedPacketPath {
    fn shards(&self) -> usize {
        POLICY.shards
    }

    fn update(&self, update: TableUpdate) {
        self.0.lock().expect("not poisoned").apply(update);
    }

    fn path_mtu(&mut self, _: &TunnelIndexEntry) -> Option<u16> {
        None
    }

    fn ipsec_interface(&self, _: &TunnelIndexEntry) -> Option<InterfaceIndex> {
        Some(INTERFACE)
    }
}

impl SimulatedPacketPath {
    pub(super) fn new(config: &Config) -> Self {
        let mut table = ForwardingTable::new(&config.node.listen);
        let channels = SasAndInterfaces::new(vec![(INTERFACE, "ipsec0".to_owned())], Vec::new());
        table.apply(TableUpdate::IpsecRules(Arc::new(config.ipsec_rules())));
        table.apply(TableUpdate::IpsecChannels(Arc::new(channels)));
        Self(Arc::new(Mutex::new(table)))
    }

    /// Whether a packet thread would send this. It blocks a tunnel whose row has lost its IPsec mode.
    pub(super) fn may_send(&self, event: &Event) -> bool {
        let tunnel = match event {
            Event::Control { tunnel, .. } => *tunnel,
            Event::Frame { ids: (tunnel, _), .. } | Event::RideThroughReply { tunnel, .. } => Some(*tunnel),
            _ => None,
        };
        let table = self.0.lock().expect("not poisoned");
        let tunnel = tunnel.and_then(|id| table.tunnel(id.get()));
        tunnel.is_none_or(|tunnel| table.ipsec().egress(tunnel, PayloadKind::Data).is_some())
    }

    /// Classifies a datagram, and handles LCP echoes and switched frames directly. Returns the packet if it
    /// is for the control plane.
    pub(super) fn classify(
        &self,
        shared: &ControlPlaneState,
        from: SocketAddr,
        mut octets: Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Option<InboundMessage> {
        let table = &mut *self.0.lock().expect("not poisoned");
        let now_ms = shared.clock.since_boot().as_millis() as u64;
        let ppp =
            |tunnel, session, frame: &[u8]| InboundMessage::Ppp { tunnel, session, frame: frame.to_vec() };
        let to = shared.config.load().node.listen[0];
        let arrival = table.ipsec().arrival(from, to.ip(), 0, INTERFACE.get());
        if !ipsec::admits(table, arrival, to.ip(), &octets) {
            return None;
        }
        match uplink::classify(table, &POLICY, from, &mut octets, now_ms) {
            UplinkAction::Anchored { session, frame } => {
                forward_to_owner(shared, table, session, &octets[frame]);
                None
            }
            UplinkAction::Packet { session, packet } => {
                answer_ping(shared, table, session, &octets[packet], events)
            }
            UplinkAction::Control { tunnel, end } => {
                Some(InboundMessage::Control { from, to, tunnel, datagram: octets[..end].to_vec() })
            }
            UplinkAction::Ppp { tunnel, session, frame } => Some(ppp(tunnel, session, &octets[frame])),
            UplinkAction::Early { tunnel, session, frame } => {
                shared.cluster.is_some().then(|| ppp(tunnel, session, &octets[frame]))
            }
            UplinkAction::LcpEcho { session, packet } => {
                lcp_echo::answer(&mut octets[packet.clone()], table.session(session).magics);
                events.push(send(table, session, frame::encode(protocol::LCP, &octets[packet])));
                None
            }
            UplinkAction::Switched { session, to, frame } => {
                let (entry, frame) = (table.session(session), &octets[frame]);
                entry.shared.count_received(POLICY.shard, frame.len());
                let to = table.find_session(to.0.get(), to.1.get());
                events.extend(to.map(|to| send(table, to, frame.to_vec())));
                is_terminate_request(frame).then(|| ppp(table.tunnel_of(entry).id, entry.id, frame))
            }
            UplinkAction::Drop(DropReason::UnknownTunnel) if shared.cluster.is_some() => {
                let (tunnel, message) = uplink::early_control(&from, &octets)?;
                Some(InboundMessage::EarlyControl { from, to, tunnel, datagram: octets[message].to_vec() })
            }
            UplinkAction::Echo { .. }
            | UplinkAction::Ethernet { .. }
            | UplinkAction::ForeignSource { .. }
            | UplinkAction::Foreign { .. }
            | UplinkAction::Drop(_) => None,
        }
    }

    /// Processes an MPPE frame that another node has forwarded. Returns any resulting input for the control
    /// plane.
    pub(super) fn handle_inter_node_packet(
        &self,
        shared: &ControlPlaneState,
        passed: TcpForwardedPacket,
        events: &mut Vec<Event>,
    ) -> Option<InboundMessage> {
        let table = &mut *self.0.lock().expect("not poisoned");
        let TcpForwardedPacket { tunnel, mut packet } = passed;
        let (session, frame) = packet.split_first_chunk_mut()?;
        let ids = (tunnel as u16, u16::from_be_bytes(*session));
        match uplink::classify_forwarded(
            table,
            &POLICY,
            ids,
            frame,
            shared.clock.since_boot().as_millis() as u64,
        ) {
            UplinkAction::Packet { session, packet } => {
                answer_ping(shared, table, session, &frame[packet], events)
            }
            _ => None,
        }
    }
}

fn forward_to_owner(shared: &ControlPlaneState, table: &ForwardingTable, session: u32, frame: &[u8]) {
    let session = table.session(session);
    let (tunnel, published) = (table.tunnel_of(session).id, shared.table.published());
    let owner = published.owner(tunnel.group());
    if let Some(cluster) = shared.cluster.as_ref().filter(|_| owner != published.me()) {
        let packet = [&session.id.get().to_be_bytes(), frame].concat();
        cluster.send(owner, Frame::Passed(TcpForwardedPacket { tunnel: tunnel.get().into(), packet }));
    }
}

/// Answers a ping by encrypting a burst of packets, to use up MPPE keys, and sending only the last. Only
/// subscribers with MPPE send IP packets. Unlike a packet thread, this does not queue packets when the
/// reserved keys have run out.
fn answer_ping(
    shared: &ControlPlaneState,
    table: &mut ForwardingTable,
    index: u32,
    packet: &[u8],
    events: &mut Vec<Event>,
) -> Option<InboundMessage> {
    let (now, from) = (shared.clock.since_boot(), *table.cipher(index)?.send_position());
    let encrypt = |_| {
        let mut buffer = [&[0; HEADROOM], packet].concat();
        let start = downlink::encapsulate_encrypted(table, index, &POLICY, &mut buffer, packet.len(), None)?;
        Some(buffer.split_off(start))
    };
    let last = (0..PACKETS_PER_PING).map_while(encrypt).last();
    let cipher = table.cipher(index)?;
    if last.is_none() {
        cipher.note_waiting(now);
    }
    let (until, request) = (cipher.send_position().next(), cipher.poll_request(now));
    let session = table.session(index);
    let tunnel = table.tunnel_of(session);
    if let Some(message) = last {
        events.push(Event::KeysUsed { from, until });
        let packet = &message[table.encapsulation(session).lead(false)..];
        events.push(send(table, index, frame::encode(packet::PROTOCOL_MPPE, packet)));
    }
    request.map(|request| InboundMessage::Mppe {
        tunnel: tunnel.id,
        session: session.id,
        request: Box::new(request),
    })
}

fn send(table: &ForwardingTable, session: u32, frame: Vec<u8>) -> Event {
    let session = table.session(session);
    let tunnel = table.tunnel_of(session);
    Event::Frame {
        ids: (tunnel.id, session.id),
        to: tunnel.peer,
        message: data_message(table.encapsulation(session), &frame),
        frame,
        known: None,
    }
}

pub(super) fn data_message(encapsulation: Encapsulation, frame: &[u8]) -> Vec<u8> {
    let mut buffer = [&[0; HEADER_MAX], frame].concat();
    let start = encapsulation.write(&mut buffer, HEADER_MAX, None);
    buffer.split_off(start)
}
