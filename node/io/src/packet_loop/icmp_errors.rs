//! Generates ICMP errors: chooses the recipient and the source address, and limits the rate (RFC 1812 §4.3.2,
//! RFC 4443 §2.4).
//!
//! Errors for senders in the core, and for subscribers who send to each other, go through the TUN interface. If a
//! subscriber's own packet is rejected on arrival, the error goes back through the subscriber's session.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_dataplane::ForwardingTable;
use holdfast_dataplane::downlink::HEADROOM;
use holdfast_dataplane::icmp::{self, IcmpErrorKind, MAX_ERROR};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use holdfast_dataplane::vrf::VrfId;

use super::Worker;
use crate::event_limiter::PerSecondLimiter;
use crate::icmp_source::{self, AcceptedSources};

/// Maximum ICMP errors of one kind that a shard sends per second. The excess is counted as
/// `shard_icmp_errors_withheld_total`. Each kind has its own limit, so that the constant scans of the pool
/// cannot suppress path MTU discovery.
const PER_SECOND: u32 = 1000;

/// A shard's source addresses, rate limits and buffer for ICMP errors.
pub(super) struct IcmpErrorGenerator {
    accepted: AcceptedSources,
    /// The node's IPv4 address in all sessions, which is also the TUN device's address.
    own: Ipv4Addr,
    /// Cache of the IPv6 source address that the kernel selected, with the second of the lookup.
    own6: Option<(u64, Option<IpAddr>)>,
    too_big: PerSecondLimiter,
    unreachable: PerSecondLimiter,
    foreign_source: PerSecondLimiter,
    out: Box<[u8; MAX_ERROR]>,
}

impl IcmpErrorGenerator {
    pub(super) fn new(accepted: AcceptedSources, own: Ipv4Addr) -> Self {
        Self {
            accepted,
            own,
            own6: None,
            too_big: PerSecondLimiter::default(),
            unreachable: PerSecondLimiter::default(),
            foreign_source: PerSecondLimiter::default(),
            out: Box::new([0; MAX_ERROR]),
        }
    }

    /// In a VRF, an error comes from the packet's destination, which the kernel accepts from Holdfast's interface.
    fn source_for_core(&self, vrf: VrfId, to: IpAddr) -> Option<IpAddr> {
        vrf.is_default().then(|| self.accepted.source_for(to, self.own))?
    }

    /// Returns the source address for ICMP errors to a subscriber. The IPv6 address is never link-local,
    /// because the recipient may be a host behind the CPE.
    fn source_for_subscriber(&mut self, now: Duration, to: IpAddr) -> Option<IpAddr> {
        if to.is_ipv4() {
            return Some(self.own.into());
        }
        let second = now.as_secs();
        let known = self.own6.filter(|(cached_at, _)| *cached_at == second);
        let (_, own) =
            *self.own6.insert(known.unwrap_or_else(|| (second, icmp_source::source_address_for(to))));
        own
    }

    /// Returns the source address for ICMP errors to a session. With `None`, they come from the packet's destination.
    pub(super) fn source_for_session(
        &mut self,
        now: Duration,
        table: &ForwardingTable,
        session: u32,
        to: IpAddr,
    ) -> Option<IpAddr> {
        match table.session(session).vrf {
            VrfId::DEFAULT => self.source_for_subscriber(now, to),
            vrf => Some((*table.vrf(vrf)?.gateways.first().filter(|_| to.is_ipv4())?).into()),
        }
    }
}

impl Worker {
    /// Sends ICMP Fragmentation Needed or Packet Too Big to the sender of the packet in [`Self::free_slot`]
    /// (S-101).
    pub(super) fn send_icmp_too_big(&mut self, vrf: VrfId, view: IpHeaderView, mtu: u16) {
        let error = IcmpErrorKind::TooBig(mtu);
        let packet = &self.send.slot()[HEADROOM..HEADROOM + view.length];
        if !icmp::may_send_error(packet, &view, error) {
            return;
        }
        if !self.errors.too_big.take(self.now, PER_SECOND) {
            return self.shard.counters.count_icmp_error_withheld();
        }
        let from = self.errors.source_for_core(vrf, view.source);
        let length = icmp::error(packet, &view, error, from, &mut self.errors.out);
        self.write_error(vrf, length);
    }

    /// Sends ICMP Unreachable for the packet of `length` bytes that was just read from the TUN device. Does
    /// nothing unless this node is in sync with its cluster, because the address might be assigned after all.
    pub(super) fn send_icmp_unreachable(&mut self, vrf: VrfId, length: usize) {
        if self.now.as_millis() as u64 >= self.shard.synced_until_ms.load(Relaxed) {
            return;
        }
        let packet = &self.send.read_buffer()[VNET_HEADER..VNET_HEADER + length];
        let view = IpHeaderView::parse(packet).ok();
        let Some(view) = view.filter(|view| icmp::may_send_error(packet, view, IcmpErrorKind::Unreachable))
        else {
            return;
        };
        if !self.errors.unreachable.take(self.now, PER_SECOND) {
            return self.shard.counters.count_icmp_error_withheld();
        }
        let from = self.errors.source_for_core(vrf, view.source);
        let length = icmp::error(packet, &view, IcmpErrorKind::Unreachable, from, &mut self.errors.out);
        self.write_error(vrf, length);
    }

    /// Writes the error into the VRF. ICMP errors are best effort, so a failed write is not retried.
    fn write_error(&self, vrf: VrfId, length: Option<usize>) {
        if let Some(length) = length
            && self.write_to_vrf(vrf, &self.errors.out[..length])
        {
            self.shard.counters.count_icmp_error();
        }
    }

    /// Sends an ICMP error to a subscriber whose `packet` has a source address that is not assigned to the
    /// session (S-99). A host that still uses an old prefix then selects another address.
    pub(super) fn send_icmp_bad_source(&mut self, session: u32, packet: &[u8]) {
        let error = IcmpErrorKind::ForeignSource;
        let view = IpHeaderView::parse(packet).ok();
        let Some(view) = view.filter(|view| icmp::may_send_error(packet, view, error)) else {
            return;
        };
        if !self.errors.foreign_source.take(self.now, PER_SECOND) {
            return self.shard.counters.count_icmp_error_withheld();
        }
        let from = self.errors.source_for_session(self.now, &self.table, session, view.source);
        let Some(length) = icmp::error(packet, &view, error, from, &mut self.errors.out) else {
            return;
        };
        self.free_slot();
        self.send.slot()[HEADROOM..HEADROOM + length].copy_from_slice(&self.errors.out[..length]);
        self.shard.counters.count_icmp_error();
        self.send_reply(session, length);
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::os::fd::{AsRawFd, OwnedFd};

    use holdfast_dataplane::offload::VnetHeader;
    use holdfast_dataplane::{DropReason, TableUpdate};
    use nix::sys::socket::{MsgFlags, recv};

    use super::*;
    use crate::packet_loop::from_core::tests::{udp_gso_packet, worker_with_offload};
    use crate::samples::entries::{session, tunnel};

    /// Injects a packet from the core to 10.0.0.`last`. Returns the type, code and source address of the ICMP
    /// reply.
    fn icmp_reply_for(worker: &mut Worker, core: &OwnedFd, last: u8) -> Option<(u8, u8, IpAddr)> {
        let (_, packet) = udp_gso_packet(last);
        let octets = [&VnetHeader::default().encode()[..], &packet].concat();
        nix::unistd::write(core, &octets).expect("not full");
        worker.read_tun();
        let mut buffer = [0; 1500];
        let length = recv(core.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT).ok()?;
        let error = &buffer[VNET_HEADER..length];
        let view = IpHeaderView::parse(error).expect("well formed");
        assert_eq!(view.destination, IpAddr::from([192, 0, 2, 9]));
        Some((error[20], error[21], view.source))
    }

    #[test]
    fn unreachable_is_sent_for_unassigned_address_but_not_unopened_session() {
        let (mut worker, core) = worker_with_offload();
        let called = IpAddr::from([10, 0, 0, 9]);
        assert_eq!(icmp_reply_for(&mut worker, &core, 9), Some((3, 1, called)));
        assert_eq!(icmp_reply_for(&mut worker, &core, 2), None, "the session is not open");
        worker.errors.accepted = AcceptedSources::Device;
        let own = worker.errors.own.into();
        assert_eq!(icmp_reply_for(&mut worker, &core, 9), Some((3, 1, own)));
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.icmp_errors, totals.dropped(DropReason::NoRoute)), (2, 2));
    }

    #[test]
    fn out_of_sync_node_sends_no_icmp_unreachable() {
        let (mut worker, core) = worker_with_offload();
        worker.now = Duration::from_secs(7);
        for (until_ms, replied) in [(0, false), (7000, false), (7001, true)] {
            worker.shard.synced_until_ms.store(until_ms, Relaxed);
            assert_eq!(icmp_reply_for(&mut worker, &core, 9).is_some(), replied, "{until_ms}");
        }
    }

    #[test]
    fn icmp_errors_are_rate_limited_per_kind() {
        let (mut worker, core) = worker_with_offload();
        worker.now = Duration::from_secs(7);
        let replied = (0..PER_SECOND + 3).filter(|_| icmp_reply_for(&mut worker, &core, 9).is_some());
        assert_eq!(replied.count(), PER_SECOND as usize);
        assert_eq!(worker.shard.counters.totals().icmp_errors_withheld, 3);
        let mut small = session(4, 11, [10, 0, 0, 1]);
        small.mtu = 100;
        worker.table.apply(TableUpdate::Session(small));
        let (_, mut packet) = udp_gso_packet(1);
        packet[6] = 0x40;
        worker.free_slot()[HEADROOM..HEADROOM + packet.len()].copy_from_slice(&packet);
        let view = IpHeaderView::parse(&packet).expect("well formed");
        worker.send_icmp_too_big(VrfId::DEFAULT, view, 100);
        assert_eq!(worker.shard.counters.totals().icmp_errors, u64::from(PER_SECOND) + 1);
    }

    /// A host behind the CPE still uses an old prefix, and the CPE pings its gateway.
    #[test]
    fn icmpv6_errors_and_echo_replies_return_through_the_session() {
        let (mut worker, _core) = worker_with_offload();
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        lac.set_nonblocking(true).expect("a flag");
        let from = lac.local_addr().expect("a bound socket");
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (from, None);
        worker.table.apply(TableUpdate::Tunnel(tunnel));
        let mut dual = session(4, 11, [10, 0, 0, 1]);
        (dual.ipv6, dual.interface_id) = (true, 0x77);
        worker.table.apply(TableUpdate::Session(dual));
        let own = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x77];
        let link_local = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
        let mut ping = |source: [u8; 16], to: [u8; 16]| {
            let mut datagram = vec![0, 2, 0, 4, 0, 11, 0xff, 3, 0, 0x57];
            let builder = etherparse::PacketBuilder::ipv6(source, to, 64).icmpv6_echo_request(1, 2);
            builder.write(&mut datagram, b"data").expect("write to a Vec");
            let to = worker.shard.sockets[0].address;
            worker.handle_datagram(&mut datagram, from, to);
            worker.flush();
            let mut buffer = [0; 1500];
            let length = lac.recv(&mut buffer).ok()?;
            let packet = &buffer[10..length];
            assert_eq!(packet[24..40], source);
            Some((packet[40], packet[41]))
        };
        assert_eq!(ping([0x2a; 16], [0x20; 16]), Some((1, 5)));
        assert_eq!(ping(link_local, own), Some((129, 0)));
        assert_eq!(ping(link_local, link_local), None);
    }
}
