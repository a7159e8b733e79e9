//! Handles datagrams that the kernel rejects as too large, which means that the path MTU to their LAC has just
//! decreased. The MTU is looked up again and the packets are checked against it, so that their senders learn of the
//! change.

use holdfast_dataplane::downlink::{self, HEADROOM};
use holdfast_dataplane::{DropReason, TableUpdate};

use super::Worker;

impl Worker {
    /// Retries the datagrams that the kernel rejected as too large. Call this after the send batch has been
    /// flushed.
    pub(super) fn retry_oversized_datagrams(&mut self) {
        let too_big = self.send.take_too_big();
        if too_big.is_empty() {
            return;
        }
        for datagram in too_big {
            if self.retry_oversized(&datagram).is_none() {
                self.shard.counters.count_drop(DropReason::OuterTooBig);
            }
        }
        self.flush();
    }

    /// Processes the inner packet again with the current MTU. Returns `None` if the kernel would only reject
    /// it again.
    fn retry_oversized(&mut self, datagram: &[u8]) -> Option<()> {
        let packet = downlink::inner_packet(datagram)?;
        // Look up the session by destination, as for a packet from the TUN device. The packet's bytes are
        // counted for the session a second time.
        let (session, view) = downlink::route(&self.table, packet).ok()?;
        if view.length <= usize::from(self.table.session(session).mtu) {
            self.refresh_path_mtu(session);
        }
        if view.length <= usize::from(self.table.session(session).mtu) {
            return None;
        }
        self.free_slot()[HEADROOM..HEADROOM + view.length].copy_from_slice(&packet[..view.length]);
        self.send_or_fragment(session, view);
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
        self.table.follow_path(id.get());
        for shard in &self.shard.shards {
            // A shard with a full mailbox detects the change when one of its own datagrams is rejected.
            let _ = shard.updates.try_send(TableUpdate::Path(id));
        }
    }
}
