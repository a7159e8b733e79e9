//! Authenticates and decrypts the datagrams from other members, and extracts the forwarded packets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::uplink::ShardSettings;

use super::key::CipherCache;
use super::wire::{DATAGRAM, Header, Reassembly};
use super::{InterNodeTransport, SenderThreadId};

/// Minimum interval between two confirmations that a lane (the datagram stream of one sending thread)
/// arrives. It is shorter than the sender's probe interval.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(100);

/// The receiving side of inter-node forwarding in one packet thread.
pub(crate) struct Receiver {
    transport: Arc<dyn InterNodeTransport>,
    /// Only authentic datagrams add an entry, so there is at most one for each packet thread of another member.
    senders: BTreeMap<(NodeId, SenderThreadId), PerSenderState>,
    has_gap: bool,
}

#[derive(Default)]
struct PerSenderState {
    key: u64,
    cipher: CipherCache,
    reassembly: Reassembly,
    confirmed: Option<Duration>,
}

/// The datagram failed authentication, was replayed or arrived out of order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RejectedDatagram;

impl Receiver {
    pub(crate) fn new(transport: Arc<dyn InterNodeTransport>) -> Self {
        Self { transport, senders: BTreeMap::new(), has_gap: false }
    }

    /// Whether a datagram has gone missing since the last call.
    pub(crate) fn take_gap(&mut self) -> bool {
        std::mem::take(&mut self.has_gap)
    }

    /// Calls `take` with the tunnel ID and the data of each packet that this datagram completes.
    pub(crate) fn receive(
        &mut self,
        now: Duration,
        policy: &ShardSettings,
        datagram: &mut [u8],
        take: impl FnMut(u16, &[u8]),
    ) -> Result<(), RejectedDatagram> {
        let is_full_size = datagram.len() == DATAGRAM;
        // Accept only this thread's lanes. A replay could otherwise reach a second thread, if GRO appends it
        // to a forged datagram.
        let is_ours = |header: &Header| usize::from(header.lane) % policy.shards == policy.shard;
        let header = Header::parse(datagram).filter(is_ours).ok_or(RejectedDatagram)?;
        let (node, key) = self.transport.source(header.key).ok_or(RejectedDatagram)?;
        let body = match self.senders.get_mut(&(node, header.lane)) {
            Some(known) => header.open(&key, &mut known.cipher, datagram),
            None => header.open(&key, &mut CipherCache::default(), datagram),
        };
        let body = body.ok_or(RejectedDatagram)?;
        let lane = self.senders.entry((node, header.lane)).or_default();
        if lane.key != header.key {
            *lane = PerSenderState { key: header.key, ..PerSenderState::default() };
        }
        self.has_gap |= lane.reassembly.is_after_gap(&header);
        if !lane.reassembly.add(&header, body, take) {
            return Err(RejectedDatagram);
        }
        // Confirm full-size data datagrams too, so that probes lost under overload are not mistaken for a
        // firewall.
        if is_full_size && lane.confirmed.is_none_or(|last| now >= last + CONFIRM_INTERVAL) {
            lane.confirmed = Some(now);
            self.transport.confirm(node, header.lane);
        }
        Ok(())
    }
}
