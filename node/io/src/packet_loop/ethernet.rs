//! Ethernet pseudowires on the slow path: moves frames between the trunks (the local Ethernet interfaces) and
//! the L2TP peers.
//!
//! Only the node that owns a pseudowire uses the trunk for it, and only while it has an ownership lease from
//! the leader (see `table/forwarding/trunk_ownership.rs`). Other nodes pass the peer's frames to the
//! owner, and ignore the trunk's.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_dataplane::ethernet::frame::{self, ReceivedFrame, Tag};
use holdfast_dataplane::rate::Direction;
use holdfast_dataplane::sequence::ETHERNET_BLOCK;
use holdfast_dataplane::{DropReason, inner_mtu};
use holdfast_protocol::SessionIds;

use super::Worker;
use super::mac_announcements::PendingMacAnnouncements;
use crate::clock;
use crate::poller::Poller;
use crate::trunk::{FRAMES, FrameBatchReader, FrameBatchWriter, Trunk};

/// Maximum frames to read when draining a trunk's socket. This is more than a socket holds.
const BACKLOG_FRAMES: usize = 16_384;

/// A packet thread's state for the trunks. It has no buffers while there is no trunk.
#[derive(Default)]
pub(super) struct TrunkIoState {
    trunks: Arc<Vec<Trunk>>,
    queues: Vec<TrunkQueue>,
    reader: Option<Box<FrameBatchReader>>,
    /// Number of detach events (`SharedTrunkState::detaches`) that this thread has applied.
    detaches: u64,
    /// The L2TP sockets that may fragment while frames from a trunk are being sent, each with its fragment size.
    fragmenting: Vec<(usize, u16)>,
    pub(super) announcements: PendingMacAnnouncements,
}

/// A packet thread's state for one trunk.
struct TrunkQueue {
    writer: FrameBatchWriter,
    /// The attachment count (`EthernetPseudowireTable::attached`) when the socket was last drained. A frame
    /// that arrived before its pseudowire was attached may already have been forwarded by the former owner.
    fresh_for: u64,
    /// The socket's drop counter; `None` before the first frame.
    dropped: Option<u32>,
}

impl TrunkIoState {
    /// Marks all frames in the trunk sockets as stale after a stall, so that they are not forwarded.
    pub(super) fn mark_backlog_stale(&mut self) {
        self.queues.iter_mut().for_each(|queue| queue.fresh_for = 0);
    }
}

impl Worker {
    /// Applies a change to the set of trunks. Their descriptors come after the first `fixed` entries of the
    /// poller.
    pub(super) fn sync_trunks(&mut self, poller: &mut Poller, fixed: usize) {
        let Some(trunks) = self.shard.trunks.changed(&self.ethernet.trunks) else {
            return;
        };
        self.flush_trunks();
        poller.truncate(fixed);
        let shard = self.shard.settings.shard;
        let queue = |trunk: &Trunk| {
            match trunk.receiving_socket(shard) {
                Some(socket) => poller.add(&socket),
                None => poller.reserve(),
            };
            let mut known = self.ethernet.trunks.iter().zip(&self.ethernet.queues);
            let known = known.find(|(known, _)| known.is_same_for(trunk, shard));
            TrunkQueue {
                writer: FrameBatchWriter::new(),
                fresh_for: known.map_or(0, |(_, queue)| queue.fresh_for),
                dropped: known.and_then(|(_, queue)| queue.dropped),
            }
        };
        self.ethernet.queues = trunks.iter().map(queue).collect();
        self.ethernet.reader = (!trunks.is_empty()).then(|| Box::new(FrameBatchReader::new()));
        self.ethernet.trunks = trunks;
    }

    /// Handles one batch from each trunk for which `is_ready` holds, and the whole backlog after a pseudowire
    /// was attached.
    pub(super) fn read_trunks(&mut self, is_ready: impl Fn(usize) -> bool) {
        for trunk in 0..self.ethernet.queues.len() {
            let attached = self.table.circuits().attached();
            let batches = match self.ethernet.queues[trunk].fresh_for < attached {
                true => BACKLOG_FRAMES / FRAMES,
                false => usize::from(is_ready(trunk)),
            };
            (0..batches).all(|_| self.read_trunk(trunk));
            self.ethernet.queues[trunk].fresh_for = attached;
        }
    }

    /// Called just before the table attaches or detaches a pseudowire.
    pub(super) fn on_attachment_change(&mut self, ids: SessionIds, is_attached: bool) {
        if !is_attached {
            self.note_detaches(self.ethernet.detaches + 1);
        } else if ids.0.shard(self.shard.settings.shards) == self.shard.settings.shard {
            self.ethernet.announcements.begin(ids);
        }
    }

    /// Called when pseudowires are detached, with the number of such events so far.
    pub(super) fn note_detaches(&mut self, detaches: u64) {
        self.ethernet.detaches = detaches;
        // The next owner may be attached already, and would send queued frames back to the peer.
        let queued: usize = self.ethernet.queues.iter_mut().map(|queue| queue.writer.clear()).sum();
        self.shard.counters.count_drops(DropReason::TrunkDown, queued as u64);
    }

    /// Handles an Ethernet frame from the peer of the session at this index.
    pub(super) fn handle_peer_frame(&mut self, index: u32, frame: &[u8]) {
        if !self.table.is_anchor(self.table.session(index)) {
            return self.forward_ethernet_to_owner(index, frame);
        }
        if let Err(reason) = self.write_frame(index, frame) {
            self.count_drops_of(index, reason, 1);
        }
    }

    /// Returns the trunk for a session's pseudowire, if this node may use it now. Ensures that the trunk's
    /// writer has space for a frame.
    pub(super) fn usable_trunk(&mut self, ids: SessionIds) -> Option<usize> {
        let circuit = self
            .table
            .circuits()
            .get(ids)
            .filter(|circuit| circuit.is_attached() && self.now < self.lease)?;
        let trunk = self.ethernet.trunks.iter().position(|trunk| trunk.serves(&circuit.entry.attachment))?;
        if self.ethernet.queues[trunk].writer.frames() == FRAMES {
            self.flush_trunks();
        }
        Some(trunk)
    }

    /// Queues a frame on a trunk. `write` fills the buffer and returns the frame's length.
    pub(super) fn queue_frame(&mut self, trunk: usize, write: impl FnOnce(&mut [u8]) -> usize) {
        let writer = &mut self.ethernet.queues[trunk].writer;
        let length = write(writer.slot());
        writer.push(length);
    }

    pub(super) fn flush_trunks(&mut self) {
        let (counters, ethernet) = (&self.shard.counters, &mut self.ethernet);
        let is_behind = || self.shard.trunks.detaches() != ethernet.detaches;
        for (queue, trunk) in ethernet.queues.iter_mut().zip(ethernet.trunks.iter()) {
            match queue.writer.frames() {
                0 => {}
                // The thread may have been suspended since it queued these frames, and another node may have
                // taken over.
                _ if clock::since_boot() >= self.lease || is_behind() => {
                    counters.count_drops(DropReason::TrunkDown, queue.writer.clear() as u64)
                }
                _ => queue.writer.send(trunk.sending_socket(self.shard.settings.shard), |reason| {
                    counters.count_drop(reason)
                }),
            }
        }
    }

    fn write_frame(&mut self, index: u32, frame: &[u8]) -> Result<(), DropReason> {
        let session = self.table.session(index);
        let ids = (self.table.tunnel_of(session).id, session.id);
        let trunk = self.usable_trunk(ids).ok_or(DropReason::TrunkDown)?;
        let (_, session, circuit) = self.table.circuit_mut(index).ok_or(DropReason::PassAstray)?;
        let writer = &mut self.ethernet.queues[trunk].writer;
        let length = circuit.to_trunk(self.now, frame, writer.slot())?;
        if session
            .rate(Direction::Up)
            .is_some_and(|(limit, bucket)| !bucket.police(&limit, self.now, frame.len()))
        {
            return Err(DropReason::RateUp);
        }
        if !circuit.entry.stations.learn(frame::source(frame), self.now) {
            self.shard.trunks.unlearned.fetch_add(1, Relaxed);
        }
        writer.push(length);
        session.shared.count_received(self.shard.settings.shard, frame.len());
        self.shard.counters.count_uplink(1);
        Ok(())
    }

    /// Handles one batch of frames from a trunk. Returns whether more frames may be queued.
    fn read_trunk(&mut self, trunk: usize) -> bool {
        let Some(socket) = self.ethernet.trunks[trunk].receiving_socket(self.shard.settings.shard) else {
            return false;
        };
        let Some(mut reader) = self.ethernet.reader.take() else {
            return false;
        };
        let received = reader.receive(socket);
        if let Ok(count @ 1..) = received {
            // Flush all other datagrams first: they must not be sent while IP fragmentation is enabled on the
            // sockets for these frames.
            self.flush();
            self.retry_oversized_datagrams();
            self.flush();
            (self.now, self.lease) = (clock::since_boot(), self.shard.trunks.lease());
            self.apply_table_updates();
            (0..count).for_each(|at| self.handle_trunk_frame(trunk, &mut reader, at));
            self.end_fragmenting();
            let total = reader.dropped(count - 1);
            let before = self.ethernet.queues[trunk].dropped.replace(total).unwrap_or(total);
            self.shard.counters.count_drops(DropReason::TrunkFull, total.wrapping_sub(before).into());
        }
        self.ethernet.reader = Some(reader);
        if received.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::EINVAL)) {
            self.shard.counters.count_drop(DropReason::TrunkOffload);
        }
        // A short batch does not mean that the socket is empty: it also ends at a frame whose offload type
        // the kernel cannot describe.
        !matches!(received, Ok(0))
    }

    fn handle_trunk_frame(&mut self, trunk: usize, reader: &mut FrameBatchReader, at: usize) {
        let (tag, circuits) = (reader.tag(at), self.table.circuits());
        let (fresh_for, trunk) = (self.ethernet.queues[trunk].fresh_for, &self.ethernet.trunks[trunk]);
        // Most frames on a trunk are for other nodes or other VLANs, so ignored frames are not counted as
        // drops.
        let Some(ids) = circuits.on_trunk(&trunk.name, tag) else {
            return;
        };
        let is_usable = |circuit: &holdfast_dataplane::ethernet::EthernetPseudowire| {
            circuit.was_attached(fresh_for) && trunk.serves(&circuit.entry.attachment)
        };
        let is_usable = circuits.get(ids).is_some_and(is_usable) && self.now < self.lease;
        let Some(index) = self.table.find_session_again(ids.0.get(), ids.1.get()) else {
            return;
        };
        let received = match reader.frame(at) {
            Ok(received) if is_usable => received,
            failed => return self.count_drops_of(index, failed.err().unwrap_or(DropReason::TrunkDown), 1),
        };
        let Some((_, _, circuit)) = self.table.circuit_mut(index) else {
            return;
        };
        let action = circuit.to_peer(self.now, received.bytes(), tag);
        for number in 0..received.frames() {
            if let Err(reason) = action.and_then(|tag| self.send_to_peer(index, &received, number, tag)) {
                self.count_drops_of(index, reason, 1);
            }
        }
    }

    fn send_to_peer(
        &mut self,
        index: u32,
        received: &ReceivedFrame<'_>,
        number: usize,
        tag: Option<Tag>,
    ) -> Result<(), DropReason> {
        let encapsulation = self.table.encapsulation(self.table.session(index));
        let wire =
            *encapsulation.pseudowire().filter(|wire| wire.is_active).ok_or(DropReason::CircuitDown)?;
        let head = wire.send.header_len(wire.transport);
        let tunnel = self.table.tunnel_of(self.table.session(index));
        let (mut destination, path_mtu) = (self.destination_of(tunnel, 0)?, tunnel.shared.path_mtu());
        // IPv4 needs no fragment size, because routers fragment further where necessary.
        self.begin_fragmenting(
            destination.socket,
            if tunnel.peer.is_ipv6() { path_mtu } else { inner_mtu::UNLIMITED },
        );
        let slot = &mut self.free_slot()[..crate::MAX_DATAGRAM];
        let length = received.write(number, tag, &mut slot[head..]).ok_or(DropReason::TooBig)?;
        let session = self.table.session(index);
        let tunnel = self.table.tunnel_of(session);
        destination.exceeds_path = inner_mtu::outer_headers(&tunnel.peer) + head + length > path_mtu.into();
        if session
            .rate(Direction::Down)
            .is_some_and(|(limit, bucket)| !bucket.police(&limit, self.now, length))
        {
            return Err(DropReason::RateDown);
        }
        let sequence = wire.send.sequencing.then(|| self.next_sequence_number(index)).transpose()?;
        wire.send.write(wire.transport, wire.peer_id, sequence, &mut self.send.slot()[..head]);
        if destination.exceeds_path {
            self.shard.trunks.fragmented.fetch_add(1, Relaxed);
        }
        self.send.push(&destination, 0..head + length, true);
        self.table.session(index).shared.count_sent(self.shard.settings.shard, length);
        self.shard.counters.count_downlink();
        Ok(())
    }

    fn next_sequence_number(&mut self, index: u32) -> Result<u32, DropReason> {
        let (tunnel, session, circuit) = self.table.circuit_mut(index).ok_or(DropReason::NotOpen)?;
        let drawn = session.shared.sequence.draw_from(ETHERNET_BLOCK);
        if drawn.ns.is_none() && circuit.asks_again(self.now) {
            session.shared.sequence.ask_again();
        }
        let (tunnel, session) = (tunnel.id, self.table.session(index));
        self.request_sequence_numbers(tunnel, session.id, &session.shared, drawn.ask);
        drawn.ns.ok_or(DropReason::SequenceExhausted)
    }

    /// Enables outer IP fragmentation on a socket (V-45), because Ethernet cannot make a sender use smaller
    /// frames. PPP sessions never use outer fragmentation.
    fn begin_fragmenting(&mut self, socket: usize, size: u16) {
        match self.ethernet.fragmenting.iter().find(|(known, _)| *known == socket) {
            Some((_, known)) if *known == size => return,
            Some(_) => self.end_fragmenting(),
            None => {}
        }
        self.ethernet.fragmenting.push((socket, size));
        self.shard.sockets[socket].set_fragmenting(Some(size));
    }

    fn end_fragmenting(&mut self) {
        self.flush();
        // Discard oversized datagrams here, because the path MTU handling would parse them as PPP.
        let too_big = self.send.take_too_big().len();
        self.shard.counters.count_drops(DropReason::OuterTooBig, too_big as u64);
        for (socket, _) in self.ethernet.fragmenting.drain(..) {
            self.shard.sockets[socket].set_fragmenting(None);
        }
    }
}
