//! Forwards the packets of an anchored session, such as one with sequence numbers or MPPE, to the only thread
//! that may handle them: the tunnel's shard on the owner node. See [`crate::inter_node`].
//!
//! The first four bits of a forwarded packet identify its content:
//!
//! | Value | Content |
//! |---|---|
//! | 4, 6 | An IP packet for a subscriber. |
//! | 0 | A frame of a switched session, after an L2TP header with the outgoing leg's local IDs. |
//! | 1 | An MPPE frame from a subscriber, after the outer TOS and the local IDs. |
//! | 2 | An Ethernet frame from the peer of a pseudowire, after the same header. |
//! | 3 | The reply to an LCP echo that measures a line, for the node that sent the echo. |
//! | 5, 7 | An IP packet from and for a subscriber in a VRF, after the same header as 1. |

use std::ops::Range;
use std::sync::Arc;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::uplink::{self, ShardSettings};
use holdfast_dataplane::vrf::VrfId;
use holdfast_protocol::TunnelId;

use super::Worker;
use crate::batch::{BATCH, ReceiveBatch};
use crate::inter_node::bundle::{self, PacketBundle};
use crate::inter_node::receiver::Receiver;
use crate::inter_node::sender::{Sender, Transport};
use crate::inter_node::sockets::Sockets;
use crate::inter_node::{InterNodeError, InterNodeTransport, SenderThreadId};
use crate::socket::ShardSocket;

const SWITCHED: u8 = 0;
const UPSTREAM: u8 = 1;
const ETHERNET: u8 = 2;
pub(super) const PROBE_REPLY: u8 = 3;
pub(super) const VRF_UPSTREAM: u8 = 5;
pub(super) const VRF_DOWNSTREAM: u8 = 7;

/// Bytes in front of an upstream frame: the kind, the TOS, the tunnel ID and the session ID.
pub(super) const UPSTREAM_HEADER: usize = 6;

/// Maximum forwarded packets to take from the mailbox per loop iteration.
const PASSED_PER_ROUND: u64 = 4 * BATCH as u64;

/// This thread's sender, receiver and socket for inter-node forwarding.
pub(super) struct InterNodeIo {
    pub(super) sender: Sender,
    receiver: Receiver,
    socket: ShardSocket,
}

impl InterNodeIo {
    pub(super) fn new(
        (transport, sockets): (Arc<dyn InterNodeTransport>, Sockets),
        policy: &ShardSettings,
    ) -> Self {
        Self {
            sender: Sender::new(transport.clone(), sockets.sending, policy.shard as SenderThreadId),
            receiver: Receiver::new(transport),
            socket: sockets.receiving,
        }
    }
}

impl Worker {
    /// Passes the packet of `length` bytes in the free slot (the send batch's next buffer) to the node that
    /// owns the session.
    pub(super) fn forward_to_owner(&mut self, index: u32, length: usize) {
        let session = self.table.session(index);
        if !session.open && session.shared.other_leg().is_none() {
            return self.count_drops_of(index, DropReason::NotOpen, 1);
        }
        let packet = &self.send.slot()[HEADROOM..HEADROOM + length];
        let tunnel = self.table.tunnel_of(session).id;
        let members = self.inter_node.as_mut().ok_or(InterNodeError::NoOwner);
        match members.and_then(|members| members.sender.send(self.now, tunnel, packet)) {
            Ok(transport) => {
                self.shard.counters.count_passed_on(1);
                if transport == Transport::Stream {
                    self.shard.counters.count_passed_by_stream();
                }
            }
            Err(InterNodeError::NoOwner)
                if !downlink::is_anchored_elsewhere(&self.table, session)
                    && !self.table.is_ethernet(session) =>
            {
                self.shard.counters.count_drop(DropReason::NoIpsec);
            }
            Err(InterNodeError::NoOwner) => self.count_drops_of(index, DropReason::NoOwner, 1),
            Err(InterNodeError::Full) => self.count_drops_of(index, DropReason::PassFull, 1),
        }
    }

    /// Passes an MPPE frame from a subscriber to the node that has the session's keys.
    pub(super) fn forward_mppe_to_owner(&mut self, index: u32, frame: &[u8], tos: u8) {
        self.forward_with_ids(index, [UPSTREAM << 4, tos], frame);
    }

    /// Passes a frame of an Ethernet pseudowire to the owner node, which alone may write it to the local
    /// Ethernet interface.
    pub(super) fn forward_ethernet_to_owner(&mut self, index: u32, frame: &[u8]) {
        self.forward_with_ids(index, [ETHERNET << 4, 0], frame);
    }

    pub(super) fn header_with_ids(&self, index: u32, [kind, tos]: [u8; 2]) -> [u8; UPSTREAM_HEADER] {
        let session = self.table.session(index);
        let [a, b] = self.table.tunnel_of(session).id.get().to_be_bytes();
        let [c, d] = session.id.get().to_be_bytes();
        [kind, tos, a, b, c, d]
    }

    fn forward_with_ids(&mut self, index: u32, kind_and_tos: [u8; 2], frame: &[u8]) {
        let ids = self.header_with_ids(index, kind_and_tos);
        let Some(slot) = self.free_slot().get_mut(HEADROOM..HEADROOM + UPSTREAM_HEADER + frame.len()) else {
            return self.count_drops_of(index, DropReason::TooBig, 1);
        };
        let (header, rest) = slot.split_at_mut(UPSTREAM_HEADER);
        header.copy_from_slice(&ids);
        rest.copy_from_slice(frame);
        self.forward_to_owner(index, UPSTREAM_HEADER + frame.len());
    }

    /// Forwards the packet of `length` bytes in the free slot to the shard of its session's tunnel. Sending
    /// from two shards would reorder packets, because they flush at different times, and the peer would drop
    /// the late ones.
    pub(super) fn forward_to_shard(&mut self, shard: usize, tunnel: TunnelId, length: usize) {
        self.has_bundles = true;
        self.bundles[shard].push(tunnel.get(), &self.send.slot()[HEADROOM..HEADROOM + length]);
        if self.bundles[shard].is_full() {
            self.send_bundle(shard);
        }
    }

    /// Sends the packets that have been collected for other shards and other members.
    pub(super) fn flush_forwarded(&mut self) {
        let own = self.shard.settings.shard;
        let shards = if std::mem::take(&mut self.has_bundles) { self.bundles.len() } else { 0 };
        for shard in (0..shards).filter(|shard| *shard != own) {
            if self.bundles[shard].packets > 0 {
                self.send_bundle(shard);
            }
        }
        if let Some(members) = &mut self.inter_node {
            let refused = members.sender.flush();
            self.shard.counters.count_drops(DropReason::PassFull, refused);
        }
    }

    fn send_bundle(&mut self, shard: usize) {
        let bundle = std::mem::take(&mut self.bundles[shard]);
        let (packets, neighbour) = (bundle.packets, &self.shard.shards[shard]);
        if neighbour.passed.try_send(bundle).is_ok() {
            neighbour.wake.notify();
            self.shard.counters.count_passed_on(packets);
        } else {
            self.shard.counters.count_drops(DropReason::PassFull, packets);
        }
    }

    /// Handles one batch of datagrams from other members, and returns the number of its messages.
    pub(super) fn receive_from_members(&mut self, receive: &mut ReceiveBatch) -> usize {
        let Some(members) = &self.inter_node else { return 0 };
        let Ok(count) = receive.receive(&members.socket) else {
            return 0;
        };
        self.apply_table_updates();
        self.shard.counters.count_drops(DropReason::PassFull, receive.lost());
        for at in 0..count {
            for range in receive.get(at).into_iter().flat_map(|message| message.segments) {
                self.unpack(&mut receive.octets()[range]);
            }
        }
        self.handle_own_bundle();
        count
    }

    /// Decrypts a datagram from another member, and adds each of its packets to the bundle for the packet's
    /// shard.
    fn unpack(&mut self, datagram: &mut [u8]) {
        let Some(members) = &mut self.inter_node else {
            return;
        };
        self.has_bundles = true;
        let (policy, bundles) = (self.shard.settings, &mut self.bundles);
        let unpacked = members.receiver.receive(self.now, &policy, datagram, |tunnel, packet| {
            let shard = TunnelId::new(tunnel).map_or(policy.shard, |tunnel| tunnel.shard(policy.shards));
            bundles[shard].push(tunnel, packet);
        });
        if members.receiver.take_gap() {
            self.probing.note_inter_node_loss(self.now);
        }
        if unpacked.is_err() {
            self.shard.counters.count_drop(DropReason::PassRefused);
        }
        for shard in 0..policy.shards {
            match self.bundles[shard].is_full() {
                true if shard == policy.shard => self.handle_own_bundle(),
                true => self.send_bundle(shard),
                false => {}
            }
        }
    }

    fn handle_own_bundle(&mut self) {
        let own = self.shard.settings.shard;
        let mut bundle = std::mem::take(&mut self.bundles[own]);
        self.handle_bundle(&mut bundle);
        bundle.clear();
        self.bundles[own] = bundle;
    }

    /// Handles the packet bundles from other shards, and the packets that arrived over the TLS connections.
    pub(super) fn receive_forwarded(&mut self) {
        let mut packets = 0;
        while packets < PASSED_PER_ROUND
            && let Ok(mut bundle) = self.shard.mailbox.passed.try_recv()
        {
            self.apply_table_updates();
            self.handle_bundle(&mut bundle);
            packets += bundle.packets;
        }
    }

    fn handle_bundle(&mut self, bundle: &mut PacketBundle) {
        self.shard.counters.count_passed_in(bundle.packets);
        if self.backlog.is_some() {
            return self.shard.counters.count_drops(DropReason::Backlog, bundle.packets);
        }
        if !self.forwards {
            return self.shard.counters.count_drops(DropReason::Isolated, bundle.packets);
        }
        let (bytes, mut at) = (&mut bundle.bytes, 0);
        while let Some((_, range)) = bundle::record(bytes, at) {
            at = range.end;
            let taken = match bytes[range.clone()].first().map(|first| first >> 4) {
                Some(SWITCHED) => self.handle_forwarded_switched_frame(&bytes[range]),
                Some(UPSTREAM) => self.handle_forwarded_mppe(bytes, range),
                Some(ETHERNET) => self.handle_forwarded_ethernet(&bytes[range]),
                Some(PROBE_REPLY) => self.handle_forwarded_probe_reply(&bytes[range]),
                Some(VRF_UPSTREAM) => self.handle_relayed_upload(&bytes[range]),
                Some(VRF_DOWNSTREAM) => self.handle_labelled_download(&bytes[range]),
                _ => self.handle_forwarded_downstream(VrfId::DEFAULT, &bytes[range]),
            };
            if let Err(reason) = taken {
                self.shard.counters.count_drop(reason);
            }
        }
        self.write_coalesced(bytes);
    }

    fn handle_forwarded_mppe(&mut self, bytes: &mut [u8], range: Range<usize>) -> Result<(), DropReason> {
        let start = range.start + UPSTREAM_HEADER;
        let split = bytes[range].split_first_chunk_mut::<UPSTREAM_HEADER>();
        let (&mut [_, tos, a, b, c, d], frame) = split.ok_or(DropReason::Runt)?;
        let ids = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
        let now_ms = self.now.as_millis() as u64;
        let action = uplink::classify_forwarded(&mut self.table, &self.shard.settings, ids, frame, now_ms);
        if let Some(packet) = self.dispatch(action, tos, frame) {
            self.coalesce(bytes, start + packet.start..start + packet.end);
        }
        Ok(())
    }

    /// Returns the index of the session that a record names, and the record's payload.
    pub(super) fn split_ids<'r>(&mut self, record: &'r [u8]) -> Result<(u32, &'r [u8]), DropReason> {
        let (&[_, _, a, b, c, d], frame) =
            record.split_first_chunk::<UPSTREAM_HEADER>().ok_or(DropReason::Runt)?;
        let index = self.table.find_session_again(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
        Ok((index.ok_or(DropReason::UnknownSession)?, frame))
    }

    fn handle_forwarded_ethernet(&mut self, record: &[u8]) -> Result<(), DropReason> {
        let (index, frame) = self.split_ids(record)?;
        if !self.table.is_anchor(self.table.session(index)) {
            return Err(DropReason::PassAstray);
        }
        self.handle_peer_frame(index, frame);
        Ok(())
    }

    pub(super) fn handle_forwarded_downstream(
        &mut self,
        vrf: VrfId,
        packet: &[u8],
    ) -> Result<(), DropReason> {
        let free = self.free_slot()[HEADROOM..].get_mut(..packet.len());
        free.ok_or(DropReason::Oversize)?.copy_from_slice(packet);
        // Look up the session by destination address, because the sender's copy of the session table may be
        // older or newer.
        let (index, view) = downlink::route_in(&self.table, vrf, packet)?;
        let session = self.table.session(index);
        if downlink::is_anchored_elsewhere(&self.table, session)
            || downlink::anchor_shard(&self.table, session, &self.shard.settings).is_some()
        {
            return Err(DropReason::PassAstray);
        }
        self.deliver_here(index, view);
        Ok(())
    }
}
