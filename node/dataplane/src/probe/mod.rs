//! Measures the loss and latency of each line with LCP Echo-Requests (RFC 1661 §5.8), called probes.
//!
//! ```text
//!   | ff 03 c0 21 | Code 9 | Identifier | Length 12 | Magic-Number | ID of the sending node ^ MARK |
//! ```
//!
//! The packet thread of a tunnel keeps a [`Line`] for each open session, and visits it once per second ([`Schedule`]).
//! The [`Plan`] of the tunnel says whether this node sends probes. Results accumulate in the session's [`Meter`].
//!
//! The send time stays on the node, so a CPE cannot falsify it, and a CPE that does not copy the data into its reply is
//! measured too. The data only tells another node that receives the reply where to pass it.

mod judge;
mod line;
mod meter;
mod schedule;
#[cfg(test)]
mod tests;

pub use judge::Echoes;
pub use line::{Line, Verdict};
pub use meter::{Meter, Reading};
pub use schedule::Schedule;

use super::lcp_echo::{ECHO_REPLY, ECHO_REQUEST, PPP_LCP};
use super::uplink::ADDRESS_CONTROL;

/// Bytes of a probe's PPP frame. A Holdfast that switches the session would take a longer one for traffic, and never find
/// the session idle.
pub const FRAME_BYTES: usize = 16;

/// Keeps the zeros with which a CPE may pad its reply to a keepalive from looking like a usual node ID.
const MARK: u32 = u32::from_be_bytes(*b"HF\0\0");

/// What this node does for the lines of one tunnel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// This node's ID.
    pub node: u32,
    /// Seconds between the probes of a line; 0: no probes.
    pub interval_s: u16,
    /// Whether this node probes the sessions that are not sequenced. The owner probes the others.
    pub is_prober: bool,
    /// Seconds between the replies of a line that are passed to its owner in place of keepalives; 0 on the owner. A CPE
    /// that rate-limits echoes may drop the owner's keepalives because of the probes.
    pub keepalive_s: u8,
}

impl Plan {
    pub(crate) fn pack(self) -> u64 {
        u64::from(self.node) << 32
            | u64::from(self.interval_s) << 16
            | u64::from(self.is_prober) << 8
            | u64::from(self.keepalive_s)
    }

    pub(crate) fn unpack(word: u64) -> Self {
        Self {
            node: (word >> 32) as u32,
            interval_s: (word >> 16) as u16,
            is_prober: word & 1 << 8 != 0,
            keepalive_s: word as u8,
        }
    }
}

/// The PPP frame of a probe. `magic` is the local magic number of the link.
pub fn request(id: u8, magic: u32, node: u32) -> [u8; FRAME_BYTES] {
    let mut frame = [0; FRAME_BYTES];
    frame[..2].copy_from_slice(&ADDRESS_CONTROL);
    frame[2..4].copy_from_slice(&PPP_LCP.to_be_bytes());
    frame[4..8].copy_from_slice(&[ECHO_REQUEST, id, 0, FRAME_BYTES as u8 - 4]);
    frame[8..12].copy_from_slice(&magic.to_be_bytes());
    frame[12..].copy_from_slice(&(node ^ MARK).to_be_bytes());
    frame
}

/// An LCP Echo-Reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply {
    pub id: u8,
    /// The node that sent the probe. `None` for the reply to a keepalive, and from a CPE that does not copy the data.
    pub sender: Option<u32>,
}

impl Reply {
    /// `None` if the PPP frame is something else. The magic number is ignored, because CPEs answer with wrong ones.
    pub fn parse(frame: &[u8]) -> Option<Self> {
        let frame = frame.strip_prefix(&ADDRESS_CONTROL).unwrap_or(frame);
        let packet = frame.strip_prefix(&PPP_LCP.to_be_bytes())?;
        let &[ECHO_REPLY, id, high, low] = packet.first_chunk()? else {
            return None;
        };
        let data = packet.get(8..usize::from(u16::from_be_bytes([high, low])))?;
        Some(Self {
            id,
            sender: data.first_chunk().map(|data| u32::from_be_bytes(*data) ^ MARK),
        })
    }
}
