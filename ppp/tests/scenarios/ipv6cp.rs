//! Tests IPV6CP negotiation of interface identifiers (RFC 5072).

use std::assert_matches;

use holdfast_ppp::{Cause, Counter, Direction, Ipv6cpConfig, LinkConfig, Ncp, NcpConfig};

use crate::fixture::*;

const ZERO: [u8; 8] = [0; 8];

/// The option that carries an identifier.
fn option(id: [u8; 8]) -> Vec<u8> {
    [&[1, 10], &id[..]].concat()
}

/// Returns a link that allows only IPV6CP, and the identifier and options of its Configure-Request.
fn ipv6_only_link(config: Ipv6cpConfig) -> (LinkFixture, u8, Vec<u8>) {
    let (bench, output) = LinkFixture::authorized(config_without_auth(), accept_with(None, Some(config)));
    let (id, options) = last_request(&output, IPV6CP);
    (bench, id, options)
}

fn reply_to_options(config: Ipv6cpConfig, options: &[u8]) -> (u8, Vec<u8>) {
    let (mut bench, _, _) = ipv6_only_link(config);
    match &bench.input(IPV6CP, REQUEST, 1, options)[..] {
        [LinkOutput::Packet(IPV6CP, code, 1, data)] => (*code, data.clone()),
        other => panic!("{other:?}"),
    }
}

fn negotiated_config(row: &holdfast_ppp::OpenLink) -> Ipv6cpConfig {
    match row.ncps[..] {
        [ncp] => match ncp.config {
            NcpConfig::Ipv6cp(config) => config,
            NcpConfig::Ipcp(_) => panic!("{row:?}"),
        },
        _ => panic!("{row:?}"),
    }
}

#[test]
fn configure_request_carries_the_local_interface_id() {
    let (_, _, options) = ipv6_only_link(ipv6cp_config());
    assert_eq!(options, option(LOCAL_ID));
}

#[test]
fn identifier_chosen_by_the_peer_is_accepted_and_stored() {
    let (mut bench, id, options) = ipv6_only_link(ipv6cp_config());
    assert_eq!(bench.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP), []);
    let output = bench.input(IPV6CP, ACK, id, &options);
    let [LinkOutput::Open(serial, row)] = &output[..] else { panic!("{output:?}") };
    assert_eq!(negotiated_config(row).peer, GOOD_IPV6CP[2..]);
    assert_eq!((negotiated_config(row).local, &row.granted[..]), (LOCAL_ID, &[][..]));
    let output = bench.accept_commit(*serial);
    assert_eq!(output, [packet(IPV6CP, ACK, 7, &GOOD_IPV6CP), LinkOutput::Up(Ncp::Ipv6cp)]);
}

#[test]
fn s_131_zero_or_colliding_id_gets_a_nak_or_a_reject_if_both_are_zero() {
    let kept = (NAK, option(PEER_ID));
    assert_eq!(reply_to_options(ipv6cp_config(), &option(ZERO)), kept);
    assert_eq!(reply_to_options(ipv6cp_config(), &option(LOCAL_ID)), kept);
    let none = Ipv6cpConfig { local: ZERO, peer: ZERO, fixed: false };
    assert_eq!(reply_to_options(none, &option(ZERO)), (REJECT, option(ZERO)));
}

#[test]
fn s_131_suggested_id_is_nonzero_distinct_and_has_the_u_bit_clear() {
    for peer in [ZERO, LOCAL_ID] {
        let config = Ipv6cpConfig { peer, ..ipv6cp_config() };
        let (code, options) = reply_to_options(config, &option(ZERO));
        let id: [u8; 8] = options[2..].try_into().expect("eight octets");
        assert_eq!(code, NAK);
        assert!(id != ZERO && id != LOCAL_ID && id[0] & 2 == 0, "{id:02x?}");
    }
}

#[test]
fn peer_gets_a_nak_until_it_uses_its_configured_interface_id() {
    let config = Ipv6cpConfig { fixed: true, ..ipv6cp_config() };
    assert_eq!(reply_to_options(config, &GOOD_IPV6CP), (NAK, option(PEER_ID)));
    let (mut bench, id, options) = ipv6_only_link(config);
    bench.input(IPV6CP, ACK, id, &options);
    let output = bench.input(IPV6CP, REQUEST, 2, &option(PEER_ID));
    assert_matches!(&output[..], [LinkOutput::Open(_, row)] if negotiated_config(row) == config);
}

#[test]
fn compression_a_second_identifier_and_unknown_options_are_rejected() {
    for bad in [&[2, 4, 0, 0x4f][..], &option(PEER_ID), &[77, 2]] {
        let request = [&GOOD_IPV6CP[..], bad].concat();
        assert_eq!(reply_to_options(ipv6cp_config(), &request), (REJECT, bad.to_vec()));
    }
    assert_eq!(
        reply_to_options(ipv6cp_config(), &[1, 6, 1, 2, 3, 4]),
        (NAK, option(PEER_ID)),
        "an identifier of another length"
    );
}

#[test]
fn missing_identifier_gets_two_naks_and_then_ends_the_protocol() {
    let (mut bench, _, _) = ipv6_only_link(ipv6cp_config());
    for id in 1..3 {
        assert_eq!(bench.input(IPV6CP, REQUEST, id, &[]), [packet(IPV6CP, NAK, id, &option(PEER_ID))]);
    }
    bench.input(IPV6CP, REQUEST, 3, &[]);
    let cause = Cause::NoAgreement(Ncp::Ipv6cp, Direction::Local);
    assert_eq!(bench.cause_by(seconds(10)), cause);
}

#[test]
fn s_117_s_131_peer_that_insists_on_a_zero_interface_id_is_refused() {
    let (mut bench, _, _) = ipv6_only_link(ipv6cp_config());
    for id in 0..15 {
        assert_eq!(
            bench.input(IPV6CP, REQUEST, id, &option(ZERO)),
            [packet(IPV6CP, NAK, id, &option(PEER_ID))]
        );
    }
    bench.input(IPV6CP, REQUEST, 15, &option(ZERO));
    assert_eq!(bench.cause_by(seconds(20)), Cause::NoAgreement(Ncp::Ipv6cp, Direction::Local));
}

#[test]
fn peer_that_insists_on_the_local_interface_id_is_refused() {
    let (mut bench, _, own) = ipv6_only_link(ipv6cp_config());
    (0..5).for_each(|id| _ = bench.input(IPV6CP, REQUEST, id, &own));
    assert_eq!(bench.input(IPV6CP, REQUEST, 5, &own), [packet(IPV6CP, REJECT, 5, &own)]);
    bench.input(IPV6CP, REQUEST, 6, &own);
    assert_eq!(bench.cause_by(seconds(20)), Cause::AddressRefused(Ncp::Ipv6cp));
}

#[test]
fn identifier_from_a_nak_is_adopted_unless_zero_or_colliding() {
    let wanted = [0x40, 0, 0, 0, 0, 0, 0, 4];
    let (mut bench, id, _) = ipv6_only_link(ipv6cp_config());
    let output = bench.input(IPV6CP, NAK, id, &option(wanted));
    assert_eq!(last_request(&output, IPV6CP).1, option(wanted));
    for bad in [ZERO, PEER_ID] {
        let (mut bench, id, options) = ipv6_only_link(ipv6cp_config());
        let output = bench.input(IPV6CP, NAK, id, &option(bad));
        let (_, next) = last_request(&output, IPV6CP);
        assert!(next != option(bad) && next != options, "{next:02x?}");
    }
}

#[test]
fn negotiated_local_interface_id_is_stored() {
    let wanted = [0x40, 0, 0, 0, 0, 0, 0, 4];
    let (mut bench, id, _) = ipv6_only_link(ipv6cp_config());
    // The peer's request arrives first. It is acceptable, but its Ack is held until the link's state is
    // committed.
    assert_eq!(bench.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP), []);
    let output = bench.input(IPV6CP, NAK, id, &option(wanted));
    let output = bench.ack_request(&output, IPV6CP);
    let [LinkOutput::Open(serial, row)] = &output[..] else { panic!("{output:?}") };
    assert_eq!(negotiated_config(row).local, wanted);
    assert_eq!(
        bench.accept_commit(*serial),
        [packet(IPV6CP, ACK, 7, &GOOD_IPV6CP), LinkOutput::Up(Ncp::Ipv6cp)]
    );
}

#[test]
fn local_identifier_is_omitted_after_a_reject() {
    let (mut bench, id, options) = ipv6_only_link(ipv6cp_config());
    let output = bench.input(IPV6CP, REJECT, id, &options);
    let (id, options) = last_request(&output, IPV6CP);
    assert_eq!(options, []);
    assert_eq!(bench.input(IPV6CP, ACK, id, &[]), []);
    assert_matches!(bench.input(IPV6CP, REQUEST, 1, &GOOD_IPV6CP)[..], [LinkOutput::Open(..)]);
}

#[test]
fn repeated_naks_of_the_local_identifier_end_the_protocol() {
    let (mut bench, mut id, _) = ipv6_only_link(ipv6cp_config());
    for last in 0..5 {
        let output = bench.input(IPV6CP, NAK, id, &option([0x40, 0, 0, 0, 0, 0, 0, last]));
        id = last_request(&output, IPV6CP).0;
    }
    bench.input(IPV6CP, NAK, id, &option(ZERO));
    let cause = Cause::NoAgreement(Ncp::Ipv6cp, Direction::Peer);
    assert_eq!(bench.cause_by(seconds(10)), cause);
}

#[test]
fn unauthorized_ncp_gets_a_protocol_reject_and_the_link_stays_up() {
    let (mut bench, row) = LinkFixture::open(config_without_auth());
    let output = bench.input(IPV6CP, REQUEST, 1, &GOOD_IPV6CP);
    let rejected = [&[0x80, 0x57, 1, 1, 0, 14][..], &GOOD_IPV6CP].concat();
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, PROTOCOL_REJECT, _, data)] if *data == rejected);
    assert_eq!((bench.link.row(), &bench.counts[..]), (Some(&row), &[Counter::UnknownProtocol][..]));
    // Likewise, an IPv6-only link rejects IPCP.
    let (mut bench, _, _) = ipv6_only_link(ipv6cp_config());
    let output = bench.input(IPCP, REQUEST, 1, &GOOD_IPCP);
    assert_matches!(output[..], [LinkOutput::Packet(LCP, PROTOCOL_REJECT, ..)]);
}

#[test]
fn ipv6_only_link_is_restored_from_its_stored_state() {
    let (mut bench, id, options) = ipv6_only_link(ipv6cp_config());
    bench.input(IPV6CP, ACK, id, &options);
    let output = bench.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP);
    let [LinkOutput::Open(_, row)] = &output[..] else { panic!("{output:?}") };
    let mut again = LinkFixture::resume(LinkConfig::default(), row, seconds(1), 5);
    assert_eq!(again.link.row(), Some(row));
    // The peer retransmits because the Configure-Ack was lost.
    assert_eq!(again.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP), [packet(IPV6CP, ACK, 7, &GOOD_IPV6CP)]);
}
