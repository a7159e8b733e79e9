//! Decides by DSCP and size which packets may bypass the queue, and how much of the rate they may use.

use std::time::Duration;

use crate::ip::{IpHeaderView, TCP};

/// The largest packet that has priority without a DSCP. Voice, games, DNS and TCP acknowledgements fit.
/// `SMALL_IP` in the XDP program is the same.
const SMALL_BYTES: usize = 512;
/// Expedited Forwarding (RFC 3246) and VOICE-ADMIT (RFC 5865), as in [`IpHeaderView::dscp_bits`].
const VOICE: [u8; 2] = [46 << 2, 44 << 2];

/// Packets that bypass the queue get at most the rate divided by this.
pub(super) const PRIORITY_SHARE: u64 = 4;

/// The burst of packets that bypass the queue, at their share of the rate. Voice has twice as much, so other
/// small packets cannot crowd it out.
pub(super) const PRIORITY_BURST: Duration = Duration::from_millis(20);

/// Why a packet may bypass the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueBypassReason {
    /// The packet is small.
    Small,
    /// The packet has a voice DSCP.
    Voice,
}

impl QueueBypassReason {
    /// Returns the priority of a tunnel-switched PPP frame. Control protocols rank as voice, so that a
    /// saturated rate limit on many sessions (an aggregate) does not drop their keepalives and end them.
    pub fn of_frame(frame: &[u8]) -> Option<Self> {
        let protocol = frame.strip_prefix(&[0xff, 3]).unwrap_or(frame).first();
        let is_control = protocol.is_some_and(|first| *first >= 0x80 && first % 2 == 0);
        (frame.len() <= SMALL_BYTES).then_some(if is_control { Self::Voice } else { Self::Small })
    }

    /// Returns the priority of an IP packet. The DSCP of TCP is ignored, because TCP would grow until it used
    /// the whole priority allowance.
    pub(crate) fn of(view: &IpHeaderView) -> Option<Self> {
        if VOICE.contains(&view.dscp_bits) && view.protocol != TCP {
            return Some(Self::Voice);
        }
        (view.length <= SMALL_BYTES).then_some(Self::Small)
    }
}
