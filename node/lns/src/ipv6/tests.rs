use std::net::Ipv6Addr;
use std::sync::Arc;

use etherparse::{Icmpv6Type, PacketBuilder};
use holdfast_cluster::records::{Grant, NcpRow};
use holdfast_ppp::frame::Frame;

use super::*;
use crate::Now;
use crate::rows::grant_row;
use crate::session::{Command, Session};

const SUBSCRIBER: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 9);
const SECOND: Duration = Duration::from_secs(1);

fn row() -> SessionRow {
    let net = |text: &str| Some(grant_row::prefix(text.parse().expect("a prefix")));
    let ppp = PppRow {
        local_mru: 1492,
        peer_mru: 1400,
        ipv6cp: Some(Box::new(NcpRow {
            open: true,
            local: vec![0, 0, 0, 0, 0, 0, 0, 1],
            peer: vec![0, 0, 0, 0, 0, 0, 0, 9],
            ..NcpRow::default()
        })),
        ..PppRow::default()
    };
    let grant = Grant {
        link_prefix: net("2001:db8:1::/64"),
        delegated_prefix: net("2001:db8:2::/56"),
        dns6: vec![Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x53).octets().to_vec()],
        ..Grant::default()
    };
    SessionRow { session_id: 5, peer_session_id: 6, ppp: Some(ppp), grant, ..SessionRow::default() }
}

fn duid() -> Duid {
    Duid::of_cluster("isp-1")
}

/// The IPv6 packet in a frame: next header, hop limit, source, destination, payload.
fn sent(answer: &Ipv6Output) -> (u8, u8, Ipv6Addr, Ipv6Addr, Vec<u8>) {
    let octets = answer.frame.as_ref().expect("a frame");
    let frame = Frame::parse(octets).expect("a frame");
    assert_eq!(frame.protocol, 0x0057);
    let packet = frame.information;
    let address = |at: usize| Ipv6Addr::from(<[u8; 16]>::try_from(&packet[at..at + 16]).expect("sixteen"));
    (packet[6], packet[7], address(8), address(24), packet[40..].to_vec())
}

fn dhcp(message: &[u8]) -> Vec<u8> {
    let mut packet = Vec::new();
    PacketBuilder::ipv6(SUBSCRIBER.octets(), Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2).octets(), 1)
        .udp(546, 547)
        .write(&mut packet, message)
        .expect("write to a Vec");
    packet
}

#[test]
fn advertisement_has_our_link_local_source_and_the_session_settings() {
    let mut services = Ipv6Services::begin(SECOND, 1);
    assert_eq!(services.handle_timeout(SECOND, &row()), Ipv6Output::default());
    let answer = services.handle_timeout(services.poll_timeout(), &row());
    let (next, hop_limit, from, to, message) = sent(&answer);
    assert_eq!((next, hop_limit), (58, 255));
    assert_eq!((from.to_string(), to.to_string()), ("fe80::1".into(), "ff02::1".into()));
    assert_eq!((message[0], message[5]), (134, 0xc0));
    assert!(message.windows(8).any(|part| part == [5, 1, 0, 0, 0, 0, 0x05, 0x78]), "MTU 1400");
    assert!(message.windows(4).any(|part| part == [3, 4, 64, 0xc0]));
    assert_eq!(answer.count, Some(Ipv6Counter::RouterAdvertisements));
}

#[test]
fn advertised_mtu_and_flags_follow_the_session_settings() {
    let mut row = row();
    row.grant.dns6.clear();
    row.grant.service = holdfast_cluster::records::Service { mtu: 1300, ..Default::default() };
    let mut services = Ipv6Services::begin(SECOND, 1);
    let answer = services.handle_timeout(services.poll_timeout(), &row);
    assert_eq!(sent(&answer).4[5], 0xc0, "it still has a prefix to delegate");
    row.grant.delegated_prefix = None;
    let answer = services.handle_timeout(services.poll_timeout(), &row);
    let (.., message) = sent(&answer);
    assert_eq!(message[5], 0);
    assert!(message.windows(8).any(|part| part == [5, 1, 0, 0, 0, 0, 0x05, 0x14]));
}

#[test]
fn only_a_whole_64_is_advertised_and_an_address_sets_the_m_flag_once_it_is_leased() {
    let advertised = |link: &str, leases_addresses| {
        let mut row = row();
        row.grant = Grant { link_prefix: link.parse().ok().map(grant_row::prefix), ..Grant::default() };
        let mut services = Ipv6Services::begin(SECOND, 1);
        services.offer.leases_addresses = leases_addresses;
        let (.., message) = sent(&services.handle_timeout(services.poll_timeout(), &row));
        (message[5], message[16] == 3)
    };
    assert_eq!(advertised("2001:db8:1::/64", true), (0xc0, true));
    assert_eq!(advertised("2001:db8:1::/64", false), (0, true));
    assert_eq!(advertised("2001:db8:1::a/128", true), (0xc0, false));
    assert_eq!(advertised("2001:db8:1::/56", true), (0xc0, false));
    assert_eq!(advertised("none", true), (0, false));
}

#[test]
fn solicitation_triggers_an_early_advertisement() {
    let mut services = Ipv6Services::go_on(SECOND, 1);
    let mut packet = Vec::new();
    PacketBuilder::ipv6(SUBSCRIBER.octets(), [0xff; 16], 255)
        .icmpv6(Icmpv6Type::RouterSolicitation)
        .write(&mut packet, &[])
        .expect("write to a Vec");
    let answer = services.handle_packet(SECOND, &row(), duid(), &packet);
    assert_eq!(answer.count, Some(Ipv6Counter::RouterSolicitations));
    assert!(services.poll_timeout() <= SECOND * 2);
}

#[test]
fn dhcpv6_reply_is_unicast_to_the_client() {
    let mut services = Ipv6Services::begin(SECOND, 1);
    let solicit = [&[1, 1, 2, 3, 0, 1, 0, 3, 0, 3, 7][..], &[0, 25, 0, 12, 0, 0, 0, 5], &[0; 8]].concat();
    let answer = services.handle_packet(SECOND, &row(), duid(), &dhcp(&solicit));
    let (next, _, from, to, datagram) = sent(&answer);
    assert_eq!((next, from.to_string(), to), (17, "fe80::1".into(), SUBSCRIBER));
    assert_eq!(datagram[..4], [0x02, 0x23, 0x02, 0x22]);
    assert_eq!(datagram[8..12], [2, 1, 2, 3], "an Advertise");
    assert!(datagram.windows(4).any(|part| part == [0x20, 1, 0x0d, 0xb8]));
    assert_eq!(answer.count, Some(Ipv6Counter::Dhcp6Answered));
}

#[test]
fn invalid_packets_are_counted_and_dropped() {
    let mut services = Ipv6Services::begin(SECOND, 1);
    let mut count = |octets: &[u8]| {
        let answer = services.handle_packet(SECOND, &row(), duid(), octets);
        assert_eq!(answer.frame, None);
        answer.count
    };
    assert_eq!(count(&dhcp(&[1, 2])), Some(Ipv6Counter::Dhcp6Malformed));
    assert_eq!(count(&dhcp(&[7, 1, 2, 3])), Some(Ipv6Counter::Dhcp6Ignored));
    assert_eq!(count(&[0x60]), Some(Ipv6Counter::Ipv6Malformed));
}

/// Restores a session from its row.
fn restore_session(row: SessionRow, seed: u64) -> Session {
    let mut session = Session::restore(now(SECOND), Arc::default(), Arc::new(row), None, seed);
    session.serve_as(duid());
    session
}

fn now(monotonic: Duration) -> Now {
    Now { monotonic, table_ms: 1000, elapsed_ms: 0 }
}

/// The frames that a session sends.
fn frames(session: &mut Session) -> Vec<Vec<u8>> {
    let commands = std::iter::from_fn(|| session.poll_output());
    let frames = commands.filter_map(|command| match command {
        Command::SendFrame(frame) => Some(frame),
        _ => None,
    });
    frames.collect()
}

#[test]
fn any_node_renews_a_delegated_prefix_from_replicated_session_state() {
    let renew = |kind: u8, server: bool| {
        let solicit = [0, 1, 0, 3, 0, 3, 7, 0, 25, 0, 12, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 0];
        let mut message = [&[kind, 1, 2, 3][..], &solicit].concat();
        if server {
            let mut named = vec![];
            let mut session = restore_session(row(), 1);
            session.handle_input(now(SECOND), &frame(&dhcp(&[&[1, 1, 2, 3][..], &solicit].concat())));
            let advertise = frames(&mut session).remove(0);
            // Copy the Server Identifier (option 2, 18 octets) from the Advertise.
            let at = advertise.windows(4).position(|part| part == [0, 2, 0, 18]).expect("it is there");
            named.extend_from_slice(&advertise[at..at + 22]);
            message.extend(named);
        }
        message
    };
    for (kind, server) in [(5, true), (6, false)] {
        let message = frame(&dhcp(&renew(kind, server)));
        let [one, two] = [1, 2].map(|seed| {
            let mut session = restore_session(row(), seed);
            session.handle_input(now(SECOND), &message);
            frames(&mut session)
        });
        assert_eq!((one.len(), &one), (1, &two));
        let prefix = [0x20, 1, 0x0d, 0xb8, 0, 2];
        assert!(one[0].windows(6).any(|part| part == prefix), "the prefix of the row");
    }
}

#[test]
fn advertisements_resume_after_failover_and_dhcpv6_needs_open_ipv6cp() {
    let mut session = restore_session(row(), 1);
    let mut advertised = 0;
    while let Some(at) = session.poll_timeout().filter(|at| *at < SECOND * 3600) {
        session.handle_timeout(now(at));
        advertised +=
            frames(&mut session).iter().filter(|frame| frame.starts_with(&[0xff, 3, 0, 0x57])).count();
        session.note_heard(at);
    }
    assert!((6..=19).contains(&advertised), "{advertised}");
    let mut closed = row();
    closed.close(None);
    closed.ppp.get_or_insert_default().ipcp = Some(Box::new(NcpRow {
        open: true,
        local: vec![100, 64, 0, 1],
        peer: vec![100, 64, 0, 2],
        ..NcpRow::default()
    }));
    let mut session = restore_session(closed, 1);
    session.handle_input(now(SECOND), &frame(&dhcp(&[11, 1, 2, 3])));
    assert_eq!(frames(&mut session), Vec::<Vec<u8>>::new());
}
