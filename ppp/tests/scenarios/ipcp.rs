//! Tests IPCP negotiation of addresses and DNS servers (RFC 1332, RFC 1877).

use std::assert_matches;

use holdfast_ppp::{Cause, Counter, Direction, Ncp};

use crate::fixture::*;

const VJ_COMPRESSION: [u8; 6] = [2, 6, 0, 0x2d, 15, 1];

#[test]
fn s_130_zero_or_wrong_address_gets_a_nak_with_the_assigned_one() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    for address in [[0, 0, 0, 0], [192, 168, 1, 1]] {
        let request = [&[3, 6], &address[..]].concat();
        assert_eq!(bench.input(IPCP, REQUEST, 1, &request), [packet(IPCP, NAK, 1, &GOOD_IPCP)]);
    }
}

#[test]
fn s_130_missing_address_gets_two_naks_and_then_ends_the_link() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    for id in 1..3 {
        assert_eq!(bench.input(IPCP, REQUEST, id, &[]), [packet(IPCP, NAK, id, &GOOD_IPCP)]);
    }
    let output = bench.input(IPCP, REQUEST, 3, &[]);
    assert_matches!(
        output[..],
        [LinkOutput::Packet(IPCP, TERMINATE, ..), LinkOutput::Packet(LCP, TERMINATE, ..)]
    );
    let cause = Cause::NoAgreement(Ncp::Ipcp, Direction::Local);
    assert_eq!(bench.cause_by(seconds(10)), cause);
    assert_eq!((cause.code(), cause.protocol()), (19, IPCP));
}

#[test]
fn s_117_s_130_a_peer_that_insists_on_its_address_is_refused() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let foreign = [3, 6, 192, 168, 1, 1];
    for id in 0..5 {
        assert_eq!(bench.input(IPCP, REQUEST, id, &foreign), [packet(IPCP, NAK, id, &GOOD_IPCP)]);
    }
    assert_eq!(bench.input(IPCP, REQUEST, 5, &foreign), [packet(IPCP, REJECT, 5, &foreign)]);
    bench.input(IPCP, REQUEST, 6, &foreign);
    assert_eq!(bench.cause_by(seconds(20)), Cause::AddressRefused(Ncp::Ipcp));
}

#[test]
fn lost_naks_do_not_count_towards_max_failure() {
    for request in [&[3, 6, 0, 0, 0, 0][..], &[3, 6, 192, 168, 1, 1], &[]] {
        for changes_id in [false, true] {
            let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
            for copy in 0..10 {
                let id = if changes_id { copy } else { 0 };
                bench.run_until(seconds(id.into()));
                assert_eq!(bench.input(IPCP, REQUEST, id, request), [packet(IPCP, NAK, id, &GOOD_IPCP)]);
            }
            bench.input(IPCP, ACK, id, &options);
            assert_matches!(bench.input(IPCP, REQUEST, 10, &GOOD_IPCP)[..], [LinkOutput::Open(..)]);
        }
    }
}

#[test]
fn a_request_for_an_address_is_never_rejected_but_its_naks_are_bounded() {
    for (id_step, expected) in [(0, 25), (1, 15)] {
        let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
        let output: Vec<_> = (0..100)
            .flat_map(|copy| bench.input(IPCP, REQUEST, copy * id_step, &[3, 6, 0, 0, 0, 0]))
            .collect();
        let count = |wanted| {
            output
                .iter()
                .filter(|it| matches!(it, LinkOutput::Packet(IPCP, code, ..) if *code == wanted))
                .count()
        };
        assert_eq!([NAK, REJECT, TERMINATE].map(count), [expected, 0, 1]);
    }
}

#[test]
fn dns_server_is_offered_if_configured_and_otherwise_rejected() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let primary = [&GOOD_IPCP[..], &[129, 6, 0, 0, 0, 0]].concat();
    assert_eq!(bench.input(IPCP, REQUEST, 1, &primary), [packet(IPCP, NAK, 1, &[129, 6, 9, 9, 9, 9])]);
    let both = [&primary[..], &[131, 6, 0, 0, 0, 0]].concat();
    assert_eq!(bench.input(IPCP, REQUEST, 2, &both), [packet(IPCP, REJECT, 2, &[131, 6, 0, 0, 0, 0])]);
}

#[test]
fn compression_nbns_and_ip_addresses_options_are_rejected() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    for option in
        [&VJ_COMPRESSION[..], &[130, 6, 0, 0, 0, 0], &[132, 6, 0, 0, 0, 0], &[1, 10, 0, 0, 0, 0, 0, 0, 0, 0]]
    {
        let request = [&GOOD_IPCP[..], option].concat();
        assert_eq!(bench.input(IPCP, REQUEST, 1, &request), [packet(IPCP, REJECT, 1, option)]);
    }
}

#[test]
fn local_address_is_omitted_after_a_reject() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    let output = bench.input(IPCP, REJECT, id, &options);
    let (id, options) = last_request(&output, IPCP);
    assert_eq!(options, []);
    assert_eq!(bench.input(IPCP, ACK, id, &[]), []);
    assert_matches!(bench.input(IPCP, REQUEST, 1, &GOOD_IPCP)[..], [LinkOutput::Open(..)]);
}

#[test]
fn repeated_naks_of_the_local_address_end_the_link() {
    let (mut bench, mut id, options) = LinkFixture::in_network(config_without_auth());
    for _ in 0..5 {
        let output = bench.input(IPCP, NAK, id, &[3, 6, 1, 2, 3, 4]);
        let (next, same) = last_request(&output, IPCP);
        assert_eq!(same, options);
        id = next;
    }
    bench.input(IPCP, NAK, id, &[3, 6, 1, 2, 3, 4]);
    let cause = Cause::NoAgreement(Ncp::Ipcp, Direction::Peer);
    assert_eq!(bench.cause_by(seconds(10)), cause);
}

#[test]
fn ipcp_without_an_answer_ends_the_link() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let output = bench.run_until(seconds(27));
    let requests =
        output.iter().filter(|output| matches!(output, LinkOutput::Packet(IPCP, REQUEST, ..))).count();
    assert_eq!(requests, 9);
    assert_matches!(output.last(), Some(LinkOutput::Packet(LCP, TERMINATE, ..)));
    assert_eq!(bench.cause_by(seconds(40)), Cause::NcpTimeout(Ncp::Ipcp));
}

#[test]
fn s_137_ccp_is_protocol_rejected_and_the_link_stays() {
    let (mut bench, row) = LinkFixture::open(config_without_auth());
    let output = bench.input(0x80fd, REQUEST, 1, &[18, 6, 1, 0, 0, 0x40]);
    let rejected = [0x80, 0xfd, 1, 1, 0, 10, 18, 6, 1, 0, 0, 0x40];
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, PROTOCOL_REJECT, _, data)] if *data == rejected);
    assert_eq!(bench.link.row(), Some(&row));
    assert_eq!(bench.counts, [Counter::UnknownProtocol]);
}
