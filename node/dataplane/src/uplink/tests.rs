//! Tests the classification of upstream datagrams.

use std::assert_matches;

use etherparse::{TcpHeader, TcpOptionElement};
use proptest::prelude::*;

use super::*;
use crate::samples::builder::ip_packet;
use crate::samples::entries::{SHARDS, peer, session, session_id, tunnel, tunnel_id};
use crate::table::Session;
use crate::{SessionEntry, TableUpdate};

mod address_checks;
mod v3;

const OWN: Ipv4Addr = Ipv4Addr::new(10, 9, 9, 9);
const SUBSCRIBER: [u8; 4] = [10, 0, 0, 1];
const ENDPOINT: [u8; 4] = [198, 51, 100, 1];
const LINK_LOCAL: [u8; 16] = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

const GROUP: [u8; 16] = [0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 2];
const FAR: [u8; 16] = [0x20, 1, 0x0d, 0xb8, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

/// Test fixture with tunnel 4 on shard 0, and its sessions 10 (open), 11 (not open), 12 (sequenced) and 13
/// (with IPv6).
struct UplinkFixture {
    table: ForwardingTable,
    policy: ShardSettings,
}

impl UplinkFixture {
    fn new() -> Self {
        let mut table = ForwardingTable::new(&["0.0.0.0:1701".parse().expect("valid address")]);
        table.apply(TableUpdate::Tunnel(tunnel(4)));
        table.apply(TableUpdate::Session(session(4, 10, SUBSCRIBER)));
        let closed = SessionEntry { open: false, ..session(4, 11, [10, 0, 0, 2]) };
        let sequenced = SessionEntry { sequencing: true, ..session(4, 12, [10, 0, 0, 3]) };
        let mut dual = session(4, 13, [10, 0, 0, 4]);
        dual.ipv6 = true;
        dual.routes =
            vec!["2001:db8::/56".parse().expect("a prefix"), "10.8.0.0/24".parse().expect("a prefix")];
        for entry in [closed, sequenced, dual] {
            table.apply(TableUpdate::Session(entry));
        }
        Self { table, policy: ShardSettings { shard: 0, shards: SHARDS, own_address: OWN, has_tun: true } }
    }

    fn input(&mut self, datagram: &[u8]) -> UplinkAction {
        self.input_from(peer(), datagram)
    }

    /// Classifies a data message without a sequence number.
    fn input_frame(&mut self, session: u16, frame: &[u8]) -> UplinkAction {
        self.input(&data(session, None, frame))
    }

    fn input_from(&mut self, from: SocketAddr, datagram: &[u8]) -> UplinkAction {
        classify(&mut self.table, &self.policy, from, &mut datagram.to_vec(), 5)
    }

    fn session(&self, id: u16) -> &Session {
        self.table.session(self.table.find_session(4, id).expect("session exists"))
    }

    /// Returns when the last datagram arrived from the tunnel's peer.
    fn tunnel_last_received(&self) -> Option<std::time::Duration> {
        self.table.tunnel(4).expect("session exists").shared.last_received()
    }

    fn dropped(&self, id: u16, reason: DropReason) -> u64 {
        self.session(id).shared.totals().dropped(reason)
    }
}

/// A data message of tunnel 4.
fn data(session: u16, ns: Option<u16>, frame: &[u8]) -> Vec<u8> {
    let mut buffer = [&[0; 10], frame].concat();
    let start = header::write_data(&mut buffer, 10, 4, session, ns);
    buffer.split_off(start)
}

fn ipv4(source: [u8; 4], destination: [u8; 4], port: u16) -> Vec<u8> {
    ip_packet(source, destination, 64).udp(5000, port, &[1, 2, 3])
}

fn in_ppp(header: &[u8], packet: &[u8]) -> Vec<u8> {
    [header, packet].concat()
}

/// A PPP frame with a UDP packet from `source` to a host on the Internet.
fn from_source(source: [u8; 4]) -> Vec<u8> {
    in_ppp(&[0xff, 3, 0, 0x21], &ipv4(source, [192, 0, 2, 9], 53))
}

fn from_subscriber() -> Vec<u8> {
    from_source(SUBSCRIBER)
}

#[test]
fn user_data_goes_to_the_tun_without_padding() {
    let mut bench = UplinkFixture::new();
    let mut frame = from_subscriber();
    frame.extend_from_slice(&[0; 9]);
    let UplinkAction::Packet { session, packet } = bench.input_frame(10, &frame) else {
        panic!("expected a packet for the TUN")
    };
    assert_eq!((bench.table.session(session).id.get(), packet), (10, 10..41));
    let now = Some(std::time::Duration::from_millis(5));
    assert_eq!((bench.session(10).shared.last_received(), bench.tunnel_last_received()), (now, now));
}

#[test]
fn s_1_to_s_4_malformed_datagrams_drop_before_any_look_up() {
    let mut bench = UplinkFixture::new();
    let cases: [(&[u8], DropReason); 4] = [
        (&[0, 2, 0, 4, 0], DropReason::Runt),
        (&[0, 1, 0, 4, 0, 10], DropReason::Version),
        (&[0x80, 2, 0, 12, 0, 4, 0, 0, 0, 0, 0, 0], DropReason::Flags),
        (&[0x40, 2, 0, 99, 0, 4, 0, 10], DropReason::Length),
    ];
    for (datagram, reason) in cases {
        assert_eq!(bench.input(datagram), UplinkAction::Drop(reason));
    }
    assert_eq!(bench.tunnel_last_received(), None);
}

#[test]
fn control_message_goes_to_the_control_plane_without_padding() {
    let mut bench = UplinkFixture::new();
    let zlb = [0xc8, 2, 0, 12, 0, 4, 0, 0, 0, 1, 0, 1, 0xee];
    assert_eq!(bench.input(&zlb), UplinkAction::Control { tunnel: 4, end: 12 });
    let unknown_peer = "203.0.113.9:4444".parse().expect("valid address");
    let sccrq = [0xc8, 2, 0, 12, 0, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(bench.input_from(unknown_peer, &sccrq), UplinkAction::Control { tunnel: 0, end: 12 });
}

#[test]
fn s_7_control_for_an_unknown_tunnel_drops() {
    let mut bench = UplinkFixture::new();
    let zlb = [0xc8, 2, 0, 12, 0, 8, 0, 0, 0, 1, 0, 1];
    assert_eq!(bench.input(&zlb), UplinkAction::Drop(DropReason::UnknownTunnel));
}

#[test]
fn s_8_datagram_from_another_address_or_port_is_dropped_as_spoofed() {
    let mut bench = UplinkFixture::new();
    let zlb = vec![0xc8, 2, 0, 12, 0, 4, 0, 0, 0, 1, 0, 1];
    let ppp = data(10, None, &[0xff, 3, 0xc0, 0x21, 9, 1, 0, 8, 0, 0, 0, 0]);
    for datagram in [zlb, ppp, data(10, None, &from_subscriber())] {
        for from in ["192.0.2.1:1702", "192.0.2.2:1701"] {
            let verdict = bench.input_from(from.parse().expect("valid address"), &datagram);
            assert_eq!(verdict, UplinkAction::Drop(DropReason::Spoof));
        }
    }
    assert_eq!(bench.tunnel_last_received(), None);
}

#[test]
fn only_the_first_reply_on_an_outbound_tunnel_may_change_port() {
    let mut bench = UplinkFixture::new();
    let entry = tunnel(4);
    entry.shared.set_awaits_answer(true);
    bench.table.apply(TableUpdate::Tunnel(entry));
    let zlb = [0xc8, 2, 0, 12, 0, 4, 0, 0, 0, 1, 0, 1];
    let mut from =
        |from: &str, datagram: &[u8]| bench.input_from(from.parse().expect("valid address"), datagram);
    let spoof = UplinkAction::Drop(DropReason::Spoof);
    assert_eq!(from("192.0.2.1:1702", &zlb), UplinkAction::Control { tunnel: 4, end: 12 });
    assert_eq!(from("192.0.2.2:1701", &zlb), spoof);
    assert_eq!(from("192.0.2.1:1702", &data(10, None, &from_subscriber())), spoof);
}

#[test]
fn datagram_for_another_shards_tunnel_is_passed_to_that_shard() {
    let mut bench = UplinkFixture::new();
    bench.policy.shard = 1;
    assert_eq!(bench.input_frame(10, &from_subscriber()), UplinkAction::Foreign { shard: 0 });
}

#[test]
fn s_90_data_for_an_unknown_tunnel_or_session_is_dropped() {
    let mut bench = UplinkFixture::new();
    let mut unknown_tunnel = data(10, None, &from_subscriber());
    unknown_tunnel[3] = 8;
    assert_eq!(bench.input(&unknown_tunnel), UplinkAction::Drop(DropReason::UnknownTunnel));
    unknown_tunnel[3] = 0;
    assert_eq!(bench.input(&unknown_tunnel), UplinkAction::Drop(DropReason::UnknownTunnel));
    for session in [0, 99] {
        let verdict = bench.input_frame(session, &from_subscriber());
        assert_eq!(verdict, UplinkAction::Drop(DropReason::UnknownSession));
    }
}

/// This node's table may lag behind that of the node that accepted the call.
#[test]
fn s_91_configure_request_for_a_not_yet_known_session_is_kept() {
    let mut bench = UplinkFixture::new();
    let (tunnel, session) = (tunnel_id(4), session_id(99));
    let request = [0xff, 3, 0xc0, 0x21, 1, 1, 0, 4];
    let early = UplinkAction::Early { tunnel, session, frame: 6..14 };
    assert_eq!(bench.input_frame(99, &request), early);
    for (what, session, frame) in [
        ("no session", 0, &request[..]),
        ("an echo", 99, &[0xff, 3, 0xc0, 0x21, 9, 1, 0, 8, 0, 0, 0, 0]),
        ("nothing", 99, &[0xff, 3, 0xc0, 0x21]),
        ("user data", 99, &from_subscriber()),
    ] {
        let verdict = bench.input_frame(session, frame);
        assert_eq!(verdict, UplinkAction::Drop(DropReason::UnknownSession), "{what}");
    }
}

#[test]
fn s_91_only_ppp_control_frames_pass_before_the_session_opens() {
    let mut bench = UplinkFixture::new();
    assert_eq!(bench.input_frame(11, &from_source([10, 0, 0, 2])), UplinkAction::Drop(DropReason::NotOpen));
    assert_eq!(bench.dropped(11, DropReason::NotOpen), 1);
    let lcp = data(11, None, &[0xff, 3, 0xc0, 0x21, 1, 1, 0, 4]);
    let (tunnel, session) = (tunnel_id(4), session_id(11));
    assert_eq!(bench.input(&lcp), UplinkAction::Ppp { tunnel, session, frame: 6..14 });
}

#[test]
fn s_92_frames_without_protocol_or_information_drop() {
    let mut bench = UplinkFixture::new();
    let frames: [&[u8]; 7] =
        [&[], &[0xff, 3], &[0xff, 3, 0x21], &[0x21], &[0xff, 3, 0], &[0xff, 3, 0, 0x21], &[0xc0, 0x21]];
    for frame in frames {
        assert_eq!(bench.input_frame(10, frame), UplinkAction::Drop(DropReason::EmptyPpp), "{frame:02x?}");
    }
}

#[test]
fn s_93_address_control_and_protocol_may_be_compressed() {
    let mut bench = UplinkFixture::new();
    let packet = ipv4(SUBSCRIBER, [192, 0, 2, 9], 53);
    let headers: [&[u8]; 4] = [&[0xff, 3, 0, 0x21], &[0, 0x21], &[0x21], &[0xff, 3, 0x21]];
    for header in headers {
        let verdict = bench.input_frame(10, &in_ppp(header, &packet));
        let UplinkAction::Packet { packet: range, .. } = verdict else {
            panic!("{header:02x?}: {verdict:?}")
        };
        assert_eq!(range, 6 + header.len()..6 + header.len() + packet.len());
    }
}

#[test]
fn s_94_even_protocol_number_goes_to_the_control_plane() {
    let mut bench = UplinkFixture::new();
    let (tunnel, session) = (tunnel_id(4), session_id(10));
    for frame in [[0xff, 3, 0x00, 0x20, 1], [0xff, 3, 0x80, 0x99, 1]] {
        let verdict = bench.input_frame(10, &frame);
        assert_eq!(verdict, UplinkAction::Ppp { tunnel, session, frame: 6..11 });
    }
}

#[test]
fn s_95_s_96_sequenced_session_drops_old_and_missing_ns() {
    let mut bench = UplinkFixture::new();
    let frame = from_source([10, 0, 0, 3]);
    let mut passes = |ns| !matches!(bench.input(&data(12, ns, &frame)), UplinkAction::Drop(_));
    assert!(passes(Some(7)) && passes(Some(9)));
    assert!(!passes(Some(8)) && !passes(Some(9)) && !passes(None));
    assert!(passes(Some(10)));
    assert_eq!(bench.dropped(12, DropReason::SequenceOld), 2);
    assert_eq!(bench.dropped(12, DropReason::SequenceMissing), 1);
}

/// Holdfast uses sequence numbers only if AVP 39 requires them. In other sessions, a LAC may start and stop
/// sending them at any time.
#[test]
fn s_97_lac_may_stop_sending_ns_if_sequencing_is_not_required() {
    let mut bench = UplinkFixture::new();
    let mut input = |ns| bench.input(&data(10, ns, &from_subscriber()));
    for ns in [Some(0), Some(1), None, Some(2), None] {
        assert_matches!(input(ns), UplinkAction::Packet { .. }, "{ns:?}");
    }
    assert_eq!(input(Some(1)), UplinkAction::Drop(DropReason::SequenceOld));
}

#[test]
fn s_98_nr_of_data_is_ignored() {
    let mut bench = UplinkFixture::new();
    let mut datagram = data(10, Some(0), &from_subscriber());
    datagram[8..10].copy_from_slice(&[0xde, 0xad]);
    assert_matches!(bench.input(&datagram), UplinkAction::Packet { .. });
}

#[test]
fn without_a_tun_only_pings_to_the_node_are_answered() {
    let mut bench = UplinkFixture::new();
    bench.policy.has_tun = false;
    let ping = |destination: [u8; 4]| {
        let packet = ip_packet(SUBSCRIBER, destination, 64).echo_request(1, 2, &[7; 8]);
        data(10, None, &in_ppp(&[0xff, 3, 0, 0x21], &packet))
    };
    assert_matches!(bench.input(&ping(OWN.octets())), UplinkAction::Echo { packet, .. } if packet == (10..46));
    assert_eq!(bench.input(&ping([192, 0, 2, 9])), UplinkAction::Drop(DropReason::NoTun));
}

#[test]
fn upstream_syn_has_its_mss_clamped_if_enabled() {
    let mut bench = UplinkFixture::new();
    let mut tcp = TcpHeader { syn: true, ..TcpHeader::new(4000, 80, 1, 65000) };
    tcp.set_options(&[TcpOptionElement::MaximumSegmentSize(1460)]).expect("options fit");
    let packet = ip_packet(SUBSCRIBER, [192, 0, 2, 9], 64).tcp(tcp, &[]);
    let mss_after = |bench: &mut UplinkFixture| {
        let mut datagram = data(10, None, &in_ppp(&[0x21], &packet));
        classify(&mut bench.table, &bench.policy, peer(), &mut datagram, 5);
        let at = datagram.len() - 2;
        u16::from_be_bytes([datagram[at], datagram[at + 1]])
    };
    assert_eq!(mss_after(&mut bench), 1360);
    let entry = SessionEntry { mss_clamp: false, ..session(4, 10, SUBSCRIBER) };
    bench.table.apply(TableUpdate::Session(entry));
    assert_eq!(mss_after(&mut bench), 1460);
}

proptest! {
    #[test]
    fn arbitrary_frames_from_a_lac_cause_no_panic(session in 10u16..14, frame in prop::collection::vec(any::<u8>(), 0..96),
                                  header in prop::sample::select(vec![&[0x21u8, 0x45, 0, 0, 20][..], &[0x21], &[0x57, 0x60], &[]])) {
        let mut bench = UplinkFixture::new();
        let frame = [header, &frame[..]].concat();
        bench.input(&data(session, Some(0), &frame));
        bench.policy.has_tun = false;
        bench.input(&data(session, Some(1), &frame));
    }

    #[test]
    fn inner_packet_never_extends_beyond_the_datagram(rest in prop::collection::vec(any::<u8>(), 8..64)) {
        let mut bench = UplinkFixture::new();
        let mut packet = ipv4(SUBSCRIBER, [192, 0, 2, 9], 53);
        packet[2..10].copy_from_slice(&rest[..8]);
        packet.extend_from_slice(&rest[8..]);
        let datagram = data(10, None, &in_ppp(&[0x21], &packet));
        if let UplinkAction::Packet { packet, .. } = bench.input(&datagram) {
            prop_assert!(packet.start == 7 && packet.end <= datagram.len());
        }
    }
}

/// An LCP Echo-Request, or with code 10 its reply, in a PPP frame.
fn lcp_echo(code: u8, magic: u32) -> Vec<u8> {
    [&[0xff, 3, 0xc0, 0x21, code, 3, 0, 12][..], &magic.to_be_bytes(), b"data"].concat()
}

#[test]
fn lcp_echo_on_an_open_link_is_answered_in_the_data_plane() {
    let mut bench = UplinkFixture::new();
    let index = bench.table.find_session(4, 10).expect("session exists");
    let answered = |packet| UplinkAction::LcpEcho { session: index, packet };
    let (request, now) = (lcp_echo(9, 9), std::time::Duration::from_millis(5));
    assert_eq!(bench.input_frame(10, &request), answered(10..22));
    assert_eq!(bench.input_frame(10, &request[2..]), answered(8..20));
    assert_eq!(bench.session(10).shared.last_received(), Some(now));
    let padded = [&request[..], &[0; 9]].concat();
    assert_eq!(bench.input_frame(10, &padded), answered(10..22));
    let totals = bench.session(10).shared.totals();
    assert_eq!(totals.received_packets, 0, "no user data");
}

#[test]
fn lcp_echoes_not_answered_in_the_data_plane_go_to_the_control_plane() {
    let mut bench = UplinkFixture::new();
    let request = lcp_echo(9, 9);
    let cases = [
        ("not open", data(11, None, &request)),
        ("its reply needs a number", data(12, Some(0), &request)),
        ("another negotiation's", data(10, None, &lcp_echo(9, 8))),
        ("our own come back", data(10, None, &lcp_echo(9, 7))),
        ("a reply", data(10, None, &lcp_echo(10, 9))),
        ("too short for a magic number", data(10, None, &request[..10])),
    ];
    for (what, datagram) in cases {
        assert_matches!(bench.input(&datagram), UplinkAction::Ppp { .. }, "{what}");
    }
}
