use proptest::prelude::*;

use super::*;
use crate::samples::gso_packet::GsoPacketSpec;

fn split(header: &VnetHeader, packet: &[u8]) -> Result<Vec<Vec<u8>>, DropReason> {
    let split = GsoSplitLayout::new(header, packet)?;
    let piece = |number| {
        let mut out = vec![0xee; split.headers() + 3];
        let payload = split.write_headers(packet, number, &mut out);
        assert_eq!(out.split_off(split.headers()), [0xee; 3]);
        out.extend_from_slice(&packet[payload]);
        assert!(out.len() <= split.largest());
        out
    };
    Ok((0..split.packets()).map(piece).collect())
}

fn check(flow: &GsoPacketSpec) {
    let (header, packet) = flow.large();
    let (found, expected) = (split(&header, &packet).expect("well formed"), flow.packets());
    assert_eq!(found.len(), expected.len());
    for (number, (found, expected)) in found.iter().zip(&expected).enumerate() {
        assert_eq!(found, expected, "packet {number} of {flow:?}");
    }
}

#[test]
fn two_tcp_segments_over_ipv4_have_the_expected_bytes() {
    let mut flow = GsoPacketSpec::new(false, false, 5, 3);
    (flow.tcp_options, flow.flags) = (0, 0x99); // CWR, ACK, PSH, FIN
    let (header, packet) = flow.large();
    let pieces = split(&header, &packet).expect("well formed");
    let first = [
        0x45, 0, 0, 43, 0xff, 0xfe, 0x40, 0, 61, 6, 0xb3, 0xc2, 192, 0, 2, 9, 10, 0, 0, 1, // IPv4
        0, 80, 0x0f, 0xa0, 0xff, 0xff, 0xff, 0, 1, 2, 3, 4, 0x50, 0x90, 0x7f, 0xff, // TCP: CWR, ACK
    ];
    assert_eq!(pieces[0][..10], first[..10]);
    assert_eq!(pieces[0][12..36], first[12..]);
    assert_eq!(pieces[0][40..], [0, 7, 14]);
    assert_eq!(pieces[1][2..6], [0, 42, 0xff, 0xff]);
    assert_eq!(pieces[1][24..28], [0xff, 0xff, 0xff, 3]);
    assert_eq!((pieces[1][33], &pieces[1][40..]), (0x19, &[21, 28][..])); // ACK, PSH, FIN
    assert_eq!(pieces, flow.packets());
}

#[test]
fn segments_of_every_gso_type_match_etherparse() {
    for ipv6 in [false, true] {
        for udp in [false, true] {
            for (length, segment) in [(65_000, 1348), (2000, 1000), (2001, 1000), (10, 11), (7, 1)] {
                for flags in [0x10, 0x99, 0xd1] {
                    let mut flow = GsoPacketSpec::new(ipv6, udp, length, segment);
                    flow.flags = flags;
                    check(&flow);
                    (flow.ip_options, flow.tcp_options) = (2, 0);
                    check(&flow);
                }
            }
        }
    }
}

#[test]
fn a_udp_checksum_of_zero_is_written_as_all_ones() {
    let mut flow = GsoPacketSpec::new(false, true, 4, 2);
    flow.payload = vec![0; 4];
    // Using the current checksum as payload makes the first datagram's sum all ones.
    let checksum = &flow.packets()[0][26..28];
    flow.payload[..2].copy_from_slice(checksum);
    let (header, packet) = flow.large();
    let pieces = split(&header, &packet).expect("well formed");
    assert_eq!(pieces[0][26..28], [0xff, 0xff]);
    assert_eq!(pieces, flow.packets());

    let mut whole = packet[..30].to_vec();
    whole[3] = 30;
    whole[25] = 10;
    let pseudo = !inverted(checksum::sum(&whole[12..20]) + 17 + 10, false);
    whole[26..28].copy_from_slice(&pseudo.to_be_bytes());
    let header = VnetHeader { kind: GsoType::Whole, ..header };
    finish_checksum(&header, &mut whole).expect("checksum offset is valid");
    assert_eq!(whole[26..28], [0xff, 0xff]);
}

#[test]
fn vnet_header_that_does_not_match_the_packet_is_rejected() {
    let malformed = |ipv6, udp, change: &dyn Fn(&mut VnetHeader, &mut Vec<u8>)| {
        let (mut header, mut packet) = GsoPacketSpec::new(ipv6, udp, 100, 40).large();
        change(&mut header, &mut packet);
        assert_eq!(split(&header, &packet), Err(DropReason::MalformedIp));
    };
    malformed(false, false, &|header, _| header.segment = 0);
    malformed(false, false, &|header, _| header.needs_checksum = false);
    malformed(false, false, &|header, _| header.kind = GsoType::Whole);
    malformed(false, false, &|header, _| header.kind = GsoType::Tcp6);
    malformed(false, false, &|header, _| header.kind = GsoType::Udp);
    malformed(false, false, &|header, _| header.checksum_offset = 6);
    malformed(false, false, &|header, _| header.checksum_start = 24);
    malformed(false, false, &|_, packet| packet[6] = 0x20); // more fragments
    malformed(false, false, &|_, packet| packet[32] = 0x40); // a TCP header of 16 octets
    malformed(false, false, &|_, packet| packet.truncate(100));
    malformed(true, false, &|header, _| header.kind = GsoType::Tcp4);
    malformed(true, false, &|header, _| header.checksum_start = 39);
    malformed(true, false, &|header, _| header.checksum_start = 0xffff);
    malformed(true, true, &|header, _| header.kind = GsoType::Tcp6);
    malformed(true, true, &|header, _| header.checksum_start = 141);
    malformed(false, true, &|_, packet| packet.clear());
}

#[test]
fn partial_checksum_is_completed_unless_out_of_bounds() {
    for (ipv6, udp) in [(false, false), (false, true), (true, false), (true, true)] {
        let flow = GsoPacketSpec::new(ipv6, udp, 33, 33);
        let (header, mut packet) = flow.large();
        finish_checksum(&header, &mut packet).expect("checksum offset is valid");
        assert_eq!(packet, flow.packets()[0]);
        let outside = VnetHeader { checksum_offset: 200, ..header };
        assert_eq!(finish_checksum(&outside, &mut packet), Err(DropReason::MalformedIp));
        finish_checksum(&VnetHeader::default(), &mut packet).expect("nothing to do");
        assert_eq!(packet, flow.packets()[0]);
    }
}

proptest! {
    #[test]
    fn random_gso_packets_split_into_the_expected_segments(
        (ipv6, udp) in any::<(bool, bool)>(), ip_options in 0usize..11, tcp_options in 0usize..11, identification: u16, sequence: u32,
        flags: u8, payload in prop::collection::vec(any::<u8>(), 1..4000), segment in 1u16..1500,
    ) {
        // Limit the number of segments: thousands of tiny ones would only slow the test down.
        let segment = segment.max((payload.len() / 100) as u16 + 1);
        check(&GsoPacketSpec { ipv6, udp, ip_options, tcp_options, identification, sequence, flags, payload, segment });
    }

    #[test]
    fn corrupt_gso_packets_and_headers_cause_no_panic(
        (ipv6, udp) in any::<(bool, bool)>(), ip_options in 0usize..4, length in 0usize..300, segment in 1u16..100,
        changes in prop::collection::vec((0usize..120, any::<u8>()), 0..4),
    ) {
        let mut flow = GsoPacketSpec::new(ipv6, udp, length, segment);
        flow.ip_options = ip_options;
        let (header, mut packet) = flow.large();
        let mut octets = header.encode();
        for (at, octet) in changes {
            // Half of the changes target the virtio-net header.
            let place = match at.checked_sub(60) {
                Some(at) => octets.get_mut(at % 20),
                None => packet.get_mut(at),
            };
            if let Some(place) = place {
                *place = octet;
            }
        }
        if let Some(header) = VnetHeader::decode(octets) {
            let _ = split(&header, &packet);
            let _ = finish_checksum(&header, &mut packet);
        }
    }
}
