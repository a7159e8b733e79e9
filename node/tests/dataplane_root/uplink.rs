//! Tests of upstream packet coalescing: bursts from a LAC pass through a real TUN, and leave the kernel
//! unchanged.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{Ipv6Addr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Instant;

use etherparse::{IpNumber, Ipv4Header, Ipv6Header};
use nix::poll::{PollFd, PollFlags, poll};

use super::*;

/// A host behind a second TUN device that the test reads. That device has no offload, so the kernel segments
/// coalesced packets for it.
const CORE_HOST: [u8; 4] = [10, 200, 0, 1];
const CORE_HOST_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0x200, 0, 0, 0, 0, 1);
/// A tunnel that is handled by a different shard (packet thread) than [`TUNNEL`].
const OTHER_TUNNEL: u16 = 0x0104;
/// The length of each IP packet in a burst.
const LENGTH: usize = 940;
/// Packets in a burst.
const BURST: usize = 60;

const UDP: u8 = 17;
const TCP: u8 = 6;

/// Creates the device to which the kernel routes [`CORE_HOST`].
fn open_core_device() -> OwnedFd {
    let config = TunConfig {
        name: "hf1".into(),
        address: [10, 254, 0, 1].into(),
        mtu: 1500,
        routes: vec!["10.200.0.0/16".parse().expect("a prefix")],
        routes6: Vec::new(),
        anycast: Vec::new(),
        offload: false,
    };
    let device = Tun::open(&config, 1).expect("root may make a TUN device");
    for (file, value) in [("ipv4/ip_forward", "1"), ("ipv6/conf/all/forwarding", "1")] {
        std::fs::write(format!("/proc/sys/net/{file}"), value).expect("the namespace is ours");
    }
    ip("-6 route add 2001:db8:200::/48 dev hf1");
    device.into_descriptors().remove(0)
}

/// The next packet for [`CORE_HOST`] or [`CORE_HOST_V6`].
fn next_core_packet(device: &OwnedFd) -> Vec<u8> {
    let mut buffer = [0; 2048];
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while Instant::now() < deadline {
        let mut wait = [PollFd::new(device.as_fd(), PollFlags::POLLIN)];
        poll(&mut wait, 10u8).expect("a descriptor");
        let Ok(length) = nix::unistd::read(device, &mut buffer) else {
            continue;
        };
        let packet = &buffer[..length];
        let is_v6 = packet[0] >> 4 == 6;
        if packet[16..20] == CORE_HOST || is_v6 && packet[24..40] == CORE_HOST_V6.octets() {
            return packet.to_vec();
        }
    }
    panic!("a packet is missing");
}

/// Builds the `count`th packet of a flow, `LENGTH` bytes long. `subscriber` selects the source address.
fn packet(subscriber: u8, v6: bool, protocol: u8, count: usize) -> Vec<u8> {
    let mut out = Vec::new();
    if v6 {
        let header = Ipv6Header {
            payload_length: (LENGTH - 40) as u16,
            next_header: IpNumber(protocol),
            hop_limit: 64,
            source: [0x20, 1, 0x0d, 0xb8, 0, subscriber, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1],
            destination: CORE_HOST_V6.octets(),
            ..Ipv6Header::default()
        };
        header.write(&mut out).expect("writing to a Vec");
    } else {
        let source = [10, 77, 0, subscriber];
        let mut header = Ipv4Header::new((LENGTH - 20) as u16, 64, IpNumber(protocol), source, CORE_HOST)
            .expect("it is short");
        header.identification = count as u16;
        header.write(&mut out).expect("writing to a Vec");
    }
    let start = out.len();
    out.extend([0x0f, 0xa0, 0, 53]);
    if protocol == UDP {
        out.extend(((LENGTH - start) as u16).to_be_bytes());
        out.extend([0, 0]);
    } else {
        let sequence = 1 + count * (LENGTH - start - 20);
        out.extend((sequence as u32).to_be_bytes());
        out.extend([0, 0, 0, 9, 0x50, 0x10, 2, 0, 0, 0, 0, 0]);
    }
    let rest = LENGTH - out.len();
    out.extend((0..rest).map(|at| (at * 7 + count) as u8));
    set_transport_checksum(&mut out, protocol);
    out
}

fn set_transport_checksum(packet: &mut [u8], protocol: u8) {
    let (start, addresses) = if packet[0] >> 4 == 6 { (40, 8..40) } else { (20, 12..20) };
    let at = start + if protocol == UDP { 6 } else { 16 };
    let length = (packet.len() - start) as u32;
    let words = [&packet[addresses], &[0, protocol], &packet[start..]].concat();
    let mut sum = words.chunks(2).fold(length, |sum, pair| {
        sum + (u32::from(pair[0]) << 8) + pair.get(1).map_or(0, |low| u32::from(*low))
    });
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    packet[at..at + 2].copy_from_slice(&(!(sum as u16)).to_be_bytes());
}

/// Returns the packet with its TTL or hop limit decremented, as the kernel forwards it.
fn routed(mut packet: Vec<u8>) -> Vec<u8> {
    if packet[0] >> 4 == 6 {
        packet[7] -= 1;
    } else {
        packet[8] -= 1;
        set_checksum(&mut packet);
    }
    packet
}

/// Returns a packet's flow key: IP version, protocol and source address.
fn flow(packet: &[u8]) -> Vec<u8> {
    if packet[0] >> 4 == 6 {
        [&[6, packet[6]], &packet[8..24]].concat()
    } else {
        [&[4, packet[9]], &packet[12..16]].concat()
    }
}

fn by_flow(packets: Vec<Vec<u8>>) -> BTreeMap<Vec<u8>, Vec<Vec<u8>>> {
    let mut flows: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for packet in packets {
        flows.entry(flow(&packet)).or_default().push(packet);
    }
    flows
}

/// Returns how many packets the LNS has written to the TUN. A coalesced packet is counted once.
fn written_to_tun() -> usize {
    let text = ip("-statistics link show dev hf0");
    let (_, after) = text.split_once("RX:").expect("a line of headings");
    let numbers = after.lines().nth(1).expect("a line of numbers");
    let packets = numbers.split_whitespace().nth(1).and_then(|number| number.parse().ok());
    packets.expect("a packet count follows the bytes")
}

/// An LNS with sessions in tunnels of two shards, all of one LAC.
fn lns_of_two_tunnels() -> (Lns, Lac) {
    let (lns, lac) = lns();
    lns.add_tunnel(OTHER_TUNNEL, lac.address(), lns.address());
    for (tunnel, session, subscriber) in [(TUNNEL, 2, 6), (OTHER_TUNNEL, 1, 7), (OTHER_TUNNEL, 2, 8)] {
        let mut entry = lns.session(tunnel, session, [10, 77, 0, subscriber]);
        let prefix = format!("2001:db8:{subscriber:x}::/48");
        entry.routes = vec![prefix.parse().expect("a prefix")];
        lns.update(TableUpdate::Session(entry));
    }
    assert_ne!(tunnel_id(TUNNEL).shard(SHARDS), tunnel_id(OTHER_TUNNEL).shard(SHARDS));
    (lns, lac)
}

/// Builds a burst that interleaves several flows. Returns the concatenated data messages and their IP
/// packets. One packet in `wrong_each` has a wrong checksum.
fn burst(first: usize, wrong_each: usize) -> (Vec<u8>, Vec<Vec<u8>>) {
    let flows = [
        (TUNNEL, 1, 5, false, UDP),
        (TUNNEL, 2, 6, false, TCP),
        (TUNNEL, 2, 6, true, UDP),
        (OTHER_TUNNEL, 1, 7, false, TCP),
        (OTHER_TUNNEL, 2, 8, false, UDP),
        (OTHER_TUNNEL, 2, 8, true, TCP),
    ];
    let (mut datagrams, mut packets) = (Vec::new(), Vec::new());
    for at in 0..BURST {
        let (tunnel, session, subscriber, v6, protocol) = flows[at % flows.len()];
        let mut packet = packet(subscriber, v6, protocol, first + at / flows.len());
        if at % wrong_each == wrong_each - 1 {
            packet[LENGTH - 3] ^= 0x20;
        }
        let header = [0xff, 3, 0, if v6 { 0x57 } else { 0x21 }];
        datagrams.extend(data(tunnel, session, &[&header, &packet[..]].concat()));
        packets.push(packet);
    }
    (datagrams, packets)
}

#[test]
#[ignore = "needs root: run by the test command"]
fn coalesced_upstream_packets_are_segmented_back_unchanged() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns_of_two_tunnels();
    let device = open_core_device();
    let before = written_to_tun();
    let mut sent = Vec::new();
    for number in 0..5 {
        let (datagrams, packets) = burst(number * BURST / 6, if number < 3 { usize::MAX } else { 11 });
        send_burst(&lac.socket, &datagrams, (LENGTH + 10) as u16, lns.address());
        sent.extend(packets);
    }
    let received: Vec<Vec<u8>> = sent.iter().map(|_| next_core_packet(&device)).collect();
    let expected = by_flow(sent.into_iter().map(routed).collect());
    for (flow, packets) in by_flow(received) {
        assert!(packets == expected[&flow], "flow {flow:02x?}");
    }
    lns.wait_for(|shard| shard.uplink, 300);
    // One of the two tunnels always belongs to another shard than the receiving one.
    lns.wait_for(|shard| shard.handed_over, 150);
    let written = written_to_tun() - before;
    assert!(written < 150, "{written} packets were written one by one");
}

/// The test builds the subscriber's TCP segments itself, and a kernel socket reads the coalesced data.
#[test]
#[ignore = "needs root: run by the test command"]
fn a_tcp_connection_of_a_subscriber_carries_bursts() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    let listener = TcpListener::bind((OWN, 80)).expect("the TUN has the address");
    let segment = |sequence: u32, acknowledgement: u32, flags: u8, payload: &[u8]| {
        let length = (20 + payload.len()) as u16;
        let mut packet = Vec::new();
        let header = Ipv4Header::new(length, 64, IpNumber(TCP), SUBSCRIBER, OWN.octets());
        let mut header = header.expect("it is short");
        header.dont_fragment = true;
        header.write(&mut packet).expect("writing to a Vec");
        packet.extend([0x0f, 0xa0, 0, 80]);
        packet.extend(sequence.to_be_bytes());
        packet.extend(acknowledgement.to_be_bytes());
        packet.extend([0x50, flags, 0xff, 0xff, 0, 0, 0, 0]);
        packet.extend(payload);
        set_transport_checksum(&mut packet, TCP);
        ip_data(TUNNEL, 1, &packet)
    };
    lac.send(&segment(99, 0, 0x02, &[]), lns.address());
    let answer = next_packet(&lac);
    assert_eq!(answer[33], 0x12, "SYN and ACK");
    let theirs = u32::from_be_bytes(answer[24..28].try_into().expect("four octets")) + 1;
    lac.send(&segment(100, theirs, 0x10, &[]), lns.address());
    let (mut stream, _) = listener.accept().expect("it is connected");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    let before = written_to_tun();
    let octets: Vec<u8> = (0..40_000u32).map(|at| (at * 13 / 7) as u8).collect();
    let burst: Vec<u8> = (0u32..)
        .zip(octets.chunks(1000))
        .flat_map(|(at, chunk)| segment(100 + at * 1000, theirs, 0x10, chunk))
        .collect();
    send_burst(&lac.socket, &burst, 1050, lns.address());
    let mut read = vec![0; octets.len()];
    stream.read_exact(&mut read).expect("all data arrives");
    assert!(read == octets);
    let written = written_to_tun() - before;
    assert!(written < 40, "{written} packets were written one by one");
    lns.wait_for(|shard| shard.uplink, 42);
}
