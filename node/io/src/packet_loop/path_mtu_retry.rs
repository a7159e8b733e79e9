//! Handles datagrams that the kernel rejects as too large, which means that the path MTU to their LAC has just
//! decreased. The MTU is looked up again and the packets are checked against it, so that their senders learn of the
//! change.

use std::net::SocketAddr;

use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::header::{self, Header};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::{DropReason, Encapsulation};

use super::Worker;

impl Worker {
    /// Retries the datagrams that the kernel rejected as too large. Call this after the send batch has been
    /// flushed.
    pub(super) fn retry_oversized_datagrams(&mut self) {
        let too_big = self.send.take_too_big();
        if too_big.is_empty() {
            return;
        }
        for (to, datagram) in too_big {
            if self.retry_oversized(to, &datagram).is_none() {
                self.shard.counters.count_drop(DropReason::OuterTooBig);
            }
        }
        self.flush();
    }

    /// Processes the inner packet again with the current MTU. Returns `None` if the kernel would only reject
    /// it again.
    fn retry_oversized(&mut self, to: SocketAddr, datagram: &[u8]) -> Option<()> {
        let packet = downlink::inner_packet(datagram)?;
        // Look up the session by destination, as for a packet from the TUN device. A tunnel-switched packet can
        // have the address of a local subscriber, who must not receive it.
        let view = IpHeaderView::parse(packet).ok()?;
        let session = self
            .table
            .route_in_all(view.destination)
            .flat_map(|first| self.table.bond_lines(first, view.destination))
            .find(|line| {
                let entry = self.table.session(*line);
                self.destination_of(self.table.tunnel_of(entry), 0).is_ok_and(|peer| peer.to == to)
                    && is_addressed_to(datagram, &self.table.encapsulation(entry))
            })?;
        if view.length <= usize::from(self.table.session(session).mtu) {
            self.refresh_path_mtu(session);
        }
        if view.length <= usize::from(self.table.session(session).mtu) {
            return None;
        }
        self.free_slot()[HEADROOM..HEADROOM + view.length].copy_from_slice(&packet[..view.length]);
        self.is_retrying = true;
        self.send_or_fragment(session, view);
        self.is_retrying = false;
        Some(())
    }

    /// Reads the path MTU to the session's LAC from the kernel, and notifies all shards.
    fn refresh_path_mtu(&mut self, session: u32) {
        let tunnel = self.table.tunnel_of(self.table.session(session));
        let local = tunnel.local.map(|local| local.ip());
        let Ok(mtu) = self.paths.mtu(local, tunnel.peer) else {
            return;
        };
        tunnel.shared.set_path_mtu(mtu);
        let id = tunnel.id;
        // This changes only the thread's own version. The next poll of the path MTUs updates the fast path.
        self.table.follow_path_of(session);
        self.shard.table.shared.note_path_change(id);
    }
}

fn is_addressed_to(datagram: &[u8], encapsulation: &Encapsulation) -> bool {
    match (header::parse(datagram), encapsulation) {
        (Ok(Header::Data { tunnel, session, .. }), Encapsulation::V2(peer_tunnel, peer_session)) => {
            (tunnel, session) == (peer_tunnel.get(), peer_session.get())
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_dataplane::TableUpdate;
    use holdfast_dataplane::ip::set_checksum;
    use holdfast_dataplane::offload::VnetHeader;

    use super::*;
    use crate::packet_loop::from_core::tests::{udp_gso_packet, worker_with_offload};
    use crate::samples::entries::session;

    #[test]
    fn retried_packet_is_billed_once_and_reaches_only_its_own_session() {
        let (mut worker, core) = worker_with_offload();
        let mut entry = session(4, 11, [10, 0, 0, 1]);
        let shared = entry.shared.clone();
        worker.table.apply(TableUpdate::Session(entry.clone()));
        let (_, mut packet) = udp_gso_packet(1);
        packet[6] = 0; // clears Don't Fragment
        set_checksum(&mut packet[..20]);
        let send = |worker: &mut Worker| {
            nix::unistd::write(&core, &[&VnetHeader::default().encode()[..], &packet].concat())
                .expect("not full");
            worker.read_tun();
        };
        send(&mut worker);

        entry.mtu = 600;
        worker.table.apply(TableUpdate::Session(entry));
        let rejected = |session| [&[0, 2, 0x70, 4, 0x70, session, 0xff, 3, 0, 0x21], &packet[..]].concat();
        let lac = worker.table.tunnel(4).expect("the session's tunnel").peer;
        let other_peer = SocketAddr::from(([203, 0, 113, 77], 1701));
        assert_eq!(worker.retry_oversized(other_peer, &rejected(11)), None);
        assert_eq!(worker.retry_oversized(lac, &rejected(12)), None);
        assert_eq!(worker.retry_oversized(lac, &rejected(11)), Some(()));
        assert_eq!(worker.send.discard(), 3, "the packet and its two fragments");
        assert_eq!((shared.totals().sent_packets, shared.totals().sent_octets), (1, 678));

        send(&mut worker);
        assert_eq!(shared.totals().sent_packets, 3, "later fragments are billed");
    }
}
