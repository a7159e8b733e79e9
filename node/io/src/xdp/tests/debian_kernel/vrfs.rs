//! Tests of sessions in VRFs.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_dataplane::ProtectedAddresses;
use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::vrf::{VrfEntry, VrfId, VrfLinks, VrfVlan};

use super::*;
use crate::xdp::nic_attachment::index_of;

const VLAN_MAC: [u8; 6] = [2, 0, 0, 0, 0, 7];
/// VRFs 1 and 1023, whose VLANs have these IDs too. A veth stands in for the macvlan.
const VRFS: &str = "for n in 1 1023; do
    ip link add vrf$n up type vrf table 1$n
    ip link add link core name vlan$n address 02:00:00:00:00:07 master vrf$n up type vlan id $n
    ip link add own$n master vrf$n up type veth peer name peer$n
    ip link set peer$n up
    ip addr add 198.18.0.1/24 dev vlan$n
    ip addr add fd18::1/64 dev vlan$n nodad
    for host in 198.18.0.2 198.18.0.3 fd18::2 fd18::3; do
        ip neigh replace $host lladdr 02:00:00:00:00:02 dev vlan$n nud permanent
    done
    for family in 4 6; do ip -$family route add default dev own$n vrf vrf$n; done
done";

const SITE: [&str; 2] = ["10.0.0.1", "fd00::1"];
const BEHIND_HUB: [&str; 2] = ["10.9.0.1", "fd09::1"];
const NODE: [&str; 2] = ["198.18.0.1", "fd18::1"];
const SERVER: [&str; 2] = ["198.18.0.2", "fd18::2"];
const PROTECTED: [&str; 2] = ["198.18.0.3", "fd18::3"];
/// The session ID of the hub in VRF 1. That of a site is 10 more than its VRF's ID.
const HUB: u16 = 5;

fn subscriber(id: u16, vrf: u16, last: u8, routes: &[&str]) -> SessionEntry {
    SessionEntry {
        vrf: VrfId(vrf),
        ipv6: true,
        routes: routes.iter().map(|net| net.parse().expect("a prefix")).collect(),
        ..session(4, id, [10, 0, 0, last])
    }
}

fn vrf(id: u16, relay: Option<u64>) -> TableUpdate {
    let [device, macvlan, vlan, nic] =
        [&format!("vrf{id}"), &format!("own{id}"), &format!("vlan{id}"), "core"]
            .map(|name| index_of(name).expect("exists"));
    let protected = PROTECTED.map(|host| host.parse::<IpAddr>().expect("an address").into());
    let entry = VrfEntry {
        relay,
        protected: ProtectedAddresses::new(protected, [], Vec::new()),
        links: VrfLinks { device, macvlan, vlans: [(VrfVlan { nic, mac: VLAN_MAC, id }, vlan)].into() },
        ..VrfEntry::default()
    };
    TableUpdate::Vrf(VrfId(id), Some(Arc::new(entry)))
}

fn packets(from: [&str; 2], to: [&str; 2]) -> [Vec<u8>; 2] {
    [0, 1].map(|family| {
        let [from, to] = [from, to].map(|end| end[family].parse::<IpAddr>().expect("an address"));
        ip_packet(from, to, 64).udp(1701, 1701, &[0; 200])
    })
}

/// For each family, the VLAN on which the program sends the packet. 0 is untagged.
fn upload(bed: &mut XdpFixture, session: u16, from: [&str; 2], to: [&str; 2]) -> [Option<u16>; 2] {
    packets(from, to).map(|packet| {
        let ([high, low], protocol) = (session.to_be_bytes(), if packet[0] >> 4 == 4 { 0x21 } else { 0x57 });
        let message = [&[0, 2, 0, 4, high, low, 0xff, 3, 0, protocol], &packet[..]].concat();
        let (action, sent) = bed.kernel.test_run("access", &from_lac(&tunnel(4), 0, &message));
        (action == REDIRECT).then(|| u16::from(sent[12] == 0x81) * u16::from_be_bytes([sent[14], sent[15]]))
    })
}

/// For each family, the session to which the program sends the packet.
fn download(bed: &mut XdpFixture, vlan: Option<u16>, to: [&str; 2]) -> [Option<u16>; 2] {
    let tag = Vec::from_iter(vlan.into_iter().flat_map(|id| [0x8100, id]).flat_map(u16::to_be_bytes));
    packets(SERVER, to).map(|packet| {
        let frame = [&VLAN_MAC[..], &ROUTER, &tag, &ethernet(&packet)[12..]].concat();
        let (action, sent) = bed.kernel.test_run("core", &frame);
        // The LAC's ID of a sample session differs only in its upper bits.
        (action == REDIRECT).then(|| u16::from_be_bytes([sent[46] & 0x0f, sent[47]]))
    })
}

/// One test, because the emulated machine needs seconds to load the program.
#[test]
#[ignore = "needs the vrf and 8021q modules"]
fn packets_stay_in_their_vrf() {
    build_network();
    shell(VRFS);
    let bed = &mut XdpFixture::on(&interfaces());
    let sites = [0, 1, 1023].map(|vrf| subscriber(10 + vrf, vrf, 1, &["fd00::/64"]));
    let sessions = sites.into_iter().chain([subscriber(HUB, 1, 2, &["0.0.0.0/0", "::/0"])]);
    let updates = [TableUpdate::Tunnel(tunnel(4)), vrf(1, None), vrf(1023, None)];
    updates.into_iter().chain(sessions.map(TableUpdate::Session)).for_each(|update| bed.apply(update));
    check_uploads(bed);
    check_downloads(bed);
    check_ring(bed);

    let both = |bed: &mut XdpFixture| [upload(bed, 11, SITE, SERVER), download(bed, Some(1), SITE)];
    bed.apply(vrf(1, Some(2)));
    assert_eq!(both(bed), [[None; 2], [Some(11); 2]], "relayed");
    bed.apply(TableUpdate::Vrf(VrfId(1), None));
    assert_eq!(both(bed), [[None; 2]; 2], "removed");
    bed.apply(vrf(1, None));
    assert_eq!(both(bed), [[Some(1); 2], [Some(11); 2]], "restored");
    shell("ip link set vlan1 master vrf1023");
    assert_eq!(both(bed), [[None; 2]; 2], "the VLAN moves while no daemon runs");
    shell("ip link del vrf1");
    assert_eq!(both(bed), [[None; 2]; 2], "the device is deleted while no daemon runs");
}

fn check_uploads(bed: &mut XdpFixture) {
    for (session, from, to, vlan) in [
        (10, SITE, SERVER, Some(0)),
        (11, SITE, SERVER, Some(1)),
        (1033, SITE, SERVER, Some(1023)),
        (HUB, BEHIND_HUB, SERVER, Some(1)),
        (10, SITE, PROTECTED, Some(0)),
        (11, SITE, PROTECTED, None),
        (11, SITE, NODE, None),
        (11, SITE, BEHIND_HUB, None),
        (11, BEHIND_HUB, SERVER, None),
        (HUB, SITE, SERVER, None),
        (HUB, PROTECTED, SERVER, None),
    ] {
        assert_eq!(upload(bed, session, from, to), [vlan; 2], "{session}: {from:?} to {to:?}");
    }
}

fn check_downloads(bed: &mut XdpFixture) {
    const PRIORITY: u16 = 5 << 13;
    for (vlan, to, session) in [
        (Some(1), SITE, Some(11)),
        (Some(PRIORITY | 1023), SITE, Some(1033)),
        (Some(2), SITE, None),
        (None, SITE, None),
        (Some(1), BEHIND_HUB, Some(HUB)),
        (Some(1023), BEHIND_HUB, None),
        (Some(1), NODE, None),
        (Some(1), SERVER, None),
    ] {
        assert_eq!(download(bed, vlan, to), [session; 2], "{vlan:?} to {to:?}");
    }
}

fn check_ring(bed: &mut XdpFixture) {
    let limits = RateLimits::new((0, 0), (40, 100));
    bed.apply(TableUpdate::Session(SessionEntry { limits, ..subscriber(1033, 1023, 1, &["fd00::/64"]) }));
    let rings = bed.kernel.rings.take().expect("the maps").open(1);
    let (mut ring, mut vrfs) = (rings.expect("the kernel has ring buffers").remove(0), Vec::new());
    // The first round exhausts the rate limit, and gives the ring its reader.
    for _ in 0..2 {
        download(bed, Some(1023), SITE);
        ring.read(Duration::ZERO, usize::MAX, |packet| vrfs.push(packet.vrf));
    }
    assert_eq!(vrfs, [VrfId(1023); 2]);
}
