//! Fuzz target for the packet path in both directions: decapsulation, MSS clamping, fragmentation, ICMP
//! errors, filters and offloads.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use holdfast_dataplane::downlink::{self, DownlinkAction, HEADROOM};
use holdfast_dataplane::filter::portal::Redirect;
use holdfast_dataplane::filter::{DenyReply, Direction, Filter, FilterSet, MAX_ANSWER};
use holdfast_dataplane::fragment::Fragments;
use holdfast_dataplane::icmp::{self, MAX_ERROR};
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::mppe::{KeyChain, KeyCheckpoint};
use holdfast_dataplane::offload::split::finish_checksum;
use holdfast_dataplane::offload::{Coalescer, GsoSplitLayout, VnetHeader};
use holdfast_dataplane::rate::RateLimits;
use holdfast_dataplane::sequence::SendSequence;
use holdfast_dataplane::uplink::{ShardSettings, UplinkAction, classify, classify_forwarded};
use holdfast_dataplane::{
    Encapsulation, ForwardingTable, MagicNumbers, ProtectedAddresses, Pseudowire, SessionEntry,
    SharedSessionState, TableUpdate, TunnelEntry, ecn, ipv6_gateway,
};
use holdfast_protocol::v3::{Cookie, Format, Transport};
use holdfast_protocol::{SessionId, TunnelId};

const LAC: ([u8; 4], u16) = ([192, 0, 2, 1], 1701);
const SUBSCRIBER: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 2);
const MTU: u16 = 100;
const ENCRYPTED: u16 = 0x4007;
const MPPE_KEY: [u8; 16] = [7; 16];

pub(super) fn run(datagram: &[u8]) {
    for v3 in [None, Some(Transport::Udp), Some(Transport::Ip)] {
        fuzz_tunnel(v3, datagram);
    }
    fuzz_filter(datagram);
    fuzz_segmentation(datagram);
    fuzz_coalescing(datagram);
}

/// Runs the input through both directions of a tunnel. `v3` is the transport if the tunnel uses L2TPv3.
fn fuzz_tunnel(v3: Option<Transport>, datagram: &[u8]) {
    let mut table = table(v3);
    let policy =
        ShardSettings { shard: 0, shards: 1, own_address: Ipv4Addr::new(100, 64, 0, 1), has_tun: true };
    for has_tun in [true, false] {
        let mut octets = datagram.to_vec();
        let policy = ShardSettings { has_tun, ..policy };
        match classify(&mut table, &policy, peer(v3), &mut octets, 1) {
            UplinkAction::Packet { packet, .. } => {
                let _ = ecn::propagate(&mut octets[packet], 3);
            }
            UplinkAction::Echo { packet, .. } => {
                let view = IpHeaderView::parse(&octets[packet.clone()]).expect("the packet parsed before");
                if view.source.is_ipv6() {
                    let own = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
                    let length = ipv6_gateway::answer(&mut octets[packet.clone()], &view, own);
                    assert!(length.is_none_or(|length| length <= packet.len()));
                }
            }
            UplinkAction::LcpEcho { packet, .. } | UplinkAction::ForeignSource { packet, .. } => {
                assert!(!octets[packet].is_empty())
            }
            UplinkAction::Ppp { frame, .. } | UplinkAction::Early { frame, .. } => {
                assert!(!octets[frame].is_empty())
            }
            UplinkAction::Control { end, .. } => assert!(end <= octets.len()),
            UplinkAction::Switched { frame, .. } | UplinkAction::Anchored { frame, .. } => {
                assert!(frame.end <= octets.len())
            }
            UplinkAction::Foreign { shard } => panic!("there is no shard {shard}"),
            UplinkAction::Ethernet { .. } => panic!("there is no Ethernet pseudowire"),
            UplinkAction::Drop(_) => {}
        }
    }
    fuzz_mppe(&mut table, &policy, datagram);
    // Also treat the input, with and without its tunnel headers, as a downstream packet.
    fuzz_downstream(&table, &policy, datagram);
    fuzz_downstream(&table, &policy, datagram.get(8..).unwrap_or_default());
}

fn peer(v3: Option<Transport>) -> SocketAddr {
    SocketAddr::from((LAC.0, if v3 == Some(Transport::Ip) { 0 } else { LAC.1 }))
}

/// Treats the input as an MPPE frame from inter-node forwarding: first unchanged, then correctly encrypted.
fn fuzz_mppe(table: &mut ForwardingTable, policy: &ShardSettings, content: &[u8]) {
    let mut encrypted = [&[0, 0xfd, 0, 0], content].concat();
    KeyChain::new(&MPPE_KEY).encrypt(&mut encrypted[2..]);
    for mut frame in [content.to_vec(), encrypted] {
        if let UplinkAction::Packet { packet, .. } =
            classify_forwarded(table, policy, (0x2002, ENCRYPTED), &mut frame, 1)
        {
            assert!(IpHeaderView::parse(&frame[packet]).is_ok());
        }
    }
}

/// Runs the input through a filter that permits only some UDP and TCP. Any reply to a denied packet must be
/// well formed.
fn fuzz_filter(packet: &[u8]) {
    let Ok(view) = IpHeaderView::parse(packet) else {
        return;
    };
    let rules = ["permit in udp from any to any 53-99", "permit both tcp from any to any established"];
    let rules = rules.map(|rule| rule.parse().expect("a rule")).to_vec();
    let answer = DenyReply::Portal(Redirect::new("http://192.0.2.80/"));
    let set = FilterSet::Filters(vec![Arc::new(Filter::new("garden", rules, answer, Arc::default()))]);
    let _ = set.judge(Direction::Out, &view, packet, 1);
    let Err(denied) = set.judge(Direction::In, &view, packet, 1) else {
        return;
    };
    let mut out = [0; MAX_ANSWER];
    if let Some(length) = denied.answer(&view, packet, None, &mut out) {
        let reply = IpHeaderView::parse(&out[..length]).expect("an answer is well formed");
        assert_eq!((reply.destination, reply.length), (view.source, length));
    }
}

/// Coalesces a sequence of length-prefixed packets. The output must cover every packet and be splittable
/// again.
fn fuzz_coalescing(input: &[u8]) {
    let mut octets = input.to_vec();
    let mut coalescer = Coalescer::new(true, true);
    let (mut at, mut added) = (0, 0);
    while let Some(length) = input.get(at).map(|length| usize::from(*length)) {
        let end = (at + 1 + length).min(input.len());
        if coalescer.is_full() {
            break;
        }
        coalescer.add(&octets, at + 1..end);
        (at, added) = (end, added + 1);
    }
    while let Some(large) = coalescer.take(&mut octets) {
        added -= large.packets;
        let whole: Vec<u8> = large.pieces().flat_map(|range| octets[range].to_vec()).collect();
        if large.single().is_none() {
            let split =
                GsoSplitLayout::new(&large.header, &whole).expect("a coalesced packet can be segmented");
            assert_eq!(split.packets(), large.packets);
        }
    }
    assert_eq!(added, 0);
}

/// Splits a GSO packet with a virtio header. The segments must be contiguous.
fn fuzz_segmentation(input: &[u8]) {
    let Some((header, packet)) = input.split_first_chunk() else {
        return;
    };
    let Some(header) = VnetHeader::decode(*header) else {
        return;
    };
    let _ = finish_checksum(&header, &mut packet.to_vec());
    let Ok(split) = GsoSplitLayout::new(&header, packet) else {
        return;
    };
    let mut out = vec![0; split.headers()];
    let mut done = split.headers();
    for number in 0..split.packets() {
        let payload = split.write_headers(packet, number, &mut out);
        assert_eq!(payload.start, done);
        assert!(out.len() + payload.len() <= split.largest());
        done = payload.end;
    }
    assert!(done <= packet.len());
}

fn fuzz_downstream(table: &ForwardingTable, policy: &ShardSettings, packet: &[u8]) {
    let Ok((index, view)) = downlink::route(table, packet) else {
        return;
    };
    let session = table.session(index);
    let mut buffer = vec![0; HEADROOM];
    buffer.extend_from_slice(packet);
    match downlink::choose_action(session, policy, &mut buffer[HEADROOM..], view) {
        DownlinkAction::Send(view) => {
            let sent = downlink::encapsulate(table, session, policy, &mut buffer, HEADROOM, view.length);
            assert!(sent.is_ok_and(|sent| sent.start < HEADROOM));
        }
        DownlinkAction::Fragment { view, mtu } => {
            let Some(mut fragments) = Fragments::new(&packet[..view.length], view.header, mtu) else {
                return;
            };
            let mut out = vec![0; usize::from(mtu)];
            while let Some(length) = fragments.next_into(&mut out) {
                assert!(length <= usize::from(mtu));
            }
        }
        DownlinkAction::TooBig { view, mtu } => {
            icmp::error(packet, &view, icmp::IcmpErrorKind::TooBig(mtu), None, &mut [0; MAX_ERROR]);
        }
        DownlinkAction::Drop(_) => {}
    }
}

/// One tunnel 0x2002 with the sessions 0x4004, 0x4005 (sequence numbers), 0x4006 (switched) and 0x4007 (MPPE).
fn table(v3: Option<Transport>) -> ForwardingTable {
    let mut table = ForwardingTable::new(&["192.0.2.9:1701".parse().expect("an address")]);
    let id = |number| TunnelId::new(number).expect("not zero");
    let tunnel = TunnelEntry {
        ipsec: None,
        is_dialled: false,
        tunnel: id(0x2002),
        peer: peer(v3),
        local: None,
        is_v3: v3.is_some(),
        shared: Arc::default(),
    };
    table.apply(TableUpdate::Tunnel(tunnel));
    let encapsulation = |sequencing| {
        let format = Format {
            cookie: Cookie::new(&[0xc0; 4]).expect("a valid length"),
            sublayer: sequencing,
            sequencing,
        };
        let wire =
            |transport| Pseudowire { peer_id: 9, transport, send: format, receive: format, is_active: true };
        v3.map(wire).map_or(
            Encapsulation::V2(id(0x1001), SessionId::new(0x3003).expect("not zero")),
            Encapsulation::V3,
        )
    };
    // Mark half of the IPv4 and IPv6 address space as protected from subscribers, so that many packets reach
    // the code that checks for permitted exceptions.
    let ours = ["128.0.0.0/1", "8000::/1"].map(|net| net.parse().expect("a prefix"));
    table.apply(TableUpdate::Protected(Arc::new(ProtectedAddresses::new(ours, [], Vec::new()))));
    for (session, address, sequencing) in [
        (0x4004, Some(SUBSCRIBER), false),
        (0x4005, None, true),
        (0x4006, None, false),
        (ENCRYPTED, Some(Ipv4Addr::new(100, 64, 0, 3)), false),
    ] {
        table.apply(TableUpdate::Session(SessionEntry {
            vrf: Default::default(),
            tunnel: id(0x2002),
            session: SessionId::new(session).expect("not zero"),
            encapsulation: encapsulation(sequencing),
            open: true,
            ipv6: true,
            interface_id: 1,
            address,
            routes: vec!["198.51.100.0/24".parse().expect("a prefix")],
            name_servers: Arc::new(vec![SocketAddr::from(LAC).ip()]),
            mtu: MTU,
            mss_clamp: true,
            is_mirrored: false,
            is_probed: true,
            shared_address: None,
            bond: None,
            sequencing,
            mppe: (session == ENCRYPTED).then(|| Box::new(KeyCheckpoint::new(&MPPE_KEY, &MPPE_KEY))),
            filters: 0,
            limits: RateLimits::new((64_000, 0), (0, 0)),
            magics: MagicNumbers { local: 7, peer: 9 },
            shared: Arc::new(SharedSessionState::new(1, SendSequence::new(0, 4096))),
        }));
    }
    let session = |number| (id(0x2002), SessionId::new(number).expect("not zero"));
    table.apply(TableUpdate::OtherLeg(session(0x4006), Some(session(0x4004))));
    table.apply(TableUpdate::Anchor(id(0x2002).group(), true));
    table
}
