//! Tests of downstream segmentation offload: GSO packets from the kernel and batched sends must reach the LAC
//! exactly as single packets would. Each test has its own network namespace. Needs root.

mod namespace;
mod packet_harness;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use etherparse::{NetSlice, PacketBuilder, SlicedPacket, TcpOptionElement, TransportSlice};
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::{DropReason, SharedSessionState, TableUpdate};
use holdfast_io::{Tun, TunConfig};

use namespace::{enter_new_namespace, ip};
use packet_harness::*;

const TUNNEL: u16 = 0x0103;
const SUBSCRIBER: [u8; 4] = [10, 77, 0, 5];
const OWN6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 1);
const SUBSCRIBER6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, 5);

/// An LNS with one shard, a TUN with or without offload and one session, whose LAC is on loopback.
fn lns(offload: bool) -> (Lns, Lac) {
    let config = TunConfig {
        name: "hf0".into(),
        address: OWN,
        mtu: 1500,
        routes: vec!["10.77.0.0/16".parse().expect("a prefix")],
        routes6: Vec::new(),
        anycast: Vec::new(),
        offload,
    };
    let tun = Tun::open(&config, 1).expect("root may make a TUN device");
    ip(&format!("address add {OWN6}/128 dev hf0 nodad"));
    // The kernel accepts packets for a new address only after a short delay.
    let takes = || ip("-6 route show table local").contains(&format!("local {OWN6} "));
    while !takes() {
        std::thread::sleep(Duration::from_millis(1));
    }
    ip("route add 2001:db8:2::/64 dev hf0");
    let lns = Lns::start("127.0.0.1:1701", 1, Some(tun));
    let lac = Lac::new("127.0.0.1:0");
    lns.add_tunnel(TUNNEL, lac.address(), lns.address());
    let mut session = lns.session(TUNNEL, 1, SUBSCRIBER);
    session.routes = vec!["2001:db8:2::/64".parse().expect("a prefix")];
    lns.update(TableUpdate::Session(session));
    (lns, lac)
}

/// Opens a socket that acts as a host in the core. The kernel segments its bursts if the TUN has no offload.
fn core_host(ipv6: bool) -> UdpSocket {
    let own: SocketAddr = if ipv6 { (OWN6, 0).into() } else { (OWN, 0).into() };
    UdpSocket::bind(own).expect("the TUN has the address")
}

/// Returns how many packets the kernel has sent to the TUN. A GSO packet is counted once.
fn tun_tx_packets() -> usize {
    let link = ip("-stats link show dev hf0");
    let after = link.lines().skip_while(|line| !line.contains("TX:")).nth(1);
    let fields: Vec<&str> = after.expect("a line of numbers").split_whitespace().collect();
    fields[1].parse().expect("packets")
}

fn test_payload(length: usize) -> Vec<u8> {
    (0..length).map(|n| (n * 31 + n / 251) as u8).collect()
}

/// A received packet whose lengths and checksums have been verified.
struct ReceivedPacket {
    identification: u16,
    sequence: u32,
    acknowledgement: u32,
    flags: TcpFlags,
    source_port: u16,
    payload: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TcpFlags {
    syn: bool,
    fin: bool,
}

/// Parses the packet in a data message of `tunnel` and `session`. Returns `None` if it is neither TCP nor
/// UDP, because the kernel also sends unsolicited packets.
fn parse_packet(datagram: &[u8], tunnel: u16, session: u16) -> Option<ReceivedPacket> {
    let (protocol, packet) = (&datagram[8..10], &datagram[10..]);
    assert_eq!(datagram[..8], data(tunnel, session, &[0xff, 3])[..]);
    let sliced = SlicedPacket::from_ip(packet).expect("well formed");
    let mut identification = 0;
    let length = match sliced.net.as_ref().expect("an IP packet") {
        NetSlice::Ipv4(ip) => {
            let header = ip.header().to_header();
            assert_eq!(protocol, [0, 0x21]);
            assert_eq!(header.header_checksum, header.calc_header_checksum());
            identification = header.identification;
            usize::from(header.total_len)
        }
        NetSlice::Ipv6(ip) => {
            assert_eq!(protocol, [0, 0x57]);
            40 + usize::from(ip.header().payload_length())
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(length, packet.len());
    let net = sliced.net.as_ref().expect("an IP header");
    let mut found = ReceivedPacket {
        identification,
        sequence: 0,
        acknowledgement: 0,
        flags: TcpFlags::default(),
        source_port: 0,
        payload: Vec::new(),
    };
    let complete = match (sliced.transport.as_ref()?, net) {
        (TransportSlice::Udp(udp), NetSlice::Ipv4(ip)) => {
            let header = ip.header().to_header();
            found.payload = udp.payload().to_vec();
            (udp.checksum(), udp.to_header().calc_checksum_ipv4(&header, udp.payload()))
        }
        (TransportSlice::Udp(udp), NetSlice::Ipv6(ip)) => {
            let header = ip.header().to_header();
            found.payload = udp.payload().to_vec();
            (udp.checksum(), udp.to_header().calc_checksum_ipv6(&header, udp.payload()))
        }
        (TransportSlice::Tcp(tcp), net) => {
            found.payload = tcp.payload().to_vec();
            (found.sequence, found.acknowledgement) = (tcp.sequence_number(), tcp.acknowledgment_number());
            found.source_port = tcp.source_port();
            found.flags = TcpFlags { syn: tcp.syn(), fin: tcp.fin() };
            let header = tcp.to_header();
            let complete = match net {
                NetSlice::Ipv4(ip) => header.calc_checksum_ipv4(&ip.header().to_header(), tcp.payload()),
                NetSlice::Ipv6(ip) => header.calc_checksum_ipv6(&ip.header().to_header(), tcp.payload()),
                other => panic!("{other:?}"),
            };
            (tcp.checksum(), complete)
        }
        _ => return None,
    };
    assert_eq!(complete, (complete.0, Ok(complete.0)), "the checksum");
    Some(found)
}

/// The next TCP or UDP packet for the first session.
fn next(lac: &Lac) -> ReceivedPacket {
    loop {
        let (datagram, _) = lac.receive();
        if let Some(found) = parse_packet(&datagram, TUNNEL, 1) {
            return found;
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn udp_gso_burst_arrives_as_separate_datagrams() {
    for (offload, ipv6) in [(true, false), (true, true), (false, false), (false, true)] {
        let _guard = enter_new_namespace();
        let (lns, lac) = lns(offload);
        let host = core_host(ipv6);
        let to: SocketAddr = if ipv6 { (SUBSCRIBER6, 9).into() } else { (SUBSCRIBER, 9).into() };
        let before = tun_tx_packets();
        let mut datagrams = 0;
        for (length, size) in [(10_300, 1000), (1, 1), (63, 1), (40_000, 1352), (1200, 1200), (2001, 1000)] {
            let payload = test_payload(length);
            send_burst(&host, &payload, size, to);
            let mut identification = None;
            for expected in payload.chunks(size.into()) {
                let found = next(&lac);
                assert_eq!(found.payload, expected, "{offload} {ipv6} {length} {size}");
                let expected = identification.map(|last: u16| last.wrapping_add(1));
                assert!(ipv6 || expected.is_none_or(|expected| expected == found.identification));
                identification = Some(found.identification);
                datagrams += 1;
            }
        }
        let reads = tun_tx_packets() - before;
        assert!((reads < datagrams / 4) == offload, "{reads} packets on the TUN, offload {offload}");
        lns.wait("all were sent", |totals| {
            totals[0].downlink >= datagrams as u64 && totals[0].sent >= datagrams as u64
        });
    }
}

/// The subscriber's end of a TCP connection.
struct SubscriberTcpEndpoint<'a> {
    lns: &'a Lns,
    lac: &'a Lac,
    ipv6: bool,
    host_port: u16,
    expected: u32,
}

impl SubscriberTcpEndpoint<'_> {
    fn send(&self, syn: bool) {
        let sequence = if syn { 999 } else { 1000 };
        let mut packet = Vec::new();
        let header = if self.ipv6 {
            PacketBuilder::ipv6(SUBSCRIBER6.octets(), OWN6.octets(), 64)
        } else {
            PacketBuilder::ipv4(SUBSCRIBER, OWN.octets(), 64)
        };
        let mut segment = header.tcp(80, self.host_port, sequence, 65_535).ack(self.expected);
        if syn {
            segment = segment.syn().options(&[TcpOptionElement::MaximumSegmentSize(1300)]).expect("it fits");
        }
        segment.write(&mut packet, &[]).expect("writing to a Vec");
        let protocol = if self.ipv6 { 0x57 } else { 0x21 };
        let frame = [&[0xff, 3, 0, protocol], &packet[..]].concat();
        self.lac.send(&data(TUNNEL, 1, &frame), self.lns.address());
    }

    /// Receives and acknowledges segments until the FIN. Returns the data and the number of segments.
    fn receive(&mut self) -> (Vec<u8>, usize) {
        let (mut received, mut segments) = (Vec::new(), 0);
        loop {
            let found = next(self.lac);
            if found.flags.syn {
                self.host_port = found.source_port;
                self.expected = found.sequence.wrapping_add(1);
                self.send(true);
                continue;
            }
            if found.sequence == self.expected {
                segments += usize::from(!found.payload.is_empty());
                self.expected = self.expected.wrapping_add(found.payload.len() as u32);
                received.extend_from_slice(&found.payload);
                if found.flags.fin {
                    self.expected = self.expected.wrapping_add(1);
                    self.send(false);
                    return (received, segments);
                }
            }
            if !found.payload.is_empty() {
                assert_eq!(found.acknowledgement, 1000);
                self.send(false);
            }
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn tcp_stream_arrives_intact_with_and_without_offload() {
    for (offload, ipv6) in [(true, false), (true, true), (false, false), (false, true)] {
        let _guard = enter_new_namespace();
        let (lns, lac) = lns(offload);
        let before = tun_tx_packets();
        let payload = test_payload(1 << 20);
        // Open the socket on this thread, so that it is in the test's namespace.
        let to: SocketAddr = if ipv6 { (SUBSCRIBER6, 80).into() } else { (SUBSCRIBER, 80).into() };
        let socket = socket2::Socket::new(socket2::Domain::for_address(to), socket2::Type::STREAM, None);
        let socket = socket.expect("a socket");
        let sent = payload.clone();
        let host = std::thread::spawn(move || {
            socket.connect(&to.into()).expect("the peer answers");
            let mut stream = TcpStream::from(socket);
            stream.write_all(&sent).expect("the peer reads the data");
            stream.shutdown(std::net::Shutdown::Write).expect("it is open");
            let _ = stream.set_read_timeout(Some(Duration::from_millis(100)));
            let _ = stream.read(&mut [0; 16]);
        });
        let mut peer = SubscriberTcpEndpoint { lns: &lns, lac: &lac, ipv6, host_port: 0, expected: 0 };
        let (received, segments) = peer.receive();
        assert!(received == payload, "{offload} {ipv6}: the payload differs");
        let reads = tun_tx_packets() - before;
        assert!(
            (reads < segments / 2) == offload,
            "{reads} packets on the TUN for {segments} segments, offload {offload}"
        );
        host.join().expect("the host thread succeeds");
    }
}

/// The bursts to send, each as session index, datagram count and datagram size.
const MIX: [(usize, usize, u16); 12] = [
    (0, 1, 64),
    (1, 1, 64),
    (0, 5, 576),
    (2, 9, 1372),
    (1, 1, 576),
    (0, 1, 64),
    (0, 1, 64),
    (3, 30, 64),
    (2, 1, 1000),
    (4, 2, 1372),
    (3, 1, 64),
    (0, 1, 1372),
];

#[test]
#[ignore = "needs root: run by the test command"]
fn mixed_bursts_reach_several_lacs_in_order() {
    for offload in [true, false] {
        let _guard = enter_new_namespace();
        let (lns, first) = lns(offload);
        let lacs = [first, Lac::new("127.0.0.1:0"), Lac::new("127.0.0.1:0")];
        // The LAC index, tunnel ID and session ID of each session. The first LAC has two tunnels, and the
        // last tunnel has two sessions.
        let sessions = [(0, TUNNEL, 1), (1, 0x0204, 1), (0, 0x0305, 7), (2, 0x0406, 1), (2, 0x0406, 2)];
        for (lac, tunnel) in [(1, 0x0204), (0, 0x0305), (2, 0x0406)] {
            lns.add_tunnel(tunnel, lacs[lac].address(), lns.address());
        }
        let address = |index: usize| [10, 77, 1, index as u8];
        for (index, (_, tunnel, session)) in sessions.iter().enumerate() {
            lns.add_session(*tunnel, *session, address(index));
        }
        let host = core_host(false);
        for round in 0..8 {
            let mut expected: [Vec<(usize, Vec<u8>)>; 3] = Default::default();
            for (session, count, size) in MIX {
                let mut payload = test_payload(count * usize::from(size));
                payload[0] = round;
                let pieces = payload.chunks(size.into()).map(|piece| (session, piece.to_vec()));
                expected[sessions[session].0].extend(pieces);
                send_burst(&host, &payload, size, (address(session), 9).into());
            }
            for (lac, expected) in lacs.iter().zip(expected) {
                for (session, payload) in expected {
                    let (datagram, from) = lac.receive();
                    let (_, tunnel, id) = sessions[session];
                    let found = parse_packet(&datagram, tunnel, id).expect("UDP");
                    assert!(found.payload == payload, "{} octets", found.payload.len());
                    assert_eq!(from, lns.address());
                }
            }
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn bursts_are_sequenced_fragmented_or_dropped_per_packet() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns(true);
    std::fs::write("/proc/sys/net/ipv4/ip_no_pmtu_disc", "1").expect("running as root");
    let host = core_host(false);
    let mut sequenced = lns.session(TUNNEL, 2, [10, 77, 0, 6]);
    sequenced.sequencing = true;
    sequenced.shared = Arc::new(SharedSessionState::new(1, SendSequence::new(7, 1000)));
    lns.update(TableUpdate::Session(sequenced));
    let mut small = lns.session(TUNNEL, 3, [10, 77, 0, 7]);
    small.mtu = 1000;
    small.routes = vec!["2001:db8:2::7/128".parse().expect("a prefix")];
    lns.update(TableUpdate::Session(small));
    let mut closed = lns.session(TUNNEL, 4, [10, 77, 0, 8]);
    closed.open = false;
    lns.update(TableUpdate::Session(closed));

    let payload = test_payload(5100);
    send_burst(&host, &payload, 1000, ([10, 77, 0, 6], 9).into());
    for (number, expected) in payload.chunks(1000).enumerate() {
        let (datagram, _) = lac.receive();
        let header = [8, 2, 1, 3, 0, 2, 0, 7 + number as u8, 0, 0, 0xff, 3, 0, 0x21];
        assert_eq!(datagram[..14], header);
        assert_eq!(&datagram[42..], expected);
    }

    // Without DF: each datagram in two fragments.
    send_burst(&host, &payload, 1200, ([10, 77, 0, 7], 9).into());
    for expected in payload.chunks(1200) {
        let mut found = Vec::new();
        while found.len() < expected.len() + 8 {
            let (datagram, _) = lac.receive();
            assert!(datagram.len() <= 1010);
            found.extend_from_slice(&datagram[30..]);
        }
        assert_eq!(&found[8..], expected);
    }

    send_burst(&host, &payload, 1000, ([10, 77, 0, 8], 9).into());
    lns.wait_for_drops(DropReason::NotOpen, 6);
    send_burst(&host, &payload, 1000, ([10, 77, 0, 9], 9).into());
    lns.wait("no route", |totals| dropped(totals, DropReason::NoRoute) >= 6);

    let small = SocketAddr::from(([0x2001, 0xdb8, 2, 0, 0, 0, 0, 7], 9));
    send_burst(&core_host(true), &payload, 1200, small);
    // The last one fits.
    lns.wait_for_drops(DropReason::TooBig, 4);
    assert_eq!(lac.receive().0[58..], payload[4800..]);
}

/// Only inner packets are fragmented, also in bursts. When the path MTU to a LAC shrinks, this applies from
/// the first packet on, and other LACs are unaffected.
#[test]
#[ignore = "needs root: run by the test command"]
fn inner_packets_are_fragmented_when_the_path_mtu_shrinks() {
    for offload in [true, false] {
        let _guard = enter_new_namespace();
        std::fs::write("/proc/sys/net/ipv4/ip_no_pmtu_disc", "1").expect("running as root");
        let (lns, lac) = lns(offload);
        let other = Lac::new("127.0.0.1:0");
        lns.add_tunnel(0x0204, other.address(), lns.address());
        lns.add_session(0x0204, 1, [10, 77, 0, 6]);
        ip("link set lo mtu 1400");
        let host = core_host(false);
        for _ in 0..20 {
            let payload = test_payload(5 * 1372 + 100);
            send_burst(&host, &payload, 1372, (SUBSCRIBER, 9).into());
            send_burst(&host, &test_payload(5000), 1000, ([10, 77, 0, 6], 9).into());
            let mut expected: Vec<_> = payload.chunks(1372).map(<[u8]>::to_vec).collect();
            expected.sort_unstable();
            assert!(reassembled(&lac, payload.len()) == expected, "offload {offload}");
            for _ in 0..5 {
                assert_eq!(other.receive().0.len(), 1038);
            }
        }
        lns.wait_for_drops(DropReason::OuterTooBig, 0);
    }
}

/// Receives and reassembles UDP datagrams with `octets` payload bytes in total, and returns the payloads
/// sorted. Asserts that no outer packet exceeds the path MTU.
fn reassembled(lac: &Lac, octets: usize) -> Vec<Vec<u8>> {
    let mut pieces: BTreeMap<u16, Vec<(u16, Vec<u8>)>> = BTreeMap::new();
    let mut left = octets;
    while left > 0 {
        let (datagram, _) = lac.receive();
        assert!(datagram.len() + 28 <= 1400, "the outer packet is too large: {} bytes", datagram.len() + 28);
        let (header, payload) = datagram[10..].split_at(20);
        let word = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
        let offset = word(6) & 0x1fff;
        let payload = if offset == 0 { &payload[8..] } else { payload };
        left -= payload.len();
        let pieces = pieces.entry(word(4)).or_default();
        pieces.push((offset, payload.to_vec()));
    }
    let whole = |mut pieces: Vec<(u16, Vec<u8>)>| {
        pieces.sort_unstable();
        pieces.into_iter().flat_map(|(_, octets)| octets).collect()
    };
    let mut all: Vec<Vec<u8>> = pieces.into_values().map(whole).collect();
    all.sort_unstable();
    all
}

/// The first oversized packet gets a Packet Too Big with the usable MTU.
#[test]
#[ignore = "needs root: run by the test command"]
fn ipv6_sender_gets_packet_too_big_with_the_tunnels_mtu() {
    for (mtu, numbered, fits) in [(1400, false, 1362), (1400, true, 1358), (1420, false, 1382)] {
        let _guard = enter_new_namespace();
        let (lns, lac) = lns(true);
        let mut session = lns.session(TUNNEL, 1, SUBSCRIBER);
        session.routes = vec!["2001:db8:2::/64".parse().expect("a prefix")];
        session.sequencing = numbered;
        session.shared = Arc::new(SharedSessionState::new(1, SendSequence::new(7, 1000)));
        lns.update(TableUpdate::Session(session));
        ip(&format!("link set lo mtu {mtu}"));
        let host = core_host(true);
        let to = SocketAddr::from((SUBSCRIBER6, 9));
        host.send_to(&test_payload(1352), to).expect("sending to the TUN");
        lns.wait_for_drops(DropReason::TooBig, 1);
        let route = || ip(&format!("-6 route get {SUBSCRIBER6} from {OWN6}"));
        let learned = (0..200).any(|_| {
            std::thread::sleep(Duration::from_millis(5));
            route().contains(&format!("mtu {fits}"))
        });
        assert!(learned, "{mtu}, numbered {numbered}: {}{:?}", route(), lns.dataplane.totals());
        host.send_to(&test_payload(fits - 48), to).expect("sending to the TUN");
        let head = if numbered { 14 } else { 10 };
        assert_eq!(next_of(&lac, 0x57).len(), head + fits);
    }
}

/// Returns the next large datagram with this PPP protocol, which skips the kernel's unsolicited packets.
fn next_of(lac: &Lac, protocol: u8) -> Vec<u8> {
    let is_match = |datagram: &Vec<u8>| datagram.len() > 500 && datagram[6..14].contains(&protocol);
    let mut all = std::iter::repeat_with(|| lac.receive().0);
    all.find(is_match).expect("the datagram arrives")
}
