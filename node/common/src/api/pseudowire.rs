//! What `holdfast pseudowires` shows.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};

/// An Ethernet pseudowire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EthernetInfo {
    /// Of the `[[pseudowire]]`.
    pub name: String,
    /// `up` or `down`.
    pub state: String,
    /// Why it is down; empty while it is up.
    pub reason: String,
    /// As configured.
    pub signalling: String,
    /// The interface on which it ends.
    pub trunk: String,
    /// `None`: the whole port.
    pub vlan: Option<u16>,
    /// The peer's IP address; empty if it is not known.
    pub peer: String,
    /// Of its session; 0 without one.
    pub tunnel_id: u16,
    /// The same.
    pub session_id: u16,
    /// The node that uses the trunk for it; 0 without a session.
    pub owner: NodeId,
    /// Since its session has opened.
    pub age_seconds: u64,
    /// The MAC addresses that have been learned behind the peer.
    pub addresses: u64,
    /// Frames from the peer in this session, over all nodes.
    pub rx_frames: u64,
    /// Their bytes, without the FCS.
    pub rx_bytes: u64,
    /// Frames to the peer.
    pub tx_frames: u64,
    /// Their bytes.
    pub tx_bytes: u64,
    /// Frames that were dropped, in both directions.
    pub drops: u64,
}

impl EthernetInfo {
    /// Whether it forwards frames.
    pub fn is_up(&self) -> bool {
        self.state == "up"
    }
}
