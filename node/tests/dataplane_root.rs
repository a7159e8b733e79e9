//! The packet threads with a TUN device, each test in a network namespace of its own. Needs root.

mod namespace;
mod packet_harness;
use std::assert_matches;

#[path = "dataplane_root/uplink.rs"]
mod uplink;

use std::io::Read;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use etherparse::{PacketBuilder, TcpOptionElement};
use holdfast_dataplane::{DropReason, TableUpdate};
use holdfast_io::{Tun, TunConfig, TunError};
use nix::errno::Errno;
use nix::sys::socket::sockopt::{IpRecvTos, Ipv4Tos};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, sendto, setsockopt,
};
use socket2::{Domain, Protocol, Socket, Type};

use namespace::{enter_new_namespace, ip};
use packet_harness::*;

const SHARDS: usize = 4;
const SUBSCRIBER: [u8; 4] = [10, 77, 0, 5];
const TUNNEL: u16 = 0x0103;

fn config() -> TunConfig {
    TunConfig {
        name: "hf0".into(),
        address: OWN,
        mtu: 1500,
        routes: vec!["10.77.0.0/16".parse().expect("a prefix"), "10.99.0.1/32".parse().expect("a prefix")],
        routes6: Vec::new(),
        anycast: Vec::new(),
        offload: true,
    }
}

/// An LNS with a TUN and one session, whose LAC is on loopback.
fn lns() -> (Lns, Lac) {
    let tun = Tun::open(&config(), SHARDS).expect("root may make a TUN device");
    let lns = Lns::start("127.0.0.1:1701", SHARDS, Some(tun));
    let lac = Lac::new("127.0.0.1:0");
    lns.add_tunnel(TUNNEL, lac.address(), lns.address());
    lns.add_session(TUNNEL, 1, SUBSCRIBER);
    (lns, lac)
}

/// Opens a socket that acts as a host in the core. Its packets for subscribers are routed to the TUN.
fn core_host() -> UdpSocket {
    let socket = UdpSocket::bind((OWN, 0)).expect("the TUN has the address");
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    socket
}

/// Returns the IPv4 packet in the LAC's next datagram, and asserts that it belongs to the test's session.
fn next_packet(lac: &Lac) -> Vec<u8> {
    let (datagram, _) = lac.receive();
    assert_eq!(datagram[..10], [0, 2, 0x01, 0x03, 0, 1, 0xff, 3, 0, 0x21]);
    datagram[10..].to_vec()
}

#[test]
#[ignore = "needs root: run by the test command"]
fn tun_device_is_configured_and_removed_on_shutdown() {
    let _guard = enter_new_namespace();
    let (lns, _lac) = lns();
    let link = ip("-details link show dev hf0");
    for part in ["mtu 1500", ",UP", "tun type tun", "multi_queue", "persist off"] {
        assert!(link.contains(part), "{part}: {link}");
    }
    assert!(ip("address show dev hf0").contains("inet 10.255.0.1/32"));
    let routes = ip("route show dev hf0");
    assert!(routes.contains("10.77.0.0/16") && routes.contains("10.99.0.1"), "{routes}");
    let busy = Tun::open(&config(), SHARDS).expect_err("the name is taken");
    assert_matches!(&busy, TunError::Busy { name } if name == "hf0", "{busy}");
    lns.dataplane.shutdown();
    drop(lns);
    assert!(!ip("link show").contains("hf0"));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn existing_tun_device_is_reported_as_busy() {
    let _guard = enter_new_namespace();
    ip("tuntap add dev hf0 mode tun");
    let busy = Tun::open(&config(), SHARDS).expect_err("the device already exists");
    assert_matches!(&busy, TunError::Busy { name } if name == "hf0", "{busy}");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn duplicate_route_is_named_in_the_error() {
    let _guard = enter_new_namespace();
    let mut config = config();
    config.routes.push(config.routes[0]);
    let error = Tun::open(&config, 1).expect_err("twice the same route");
    assert_matches!(&error, TunError::Route { route, .. } if *route == config.routes[0].into(), "{error}");
    assert!(!ip("link show").contains("hf0"), "nothing is left behind");
}

/// Opens the device on a thread that has dropped its capabilities.
#[test]
#[ignore = "needs root: run by the test command"]
fn missing_cap_net_admin_gives_a_permission_error() {
    let _guard = enter_new_namespace();
    // Capabilities are per thread. The thread stays root, because without udev only root may open the device.
    let opened = std::thread::spawn(|| {
        caps::clear(None, caps::CapSet::Effective).expect("dropping capabilities");
        Tun::open(&config(), 1)
    });
    let error = opened.join().expect("no panic").expect_err("not permitted");
    assert_matches!(error, TunError::NotPermitted { .. }, "{error}");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn a_subscriber_pings_the_node_and_talks_to_the_core() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    lac.send(&ip_data(TUNNEL, 1, &ping(SUBSCRIBER, OWN, 3, 56, 0)), lns.address());
    let reply = next_packet(&lac);
    assert_eq!((&reply[12..16], &reply[16..20], reply[20]), (&OWN.octets()[..], &SUBSCRIBER[..], 0));

    let host = core_host();
    let port = host.local_addr().expect("it is bound").port();
    let mut packet = Vec::new();
    PacketBuilder::ipv4(SUBSCRIBER, OWN.octets(), 64)
        .udp(4000, port)
        .write(&mut packet, b"up")
        .expect("writing to a Vec");
    lac.send(&ip_data(TUNNEL, 1, &packet), lns.address());
    let mut buffer = [0; 16];
    let (length, from) = host.recv_from(&mut buffer).expect("it comes through the TUN");
    assert_eq!((&buffer[..length], from), (&b"up"[..], SocketAddr::from((SUBSCRIBER, 4000))));
    host.send_to(b"down", from).expect("there is a route");
    let down = next_packet(&lac);
    assert_eq!((&down[16..20], &down[28..]), (&SUBSCRIBER[..], &b"down"[..]));
    let totals = lns.wait_for(|shard| shard.uplink, 2);
    assert_eq!(totals[tunnel_id(TUNNEL).shard(SHARDS)].uplink, 2);
    lns.wait_for(|shard| shard.downlink, 2);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn downstream_packets_of_one_session_may_use_every_shard() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    let hosts: Vec<UdpSocket> = (0..32).map(|_| core_host()).collect();
    for host in &hosts {
        host.send_to(b"x", SocketAddr::from((SUBSCRIBER, 9))).expect("there is a route");
    }
    hosts.iter().for_each(|_| drop(next_packet(&lac)));
    let totals = lns.wait("32 packets", |totals| sum(totals, |shard| shard.downlink) == 32);
    assert!(totals.iter().filter(|shard| shard.downlink > 0).count() > 1, "{totals:?}");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn tun_queue_depends_only_on_the_subscriber() {
    let _alone = enter_new_namespace();
    let config =
        TunConfig { routes6: vec!["2001:db8::/32".parse().expect("a prefix")], offload: false, ..config() };
    let tun = Tun::open(&config, 8).expect("root may make a TUN device");
    let delegated = ("2001:db8:8000::/40".parse().expect("a prefix"), 56);
    tun.spread_by_subscriber(&[delegated]).expect("root may load a program");
    ip("addr add fd00::1/128 dev lo nodad");
    let queues = tun.into_descriptors();
    let queue_of = |address: String| {
        let host = UdpSocket::bind("[::]:0").expect("a socket");
        host.send_to(b"download", (address, 9)).expect("there is a route");
        let (mut packet, started) = ([0; 1500], std::time::Instant::now());
        let mut turns = (0..8).cycle().take_while(|_| started.elapsed() < WAIT_TIMEOUT);
        let found = turns.find(|queue| {
            nix::unistd::read(&queues[*queue], &mut packet)
                .is_ok_and(|end| packet[..end].ends_with(b"download"))
        });
        found.expect("a queue has the packet")
    };
    // S is the subscriber and F is the flow.
    for pattern in ["::ffff:10.77.0.S", "2001:db8:1:S::F", "2001:db8:8000:SF0::F"] {
        let mut subscribers = [0; 8];
        for subscriber in 1..=8 {
            let address = pattern.replace('S', &subscriber.to_string());
            let used = ["1", "2", "3", "4"].map(|flow| queue_of(address.replace('F', flow)));
            assert_eq!(used, [used[0]; 4], "{address}");
            subscribers[used[0]] += 1;
        }
        assert!(subscribers.iter().all(|count| *count <= 2), "{pattern}: {subscribers:?}");
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn downstream_dscp_is_copied_to_the_outer_header() {
    let _guard = enter_new_namespace();
    let (_lns, lac) = lns();
    setsockopt(&lac.socket, IpRecvTos, &true).expect("an option");
    let host = core_host();
    setsockopt(&host, Ipv4Tos, &0xb8).expect("an option");
    host.send_to(b"voice", SocketAddr::from((SUBSCRIBER, 9))).expect("there is a route");
    let (datagram, outer) = lac.receive_with_tos();
    assert_eq!((datagram[11], outer), (0xb8, 0xb8));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn s_101_oversized_downstream_packets_are_fragmented_or_rejected() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    let mut packet = Vec::new();
    PacketBuilder::ipv4([192, 0, 2, 9], SUBSCRIBER, 64)
        .udp(5, 9)
        .write(&mut packet, &[7; 1472])
        .expect("writing to a Vec");
    packet[6] = 0; // clear DF, which the builder sets
    send_raw(&packet, SUBSCRIBER);
    let fragments = [next_packet(&lac), next_packet(&lac)];
    assert_eq!(fragments.each_ref().map(Vec::len), [1396, 124]);
    assert_eq!(fragments.each_ref().map(|fragment| fragment[6..8].to_vec()), [vec![0x20, 0], vec![0, 172]]);

    // A UDP socket sets DF until the kernel has learnt the path MTU.
    let host = core_host();
    host.send_to(&[7; 1472], SocketAddr::from((SUBSCRIBER, 9))).expect("the path MTU is not known yet");
    lns.wait_for_drops(DropReason::TooBig, 1);
    let learned = (0..500).any(|_| {
        std::thread::sleep(Duration::from_millis(2));
        ip("route get 10.77.0.5").contains("mtu 1400")
    });
    assert!(learned, "the kernel accepts the ICMP message");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn the_mss_is_clamped_towards_the_subscriber() {
    let _guard = enter_new_namespace();
    let (_lns, lac) = lns();
    let mut syn = Vec::new();
    PacketBuilder::ipv4([192, 0, 2, 9], SUBSCRIBER, 64)
        .tcp(80, 4000, 1, 65_000)
        .syn()
        .options(&[TcpOptionElement::MaximumSegmentSize(1460)])
        .expect("it fits")
        .write(&mut syn, &[])
        .expect("writing to a Vec");
    send_raw(&syn, SUBSCRIBER);
    assert_eq!(next_packet(&lac)[40..44], [2, 4, 0x05, 0x50]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn s_99_s_100_spoofed_and_looping_packets_never_reach_the_kernel() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    let packet = |source: [u8; 4], to: [u8; 4], port: u16| {
        let mut packet = Vec::new();
        PacketBuilder::ipv4(source, to, 64).udp(1, port).write(&mut packet, &[1]).expect("writing to a Vec");
        ip_data(TUNNEL, 1, &packet)
    };
    lac.send(&packet([10, 77, 0, 6], OWN.octets(), 9), lns.address());
    lac.send(&packet(SUBSCRIBER, [127, 0, 0, 1], 1701), lns.address());
    lns.wait_for_drops(DropReason::SourceAddress, 1);
    lns.wait_for_drops(DropReason::Recursion, 1);
    assert_eq!(lns.dataplane.totals().iter().map(|shard| shard.uplink).sum::<u64>(), 0);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn packets_to_addresses_without_a_session_are_counted() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    let host = core_host();
    host.send_to(b"x", SocketAddr::from(([10, 77, 0, 6], 9))).expect("there is a route");
    lns.wait("no route", |totals| dropped(totals, DropReason::NoRoute) >= 1);
    lns.update(TableUpdate::RemoveSession(tunnel_id(TUNNEL), session_id(1)));
    host.send_to(b"x", SocketAddr::from((SUBSCRIBER, 9))).expect("there is a route");
    lns.wait("no route", |totals| dropped(totals, DropReason::NoRoute) >= 2);
    lac.socket.set_read_timeout(Some(Duration::from_millis(50))).expect("a timeout");
    assert!(lac.socket.recv(&mut [0; 64]).is_err());
}

/// The error's source is the node's own address, which the kernel must accept from the TUN device.
#[test]
#[ignore = "needs root: run by the test command"]
fn packet_to_an_unassigned_address_gets_icmp_host_unreachable() {
    let _guard = enter_new_namespace();
    let (lns, _lac) = lns();
    lns.dataplane.set_knows_until(Duration::MAX);
    let errors = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4)).expect("running as root");
    errors.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    let unassigned = SocketAddr::from(([10, 77, 0, 6], 80));
    let refused =
        TcpStream::connect_timeout(&unassigned, WAIT_TIMEOUT).expect_err("the address is unassigned");
    assert_eq!(refused.raw_os_error(), Some(libc::EHOSTUNREACH));
    let mut error = [0; 100];
    let length = (&errors).read(&mut error).expect("an ICMP error arrives");
    let fields = error[..length].get(12..16).zip(error[..length].get(20..22));
    assert_eq!(fields, Some((&OWN.octets()[..], &[3, 1][..])));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn control_messages_still_arrive_after_the_tun_device_is_deleted() {
    let _guard = enter_new_namespace();
    let (mut lns, lac) = lns();
    ip("link delete hf0");
    lac.send(&ip_data(TUNNEL, 1, &ping(SUBSCRIBER, OWN, 3, 56, 0)), lns.address());
    lns.wait_for_drops(DropReason::TunRefused, 1);
    lac.send(&zlb(TUNNEL), lns.address());
    let message = lns.next(tunnel_id(TUNNEL).shard(SHARDS));
    assert_matches!(message, holdfast_io::InboundMessage::Control { tunnel: TUNNEL, .. });
}

/// Outer packets are never fragmented, because several nodes share one source address. The sender gets an
/// ICMP error with the current MTU.
#[test]
#[ignore = "needs root: run by the test command"]
fn packet_over_the_outer_mtu_gets_an_icmp_error_and_is_not_fragmented() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    ip("link set lo mtu 1300");
    let host = core_host();
    host.send_to(&[7; 1372], SocketAddr::from((SUBSCRIBER, 9))).expect("the TUN carries it");
    lns.wait_for_drops(DropReason::TooBig, 1);
    let totals =
        lns.wait("the sender gets an ICMP error", |totals| totals.iter().any(|shard| shard.icmp_errors == 1));
    assert_eq!(dropped(&totals, DropReason::OuterTooBig), 0);
    host.send_to(&[7; 1000], SocketAddr::from((SUBSCRIBER, 9))).expect("the TUN carries it");
    assert_eq!(next_packet(&lac).len(), 1028);
}

/// The kernel reassembles outer fragments, and does not deliver incomplete datagrams.
#[test]
#[ignore = "needs root: run by the test command"]
fn s_102_kernel_reassembles_outer_fragments() {
    let _guard = enter_new_namespace();
    let (lns, lac) = lns();
    let datagram = ip_data(TUNNEL, 1, &ping(SUBSCRIBER, OWN, 3, 56, 0));
    let mut whole = Vec::new();
    PacketBuilder::ipv4([127, 0, 0, 1], [127, 0, 0, 1], 64)
        .udp(lac.address().port(), 1701)
        .write(&mut whole, &datagram)
        .expect("writing to a Vec");
    let fragment = |identification: u8, range: std::ops::Range<usize>, more: bool| {
        let mut out = [&whole[..20], &whole[20..][range.clone()]].concat();
        let length = out.len() as u16;
        out[2..4].copy_from_slice(&length.to_be_bytes());
        out[4..6].copy_from_slice(&[0, identification]);
        let word = (range.start / 8) as u16 | if more { 0x2000 } else { 0 };
        out[6..8].copy_from_slice(&word.to_be_bytes());
        set_checksum(&mut out);
        out
    };
    let end = whole.len() - 20;
    send_raw(&fragment(1, 0..48, true), [127, 0, 0, 1]);
    send_raw(&fragment(2, 48..end, false), [127, 0, 0, 1]);
    send_raw(&fragment(3, 0..48, true), [127, 0, 0, 1]);
    send_raw(&fragment(3, 48..end, false), [127, 0, 0, 1]);
    assert_eq!(next_packet(&lac)[20], 0, "the Echo-Reply to the fully reassembled request");
    lns.wait_for(|shard| shard.received, 1);
}

/// Sends a whole IPv4 packet.
fn send_raw(packet: &[u8], to: [u8; 4]) {
    let flags = SockFlag::SOCK_CLOEXEC;
    let socket = nix::sys::socket::socket(AddressFamily::Inet, SockType::Raw, flags, SockProtocol::Raw)
        .expect("root may have a raw socket");
    let [a, b, c, d] = to;
    let sent = sendto(socket.as_raw_fd(), packet, &SockaddrIn::new(a, b, c, d, 0), MsgFlags::empty());
    assert_eq!(sent, Ok::<usize, Errno>(packet.len()));
}
