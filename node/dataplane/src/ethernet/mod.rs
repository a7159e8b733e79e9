//! Ethernet pseudowires (RFC 4719, RFC 8159): the frames between an L2TPv3 session and a VLAN or a whole port of a trunk.
//!
//! This is not a bridge. No frame is filtered by its addresses, and [`Stations`] are learned only to be announced after a
//! failover.

mod circuits;
pub mod frame;
mod stations;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use holdfast_protocol::v3::Cookie;

pub use circuits::{Circuit, Circuits, StaticKey};
pub use stations::{Mac, Stations};

/// A VLAN ID from 1 to 4094.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Vlan(u16);

/// Where a pseudowire ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attachment {
    /// The name of the interface, which is the same on all nodes.
    pub trunk: Arc<str>,
    /// `None`: the whole port.
    pub vlan: Option<Vlan>,
}

/// What forwarding needs to know about an Ethernet pseudowire, in addition to its session.
#[derive(Clone, Debug)]
pub struct CircuitEntry {
    /// Where it ends.
    pub attachment: Attachment,
    /// Whether the VLAN's tag crosses the pseudowire (type 4).
    pub carries_tag: bool,
    /// Broadcast and multicast frames per second, in each direction.
    pub broadcast_rate: u32,
    /// Whether frames for the switch itself pass, such as BPDUs.
    pub link_control: bool,
    /// Set if the pseudowire has no control connection.
    pub fixed: Option<StaticKey>,
    /// A second cookie that the peer may send.
    pub previous_cookie: Option<Cookie>,
    /// The hosts behind the peer.
    pub stations: Arc<Stations>,
}

impl Vlan {
    /// `None` for the reserved IDs 0 and 4095, and above.
    pub fn new(id: u16) -> Option<Self> {
        (1..=4094).contains(&id).then_some(Self(id))
    }

    /// The ID.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vlan {
            Some(vlan) => write!(f, "{} VLAN {}", self.trunk, vlan.0),
            None => f.write_str(&self.trunk),
        }
    }
}
