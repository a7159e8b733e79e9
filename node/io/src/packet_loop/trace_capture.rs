//! Copies the packets of subscribers who are traced; see [`crate::packet_capture`].

use std::sync::Arc;
use std::time::Duration;

use holdfast_dataplane::ForwardingTable;
use holdfast_dataplane::offload::split::finish_checksum;
use holdfast_dataplane::offload::{GsoSplitLayout, VnetHeader};
use holdfast_dataplane::uplink::UplinkAction;
use holdfast_protocol::SessionIds;

use crate::event_limiter::PerSecondLimiter;
use crate::packet_capture::{CAPTURES_PER_SECOND, PacketCapture};

/// A shard's handle on the packet trace, with its rate limit.
pub(super) struct PacketTracer {
    tap: Arc<PacketCapture>,
    copied: PerSecondLimiter,
}

impl PacketTracer {
    pub(super) fn new(tap: Arc<PacketCapture>) -> Self {
        Self { tap, copied: PerSecondLimiter::default() }
    }

    /// Returns whether any trace is active. The other methods are called only in that case.
    pub(super) fn is_on(&self) -> bool {
        self.tap.is_open()
    }

    /// Copies an upstream packet, even if it is dropped later.
    pub(super) fn note_uplink(
        &mut self,
        now: Duration,
        table: &ForwardingTable,
        action: &UplinkAction,
        octets: &[u8],
    ) {
        if let UplinkAction::Packet { session, packet }
        | UplinkAction::Echo { session, packet }
        | UplinkAction::ForeignSource { session, packet } = action
            && let Some(ids) = self.ids_if_traced(table, *session)
        {
            self.copy(now, ids, true, || octets[packet.clone()].to_vec());
        }
    }

    /// Copies a downstream packet. A GSO packet is copied as its individual segments.
    pub(super) fn note_downlink(
        &mut self,
        now: Duration,
        (table, session): (&ForwardingTable, u32),
        (header, split): (&VnetHeader, Option<&GsoSplitLayout>),
        packet: &[u8],
    ) {
        let Some(ids) = self.ids_if_traced(table, session) else {
            return;
        };
        let Some(split) = split else {
            return self.copy(now, ids, false, || {
                let mut whole = packet.to_vec();
                // A packet with invalid checksum offsets is dropped later. The trace shows it as received.
                let _ = finish_checksum(header, &mut whole);
                whole
            });
        };
        for number in 0..split.packets() {
            self.copy(now, ids, false, || {
                let mut part = vec![0; split.headers()];
                let payload = split.write_headers(packet, number, &mut part);
                part.extend_from_slice(&packet[payload]);
                part
            });
        }
    }

    /// Copies a reply that this node generated for the subscriber.
    pub(super) fn note_answer(
        &mut self,
        now: Duration,
        table: &ForwardingTable,
        session: u32,
        packet: &[u8],
    ) {
        if let Some(ids) = self.ids_if_traced(table, session) {
            self.copy(now, ids, false, || packet.to_vec());
        }
    }

    /// Copies a packet that leaves on a line of a bond, unless it has been copied on its arrival for the first line.
    pub(super) fn note_bonded(
        &mut self,
        now: Duration,
        table: &ForwardingTable,
        [first, line]: [u32; 2],
        packet: &[u8],
    ) {
        if self.ids_if_traced(table, first).is_none() {
            self.note_answer(now, table, line, packet);
        }
    }

    pub(super) fn ids_if_traced(&self, table: &ForwardingTable, session: u32) -> Option<SessionIds> {
        let entry = table.session(session);
        let ids = (table.tunnel_of(entry).id, entry.id);
        self.tap.is_traced(ids).then_some(ids)
    }

    fn copy(&mut self, now: Duration, ids: SessionIds, inbound: bool, packet: impl FnOnce() -> Vec<u8>) {
        match self.copied.take(now, CAPTURES_PER_SECOND) {
            true => self.tap.copy(ids, inbound, packet()),
            false => self.tap.count_missed(),
        }
    }
}
