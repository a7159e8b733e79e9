//! Measures the loss and latency of each subscriber line with LCP Echo-Requests (RFC 1661 §5.8), called
//! probes.
//!
//! ```text
//!   | ff 03 c0 21 | Code 9 | Identifier | Length 12 | Magic-Number | ID of the sending node ^ MARK |
//! ```
//!
//! A tunnel's packet thread keeps a [`LineProber`] for each open session, and visits it once per second
//! ([`ProbeSchedule`]). The tunnel's [`ProbeSettings`] determines whether this node sends probes. Results
//! accumulate in the session's [`LineQualityMeter`].
//!
//! The send time is stored on the node, not in the probe. A CPE therefore cannot falsify it, and a CPE that
//! does not echo the data can be measured too. The data only identifies the sender, so that another node can
//! forward a reply to it.

mod in_flight;
pub mod line_check;
mod loss_classifier;
mod meter;
mod prefetch;
mod schedule;
#[cfg(test)]
mod tests;

pub use in_flight::{LineProber, ReplyAction};
pub use loss_classifier::EchoBehaviour;
pub use meter::{LineQualityMeter, LineQualitySample, ProbeStreak};
pub use prefetch::prefetch_replies;
pub use schedule::{ProbeRounds, ProbeSchedule, ScheduledLine};

use super::lcp_echo::{ECHO_REPLY, ECHO_REQUEST, PPP_LCP};
use super::uplink::ADDRESS_CONTROL;

/// Length of a probe's PPP frame. It must not be longer: a Holdfast node that relays the session as a tunnel
/// switch would count it as user traffic, and never consider the session idle.
pub const FRAME_BYTES: usize = 16;

/// XORed with the node ID, so that zero padding in a CPE's keepalive reply does not decode to a typical node
/// ID.
const MARK: u32 = u32::from_be_bytes(*b"HF\0\0");

/// This node's probe settings for the subscriber lines of one tunnel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeSettings {
    /// This node's ID.
    pub node: u32,
    /// Seconds between the probes of a line. 0 disables probing.
    pub interval_s: u16,
    /// Whether this node probes the sessions without data sequence numbers. Those with sequence numbers are
    /// probed by the node that runs their PPP (the owner).
    pub is_prober: bool,
    /// Interval in seconds at which a probe reply is also passed to the session's owner as a keepalive; 0 on
    /// the owner. This is needed because probes can make a CPE that rate-limits echoes drop the owner's
    /// keepalives.
    pub keepalive_s: u8,
}

impl ProbeSettings {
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
pub struct EchoReply {
    pub id: u8,
    /// The node that sent the probe. `None` for the reply to a keepalive, and from a CPE that does not copy the data.
    pub sender: Option<u32>,
}

impl EchoReply {
    /// Parses a PPP frame, and returns `None` unless it is an Echo-Reply. The magic number is ignored,
    /// because some CPEs reply with a wrong one.
    pub fn parse(frame: &[u8]) -> Option<Self> {
        let frame = frame.strip_prefix(&ADDRESS_CONTROL).unwrap_or(frame);
        let packet = frame.strip_prefix(&PPP_LCP.to_be_bytes())?;
        let &[ECHO_REPLY, id, high, low] = packet.first_chunk()? else {
            return None;
        };
        let data = packet.get(8..usize::from(u16::from_be_bytes([high, low])))?;
        Some(Self { id, sender: data.first_chunk().map(|data| u32::from_be_bytes(*data) ^ MARK) })
    }
}
