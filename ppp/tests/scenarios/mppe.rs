//! Tests MPPE negotiation with CCP, which runs before the network protocols.

use std::assert_matches;

use holdfast_ppp::mppe::{Keys, Mode, Status};

use crate::fixture::*;

const CCP: u16 = 0x80fd;
const RESET_REQUEST: u8 = 14;
const RESET_ACK: u8 = 15;

const STATELESS_128: [u8; 6] = [18, 6, 1, 0, 0, 0x40];

/// Returns a link that has just authenticated its peer, and its outputs since then.
fn authenticated_link(mode: Mode, keys: Option<Keys>) -> (LinkFixture, Vec<LinkOutput>) {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let serial = expect_auth_serial(&bench.open_lcp(&output));
    bench.link.request_mppe(mode, keys);
    let output = bench.verdict(serial, accept());
    (bench, output)
}

/// A link whose CCP Configure-Request, with this identifier, is unanswered.
fn negotiating(mode: Mode) -> (LinkFixture, u8) {
    let (bench, output) = authenticated_link(mode, Some(Keys::new([1; 16], [2; 16])));
    let (id, _) = last_request(&output, CCP);
    assert_eq!(output, [packet(CCP, REQUEST, id, &STATELESS_128)]);
    (bench, id)
}

fn open() -> LinkFixture {
    let (mut bench, id) = negotiating(Mode::Required);
    // An early IPCP request is answered only when CCP is open.
    assert_eq!(bench.input(IPCP, REQUEST, 7, &GOOD_IPCP), []);
    assert_eq!(bench.input(CCP, ACK, id, &STATELESS_128), []);
    assert_eq!(bench.link.mppe_keys(), None);
    let output = bench.input(CCP, REQUEST, 1, &STATELESS_128);
    assert_eq!(output[0], packet(CCP, ACK, 1, &STATELESS_128));
    let serial = expect_open_serial(&bench.ack_request(&output, IPCP));
    bench.accept_commit(serial);
    assert_eq!(bench.link.mppe_keys(), Some(&Keys::new([1; 16], [2; 16])));
    bench
}

fn contains_packet(output: &[LinkOutput], protocol: u16, code: u8) -> bool {
    output.iter().any(|output| matches!(output, LinkOutput::Packet(p, c, ..) if (*p, *c) == (protocol, code)))
}

#[test]
fn weaker_modes_get_a_nak_and_compression_gets_a_reject() {
    // 40 bits, 56 bits, stateful, all lengths, and with MPPC.
    for [mode, bits] in [[1, 0x20], [1, 0x80], [0, 0x40], [1, 0xe0], [1, 0x41]] {
        let (mut bench, _) = negotiating(Mode::Required);
        let output = bench.input(CCP, REQUEST, 1, &[18, 6, mode, 0, 0, bits]);
        assert_eq!(output, [packet(CCP, NAK, 1, &STATELESS_128)]);
    }
    let (mut bench, _) = negotiating(Mode::Required);
    assert_eq!(bench.input(CCP, REQUEST, 1, &[]), [packet(CCP, NAK, 1, &STATELESS_128)]);
    let deflate = [26, 4, 0x78, 0];
    let output = bench.input(CCP, REQUEST, 2, &[&STATELESS_128[..], &deflate].concat());
    assert_eq!(output, [packet(CCP, REJECT, 2, &deflate)]);
}

#[test]
fn peer_refusing_mppe_ends_the_link_only_if_mppe_is_required() {
    let refusals: [fn(&mut LinkFixture, u8) -> Vec<LinkOutput>; 8] = [
        |bench, id| bench.input(CCP, TERMINATE_ACK, id, &[]),
        |bench, id| bench.input(CCP, REJECT, id, &[18, 6, 0, 0, 0, 0]),
        |bench, id| bench.input(CCP, ACK, id, &[18, 6, 0, 0, 0, 0x40]),
        |bench, id| bench.input(CCP, REJECT, id, &STATELESS_128),
        |bench, _| bench.input(CCP, TERMINATE, 1, &[]),
        |bench, _| bench.input(LCP, PROTOCOL_REJECT, 1, &[0x80, 0xfd, 1, 1, 0, 4]),
        |bench, _| (0..20).flat_map(|id| bench.input(CCP, REQUEST, id, &[18, 6, 1, 0, 0, 0x20])).collect(),
        |bench, _| {
            bench.input(IPCP, REQUEST, 7, &GOOD_IPCP);
            bench.run_until(seconds(120))
        },
    ];
    for (number, refuse) in refusals.into_iter().enumerate() {
        for (mode, continues) in [(Mode::Required, false), (Mode::Optional, true)] {
            let (mut bench, id) = negotiating(mode);
            let output = refuse(&mut bench, id);
            assert_eq!(contains_packet(&output, IPCP, REQUEST), continues, "{number}: {output:?}");
            assert!(continues || contains_packet(&output, LCP, TERMINATE), "{number}: {output:?}");
            assert_eq!(bench.link.mppe_status() == Status::Off, continues, "{number}");
        }
    }
}

#[test]
fn closing_link_no_longer_waits_for_the_auth_result() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let serial = expect_auth_serial(&bench.open_lcp(&output));
    assert!(bench.link.awaits_verdict(serial) && !bench.link.awaits_verdict(serial + 1));
    bench.close(holdfast_ppp::Cause::Administrative);
    assert!(!bench.link.awaits_verdict(serial));
}

#[test]
fn without_keys_ccp_does_not_start() {
    let (bench, output) = authenticated_link(Mode::Required, None);
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, TERMINATE, ..)]);
    assert_eq!(bench.link.mppe_status(), Status::NoKeys);
    let (_, output) = authenticated_link(Mode::Optional, None);
    assert_matches!(&output[..], [LinkOutput::Packet(IPCP, REQUEST, ..)]);
}

#[test]
fn ccp_reset_and_duplicate_request_are_acked_and_mppe_stays_on() {
    let mut bench = open();
    assert_eq!(bench.input(CCP, RESET_REQUEST, 9, &[]), [packet(CCP, RESET_ACK, 9, &[])]);
    assert_eq!(bench.input(CCP, REQUEST, 1, &STATELESS_128), [packet(CCP, ACK, 1, &STATELESS_128)]);
    assert_eq!(bench.link.mppe_status(), Status::On);
}

#[test]
fn stopping_or_restarting_ccp_ends_the_link_even_after_a_failover() {
    let row = open().link.row().cloned().expect("the link is open");
    for (code, data) in [(TERMINATE, &[][..]), (REQUEST, &STATELESS_128)] {
        let mut bench = LinkFixture::resume(config_without_auth(), &row, seconds(60), 2);
        bench.link.resume_mppe();
        bench.link.set_data_seen();
        let output = bench.input(CCP, code, 2, data);
        assert_matches!(&output[..], [LinkOutput::Leave(_, Some(_))]);
        assert_eq!(bench.link.mppe_status(), Status::Interrupted);
    }
}

#[test]
fn optional_mppe_is_skipped_if_the_peer_stops_responding() {
    let (mut bench, id) = negotiating(Mode::Optional);
    bench.input(CCP, ACK, id, &STATELESS_128);
    assert!(!contains_packet(&bench.run_until(seconds(7)), IPCP, REQUEST));
    assert!(contains_packet(&bench.run_until(seconds(10)), IPCP, REQUEST));
}

#[test]
fn late_ccp_request_for_another_mode_interrupts_mppe() {
    let mut bench = open();
    bench.run_until(seconds(5));
    bench.input(CCP, REQUEST, 2, &[]);
    assert_eq!(bench.link.mppe_status(), Status::Interrupted);
}
