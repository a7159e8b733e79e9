//! The sequence numbers of a LAC, as far as ride-through depends on them.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_lns::ride_through::responder::DISCARDED_MAX;
use holdfast_protocol::header::{self, ControlHeader, ControlPacket, Packet};
use holdfast_protocol::{Connection, TunnelId};

use super::Lac;

/// When each unacknowledged message was first sent, and with which Nr; by Ns.
pub(super) type FirstTransmissions = BTreeMap<u16, (Duration, u16)>;

impl Lac {
    /// The LNS's ID of the present tunnel.
    pub fn tunnel(&self) -> Option<TunnelId> {
        self.line.connection.peer().tunnel
    }

    /// When the oldest unacknowledged message was first sent.
    pub fn waiting_since(&self) -> Option<Duration> {
        self.first_copies.values().map(|(at, _)| *at).min()
    }

    /// Advances Ns towards its wrap, as thousands of acknowledged HELLOs would. Returns the tunnel if it has done so.
    pub fn approach_wrap(&mut self, now: Duration) -> Option<TunnelId> {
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

    /// Records the messages in the output from this position on. xl2tpd retransmits a message with its first Nr.
    pub(super) fn note_sent(&mut self, now: Duration, from: usize) {
        let connection = &self.line.connection;
        let progress = connection.progress();
        let position = |ns: u16| ns.wrapping_sub(progress.acknowledged);
        self.first_copies
            .retain(|ns, _| position(*ns) < position(progress.queued));
        for datagram in &mut self.out[from..] {
            if let Ok(Packet::Control(packet)) = header::decode(datagram)
                && !packet.is_zlb()
                && packet.header.tunnel == connection.peer().tunnel
            {
                let (_, nr) = *self
                    .first_copies
                    .entry(packet.header.ns)
                    .or_insert((now, packet.header.nr));
                if self.is_like_xl2tpd {
                    ControlHeader::patch_nr(datagram, nr);
                }
            }
        }
    }
}
