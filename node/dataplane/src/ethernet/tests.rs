use std::net::SocketAddr;
use std::time::Duration;

use holdfast_protocol::v3::{Format, Transport};

use super::frame::{ReceivedFrame, Tag, announcement};
use super::*;
use crate::offload::vnet::{GsoType, VnetHeader};
use crate::samples::entries::{SHARDS, format, peer, pseudowire, session, session_id, tunnel, tunnel_id};
use crate::uplink::{self, ShardSettings, UplinkAction};
use crate::{DropReason, ForwardingTable, TableUpdate, checksum};

const NOW: Duration = Duration::from_secs(1_000);
const HOST: Mac = [2, 0, 0, 0, 0, 1];
const UNICAST: Mac = [2, 0, 0, 0, 0, 2];
const POLICY: ShardSettings =
    ShardSettings { shard: 0, shards: SHARDS, own_address: std::net::Ipv4Addr::UNSPECIFIED, has_tun: true };

fn entry(vlan: u16, carries_tag: bool) -> EthernetPseudowireEntry {
    EthernetPseudowireEntry {
        attachment: TrunkAttachment { trunk: "trunk".into(), vlan: Vlan::new(vlan) },
        carries_tag,
        broadcast_rate: 3,
        link_control: false,
        fixed: None,
        previous_cookie: None,
        stations: Arc::new(MacTable::new(8)),
    }
}

/// Builds a frame with `tags` before the EtherType.
fn frame(to: Mac, tags: &[u8]) -> Vec<u8> {
    [&to[..], &HOST, tags, &[0x88, 0xb5], &[7; 46]].concat()
}

fn on_trunk(circuit: &mut EthernetPseudowire, frame: &[u8]) -> Result<Vec<u8>, DropReason> {
    let mut out = [0xee; 100];
    circuit.to_trunk(NOW, frame, &mut out).map(|length| out[..length].to_vec())
}

/// Adds session 10 of a tunnel, with a cookie of eight bytes `c0`.
fn add(
    table: &mut ForwardingTable,
    id: u16,
    (transport, open): (Transport, bool),
    circuit: EthernetPseudowireEntry,
) {
    let (mut carrier, mut owner) = (tunnel(id), session(id, 10, [10, 0, 0, id as u8]));
    pseudowire(&mut carrier, &mut owner, transport, format(8, 0xc0, false), Format::default());
    owner.open = open;
    table.apply(TableUpdate::Tunnel(carrier));
    table.apply(TableUpdate::Circuit((tunnel_id(id), session_id(10)), Box::new(circuit)));
    table.apply(TableUpdate::Session(owner));
}

/// Classifies a data message of a static pseudowire. Returns its tunnel or the drop reason, or `None` if no
/// static pseudowire matches.
fn classify_static_message(
    table: &mut ForwardingTable,
    from: SocketAddr,
    to: &str,
    id: u32,
    cookie: u8,
) -> Option<Result<u16, DropReason>> {
    let mut message =
        format(8, cookie, false).message(crate::header::transport(&from), id, None, &frame(UNICAST, &[]));
    let ends = (from, to.parse().expect("valid address"));
    Some(match uplink::classify_static(table, &POLICY, ends, &mut message, 1)? {
        UplinkAction::Ethernet { session, frame: range } if message[range.clone()] == frame(UNICAST, &[]) => {
            Ok(table.tunnel_of(table.session(session)).id.get())
        }
        UplinkAction::Drop(reason) => Err(reason),
        other => panic!("{other:?}"),
    })
}

#[test]
fn v_02_a_short_frame_is_padded_and_one_without_a_header_is_dropped() {
    let mut circuit = EthernetPseudowire::new(entry(0, false));
    let short = &frame(UNICAST, &[])[..14];
    assert_eq!(on_trunk(&mut circuit, short), Ok([short, &[0; 46]].concat()));
    assert_eq!(on_trunk(&mut circuit, &short[..13]), Err(DropReason::MalformedFrame));
    assert_eq!(on_trunk(&mut circuit, &[&UNICAST[..], &[0xff; 8]].concat()), Err(DropReason::MalformedFrame));
}

#[test]
fn v_43_no_frame_passes_before_the_session_is_open() {
    for (open, expected) in [
        (false, UplinkAction::Drop(DropReason::NotOpen)),
        (true, UplinkAction::Ethernet { session: 0, frame: 16..76 }),
    ] {
        let mut table = ForwardingTable::new(&[]);
        add(&mut table, 4, (Transport::Udp, open), entry(7, false));
        // As PPP, this would be an LCP frame.
        let mut message = format(8, 0xc0, false).message(
            Transport::Udp,
            4 << 16 | 10,
            None,
            &frame([0xc0, 0x21, 1, 1, 0, 4], &[]),
        );
        assert_eq!(uplink::classify(&mut table, &POLICY, peer(), &mut message, 1), expected);
    }
}

#[test]
fn v_44_tags_from_the_peer_cannot_select_another_vlan() {
    let (theirs, ours) = ([0x81, 0, 0xa3, 0xe7], [0x81, 0, 0, 7]);
    let (mut port, mut vlan) =
        (EthernetPseudowire::new(entry(7, false)), EthernetPseudowire::new(entry(7, true)));
    assert_eq!(on_trunk(&mut port, &frame(UNICAST, &[])), Ok(frame(UNICAST, &ours)));
    assert_eq!(on_trunk(&mut port, &frame(UNICAST, &theirs)), Ok(frame(UNICAST, &[ours, theirs].concat())));
    assert_eq!(on_trunk(&mut vlan, &frame(UNICAST, &theirs)), Ok(frame(UNICAST, &[0x81, 0, 0xa0, 7])));
    for tags in [&[][..], &[0x88, 0xa8, 0, 9]] {
        assert_eq!(on_trunk(&mut vlan, &frame(UNICAST, tags)), Err(DropReason::MalformedFrame));
    }
    let to_peer = |vlan, carries_tag| {
        EthernetPseudowire::new(entry(vlan, carries_tag)).to_peer(NOW, &frame(UNICAST, &[]), Some(Tag(ours)))
    };
    assert_eq!(
        [to_peer(7, false), to_peer(7, true), to_peer(0, false)],
        [None, Some(Tag(ours)), Some(Tag(ours))].map(Ok)
    );
}

#[test]
fn v_47_keyed_ipv6_accepts_any_session_id_and_either_cookie() {
    let (mut table, from) =
        (ForwardingTable::new(&[]), "[2001:db8::1]:0".parse::<SocketAddr>().expect("valid address"));
    let circuit = EthernetPseudowireEntry {
        fixed: Some(StaticPseudowireKey::Keyed(from.ip(), "2001:db8::2".parse().expect("valid address"))),
        previous_cookie: Some(format(8, 0xb0, false).cookie),
        ..entry(7, false)
    };
    add(&mut table, 5, (Transport::Ip, true), circuit);
    for (to, id, cookie, expected) in [
        ("2001:db8::2", u32::MAX, 0xc0, Some(Ok(5))),
        ("2001:db8::2", 1, 0xb0, Some(Ok(5))),
        ("2001:db8::2", 1, 0xa0, Some(Err(DropReason::Cookie))),
        ("2001:db8::2", 0, 0xc0, None),
        ("2001:db8::3", 1, 0xc0, None),
    ] {
        assert_eq!(classify_static_message(&mut table, from, to, id, cookie), expected, "{to} {id} {cookie}");
    }
}

#[test]
fn v_48_two_static_peers_may_use_the_same_session_id() {
    let mut table = ForwardingTable::new(&[]);
    let peers = ["192.0.2.7:1701", "192.0.2.8:1701", "192.0.2.9:1701"]
        .map(|peer| peer.parse().expect("valid address"));
    for (id, peer) in [(5, peers[0]), (6, peers[1])] {
        let fixed = Some(StaticPseudowireKey::Id(peer, 1));
        add(&mut table, id, (Transport::Udp, true), EthernetPseudowireEntry { fixed, ..entry(id, false) });
    }
    assert_eq!(
        peers.map(|peer| classify_static_message(&mut table, peer, "192.0.2.1", 1, 0xc0)),
        [Some(Ok(5)), Some(Ok(6)), None]
    );
    table.apply(TableUpdate::RemoveTunnel(tunnel_id(5)));
    assert_eq!(
        peers.map(|peer| classify_static_message(&mut table, peer, "192.0.2.1", 1, 0xc0)),
        [None, Some(Ok(6)), None]
    );
}

#[test]
fn broadcasts_are_limited_in_each_direction_and_bpdus_do_not_pass() {
    let (mut circuit, broadcast) = (EthernetPseudowire::new(entry(7, false)), frame([0xff; 6], &[]));
    let passed = (0..10).filter(|_| on_trunk(&mut circuit, &broadcast).is_ok()).count();
    assert_eq!((passed, on_trunk(&mut circuit, &broadcast)), (3, Err(DropReason::BroadcastRate)));
    assert!(
        on_trunk(&mut circuit, &frame(UNICAST, &[])).is_ok()
            && circuit.to_peer(NOW, &broadcast, None).is_ok()
    );
    assert!(circuit.to_trunk(NOW + Duration::from_secs(1), &broadcast, &mut [0; 100]).is_ok());
    let bpdu = frame([0x01, 0x80, 0xc2, 0, 0, 0], &[]);
    assert_eq!(circuit.to_peer(NOW, &bpdu, None), Err(DropReason::LinkControl));
    circuit.entry.link_control = true;
    assert!(circuit.to_peer(NOW, &bpdu, None).is_ok());
}

#[test]
fn only_an_attached_pseudowire_receives_frames_of_its_vlan() {
    let (mut table, ids) = (ForwardingTable::new(&[]), (tunnel_id(4), session_id(10)));
    add(&mut table, 4, (Transport::Udp, true), entry(7, false));
    let tags =
        [Some(Tag([0x81, 0, 0xe0, 7])), Some(Tag([0x81, 0, 0, 8])), Some(Tag([0x88, 0xa8, 0, 7])), None];
    let takes = |table: &ForwardingTable| tags.map(|tag| table.circuits().on_trunk("trunk", tag).is_some());
    assert_eq!(takes(&table), [false; 4]);
    table.apply(TableUpdate::Attach(ids, true));
    assert_eq!(
        (takes(&table), table.circuits().on_trunk("other", tags[0])),
        ([true, false, false, false], None)
    );
    table.apply(TableUpdate::RemoveSession(ids.0, ids.1));
    assert_eq!(takes(&table), [false; 4]);
}

#[test]
fn mac_table_is_bounded_and_entries_expire() {
    let (stations, mac) = (MacTable::new(256), |number: u16| [2, 0, 0, 0, (number >> 8) as u8, number as u8]);
    assert!((0..256).all(|number| stations.learn(mac(number), NOW)));
    assert!(stations.take_changed() && stations.learn(mac(0), NOW) && !stations.take_changed());
    assert!((256..5_000).filter(|number| stations.learn(mac(*number), NOW)).count() <= 256);
    let later = NOW + Duration::from_secs(3_000);
    assert!(
        stations.learn(mac(9_999), later) && stations.learn(mac(9_998), later),
        "idle addresses are evicted"
    );
    stations.expire(later + Duration::from_secs(1_000));
    stations.forget(mac(9_998));
    assert_eq!(stations.from(0).map(|(_, mac)| mac).collect::<Vec<_>>(), [mac(9_999)]);
}

#[test]
fn mac_announcement_is_a_vlan_tagged_rarp_request() {
    let mut out = [0xee; 100];
    let length = announcement(HOST, Vlan::new(7), &mut out);
    let expected = [
        &[0xff; 6][..],
        &HOST,
        &[0x81, 0, 0, 7, 0x80, 0x35, 0, 1, 8, 0, 6, 4, 0, 3],
        &HOST,
        &[0; 4],
        &HOST,
        &[0; 22],
    ];
    assert_eq!(out[..length], expected.concat());
}

#[test]
fn tagged_gro_frame_is_segmented_correctly() {
    let (addresses, inner) = ([10, 9, 0, 1, 10, 9, 0, 2], [0x81, 0, 0, 5, 8, 0]);
    let pseudo = |length: usize| checksum::sum(&addresses) + 6 + length as u32;
    let ip = [&[0x45, 0, 0, 50, 0, 1, 0x40, 0, 64, 6, 0, 0][..], &addresses].concat();
    let tcp = [
        &[0, 9, 0, 9, 0, 0, 0, 1, 0, 0, 0, 1, 0x50, 0x18, 1, 0][..],
        &(pseudo(30) as u16).to_be_bytes(),
        &[0, 0],
    ]
    .concat();
    let mut merged = [&UNICAST[..], &HOST, &inner, &ip, &tcp, b"0123456789"].concat();
    let offload = VnetHeader {
        kind: GsoType::Tcp4,
        needs_checksum: true,
        segment: 6,
        checksum_start: 38,
        checksum_offset: 16,
        ..VnetHeader::default()
    };
    let received = ReceivedFrame::new(&offload, &mut merged).expect("can be segmented");
    assert_eq!(received.frames(), 2);
    for (number, payload) in [&b"012345"[..], b"6789"].into_iter().enumerate() {
        let mut out = [0; 100];
        let length = received.write(number, Some(Tag([0x81, 0, 0, 7])), &mut out).expect("packet fits");
        assert_eq!((&out[12..22], &out[62..length]), (&[&[0x81, 0, 0, 7][..], &inner].concat()[..], payload));
        assert_eq!((pseudo(length - 42) + checksum::sum(&out[42..length])) % 0xffff, 0, "the TCP checksum");
    }
}
