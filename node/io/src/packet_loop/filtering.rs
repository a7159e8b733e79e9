//! Applies a session's filters to its upstream packets, and counts and answers the denied ones
//! ([`holdfast_dataplane::filter`]).

use holdfast_dataplane::DropReason;
use holdfast_dataplane::downlink::HEADROOM;
use holdfast_dataplane::filter::{Direction, MAX_ANSWER};
use holdfast_dataplane::ip::IpHeaderView;

use super::Worker;

/// Maximum denied packets that a shard answers per second. The excess is counted as `filter_answer_rate`
/// instead of `filter`. An HTTP redirect takes three replies, so about 3,000 requests per second can be
/// redirected to the portal.
const ANSWERS_PER_SECOND: u32 = 10_000;

impl Worker {
    /// Returns whether the session's filters permit an upstream packet. A denied packet is counted and
    /// answered.
    pub(super) fn apply_upstream_filters(&mut self, session: u32, packet: &[u8]) -> bool {
        let Some(filters) = self.table.filters(session) else {
            return true;
        };
        let Ok(view) = IpHeaderView::parse(packet) else {
            return true;
        };
        let Err(denied) = filters.judge(Direction::In, &view, packet, 1) else {
            return true;
        };
        if !self.filter_answers.take(self.now, ANSWERS_PER_SECOND) {
            self.count_drops_of(session, DropReason::FilterAnswerRate, 1);
            return false;
        }
        self.count_drops_of(session, DropReason::Filter, 1);
        let own = self.errors.source_for_session(self.now, &self.table, session, view.source);
        let mut answer = [0; MAX_ANSWER];
        if let Some(length) = denied.answer(&view, packet, own, &mut answer) {
            self.free_slot()[HEADROOM..HEADROOM + length].copy_from_slice(&answer[..length]);
            let view = IpHeaderView::parse(&answer[..length]).expect("it was just written");
            self.deliver(session, view);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::sync::Arc;

    use holdfast_dataplane::filter::{DenyReply, FilterSet};
    use holdfast_dataplane::vrf::{VrfEntry, VrfId};
    use holdfast_dataplane::{ProtectedAddresses, TableUpdate};

    use super::*;
    use crate::packet_loop::from_core::tests::{udp_gso_packet, worker_with_offload};
    use crate::samples::entries::{session, tunnel};
    use crate::samples::filters::{filter, udp};

    const SUBSCRIBER: [u8; 4] = [10, 0, 0, 1];

    /// Creates a worker whose session 11 may only send UDP to 192.0.2.53. Also returns the LAC's socket and
    /// the other end of the TUN queue.
    fn worker_with_filter() -> (Worker, UdpSocket, std::os::fd::OwnedFd) {
        let (mut worker, core) = worker_with_offload();
        let lac = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        lac.set_nonblocking(true).expect("a flag");
        let mut tunnel = tunnel(4);
        (tunnel.peer, tunnel.local) = (lac.local_addr().expect("a bound socket"), None);
        worker.table.apply(TableUpdate::Tunnel(tunnel));
        let rules = ["permit both udp from any to 192.0.2.53 53"];
        let set = FilterSet::Filters(vec![filter(&rules, DenyReply::Prohibited)]);
        worker.table.apply(TableUpdate::Filters(7, Arc::new(set)));
        let mut entry = session(4, 11, SUBSCRIBER);
        entry.filters = 7;
        worker.table.apply(TableUpdate::Session(entry));
        (worker, lac, core)
    }

    fn send(worker: &mut Worker, lac: &UdpSocket, packet: &[u8]) {
        let mut datagram = vec![0, 2, 0, 4, 0, 11, 0xff, 3, 0, 0x21];
        datagram.extend_from_slice(packet);
        let to = worker.shard.sockets[0].address;
        worker.handle_datagram(&mut datagram, lac.local_addr().expect("a bound socket"), to);
        worker.flush();
    }

    fn received(lac: &UdpSocket) -> Option<Vec<u8>> {
        let mut buffer = [0; 1500];
        let length = lac.recv(&mut buffer).ok()?;
        Some(buffer[10..length].to_vec())
    }

    #[test]
    fn denied_packet_is_answered_and_permitted_packet_is_forwarded() {
        let (mut worker, lac, _core) = worker_with_filter();
        send(&mut worker, &lac, &udp(SUBSCRIBER, [192, 0, 2, 53], 53));
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.uplink, totals.dropped(DropReason::Filter)), (1, 0));
        assert_eq!(received(&lac), None);
        send(&mut worker, &lac, &udp(SUBSCRIBER, [192, 0, 2, 54], 53));
        let totals = worker.shard.counters.totals();
        assert_eq!((totals.uplink, totals.dropped(DropReason::Filter)), (1, 1));
        let answer = received(&lac).expect("an answer");
        assert_eq!((answer[9], &answer[16..20], &answer[20..22]), (1, &SUBSCRIBER[..], &[3, 13][..]));
    }

    #[test]
    fn replies_to_denied_packets_are_rate_limited() {
        let (mut worker, lac, _core) = worker_with_filter();
        let denied = udp(SUBSCRIBER, [192, 0, 2, 54], 53);
        for _ in 0..ANSWERS_PER_SECOND + 5 {
            send(&mut worker, &lac, &denied);
            received(&lac).unwrap_or_default();
        }
        let totals = worker.shard.counters.totals();
        let drops = [DropReason::Filter, DropReason::FilterAnswerRate].map(|reason| totals.dropped(reason));
        assert_eq!(drops, [u64::from(ANSWERS_PER_SECOND), 5]);
    }

    #[test]
    fn denied_downstream_gso_packet_is_counted_per_segment() {
        let (mut worker, lac, core) = worker_with_filter();
        let (header, packet) = udp_gso_packet(1);
        nix::unistd::write(&core, &[&header.encode()[..], &packet].concat()).expect("not full");
        worker.read_tun();
        worker.flush();
        assert_eq!(worker.shard.counters.totals().dropped(DropReason::Filter), 7);
        assert_eq!(received(&lac), None);
        // The packet is forwarded if the session has no filters, and dropped if the filter set ID is unknown.
        for (filters, passed) in [(holdfast_dataplane::table::NO_FILTERS, 7), (9, 7)] {
            let mut entry = session(4, 11, SUBSCRIBER);
            entry.filters = filters;
            worker.table.apply(TableUpdate::Session(entry));
            nix::unistd::write(&core, &[&header.encode()[..], &packet].concat()).expect("not full");
            worker.read_tun();
            assert_eq!(worker.shard.counters.totals().downlink, passed, "{filters}");
        }
    }

    #[test]
    fn in_a_vrf_only_sessions_with_the_filter_reach_its_protected_portal() {
        for (garden, port, is_reached) in [("garden", 53, true), ("garden", 22, false), ("other", 53, false)]
        {
            let (mut worker, lac, _core) = worker_with_filter();
            let rules = vec!["permit in udp from any to 192.0.2.53 53".parse().expect("a rule")];
            let protected =
                ProtectedAddresses::new(["192.0.2.0/24".parse().expect("a prefix")], [], Vec::new())
                    .with_portals([(garden.to_owned(), rules)].into());
            let vrf = VrfEntry { is_local: true, protected, ..VrfEntry::default() };
            worker.table.apply(TableUpdate::Vrf(VrfId(1), Some(Arc::new(vrf))));
            let mut entry = session(4, 11, SUBSCRIBER);
            (entry.filters, entry.vrf) = (7, VrfId(1));
            worker.table.apply(TableUpdate::Session(entry));
            let packet = udp(SUBSCRIBER, [192, 0, 2, 53], port);
            send(&mut worker, &lac, &packet);
            let totals = worker.shard.counters.totals();
            // This worker has no TAP queue, so a forwarded packet counts as refused.
            assert_eq!(
                [DropReason::TunRefused, DropReason::Protected].map(|reason| totals.dropped(reason)),
                [is_reached, !is_reached].map(u64::from)
            );
            let relayed = worker.handle_relayed_upload(&[&[0, 0, 0, 4, 0, 11], &packet[..]].concat());
            assert_eq!(relayed.is_ok(), is_reached, "{garden} {port}");
        }
    }
}
