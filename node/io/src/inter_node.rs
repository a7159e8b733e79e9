//! Inter-node forwarding: sends the packets of anchored sessions to the node that owns them. A session is
//! anchored if one thread must handle its packets, because that thread assigns sequence numbers or holds MPPE
//! keys.
//!
//! Each packet thread sends encrypted UDP datagrams directly to a packet thread of the owner ([`wire`]).
//! Until the owner confirms that these datagrams arrive, the thread uses the TLS connection between the
//! members instead.
//!
//! A packet from another node is handled or dropped but never forwarded again, so no loop can form when nodes
//! disagree about ownership.

pub(crate) mod bundle;
mod key;
pub(crate) mod receiver;
pub(crate) mod sender;
pub(crate) mod sockets;
#[cfg(test)]
pub(crate) mod tests;
pub mod wire;

use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_protocol::TunnelId;

use self::bundle::PacketBundle;
use super::mailbox::MailboxSender;

/// Maximum packets per second that a packet thread sends over the TLS connections, which Raft also uses. The
/// excess is dropped and counted as `pass_full`.
pub(crate) const STREAM_PACKETS_PER_SECOND: u32 = 5_000;

/// The most packet threads that a node can have.
const LANES_MAX: usize = 256;

/// Identifies a lane: the datagram stream of one sending packet thread. The value is that thread's shard
/// number.
pub type SenderThreadId = u16;

/// Why a packet could not be forwarded to the owner of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterNodeError {
    /// The owner is dead, or not known yet.
    NoOwner,
    /// There is no connection to the owner, or too much is queued for it.
    Full,
}

/// The cluster operations that a packet thread needs for inter-node forwarding. No method may block.
pub trait InterNodeTransport: Send + Sync {
    /// Returns the live member that owns `tunnel`, unless it is this node.
    fn owner(&self, tunnel: TunnelId) -> Option<NodeId>;

    /// Returns the round-trip time to `node`, or `None` if it is not a live member.
    fn round_trip(&self, node: NodeId) -> Option<Duration>;

    /// Returns a member's UDP address and key, or `None` if the member is not connected or its release does
    /// not support these datagrams.
    fn destination(&self, node: NodeId) -> Option<Arc<Destination>>;

    /// Sends one packet over the TLS connection. Returns whether it was queued.
    fn send_by_stream(&self, node: NodeId, tunnel: TunnelId, packet: &[u8]) -> bool;

    /// Looks up a key ID. Returns the member that encrypts its datagrams with that key, and the key.
    fn source(&self, key: u64) -> Option<(NodeId, Arc<wire::Key>)>;

    /// Confirms to a member that full-size datagrams from one of its packet threads are arriving.
    fn confirm(&self, node: NodeId, lane: SenderThreadId);

    /// The UDP socket of the cluster port, whose `SO_REUSEPORT` group the packet threads join.
    fn socket(&self) -> BorrowedFd<'_>;
}

/// The UDP address and key for sending datagrams to a member. Valid for the lifetime of the TLS connection to
/// that member.
#[derive(Debug)]
pub struct Destination {
    address: SocketAddr,
    key: Arc<wire::Key>,
    /// Number of confirmations received from the member, indexed by lane.
    confirmations: [AtomicU32; LANES_MAX],
}

impl Destination {
    /// Creates a destination without any confirmations.
    pub fn new(address: SocketAddr, key: Arc<wire::Key>) -> Self {
        Self { address, key, confirmations: [const { AtomicU32::new(0) }; LANES_MAX] }
    }

    /// Records the member's [`InterNodeTransport::confirm`].
    pub fn note_confirmed(&self, lane: SenderThreadId) {
        if let Some(count) = self.confirmations.get(usize::from(lane)) {
            count.fetch_add(1, Relaxed);
        }
    }
}

/// Delivers packets that arrive over the TLS connections to the packet threads. Holding it does not keep
/// those threads running.
#[derive(Clone)]
pub struct TlsPacketSink {
    shards: Arc<[MailboxSender]>,
}

impl std::fmt::Debug for TlsPacketSink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsPacketSink").finish_non_exhaustive()
    }
}

impl TlsPacketSink {
    pub(super) fn new(shards: impl Iterator<Item = MailboxSender>) -> Self {
        Self { shards: shards.collect() }
    }

    /// Queues a packet for the shard of `tunnel` without blocking. Returns false if the packet is too long,
    /// or if the shard has stopped or already has [`super::mailbox::PASSED_CAPACITY`] bundles queued.
    pub fn take(&self, tunnel: TunnelId, packet: &[u8]) -> bool {
        let shard = &self.shards[tunnel.shard(self.shards.len())];
        let is_taken = packet.len() <= bundle::PACKET_MAX
            && shard.passed.try_send(PacketBundle::with_packet(tunnel.get(), packet)).is_ok();
        if is_taken {
            shard.wake.notify();
        }
        is_taken
    }
}
