//! Sends a shard's output to the LACs: control plane messages, and packets for subscribers.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_dataplane::downlink::{self, DownlinkAction, HEADROOM};
use holdfast_dataplane::fragment::Fragments;
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::ipsec::{IpsecPath, PayloadKind, Protection};
use holdfast_dataplane::table::Tunnel;
use holdfast_dataplane::{DropReason, SharedSessionState, header};
use holdfast_protocol::{SessionId, TunnelId};

use super::Worker;
use crate::batch::{BATCH, Destination};
use crate::handle::PppFrameAddressing;
use crate::inbound::InboundMessage;
use crate::mailbox::{OUTGOING_CAPACITY, OutgoingMessage};
use crate::mirror::Content;
use crate::socket::ShardSocket;
use crate::{MAX_DATAGRAM, clock};

/// Maximum control plane messages to send per loop iteration.
const OUTGOING_PER_ROUND: usize = 4 * BATCH;
/// TOS or Traffic Class of the messages that keep tunnels and PPP links up: CS6, network control
/// (RFC 4594 §3.1). A congested backhaul drops other traffic first.
pub(super) const CONTROL_TOS: u8 = 48 << 2;
/// TOS of all data messages of a sequenced or encrypted session, regardless of the inner DSCP
/// (RFC 2983 §4.1). Packets with different DSCPs can be reordered, and the receiver drops late packets.
pub(super) const SEQUENCED_TOS: u8 = 0;
/// TOS of all datagrams inside IPsec, including control messages. They share an SA, and the receiver would
/// drop a reordered packet as a replay (RFC 4301 §4.1).
const IPSEC_TOS: u8 = 0;

impl Worker {
    pub(super) fn send_outgoing(&mut self) {
        for _ in 0..OUTGOING_PER_ROUND {
            let Ok(message) = self.shard.mailbox.outgoing.try_recv() else {
                break;
            };
            // The message's tunnel may be new, and its table entry determines whether the message needs
            // IPsec.
            self.apply_table_updates();
            let result = match *message {
                OutgoingMessage::Control { tunnel, local, peer, datagram } => {
                    self.send_control(tunnel, local, peer, &datagram)
                }
                OutgoingMessage::Ppp { route, frame, fresh_until } => {
                    self.send_ppp(&route, &frame, fresh_until)
                }
            };
            if let Err(reason) = result {
                self.shard.counters.count_drop(reason);
            }
        }
        // Flush immediately, because the deadlines of the PPP frames have just been checked.
        self.flush();
    }

    /// Sends the control plane messages that are still queued at shutdown.
    pub(super) fn drain_outgoing(&mut self) {
        for _ in 0..OUTGOING_CAPACITY.div_ceil(OUTGOING_PER_ROUND) {
            self.send_outgoing();
        }
    }

    /// Returns the socket and addresses for a data message of `tunnel`.
    pub(super) fn destination_of(&self, tunnel: &Tunnel, tos: u8) -> Result<Destination, DropReason> {
        let egress = self.table.ipsec().egress(tunnel, PayloadKind::Data);
        destination(&self.shard.sockets, tunnel.local, egress, tos)
    }

    /// Returns the peer and the IPsec channel for a control plane message, whose tunnel may not be in the
    /// table.
    fn egress(
        &self,
        tunnel: Option<TunnelId>,
        (local, peer): (Option<SocketAddr>, SocketAddr),
        payload: PayloadKind,
    ) -> Option<(SocketAddr, IpsecPath)> {
        match tunnel.and_then(|id| self.table.tunnel(id.get())) {
            Some(tunnel) if tunnel.protection == Protection::Plain => Some((peer, IpsecPath::Plain)),
            Some(tunnel) => {
                let (to, via) = self.table.ipsec().egress(tunnel, payload)?;
                // The remote LNS of an outbound tunnel may have replied from another port, which is not in
                // the table yet.
                Some((if matches!(via, IpsecPath::Sa(_)) { to } else { peer }, via))
            }
            // The tunnel has just been removed, and may have needed IPsec.
            None if tunnel.is_some() && self.table.ipsec().is_in_use() => None,
            None => self.table.ipsec().stray_egress(local, peer, payload),
        }
    }

    fn send_control(
        &mut self,
        tunnel: Option<TunnelId>,
        local: Option<SocketAddr>,
        peer: SocketAddr,
        datagram: &[u8],
    ) -> Result<(), DropReason> {
        let egress = self.egress(tunnel, (local, peer), PayloadKind::Control);
        let destination = destination(&self.shard.sockets, local, egress, CONTROL_TOS)?;
        let start = header::control_start(header::transport(&peer));
        let slot = self.free_slot().get_mut(..start + datagram.len());
        let (lead, message) = slot.ok_or(DropReason::Oversize)?.split_at_mut(start);
        lead.fill(0);
        message.copy_from_slice(datagram);
        self.send.push(&destination, 0..start + datagram.len(), true);
        Ok(())
    }

    fn send_ppp(
        &mut self,
        route: &PppFrameAddressing,
        frame: &[u8],
        fresh_until: Option<Duration>,
    ) -> Result<(), DropReason> {
        if fresh_until.is_some_and(|deadline| clock::since_boot() > deadline) {
            return Err(DropReason::Stale);
        }
        if frame.len() > MAX_DATAGRAM {
            return Err(DropReason::Oversize);
        }
        if !route.encapsulation.is_active() {
            return Err(DropReason::CircuitDown);
        }
        if let Some(packet) = downlink::packet_in_frame(frame)
            && self.send_if_encrypted(route, packet)?
        {
            return Ok(());
        }
        let tos = if route.sequencing { SEQUENCED_TOS } else { CONTROL_TOS };
        let egress = self.egress(Some(route.tunnel), (route.local, route.peer), PayloadKind::Data);
        let destination = destination(&self.shard.sockets, route.local, egress, tos)?;
        let mut ns = None;
        if route.sequencing {
            let number = downlink::next_sequence_number(&route.shared, self.shard.settings.shard);
            let (Ok((_, refill)) | Err(refill)) = number;
            self.request_sequence_numbers(route.tunnel, route.session, &route.shared, refill);
            ns = number.map_err(|_| DropReason::SequenceExhausted)?.0;
        }
        let slot = self.free_slot();
        slot[HEADROOM..HEADROOM + frame.len()].copy_from_slice(frame);
        let start = route.encapsulation.write_urgent(slot, HEADROOM, ns);
        self.send.push(&destination, start..HEADROOM + frame.len(), true);
        Ok(())
    }

    /// Sends the packet in the free slot (the send batch's next buffer) to a session. If the session is
    /// anchored, meaning that only one thread of its owner may send for it, passes the packet to that node or
    /// shard. A node that lacks the session's IPsec SA passes the packet to the owner too.
    pub(super) fn deliver(&mut self, session: u32, view: IpHeaderView) {
        let entry = self.table.session(session);
        let is_remote =
            downlink::is_anchored_elsewhere(&self.table, entry) || downlink::lacks_ipsec(&self.table, entry);
        let shard = downlink::anchor_shard(&self.table, entry, &self.shard.settings).filter(|_| !is_remote);
        if !is_remote && shard.is_none() {
            return self.deliver_here(session, view);
        }
        let tunnel = self.table.tunnel_of(entry).id;
        match (self.label_download(session, view.length), shard) {
            (Some(length), Some(shard)) => self.forward_to_shard(shard, tunnel, length),
            (Some(length), None) => self.forward_to_owner(session, length),
            (None, _) => {}
        }
    }

    /// Sends the packet in the free slot to a session from this thread, as soon as the session's rate limit
    /// allows.
    pub(super) fn deliver_here(&mut self, session: u32, view: IpHeaderView) {
        if self.shape(session, &view) {
            self.send_or_fragment(session, view);
        }
    }

    /// Checks the packet in the free slot against the session's MTU, and then sends, fragments or drops it.
    pub(super) fn send_or_fragment(&mut self, session: u32, view: IpHeaderView) {
        let packet = &mut self.send.slot()[HEADROOM..HEADROOM + view.length];
        match downlink::choose_action(self.table.session(session), &self.shard.settings, packet, view) {
            DownlinkAction::Send(view) => self.transmit(session, HEADROOM, view.length, view.dscp_bits),
            DownlinkAction::Fragment { view, mtu } => self.fragment(session, view, mtu),
            DownlinkAction::TooBig { view, mtu } => {
                self.shard.counters.count_drop(DropReason::TooBig);
                self.send_icmp_too_big(self.table.session(session).vrf, view, mtu);
            }
            DownlinkAction::Drop(reason) => self.shard.counters.count_drop(reason),
        }
    }

    /// Encapsulates the packet of `length` bytes at offset `at` in the free slot, and adds it to the send
    /// batch. See [`downlink::encapsulate`].
    pub(super) fn transmit(&mut self, index: u32, at: usize, length: usize, tos: u8) {
        let session = self.table.session(index);
        if !self.table.is_active(session) {
            return self.count_drops_of(index, DropReason::CircuitDown, 1);
        }
        if session.encrypted {
            return self.transmit_encrypted(index, length);
        }
        let tunnel = self.table.tunnel_of(session);
        let tos = if session.sequencing { SEQUENCED_TOS } else { tos };
        let destination = match self.destination_of(tunnel, tos) {
            Ok(destination) => destination,
            Err(reason) => return self.shard.counters.count_drop(reason),
        };
        let policy = &self.shard.settings;
        let result = downlink::encapsulate_uncounted(&self.table, session, policy, self.send.slot(), at);
        let refill = match result {
            Ok(encapsulated) => {
                if !self.is_retrying {
                    session.shared.count_sent(policy.shard, length);
                    self.shard.mirror.note(session, Content::IpPacket, &self.send.slot()[at..at + length]);
                }
                let octets = encapsulated.start..at + length;
                self.send.push(&destination, octets, session.sequencing);
                self.shard.counters.count_downlink();
                encapsulated.ask
            }
            Err(refill) => {
                self.shard.counters.count_drop(DropReason::SequenceExhausted);
                refill
            }
        };
        self.request_sequence_numbers(tunnel.id, session.id, &session.shared, refill);
    }

    fn fragment(&mut self, session: u32, view: IpHeaderView, mtu: u16) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch[..view.length].copy_from_slice(&self.send.slot()[HEADROOM..HEADROOM + view.length]);
        match Fragments::new(&scratch[..view.length], view.header, mtu) {
            Some(mut fragments) => {
                while let Some(length) = fragments.next_into(&mut self.free_slot()[HEADROOM..]) {
                    self.transmit(session, HEADROOM, length, view.dscp_bits);
                }
            }
            None => self.count_drops_of(session, DropReason::TooBig, 1),
        }
        self.scratch = scratch;
    }

    pub(super) fn request_sequence_numbers(
        &self,
        tunnel: TunnelId,
        session: SessionId,
        shared: &SharedSessionState,
        refill: Option<u64>,
    ) {
        let Some(reserved) = refill else { return };
        let control = &self.shard.inbound[tunnel.shard(self.shard.inbound.len())];
        if control.try_send(InboundMessage::SequenceLow { tunnel, session, reserved }).is_err() {
            shared.sequence.ask_again();
        }
    }

    /// Returns the buffer for the next datagram. Flushes the send batch first if it is full.
    pub(super) fn free_slot(&mut self) -> &mut [u8] {
        if self.send.is_full() {
            self.flush();
        }
        self.send.slot()
    }

    pub(super) fn flush(&mut self) {
        self.flush_forwarded();
        self.flush_trunks();
        self.discard_outdated();
        let flushed = self.send.flush(&self.shard.sockets);
        self.shard.counters.count_sent(flushed.sent);
        self.shard.counters.count_drops(DropReason::OuterTooBig, flushed.too_big);
        self.shard.counters.count_drops(DropReason::SendFailed, flushed.failed);
        self.shard.counters.count_fallbacks(flushed.split_bursts);
    }
}

/// Selects the socket and source address for a datagram. Uses the local address that the peer sends to
/// (RFC 2661 §8.1). If that address is unknown or has no socket any more, uses the first socket with the
/// peer's address family and transport.
fn destination(
    sockets: &[ShardSocket],
    local: Option<SocketAddr>,
    egress: Option<(SocketAddr, IpsecPath)>,
    tos: u8,
) -> Result<Destination, DropReason> {
    let (peer, via) = egress.ok_or(DropReason::NoIpsec)?;
    let local = local.filter(|local| local.is_ipv4() == peer.is_ipv4());
    let listens = |socket: &ShardSocket, local: SocketAddr| {
        let address = socket.address;
        address.port() == local.port() && (address.ip() == local.ip() || address.ip().is_unspecified())
    };
    let of_family = |socket: &&ShardSocket| {
        socket.address.is_ipv4() == peer.is_ipv4()
            && header::transport(&socket.address) == header::transport(&peer)
    };
    let candidates = || sockets.iter().enumerate().filter(|(_, socket)| of_family(socket));
    let exact = local.and_then(|local| candidates().find(|(_, socket)| listens(socket, local)));
    let (socket, _) = exact.or_else(|| candidates().next()).ok_or(DropReason::NoSocket)?;
    let source = local.map(|local| local.ip()).filter(|source| !source.is_unspecified());
    Ok(Destination {
        socket,
        to: peer,
        source,
        tos: if via == IpsecPath::Plain { tos } else { IPSEC_TOS },
        via,
        exceeds_path: false,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use std::os::fd::OwnedFd;
    use std::sync::atomic::Ordering::Relaxed;

    use etherparse::PacketBuilder;
    use holdfast_dataplane::TableUpdate;
    use holdfast_dataplane::offload::VnetHeader;
    use holdfast_dataplane::sequence::SendSequence;

    use super::*;
    use crate::SocketGroup;
    use crate::batch::ReceiveBatch;
    use crate::inter_node::bundle::PacketBundle;
    use crate::inter_node::tests::LoopbackCluster;
    use crate::inter_node::{InterNodeTransport, sockets};
    use crate::mailbox::MailboxSender;
    use crate::packet_loop::anchored_sessions::InterNodeIo;
    use crate::packet_loop::from_core::tests::{udp_gso_packet, worker_with_offload};
    use crate::packet_loop::stall_recovery::tests::worker;
    use crate::samples::entries::{peer, session, tunnel};

    /// Makes the worker a member of this cluster.
    pub(in crate::packet_loop) fn join_cluster(
        worker: &mut Worker,
        cluster: &std::sync::Arc<LoopbackCluster>,
    ) {
        let sockets = sockets::open(cluster.socket(), 1).expect("the sockets open").remove(0);
        worker.inter_node = Some(InterNodeIo::new((cluster.clone(), sockets), &worker.shard.settings));
    }

    /// Creates a worker with a sequenced session that is anchored on another node, and an unsequenced
    /// session. Also returns their indexes.
    pub(in crate::packet_loop) fn worker_with_sessions() -> (Worker, [u32; 2]) {
        let (mut worker, _, _) = worker();
        join_cluster(&mut worker, &LoopbackCluster::new());
        worker.table.apply(TableUpdate::Tunnel(tunnel(4)));
        for (id, sequencing) in [(10, true), (11, false)] {
            let mut entry = session(4, id, [10, 0, 0, 1]);
            entry.sequencing = sequencing;
            entry.shared = std::sync::Arc::new(SharedSessionState::new(1, SendSequence::elsewhere(0)));
            worker.table.apply(TableUpdate::Session(entry));
        }
        let indexes = [10, 11].map(|id| worker.table.find_session(4, id).expect("it exists"));
        (worker, indexes)
    }

    #[test]
    fn packet_relayed_from_another_node_is_not_relayed_again() {
        let (mut worker, [sequenced, _]) = worker_with_sessions();
        let mut packet = Vec::new();
        PacketBuilder::ipv4([192, 0, 2, 9], [10, 0, 0, 1], 64)
            .udp(53, 53)
            .write(&mut packet, &[7; 1_400])
            .expect("write to a Vec");
        worker.table.apply(TableUpdate::RemoveSession(tunnel(4).tunnel, session(4, 11, [0; 4]).session));
        let mut entry = session(4, 10, [10, 0, 0, 1]);
        (entry.sequencing, entry.shared) = (true, worker.table.session(sequenced).shared.clone());
        worker.table.apply(TableUpdate::Session(entry));
        worker.forwards = true;
        let mut receive = ReceiveBatch::new();
        for (ms, packets) in [(1, 1), (2, 60), (3, 60)] {
            worker.now = Duration::from_millis(ms);
            for _ in 0..packets {
                worker.free_slot()[HEADROOM..][..packet.len()].copy_from_slice(&packet);
                worker.deliver(sequenced, IpHeaderView::parse(&packet).expect("a valid packet"));
            }
            worker.flush();
            while worker.receive_from_members(&mut receive) > 0 {}
        }
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.passed_on, totals.passed_by_stream, totals.passed_in), (121, 1, 120));
        assert_eq!((totals.dropped(DropReason::PassAstray), totals.downlink), (120, 0));
    }

    /// Receives `count` datagrams on the LAC's socket. Returns the TOS and the first L2TP header byte of
    /// each.
    fn receive_tos_and_flags(lac: &ShardSocket, count: usize) -> Vec<(u8, u8)> {
        let (mut batch, mut seen) = (ReceiveBatch::new(), Vec::new());
        while seen.len() < count {
            for at in 0..batch.receive(lac).expect("a socket") {
                let message = batch.get(at).expect("a source address");
                for range in message.segments.clone() {
                    seen.push((message.tos, batch.octets()[range.start]));
                }
            }
        }
        seen
    }

    /// CS6 protects control traffic on a congested backhaul. A single TOS prevents reordering of sequenced
    /// messages.
    #[test]
    fn control_traffic_uses_cs6_and_sequenced_messages_use_one_tos() {
        let (mut worker, core) = worker_with_offload();
        let any = ["127.0.0.1:0".parse().expect("an address")];
        let group = SocketGroup::open(&any, 1).expect("a free port");
        let lac = group.into_shards().remove(0).remove(0);
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (lac.address, None);
        worker.table.apply(TableUpdate::Tunnel(tunnel.clone()));
        let mut numbered = session(4, 13, [10, 0, 0, 3]);
        numbered.sequencing = true;
        numbered.shared = std::sync::Arc::new(SharedSessionState::new(1, SendSequence::new(0, 4096)));
        worker.table.apply(TableUpdate::Session(numbered.clone()));

        let sent = worker.send_control(None, None, lac.address, &[0xc8, 2, 0, 12, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(sent, Ok(()));
        worker.flush();
        let echoed = worker.table.find_session(4, 11).expect("it exists");
        worker.answer_lcp_echo(echoed, &[9, 1, 0, 8, 0, 0, 0, 9]);
        worker.flush();
        assert_eq!(receive_tos_and_flags(&lac, 2), [(0xc0, 0xc8), (0xc0, 0x01)]);

        let route = PppFrameAddressing {
            tunnel: tunnel.tunnel,
            session: numbered.session,
            local: None,
            peer: lac.address,
            encapsulation: numbered.encapsulation,
            sequencing: true,
            shared: numbered.shared,
        };
        assert_eq!(worker.send_ppp(&route, &[0xff, 3, 0xc0, 0x21, 9], None), Ok(()));
        for (last, tos) in [(3, 0xb8), (3, 0x20), (1, 0xb9)] {
            let (_, mut packet) = udp_gso_packet(last);
            packet[1] = tos;
            let octets = [&VnetHeader::default().encode()[..], &packet].concat();
            nix::unistd::write(&core, &octets).expect("not full");
            worker.read_tun();
        }
        worker.flush();
        // The last packet belongs to an unsequenced session. Its DSCP is copied to the outer header, but its
        // ECN bits are not.
        assert_eq!(receive_tos_and_flags(&lac, 4), [(0, 0x09), (0, 0x08), (0, 0x08), (0xb8, 0)]);
    }

    /// The SCCRQ of a site-to-site tunnel is queued right after the table update that adds the tunnel. Its
    /// StopCCN can be overtaken by the update that removes the tunnel.
    #[test]
    fn ipsec_tunnel_sends_no_clear_text_while_being_added_or_removed() {
        let (mut worker, remote, _core) = worker();
        let mut entry = tunnel(4);
        (entry.peer, entry.local) = (worker.shard.sockets[0].address, None);
        (entry.ipsec, entry.is_dialled) = (Some(holdfast_dataplane::ipsec::Mode::Routed), true);
        let (id, peer) = (entry.tunnel, entry.peer);
        for update in [TableUpdate::Tunnel(entry), TableUpdate::RemoveTunnel(id)] {
            let message = OutgoingMessage::Control {
                tunnel: Some(id),
                local: None,
                peer,
                datagram: vec![0xc8, 2, 0, 12, 0, 0, 0, 0, 0, 0, 0, 0],
            };
            crate::packet_loop::table_updates::tests::update(&worker, update);
            remote.outgoing.try_send(message.into()).expect("not full");
            worker.send_outgoing();
        }
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.sent, totals.dropped(DropReason::NoIpsec)), (0, 2));
    }

    /// Injects four packets: one from another node, one from the core, and a data packet and an LCP echo from
    /// the LAC.
    fn inject_packet_from_each_source(worker: &mut Worker, remote: &MailboxSender, core: &OwnedFd) {
        let packet = |from, to| {
            let mut packet = Vec::new();
            PacketBuilder::ipv4(from, to, 64)
                .udp(53, 53)
                .write(&mut packet, b"data")
                .expect("write to a Vec");
            packet
        };
        let down = packet([192, 0, 2, 9], [10, 0, 0, 1]);
        let up = packet([10, 0, 0, 1], [192, 0, 2, 9]);
        worker.check_for_stall(&mut ReceiveBatch::new());
        remote.passed.try_send(PacketBundle::with_packet(4, &down)).expect("not full");
        worker.receive_forwarded();
        nix::unistd::write(core, &down).expect("not full");
        worker.read_tun();
        let (from, to) = (peer(), worker.shard.sockets[0].address);
        for (protocol, information) in [([0, 0x21], &up[..]), ([0xc0, 0x21], &[9, 1, 0, 8, 0, 0, 0, 9])] {
            let mut datagram = vec![0, 2, 0, 4, 0, 11, 0xff, 3];
            datagram.extend_from_slice(&protocol);
            datagram.extend_from_slice(information);
            worker.handle_datagram(&mut datagram, from, to);
        }
    }

    #[test]
    fn isolated_node_stops_forwarding_at_its_deadline_and_can_resume() {
        let (mut worker, remote, core) = worker();
        worker.table.apply(TableUpdate::Tunnel(tunnel(4)));
        worker.table.apply(TableUpdate::Session(session(4, 11, [10, 0, 0, 1])));
        // Each case has the forwarding deadline in milliseconds since boot, and the expected running totals:
        // upstream, downstream, echoes, drops.
        for (until_ms, expected) in
            [(u64::MAX, (1, 2, 1, 0)), (1, (1, 2, 1, 4)), (0, (1, 2, 1, 8)), (u64::MAX, (2, 4, 2, 8))]
        {
            worker.shard.forward_until_ms.store(until_ms, Relaxed);
            inject_packet_from_each_source(&mut worker, &remote, &core);
            let totals = worker.shard.counters.totals();
            let dropped = totals.dropped(DropReason::Isolated);
            let counted = (totals.uplink, totals.downlink, totals.lcp_echoes, dropped);
            assert_eq!(counted, expected, "until {until_ms}");
        }
    }
}
