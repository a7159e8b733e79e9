//! Tests LCP negotiation, loopback detection, rejects and termination (RFC 1661).

use std::assert_matches;

use holdfast_ppp::{AuthMethod, Cause, Counter, Direction, Ncp};

use crate::fixture::*;

const STRONGEST_FIRST: [AuthMethod; 3] = [AuthMethod::MsChapV2, AuthMethod::ChapMd5, AuthMethod::Pap];

/// The magic number in a list of LCP options.
fn magic_of(options: &[u8]) -> Vec<u8> {
    let at = options.windows(2).position(|pair| pair == [5, 6]).expect("a magic number");
    options[at + 2..at + 6].to_vec()
}

#[test]
fn s_92_s_110_s_111_malformed_input_is_dropped_without_an_answer() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    for octets in [
        &[][..],
        &[0xff, 0x03],
        &[0xff, 0x03, 0xc0, 0x21],
        &[0xff, 0x03, 0xc0, 0x21, 1, 1, 0, 3],
        &[0xff, 0x03, 0xc0, 0x21, 1, 1, 0, 9, 5, 6, 1, 2],
        &[0xff, 0x03, 0xc0, 0x21, 1, 1, 0, 10, 5, 0, 1, 2, 3, 4],
        &[0xff, 0x03, 0xc0, 0x21, 1, 1, 0, 10, 5, 9, 1, 2, 3, 4],
    ] {
        assert_eq!(bench.input_raw(octets), [], "{octets:02x?}");
    }
    use Counter::{Discarded, MalformedFrame, MalformedPacket};
    let counted = [MalformedFrame, MalformedFrame, MalformedFrame, MalformedPacket, MalformedPacket];
    assert_eq!(bench.counts, [&counted[..], &[Discarded, Discarded]].concat());
}

#[test]
fn s_93_frames_with_and_without_address_and_control_are_accepted() {
    let request = [1, 1, 0, 14, 1, 4, 0x05, 0xd4, 5, 6, 0x11, 0x22, 0x33, 0x44];
    for head in [&[0xff, 0x03, 0xc0, 0x21][..], &[0xc0, 0x21]] {
        let (mut bench, _) = LinkFixture::start(config_without_auth());
        let output = bench.input_raw(&[head, &request].concat());
        assert_eq!(output, [packet(LCP, ACK, 1, &PEER_OPTIONS)], "{head:02x?}");
    }
}

#[test]
fn s_94_invalid_protocol_number_is_rejected_when_lcp_is_open() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let output = bench.input_raw(&[0xff, 0x03, 0x00, 0x20, 0xaa]);
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, PROTOCOL_REJECT, _, data)] if *data == [0x00, 0x20, 0xaa]);
}

#[test]
fn s_112_looped_back_requests_end_the_link() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (mut id, mut options) = last_request(&output, LCP);
    for round in 0..4 {
        // The request is looped back. The link suggests another magic number, and sends no new request yet.
        let output = bench.input(LCP, REQUEST, id, &options);
        let [LinkOutput::Packet(LCP, NAK, nak_id, wanted)] = &output[..] else {
            panic!("round {round}: {output:?}")
        };
        assert_eq!(*nak_id, id);
        assert_ne!(magic_of(wanted), magic_of(&options));
        // The Nak is looped back too, so the link picks a new magic number.
        let output = bench.input(LCP, NAK, id, wanted);
        let next = last_request(&output, LCP);
        assert_ne!(magic_of(&next.1), magic_of(&options));
        assert_ne!(magic_of(&next.1), magic_of(wanted));
        (id, options) = next;
    }
    let output = bench.input(LCP, REQUEST, id, &options);
    assert_eq!(bench.ack_terminate(&output), [LinkOutput::Finished(Cause::Loop)]);
}

#[test]
fn accidental_magic_number_collision_is_resolved_by_a_nak() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (_, options) = last_request(&output, LCP);
    let output = bench.input(LCP, REQUEST, 9, &options);
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, NAK, 9, _)]);
    assert_eq!(bench.input(LCP, REQUEST, 10, &PEER_OPTIONS), [packet(LCP, ACK, 10, &PEER_OPTIONS)]);
}

#[test]
fn s_113_ack_with_wrong_id_or_changed_options_is_dropped() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (id, options) = last_request(&output, LCP);
    let mut changed = options.clone();
    *changed.last_mut().unwrap() ^= 1;
    assert_eq!(bench.input(LCP, ACK, id.wrapping_add(1), &options), []);
    assert_eq!(bench.input(LCP, ACK, id, &changed), []);
    assert_eq!(bench.input(LCP, ACK, id, &options[..4]), []);
    assert_eq!(bench.counts, [Counter::Discarded; 3]);
    // The link is still waiting, and retransmits the same request.
    assert_eq!(bench.next_timer(), [packet(LCP, REQUEST, id, &options)]);
}

#[test]
fn a_second_ack_of_the_same_request_is_a_duplicate() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (id, options) = last_request(&output, LCP);
    bench.open_lcp(&output);
    assert_eq!(bench.input(LCP, ACK, id, &options), []);
    assert_eq!(bench.counts, [Counter::Discarded]);
}

#[test]
fn s_114_reject_with_unrequested_or_reordered_options_is_dropped() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (id, options) = last_request(&output, LCP);
    let (mru, magic) = options.split_at(4);
    let reordered = [magic, mru].concat();
    let changed = [1, 4, 0xff, 0xff];
    for refused in [&[7, 2][..], &reordered, &changed, &[]] {
        assert_eq!(bench.input(LCP, REJECT, id, refused), [], "{refused:02x?}");
    }
    assert_eq!(bench.counts, [Counter::Discarded; 4]);
}

#[test]
fn s_115_reject_of_authentication_ends_the_link() {
    let (mut bench, output) = LinkFixture::start(config_with_auth(&[AuthMethod::ChapMd5]));
    let (id, options) = last_request(&output, LCP);
    assert_eq!(options[4..9], [3, 5, 0xc2, 0x23, 5]);
    let output = bench.input(LCP, REJECT, id, &options[4..9]);
    assert_matches!(output[..], [LinkOutput::Packet(LCP, TERMINATE, ..)]);
    let cause = Cause::AuthUnacceptable(AuthMethod::ChapMd5);
    assert_eq!(bench.cause_by(seconds(10)), cause);
    assert_eq!((cause.code(), cause.protocol(), cause.direction()), (15, CHAP, Direction::Peer));
    assert_eq!(cause.cdn_result(), 3);
}

#[test]
fn s_115_reject_of_mru_or_magic_drops_the_option() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (id, options) = last_request(&output, LCP);
    let output = bench.input(LCP, REJECT, id, &options[..4]);
    let (id, left) = last_request(&output, LCP);
    assert_eq!(left, options[4..]);
    let output = bench.input(LCP, REJECT, id, &left);
    let (id, left) = last_request(&output, LCP);
    assert_eq!(left, []);
    assert_eq!(bench.input(LCP, ACK, id, &[]), []);
    let output = bench.input(LCP, REQUEST, 1, &PEER_OPTIONS);
    assert_matches!(output[..], [LinkOutput::Packet(LCP, ACK, 1, _), LinkOutput::Authenticate(..)]);
}

#[test]
fn s_116_nak_of_authentication_selects_the_next_allowed_method() {
    let (mut bench, output) = LinkFixture::start(config_with_auth(&STRONGEST_FIRST));
    let (id, options) = last_request(&output, LCP);
    assert_eq!(options[4..9], [3, 5, 0xc2, 0x23, 0x81]);
    // An allowed method that the peer proposes takes precedence over the configured order.
    let output = bench.input(LCP, NAK, id, &[3, 4, 0xc0, 0x23]);
    let (id, options) = last_request(&output, LCP);
    assert_eq!(options[4..8], [3, 4, 0xc0, 0x23]);
    // EAP is not supported, so the next allowed method is requested.
    let output = bench.input(LCP, NAK, id, &[3, 4, 0xc2, 0x27]);
    let (id, options) = last_request(&output, LCP);
    assert_eq!(options[4..9], [3, 5, 0xc2, 0x23, 5]);
    // The list is exhausted.
    let output = bench.input(LCP, NAK, id, &[3, 4, 0xc2, 0x27]);
    assert_eq!(
        bench.ack_terminate(&output),
        [LinkOutput::Finished(Cause::AuthUnacceptable(AuthMethod::ChapMd5))]
    );
}

/// RFC 1661 §5.3: a Nak may list an option several times, and one of the values is to be chosen.
#[test]
fn s_116_first_allowed_of_several_proposed_methods_is_selected() {
    for (proposals, want) in [
        (&[3, 4, 0xc0, 0x23, 3, 4, 0xc2, 0x27][..], [3, 4, 0xc0, 0x23]),
        (&[3, 4, 0xc2, 0x27, 3, 4, 0xc0, 0x23], [3, 4, 0xc0, 0x23]),
    ] {
        let (mut bench, output) = LinkFixture::start(config_with_auth(&STRONGEST_FIRST));
        let (id, _) = last_request(&output, LCP);
        let output = bench.input(LCP, NAK, id, proposals);
        assert_eq!(last_request(&output, LCP).1[4..8], want);
    }
}

#[test]
fn s_116_pap_is_not_offered_when_only_chap_is_allowed() {
    let (mut bench, output) = LinkFixture::start(config_with_auth(&[AuthMethod::ChapMd5]));
    let (id, _) = last_request(&output, LCP);
    let output = bench.input(LCP, NAK, id, &[3, 4, 0xc0, 0x23]);
    assert_matches!(output[..], [LinkOutput::Packet(LCP, TERMINATE, ..)]);
}

#[test]
fn s_117_unacceptable_option_is_rejected_after_five_naks() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    let tiny = [1, 4, 0, 64];
    for id in 0..5 {
        assert_eq!(bench.input(LCP, REQUEST, id, &tiny), [packet(LCP, NAK, id, &[1, 4, 0, 128])]);
    }
    assert_eq!(bench.input(LCP, REQUEST, 5, &tiny), [packet(LCP, REJECT, 5, &tiny)]);
    assert_eq!(bench.input(LCP, REQUEST, 6, &PEER_OPTIONS), [packet(LCP, ACK, 6, &PEER_OPTIONS)]);
}

#[test]
fn s_117_option_is_omitted_after_too_many_naks() {
    let (mut bench, mut output) = LinkFixture::start(config_without_auth());
    for _ in 0..6 {
        let (id, options) = last_request(&output, LCP);
        assert_eq!(options[..2], [1, 4]);
        output = bench.input(LCP, NAK, id, &[1, 4, 0xff, 0xff]);
    }
    assert_eq!(last_request(&output, LCP).1[..2], [5, 6]);
}

#[test]
fn s_118_ten_requests_without_an_answer_end_the_link() {
    let (mut bench, first) = LinkFixture::start(config_without_auth());
    let mut requests = first.len();
    let mut at = Vec::new();
    let end = loop {
        match &bench.next_timer()[..] {
            [LinkOutput::Packet(LCP, REQUEST, ..)] => {
                requests += 1;
                at.push(bench.now.as_secs());
            }
            [LinkOutput::Finished(cause)] => break *cause,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(requests, 10);
    assert_eq!(at, [1, 3, 6, 9, 12, 15, 18, 21, 24]);
    assert_eq!((bench.now, end, end.code()), (seconds(27), Cause::NoLcp, 6));
}

#[test]
fn s_118_lcp_that_never_converges_times_out() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    bench.input(LCP, REQUEST, 1, &PEER_OPTIONS);
    assert_eq!(bench.cause_by(seconds(60)), Cause::LcpTimeout);
    assert_eq!(Cause::LcpTimeout.code(), 5);
}

#[test]
fn s_119_ipcp_before_authentication_is_dropped() {
    let (mut bench, output) = LinkFixture::start(config_with_auth(&[AuthMethod::Pap]));
    assert_eq!(bench.input(IPCP, REQUEST, 1, &GOOD_IPCP), []);
    bench.open_lcp(&output);
    assert_eq!(bench.input(IPCP, REQUEST, 1, &GOOD_IPCP), []);
    assert_eq!(bench.counts, [Counter::WrongPhase; 2]);
}

#[test]
fn s_119_s_120_unknown_protocol_is_rejected_only_in_the_network_phase() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    // Before the network phase, the frame is silently discarded (RFC 1661 §3.4 and §3.5).
    assert_eq!(bench.input(0x8281, REQUEST, 1, &[1, 2]), []);
    let output = bench.open_lcp(&output);
    assert_eq!(bench.input(0x8281, REQUEST, 1, &[1, 2]), []);
    assert_eq!(bench.counts, [Counter::WrongPhase; 2]);
    let [LinkOutput::Authenticate(serial, _)] = output[..] else { panic!("{output:?}") };
    bench.verdict(serial, accept());
    let first = bench.input(0x8281, REQUEST, 1, &[1, 2]);
    let second = bench.input(0x8281, REQUEST, 1, &[1, 2]);
    let rejected = [0x82, 0x81, 1, 1, 0, 6, 1, 2];
    let ids = [first, second].map(|output| match &output[..] {
        [LinkOutput::Packet(LCP, PROTOCOL_REJECT, id, data)] if *data == rejected => *id,
        other => panic!("{other:?}"),
    });
    assert_ne!(ids[0], ids[1]);
}

#[test]
fn s_120_a_protocol_reject_keeps_within_the_peers_mru() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let output = bench.input(0x8281, REQUEST, 1, &[0; 1600]);
    // The peer's MRU of 1492 (0x05d4) includes the 4-octet packet header.
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, PROTOCOL_REJECT, _, data)] if data.len() == 1488);
}

#[test]
fn s_122_protocol_reject_of_lcp_is_fatal() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let output = bench.input(LCP, PROTOCOL_REJECT, 1, &[0xc0, 0x21, 1, 1, 0, 4]);
    assert_matches!(output[..], [LinkOutput::Packet(LCP, TERMINATE, ..)]);
    let output = bench.run_until(seconds(10));
    assert_matches!(output.last(), Some(LinkOutput::Finished(_)));
}

#[test]
fn s_122_protocol_reject_of_ipcp_ends_an_ipv4_only_link() {
    let (mut bench, _, _) = LinkFixture::in_network(config_without_auth());
    let output = bench.input(LCP, PROTOCOL_REJECT, 1, &[0x80, 0x21, 1, 1, 0, 4]);
    assert_eq!(bench.ack_terminate(&output), [LinkOutput::Finished(Cause::NoNcp(Some(Ncp::Ipcp)))]);
}

#[test]
fn protocol_reject_of_something_we_never_sent_changes_nothing() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    assert_eq!(bench.input(LCP, PROTOCOL_REJECT, 1, &[0x80, 0x57, 1, 1, 0, 4]), []);
    assert_eq!(bench.counts, [Counter::ProtocolRejected]);
}

#[test]
fn s_124_terminate_request_is_acked_and_ends_the_link_after_a_timeout() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    bench.open_lcp(&output);
    assert_eq!(bench.input(LCP, TERMINATE, 9, b"bye"), [packet(LCP, TERMINATE_ACK, 9, &[])]);
    assert_eq!(bench.input(LCP, TERMINATE, 10, b"bye"), [packet(LCP, TERMINATE_ACK, 10, &[])]);
    let cause = Cause::Terminated(Direction::Peer);
    let output = bench.run_until(seconds(3));
    assert_eq!(output, [LinkOutput::Finished(cause)]);
    assert_eq!((cause.code(), cause.direction(), cause.cdn_result()), (3, Direction::Peer, 3));
    assert_eq!(bench.input(LCP, REQUEST, 1, &PEER_OPTIONS), []);
}

#[test]
fn terminate_request_before_lcp_opens_becomes_the_disconnect_cause() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    assert_eq!(bench.input(LCP, TERMINATE, 9, &[]), [packet(LCP, TERMINATE_ACK, 9, &[])]);
    assert_eq!(bench.cause_by(seconds(60)), Cause::Terminated(Direction::Peer));
}

#[test]
fn s_135_multilink_options_are_rejected() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    let multilink = [17, 4, 0x05, 0xdc, 18, 2, 19, 3, 0];
    let request = [&PEER_OPTIONS[..], &multilink].concat();
    assert_eq!(bench.input(LCP, REQUEST, 1, &request), [packet(LCP, REJECT, 1, &multilink)]);
}

#[test]
fn unsupported_options_are_rejected_and_harmless_ones_acknowledged() {
    let (mut bench, _) = LinkFixture::start(config_without_auth());
    let harmless = [2, 6, 0, 0x0a, 0, 0, 5, 6, 1, 2, 3, 4, 7, 2, 8, 2];
    assert_eq!(bench.input(LCP, REQUEST, 1, &harmless), [packet(LCP, ACK, 1, &harmless)]);
    for option in
        [&[3, 4, 0xc0, 0x23][..], &[4, 8, 0xc0, 0x25, 0, 0, 0, 1], &[9, 3, 1], &[13, 3, 6], &[15, 2]]
    {
        assert_eq!(bench.input(LCP, REQUEST, 2, option), [packet(LCP, REJECT, 2, option)]);
    }
    // Invalid lengths and values get a Nak.
    for (option, wanted) in [(&[2, 4, 0, 0][..], &[2, 6, 0, 0, 0, 0][..]), (&[1, 3, 9], &[1, 4, 0x05, 0xdc])]
    {
        assert_eq!(bench.input(LCP, REQUEST, 3, option), [packet(LCP, NAK, 3, wanted)]);
    }
    let output = bench.input(LCP, REQUEST, 4, &[5, 6, 0, 0, 0, 0]);
    assert_matches!(&output[..], [LinkOutput::Packet(LCP, NAK, 4, wanted)] if magic_of(wanted) != [0; 4]);
}

#[test]
fn unknown_code_is_rejected_and_informational_packets_are_counted() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let our_output = bench.input(LCP, 99, 5, &[1, 2]);
    assert_matches!(&our_output[..], [LinkOutput::Packet(LCP, CODE_REJECT, _, data)] if *data == [99, 5, 0, 6, 1, 2]);
    assert_eq!(bench.input(LCP, 12, 1, b"\0\0\0\0MSRASV5.20"), []);
    bench.open_lcp(&output);
    assert_eq!(bench.input(LCP, 12, 1, b"\0\0\0\0MSRASV5.20"), []);
    assert_eq!(bench.input(LCP, 13, 1, &[0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]), []);
    assert_eq!(bench.counts, [Counter::Information; 3]);
}

#[test]
fn mru_from_a_nak_is_adopted_unless_it_is_too_large() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    let (id, _) = last_request(&output, LCP);
    let output = bench.input(LCP, NAK, id, &[1, 4, 0x05, 0x78]);
    let (id, options) = last_request(&output, LCP);
    assert_eq!(options[..4], [1, 4, 0x05, 0x78]);
    let output = bench.input(LCP, NAK, id, &[1, 4, 0x23, 0x28]);
    assert_eq!(last_request(&output, LCP).1[..4], [1, 4, 0x05, 0x78]);
}

#[test]
fn setup_timeout_ends_a_link_stuck_in_authentication() {
    let (mut bench, output) = LinkFixture::start(config_without_auth());
    bench.open_lcp(&output);
    let output = bench.run_until(seconds(60));
    assert_matches!(output[..], [LinkOutput::Packet(LCP, TERMINATE, ..)]);
    assert_eq!(bench.cause_by(seconds(70)), Cause::AuthTimeout(None));
}
