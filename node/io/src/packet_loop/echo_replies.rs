//! Answers LCP Echo-Requests, pings and Neighbour Solicitations in the packet thread, whichever node owns the session.

use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::{DropReason, icmp, ipv6_gateway, lcp_echo};

use super::Worker;
use super::egress::CONTROL_TOS;

/// Maximum LCP Echo-Requests that a shard answers per second. The excess is dropped and counted as
/// `echo_rate`. The limit allows for 200,000 subscribers with an echo interval of ten seconds.
const LCP_ECHOES_PER_SECOND: u32 = 20_000;
/// Address, Control and Protocol in front of an LCP packet (RFC 1662 §3.1).
const LCP_FRAME: [u8; 4] = [0xff, 0x03, 0xc0, 0x21];

impl Worker {
    /// Answers an LCP Echo-Request of an unsequenced session.
    pub(super) fn answer_lcp_echo(&mut self, session: u32, request: &[u8]) {
        if !self.lcp_echoes.take(self.now, LCP_ECHOES_PER_SECOND) {
            return self.shard.counters.count_drop(DropReason::EchoRate);
        }
        let session = self.table.session(session);
        let tunnel = self.table.tunnel_of(session);
        let destination = match self.destination_of(tunnel, CONTROL_TOS) {
            Ok(destination) => destination,
            Err(reason) => return self.shard.counters.count_drop(reason),
        };
        let (magics, encapsulation) = (session.magics, self.table.encapsulation(session));
        if !encapsulation.is_active() {
            return self.shard.counters.count_drop(DropReason::CircuitDown);
        }
        let slot = self.free_slot();
        let (frame, packet) =
            slot[HEADROOM..][..LCP_FRAME.len() + request.len()].split_at_mut(LCP_FRAME.len());
        frame.copy_from_slice(&LCP_FRAME);
        packet.copy_from_slice(request);
        lcp_echo::answer(packet, magics);
        let start = encapsulation.write_urgent(slot, HEADROOM, None);
        let end = HEADROOM + LCP_FRAME.len() + request.len();
        self.send.push(&destination, start..end, false);
        self.shard.counters.count_lcp_echo();
    }

    /// Answers a ping of the node's own address, or a Neighbour Solicitation for it.
    pub(super) fn answer_echo(&mut self, session: u32, request: &[u8]) {
        let shard = self.shard.settings.shard;
        self.table.session(session).shared.count_received(shard, request.len());
        self.shard.mirror.note(self.table.session(session), crate::mirror::Content::IpPacket, request);
        self.shard.counters.count_uplink(1);
        let own = self.table.session(session).gateway();
        let packet = &mut self.free_slot()[HEADROOM..HEADROOM + request.len()];
        packet.copy_from_slice(request);
        let view = IpHeaderView::parse(packet).expect("it was parsed when it was received");
        let length = if view.source.is_ipv4() {
            icmp::answer_echo(packet, &view);
            Some(view.length)
        } else {
            ipv6_gateway::answer(packet, &view, own)
        };
        match length {
            Some(length) => self.send_reply(session, length),
            None => self.shard.counters.count_drop(DropReason::MalformedIp),
        }
    }

    /// Sends a locally generated reply, which is the `length` bytes in [`Self::free_slot`], to the session
    /// that triggered it.
    ///
    /// The destination may be link-local or not belong to the session. If only another node may send the
    /// session's packets, such a reply is dropped, because that node could not find the session from the
    /// address.
    pub(super) fn send_reply(&mut self, session: u32, length: usize) {
        let view =
            IpHeaderView::parse(&self.send.slot()[HEADROOM..HEADROOM + length]).expect("it was just written");
        if self.tracer.is_on() {
            let packet = &self.send.slot()[HEADROOM..HEADROOM + length];
            self.tracer.note_answer(self.now, &self.table, session, packet);
        }
        let entry = self.table.session(session);
        if downlink::is_anchored_elsewhere(&self.table, entry) && !entry.owns(view.destination) {
            self.shard.counters.count_drop(DropReason::NoOwner);
        } else {
            self.deliver(session, view);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::packet_loop::egress::tests::worker_with_sessions;

    #[test]
    fn lcp_echo_replies_are_rate_limited() {
        let (mut worker, [_, unsequenced]) = worker_with_sessions();
        worker.now = Duration::from_secs(7);
        for _ in 0..LCP_ECHOES_PER_SECOND + 3 {
            worker.answer_lcp_echo(unsequenced, &[9, 1, 0, 8, 0, 0, 0, 9]);
        }
        let totals = worker.shard.counters.totals();
        let answered = (totals.lcp_echoes, totals.dropped(DropReason::EchoRate));
        assert_eq!(answered, (u64::from(LCP_ECHOES_PER_SECOND), 3));
    }
}
