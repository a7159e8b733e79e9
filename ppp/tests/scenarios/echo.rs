//! Tests LCP echoes and dead peer detection on an open link (RFC 1661 §5.8).

use std::assert_matches;

use holdfast_ppp::{Cause, Counter, Ncp};

use crate::fixture::*;

fn our_magic(bench: &LinkFixture) -> [u8; 4] {
    bench.link.row().expect("open").local_magic.to_be_bytes()
}

/// Advances time until the link sends an echo. If a frame was received recently, the first timer only
/// postpones the echo, so a second one is run.
fn next_echo(bench: &mut LinkFixture) -> Vec<LinkOutput> {
    let output = bench.next_timer();
    if output.is_empty() { bench.next_timer() } else { output }
}

#[test]
fn open_link_answers_echo_requests_from_its_stored_state() {
    let (bench, row) = LinkFixture::open(config_without_auth());
    let mut resumed = LinkFixture::resume(config_without_auth(), &row, seconds(5), 99);
    for mut bench in [bench, LinkFixture::resume(config_without_auth(), &row, seconds(5), 1)] {
        let request = [&PEER_MAGIC.to_be_bytes()[..], b"hello"].concat();
        let reply = [&our_magic(&bench)[..], b"hello"].concat();
        assert_eq!(bench.input(LCP, ECHO, 3, &request), [packet(LCP, ECHO_REPLY, 3, &reply)]);
    }
    assert_eq!(resumed.input(LCP, 11, 3, &PEER_MAGIC.to_be_bytes()), []);
}

#[test]
fn echoes_before_lcp_is_open_are_dropped() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    assert_eq!(bench.input(LCP, ECHO, 3, &PEER_MAGIC.to_be_bytes()), []);
    assert_eq!(bench.counts, [Counter::WrongPhase]);
}

#[test]
fn s_121_code_reject_of_our_echo_stops_echoes() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let output = next_echo(&mut bench);
    let [LinkOutput::Packet(LCP, ECHO, id, magic)] = &output[..] else { panic!("{output:?}") };
    let rejected = [&[ECHO, *id, 0, 8], &magic[..]].concat();
    assert_eq!(bench.input(LCP, CODE_REJECT, 1, &rejected), []);
    assert_eq!(bench.link.poll_timeout(), None);
    assert!(bench.link.row().is_some());
}

#[test]
fn s_125_echo_request_with_a_looped_or_wrong_magic_is_not_answered() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let own = our_magic(&bench);
    assert_eq!(bench.input(LCP, ECHO, 3, &own), []);
    assert_eq!(bench.input(LCP, ECHO, 3, &[9, 9, 9, 9]), []);
    assert_eq!(bench.counts, [Counter::LoopedEcho, Counter::ForeignMagic]);
    assert_eq!(bench.input(LCP, ECHO, 3, &[0; 4]), [packet(LCP, ECHO_REPLY, 3, &own)]);
}

#[test]
fn s_126_echo_data_is_returned_up_to_the_peer_mru() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let own = our_magic(&bench);
    let request = [&PEER_MAGIC.to_be_bytes()[..], &[0x5a; 1400]].concat();
    let reply = [&own[..], &[0x5a; 1400]].concat();
    assert_eq!(bench.input(LCP, ECHO, 3, &request), [packet(LCP, ECHO_REPLY, 3, &reply)]);
    let request = [&PEER_MAGIC.to_be_bytes()[..], &[0x5a; 3000]].concat();
    let output = bench.input(LCP, ECHO, 4, &request);
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, ECHO_REPLY, 4, data)] if data.len() == 1488);
}

#[test]
fn echo_timeout_ends_the_link_without_a_terminate_request() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    for _ in 0..3 {
        assert_matches!(next_echo(&mut bench)[..], [LinkOutput::Packet(LCP, ECHO, ..)]);
    }
    assert_eq!(bench.next_timer(), [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Finished(Cause::EchoTimeout)]);
    assert_eq!(bench.link.poll_timeout(), None);
}

#[test]
fn replies_and_data_keep_a_link_alive() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    for _ in 0..20 {
        let output = next_echo(&mut bench);
        assert_matches!(output[..], [LinkOutput::Packet(LCP, ECHO, ..)]);
        // Any identifier will do.
        assert_eq!(bench.input(LCP, ECHO_REPLY, 200, &PEER_MAGIC.to_be_bytes()), []);
    }
    for _ in 0..20 {
        bench.now += seconds(10);
        bench.link.note_received(bench.now);
        assert_eq!(bench.run_until(bench.now), []);
    }
}

#[test]
fn echo_reply_with_any_magic_number_keeps_the_link_alive() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    for _ in 0..20 {
        let output = next_echo(&mut bench);
        assert_matches!(output[..], [LinkOutput::Packet(LCP, ECHO, ..)]);
        assert_eq!(bench.input(LCP, ECHO_REPLY, 1, &[9, 9, 9, 9]), []);
    }
    assert!(bench.link.row().is_some());
}

#[test]
fn unanswered_probe_ends_the_link_after_the_probe_timeout() {
    for answers in [true, false] {
        let (mut bench, _) = LinkFixture::open(config_without_auth());
        bench.link.probe(bench.now, seconds(2));
        let output = bench.drain();
        assert_matches!(output[..], [LinkOutput::Packet(LCP, ECHO, ..)]);
        if answers {
            bench.input(LCP, ECHO_REPLY, 1, &PEER_MAGIC.to_be_bytes());
        }
        let output = bench.run_until(bench.now + seconds(2));
        let is_over = output.iter().any(|output| matches!(output, LinkOutput::Finished(Cause::EchoTimeout)));
        assert_eq!(is_over, !answers, "{output:?}");
    }
}
