//! Encrypts and sends the packets of MPPE sessions, and requests keys from their actors
//! ([`holdfast_dataplane::mppe`]).
//!
//! A packet for which no key is reserved waits in the shaper's queue. Dropping it would leave the requested
//! block of keys unused. The unused blocks of successive owners would then add up to a gap that the
//! subscriber cannot skip.

use std::time::Duration;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::rate::EnqueueResult;

use super::Worker;
use super::egress::SEQUENCED_TOS;
use crate::clock;
use crate::handle::PppFrameAddressing;
use crate::inbound::InboundMessage;
use crate::mirror::Content;

/// Packets that have waited this long for a key are dropped.
const KEY_WAIT_MAX: Duration = Duration::from_secs(1);

/// Minimum interval between two checks for a key. The interval grows with the waiting time, because the
/// cluster may have no quorum.
const KEY_CHECK_MIN: Duration = Duration::from_micros(200);

/// How long this node still uses its keys after the ownership lease (the leader's short permission to act as
/// the session's owner) has ended, to bridge a leader election. After that, the new owner may be more than
/// 2,048 keys ahead. The subscriber would then interpret a packet from this node as a jump forward, and could
/// no longer decrypt.
const LEASE_GRACE: Duration = Duration::from_millis(500);

/// Whether the queued packets of an MPPE session can be sent, must wait for a key, or must be dropped.
pub(super) enum KeyAvailability {
    Ready,
    For(Duration),
    Expired,
}

impl Worker {
    /// Returns the time until which this node may send encrypted packets.
    fn keys_until(&self) -> Duration {
        self.lease.saturating_add(LEASE_GRACE)
    }

    /// Empties the send batch if it has encrypted packets that a stall has made too old.
    pub(super) fn discard_outdated(&mut self) {
        if self.encrypted_until.take().is_some_and(|until| clock::since_boot() >= until) {
            self.shard.counters.count_drops(DropReason::Backlog, self.send.discard());
        }
    }

    /// Queues the packet in the free slot (the send batch's next buffer) if its encrypted session has no key
    /// for it. Returns whether it did so.
    pub(super) fn hold_for_key(&mut self, index: u32, view: &IpHeaderView) -> bool {
        let has_key =
            self.now < self.keys_until() && self.table.cipher(index).is_some_and(|cipher| cipher.has_key());
        let session = self.table.session(index);
        let ids = (self.table.tunnel_of(session).id.get(), session.id.get());
        // Do not overtake packets that still wait for a key. With a rate limit, the shaper itself keeps the
        // order.
        if has_key && (session.down_limit().is_some() || !self.shapers.down.has_waiting(ids)) {
            return false;
        }
        let packet = &self.send.slot()[HEADROOM..HEADROOM + view.length];
        let dropped = match self.shapers.down.hold(ids, packet, view, self.now) {
            EnqueueResult::Waits { dropped } => dropped,
            EnqueueResult::Send | EnqueueResult::Full => 1,
        };
        self.count_drops_of(index, DropReason::NoKey, dropped);
        if dropped > 0 {
            // Request keys even if the packet is too long for the queue. Otherwise no packet of that size
            // could ever be sent.
            self.wait_for_key(index);
        }
        true
    }

    /// Whether the next queued packet of an encrypted session can leave. Requests keys if it cannot.
    pub(super) fn wait_for_key(&mut self, index: u32) -> KeyAvailability {
        let is_own =
            downlink::anchor_shard(&self.table, self.table.session(index), &self.shard.settings).is_none();
        let has_lease = self.now < self.keys_until();
        let Some(cipher) = self.table.cipher(index).filter(|_| is_own) else {
            return KeyAvailability::Expired;
        };
        if has_lease && cipher.has_key() {
            return KeyAvailability::Ready;
        }
        let waited = cipher.note_waiting(self.now);
        if waited >= KEY_WAIT_MAX {
            cipher.stop_waiting();
            return KeyAvailability::Expired;
        }
        self.request_checkpoint(index);
        KeyAvailability::For(KEY_CHECK_MIN.max(waited / 8))
    }

    /// Encrypts and sends the packet of `length` bytes in the free slot.
    pub(super) fn transmit_encrypted(&mut self, index: u32, length: usize) {
        if let Err(reason) = self.try_transmit_encrypted(index, length) {
            self.count_drops_of(index, reason, 1);
        }
        self.request_checkpoint(index);
    }

    /// Takes the key after all other checks, because the subscriber has to skip every key that is wasted on
    /// an unsent packet.
    fn try_transmit_encrypted(&mut self, index: u32, length: usize) -> Result<(), DropReason> {
        let session = self.table.session(index);
        let tunnel = self.table.tunnel_of(session);
        let destination = self.destination_of(tunnel, SEQUENCED_TOS)?;
        let mut ns = None;
        if session.sequencing {
            let drawn = session.shared.sequence.draw();
            self.request_sequence_numbers(tunnel.id, session.id, &session.shared, drawn.ask);
            ns = Some(drawn.ns.ok_or(DropReason::SequenceExhausted)?);
        }
        let (policy, slot) = (&self.shard.settings, self.send.slot());
        self.shard.mirror.note(session, Content::IpPacket, &slot[HEADROOM..HEADROOM + length]);
        let start = downlink::encapsulate_encrypted(&mut self.table, index, policy, slot, length, ns);
        let start = start.ok_or(DropReason::NoKey)?;
        self.send.push(&destination, start..HEADROOM + length, ns.is_some());
        self.encrypted_until = self.encrypted_until.or(Some(self.keys_until()));
        self.shard.counters.count_downlink();
        Ok(())
    }

    /// If the session uses MPPE, sends an IP packet from the control plane through the downstream path and
    /// returns true.
    ///
    /// # Errors
    /// The session is not in the table, so it is unknown whether the packet may be sent in clear text.
    pub(super) fn send_if_encrypted(
        &mut self,
        route: &PppFrameAddressing,
        packet: &[u8],
    ) -> Result<bool, DropReason> {
        let index = self.table.find_session(route.tunnel.get(), route.session.get());
        let index = index.ok_or(DropReason::UnknownSession)?;
        if !self.table.session(index).encrypted {
            return Ok(false);
        }
        let view = IpHeaderView::parse(packet)?;
        self.free_slot()[HEADROOM..][..view.length].copy_from_slice(&packet[..view.length]);
        self.deliver_here(index, view);
        Ok(true)
    }

    /// Notifies the session's actor if more keys are needed or the receive position should be stored. A lost
    /// request is repeated.
    pub(super) fn request_checkpoint(&mut self, index: u32) {
        let request = self.table.cipher(index).and_then(|cipher| cipher.poll_request(self.now));
        let Some(request) = request else { return };
        let session = self.table.session(index);
        self.send_to_control_plane(InboundMessage::Mppe {
            tunnel: self.table.tunnel_of(session).id,
            session: session.id,
            request: Box::new(request),
        });
    }
}

#[cfg(test)]
mod tests {
    use etherparse::PacketBuilder;
    use holdfast_dataplane::TableUpdate;
    use holdfast_dataplane::mppe::{KeyChain, KeyCheckpoint};

    use super::*;
    use crate::packet_loop::stall_recovery::tests::worker;
    use crate::samples::entries::{session, tunnel};

    #[test]
    fn former_owner_sends_no_mppe_packets() {
        let (mut worker, _, _) = worker();
        worker.table.apply(TableUpdate::Tunnel(tunnel(4)));
        worker.table.apply(TableUpdate::Anchor(tunnel(4).tunnel.group(), true));
        let (mut entry, mut send) = (session(4, 10, [10, 0, 0, 1]), KeyChain::new(&[7; 16]));
        for reserved in [0, 64] {
            send.advance_to(reserved);
            entry.mppe = Some(Box::new(KeyCheckpoint { send, receive: KeyChain::new(&[8; 16]) }));
            worker.table.apply(TableUpdate::Session(entry.clone()));
        }
        worker.shapers.down.prepare();
        let mut packet = Vec::new();
        PacketBuilder::ipv4([192, 0, 2, 9], [10, 0, 0, 1], 64)
            .udp(53, 53)
            .write(&mut packet, &[7; 40])
            .unwrap();
        let mut deliver = |now, lease| {
            (worker.now, worker.lease) = (now, lease);
            worker.free_slot()[HEADROOM..][..packet.len()].copy_from_slice(&packet);
            worker.deliver_here(
                worker.table.find_session(4, 10).unwrap(),
                IpHeaderView::parse(&packet).unwrap(),
            );
            worker.flush();
            let totals = worker.shard.counters.totals();
            (totals.downlink, totals.dropped(DropReason::Backlog))
        };
        assert_eq!(deliver(Duration::ZERO, Duration::MAX), (1, 0));
        assert_eq!(deliver(Duration::ZERO, Duration::ZERO), (2, 1), "the thread stalls before it sends");
        assert_eq!(deliver(LEASE_GRACE, Duration::ZERO), (2, 1), "the packet waits for a lease");
    }
}
