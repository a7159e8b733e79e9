//! Tunnel switching on the slow path: PPP frames go unchanged from one tunnel to the other, and reach neither the TUN
//! interface nor the local PPP code.
//!
//! If a LAC requires sequence numbers, the owner of its tunnel assigns them, as for locally terminated sessions. Other
//! nodes pass the frame to the owner ([`super::anchored_sessions`]).

use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::header::{self, DATA_HEADER, Header};
use holdfast_dataplane::rate::{Direction, QueueBypassReason};
use holdfast_dataplane::{DropReason, Encapsulation, inner_mtu};
use holdfast_protocol::SessionIds;

use super::Worker;
use super::egress::SEQUENCED_TOS;
use crate::mirror::Content;

impl Worker {
    /// Switches a PPP frame from the session at index `from` to session `to`. `tos` is the outer TOS of the
    /// received datagram.
    pub(super) fn switch_frame(&mut self, from: u32, to: SessionIds, frame: &[u8], tos: u8) {
        let shard = self.shard.settings.shard;
        if !self.police(from, Direction::Up, frame.len(), QueueBypassReason::of_frame(frame)) {
            return self.count_drops_of(from, DropReason::RateUp, 1);
        }
        match self.route_switched_frame(to, frame, tos) {
            Ok(()) => {
                self.table.session(from).shared.count_received(shard, frame.len());
                self.shard.mirror.note(self.table.session(from), Content::PppFrame, frame);
                self.shard.counters.count_uplink(1);
            }
            // The drop has already been counted for session `to`, which faces the subscriber.
            Err(DropReason::RateDown) => {}
            Err(reason) => {
                self.table.session(from).shared.count_drop(shard, reason);
                self.shard.counters.count_drop(reason);
            }
        }
    }

    fn route_switched_frame(
        &mut self,
        (tunnel, session): SessionIds,
        frame: &[u8],
        tos: u8,
    ) -> Result<(), DropReason> {
        if !self.forwards {
            return Err(DropReason::Isolated);
        }
        let to = self.table.find_session(tunnel.get(), session.get());
        let to = to.ok_or(DropReason::UnknownSession)?;
        let entry = self.table.session(to);
        let is_remote =
            downlink::is_anchored_elsewhere(&self.table, entry) || downlink::lacks_ipsec(&self.table, entry);
        let shard = downlink::anchor_shard(&self.table, entry, &self.shard.settings);
        if !is_remote && shard.is_none() {
            return self.send_frame(to, frame, tos);
        }
        let at = HEADROOM + DATA_HEADER;
        let slot = self.free_slot();
        slot.get_mut(at..at + frame.len()).ok_or(DropReason::Oversize)?.copy_from_slice(frame);
        header::write_data(slot, at, tunnel.get(), session.get(), None);
        let length = DATA_HEADER + frame.len();
        match shard.filter(|_| !is_remote) {
            Some(shard) => self.forward_to_shard(shard, tunnel, length),
            None => self.forward_to_owner(to, length),
        }
        Ok(())
    }

    /// Sends a switched frame that another node or shard has forwarded to this thread for sequencing.
    pub(super) fn handle_forwarded_switched_frame(&mut self, message: &[u8]) -> Result<(), DropReason> {
        let Header::Data { tunnel, session, frame, .. } = header::parse(message)? else {
            return Err(DropReason::PassAstray);
        };
        let to = self.table.find_session(tunnel, session);
        let to = to.ok_or(DropReason::UnknownSession)?;
        if downlink::is_anchored_elsewhere(&self.table, self.table.session(to)) {
            return Err(DropReason::PassAstray);
        }
        match self.send_frame(to, &message[frame], SEQUENCED_TOS) {
            Err(DropReason::RateDown) => Ok(()),
            sent => sent,
        }
    }

    /// Sends a frame on the session at index `to`, with a sequence number if the peer requires one.
    fn send_frame(&mut self, to: u32, frame: &[u8], tos: u8) -> Result<(), DropReason> {
        if !self.police(to, Direction::Down, frame.len(), QueueBypassReason::of_frame(frame)) {
            self.count_drops_of(to, DropReason::RateDown, 1);
            return Err(DropReason::RateDown);
        }
        let shard = self.shard.settings.shard;
        let entry = self.table.session(to);
        let tunnel = self.table.tunnel_of(entry);
        // Do not fragment: several nodes send from one address, so the peer could not reassemble the
        // fragments reliably.
        let encapsulation = self.table.encapsulation(entry);
        let mtu = inner_mtu::inner_mtu(
            tunnel.shared.path_mtu(),
            encapsulation.overhead(&tunnel.peer, entry.sequencing),
        );
        if frame.len() > usize::from(mtu) + inner_mtu::PPP_HEADER {
            return Err(DropReason::TooBig);
        }
        if !encapsulation.is_active() {
            return Err(DropReason::CircuitDown);
        }
        let (is_numbered, mut ns) = (entry.sequencing, None);
        let tos = if is_numbered { SEQUENCED_TOS } else { tos };
        let head = match encapsulation {
            Encapsulation::V2(..) => encapsulation.lead(is_numbered) - inner_mtu::PPP_HEADER,
            Encapsulation::V3(wire) => wire.send.header_len(wire.transport),
        };
        let destination = self.destination_of(tunnel, tos)?;
        if is_numbered {
            let number = downlink::next_sequence_number(&entry.shared, shard);
            let (Ok((_, refill)) | Err(refill)) = number;
            self.request_sequence_numbers(tunnel.id, entry.id, &entry.shared, refill);
            ns = number.map_err(|_| DropReason::SequenceExhausted)?.0;
        }
        let slot = self.free_slot();
        // Place the datagram directly after the previous one, so that the kernel copies both at once.
        let end = head + frame.len();
        slot.get_mut(head..end).ok_or(DropReason::Oversize)?.copy_from_slice(frame);
        let start = encapsulation.write(slot, head, ns);
        self.send.push(&destination, start..end, is_numbered);
        self.table.session(to).shared.count_sent(shard, frame.len());
        self.shard.mirror.note(self.table.session(to), Content::PppFrame, frame);
        self.shard.counters.count_downlink();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::sync::Arc;
    use std::time::Duration;

    use holdfast_dataplane::rate::{AggregateMembership, Aggregates, RateLimits};
    use holdfast_dataplane::sequence::SendSequence;
    use holdfast_dataplane::{SharedSessionState, TableUpdate};

    use super::*;
    use crate::inter_node::tests::LoopbackCluster;
    use crate::packet_loop::egress::tests::join_cluster;
    use crate::packet_loop::from_core::tests::worker_with_offload;
    use crate::packet_loop::stall_recovery::tests::worker;
    use crate::samples::entries::{peer, session, tunnel};

    const FRAME: [u8; 6] = [0xff, 3, 0, 0x21, 0x45, 0];

    #[test]
    fn sequenced_switched_frame_is_sent_by_the_owner() {
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (lac.local_addr().expect("bound"), None);
        let of_node = |sequence| {
            let (mut worker, ..) = worker();
            let cluster = LoopbackCluster::new();
            join_cluster(&mut worker, &cluster);
            worker.table.apply(TableUpdate::Tunnel(tunnel.clone()));
            let mut entry = session(4, 10, [10, 0, 0, 1]);
            (entry.sequencing, entry.shared) = (true, Arc::new(SharedSessionState::new(1, sequence)));
            worker.table.apply(TableUpdate::Session(entry.clone()));
            (worker, cluster, (entry.tunnel, entry.session))
        };
        let (mut ingress, cluster, to) = of_node(SendSequence::elsewhere(4096));
        ingress.forwards = true;
        assert_eq!(ingress.route_switched_frame(to, &FRAME, 0xb8), Ok(()));
        let passed = cluster.by_stream.lock().expect("not poisoned").remove(0);
        assert_eq!(passed[0], 0, "older releases know this as a frame too");
        assert_eq!(ingress.handle_forwarded_switched_frame(&passed), Err(DropReason::PassAstray));

        let (mut owner, cluster, _) = of_node(SendSequence::new(7, 4096));
        assert_eq!(owner.handle_forwarded_switched_frame(&passed), Ok(()));
        owner.flush();
        let mut datagram = [0; 64];
        let length = lac.recv(&mut datagram).expect("it was sent");
        assert_eq!(datagram[..2], [0x08, 2], "the frame is sequenced");
        assert_eq!(datagram[6..8], [0, 7]);
        assert_eq!(datagram[10..length], FRAME);
        assert!(cluster.by_stream.lock().expect("not poisoned").is_empty());
    }

    #[test]
    fn switched_session_obeys_its_aggregate_rate_limit_except_for_lcp() {
        let (mut worker, _core) = worker_with_offload();
        let aggregates = Arc::new(Aggregates::new(worker.shard.settings.shard + 1));
        let [mut inbound, outbound] = [11, 12].map(|id| session(4, id, [10, 0, 0, id as u8]));
        let (ids, shared) =
            ([&inbound, &outbound].map(|leg| (leg.tunnel, leg.session)), inbound.shared.clone());
        shared.join(&aggregates);
        inbound.limits =
            RateLimits::default().within(AggregateMembership { numbers: [0, 7, 0], weight: 1 }, true);
        [inbound, outbound].into_iter().for_each(|leg| worker.table.apply(TableUpdate::Session(leg)));
        worker.table.apply(TableUpdate::OtherLeg(ids[0], Some(ids[1])));
        worker.table.apply(TableUpdate::OtherLeg(ids[1], Some(ids[0])));
        worker.now = Duration::from_secs(100);
        for (direction, from, reason) in
            [(Direction::Up, 11, DropReason::RateUp), (Direction::Down, 12, DropReason::RateDown)]
        {
            // Limit aggregate 7 to 800 kbit/s. It allows a burst of 125 ms at that rate: 12,500 bytes.
            aggregates.set(7, direction, 800_000, 0);
            let mut send = |protocol: [u8; 2], bytes: usize| {
                let mut datagram =
                    [&[0, 2, 0, 4, 0, from, 0xff, 3][..], &protocol, &vec![0; bytes - 4]].concat();
                let to = worker.shard.sockets[0].address;
                worker.handle_datagram(&mut datagram, peer(), to);
            };
            (0..20).for_each(|_| send([0, 0x21], 1_000));
            send([0xc0, 0x21], 12);
            let carried = aggregates.carried(7, direction);
            assert_eq!((carried.all, carried.held), (13_012, 7_000));
            assert_eq!(
                (shared.totals().dropped(reason), worker.shard.counters.totals().dropped(reason)),
                (7, 7)
            );
        }
    }
}
