//! Classifies a packet: its flow, and whether it may bypass the queue.

use crate::ip::{self, IpHeaderView, TCP, UDP};

/// The largest packet that has priority without a DSCP. Voice, games, DNS and TCP acknowledgements fit.
/// `SMALL_IP` in the XDP program is the same.
const SMALL_BYTES: usize = 512;
/// Expedited Forwarding (RFC 3246) and VOICE-ADMIT (RFC 5865), as in [`IpHeaderView::dscp_bits`].
const VOICE: [u8; 2] = [46 << 2, 44 << 2];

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
    pub(super) fn of(view: &IpHeaderView) -> Option<Self> {
        if VOICE.contains(&view.dscp_bits) && view.protocol != TCP {
            return Some(Self::Voice);
        }
        (view.length <= SMALL_BYTES).then_some(Self::Small)
    }
}

/// A hash of the addresses, the protocol and the ports of a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FlowId(pub(super) u32);

impl FlowId {
    pub(super) fn of(packet: &[u8], view: &IpHeaderView) -> Self {
        // Only the first fragment has the ports, but all fragments must stay in one flow.
        let (addresses, is_fragment) = match view.source.is_ipv4() {
            true => (12..20, ip::fragment_word(packet) != (false, 0)),
            false => (8..40, false),
        };
        let ports = match view.protocol {
            TCP | UDP if !is_fragment => view.header..view.header + 4,
            _ => 0..0,
        };
        let bytes = [addresses, ports]
            .into_iter()
            .filter_map(|range| packet.get(range));
        // FNV-1a. It needs no key, because a collision affects only flows of the same session.
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = bytes
            .flatten()
            .chain([&view.protocol])
            .fold(0xcbf2_9ce4_8422_2325, step);
        Self((hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32)
    }
}
