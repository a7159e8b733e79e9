//! A model of the kernel's GSO, which splits a coalesced packet into segments.

use holdfast_dataplane::checksum::{pseudo_header, sum};
use holdfast_dataplane::offload::vnet::{GsoType, VnetHeader};

use super::packets::{FIN, PSH, fix_checksums};

/// Segments a packet like the kernel's `tcp_gso_segment`, `__udp_gso_segment` and `inet_gso_segment`.
pub fn segments((header, whole): &(VnetHeader, Vec<u8>)) -> Vec<Vec<u8>> {
    if *header == VnetHeader::default() {
        return vec![whole.clone()];
    }
    let ip = usize::from(header.checksum_start);
    let (headers, payload) = whole.split_at(usize::from(header.header_length));
    let (is_v6, is_udp) = (headers[0] >> 4 == 6, header.kind == GsoType::Udp);
    assert!(header.needs_checksum && whole.len() <= 65_535);
    assert_eq!(usize::from(header.checksum_offset), if is_udp { 6 } else { 16 });
    let segment = usize::from(header.segment);
    let count = payload.len().div_ceil(segment);
    assert!((2..=64).contains(&count));
    check_coalesced_packet(whole, ip, is_udp);
    let cut = |(at, part): (usize, &[u8])| {
        let mut packet = [headers, part].concat();
        let length = packet.len();
        let set = |packet: &mut [u8], at: usize, value: usize| {
            packet[at..at + 2].copy_from_slice(&(value as u16).to_be_bytes());
        };
        if is_v6 {
            set(&mut packet, 4, length - 40);
        } else {
            let identification = word(&packet, 4).wrapping_add(at as u16);
            set(&mut packet, 2, length);
            set(&mut packet, 4, usize::from(identification));
        }
        if is_udp {
            set(&mut packet, ip + 4, length - ip);
        } else {
            let first = u32::from_be_bytes(packet[ip + 4..ip + 8].try_into().expect("4 bytes"));
            let sequence = first.wrapping_add((at * segment) as u32);
            packet[ip + 4..ip + 8].copy_from_slice(&sequence.to_be_bytes());
            if at + 1 < count {
                packet[ip + 13] &= !(FIN | PSH);
            }
        }
        fix_checksums(&mut packet);
        packet
    };
    payload.chunks(segment).enumerate().map(cut).collect()
}

/// Checks the lengths and checksums of a coalesced packet that the kernel relies on.
fn check_coalesced_packet(whole: &[u8], ip: usize, is_udp: bool) {
    let (protocol, addresses, length) = if ip == 40 {
        (whole[6], 8..40, usize::from(word(whole, 4)) + 40)
    } else {
        assert_eq!(sum(&whole[..ip]), 0xffff, "the IPv4 header's checksum");
        (whole[9], 12..20, usize::from(word(whole, 2)))
    };
    assert_eq!(length, whole.len());
    let pseudo = pseudo_header(&whole[addresses], protocol, length - ip) as u16;
    let at = ip + if is_udp { 6 } else { 16 };
    assert_eq!(word(whole, at), pseudo, "the checksum holds the pseudo-header's sum");
    assert!(!is_udp || usize::from(word(whole, ip + 4)) == length - ip);
}

fn word(octets: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([octets[at], octets[at + 1]])
}
