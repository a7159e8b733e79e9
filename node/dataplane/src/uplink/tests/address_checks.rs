//! Tests the checks of the source and destination addresses in a subscriber's packets.

use std::assert_matches;

use super::*;

/// Addresses inside and outside the IPv6 prefix of session 13.
const INSIDE: [u8; 16] = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1];
const OUTSIDE: [u8; 16] = [0x20, 1, 0x0d, 0xb8, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1];

#[test]
fn client_broadcasts_are_counted_as_harmless_link_scope_drops() {
    let mut bench = UplinkFixture::new();
    let nets = ["224.0.0.0/3", "192.0.2.9/32"].map(|net| net.parse().expect("a prefix"));
    let protected = crate::protect::ProtectedAddresses::new(nets, [], Vec::new());
    bench.table.apply(TableUpdate::Protected(protected.into()));
    for (source, to, reason) in [
        (SUBSCRIBER, [255; 4], DropReason::LinkScope),
        (SUBSCRIBER, [224, 0, 0, 252], DropReason::LinkScope),
        ([0; 4], [255; 4], DropReason::LinkScope),
        ([192, 168, 1, 2], [239, 255, 255, 250], DropReason::LinkScope),
        (SUBSCRIBER, [192, 0, 2, 9], DropReason::Protected),
    ] {
        let frame = in_ppp(&[0xff, 3, 0, 0x21], &ipv4(source, to, 67));
        assert_eq!(bench.input_frame(10, &frame), UplinkAction::Drop(reason), "{to:?}");
    }
}

#[test]
fn s_99_a_foreign_source_address_drops() {
    let mut bench = UplinkFixture::new();
    let mut verdict = |session, source| bench.input_frame(session, &from_source(source));
    assert_eq!(verdict(10, [10, 0, 0, 2]), UplinkAction::Drop(DropReason::SourceAddress));
    assert_eq!(verdict(10, [10, 8, 0, 7]), UplinkAction::Drop(DropReason::SourceAddress));
    assert_matches!(
        verdict(13, [10, 8, 0, 7]),
        UplinkAction::Packet { .. },
        "a prefix behind the subscriber"
    );
    assert_eq!(bench.dropped(10, DropReason::SourceAddress), 2);
}

#[test]
fn s_99_source_address_belongs_to_the_most_specific_route() {
    let mut bench = UplinkFixture::new();
    let mut inside = session(4, 14, [10, 8, 0, 7]);
    inside.ipv6 = true;
    let routes = ["2001:db8:0:7::/64", "10.8.0.16/28", "10.0.0.0/8"];
    inside.routes = routes.map(|net| net.parse().expect("a prefix")).into();
    bench.table.apply(TableUpdate::Session(inside));
    let mut may = |session: u16, source: &str| {
        let frame = match source.parse().expect("valid address") {
            std::net::IpAddr::V4(source) => from_source(source.octets()),
            std::net::IpAddr::V6(source) => in_ppp(&[0xff, 3, 0, 0x57], &udp6(source.octets(), FAR, 53)),
        };
        matches!(bench.input_frame(session, &frame), UplinkAction::Packet { .. })
    };
    for (source, wide, narrow) in [
        ("10.8.0.7", false, true),
        ("10.8.0.17", false, true),
        ("10.8.0.9", true, false),
        ("10.0.0.4", true, false),
        ("10.9.0.1", false, true),
        ("2001:db8:0:7::1", false, true),
        ("2001:db8:0:8::1", true, false),
    ] {
        assert_eq!((may(13, source), may(14, source)), (wide, narrow), "{source}");
    }
}

#[test]
fn s_99_ipv6_source_check_allows_link_local_dhcpv6_and_rs() {
    let mut bench = UplinkFixture::new();
    let mut udp = |session, source, to, port| {
        bench.input_frame(session, &in_ppp(&[0xff, 3, 0, 0x57], &udp6(source, to, port)))
    };
    assert_matches!(udp(13, INSIDE, FAR, 53), UplinkAction::Packet { .. });
    assert_matches!(
        udp(13, OUTSIDE, FAR, 53),
        UplinkAction::ForeignSource { .. },
        "the subscriber gets an ICMP error"
    );
    assert_matches!(udp(13, LINK_LOCAL, GROUP, 547), UplinkAction::Ppp { .. }, "DHCPv6");
    assert_eq!(udp(10, LINK_LOCAL, GROUP, 547), UplinkAction::Drop(DropReason::NotOpen), "no IPv6 there");
    for source in [LINK_LOCAL, [0; 16]] {
        let frame = in_ppp(&[0x57], &icmp6(source, GROUP, 133));
        assert_matches!(bench.input_frame(13, &frame), UplinkAction::Ppp { .. });
    }
    assert_eq!(bench.dropped(13, DropReason::SourceAddress), 1);
}

#[test]
fn s_99_ipv6_gateway_answers_pings_only_from_valid_sources() {
    let mut bench = UplinkFixture::new();
    let subscriber = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
    let mut ping = |source, to| bench.input_frame(13, &in_ppp(&[0x57], &icmp6(source, to, 128)));
    for source in [subscriber, INSIDE] {
        let verdict = ping(source, LINK_LOCAL);
        assert_matches!(verdict, UplinkAction::Echo { .. });
    }
    assert_eq!(ping(OUTSIDE, LINK_LOCAL), UplinkAction::Drop(DropReason::SourceAddress));
    assert_eq!(ping(LINK_LOCAL, subscriber), UplinkAction::Drop(DropReason::LinkScope));
}

#[test]
fn link_scope_ipv6_never_reaches_the_core() {
    let mut bench = UplinkFixture::new();
    let other = [0x20, 1, 0x0d, 0xb8, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 1];
    let cases = [
        (LINK_LOCAL, GROUP, "to a group"),
        (LINK_LOCAL, FAR, "from the link"),
        (INSIDE, LINK_LOCAL, "to the link"),
        (INSIDE, GROUP, "from an address of its own to a group"),
        ([0; 16], FAR, "from nowhere"),
        (INSIDE, [0; 16], "to nowhere"),
        (INSIDE, other, "to a prefix of its own"),
    ];
    for (source, to, what) in cases {
        let frame = in_ppp(&[0x57], &udp6(source, to, 53));
        let verdict = bench.input_frame(13, &frame);
        assert_eq!(verdict, UplinkAction::Drop(DropReason::LinkScope), "{what}");
    }
}

#[test]
fn s_139_subscriber_cannot_act_as_ipv6_router_or_dhcpv6_server() {
    let mut bench = UplinkFixture::new();
    for packet in [
        icmp6(LINK_LOCAL, GROUP, 134),
        icmp6(INSIDE, FAR, 134),
        icmp6(LINK_LOCAL, GROUP, 137),
        udp6(LINK_LOCAL, GROUP, 546),
        udp6(INSIDE, FAR, 546),
    ] {
        let verdict = bench.input_frame(13, &in_ppp(&[0x57], &packet));
        assert_eq!(verdict, UplinkAction::Drop(DropReason::Guard));
    }
}

fn udp6(source: [u8; 16], to: [u8; 16], port: u16) -> Vec<u8> {
    ip_packet(source, to, 1).udp(546, port, &[1])
}

fn icmp6(source: [u8; 16], to: [u8; 16], kind: u8) -> Vec<u8> {
    ip_packet(source, to, 255).icmp(kind, 0, &[])
}

#[test]
fn the_ppp_protocol_and_the_ip_version_must_agree() {
    let mut bench = UplinkFixture::new();
    let frame = in_ppp(&[0x57], &ipv4(SUBSCRIBER, [192, 0, 2, 9], 53));
    assert_eq!(bench.input_frame(10, &frame), UplinkAction::Drop(DropReason::MalformedIp));
    assert_eq!(bench.input_frame(10, &[0x21, 0x45, 0, 0]), UplinkAction::Drop(DropReason::MalformedIp));
}

#[test]
fn s_100_subscriber_packets_to_a_tunnel_endpoint_are_dropped() {
    let mut bench = UplinkFixture::new();
    let to = |destination: [u8; 4], port: u16| {
        data(10, None, &in_ppp(&[0x21], &ipv4(SUBSCRIBER, destination, port)))
    };
    assert_eq!(bench.input(&to(ENDPOINT, 1701)), UplinkAction::Drop(DropReason::Recursion));
    assert_eq!(bench.input(&to(ENDPOINT, 53)), UplinkAction::Drop(DropReason::Recursion));
    assert_eq!(bench.dropped(10, DropReason::Recursion), 2);
    assert_matches!(bench.input(&to([192, 0, 2, 9], 1701)), UplinkAction::Packet { .. }, "a third-party LNS");
    bench.policy.own_address = ENDPOINT.into();
    assert_eq!(bench.input(&to(ENDPOINT, 1701)), UplinkAction::Drop(DropReason::Recursion));
    assert_matches!(
        bench.input(&to(ENDPOINT, 53)),
        UplinkAction::Packet { .. },
        "it is our address inside too"
    );
}
