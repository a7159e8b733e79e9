//! Identifies the flow of a packet, for fair queueing.

use crate::ip::{self, IpHeaderView, TCP, UDP};

/// A hash of the addresses, the protocol and the ports of a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FlowId(pub(crate) u32);

impl FlowId {
    pub(crate) fn of(packet: &[u8], view: &IpHeaderView) -> Self {
        // Only the first fragment has the ports, but all fragments must stay in one flow.
        let (addresses, is_fragment) = match view.source.is_ipv4() {
            true => (12..20, ip::fragment_word(packet) != (false, 0)),
            false => (8..40, false),
        };
        let ports = match view.protocol {
            TCP | UDP if !is_fragment => view.header..view.header + 4,
            _ => 0..0,
        };
        let bytes = [addresses, ports].into_iter().filter_map(|range| packet.get(range));
        // FNV-1a. It needs no key, because a collision affects only flows of the same session.
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = bytes.flatten().chain([&view.protocol]).fold(0xcbf2_9ce4_8422_2325, step);
        Self((hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32)
    }
}
