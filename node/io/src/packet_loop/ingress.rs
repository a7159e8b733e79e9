//! Upstream input: receives datagrams from LACs, and dispatches them to the TUN queue, the control plane or another
//! shard.

use std::net::SocketAddr;
use std::ops::Range;

use holdfast_dataplane::ecn::{self, ECN};
use holdfast_dataplane::ipsec::{self, IpsecPath};
use holdfast_dataplane::rate::{Direction, QueueBypassReason};
use holdfast_dataplane::uplink::{self, UplinkAction};
use holdfast_dataplane::{DropReason, header};
use holdfast_protocol::{SessionId, TunnelId};
use holdfast_telemetry::throttled;

use super::Worker;
use super::cross_shard::ReceiveMetadata;
use crate::MAX_DATAGRAM;
use crate::batch::{ReceiveBatch, Segments};
use crate::inbound::{InboundMessage, is_terminate_request};
use crate::mirror::Content;
use crate::tun::{MIN_RING_WRITES, WriteCounts};

/// Maximum PPP frames of unknown sessions that a shard sends to the control plane per second. The excess is
/// dropped and counted as `unknown_session`.
const EARLY_FRAMES_PER_SECOND: u32 = 500;
/// The same for control messages of unknown tunnels. The excess is counted as `unknown_tunnel`.
const EARLY_MESSAGES_PER_SECOND: u32 = 500;

impl Worker {
    /// Handles one batch from a socket, and returns the number of its messages.
    pub(super) fn receive(&mut self, socket: usize, receive: &mut ReceiveBatch) -> usize {
        let queued = self.shard.inbound.iter().map(|control| control.max_capacity() - control.capacity());
        let is_control_busy = self.socket_pause.begin_batch(queued.max().unwrap_or(0));
        if std::mem::take(&mut self.slept) && !is_control_busy {
            receive.limit_next_to_one();
        }
        let capacity = receive.capacity();
        let count = match receive.receive(&self.shard.sockets[socket]) {
            Ok(count) => count,
            Err(error) => {
                tracing::trace!(%error, "cannot receive from the UDP socket");
                return 0;
            }
        };
        self.apply_table_updates();
        self.shard.counters.count_drops(DropReason::SocketFull, receive.lost());
        if receive.lost() > 0 {
            self.probing.note_overflow(self.now);
        }
        self.prefetch_probe_replies(receive, count);
        let listen = self.shard.sockets[socket].address;
        let mut datagrams = 0;
        for at in 0..count {
            let Some(message) = receive.get(at) else {
                self.shard.counters.count_received(1);
                continue;
            };
            datagrams += message.segments.datagrams();
            self.shard.counters.count_received(message.segments.datagrams() as u64);
            if message.truncated {
                self.shard.counters.count_drops(DropReason::Truncated, message.segments.datagrams() as u64);
                continue;
            }
            // Port 0 represents IP protocol 115, so a UDP datagram from port 0 is invalid.
            if header::transport(&message.from) != header::transport(&listen) {
                self.shard.counters.count_drops(DropReason::Spoof, message.segments.datagrams() as u64);
                continue;
            }
            let (to, ipsec) = (message.to.unwrap_or(listen.ip()), self.table.ipsec());
            let (from, via) = match ipsec.is_in_use() {
                true => ipsec.arrival(message.from, to, message.mark, message.interface),
                false => (message.from, IpsecPath::Plain),
            };
            let origin = ReceiveMetadata {
                from,
                via,
                to: SocketAddr::new(to, listen.port()),
                segment: message.segments.size(),
                tos: message.tos,
            };
            self.handle_message(origin, message.segments, receive.octets());
        }
        self.write_coalesced(receive.octets());
        self.finish_probe_replies(datagrams);
        self.socket_pause.end_batch(self.now, datagrams, (count < capacity).then_some(socket));
        count
    }

    /// Classifies and dispatches each datagram of the GRO message in `octets`. Packets for the TUN device are
    /// coalesced by flow until [`Self::write_coalesced`] is called.
    pub(super) fn handle_message(&mut self, origin: ReceiveMetadata, datagrams: Segments, octets: &mut [u8]) {
        for range in datagrams {
            let start = range.start;
            let Some(packet) = self.classify_and_dispatch(origin, &mut octets[range]) else {
                continue;
            };
            self.coalesce(octets, start + packet.start..start + packet.end);
        }
        self.flush_cross_shard(origin);
    }

    /// Queues a packet in `octets` for the TUN, until [`Self::write_coalesced`].
    pub(super) fn coalesce(&mut self, octets: &mut [u8], packet: Range<usize>) {
        if self.coalescer.is_full() {
            self.write_coalesced(octets);
        }
        self.coalescer.add(octets, packet);
    }

    #[cfg(test)]
    pub(super) fn handle_datagram(&mut self, octets: &mut [u8], from: SocketAddr, to: SocketAddr) {
        let segment = octets.len().max(1);
        let origin = ReceiveMetadata { from, to, segment, tos: 0, via: IpsecPath::Plain };
        self.handle_message(origin, Segments::new(0..octets.len(), segment), octets);
        self.write_coalesced(octets);
    }

    /// Writes the coalesced packets, whose data is in `octets`, to the TUN device.
    pub(super) fn write_coalesced(&mut self, octets: &mut [u8]) {
        if self.coalescer.waiting() >= MIN_RING_WRITES && self.ring.is_some() {
            self.write_with_io_uring(octets);
        }
        while let Some(large) = self.coalescer.take(octets) {
            let tun = self.shard.tun.as_ref();
            let taken = tun.is_some_and(|tun| tun.write_coalesced(&large, octets).is_ok());
            let packets = large.packets as u64;
            let refused = if taken { 0 } else { packets };
            self.shard.counters.count_to_tun(packets - refused, refused);
        }
    }

    /// Writes the coalesced packets through io_uring, which takes many packets per system call.
    fn write_with_io_uring(&mut self, octets: &mut [u8]) {
        let (Some(ring), Some(tun)) = (&mut self.ring, &self.shard.tun) else {
            return;
        };
        let mut written = WriteCounts::default();
        while let Some(large) = self.coalescer.take(octets) {
            if ring.is_full(&large) {
                written += ring.write(tun, octets);
            }
            ring.add(&large);
        }
        written += ring.write(tun, octets);
        self.shard.counters.count_to_tun(written.taken, written.refused);
        if ring.is_broken() {
            self.ring = None;
            self.shard.counters.count_fallbacks(1);
            tracing::info!(
                shard = self.shard.settings.shard,
                "the kernel does not support io_uring writes to the TUN device (added in Linux 6.4): \
                 upstream packets of different flows need one system call each"
            );
        }
    }

    /// Classifies and dispatches one datagram. If it contains an IP packet for the TUN device, returns the
    /// packet's range for the caller to write.
    fn classify_and_dispatch(&mut self, origin: ReceiveMetadata, octets: &mut [u8]) -> Option<Range<usize>> {
        if octets.len() > MAX_DATAGRAM {
            self.shard.counters.count_drop(DropReason::Truncated);
            return None;
        }
        let ReceiveMetadata { from, to, tos, via, .. } = origin;
        let (policy, now_ms) = (&self.shard.settings, self.now.as_millis() as u64);
        let has_static = self.table.circuits().has_static();
        let action = match has_static
            .then(|| uplink::classify_static(&mut self.table, policy, (from, to.ip()), octets, now_ms))
        {
            Some(Some(action)) => action,
            _ if self.table.ipsec().is_in_use()
                && !ipsec::admits(&self.table, (from, via), to.ip(), octets) =>
            {
                self.drop_clear_text(from);
                return None;
            }
            _ => uplink::classify(&mut self.table, policy, from, octets, now_ms),
        };
        if self.backlog.is_some_and(|keep| !keep.allows(&action, octets)) {
            self.shard.counters.count_drop(DropReason::Backlog);
            return None;
        }
        match action {
            UplinkAction::Control { tunnel, end } => {
                let datagram = octets[header::control_start(header::transport(&from))..end].to_vec();
                if self.send_to_control_plane(InboundMessage::Control { from, to, tunnel, datagram }) {
                    self.shard.counters.count_control();
                    self.socket_pause.note_control();
                }
            }
            UplinkAction::Foreign { shard } => self.buffer_for_shard(shard, origin, octets),
            UplinkAction::Drop(DropReason::UnknownTunnel) => self.handle_unknown_tunnel(origin, octets),
            action => return self.dispatch(action, tos, octets),
        }
        None
    }

    /// Dispatches a classified data message of this shard. Returns the range of an IP packet for the TUN
    /// device, if there is one. `tos` is the outer header's TOS.
    #[inline]
    pub(super) fn dispatch(
        &mut self,
        action: UplinkAction,
        tos: u8,
        octets: &mut [u8],
    ) -> Option<Range<usize>> {
        if let UplinkAction::Packet { session, .. } | UplinkAction::Echo { session, .. } = action
            && self.table.session(session).encrypted
        {
            self.request_checkpoint(session);
        }
        if self.tracer.is_on() {
            self.tracer.note_uplink(self.now, &self.table, &action, octets);
        }
        match action {
            UplinkAction::Packet { session, .. }
            | UplinkAction::Echo { session, .. }
            | UplinkAction::LcpEcho { session, .. }
            | UplinkAction::Anchored { session, .. }
            | UplinkAction::Ethernet { session, .. }
                if !self.forwards =>
            {
                self.count_drops_of(session, DropReason::Isolated, 1);
            }
            UplinkAction::Packet { session, .. }
            | UplinkAction::Switched { session, .. }
            | UplinkAction::Ethernet { session, .. }
                if tos & ECN != 0 && !propagate_ecn(&action, tos, octets) =>
            {
                self.count_drops_of(session, DropReason::Congestion, 1);
            }
            UplinkAction::Packet { session, packet } => {
                let bytes = &octets[packet.clone()];
                if self.apply_upstream_filters(session, bytes) && self.shape_upstream(session, bytes) {
                    let entry = self.table.session(session);
                    entry.shared.count_received(self.shard.settings.shard, bytes.len());
                    self.shard.mirror.note(entry, Content::IpPacket, bytes);
                    if entry.vrf.is_default() {
                        return Some(packet);
                    }
                    self.upload_in_vrf(session, bytes);
                }
            }
            UplinkAction::Anchored { session, frame } => {
                self.forward_mppe_to_owner(session, &octets[frame], tos)
            }
            UplinkAction::Ethernet { session, frame } => self.handle_peer_frame(session, &octets[frame]),
            UplinkAction::Ppp { tunnel, session, frame } => {
                if !self.handle_probe_reply((tunnel, session), &octets[frame.clone()]) {
                    return None;
                }
                let frame = octets[frame].to_vec();
                if self.send_to_control_plane(InboundMessage::Ppp { tunnel, session, frame }) {
                    self.shard.counters.count_ppp();
                    self.socket_pause.note_control();
                }
            }
            UplinkAction::Early { tunnel, session, frame } => {
                self.report_early_frame(tunnel, session, &octets[frame])
            }
            UplinkAction::Echo { session, packet } => {
                if self.police(session, Direction::Up, packet.len(), Some(QueueBypassReason::Small)) {
                    self.answer_echo(session, &octets[packet]);
                } else {
                    self.count_drops_of(session, DropReason::RateUp, 1);
                }
            }
            UplinkAction::ForeignSource { session, packet } => {
                self.shard.counters.count_drop(DropReason::SourceAddress);
                if self.forwards {
                    self.send_icmp_bad_source(session, &octets[packet]);
                }
            }
            UplinkAction::LcpEcho { session, packet } => self.answer_lcp_echo(session, &octets[packet]),
            UplinkAction::Switched { session, to, frame } => {
                self.report_terminate_request(session, &octets[frame.clone()]);
                self.switch_frame(session, to, &octets[frame], tos & !ECN);
            }
            UplinkAction::Control { .. } | UplinkAction::Foreign { .. } => {
                unreachable!("the caller handles these")
            }
            UplinkAction::Drop(reason) => self.shard.counters.count_drop(reason),
        }
        None
    }

    #[cold]
    fn drop_clear_text(&mut self, from: SocketAddr) {
        self.shard.counters.count_drop(DropReason::ClearText);
        // The log's own rate limit takes a lock, so a flood must not reach it.
        if self.clear_text.take(self.now, 1) {
            throttled!(
                of Some(from.ip()) => warn,
                %from,
                "dropped an L2TP datagram that did not arrive through IPsec as the configuration demands; \
                 check the LAC's IPsec settings, and compare strongSwan's with \"holdfast ipsec swanctl-config\""
            );
        }
    }

    /// Copies a switched session's LCP Terminate-Request to the control plane (see [`is_terminate_request`]).
    /// If the copy is lost, only the exact terminate cause is missing.
    fn report_terminate_request(&self, session: u32, frame: &[u8]) {
        if is_terminate_request(frame) {
            let entry = self.table.session(session);
            self.send_to_control_plane(InboundMessage::Ppp {
                tunnel: self.table.tunnel_of(entry).id,
                session: entry.id,
                frame: frame.to_vec(),
            });
        }
    }

    /// Sends a new tunnel's control message to the control plane, because this node's table may lag behind the owner's.
    /// Drops all other datagrams.
    fn handle_unknown_tunnel(&mut self, ReceiveMetadata { from, to, .. }: ReceiveMetadata, octets: &[u8]) {
        let may_lag = self.inter_node.is_some() && self.backlog.is_none();
        if may_lag
            && let Some((tunnel, message)) = uplink::early_control(&from, octets)
            && self.early_messages.take(self.now, EARLY_MESSAGES_PER_SECOND)
        {
            let datagram = octets[message].to_vec();
            if self.send_to_control_plane(InboundMessage::EarlyControl { from, to, tunnel, datagram }) {
                self.shard.counters.count_control();
            }
        } else {
            self.shard.counters.count_drop(DropReason::UnknownTunnel);
        }
    }

    /// Sends a PPP frame of an unknown session to the control plane, because the tunnel's owner may already
    /// have the session. A standalone node has all sessions, so it drops the frame.
    fn report_early_frame(&mut self, tunnel: TunnelId, session: SessionId, frame: &[u8]) {
        let may_be_known =
            self.inter_node.is_some() && self.early_frames.take(self.now, EARLY_FRAMES_PER_SECOND);
        if !may_be_known {
            return self.shard.counters.count_drop(DropReason::UnknownSession);
        }
        let frame = frame.to_vec();
        if self.send_to_control_plane(InboundMessage::Ppp { tunnel, session, frame }) {
            self.shard.counters.count_ppp();
        }
    }

    /// Sends a message to its tunnel's control thread. Returns false if the channel is too full.
    pub(super) fn send_to_control_plane(&self, message: InboundMessage) -> bool {
        let threads = self.shard.inbound.len();
        let thread = crate::inbound::tunnel_of(&message)
            .map_or(self.shard.settings.shard % threads, |id| id.shard(threads));
        let control = &self.shard.inbound[thread];
        let (free, all) = (control.capacity(), control.max_capacity());
        let is_setup = matches!(
            message,
            InboundMessage::Control { tunnel: 0, .. } | InboundMessage::EarlyControl { .. }
        );
        if is_setup && free <= all / 2 {
            self.shard.counters.count_drop(DropReason::SetupFull);
            return false;
        }
        // Reserve a quarter of the channel, so that one subscriber's flood of PPP frames cannot block L2TP
        // control messages.
        let is_ppp = matches!(message, InboundMessage::Ppp { .. });
        let sent = (!is_ppp || free > all / 4) && control.try_send(message).is_ok();
        if !sent {
            self.shard.counters.count_drop(DropReason::InboundFull);
        }
        sent
    }

    /// Writes one packet to the TUN device. Returns false if there is no device or the kernel's queue is
    /// full.
    pub(super) fn write_tun(&self, packet: &[u8]) -> bool {
        self.shard.tun.as_ref().is_some_and(|tun| tun.write(packet).is_ok())
    }
}

/// Propagates the ECN field of the outer header to the inner packet. Returns false if the packet must be
/// dropped.
fn propagate_ecn(action: &UplinkAction, tos: u8, datagram: &mut [u8]) -> bool {
    let is_marked = tos & ECN == ecn::CE;
    match action {
        UplinkAction::Packet { packet, .. } => ecn::propagate(&mut datagram[packet.clone()], tos),
        UplinkAction::Switched { frame, .. } if is_marked => ecn::mark_ppp(&mut datagram[frame.clone()]),
        UplinkAction::Ethernet { frame, .. } if is_marked => ecn::mark_ethernet(&mut datagram[frame.clone()]),
        _ => true,
    }
}

#[cfg(test)]
mod tests;
