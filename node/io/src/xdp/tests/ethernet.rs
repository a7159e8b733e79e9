//! Tests of Ethernet pseudowires and their trunks (the local Ethernet interfaces) on the fast path.

use std::time::Duration;

use holdfast_dataplane::checksum;
use holdfast_dataplane::ethernet::{
    EthernetPseudowire, EthernetPseudowireEntry, MacTable, StaticPseudowireKey, TrunkAttachment, Vlan,
};
use holdfast_protocol::SessionIds;
use holdfast_protocol::v3::{Format, Transport};

use super::v3::{from_peer, message_to};
use super::*;
use crate::netlink::{Netlink, guard_ports};
use crate::samples::entries::{PEER_ID, format, pseudowire, session_id, tunnel_id};
use crate::xdp::UsableTrunk;
use crate::xdp::transmit_queues::ALL_CPUS;
use crate::xdp::trunks::TrunkBpfMaps;

const OWN_ID: u32 = 0x0004_000b;
const STATIC_ID: u32 = 77;
const HOSTS: [u8; 12] = [2, 0, 0, 0, 1, 1, 2, 0, 0, 0, 1, 2];
const SHOW_TAGS: &str = "ethtool -K trunk rxvlan off rx-vlan-stag-hw-parse off";

fn ids() -> SessionIds {
    (tunnel_id(4), session_id(11))
}

fn add_trunk() -> [String; 3] {
    shell(
        "ip link add trunk address 02:00:00:00:00:09 type veth peer name lan; ip link set trunk up; ip link set lan up",
    );
    enable_gro("lan");
    ["access", "core", "trunk"].map(str::to_owned)
}

fn usable(is_whole: bool) -> Vec<UsableTrunk> {
    let interface = nix::net::if_::if_nametoindex("trunk").expect("the interface exists");
    vec![UsableTrunk { interface, is_whole }]
}

/// Builds a fixture with a trunk. The returned trunk maps must live as long as the fixture.
fn trunk_fixture(is_whole: bool) -> (XdpFixture, TrunkBpfMaps) {
    build_network();
    let interfaces = add_trunk();
    shell(SHOW_TAGS);
    let mut bed = XdpFixture::on(&interfaces);
    let mut trunks = TrunkBpfMaps::take(&mut bed.kernel, &interfaces).expect("maps");
    let links = Netlink::open().and_then(|mut netlink| netlink.links()).expect("netlink");
    trunks.usable = usable(is_whole);
    let trunk = links.iter().find(|link| link.name == "trunk").expect("the interface exists");
    trunks.open(trunk, &links, ALL_CPUS).expect("VLAN tags are not stripped");
    (bed, trunks)
}

fn circuit(vlan: u16, carries_tag: bool, fixed: Option<StaticPseudowireKey>) -> EthernetPseudowireEntry {
    EthernetPseudowireEntry {
        attachment: TrunkAttachment { trunk: "trunk".into(), vlan: Vlan::new(vlan) },
        carries_tag,
        broadcast_rate: 1_000,
        link_control: false,
        fixed,
        previous_cookie: None,
        stations: Arc::new(MacTable::new(8)),
    }
}

fn attach(
    bed: &mut XdpFixture,
    entry: &mut TunnelEntry,
    (transport, format): (Transport, Format),
    circuit: impl FnOnce(&TunnelEntry) -> EthernetPseudowireEntry,
) {
    let mut owner = SessionEntry { address: None, ..ipv4_session() };
    pseudowire(entry, &mut owner, transport, format, format);
    bed.apply(TableUpdate::RemoveTunnel(entry.tunnel));
    bed.apply(TableUpdate::Tunnel(entry.clone()));
    bed.apply(TableUpdate::Circuit(ids(), Box::new(circuit(entry))));
    bed.apply(TableUpdate::Session(owner));
    bed.apply(TableUpdate::Attach(ids(), true));
}

/// Builds a frame with `tags` before the EtherType.
fn frame(tags: &[u8], payload: usize) -> Vec<u8> {
    let payload: Vec<u8> = (0..payload).map(|at| at as u8).collect();
    [&HOSTS[..], tags, &[0x88, 0xb5], &payload].concat()
}

#[test]
#[ignore = "needs root: run by the test command"]
fn fast_path_sends_the_same_ethernet_frames_as_the_slow_path() {
    const OURS: [u8; 4] = [0x81, 0, 0xa0, 7];
    const THEIRS: [u8; 4] = [0x81, 0, 0x63, 0xe7];
    for (vlan, carries_tag) in [(0, false), (7, false), (7, true)] {
        let (mut bed, _trunks) = trunk_fixture(vlan == 0);
        let cases = [false, true].map(|is_ipv6| [(is_ipv6, Transport::Udp), (is_ipv6, Transport::Ip)]);
        for (is_ipv6, transport) in cases.concat() {
            for (format, payload) in
                [(Format::default(), 20), (format(8, 0xa5, true), 1_001), (format(4, 1, false), 46)]
            {
                let (mut entry, settings) = (tunnel_over(is_ipv6), circuit(vlan, carries_tag, None));
                attach(&mut bed, &mut entry, (transport, format), |_| settings.clone());
                let (sent, mut expected) = (frame(&THEIRS, payload), [0; 2_000]);
                let length = EthernetPseudowire::new(settings)
                    .to_trunk(Duration::ZERO, &sent, &mut expected)
                    .expect("valid");
                let message = format.message(transport, OWN_ID, None, &sent);
                let (verdict, out) = bed.kernel.test_run("access", &from_peer(&entry, &message));
                assert_eq!((verdict, &out[..]), (REDIRECT, &expected[..length]), "{vlan} {entry:?}");

                let on_trunk = frame(&[OURS, THEIRS].concat(), payload);
                let (verdict, out) = bed.kernel.test_run("trunk", &on_trunk);
                assert_eq!(verdict, REDIRECT, "{vlan} {entry:?}");
                let carried = if vlan == 0 || carries_tag { &on_trunk } else { &sent };
                assert_eq!(message_to(&entry, &out), format.message(transport, PEER_ID, None, carried));
            }
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn v_48_static_pseudowires_are_found_by_their_peer() {
    let (mut bed, _trunks) = trunk_fixture(false);
    let format = format(8, 0xc0, false);
    for (is_ipv6, transport, is_keyed) in [
        (false, Transport::Udp, false),
        (false, Transport::Ip, false),
        (true, Transport::Udp, false),
        (true, Transport::Ip, true),
    ] {
        let mut entry = tunnel_over(is_ipv6);
        let key = |entry: &TunnelEntry| match is_keyed {
            true => StaticPseudowireKey::Keyed(entry.peer.ip(), entry.local.expect("an address").ip()),
            false => StaticPseudowireKey::Id(entry.peer, STATIC_ID),
        };
        attach(&mut bed, &mut entry, (transport, format), |entry| circuit(7, false, Some(key(entry))));
        let verdict = |bed: &mut XdpFixture, id, format: Format| {
            let message = format.message(transport, id, None, &frame(&[], 46));
            bed.kernel.test_run("access", &from_peer(&entry, &message)).0
        };
        assert_eq!(verdict(&mut bed, STATIC_ID, format), REDIRECT);
        assert_eq!(verdict(&mut bed, STATIC_ID + 1, format), if is_keyed { REDIRECT } else { PASS });
        assert_eq!(verdict(&mut bed, 0, format), PASS);
        assert_eq!(verdict(&mut bed, STATIC_ID, self::format(8, 0xc1, false)), PASS);
        bed.apply(TableUpdate::Attach(ids(), false));
        assert_eq!(verdict(&mut bed, STATIC_ID, format), PASS);
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn other_frames_take_the_slow_path_unchanged() {
    const TAG: [u8; 4] = [0x81, 0, 0, 7];
    let ((mut bed, mut trunks), mut entry) = (trunk_fixture(false), tunnel(4));
    attach(&mut bed, &mut entry, (Transport::Udp, Format::default()), |_| circuit(7, true, None));
    let from_peer =
        |frame: &[u8]| from_peer(&entry, &Format::default().message(Transport::Udp, OWN_ID, None, frame));
    let with = |at: usize, bytes: &[u8]| {
        let mut frame = frame(&TAG, 46);
        frame[at..][..bytes.len()].copy_from_slice(bytes);
        frame
    };
    let mut expect_slow =
        |interface, frame: Vec<u8>| assert_eq!(bed.kernel.test_run(interface, &frame), (PASS, frame));
    // Multicast destination, multicast source, zero source, an 802.1ad tag, no tag, and an oversized frame.
    for frame in [
        with(0, &[1]),
        with(6, &[1]),
        with(6, &[0; 6]),
        with(12, &[0x88, 0xa8]),
        frame(&[], 46),
        frame(&TAG, 1_501),
    ] {
        expect_slow("access", from_peer(&frame));
        expect_slow("trunk", frame);
    }
    expect_slow("trunk", with(15, &[8]));
    expect_slow("trunk", with(15, &[0]));
    // A customer poses as the peer.
    expect_slow("trunk", from_peer(&frame(&TAG, 46)));
    // The trunk has no transmit queue for this CPU.
    let links = Netlink::open().and_then(|mut netlink| netlink.links()).expect("netlink");
    let trunk = links.iter().find(|link| link.name == "trunk").expect("the trunk exists");
    trunks.open(trunk, &links, 0).expect("the trunk shows tags");
    expect_slow("access", from_peer(&frame(&TAG, 46)));
    trunks.open(trunk, &links, ALL_CPUS).expect("the trunk shows tags");
    trunks.close(usable(false)[0].interface);
    expect_slow("trunk", frame(&TAG, 46));
    expect_slow("access", from_peer(&frame(&TAG, 46)));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn partial_checksum_from_the_trunk_is_completed() {
    let ((mut bed, _trunks), mut entry) = (trunk_fixture(true), tunnel(4));
    attach(&mut bed, &mut entry, (Transport::Udp, Format::default()), |_| circuit(0, false, None));
    for (is_ipv6, kind, addresses, header) in [(false, [8, 0], 12..20, 20), (true, [0x86, 0xdd], 8..40, 40)] {
        let whole = udp(is_ipv6, 4000, 7, 51);
        let mut unfinished = whole.clone();
        let pseudo = checksum::pseudo_header(&whole[addresses], 17, whole.len() - header);
        unfinished[header + 6..][..2].copy_from_slice(&(checksum::add(0, pseudo) as u16).to_be_bytes());
        let (_, out) =
            bed.kernel.test_run("trunk", &[&HOSTS[..], &[0x81, 0, 0, 9], &kind, &unfinished].concat());
        assert!(out.ends_with(&whole) && whole != unfinished);
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn ethernet_fast_path_needs_a_standalone_node_and_vlan_offload_disabled() {
    let _far = nic_detection::build(&["lac", "isp"]);
    let interfaces = add_trunk();
    let expected = ConfiguredAddresses { trunks: vec!["trunk".to_owned()], ..ConfiguredAddresses::default() };
    let start = |is_standalone| {
        let config = FastPathConfig { expected: &expected, is_standalone, ..config(&interfaces) };
        start_with(config, XdpRestartState::default())
    };
    let status = |fast: &FastPath| {
        fast.reconfigure(expected.clone());
        fast.standing().to_string()
    };
    let fast = start(true);
    assert!(status(&fast).contains("trunk: the trunk has a fault"), "{}", status(&fast));
    fast.note_trunks(usable(false));
    assert!(status(&fast).ends_with(SHOW_TAGS), "{}", status(&fast));
    shell(SHOW_TAGS);
    assert_eq!(status(&fast), "active on access, core, trunk");
    for hook in fast.hooks() {
        hook.release();
    }
    drop(fast);
    let member = start(false);
    member.note_trunks(usable(false));
    assert!(status(&member).contains("only on a node without a cluster"), "{}", status(&member));
    assert_eq!(member.standing().nics, ["access", "core"]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn daemons_own_nftables_rules_do_not_disable_the_fast_path() {
    build_network();
    guard_ports("tun0", &["isp"]).expect("nftables");
    crate::netlink::suppress_port_unreachable("tun0", &[1701]).expect("nftables");
    assert_eq!(crate::xdp::bypass_checks::find("tun0").expect("netlink"), None);
    assert!(crate::xdp::bypass_checks::find("other").expect("netlink").is_some());
}
