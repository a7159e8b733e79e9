//! Tests which packets are coalesced, what ends a run of merged packets, and that GSO reproduces the original
//! packets.

mod random;

use std::assert_matches;

use super::*;
use crate::checksum::add;
use crate::samples::builder::ip_packet;
use crate::samples::gso::segments;
use crate::samples::packets::{A, B, TcpSegmentSpec, fix_checksums, payload, udp};
use crate::samples::random::{any_packet_spec, flow, in_order, packets};

/// Length of the IPv4 and TCP headers without options, and the offset of the TCP flags.
const HEADERS: usize = 40;
const FLAGS: usize = 33;
const TIMESTAMPS: &[u8] = &[1, 1, 8, 10, 0, 0, 0, 1, 0, 0, 0, 2];

/// Coalesces `packets`, and returns the virtio-net header and the bytes of each output packet.
fn written_by(coalescer: &mut Coalescer, packets: &[Vec<u8>]) -> Vec<(VnetHeader, Vec<u8>)> {
    // Put other bytes between the packets, as in a real receive buffer.
    let mut octets = Vec::new();
    let mut positions = Vec::new();
    for packet in packets {
        octets.extend([0xee; 10]);
        positions.push(octets.len()..octets.len() + packet.len());
        octets.extend(packet);
    }
    let mut written = Vec::new();
    let mut write = |coalescer: &mut Coalescer, octets: &mut [u8]| {
        while let Some(joined) = coalescer.take(octets) {
            let whole = joined.pieces().flat_map(|piece| octets[piece].to_vec()).collect();
            assert_eq!(joined.pieces().count(), joined.packets);
            written.push((joined.header, whole));
        }
    };
    for range in positions {
        if coalescer.is_full() {
            write(coalescer, &mut octets);
        }
        coalescer.add(&octets, range);
    }
    write(coalescer, &mut octets);
    written
}

fn written(packets: &[Vec<u8>]) -> Vec<(VnetHeader, Vec<u8>)> {
    written_by(&mut Coalescer::new(true, true), packets)
}

/// Returns the number of segments in each output packet, after checking that GSO reproduces the input.
fn run_lengths(packets: &[Vec<u8>]) -> Vec<usize> {
    let runs: Vec<Vec<Vec<u8>>> = written(packets).iter().map(segments).collect();
    let (mut input, mut output) = (packets.to_vec(), runs.concat());
    input.sort();
    output.sort();
    assert!(input == output, "the packets are not the same");
    runs.iter().map(Vec::len).collect()
}

/// Builds two mergeable segments, then applies `change` to the second and fixes its checksums.
fn pair(v6: bool, change: impl Fn(&mut Vec<u8>)) -> Vec<Vec<u8>> {
    let mut packets = TcpSegmentSpec { v6, options: TIMESTAMPS, ..TcpSegmentSpec::default() }.train(2);
    change(&mut packets[1]);
    fix_checksums(&mut packets[1]);
    packets
}

#[test]
fn segments_of_one_connection_become_one_packet() {
    let packets = TcpSegmentSpec::default().train(3);
    let [(header, whole)] = &written(&packets)[..] else { panic!("expected one packet") };
    let expected = VnetHeader {
        kind: GsoType::Tcp4,
        needs_checksum: true,
        ecn: false,
        header_length: 40,
        segment: 100,
        checksum_start: 20,
        checksum_offset: 16,
    };
    assert_eq!((*header, whole.len()), (expected, 340));
    assert_eq!(whole[2..4], [0x01, 0x54]);
    let payloads: Vec<u8> = packets.iter().flat_map(|packet| packet[HEADERS..].to_vec()).collect();
    assert_eq!(whole[HEADERS..], payloads);
    assert_eq!(run_lengths(&packets), [3]);
    let six = TcpSegmentSpec { v6: true, options: TIMESTAMPS, ..TcpSegmentSpec::default() }.train(3);
    let (header, whole) = &written(&six)[0];
    assert_eq!((header.kind, header.header_length, header.checksum_start), (GsoType::Tcp6, 72, 40));
    assert_eq!(usize::from(word(whole, 4)) + 40, whole.len());
    assert_eq!(run_lengths(&six), [3]);
}

#[test]
fn datagrams_of_one_flow_become_one_packet() {
    for v6 in [false, true] {
        let packets: Vec<_> = (0..4).map(|at| udp(v6, 9, at, if at == 3 { 20 } else { 60 })).collect();
        let (header, whole) = &written(&packets)[0];
        let ip = if v6 { 40 } else { 20 };
        assert_eq!((header.kind, header.segment, header.checksum_offset), (GsoType::Udp, 60, 6));
        assert_eq!((usize::from(header.checksum_start), whole.len()), (ip, ip + 8 + 200));
        assert_eq!(run_lengths(&packets), [4]);
    }
}

#[test]
fn single_packet_is_unchanged() {
    let packet = TcpSegmentSpec::default().packet();
    assert_eq!(written(std::slice::from_ref(&packet)), [(VnetHeader::default(), packet)]);
}

#[test]
fn protocols_without_kernel_offload_are_not_coalesced() {
    let packets =
        [TcpSegmentSpec::default().train(2), vec![udp(false, 9, 1, 50), udp(false, 9, 2, 50)]].concat();
    let counts = |tcp, udp| -> Vec<usize> {
        let written = written_by(&mut Coalescer::new(tcp, udp), &packets);
        written.iter().map(|run| segments(run).len()).collect()
    };
    assert_eq!(counts(true, true), [2, 2]);
    assert_eq!(counts(true, false), [2, 1, 1]);
    assert_eq!(counts(false, true), [1, 1, 2]);
    assert_eq!(counts(false, false), [1, 1, 1, 1]);
}

#[test]
fn packets_with_differing_headers_are_not_coalesced() {
    assert_eq!(run_lengths(&pair(false, |_| ())), [2]);
    assert_eq!(run_lengths(&pair(true, |_| ())), [2]);
    let v4: [(&str, usize, u8); 17] = [
        ("ECN", 1, 0x03),
        ("DSCP", 1, 0xb8),
        ("DF", 6, 0x40),
        ("the reserved flag", 6, 0x80),
        ("TTL", 8, 1),
        ("source", 15, 1),
        ("destination", 19, 1),
        ("source port", 21, 1),
        ("destination port", 23, 1),
        ("sequence", 27, 1),
        ("acknowledgement", 31, 1),
        ("reserved bits", 32, 1),
        ("window", 35, 1),
        ("urgent pointer", 39, 1),
        ("the timestamp", 46, 1),
        ("its echo", 51, 1),
        ("the kind of an option", 40, 1),
    ];
    for (what, at, bits) in v4 {
        assert_eq!(run_lengths(&pair(false, |packet| packet[at] ^= bits)), [1, 1], "{what}");
    }
    let v6 = [
        ("ECN", 1, 0x30),
        ("flow label", 3, 1),
        ("hop limit", 7, 1),
        ("source", 23, 1),
        ("destination", 39, 1),
        ("acknowledgement", 51, 1),
    ];
    for (what, at, bits) in v6 {
        assert_eq!(run_lengths(&pair(true, |packet| packet[at] ^= bits)), [1, 1], "{what}");
    }
    for flag in [0x02, 0x04, 0x20, 0x40, 0x80] {
        assert_eq!(run_lengths(&pair(false, |packet| packet[FLAGS] ^= flag)), [1, 1], "{flag:#x}");
    }
    assert_eq!(run_lengths(&pair(false, |packet| packet[FLAGS] ^= ACK)), [1, 1]);
}

/// The reserved bits may be used by an extension that GSO does not support.
#[test]
fn segments_with_reserved_bits_are_not_coalesced() {
    let mut packets = TcpSegmentSpec::default().train(2);
    for packet in &mut packets {
        packet[32] |= 1;
        fix_checksums(packet);
    }
    assert_eq!(run_lengths(&packets), [1, 1]);
}

/// Builds one packet each for `count` other flows that hash to the same bucket as `first`.
fn colliding_flows(first: TcpSegmentSpec, count: usize) -> Vec<Vec<u8>> {
    let packet = first.packet();
    let PacketClass::Flow(layout) = classify_packet(&packet) else { panic!("expected ports") };
    let positions = bucket_start(&packet, layout);
    let others = (1..60_000).map(|port| TcpSegmentSpec { port, ..first }.packet());
    let with_address = (1..60_000u16).map(|address| {
        let mut packet = packet.clone();
        packet[14..16].copy_from_slice(&address.to_be_bytes());
        fix_checksums(&mut packet);
        packet
    });
    let is_other =
        |other: &Vec<u8>| bucket_start(other, layout) == positions && other[12..22] != packet[12..22];
    let others: Vec<_> = others.take(30_000).chain(with_address).filter(is_other).take(count).collect();
    assert_eq!(others.len(), count, "enough flows share the bucket");
    others
}

/// All flows that fit into one hash bucket are coalesced. One more flow closes the oldest run.
#[test]
fn full_hash_bucket_evicts_the_oldest_flow() {
    let first = TcpSegmentSpec::default();
    let next = TcpSegmentSpec { sequence: 1200, identification: 9, ..first };
    let others = colliding_flows(first, BUCKET_SLOTS);
    let mut packets = first.train(2);
    packets.extend_from_slice(&others[1..]);
    packets.push(next.packet());
    assert_eq!(run_lengths(&packets), [3, 1, 1, 1]);
    packets.insert(2, others[0].clone());
    assert_eq!(run_lengths(&packets), [2, 1, 1, 1, 1, 1]);
}

/// A packet that cannot join its flow's run closes that run, even if other flows share the bucket.
#[test]
fn unmergeable_packet_ends_coalescing_of_its_flow_in_a_shared_bucket() {
    let first = TcpSegmentSpec::default();
    let train = first.train(4);
    for other in colliding_flows(first, BUCKET_SLOTS - 1) {
        let late = TcpSegmentSpec { sequence: 90_000, identification: 9, ..first };
        let packets = [&other, &train[0], &train[1], &late.packet(), &train[2], &train[3]].map(Clone::clone);
        assert_eq!(run_lengths(&packets), [1, 2, 1, 2]);
    }
}

#[test]
fn psh_or_fin_segment_can_only_be_last_in_a_coalesced_packet() {
    for flags in [PSH, FIN, PSH | FIN] {
        let mut packets = TcpSegmentSpec::default().train(5);
        packets[2][FLAGS] |= flags;
        fix_checksums(&mut packets[2]);
        assert_eq!(run_lengths(&packets), [3, 2]);
        assert_eq!(written(&packets)[0].1[FLAGS], ACK | flags);
        packets.remove(0);
        packets.remove(0);
        assert_eq!(run_lengths(&packets), [1, 2]);
    }
}

#[test]
fn shorter_packet_ends_a_gso_packet_and_longer_one_starts_the_next() {
    let segment = |sequence, identification, payload| {
        let tcp = TcpSegmentSpec { sequence, identification, payload, ..TcpSegmentSpec::default() };
        tcp.packet()
    };
    let packets = [segment(0, 0, 50), segment(50, 1, 49), segment(99, 2, 50), segment(149, 3, 51)];
    assert_eq!(run_lengths(&packets), [2, 1, 1]);
    let lengths = [50, 50, 7, 50, 51];
    let datagrams: Vec<_> = (0..5).map(|at| udp(false, 9, at, lengths[usize::from(at)])).collect();
    assert_eq!(run_lengths(&datagrams), [3, 1, 1]);
}

#[test]
fn packets_without_payload_are_not_coalesced_or_reordered() {
    let mut packets = TcpSegmentSpec::default().train(3);
    let acknowledgement =
        TcpSegmentSpec { payload: 0, sequence: 1200, identification: 9, ..TcpSegmentSpec::default() };
    packets.insert(2, acknowledgement.packet());
    packets[3][4..6].copy_from_slice(&10u16.to_be_bytes());
    fix_checksums(&mut packets[3]);
    assert_eq!(run_lengths(&packets), [2, 1, 1]);
    let empty = [udp(false, 9, 1, 0), udp(false, 9, 2, 0), udp(false, 9, 3, 0)];
    assert_eq!(run_lengths(&empty), [1, 1, 1]);
}

#[test]
fn ipv4_id_must_increment_or_be_constant_with_df() {
    let with = |identifications: [u16; 3], dont_fragment: bool| {
        let mut packets = TcpSegmentSpec::default().train(3);
        for (packet, identification) in packets.iter_mut().zip(identifications) {
            packet[4..6].copy_from_slice(&identification.to_be_bytes());
            packet[6] = if dont_fragment { 0x40 } else { 0 };
            fix_checksums(packet);
        }
        let written = written(&packets);
        written.iter().map(|run| segments(run).len()).collect::<Vec<_>>()
    };
    for dont_fragment in [true, false] {
        assert_eq!(with([0xffff, 0, 1], dont_fragment), [3], "it wraps");
        assert_eq!(with([5, 7, 8], dont_fragment), [1, 2]);
        assert_eq!(with([5, 6, 6], dont_fragment), [2, 1]);
        assert_eq!(with([5, 4, 3], dont_fragment), [1, 1, 1]);
    }
    assert_eq!(with([0, 0, 0], true), [3]);
    assert_eq!(with([0, 0, 1], true), [2, 1]);
    assert_eq!(with([0, 0, 2], true), [2, 1]);
    assert_eq!(with([0, 0, 0], false), [1, 1, 1]);
}

#[test]
fn packet_with_bad_checksum_is_not_coalesced_or_repaired() {
    // Corrupt the payload, the TCP header and the IPv4 header in turn.
    for octet in [60, 36, 10] {
        for (wrong, expected) in [(0, &[1, 2][..]), (1, &[1, 1, 1]), (2, &[2, 1])] {
            let mut packets = TcpSegmentSpec::default().train(3);
            packets[wrong][octet] ^= 0x11;
            assert_eq!(run_lengths(&packets), expected, "packet {wrong}, octet {octet}");
            let mut datagrams: Vec<_> = (0..3).map(|at| udp(false, 9, at, 50)).collect();
            datagrams[wrong][if octet == 36 { 26 } else { octet }] ^= 0x11;
            assert_eq!(run_lengths(&datagrams), expected, "datagram {wrong}, octet {octet}");
        }
    }
}

/// Adjusts the word at `filler` so that the checksum at `at` becomes zero, written as `form` (0 or 0xffff).
fn make_zero(packet: &mut [u8], filler: usize, at: usize, form: u16) {
    let filled = add(u32::from(word(packet, filler)), u32::from(word(packet, at))) as u16;
    packet[filler..filler + 2].copy_from_slice(&filled.to_be_bytes());
    fix_checksums(packet);
    assert_matches!(word(packet, at), 0 | 0xffff);
    packet[at..at + 2].copy_from_slice(&form.to_be_bytes());
}

/// One's-complement zero has two encodings, and GSO writes only one of them.
#[test]
fn zero_checksum_that_gso_would_rewrite_is_not_coalesced() {
    for (form, expected) in [(0, &[2][..]), (0xffff, &[1, 1])] {
        let mut packets = TcpSegmentSpec::default().train(2);
        let end = packets[1].len();
        make_zero(&mut packets[1], end - 2, 36, form);
        assert_eq!(run_lengths(&packets), expected, "TCP {form:#x}");
        let mut packets = TcpSegmentSpec::default().train(2);
        make_zero(&mut packets[1], 4, 10, form);
        let mut before = packets[1].clone();
        let identification = word(&before, 4).wrapping_sub(1);
        before[4..6].copy_from_slice(&identification.to_be_bytes());
        before[24..28].copy_from_slice(&1000u32.to_be_bytes());
        before.splice(HEADERS.., payload(1000, 100));
        fix_checksums(&mut before);
        assert_eq!(run_lengths(&[before, packets[1].clone()]), expected, "IPv4 {form:#x}");
    }
    for (form, expected) in [(0, &[1, 1][..]), (0xffff, &[2])] {
        let mut datagrams = [udp(false, 9, 0, 50), udp(false, 9, 1, 50)];
        make_zero(&mut datagrams[1], 76, 26, form);
        assert_eq!(run_lengths(&datagrams), expected, "UDP {form:#x}");
    }
}

#[test]
fn udp_without_checksum_or_with_wrong_length_is_not_coalesced() {
    let mut datagrams: Vec<_> = (0..3).map(|at| udp(false, 9, at, 50)).collect();
    for datagram in &mut datagrams {
        datagram[26..28].fill(0);
    }
    assert_eq!(run_lengths(&datagrams), [1, 1, 1]);
    let mut datagrams: Vec<_> = (0..3).map(|at| udp(false, 9, at, 50)).collect();
    datagrams[1][25] -= 1;
    fix_checksums(&mut datagrams[1]);
    assert_eq!(run_lengths(&datagrams), [1, 1, 1]);
}

#[test]
fn fragments_and_ip_options_are_not_coalesced_or_reordered() {
    let datagram = |at| udp(false, 9, at, 50);
    let mut fragment = datagram(2);
    fragment[6] = 0x20;
    ip::set_checksum(&mut fragment[..20]);
    let mut later = datagram(2);
    later[7] = 7;
    ip::set_checksum(&mut later[..20]);
    let mut options = datagram(2);
    options.splice(20..20, [1, 1, 1, 1]);
    (options[0], options[3]) = (0x46, options[3] + 4);
    fix_checksums(&mut options);
    for between in [fragment, later, options] {
        let packets = [datagram(0), datagram(1), between.clone(), datagram(2), datagram(3)];
        assert_eq!(run_lengths(&packets), [2, 1, 2]);
        assert_eq!(written(&packets)[1].1, between);
    }
    let mut extended: Vec<_> = (0..3).map(|_| udp(true, 9, 0, 50)).collect();
    extended[1][6] = 60;
    extended[1].splice(40..40, [17, 0, 1, 4, 0, 0, 0, 0]);
    extended[1][5] += 8;
    assert_eq!(run_lengths(&extended), [1, 1, 1]);
}

#[test]
fn other_protocols_do_not_interrupt_coalescing() {
    for (v6, echo) in [(false, ip_packet(A, B, 64)), (true, ip_packet([0x20; 16], [0x21; 16], 64))] {
        let mut packets = TcpSegmentSpec { v6, ..TcpSegmentSpec::default() }.train(4);
        packets.insert(2, echo.echo_request(1, 2, &[7; 8]));
        assert_eq!(run_lengths(&packets), [4, 1]);
    }
    assert_eq!(run_lengths(&[vec![], vec![0x45], vec![0x60; 39]]), [1, 1, 1]);
}

#[test]
fn interleaved_flows_are_each_coalesced() {
    for (ports, packets) in [(0..8, 6), (4000..4064, 16)] {
        let train = |port| TcpSegmentSpec { port, ..TcpSegmentSpec::default() }.train(packets);
        let trains: Vec<_> = ports.map(train).collect();
        let mixed: Vec<_> =
            (0..packets).flat_map(|at| trains.iter().map(move |train| train[at].clone())).collect();
        assert_eq!(run_lengths(&mixed), vec![packets; trains.len()]);
    }
}

#[test]
fn coalescing_stops_at_64_packets_or_65535_octets() {
    for (v6, payload, count, expected) in [
        (false, 10, 130, &[64, 64, 2][..]),
        (false, 1400, 60, &[46, 14]),
        // 40 + 65,495 octets; one more does not fit.
        (false, 13_099, 5, &[5]),
        (false, 13_100, 5, &[4, 1]),
        (true, 13_095, 5, &[5]),
        (true, 13_096, 5, &[4, 1]),
    ] {
        let packets = TcpSegmentSpec { v6, payload, ..TcpSegmentSpec::default() }.train(count);
        assert_eq!(run_lengths(&packets), expected, "{payload} octets each");
    }
    let datagrams: Vec<_> = (0..70).map(|at| udp(true, 9, at, 10)).collect();
    assert_eq!(run_lengths(&datagrams), [64, 6]);
}

#[test]
fn full_coalescer_is_drained_and_starts_a_new_batch() {
    let packets: Vec<_> = (0..CAPACITY + 3).map(|at| udp(false, at as u16 & 1, (at / 2) as u16, 9)).collect();
    let counts = run_lengths(&packets);
    assert_eq!(counts.iter().sum::<usize>(), CAPACITY + 3);
    assert_eq!(counts[counts.len() - 2..], [2, 1]);
    let mut coalescer = Coalescer::new(true, true);
    for _ in 0..2 {
        let written = written_by(&mut coalescer, &TcpSegmentSpec::default().train(3));
        assert_eq!(written.len(), 1, "nothing of the batch before is left");
    }
}
