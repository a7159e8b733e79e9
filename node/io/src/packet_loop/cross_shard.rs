//! Passes datagrams to the shard of their tunnel when they arrive on another shard's socket. This happens
//! because a GRO message with datagrams of many tunnels goes to one socket as a whole.
//!
//! Like a GRO message, each message to another shard holds many datagrams of equal size. They share one
//! allocation and at most one wake-up.

use std::net::SocketAddr;

use holdfast_dataplane::DropReason;
use holdfast_dataplane::ipsec::IpsecPath;

use super::Worker;
use crate::MAX_DATAGRAM;
use crate::batch::{BATCH, Segments};
use crate::mailbox::CrossShardDatagrams;

/// Maximum bytes in one message to another shard. This is the size of the largest datagram, so batching does
/// not increase the memory that a full mailbox uses.
const MAX_MESSAGE_LEN: usize = MAX_DATAGRAM;

/// The addresses and other metadata of a received UDP message.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReceiveMetadata {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    /// Size in bytes of each datagram except the last.
    pub(super) segment: usize,
    /// TOS or Traffic Class of the IP header.
    pub(super) tos: u8,
    /// The IPsec SA or interface through which the message arrived.
    pub(super) via: IpsecPath,
}

impl Worker {
    /// Buffers a datagram of the current message for another shard, until [`Self::flush_cross_shard`] is called.
    pub(super) fn buffer_for_shard(&mut self, shard: usize, origin: ReceiveMetadata, datagram: &[u8]) {
        if self.redirected[shard].len() + datagram.len() > MAX_MESSAGE_LEN {
            self.flush_cross_shard_to(shard, origin);
        }
        self.has_redirected = true;
        let leaving = &mut self.redirected[shard];
        if leaving.capacity() == 0 {
            leaving.reserve_exact(MAX_MESSAGE_LEN);
        }
        leaving.extend_from_slice(datagram);
    }

    /// Sends the buffered datagrams of the current message to their shards.
    pub(super) fn flush_cross_shard(&mut self, origin: ReceiveMetadata) {
        if !std::mem::take(&mut self.has_redirected) {
            return;
        }
        for shard in 0..self.redirected.len() {
            if !self.redirected[shard].is_empty() {
                self.flush_cross_shard_to(shard, origin);
            }
        }
    }

    fn flush_cross_shard_to(&mut self, shard: usize, origin: ReceiveMetadata) {
        let octets = std::mem::take(&mut self.redirected[shard]);
        let datagrams = Segments::new(0..octets.len(), origin.segment).datagrams() as u64;
        let neighbour = &self.shard.shards[shard];
        let message = CrossShardDatagrams {
            from: origin.from,
            to: origin.to,
            octets,
            segment: origin.segment,
            tos: origin.tos,
            via: origin.via,
        };
        if neighbour.handed_over.try_send(message).is_ok() {
            neighbour.wake.notify();
            self.shard.counters.count_handed_over(datagrams);
        } else {
            self.shard.counters.count_drops(DropReason::HandOverFull, datagrams);
        }
    }

    pub(super) fn receive_cross_shard(&mut self) {
        for _ in 0..BATCH {
            let Ok(mut message) = self.shard.mailbox.handed_over.try_recv() else {
                return;
            };
            self.apply_table_updates();
            let segments = message.segments();
            self.shard.counters.count_taken_over(segments.datagrams() as u64);
            let origin = ReceiveMetadata {
                from: message.from,
                to: message.to,
                segment: message.segment,
                tos: message.tos,
                via: message.via,
            };
            let datagrams = segments.datagrams();
            self.handle_message(origin, segments, &mut message.octets);
            self.finish_probe_replies(datagrams);
            self.write_coalesced(&mut message.octets);
        }
    }
}
