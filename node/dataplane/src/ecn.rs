//! Sets ECN marks, and propagates those of an outer header to the inner packet (RFC 9601, RFC 6040 §4.2).
//!
//! | inside \ outside | Not-ECT | ECT(0) | ECT(1) | CE |
//! |---|---|---|---|---|
//! | Not-ECT | Not-ECT | Not-ECT | Not-ECT | dropped |
//! | ECT(0) | ECT(0) | ECT(0) | ECT(1) | CE |
//! | ECT(1) | ECT(1) | ECT(1) | ECT(1) | CE |
//! | CE | CE | CE | CE | CE |
//!
//! The outer field of sent datagrams is always zero, which is the compatibility mode of RFC 6040 §4.1.

use super::checksum;
use super::ethernet::frame;
use super::ip::IpHeaderView;

/// Mask of the ECN bits in the TOS or Traffic Class octet.
pub const ECN: u8 = 3;

const NOT_ECT: u8 = 0;
const ECT_1: u8 = 1;
const ECT_0: u8 = 2;
/// Congestion Experienced.
pub const CE: u8 = 3;

/// Position of the ECN bits in the second octet of an IPv6 header.
const V6_SHIFT: u32 = 4;
/// Position of the header checksum in an IPv4 header.
const V4_CHECKSUM: std::ops::Range<usize> = 10..12;

/// Marks a well-formed packet with CE. Returns `false` if the packet is not ECN-capable and must be dropped
/// instead.
#[must_use]
pub fn mark(packet: &mut [u8]) -> bool {
    propagate(packet, CE)
}

/// Like [`mark`], for the IP packet in a PPP frame. Returns `false` for any other frame.
#[must_use]
pub fn mark_ppp(frame: &mut [u8]) -> bool {
    match frame {
        [0xff, 0x03, 0, 0x21 | 0x57, packet @ ..]
        | [0xff, 0x03, 0x21 | 0x57, packet @ ..]
        | [0, 0x21 | 0x57, packet @ ..]
        | [0x21 | 0x57, packet @ ..] => IpHeaderView::parse(packet).is_ok() && mark(packet),
        _ => false,
    }
}

/// Like [`mark`], for the IP packet in an Ethernet frame with any number of VLAN tags.
#[must_use]
pub fn mark_ethernet(frame: &mut [u8]) -> bool {
    let at = frame::payload_start(frame);
    match frame.get_mut(at - 2..) {
        Some([0x08, 0x00, packet @ ..] | [0x86, 0xdd, packet @ ..]) => {
            IpHeaderView::parse(packet).is_ok() && mark(packet)
        }
        _ => false,
    }
}

/// Propagates the outer ECN field to a well-formed inner packet. Returns `false` if the packet must be
/// dropped: it is not ECN-capable, so the congested router would have dropped it.
#[must_use]
pub fn propagate(packet: &mut [u8], outer: u8) -> bool {
    let ipv4 = packet[0] >> 4 == 4;
    let shift = if ipv4 { 0 } else { V6_SHIFT };
    let inner = packet[1] >> shift & ECN;
    let combined = match (inner, outer & ECN) {
        (NOT_ECT, CE) => return false,
        (ECT_0, ECT_1) => ECT_1,
        (ECT_0 | ECT_1, CE) => CE,
        _ => return true,
    };
    let before = u16::from_be_bytes([packet[0], packet[1]]);
    packet[1] = packet[1] & !(ECN << shift) | combined << shift;
    if ipv4 {
        let after = u16::from_be_bytes([packet[0], packet[1]]);
        let sum = u16::from_be_bytes([packet[V4_CHECKSUM.start], packet[V4_CHECKSUM.start + 1]]);
        let sum = checksum::update(sum, before, after, false);
        packet[V4_CHECKSUM].copy_from_slice(&sum.to_be_bytes());
    }
    true
}

#[cfg(test)]
mod tests {
    use etherparse::{Ipv4Header, Ipv6Header, ip_number};

    use super::*;

    /// Expected results, indexed by inner and outer field in the order Not-ECT, ECT(1), ECT(0), CE. `None`
    /// means dropped.
    const EXPECTED: [[Option<u8>; 4]; 4] = [
        [Some(NOT_ECT), Some(NOT_ECT), Some(NOT_ECT), None],
        [Some(ECT_1), Some(ECT_1), Some(ECT_1), Some(CE)],
        [Some(ECT_0), Some(ECT_1), Some(ECT_0), Some(CE)],
        [Some(CE), Some(CE), Some(CE), Some(CE)],
    ];

    #[test]
    fn ipv4_propagation_follows_rfc_6040_and_updates_the_checksum() {
        for (inner, row) in (0u8..).zip(EXPECTED) {
            for (outer, expected) in (0u8..).zip(row) {
                let mut header = Ipv4Header::new(8, 64, ip_number::UDP, [10, 0, 0, 1], [192, 0, 2, 9])
                    .expect("length fits");
                header.dscp = 46u8.try_into().expect("six bits");
                header.ecn = inner.try_into().expect("two bits");
                header.header_checksum = header.calc_header_checksum();
                let mut packet = header.to_bytes().to_vec();
                let kept = propagate(&mut packet, outer | 0xb8);
                let (now, _) = Ipv4Header::from_slice(&packet).expect("well formed");
                assert_eq!(kept.then_some(now.ecn.value()), expected, "{inner} in {outer}");
                assert_eq!(now.dscp, header.dscp);
                assert_eq!(now.header_checksum, now.calc_header_checksum());
            }
        }
    }

    #[test]
    fn ipv6_propagation_follows_rfc_6040() {
        for (inner, row) in (0u8..).zip(EXPECTED) {
            for (outer, expected) in (0u8..).zip(row) {
                let header = Ipv6Header {
                    traffic_class: 46 << 2 | inner,
                    flow_label: 0xf_ffffu32.try_into().expect("twenty bits"),
                    ..Ipv6Header::default()
                };
                let mut packet = header.to_bytes().to_vec();
                let kept = propagate(&mut packet, outer);
                let (now, _) = Ipv6Header::from_slice(&packet).expect("well formed");
                assert_eq!(kept.then_some(now.traffic_class & ECN), expected, "{inner} in {outer}");
                assert_eq!((now.traffic_class >> 2, now.flow_label), (46, header.flow_label));
            }
        }
    }

    #[test]
    fn congestion_marks_ecn_capable_frames_and_drops_the_others() {
        let packet = |ecn: u8| [&[0x60, ecn << V6_SHIFT][..], &[0; 38]].concat();
        let ethernet = |kinds: &[u8]| [&[2; 12][..], kinds].concat();
        let marked = |mark: fn(&mut [u8]) -> bool, header: &[u8], packet: &[u8]| {
            let mut frame = [header, packet].concat();
            mark(&mut frame).then(|| frame.split_off(header.len()))
        };
        for (mark, header, is_ip) in [
            (mark_ppp as fn(&mut [u8]) -> bool, vec![0xff, 3, 0, 0x57], true),
            (mark_ppp, vec![0x57], true),
            (mark_ppp, vec![0xff, 3, 0, 0xfd], false),
            (mark_ethernet, ethernet(&[0x86, 0xdd]), true),
            (mark_ethernet, ethernet(&[0x88, 0xa8, 0, 5, 0x81, 0, 0, 7, 0x86, 0xdd]), true),
            (mark_ethernet, ethernet(&[0x88, 0x64]), false),
            (mark_ethernet, Vec::new(), false),
        ] {
            assert_eq!(marked(mark, &header, &packet(ECT_0)), is_ip.then(|| packet(CE)), "{header:x?}");
            assert_eq!(marked(mark, &header, &packet(NOT_ECT)), None);
            assert_eq!(marked(mark, &header, &packet(ECT_0)[..2]), None);
        }
    }
}
