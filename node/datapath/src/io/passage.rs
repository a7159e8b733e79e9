//! Passes the packets of anchored sessions to the node that owns them. A session is anchored if one thread must handle
//! its packets, because that thread assigns sequence numbers or holds MPPE keys.
//!
//! Each packet thread sends encrypted UDP datagrams directly to a packet thread of the owner ([`wire`]). It uses the
//! TLS connection between the members instead while the owner does not confirm that these datagrams arrive.
//!
//! A packet is passed at most once. A packet from another node is handled or dropped but never passed again, so no loop
//! can form when nodes disagree about ownership.

pub(crate) mod parcel;
pub(crate) mod receiver;
pub(crate) mod sender;
pub(crate) mod sockets;
#[cfg(test)]
pub(crate) mod tests;
pub mod wire;

use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_protocol::TunnelId;

use self::parcel::Parcel;
use super::mailbox::Remote;

/// Packets that a packet thread sends over the TLS connections in one second at most; more are dropped and counted as
/// `pass_full`. Raft shares these connections.
pub const STREAM_PACKETS_PER_SECOND: u32 = 5_000;

/// The most packet threads that a node can have.
const LANES_MAX: usize = 256;

/// The datagrams of one packet thread. Its number is that thread's shard.
pub type Lane = u16;

/// Why a packet did not go to the owner of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotPassed {
    /// The owner is dead, or not known yet.
    NoOwner,
    /// There is no connection to the owner, or too much is queued for it.
    Full,
}

/// The other members, as a packet thread sees them. No method may wait.
pub trait Passage: Send + Sync {
    /// The living member that owns `tunnel`, unless it is this node.
    fn owner(&self, tunnel: TunnelId) -> Option<NodeId>;

    /// The round-trip time to another member. `None` unless that is a living member.
    fn round_trip(&self, node: NodeId) -> Option<Duration>;

    /// Where datagrams for a member go. `None` if it is not connected, or runs a release that does not know them.
    fn destination(&self, node: NodeId) -> Option<Arc<Destination>>;

    /// Sends one packet over the TLS connection. Returns whether it was queued.
    fn send_by_stream(&self, node: NodeId, tunnel: TunnelId, packet: &[u8]) -> bool;

    /// The member that encrypts its datagrams with the key of this ID, and that key.
    fn source(&self, key: u64) -> Option<(NodeId, Arc<wire::Key>)>;

    /// Tells a member that full-size datagrams of one of its packet threads arrive.
    fn confirm(&self, node: NodeId, lane: Lane);

    /// The UDP socket of the cluster port, whose `SO_REUSEPORT` group the packet threads join.
    fn socket(&self) -> BorrowedFd<'_>;
}

/// A member that accepts datagrams. It lasts as long as the TLS connection to that member.
#[derive(Debug)]
pub struct Destination {
    address: SocketAddr,
    key: Arc<wire::Key>,
    /// By lane: how often the member has confirmed that the datagrams arrive.
    confirmations: [AtomicU32; LANES_MAX],
}

impl Destination {
    /// A member that has confirmed nothing yet.
    pub fn new(address: SocketAddr, key: Arc<wire::Key>) -> Self {
        Self {
            address,
            key,
            confirmations: [const { AtomicU32::new(0) }; LANES_MAX],
        }
    }

    /// Records the member's [`Passage::confirm`].
    pub fn note_confirmed(&self, lane: Lane) {
        if let Some(count) = self.confirmations.get(usize::from(lane)) {
            count.fetch_add(1, Relaxed);
        }
    }
}

/// Takes the packets that arrive over the TLS connections. It does not keep the packet threads running.
#[derive(Clone)]
pub struct Entrance {
    shards: Arc<[Remote]>,
}

impl std::fmt::Debug for Entrance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Entrance").finish_non_exhaustive()
    }
}

impl Entrance {
    pub(super) fn new(shards: impl Iterator<Item = Remote>) -> Self {
        Self {
            shards: shards.collect(),
        }
    }

    /// Gives a packet to the shard of `tunnel`. Returns `false` if the packet is too long, or if the shard has ended or has
    /// [`super::mailbox::PASSED_CAPACITY`] parcels waiting. Never waits.
    pub fn take(&self, tunnel: TunnelId, packet: &[u8]) -> bool {
        let shard = &self.shards[tunnel.shard(self.shards.len())];
        let is_taken = packet.len() <= parcel::PACKET_MAX
            && shard.passed.try_send(Parcel::of(tunnel.get(), packet)).is_ok();
        if is_taken {
            shard.wake.notify();
        }
        is_taken
    }
}
