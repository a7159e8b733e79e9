//! Compares the fast path with the slow path on random packets, with and without the optional header fields that a LAC
//! may send.

use std::cell::RefCell;

use etherparse::{SlicedPacket, TransportSlice};
use holdfast_dataplane::downlink::{self, DownlinkAction, HEADROOM};
use holdfast_dataplane::ip::{self, IpHeaderView};
use holdfast_dataplane::uplink::{self, UplinkAction};
use holdfast_dataplane::{checksum, ecn};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::*;
use crate::samples::packets::{ACK, TcpSegmentSpec};
use crate::samples::random::{self, any_packet_spec};

const SYN: u8 = 2;
/// A VLAN tag, which is inserted before the EtherType.
const TAG: [u8; 4] = [0x81, 0, 0x20, 7];

/// The header variants that a LAC may use, and an optional corruption of the UDP payload.
#[derive(Clone, Debug, Default)]
struct DatagramVariant {
    tos: u8,
    is_tagged: bool,
    with_length: bool,
    flags: u8,
    all_stations: bool,
    short_protocol: bool,
    corruption: Option<(usize, u8)>,
}

fn datagram() -> impl Strategy<Value = DatagramVariant> {
    let rare = prop::bool::weighted(0.3);
    let flags = prop::sample::select(vec![0, 0, 0, 0, 0, 0, 0, 0, 0x01, 0x08, 0x02]);
    let corruption = prop::option::weighted(0.2, (0..90_usize, 1_u8..));
    let front = (0_u8..4, rare);
    (front, rare, flags, prop::bool::weighted(0.8), rare, corruption).prop_map(
        |((tos, is_tagged), with_length, flags, all_stations, short_protocol, corruption)| DatagramVariant {
            tos: 0x48 | tos,
            is_tagged,
            with_length,
            flags,
            all_stations,
            short_protocol,
            corruption,
        },
    )
}

impl DatagramVariant {
    fn payload(&self, packet: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        if self.all_stations {
            frame.extend([0xff, 3]);
        }
        let protocol = if packet[0] >> 4 == 4 { 0x21 } else { 0x57 };
        if !self.short_protocol {
            frame.push(0);
        }
        frame.push(protocol);
        frame.extend(packet);
        let mut message = vec![self.flags | if self.with_length { 0x40 } else { 0 }, 2];
        if self.flags == 0x02 {
            frame.splice(..0, [0, 0]);
        }
        if self.with_length {
            message.extend((8 + frame.len() as u16).to_be_bytes());
        }
        message.extend([0, 4, 0, 11]);
        message.extend(frame);
        if let Some((at, by)) = self.corruption
            && let Some(octet) = message.get_mut(at)
        {
            *octet ^= by;
        }
        message
    }

    /// Adds a VLAN tag if this variant has one.
    fn tagged(&self, mut frame: Vec<u8>) -> Vec<u8> {
        if self.is_tagged {
            frame.splice(12..12, TAG);
        }
        frame
    }
}

/// Generates TCP SYN segments, which are subject to MSS clamping.
fn syn_segment() -> impl Strategy<Value = Vec<u8>> {
    let options: Vec<&'static [u8]> = vec![
        &[],
        &[2, 4, 5, 0xb4],
        &[2, 4, 5, 0xb4, 4, 2, 1, 1],
        &[2, 4, 2, 0],
        &[1, 1, 2, 4, 5, 0xb4, 0, 0],
    ];
    let flags = prop::sample::select(vec![SYN, SYN | ACK]);
    let inputs = (any::<bool>(), flags, prop::sample::select(options));
    inputs.prop_map(|(v6, flags, options)| {
        let segment = TcpSegmentSpec { v6, flags, options, payload: 0, ..TcpSegmentSpec::default() };
        segment.packet()
    })
}

/// Decrements the TTL or hop limit, as the kernel does when it forwards a packet.
pub(super) fn decrement_ttl(packet: &mut [u8]) {
    if packet[0] >> 4 == 4 {
        packet[8] -= 1;
        let header = usize::from(packet[0] & 15) * 4;
        ip::set_checksum(&mut packet[..header]);
    } else {
        packet[7] -= 1;
    }
}

impl XdpFixture {
    /// Compares both paths for an upstream packet. Returns whether the fast path forwarded it.
    fn compare_upstream(
        &mut self,
        entry: &TunnelEntry,
        datagram: &DatagramVariant,
        packet: &[u8],
    ) -> Result<bool, TestCaseError> {
        let mut octets = datagram.payload(packet);
        let frame = datagram.tagged(from_lac(entry, datagram.tos, &octets));
        let (verdict, out) = self.kernel.test_run("access", &frame);
        if verdict == PASS {
            prop_assert_eq!(out, frame);
            return Ok(false);
        }
        prop_assert_eq!(verdict, REDIRECT);
        let action = uplink::classify(&mut self.table, &POLICY, entry.peer, &mut octets, 1);
        let UplinkAction::Packet { packet, .. } = action else {
            return Err(TestCaseError::fail(format!("the slow path returned {action:?}")));
        };
        let packet = &mut octets[packet];
        prop_assert!(ecn::propagate(packet, datagram.tos), "the slow path drops this ECN-marked packet");
        decrement_ttl(packet);
        let mut padded = packet.to_vec();
        padded.resize(packet.len().max(MIN_FRAME_LEN - ETHERNET), 0);
        prop_assert_eq!(&out[ETHERNET..], padded);
        let is_for_lac = packet[0] >> 4 == 4 && packet[16..20] == [192, 0, 2, 1];
        prop_assert_eq!(&out[..6], if is_for_lac { LAC } else { ROUTER });
        Ok(true)
    }

    /// Compares both paths for a downstream packet. Returns whether the fast path forwarded it.
    fn compare_downstream(
        &mut self,
        entry: &TunnelEntry,
        datagram: &DatagramVariant,
        packet: &[u8],
    ) -> Result<bool, TestCaseError> {
        let mut frame = ethernet(packet);
        // Short frames are padded, and a wrong length in the IP header can make the padding part of the packet.
        frame.resize(frame.len().max(MIN_FRAME_LEN), 0);
        let mut inner = frame[ETHERNET..].to_vec();
        let frame = datagram.tagged(frame);
        let (verdict, out) = self.kernel.test_run("core", &frame);
        if verdict == PASS {
            prop_assert_eq!(out, frame);
            return Ok(false);
        }
        prop_assert_eq!(verdict, REDIRECT);
        decrement_ttl(&mut inner);
        let routed = downlink::route(&self.table, &inner);
        let (index, view) = routed.map_err(|reason| TestCaseError::fail(format!("{reason:?}")))?;
        let session = self.table.session(index);
        let mut buffer = [&[0; HEADROOM][..], &inner].concat();
        let action = downlink::choose_action(session, &POLICY, &mut buffer[HEADROOM..], view);
        prop_assert!(matches!(action, DownlinkAction::Send(_)), "{:?}", action);
        let length = view.length;
        let written = downlink::encapsulate(&self.table, session, &POLICY, &mut buffer, HEADROOM, length);
        let start = written.expect("the session is unsequenced").start;
        check_outer(&out, entry, view.dscp_bits, has_valid_checksum(&inner, &view))?;
        let sliced = SlicedPacket::from_ethernet(&out).expect("well formed");
        let Some(TransportSlice::Udp(udp)) = sliced.transport else {
            return Err(TestCaseError::fail("no UDP"));
        };
        prop_assert_eq!(udp.payload(), &buffer[start..HEADROOM + length]);
        Ok(true)
    }
}

/// Returns whether the TCP or UDP checksum is valid.
fn has_valid_checksum(packet: &[u8], view: &IpHeaderView) -> bool {
    let segment = &packet[view.header..view.length];
    checksum::add(pseudo_header(packet, view), checksum::sum(segment)) == 0xffff
}

fn pseudo_header(packet: &[u8], view: &IpHeaderView) -> u32 {
    let addresses = if view.source.is_ipv4() { 12..20 } else { 8..40 };
    checksum::pseudo_header(&packet[addresses], view.protocol, view.length - view.header)
}

/// Checks that the outer IP and UDP headers are those that the kernel would write for a socket. The outer UDP
/// checksum over IPv6 is derived from the inner checksum, so it is checked only if that one is valid
/// (`is_whole`).
fn check_outer(
    frame: &[u8],
    entry: &TunnelEntry,
    dscp_bits: u8,
    is_whole: bool,
) -> Result<(), TestCaseError> {
    let packet = &frame[ETHERNET..];
    let outer = IpHeaderView::parse(packet).expect("well formed");
    prop_assert_eq!(outer.length, packet.len());
    let local = entry.local.expect("an address");
    prop_assert_eq!((outer.source, outer.destination), (local.ip(), entry.peer.ip()));
    let udp = &packet[outer.header..];
    let ports = [local.port(), entry.peer.port()].map(u16::to_be_bytes).concat();
    prop_assert_eq!(&udp[..4], ports);
    prop_assert_eq!(usize::from(u16::from_be_bytes([udp[4], udp[5]])), udp.len());
    prop_assert_eq!(outer.dscp_bits, dscp_bits);
    if outer.source.is_ipv4() {
        prop_assert!(!outer.dont_fragment);
        let mut header = packet[..outer.header].to_vec();
        ip::set_checksum(&mut header);
        prop_assert_eq!(&header, &packet[..outer.header], "the checksum");
    } else if is_whole {
        let pseudo = checksum::pseudo_header(&packet[8..40], ip::UDP, udp.len());
        prop_assert_eq!(checksum::add(pseudo, checksum::sum(udp)), 0xffff, "the checksum");
    }
    Ok(())
}

/// Compares both paths on random, mostly ordinary packets in both directions.
fn compare(entry: &TunnelEntry, mut owner: SessionEntry) {
    owner.ipv6 = true;
    owner.routes.push("2020:2020::/32".parse().expect("a prefix"));
    let mut bed = XdpFixture::new(std::slice::from_ref(entry), &[owner]);
    let mut taken = [[0_u32; 2]; 2];
    let mut runner = TestRunner::new(Config::with_cases(300));
    let bed_and_taken = RefCell::new((&mut bed, &mut taken));
    let cases = (prop::collection::vec(any_packet_spec(), 1..12), syn_segment(), datagram(), 0_u8..4);
    let outcome = runner.run(&cases, |(steps, opening, datagram, tos)| {
        let (bed, taken) = &mut *bed_and_taken.borrow_mut();
        let packets = random::packets(&steps).into_iter().chain([opening]);
        for mut packet in packets {
            if packet[0] >> 4 == 4 {
                packet[1] = tos << 5 | tos;
                ip::set_checksum(&mut packet[..20]);
            }
            let up = bed.compare_upstream(entry, &datagram, &packet)?;
            let down = bed.compare_downstream(entry, &datagram, &swap_addresses(&packet))?;
            taken[0][usize::from(up)] += 1;
            taken[1][usize::from(down)] += 1;
        }
        Ok(())
    });
    outcome.unwrap_or_else(|error| panic!("{error}"));
    let [up, down] = taken;
    assert!(up[1] > up[0] / 2 && down[1] > down[0], "{taken:?} {:?}", bed.kernel.outcome_counts());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn both_paths_produce_the_same_bytes() {
    compare(&tunnel(4), ipv4_session());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn both_paths_agree_for_a_routed_subscriber_network() {
    let mut owner = session(4, 11, [10, 0, 1, 1]);
    owner.routes = vec!["10.0.0.0/28".parse().expect("a prefix")];
    compare(&tunnel(4), owner);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn ds_lite_of_a_single_address_takes_the_fast_path() {
    let (entry, mut owner) = (tunnel(4), ipv4_session());
    (owner.ipv6, owner.routes) = (true, vec!["2001:db8:77::a/128".parse().expect("a prefix")]);
    let mut bed = XdpFixture::new(std::slice::from_ref(&entry), &[owner]);
    let plain = DatagramVariant::default();
    for (source, is_own) in [(0xa, true), (0xb, false)] {
        let address = |last| std::net::Ipv6Addr::new(0x2001, 0xdb8, 0x77, 0, 0, 0, 0, last).octets();
        let aftr = std::net::Ipv6Addr::new(0x2001, 0xdb8, 0x99, 0, 0, 0, 0, 1).octets();
        let packet = [&[0x60, 0, 0, 0, 0, 20, 4, 64][..], &address(source), &aftr, &[0x45; 20]].concat();
        let up = bed.compare_upstream(&entry, &plain, &packet).expect("both paths agree");
        let down =
            bed.compare_downstream(&entry, &plain, &swap_addresses(&packet)).expect("both paths agree");
        assert_eq!([up, down], [is_own; 2], "{:?}", bed.kernel.outcome_counts());
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn both_paths_agree_for_a_tunnel_over_ipv6() {
    compare(&tunnel_over(true), ipv4_session());
}

/// Returns the packet with a partial checksum, as it arrives on a virtual interface whose peer offloads
/// checksums.
fn with_partial_checksum(packet: &[u8]) -> Vec<u8> {
    let view = IpHeaderView::parse(packet).expect("well formed");
    let at = view.header + if view.protocol == ip::UDP { 6 } else { 16 };
    let mut packet = packet.to_vec();
    let pseudo = pseudo_header(&packet, &view) as u16;
    packet[at..at + 2].copy_from_slice(&pseudo.to_be_bytes());
    packet
}

#[test]
#[ignore = "needs root: run by the test command"]
fn offloaded_partial_checksum_is_completed() {
    let mut bed = XdpFixture::new(&[tunnel(4)], &[dual_stack_session()]);
    let mut inside = |packet: &[u8]| {
        let mut frame = ethernet(packet);
        frame.resize(frame.len().max(MIN_FRAME_LEN), 0xaa);
        let (verdict, out) = bed.kernel.test_run("core", &frame);
        assert_eq!(verdict, REDIRECT);
        out[out.len() - packet.len()..].to_vec()
    };
    for (v6, payload) in (0..40).chain(1300..1308).flat_map(|payload| [(false, payload), (true, payload)]) {
        let segment = TcpSegmentSpec { v6, payload, ..TcpSegmentSpec::default() };
        let clamped = TcpSegmentSpec { flags: SYN, options: &[2, 4, 5, 0xb4], ..segment };
        for packet in [udp(v6, 4000, 7, payload), segment.packet(), clamped.packet()] {
            let whole = swap_addresses(&packet);
            assert_eq!(inside(&with_partial_checksum(&whole)), inside(&whole));
        }
    }
    // A checksum that is simply wrong stays wrong, so that the receiver detects it.
    let mut broken = swap_addresses(&udp(false, 4000, 7, 100));
    broken[100] ^= 1;
    assert_eq!(inside(&broken)[20..], broken[20..]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn any_bit_error_in_the_outer_ip_header_takes_the_slow_path() {
    let mut bed = XdpFixture::new(&[tunnel(4)], &[ipv4_session()]);
    let whole = upstream(&udp(false, 4000, 7, 72));
    assert_eq!(bed.kernel.test_run("access", &whole).0, REDIRECT);
    for bit in 0..20 * 8 {
        let mut frame = whole.clone();
        frame[14 + bit / 8] ^= 1 << (bit % 8);
        assert_eq!(bed.kernel.test_run("access", &frame).0, PASS, "bit {bit}");
    }
}
