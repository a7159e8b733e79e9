//! Tests that a link opens and closes protocols only after the session table has committed the change.

use std::assert_matches;

use holdfast_ppp::{Cause, Counter, Direction, Ncp, NcpConfig};

use crate::fixture::*;

#[test]
fn stored_link_state_contains_the_negotiated_parameters() {
    let (_, row) = LinkFixture::open(config_without_auth());
    assert_eq!((row.peer_magic, row.peer_mru, row.local_mru), (PEER_MAGIC, 1492, 1456));
    assert_ne!(row.local_magic, 0);
    assert_eq!((row.auth, &row.user[..]), (None, &b""[..]));
    assert_eq!(row.ncps.len(), 1);
    assert_eq!((row.ncps[0].config, row.ncps[0].request_id), (NcpConfig::Ipcp(ipcp_config()), 7));
}

#[test]
fn configure_ack_waits_for_the_peer_ack_and_the_commit() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    assert_eq!(bench.input(IPCP, REQUEST, 7, &GOOD_IPCP), []);
    let serial = expect_open_serial(&bench.input(IPCP, ACK, id, &options));
    // Neither a retransmission nor a commit with another serial releases the Ack.
    assert_eq!(bench.input(IPCP, REQUEST, 7, &GOOD_IPCP), []);
    assert_eq!(bench.accept_commit(serial + 1), []);
    let output = bench.accept_commit(serial);
    assert_eq!(output, [packet(IPCP, ACK, 7, &GOOD_IPCP), LinkOutput::Up(Ncp::Ipcp)]);
}

#[test]
fn deferred_configure_request_expires_unanswered() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    bench.input(IPCP, REQUEST, 7, &GOOD_IPCP);
    let output = bench.run_until(seconds(3));
    assert!(output.iter().all(|output| *output == packet(IPCP, REQUEST, id, &options)), "{output:?}");
    assert_eq!(bench.counts, [Counter::WithheldDropped]);
    assert_eq!(bench.input(IPCP, ACK, id, &options), []);
}

#[test]
fn latest_configure_request_replaces_the_deferred_one() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    bench.input(IPCP, REQUEST, 7, &GOOD_IPCP);
    bench.input(IPCP, REQUEST, 8, &GOOD_IPCP);
    let output = bench.input(IPCP, ACK, id, &options);
    let [LinkOutput::Open(serial, row)] = &output[..] else { panic!("{output:?}") };
    assert_eq!(row.ncps[0].request_id, 8);
    // A newer request that arrives while the commit is pending needs its own commit.
    assert_eq!(bench.input(IPCP, REQUEST, 9, &GOOD_IPCP), []);
    let output = bench.accept_commit(*serial);
    let [LinkOutput::Open(serial, row)] = &output[..] else { panic!("{output:?}") };
    assert_eq!(row.ncps[0].request_id, 9);
    assert_eq!(bench.accept_commit(*serial), [packet(IPCP, ACK, 9, &GOOD_IPCP), LinkOutput::Up(Ncp::Ipcp)]);
}

#[test]
fn duplicate_request_after_open_is_acknowledged_and_link_stays_up() {
    let (bench, row) = LinkFixture::open(config_without_auth());
    let resumed = LinkFixture::resume(config_without_auth(), &row, seconds(1), 5);
    for mut bench in [bench, resumed] {
        for _ in 0..3 {
            assert_eq!(bench.input(IPCP, REQUEST, 7, &GOOD_IPCP), [packet(IPCP, ACK, 7, &GOOD_IPCP)]);
        }
        assert_eq!(bench.link.row(), Some(&row));
    }
}

#[test]
fn configure_request_repeated_after_data_traffic_renegotiates_ipcp() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    bench.link.set_data_seen();
    let output = bench.input_that_leaves(IPCP, REQUEST, 7, &GOOD_IPCP);
    // IPCP goes down, the link sends its own request, and the peer's request is withheld again.
    assert_matches!(output[..], [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Packet(IPCP, REQUEST, ..)]);
    let serial = expect_open_serial(&bench.ack_request(&output, IPCP));
    assert_eq!(bench.accept_commit(serial), [packet(IPCP, ACK, 7, &GOOD_IPCP), LinkOutput::Up(Ncp::Ipcp)]);
}

#[test]
fn ipcp_renegotiation_waits_for_the_commit() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let output = bench.input(IPCP, REQUEST, 8, &[3, 6, 0, 0, 0, 0]);
    let serial = expect_leave_commit(&output);
    // Only the latest request is held, and echoes are still answered.
    assert_eq!(bench.input(IPCP, REQUEST, 9, &[3, 6, 0, 0, 0, 0]), []);
    assert_matches!(bench.input(LCP, ECHO, 1, &[0; 4])[..], [LinkOutput::Packet(LCP, ECHO_REPLY, ..)]);
    let output = bench.accept_commit(serial);
    let [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Packet(IPCP, REQUEST, ..), nak] = &output[..] else {
        panic!("{output:?}")
    };
    assert_eq!(*nak, packet(IPCP, NAK, 9, &GOOD_IPCP));
}

/// The peer's first IPCP request, for address 0.0.0.0. It gets a Nak, so the second request is the accepted
/// one.
const ZERO_ADDRESS_REQUEST: [u8; 6] = [3, 6, 0, 0, 0, 0];

/// Returns an open link that answered the peer's first request (identifier 6) with a Nak.
fn open_at_the_second_attempt() -> LinkFixture {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    assert_eq!(bench.input(IPCP, ACK, id, &options), []);
    let nak = packet(IPCP, NAK, 6, &GOOD_IPCP);
    assert_eq!(bench.input(IPCP, REQUEST, 6, &ZERO_ADDRESS_REQUEST), [nak]);
    let serial = expect_open_serial(&bench.input(IPCP, REQUEST, 7, &GOOD_IPCP));
    bench.accept_commit(serial);
    bench
}

#[test]
fn late_duplicate_of_a_refused_request_is_ignored_on_an_open_link() {
    let mut bench = open_at_the_second_attempt();
    bench.link.set_data_seen();
    for _ in 0..2 {
        assert_eq!(bench.input(IPCP, REQUEST, 6, &ZERO_ADDRESS_REQUEST), []);
    }
    assert_eq!(bench.counts, [Counter::RequestRepeated; 2]);
    // A request with different options or a different identifier is not a duplicate.
    for (id, options) in [(8, ZERO_ADDRESS_REQUEST), (6, [3, 6, 1, 1, 1, 1])] {
        let mut bench = open_at_the_second_attempt();
        expect_leave_commit(&bench.input(IPCP, REQUEST, id, &options));
    }
}

#[test]
fn refused_request_repeated_much_later_starts_a_renegotiation() {
    let mut bench = open_at_the_second_attempt();
    // A peer that really renegotiates retransmits after 3 s, when duplicates are no longer expected.
    assert_eq!(bench.run_until(seconds(3)), []);
    assert_eq!(bench.input(IPCP, REQUEST, 6, &ZERO_ADDRESS_REQUEST).len(), 1);
}

#[test]
fn duplicate_of_a_refused_request_does_not_replace_the_deferred_one() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    let nak = packet(IPCP, NAK, 6, &GOOD_IPCP);
    // The Nak may have been lost, so a retransmission gets it again.
    for _ in 0..2 {
        assert_eq!(bench.input(IPCP, REQUEST, 6, &ZERO_ADDRESS_REQUEST), std::slice::from_ref(&nak));
    }
    assert_eq!(bench.input(IPCP, REQUEST, 7, &GOOD_IPCP), []);
    assert_eq!(bench.input(IPCP, REQUEST, 6, &ZERO_ADDRESS_REQUEST), []);
    let serial = expect_open_serial(&bench.input(IPCP, ACK, id, &options));
    assert_eq!(bench.input(IPCP, REQUEST, 6, &ZERO_ADDRESS_REQUEST), []);
    assert_eq!(bench.accept_commit(serial), [packet(IPCP, ACK, 7, &GOOD_IPCP), LinkOutput::Up(Ncp::Ipcp)]);
}

#[test]
fn ipcp_terminate_waits_for_the_commit_and_ends_the_link() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let output = bench.input_that_leaves(IPCP, TERMINATE, 8, &[]);
    assert_eq!(output, [LinkOutput::Down(Ncp::Ipcp), packet(IPCP, TERMINATE_ACK, 8, &[])]);
    let output = bench.run_until(seconds(20));
    assert_matches!(output[0], LinkOutput::Packet(LCP, TERMINATE, ..));
    assert_eq!(output.last(), Some(&LinkOutput::Finished(Cause::NoNcp(Some(Ncp::Ipcp)))));
}

#[test]
fn s_122_protocol_reject_of_open_ipcp_waits_for_the_commit() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let output = bench.input_that_leaves(LCP, PROTOCOL_REJECT, 1, &[0x80, 0x21, 1]);
    assert_matches!(output[..], [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Packet(IPCP, TERMINATE, ..)]);
    assert_eq!(bench.cause_by(seconds(20)), Cause::NoNcp(Some(Ncp::Ipcp)));
}

#[test]
fn s_123_lcp_renegotiation_waits_for_the_commit_and_reauthenticates() {
    let (mut bench, row) = LinkFixture::open(config_without_auth());
    let fresh = [1, 4, 0x05, 0xdc, 5, 6, 0x55, 0x66, 0x77, 0x88];
    let output = bench.input(LCP, REQUEST, 1, &fresh);
    let serial = expect_leave_commit(&output);
    // The renegotiation does not start before the commit.
    assert_eq!(bench.input(LCP, REQUEST, 2, &fresh), []);
    assert_eq!(
        bench
            .run_until(seconds(4))
            .iter()
            .filter(|output| matches!(output, LinkOutput::Packet(LCP, 1..=6, ..)))
            .count(),
        0
    );
    let output = bench.accept_commit(serial);
    let [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Packet(LCP, REQUEST, id, options), ack] = &output[..]
    else {
        panic!("{output:?}")
    };
    assert_eq!(*ack, packet(LCP, ACK, 2, &fresh));
    assert!(!options.ends_with(&row.local_magic.to_be_bytes()), "a new negotiation has a new magic number");
    let output = bench.input(LCP, ACK, *id, options);
    assert_matches!(output[..], [LinkOutput::Authenticate(..)]);
}

#[test]
fn s_124_terminate_ack_on_an_open_link_waits_for_the_commit() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let output = bench.input_that_leaves(LCP, TERMINATE, 9, &[]);
    assert_eq!(output, [LinkOutput::Down(Ncp::Ipcp), packet(LCP, TERMINATE_ACK, 9, &[])]);
    assert_eq!(bench.next_timer(), [LinkOutput::Finished(Cause::Terminated(Direction::Peer))]);
}

#[test]
fn local_close_waits_for_the_commit() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let output = bench.close(Cause::Administrative);
    let output = bench.accept_commit(expect_leave_commit(&output));
    let [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Packet(LCP, TERMINATE, id, _)] = output[..] else {
        panic!("{output:?}")
    };
    assert_eq!(bench.input(LCP, TERMINATE_ACK, id, &[]), [LinkOutput::Finished(Cause::Administrative)]);
    assert_eq!(bench.close(Cause::Administrative), []);
    assert_eq!((bench.link.is_finished(), bench.link.poll_timeout()), (true, None));
}

#[test]
fn leaving_the_open_state_records_a_cause_only_if_the_link_ends() {
    let left = |act: fn(&mut LinkFixture) -> Vec<LinkOutput>| {
        let (mut bench, _) = LinkFixture::open(config_without_auth());
        match act(&mut bench)[..] {
            [LinkOutput::Leave(_, ending)] => ending,
            ref other => panic!("{other:?}"),
        }
    };
    let peer = Some(Cause::Terminated(Direction::Peer));
    assert_eq!(left(|bench| bench.close(Cause::IdleTimeout)), Some(Cause::IdleTimeout));
    assert_eq!(left(|bench| bench.input(LCP, TERMINATE, 9, &[])), peer);
    assert_eq!(left(|bench| bench.input(LCP, REQUEST, 9, &PEER_OPTIONS)), None);
    assert_eq!(left(|bench| bench.input(IPCP, TERMINATE, 9, &[])), None);
}

#[test]
fn configure_request_after_a_terminate_request_is_ignored() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    let serial = expect_leave_commit(&bench.input(LCP, TERMINATE, 9, &[]));
    assert_eq!(bench.input(LCP, REQUEST, 10, &PEER_OPTIONS), []);
    assert_eq!(
        bench.accept_commit(serial),
        [LinkOutput::Down(Ncp::Ipcp), packet(LCP, TERMINATE_ACK, 9, &[])]
    );
}

#[test]
fn close_times_out_silently_without_a_commit() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    expect_leave_commit(&bench.close(Cause::Administrative));
    let output = bench.run_until(seconds(10));
    let rest: Vec<_> =
        output.iter().filter(|output| !matches!(output, LinkOutput::Packet(LCP, ECHO, ..))).collect();
    assert_eq!(rest, [&LinkOutput::Down(Ncp::Ipcp), &LinkOutput::Finished(Cause::Administrative)]);
}

#[test]
fn terminate_while_opening_waits_for_the_open_and_close_commits() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    bench.input(IPCP, REQUEST, 7, &GOOD_IPCP);
    let open = expect_open_serial(&bench.input(IPCP, ACK, id, &options));
    assert_eq!(bench.input(LCP, TERMINATE, 9, &[]), []);
    let leave = expect_leave_commit(&bench.accept_commit(open));
    // IPCP never opened, so it does not go down.
    assert_eq!(bench.accept_commit(leave), [packet(LCP, TERMINATE_ACK, 9, &[])]);
}

#[test]
fn setup_times_out_silently_without_a_commit() {
    let (mut bench, id, options) = LinkFixture::in_network(config_without_auth());
    bench.input(IPCP, REQUEST, 7, &GOOD_IPCP);
    bench.input(IPCP, ACK, id, &options);
    let mut finished = None;
    while finished.is_none() {
        for output in bench.next_timer() {
            match output {
                // The peer goes on acknowledging, so that no restart counter runs out.
                LinkOutput::Packet(IPCP, REQUEST, id, data) => {
                    assert_eq!(bench.input(IPCP, ACK, id, &data), [])
                }
                LinkOutput::Finished(cause) => finished = Some(cause),
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!((finished, bench.now), (Some(Cause::NcpTimeout(Ncp::Ipcp)), seconds(60)));
}

#[test]
fn open_link_uses_less_than_400_bytes() {
    let size = size_of::<holdfast_ppp::Link>();
    let row = size_of::<holdfast_ppp::OpenLink>() + size_of::<holdfast_ppp::OpenNcp>() + 32;
    println!("an open link: {size} octets and {row} for its row with a name of 32 octets");
    assert!(size + row < 400, "{size} + {row}");
}

#[test]
fn idle_open_link_has_only_the_echo_timer() {
    let (bench, _) =
        LinkFixture::open(holdfast_ppp::LinkConfig { echo_interval: seconds(0), ..config_without_auth() });
    assert_eq!(bench.link.poll_timeout(), None);
}
