//! Handles downstream input: the packets that the kernel routes to the TUN interface, and those that the XDP
//! program passes through its ring buffer for shaping.
//!
//! Ordinary packets and the segments of GSO packets are sent directly from the read buffer
//! ([`crate::batch`]). A packet that needs a sequence number or encryption, exceeds the session's MTU or goes
//! to another node is first moved to a buffer of its own (a slot) and then handled individually.

use holdfast_dataplane::DropReason;
use holdfast_dataplane::bond::BondMode;
use holdfast_dataplane::downlink::{self, HEADROOM, V2_DATA_HEADERS_LEN};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::offload::split::finish_checksum;
use holdfast_dataplane::offload::vnet::{GsoType, VNET_HEADER};
use holdfast_dataplane::offload::{GsoSplitLayout, VnetHeader};
use holdfast_dataplane::vrf::VrfId;
use nix::errno::Errno;

use super::Worker;
use crate::MAX_DATAGRAM;
use crate::batch::BATCH;
use crate::xdp::RingPacket;

/// Maximum reads from the TUN device per loop iteration. A GSO packet is one read.
pub(super) const READS_PER_ROUND: usize = 2 * BATCH;
/// Reading stops for the iteration after this many bytes. This is about 200 us of work, and less than a
/// socket buffer holds.
const BYTES_PER_ROUND: usize = 256 * 1024;

/// Maximum packets to take from the ring per loop iteration.
const RING_PACKETS_PER_ROUND: usize = 4 * BATCH;

// The L2TP and PPP headers overwrite the virtio-net header in place, so both must have the same length.
const _: () = assert!(VNET_HEADER == V2_DATA_HEADERS_LEN);

impl Worker {
    pub(super) fn read_tun(&mut self) {
        let mut octets = 0;
        for _ in 0..READS_PER_ROUND {
            if !self.send.can_read_packet() {
                self.flush();
            }
            let Some(tun) = &self.shard.tun else { return };
            match tun.read(self.send.read_buffer()) {
                Ok((header, length)) => {
                    self.handle_downstream_packet(VrfId::DEFAULT, &header, length);
                    octets += length;
                    if std::mem::take(&mut self.slept) {
                        self.flush();
                    }
                }
                Err(Errno::EAGAIN) => return,
                Err(Errno::EINVAL) => self.shard.counters.count_drop(DropReason::MalformedIp),
                Err(error) => {
                    tracing::trace!(%error, "cannot read from the TUN device");
                    return;
                }
            }
            if octets >= BYTES_PER_ROUND {
                return;
            }
        }
    }

    pub(super) fn read_ring(&mut self) {
        let Some(mut ring) = self.fast_ring.take() else {
            return;
        };
        ring.read(self.now, RING_PACKETS_PER_ROUND, |packet| self.handle_ring_packet(packet));
        self.fast_ring = Some(ring);
    }

    /// Most of these packets must wait, so they are copied straight to their queue. The XDP program has already routed
    /// and filtered them, which is repeated only if the session has ended or needs special handling.
    pub(super) fn handle_ring_packet(&mut self, RingPacket { vrf, session: ids, bytes: packet }: RingPacket) {
        let found = self.table.find_session(ids.0, ids.1).zip(IpHeaderView::parse(packet).ok());
        let ordinary = found.filter(|(session, view)| {
            self.forwards && !self.tracer.is_on() && self.can_send_directly(*session, view.length)
        });
        let Some((session, view)) = ordinary else {
            self.copy_to_read_buffer(packet);
            return self.handle_downstream_packet(vrf, &VnetHeader::default(), packet.len());
        };
        if self.shape_from_ring(session, ids, &packet[..view.length], &view) {
            self.copy_to_read_buffer(packet);
            self.send_charged(session, view);
        }
    }

    fn copy_to_read_buffer(&mut self, packet: &[u8]) {
        if !self.send.can_read_packet() {
            self.flush();
        }
        self.send.read_buffer()[VNET_HEADER..][..packet.len()].copy_from_slice(packet);
    }

    /// Sends the packet at offset [`V2_DATA_HEADERS_LEN`] of the free slot, which has passed its rate limit.
    /// Ordinary datagrams then lie back to back, and the kernel copies a whole burst at once.
    pub(super) fn send_charged(&mut self, session: u32, view: IpHeaderView) {
        if self.can_send_directly(session, view.length) && self.fits_in_place(session) {
            self.transmit_in_place(session, &view);
        } else {
            self.send.move_to_slot(view.length);
            self.send_or_fragment(session, view);
        }
    }

    fn transmit_in_place(&mut self, session: u32, view: &IpHeaderView) {
        let packet = &mut self.send.slot()[V2_DATA_HEADERS_LEN..][..view.length];
        downlink::clamp_mss(self.table.session(session), packet, view);
        self.transmit(session, V2_DATA_HEADERS_LEN, view.length, view.dscp_bits);
    }

    /// Routes, filters and forwards the packet that was just read.
    pub(super) fn handle_downstream_packet(&mut self, vrf: VrfId, header: &VnetHeader, length: usize) {
        let packet = &mut self.send.read_buffer()[VNET_HEADER..VNET_HEADER + length];
        let split = match header.kind {
            GsoType::Whole if length > MAX_DATAGRAM => Err(DropReason::MalformedIp),
            GsoType::Whole => Ok(None),
            _ => GsoSplitLayout::new(header, packet)
                .and_then(|split| {
                    (split.largest() <= MAX_DATAGRAM).then_some(split).ok_or(DropReason::MalformedIp)
                })
                .map(Some),
        };
        let split = match split {
            Ok(split) => split,
            Err(reason) => return self.shard.counters.count_drop(reason),
        };
        let packets = split.as_ref().map_or(1, GsoSplitLayout::packets);
        let routed = if self.forwards {
            let table = &self.table;
            downlink::route_in(table, vrf, packet).and_then(|(session, view)| {
                if self.tracer.is_on() {
                    let packet = &packet[..view.length];
                    self.tracer.note_downlink(self.now, (table, session), (header, split.as_ref()), packet);
                }
                downlink::apply_filters(table, session, &view, packet, packets).inspect_err(|reason| {
                    let shared = &table.session(session).shared;
                    shared.count_drops(self.shard.settings.shard, *reason, packets as u32);
                })?;
                if table.session(session).bond != Some(BondMode::Flows) {
                    return Ok((session, view));
                }
                let packet = &packet[..view.length];
                let line = table.line_of_flow(self.now, session, packet, &view).unwrap_or(session);
                if self.tracer.is_on() && self.tracer.ids_if_traced(table, session).is_none() {
                    self.tracer.note_downlink(self.now, (table, line), (header, split.as_ref()), packet);
                }
                Ok((line, view))
            })
        } else {
            Err(DropReason::Isolated)
        };
        match (routed, split) {
            (Ok((session, view)), None) => self.forward_single_packet(header, session, view),
            (Ok((session, view)), Some(split)) => self.forward_gso_packet(&split, session, view),
            (Err(DropReason::NoRoute), _) if self.shard.pool_probes.note(packet) => {}
            (Err(reason), _) => {
                self.shard.counters.count_drops(reason, packets as u64);
                if reason == DropReason::NoRoute {
                    self.send_icmp_unreachable(vrf, length);
                }
            }
        }
    }

    fn can_send_directly(&self, session: u32, length: usize) -> bool {
        let session = self.table.session(session);
        downlink::can_send_unchanged(session, length)
            && self.table.is_active(session)
            && !downlink::lacks_ipsec(&self.table, session)
    }

    /// Returns whether the session's headers fit in front of a packet in the read buffer. An L2TPv3 cookie
    /// can be too long.
    fn fits_in_place(&self, session: u32) -> bool {
        self.table.encapsulation(self.table.session(session)).lead(false) <= V2_DATA_HEADERS_LEN
    }

    fn forward_single_packet(&mut self, header: &VnetHeader, session: u32, view: IpHeaderView) {
        let octets = VNET_HEADER..VNET_HEADER + view.length;
        if let Err(reason) = finish_checksum(header, &mut self.send.read_buffer()[octets]) {
            return self.shard.counters.count_drop(reason);
        }
        if self.can_send_directly(session, view.length)
            && self.fits_in_place(session)
            && self.try_bypass_queue(session, view.length, view.length)
        {
            self.transmit_in_place(session, &view);
        } else {
            self.send.move_to_slot(view.length);
            self.deliver(session, view);
        }
    }

    /// Forwards a GSO packet. It is checked only once, because all segments have the same session and, except
    /// for the last, the same size.
    fn forward_gso_packet(&mut self, split: &GsoSplitLayout, session: u32, view: IpHeaderView) {
        let at = self.send.hold(view.length);
        // A copy needs each segment in one piece.
        if self.can_send_directly(session, split.largest())
            && !self.table.session(session).is_mirrored
            && self.try_bypass_queue(session, split.octets(), split.largest())
        {
            self.transmit_segments(split, session, &view, at);
        } else {
            self.deliver_segments(split, session, at);
        }
        self.send.release();
    }

    fn transmit_segments(&mut self, split: &GsoSplitLayout, session: u32, view: &IpHeaderView, at: usize) {
        let entry = self.table.session(session);
        let tunnel = self.table.tunnel_of(entry);
        let destination = self.destination_of(tunnel, view.dscp_bits);
        let destination = match destination {
            Ok(destination) => destination,
            Err(reason) => return self.shard.counters.count_drops(reason, split.packets() as u64),
        };
        let mut buffer = [0; HEADROOM];
        let lead = downlink::build_headers(&self.table, entry, view.source.is_ipv4(), &mut buffer);
        for number in 0..split.packets() {
            if !self.send.can_push_segment(split) {
                self.flush();
            }
            let length = self.send.push_segment(&destination, lead, split, number, at);
            let shared = &self.table.session(session).shared;
            shared.count_sent(self.shard.settings.shard, length);
            self.shard.counters.count_downlink();
        }
    }

    fn deliver_segments(&mut self, split: &GsoSplitLayout, session: u32, at: usize) {
        for number in 0..split.packets() {
            self.free_slot();
            let length = self.send.copy_segment(split, number, at);
            match IpHeaderView::parse(&self.send.slot()[HEADROOM..HEADROOM + length]) {
                Ok(view) => self.deliver(session, view),
                Err(reason) => self.shard.counters.count_drop(reason),
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::net::UdpSocket;
    use std::os::fd::OwnedFd;
    use std::sync::Arc;
    use std::time::Duration;

    use etherparse::PacketBuilder;
    use holdfast_dataplane::sequence::SendSequence;
    use holdfast_dataplane::{SharedSessionState, TableUpdate};
    use holdfast_protocol::SessionId;
    use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};

    use super::*;
    use crate::packet_loop::stall_recovery::tests::worker;
    use crate::samples::entries::{session, tunnel};
    use crate::tun::{EnabledOffloads, TunQueue};

    /// Creates a worker with an open and a closed session. Packets written to the returned descriptor arrive
    /// on its TUN queue.
    pub(in crate::packet_loop) fn worker_with_offload() -> (Worker, OwnedFd) {
        let (mut worker, _, _) = worker();
        let (tun, core) = socketpair(AddressFamily::Unix, SockType::Datagram, None, SockFlag::SOCK_NONBLOCK)
            .expect("a pair");
        let offload = EnabledOffloads { header: true, ..EnabledOffloads::default() };
        worker.shard.tun = Some(TunQueue::new(tun, offload).into());
        worker.table.apply(TableUpdate::Tunnel(tunnel(4)));
        for (id, last, open) in [(11, 1, true), (12, 2, false)] {
            let mut entry = session(4, id, [10, 0, 0, last]);
            entry.open = open;
            worker.table.apply(TableUpdate::Session(entry));
        }
        worker.forwards = true;
        (worker, core)
    }

    /// Builds a UDP GSO packet with seven segments for 10.0.0.`last`.
    pub(in crate::packet_loop) fn udp_gso_packet(last: u8) -> (VnetHeader, Vec<u8>) {
        let mut packet = Vec::new();
        PacketBuilder::ipv4([192, 0, 2, 9], [10, 0, 0, last], 64)
            .udp(53, 53)
            .write(&mut packet, &[7; 650])
            .expect("write to a Vec");
        let header = VnetHeader {
            kind: GsoType::Udp,
            needs_checksum: true,
            segment: 100,
            checksum_start: 20,
            checksum_offset: 6,
            ..VnetHeader::default()
        };
        (header, packet)
    }

    #[test]
    fn gso_packet_is_counted_per_segment_when_sent_or_dropped() {
        let (mut worker, core) = worker_with_offload();
        let read = |worker: &mut Worker, header: VnetHeader, packet: &[u8]| {
            let octets = [&header.encode(), packet].concat();
            nix::unistd::write(&core, &octets).expect("not full");
            worker.read_tun();
            worker.shard.counters.totals()
        };
        let (header, packet) = udp_gso_packet(1);
        assert_eq!(read(&mut worker, header, &packet).downlink, 7);
        let sent = worker.table.session(worker.table.find_session(4, 11).expect("it exists"));
        let sent = sent.shared.totals();
        assert_eq!((sent.sent_packets, sent.sent_octets), (7, 7 * 28 + 650));

        let without_route = read(&mut worker, header, &udp_gso_packet(9).1);
        assert_eq!(without_route.dropped(DropReason::NoRoute), 7);
        let closed = read(&mut worker, header, &udp_gso_packet(2).1);
        assert_eq!(closed.dropped(DropReason::NotOpen), 7);
        worker.forwards = false;
        let isolated = read(&mut worker, header, &packet);
        assert_eq!(isolated.dropped(DropReason::Isolated), 7);

        // A malformed GSO packet is counted as one drop.
        worker.forwards = true;
        let no_size = VnetHeader { segment: 0, ..header };
        read(&mut worker, no_size, &packet);
        let outside = VnetHeader { kind: GsoType::Whole, checksum_start: 5000, ..header };
        read(&mut worker, outside, &packet);
        let too_large = VnetHeader { segment: 60_000, ..header };
        let (_, mut jumbo) = udp_gso_packet(1);
        jumbo.resize(20_000, 0);
        jumbo[2..4].copy_from_slice(&20_000u16.to_be_bytes());
        read(&mut worker, too_large, &jumbo);
        let mut unknown = header.encode();
        unknown[1] = 3; // UDP fragmentation offload, which is never enabled
        nix::unistd::write(&core, &[&unknown[..], &packet].concat()).expect("not full");
        worker.read_tun();
        let totals = worker.shard.counters.totals();
        assert_eq!(totals.dropped(DropReason::MalformedIp), 4);
        assert_eq!(totals.downlink, 7);
    }

    #[test]
    fn packet_trace_shows_each_downstream_gso_segment() {
        let (mut worker, core) = worker_with_offload();
        let tap = Arc::clone(&worker.shard.capture);
        let mut copies = tap.copies().expect("once");
        let tunnel = tunnel(4).tunnel;
        let session = |id| (tunnel, SessionId::new(id).expect("not 0"));
        let read = |worker: &mut Worker| {
            for last in [1, 2] {
                let (header, packet) = udp_gso_packet(last);
                let octets = [&header.encode(), &packet[..]].concat();
                nix::unistd::write(&core, &octets).expect("not full");
            }
            worker.read_tun();
        };
        read(&mut worker);
        tap.choose(Some(vec![session(11)]));
        read(&mut worker);
        tap.choose(None);
        read(&mut worker);
        let captured: Vec<_> = std::iter::from_fn(|| copies.try_recv().ok()).collect();
        assert_eq!(captured.len(), 7);
        for copy in captured {
            assert_eq!((copy.session, copy.came), (session(11), false));
            let packet = etherparse::PacketHeaders::from_ip_slice(&copy.packet).expect("a valid packet");
            let Some(etherparse::TransportHeader::Udp(udp)) = packet.transport else {
                panic!("no UDP");
            };
            assert_eq!(usize::from(udp.length), copy.packet.len() - 20);
        }
    }

    /// Each GSO burst has a single TOS. Grouping packets into bursts must not reorder sequenced packets.
    #[test]
    fn sequenced_packets_with_different_tos_stay_in_order() {
        let (mut worker, core) = worker_with_offload();
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        lac.set_read_timeout(Some(Duration::from_secs(5))).expect("a timeout");
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
        worker.table.apply(TableUpdate::Tunnel(tunnel));
        let mut numbered = session(4, 13, [10, 0, 0, 3]);
        numbered.sequencing = true;
        numbered.shared = Arc::new(SharedSessionState::new(1, SendSequence::new(0, 4096)));
        worker.table.apply(TableUpdate::Session(numbered));

        let tos = [0, 0, 0xb8, 0, 0xb8, 0xb8, 0, 0];
        for (number, tos) in tos.iter().enumerate() {
            let (_, mut packet) = udp_gso_packet(3);
            packet[1] = *tos;
            packet[28] = number as u8;
            let octets = [&VnetHeader::default().encode()[..], &packet].concat();
            nix::unistd::write(&core, &octets).expect("not full");
        }
        worker.read_tun();
        worker.flush();
        let mut buffer = [0; 1500];
        for number in 0..tos.len() as u8 {
            let length = lac.recv(&mut buffer).expect("a datagram arrives");
            assert_eq!((length, buffer[7], buffer[14 + 28]), (14 + 678, number, number));
        }
    }

    /// Creates two shards with a sequenced session whose tunnel belongs to the first. Also returns the other
    /// ends of their TUN queues and the LAC's socket.
    fn two_shards() -> ([Worker; 2], [OwnedFd; 2], UdpSocket) {
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        lac.set_read_timeout(Some(Duration::from_secs(5))).expect("a timeout");
        let shared = Arc::new(SharedSessionState::new(2, SendSequence::new(0, 4096)));
        let ((first, first_core), (second, second_core)) = (worker_with_offload(), worker_with_offload());
        let mut workers = [first, second];
        let remotes: Vec<_> = workers.iter().map(|worker| worker.shard.shards[0].clone()).collect();
        for (at, worker) in workers.iter_mut().enumerate() {
            (worker.shard.settings.shard, worker.shard.settings.shards) = (at, 2);
            worker.shard.shards = remotes.clone();
            let mut tunnel = tunnel(4);
            (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
            worker.table.apply(TableUpdate::Tunnel(tunnel));
            let mut numbered = session(4, 13, [10, 0, 0, 3]);
            (numbered.sequencing, numbered.shared) = (true, shared.clone());
            worker.table.apply(TableUpdate::Session(numbered));
        }
        (workers, [first_core, second_core], lac)
    }

    /// The kernel spreads the flows of one session over all TUN queues.
    #[test]
    fn sequenced_packets_stay_in_order_across_shards() {
        let ([mut first, mut second], cores, lac) = two_shards();
        let octets = [&VnetHeader::default().encode()[..], &udp_gso_packet(3).1].concat();
        for (core, count) in cores.iter().zip([6, 2]) {
            for _ in 0..count {
                nix::unistd::write(core, &octets).expect("not full");
            }
        }
        // The first shard has not flushed its batch yet when the second shard reads its packets and flushes.
        first.read_tun();
        second.read_tun();
        second.flush();
        first.receive_forwarded();
        first.flush();
        let mut buffer = [0; 1500];
        for number in 0..8 {
            lac.recv(&mut buffer).expect("a datagram arrives");
            assert_eq!(buffer[7], number);
        }
        let (first, second) = (first.shard.counters.totals(), second.shard.counters.totals());
        assert_eq!((first.passed_in, first.downlink), (2, 8));
        assert_eq!((second.passed_on, second.downlink), (2, 0));
    }

    #[test]
    fn tun_reads_per_iteration_are_bounded() {
        let (mut worker, _core) = worker_with_offload();
        let endless = std::fs::File::open("/dev/zero").expect("/dev/zero exists");
        worker.shard.tun = Some(TunQueue::new(endless.into(), EnabledOffloads::default()).into());
        worker.read_tun();
        let dropped = worker.shard.counters.totals().dropped(DropReason::MalformedIp);
        assert_eq!(dropped, BYTES_PER_ROUND.div_ceil(65_535) as u64);
    }
}
