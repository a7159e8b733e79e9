//! Gives the packet threads each tunnel's owner and the connection to that node. They need it for packets
//! that only the owner can process, such as those with MPPE or sequence numbers.

use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_io::inter_node::{Destination, InterNodeTransport, SenderThreadId, wire};
use holdfast_protocol::TunnelId;

use crate::TableHandle;
use holdfast_members::Members;
use holdfast_members::peers::{Frame, TcpForwardedPacket};

/// Implements [`InterNodeTransport`] with the published group owners and the peer transport.
#[derive(Debug)]
pub struct TransportToGroupOwner {
    table: TableHandle,
    members: Arc<Members>,
}

impl TransportToGroupOwner {
    pub fn new(table: TableHandle, members: Arc<Members>) -> Self {
        Self { table, members }
    }
}

impl InterNodeTransport for TransportToGroupOwner {
    fn owner(&self, tunnel: TunnelId) -> Option<NodeId> {
        let published = self.table.published();
        let owner = published.owner(tunnel.group());
        (owner != published.me() && self.members.is_alive(owner)).then_some(owner)
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let is_other = node != self.table.published().me() && self.members.is_alive(node);
        is_other.then(|| self.members.timing.load().round_trips.get(&node).copied().unwrap_or_default())
    }

    fn destination(&self, node: NodeId) -> Option<Arc<Destination>> {
        self.members.peers().packet_destination(node)
    }

    fn send_by_stream(&self, node: NodeId, tunnel: TunnelId, packet: &[u8]) -> bool {
        let passed = TcpForwardedPacket { tunnel: u32::from(tunnel.get()), packet: packet.to_vec() };
        self.members.peers().send(node, Frame::Passed(passed))
    }

    fn source(&self, key: u64) -> Option<(NodeId, Arc<wire::Key>)> {
        self.members.peers().packet_source(key)
    }

    fn confirm(&self, node: NodeId, lane: SenderThreadId) {
        self.members.peers().confirm_packets(node, lane);
    }

    fn socket(&self) -> BorrowedFd<'_> {
        self.members.peers().socket()
    }
}
