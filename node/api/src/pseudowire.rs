//! The Ethernet pseudowire report of `holdfast pseudowires`.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of an Ethernet pseudowire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct EthernetInfo {
    /// Name of the `[[pseudowire]]` in the configuration.
    pub name: String,
    /// `up` or `down`.
    pub state: String,
    /// Why the pseudowire is down; empty while it is up.
    pub reason: String,
    /// Configured signalling mode: `dial`, `answer`, `static` or `keyed`.
    pub signalling: String,
    /// Local interface on which the pseudowire terminates.
    pub trunk: String,
    /// VLAN ID on the trunk; null if the pseudowire carries the whole port.
    pub vlan: Option<u16>,
    /// IP address of the peer; empty if unknown.
    pub peer: String,
    /// Local tunnel ID of the pseudowire's session; 0 if there is no session.
    pub tunnel_id: u16,
    /// Local ID of the pseudowire's session; 0 if there is no session.
    pub session_id: u16,
    /// ID of the node that forwards the pseudowire's frames on the trunk; 0 if there is no session.
    #[schema(value_type = u64)]
    pub owner: NodeId,
    /// Time since the session opened, in seconds; 0 if there is no session.
    pub age_seconds: u64,
    /// Number of MAC addresses learned behind the peer.
    pub addresses: u64,
    /// Frames received from the peer in this session, summed over all nodes.
    pub rx_frames: u64,
    /// Bytes of the frames received from the peer, excluding the FCS.
    pub rx_bytes: u64,
    /// Frames sent to the peer in this session, summed over all nodes.
    pub tx_frames: u64,
    /// Bytes of the frames sent to the peer, excluding the FCS.
    pub tx_bytes: u64,
    /// Frames dropped in this session, in both directions.
    pub drops: u64,
}

impl EthernetInfo {
    /// Returns whether the pseudowire forwards frames.
    pub fn is_up(&self) -> bool {
        self.state == "up"
    }
}
