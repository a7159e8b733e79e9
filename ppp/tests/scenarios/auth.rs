//! Tests PAP, CHAP and MS-CHAPv2 in the server role (RFC 1334, RFC 1994, RFC 2759).

use std::assert_matches;

use holdfast_ppp::auth::ms_chap;
use holdfast_ppp::{AuthMethod, Cause, Counter, Credential, LinkConfig, Secret, Verdict};
use md5::{Digest, Md5};

use crate::fixture::*;

fn config(method: AuthMethod) -> LinkConfig {
    LinkConfig { auth: vec![method], local_name: b"lns".to_vec(), ..LinkConfig::default() }
}

/// Returns a link in the authentication phase, and its outputs on entering that phase.
fn authenticating(method: AuthMethod) -> (LinkFixture, Vec<LinkOutput>) {
    let (mut bench, output) = LinkFixture::start(config(method));
    let output = bench.open_lcp(&output);
    (bench, output)
}

fn challenge_in(output: &[LinkOutput]) -> (u8, [u8; 16]) {
    match output {
        [LinkOutput::Packet(CHAP, 1, id, data)] => {
            assert_eq!((data[0], &data[17..]), (16, &b"lns"[..]));
            (*id, data[1..17].try_into().unwrap())
        }
        other => panic!("{other:?}"),
    }
}

fn md5_response(id: u8, password: &[u8], challenge: &[u8; 16]) -> Vec<u8> {
    let value = Md5::new().chain_update([id]).chain_update(password).chain_update(challenge).finalize();
    [&[16], &value[..], b"user"].concat()
}

fn ms_chap_response(challenge: &[u8; 16]) -> Vec<u8> {
    let peer_challenge = [0x21; 16];
    let hash = ms_chap::nt_password_hash(b"clientPass").unwrap();
    let challenge = ms_chap::challenge_hash(&peer_challenge, challenge, b"User");
    let mut value = [0; 49];
    value[..16].copy_from_slice(&peer_challenge);
    value[24..48].copy_from_slice(&ms_chap::nt_response(&challenge, &hash));
    [&[49], &value[..], b"User"].concat()
}

/// Returns a link that has received an MS-CHAPv2 Response, with that packet's identifier and the link's outputs.
fn after_ms_chap_response() -> (LinkFixture, u8, Vec<LinkOutput>) {
    let (mut bench, output) = authenticating(AuthMethod::MsChapV2);
    let (id, challenge) = challenge_in(&output);
    let output = bench.input(CHAP, 2, id, &ms_chap_response(&challenge));
    (bench, id, output)
}

fn accept_with_message(message: &[u8], ms_chap_success: Option<Vec<u8>>) -> Verdict {
    Verdict::Accept { ipcp: Some(ipcp_config()), ipv6cp: None, message: message.to_vec(), ms_chap_success }
}

#[test]
fn pap_success_starts_ipcp() {
    let (mut bench, output) = authenticating(AuthMethod::Pap);
    assert_eq!(output, []);
    let output = bench.input(PAP, 1, 4, b"\x04user\x06secret");
    let [LinkOutput::Authenticate(serial, request)] = &output[..] else { panic!("{output:?}") };
    assert_eq!(request.name, b"user");
    assert!(request.verify(&Secret::new(*b"secret")).is_some());
    let output = bench.verdict(*serial, accept_with_message(b"hi", None));
    assert_eq!(output[0], packet(PAP, 2, 4, b"\x02hi"));
    assert_eq!(last_request(&output, IPCP).1, [3, 6, 10, 0, 0, 1]);
}

#[test]
fn s_127_retransmitted_pap_request_is_verified_only_once() {
    let (mut bench, _) = authenticating(AuthMethod::Pap);
    let serial = expect_auth_serial(&bench.input(PAP, 1, 4, b"\x04user\x06secret"));
    assert_eq!(bench.input(PAP, 1, 4, b"\x04user\x06secret"), []);
    // A retransmission may have a new identifier. The reply uses the latest one.
    assert_eq!(bench.input(PAP, 1, 5, b"\x04user\x06secret"), []);
    assert_eq!(bench.counts, [Counter::AuthRepeated; 2]);
    let output = bench.verdict(serial, accept());
    assert_eq!(output[0], packet(PAP, 2, 5, b"\0"));
    // In the network phase, a retransmission still gets the same reply.
    assert_eq!(bench.input(PAP, 1, 6, b"\x04user\x06secret"), [packet(PAP, 2, 6, b"\0")]);
}

#[test]
fn a_pap_nak_ends_the_link() {
    let (mut bench, _) = authenticating(AuthMethod::Pap);
    let serial = expect_auth_serial(&bench.input(PAP, 1, 4, b"\x04user\x05wrong"));
    let output = bench.verdict(serial, reject(b"no"));
    assert_eq!(output[0], packet(PAP, 3, 4, b"\x02no"));
    let [_, LinkOutput::Packet(LCP, TERMINATE, id, _)] = output[..] else { panic!("{output:?}") };
    let cause = Cause::AuthFailed(Some(AuthMethod::Pap));
    assert_eq!(bench.input(LCP, TERMINATE_ACK, id, &[]), [LinkOutput::Finished(cause)]);
    assert_eq!((cause.code(), cause.protocol()), (16, PAP));
}

#[test]
fn chap_retransmits_the_same_challenge_until_the_timeout() {
    let (mut bench, output) = authenticating(AuthMethod::ChapMd5);
    let challenge = challenge_in(&output);
    for repeat in 1..10 {
        let output = bench.next_timer();
        assert_eq!((challenge_in(&output), bench.now), (challenge, seconds(3 * repeat)));
    }
    let output = bench.next_timer();
    assert_matches!(output[..], [LinkOutput::Packet(LCP, TERMINATE, ..)]);
    assert_eq!(bench.cause_by(seconds(40)), Cause::AuthTimeout(Some(AuthMethod::ChapMd5)));
}

#[test]
fn s_128_wrong_response_id_is_dropped_and_duplicate_gets_same_reply() {
    let (mut bench, output) = authenticating(AuthMethod::ChapMd5);
    let (id, challenge) = challenge_in(&output);
    let response = md5_response(id, b"secret", &challenge);
    assert_eq!(bench.input(CHAP, 2, id.wrapping_sub(1), &response), []);
    let output = bench.input(CHAP, 2, id, &response);
    let [LinkOutput::Authenticate(serial, request)] = &output[..] else { panic!("{output:?}") };
    assert_matches!(&request.credential, Credential::ChapMd5 { id: with, .. } if *with == id);
    assert!(request.verify(&Secret::new(*b"secret")).is_some());
    assert_eq!(bench.input(CHAP, 2, id, &response), []);
    let output = bench.verdict(*serial, accept());
    assert_eq!(output[0], packet(CHAP, 3, id, b""));
    assert_eq!(bench.input(CHAP, 2, id, &response), [packet(CHAP, 3, id, b"")]);
    assert_eq!(bench.input(CHAP, 2, id.wrapping_add(1), &response), []);
}

/// Completes CHAP, and returns the link's outputs after the Response. The peer has not received the Success
/// yet.
fn link_after_chap_success() -> (LinkFixture, Vec<LinkOutput>) {
    let (mut bench, output) = authenticating(AuthMethod::ChapMd5);
    let (id, challenge) = challenge_in(&output);
    let serial = expect_auth_serial(&bench.input(CHAP, 2, id, &md5_response(id, b"secret", &challenge)));
    let output = bench.verdict(serial, accept());
    (bench, output)
}

#[test]
fn auth_success_is_resent_until_the_peer_starts_an_ncp() {
    let (mut bench, output) = link_after_chap_success();
    assert_matches!(output[..], [LinkOutput::Packet(CHAP, 3, ..), LinkOutput::Packet(IPCP, REQUEST, ..)]);
    for _ in 0..3 {
        assert_eq!(bench.next_timer(), output);
    }
    // Any NCP frame, even of an unsupported protocol, shows that the peer has received the Success.
    bench.input(0x80fd, REQUEST, 1, &[]);
    assert_eq!(bench.next_timer(), output[1..]);
}

#[test]
fn no_auth_reply_is_resent_on_a_link_without_authentication() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    assert_eq!(bench.next_timer(), [packet(IPCP, REQUEST, id, &options)]);
}

/// Brings a link from the network phase to open.
fn open(bench: &mut LinkFixture, output: &[LinkOutput]) {
    bench.ack_request(output, IPCP);
    let serial = expect_open_serial(&bench.input(IPCP, REQUEST, 7, &GOOD_IPCP));
    bench.accept_commit(serial);
}

#[test]
fn s_128_a_response_repeated_on_an_open_link_gets_the_same_answer() {
    let (mut bench, output) = link_after_chap_success();
    let [LinkOutput::Packet(CHAP, 3, id, _), ..] = output[..] else { panic!("{output:?}") };
    open(&mut bench, &output);
    for _ in 0..2 {
        assert_eq!(bench.input(CHAP, 2, id, &[16; 21]), [packet(CHAP, 3, id, b"")]);
        assert_eq!(bench.input(CHAP, 2, id.wrapping_sub(1), &[16; 21]), []);
    }
    // A link that is restored from its stored state no longer has the CHAP identifier, so it cannot repeat
    // the reply.
    let row = bench.link.row().unwrap().clone();
    let mut restored = LinkFixture::resume(config(AuthMethod::ChapMd5), &row, seconds(1), 5);
    assert_eq!(restored.input(CHAP, 2, id, &[16; 21]), []);
    assert_eq!(restored.counts, [Counter::WrongPhase]);
    // LCP renegotiation discards the old reply.
    let output = bench.input_that_leaves(LCP, REQUEST, 1, &PEER_OPTIONS);
    assert_matches!(bench.ack_request(&output, LCP)[..], [LinkOutput::Packet(CHAP, 1, ..)]);
    assert_eq!(bench.input(CHAP, 2, id, &[16; 21]), []);
}

#[test]
fn s_128_ms_chap_v2_success_is_resent_on_an_open_link() {
    let (mut bench, output) = authenticating(AuthMethod::MsChapV2);
    let (id, challenge) = challenge_in(&output);
    let response = ms_chap_response(&challenge);
    let output = bench.input(CHAP, 2, id, &response);
    let [LinkOutput::Authenticate(serial, request)] = &output[..] else { panic!("{output:?}") };
    let accepted = request.verify(&Secret::new(*b"clientPass")).unwrap();
    let output = bench.verdict(*serial, accept_with_message(b"", accepted.ms_chap_success));
    open(&mut bench, &output);
    assert_eq!(bench.input(CHAP, 2, id, &response), output[..1]);
}

#[test]
fn duplicate_pap_request_on_an_open_or_restored_link_is_acknowledged() {
    let (mut bench, _) = authenticating(AuthMethod::Pap);
    let serial = expect_auth_serial(&bench.input(PAP, 1, 4, b"\x04user\x06secret"));
    let output = bench.verdict(serial, accept());
    open(&mut bench, &output);
    let row = bench.link.row().unwrap().clone();
    let restored = LinkFixture::resume(config(AuthMethod::Pap), &row, seconds(1), 5);
    for mut bench in [bench, restored] {
        let ack = packet(PAP, 2, 9, b"\0");
        assert_eq!(bench.input(PAP, 1, 9, b"\x04user\x06secret"), [ack]);
        assert_eq!(bench.link.row(), Some(&row));
    }
}

#[test]
fn looped_back_challenge_is_dropped() {
    let (mut bench, output) = authenticating(AuthMethod::ChapMd5);
    let [LinkOutput::Packet(CHAP, 1, id, data)] = &output[..] else { panic!("{output:?}") };
    assert_eq!(bench.input(CHAP, 1, *id, data), []);
    assert_eq!(bench.counts, [Counter::Discarded]);
}

#[test]
fn ms_chap_v2_authenticates_both_sides() {
    let (mut bench, id, output) = after_ms_chap_response();
    let [LinkOutput::Authenticate(serial, request)] = &output[..] else { panic!("{output:?}") };
    assert!(request.verify(&Secret::new(*b"other")).is_none());
    let accepted = request.verify(&Secret::new(*b"clientPass")).unwrap();
    let proof = accepted.ms_chap_success.clone().unwrap();
    assert!(proof.starts_with(b"S=") && proof.len() == 42);
    let output = bench.verdict(*serial, accept_with_message(b"welcome", accepted.ms_chap_success));
    assert_eq!(output[0], packet(CHAP, 3, id, &[&proof[..], b" M=welcome"].concat()));
}

#[test]
fn ms_chap_v2_fails_without_a_retry() {
    let (mut bench, _, output) = after_ms_chap_response();
    let output = bench.verdict(expect_auth_serial(&output), reject(b"no"));
    let LinkOutput::Packet(CHAP, 4, _, message) = &output[0] else { panic!("{output:?}") };
    let text = String::from_utf8(message.clone()).unwrap();
    assert!(text.starts_with("E=691 R=0 C=") && text.ends_with(" V=3 M=no") && text.len() == 53, "{text}");
    assert_matches!(output[1], LinkOutput::Packet(LCP, TERMINATE, ..));
}

#[test]
fn ms_chap_v2_accept_without_authenticator_response_fails() {
    let (mut bench, _, output) = after_ms_chap_response();
    let output = bench.verdict(expect_auth_serial(&output), accept());
    assert_matches!(output[..], [LinkOutput::Packet(CHAP, 4, ..), LinkOutput::Packet(LCP, TERMINATE, ..)]);
}

#[test]
fn s_129_user_name_is_passed_to_the_application_unchanged() {
    let (mut bench, output) = authenticating(AuthMethod::ChapMd5);
    let (id, _) = challenge_in(&output);
    let name = [&[0, 0xff, 0xfe][..], &[b'n'; 252]].concat();
    let output = bench.input(CHAP, 2, id, &[&[16][..], &[0; 16], &name].concat());
    assert_matches!(&output[..], [LinkOutput::Authenticate(_, request)] if request.name == name);
}

#[test]
fn result_of_an_abandoned_authentication_is_ignored() {
    let (mut bench, _) = authenticating(AuthMethod::Pap);
    let old = expect_auth_serial(&bench.input(PAP, 1, 4, b"\x04user\x06secret"));
    // The peer renegotiates LCP and sends a different user name.
    let output = bench.input(LCP, REQUEST, 2, &PEER_OPTIONS);
    bench.ack_request(&output, LCP);
    let new = expect_auth_serial(&bench.input(PAP, 1, 4, b"\x05other\x05wrong"));
    assert_eq!(bench.verdict(old, accept()), []);
    assert_matches!(bench.verdict(new, reject(b""))[..], [LinkOutput::Packet(PAP, 3, ..), ..]);
}

#[test]
fn auth_protocol_that_was_not_negotiated_is_dropped() {
    let (mut bench, _) = authenticating(AuthMethod::Pap);
    assert_eq!(bench.input(CHAP, 2, 1, &[16; 20]), []);
    assert_eq!(bench.counts, [Counter::WrongPhase]);
}

#[test]
fn without_a_network_protocol_the_link_ends() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let output = bench.open_lcp(&output);
    let [LinkOutput::Authenticate(serial, ref request)] = output[..] else { panic!("{output:?}") };
    assert_eq!(request.credential, Credential::None);
    let output = bench.verdict(serial, accept_with(None, None));
    assert_eq!(bench.ack_terminate(&output), [LinkOutput::Finished(Cause::NoNcp(None))]);
}
