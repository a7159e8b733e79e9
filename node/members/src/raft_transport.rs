//! Sends Raft's messages over the connections between members.

use std::sync::{Arc, OnceLock};

use holdfast_cluster::NodeId;
use holdfast_cluster::replica::Transport;

use super::raft_datagrams;
use crate::peers::{Frame, PeersHandle};

/// The Raft transport over the peer connections.
#[derive(Clone, Debug, Default)]
pub struct PeerRaftTransport(Arc<OnceLock<PeersHandle>>);

impl PeerRaftTransport {
    /// Sets the connections to use. Messages sent before this call are dropped.
    pub fn connect(&self, peers: PeersHandle) {
        self.0.get_or_init(|| peers);
    }
}

impl Transport for PeerRaftTransport {
    fn send(&mut self, to: NodeId, message: Vec<u8>) {
        if let Some(peers) = self.0.get() {
            if let Some(copy) = raft_datagrams::encode(&message) {
                let _ = peers.send_datagram(to, copy);
            }
            // Raft retransmits lost messages.
            let _ = peers.send(to, Frame::Raft(message));
        }
    }
}
