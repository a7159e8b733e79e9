//! Tracks a simulated LAC's Ns and Nr, and imitates xl2tpd's handling of them. This tests ride-through, in
//! which a node without a quorum acknowledges and discards control messages.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_lns::ride_through::responder::DISCARDED_MAX;
use holdfast_protocol::header::{self, ControlHeader, ControlPacket, Packet};
use holdfast_protocol::{Connection, TunnelId};

use super::Lac;

/// For each unacknowledged message, keyed by Ns: the time and the Nr of its first transmission.
pub(super) type FirstTransmissions = BTreeMap<u16, (Duration, u16)>;

impl Lac {
    /// The LNS's ID of the present tunnel.
    pub fn tunnel(&self) -> Option<TunnelId> {
        self.line.connection.peer().tunnel
    }

    /// When the oldest unacknowledged message was first sent.
    pub(crate) fn waiting_since(&self) -> Option<Duration> {
        self.first_copies.values().map(|(at, _)| *at).min()
    }

    /// Advances Ns towards its wraparound, as thousands of acknowledged HELLOs would. Returns the LNS's
    /// tunnel ID, or `None` if the tunnel is not established and idle.
    pub(crate) fn approach_wrap(&mut self, now: Duration) -> Option<TunnelId> {
        let mut snapshot = self.line.connection.snapshot();
        if !self.established || !snapshot.unacknowledged.is_empty() {
            return None;
        }
        snapshot.ns += (u16::MAX - snapshot.ns).min(DISCARDED_MAX - 1_000);
        self.line.connection = Connection::restore(self.settings.clone(), now, &snapshot);
        self.line.connection.probe(now);
        self.process_events(now);
        self.tunnel()
    }

    /// xl2tpd ignores a ZLB that does not have the expected Ns.
    pub(super) fn ignores(&self, packet: &ControlPacket<'_>) -> bool {
        self.is_like_xl2tpd && packet.is_zlb() && packet.header.ns != self.line.connection.progress().received
    }

    /// Records the first transmission of each message in `out[from..]`. A LAC that imitates xl2tpd
    /// retransmits a message with its original Nr.
    pub(super) fn note_sent(&mut self, now: Duration, from: usize) {
        let connection = &self.line.connection;
        let progress = connection.progress();
        let position = |ns: u16| ns.wrapping_sub(progress.acknowledged);
        self.first_copies.retain(|ns, _| position(*ns) < position(progress.queued));
        for datagram in &mut self.out[from..] {
            if let Ok(Packet::Control(packet)) = header::decode(datagram)
                && !packet.is_zlb()
                && packet.header.tunnel == connection.peer().tunnel
            {
                let (_, nr) = *self.first_copies.entry(packet.header.ns).or_insert((now, packet.header.nr));
                if self.is_like_xl2tpd {
                    ControlHeader::patch_nr(datagram, nr);
                }
            }
        }
    }
}
