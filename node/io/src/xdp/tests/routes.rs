//! Tests of when and where the fast path forwards: its forwarding deadline (the lease), the route cache, and
//! a missing TUN interface.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_dataplane::ProtectedAddresses;
use holdfast_dataplane::ip::IpHeaderView;

use super::*;
use crate::clock;
use crate::shared_memory::SharedMapping;

#[test]
#[ignore = "needs root: run by the test command"]
fn cached_route_respects_the_mtu_and_expires() {
    let mut bed = XdpFixture::new(&[tunnel(4)], &[ipv4_session()]);
    shell("ip route replace 192.0.2.1/32 dev access mtu lock 600");
    let mut verdict = |octets| {
        let frame = ethernet(&swap_addresses(&udp(false, 4000, 7, octets)));
        bed.kernel.test_run("core", &frame).0
    };
    for _ in 0..20 {
        assert_eq!([100, 500, 700, 100].map(&mut verdict), [REDIRECT, REDIRECT, PASS, REDIRECT]);
    }
    shell("ip route replace blackhole 192.0.2.1/32");
    let is_forgotten = (0..1000).any(|_| {
        std::thread::sleep(Duration::from_millis(1));
        verdict(100) == PASS
    });
    assert!(is_forgotten);
}

/// One session, in a tunnel over IPv4 or IPv6.
fn fixture_with_family(v6: bool) -> XdpFixture {
    XdpFixture::new(&[tunnel_over(v6)], &[ipv4_session()])
}

#[test]
#[ignore = "needs root: run by the test command"]
fn route_to_a_lac_is_looked_up_as_for_a_local_socket() {
    let frame = ethernet(&swap_addresses(&udp(false, 4000, 7, 100)));
    for (v6, router) in [(false, "203.0.113.2"), (true, "2001:db8::2")] {
        for (interface, next_hop) in [("core", LAC), ("lo", ROUTER)] {
            let mut bed = fixture_with_family(v6);
            let ip = if v6 { "ip -6" } else { "ip -4" };
            shell(&format!(
                "{ip} route add default via {router} dev core table 100; {ip} rule add iif {interface} lookup 100"
            ));
            let (verdict, out) = bed.kernel.test_run("core", &frame);
            assert_eq!((verdict, &out[..6]), (REDIRECT, &next_hop[..]), "{ip}, iif {interface}");
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn packets_from_a_non_forwarding_interface_go_to_the_kernel() {
    let frame = ethernet(&swap_addresses(&udp(false, 4000, 7, 100)));
    let blocks = [
        (false, "echo 0 >/proc/sys/net/ipv4/conf/access/forwarding"),
        (true, "echo 0 >/proc/sys/net/ipv6/conf/access/forwarding"),
        (false, "ip rule add iif access prohibit"),
        (true, "ip -6 rule add iif access blackhole"),
        (false, "ip route add unreachable default table 7; ip rule add iif access lookup 7"),
    ];
    for (v6, block) in blocks {
        let mut bed = fixture_with_family(v6);
        shell(block);
        let verdicts = ["access", "core"].map(|interface| bed.kernel.test_run(interface, &frame).0);
        assert_eq!(verdicts, [PASS, REDIRECT], "{block}");
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn host_address_inside_a_subscriber_prefix_goes_to_the_kernel() {
    let mut around = session(4, 11, [10, 0, 1, 1]);
    around.ipv6 = true;
    around.routes = ["10.0.0.0/8", "2020:2020::/32"].map(|net| net.parse().expect("a network")).into();
    let mut bed = XdpFixture::new(&[tunnel(4)], &[around]);
    let packets = [false, true].map(|v6| swap_addresses(&udp(v6, 4000, 7, 100)));
    let addresses =
        packets.each_ref().map(|packet| IpHeaderView::parse(packet).expect("a packet").destination.into());
    for (ours, verdict) in [(&addresses[..], PASS), (&[], REDIRECT)] {
        let protected = ProtectedAddresses::new(ours.iter().copied(), [], Vec::new());
        bed.apply(TableUpdate::Protected(Arc::new(protected)));
        for packet in &packets {
            assert_eq!(bed.kernel.test_run("core", &ethernet(packet)).0, verdict);
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn xdp_forwarding_lease_never_outlasts_the_nodes_forwarding_deadline() {
    build_network();
    let interfaces = interfaces();
    let (until_ms, linger) = (Arc::new(AtomicU64::new(u64::MAX)), Duration::from_secs(60));
    let succession = XdpRestartState { linger, awaits_deposit: true, ..XdpRestartState::default() };
    let before = clock::since_boot();
    let fast = FastPath::start(config(&interfaces), until_ms.clone(), Arc::default(), succession);
    let fast = fast.expect("XDP starts");
    let word = SharedMapping::of(fast.maps().expect("XDP is loaded").lease, 1).expect("a map");
    let lease = || Duration::from_nanos(word[0].0[0].load(Relaxed));
    assert_eq!(lease(), Duration::ZERO);
    fast.note_deposited();
    assert!(lease() >= before + linger && lease() < clock::since_boot() + 2 * linger);
    until_ms.store(1234, Relaxed);
    fast.renew();
    assert_eq!(lease(), Duration::from_millis(1234));
    fast.suspend(true);
    assert_eq!(lease(), Duration::ZERO);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn forwarding_continues_without_the_tun_unless_a_rule_uses_iif() {
    for (rule, arrivals) in [("from 10.9.0.0/16", 1), ("iif gone", 0)] {
        build_network();
        shell(&format!("ip link add gone type veth; ip rule add {rule} table 7"));
        let (lac, isp) = (end_to_end::raw_socket("lac"), end_to_end::raw_socket("isp"));
        let interfaces = interfaces();
        let config = FastPathConfig { tun: "gone", ..config(&interfaces) };
        let fast = start_with(config, XdpRestartState::default());
        nic_detection::add_session(&fast);
        assert!(nic_detection::send_up(&lac, &isp, OWN).is_some());
        shell("ip link del gone");
        assert_eq!(nic_detection::send_up(&lac, &isp, OWN).iter().count(), arrivals, "{rule}");
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn old_program_forwards_until_the_next_process_replaces_it() {
    build_network();
    let (lac, isp) = (end_to_end::raw_socket("lac"), end_to_end::raw_socket("isp"));
    let interfaces = interfaces();
    let start = |hooks: Vec<XdpAttachment>| {
        let succession = XdpRestartState {
            linger: Duration::from_secs(600),
            is_at_work: !hooks.is_empty(),
            hooks,
            awaits_deposit: false,
        };
        let fast = start_with(config(&interfaces), succession);
        nic_detection::add_session(&fast);
        fast
    };
    let hooks = start(Vec::new()).hooks();
    let next = start(hooks);
    let forwarded = || nic_detection::send_up(&lac, &isp, OWN).map(|_| next.counted().up);
    assert_eq!(forwarded(), Some(0));
    next.take_over();
    assert_eq!(forwarded(), Some(1));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn a_short_packet_leaves_in_a_padded_frame() {
    let mut bed = fixture_with_family(false);
    // An IPsec NAT keepalive has 29 bytes.
    let packet = udp(false, 4500, 4500, 1);
    let frame = upstream(&packet);
    let (verdict, out) = bed.kernel.test_run("access", &frame);
    assert_eq!((packet.len(), verdict, out.len()), (29, REDIRECT, MIN_FRAME_LEN));
    assert_eq!(out[ETHERNET + 20..], [&packet[20..], &[0; 17]].concat());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn frame_of_a_vlan_that_the_host_lacks_goes_to_the_kernel() {
    let mut bed = fixture_with_family(false);
    let packet = udp(false, 4000, 7, 100);
    let up = upstream(&packet);
    for (interface, frame) in [("access", up), ("core", ethernet(&swap_addresses(&packet)))] {
        let verdicts = [7, 0xa007, 0xa000, 666].map(|control: u16| {
            let tagged = [&frame[..12], &[0x81, 0], &control.to_be_bytes(), &frame[12..]].concat();
            bed.kernel.test_run(interface, &tagged).0
        });
        assert_eq!(verdicts, [REDIRECT, REDIRECT, REDIRECT, PASS], "{interface}");
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn packet_to_a_subscriber_with_a_drop_route_goes_to_the_kernel() {
    let mut subscriber = ipv4_session();
    let packets = [false, true].map(|v6| swap_addresses(&udp(v6, 4000, 7, 100)));
    let address6 = std::net::Ipv6Addr::from_octets(*packets[1][24..].first_chunk().expect("an address"));
    (subscriber.ipv6, subscriber.routes) = (true, vec![ipnet::IpNet::V6(address6.into()).into()]);
    let mut bed = XdpFixture::new(&[tunnel(4)], &[subscriber]);
    let mut after = |change: &str| {
        shell(change);
        let found = crate::netlink::Netlink::open().and_then(|mut it| it.has_drop_routes()).expect("routes");
        bed.kernel.set_drop_routes(found);
        // The program reads that once per tick.
        std::thread::sleep(Duration::from_millis(20));
        (found, packets.each_ref().map(|packet| bed.kernel.test_run("core", &ethernet(packet)).0))
    };
    let as_with_bird = "ip route add 10.0.0.0/24 dev access; ip route add blackhole 10.0.0.0/24 metric 32";
    assert_eq!(after(as_with_bird), ([false; 2], [REDIRECT; 2]));
    assert_eq!(after("ip route add blackhole 10.0.0.9"), ([true, false], [REDIRECT; 2]));
    for kind in ["blackhole", "unreachable", "prohibit"] {
        let both = format!("ip route replace {kind} 10.0.0.1; ip route replace {kind} {address6}");
        assert_eq!(after(&both), ([true; 2], [PASS; 2]), "{kind}");
    }
}
