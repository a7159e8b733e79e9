//! Ethernet pseudowires (RFC 4719, RFC 8159): forwards frames between an L2TPv3 session and a local Ethernet
//! interface (the trunk), either one VLAN of it or the whole port.
//!
//! This is not a bridge. Frames are not filtered by address, and MAC addresses ([`MacTable`]) are learned
//! only to announce them after a failover.

mod circuits;
pub mod frame;
mod mac_table;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use holdfast_protocol::v3::Cookie;

pub(crate) use circuits::EthernetPseudowireTable;
pub use circuits::{EthernetPseudowire, StaticPseudowireKey};
pub use mac_table::{Mac, MacTable};

/// A VLAN ID from 1 to 4094.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Vlan(u16);

/// The trunk and VLAN on which a pseudowire terminates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TrunkAttachment {
    /// The name of the interface, which is the same on all nodes.
    pub trunk: Arc<str>,
    /// `None` attaches the whole port.
    pub vlan: Option<Vlan>,
}

/// Forwarding parameters of an Ethernet pseudowire, in addition to its session entry.
#[derive(Clone, Debug)]
pub struct EthernetPseudowireEntry {
    /// The trunk and VLAN of the pseudowire.
    pub attachment: TrunkAttachment,
    /// Whether the VLAN's tag crosses the pseudowire (type 4).
    pub carries_tag: bool,
    /// Broadcast and multicast frames per second, in each direction.
    pub broadcast_rate: u32,
    /// Whether link control frames, such as BPDUs, are forwarded.
    pub link_control: bool,
    /// The lookup key of a static pseudowire, which has no control connection. `None` for a signalled one.
    pub fixed: Option<StaticPseudowireKey>,
    /// A second cookie that the peer may send.
    pub previous_cookie: Option<Cookie>,
    /// MAC addresses of the hosts behind the peer.
    pub stations: Arc<MacTable>,
}

impl Vlan {
    /// Returns `None` for the reserved IDs 0 and 4095, and for larger values.
    pub fn new(id: u16) -> Option<Self> {
        (1..=4094).contains(&id).then_some(Self(id))
    }

    /// Returns the numeric VLAN ID.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Display for TrunkAttachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vlan {
            Some(vlan) => write!(f, "{} VLAN {}", self.trunk, vlan.0),
            None => f.write_str(&self.trunk),
        }
    }
}
