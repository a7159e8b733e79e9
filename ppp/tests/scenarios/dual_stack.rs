//! Tests that IPCP and IPV6CP on one link open, fail and close independently.

use std::assert_matches;
use std::time::Duration;

use holdfast_ppp::{Cause, Counter, Ncp, NcpConfig, OpenLink};

use crate::fixture::*;

const BOTH_NCPS: [(Ncp, u16, &[u8]); 2] =
    [(Ncp::Ipcp, IPCP, &GOOD_IPCP), (Ncp::Ipv6cp, IPV6CP, &GOOD_IPV6CP)];

/// Returns a link that may open both protocols, and its two Configure-Requests.
fn authorized_link() -> (LinkFixture, [(u8, Vec<u8>); 2]) {
    let (bench, output) = LinkFixture::authorized(config_without_auth(), accept_dual_stack());
    let requests = BOTH_NCPS.map(|(_, protocol, _)| last_request(&output, protocol));
    (bench, requests)
}

/// Negotiates one protocol in both directions. Returns the serial number and the state that the link then
/// asks to commit to the session table.
fn negotiate_ncp(bench: &mut LinkFixture, which: usize, (id, options): &(u8, Vec<u8>)) -> (u32, OpenLink) {
    let (_, protocol, good) = BOTH_NCPS[which];
    assert_eq!(bench.input(protocol, ACK, *id, options), []);
    let output = bench.input(protocol, REQUEST, 7, good);
    expect_open_commit(&output)
}

fn expect_open_commit(output: &[LinkOutput]) -> (u32, OpenLink) {
    match output {
        [.., LinkOutput::Open(serial, row)] => (*serial, row.clone()),
        other => panic!("{other:?}"),
    }
}

fn outputs_on_open(which: usize) -> [LinkOutput; 2] {
    let (ncp, protocol, good) = BOTH_NCPS[which];
    [packet(protocol, ACK, 7, good), LinkOutput::Up(ncp)]
}

fn open_and_granted_ncps(row: &OpenLink) -> (Vec<Ncp>, Vec<Ncp>) {
    let open = row.ncps.iter().map(|open| open.ncp()).collect();
    (open, row.granted.iter().map(NcpConfig::ncp).collect())
}

/// Returns a link with both protocols open, and its stored state.
fn open() -> (LinkFixture, OpenLink) {
    let (mut bench, requests) = authorized_link();
    let (serial, _) = negotiate_ncp(&mut bench, 0, &requests[0]);
    assert_eq!(bench.accept_commit(serial), outputs_on_open(0));
    let (serial, row) = negotiate_ncp(&mut bench, 1, &requests[1]);
    assert_eq!(bench.accept_commit(serial), outputs_on_open(1));
    (bench, row)
}

#[test]
fn each_ncp_opens_with_its_own_commit_in_either_order() {
    for (first, second) in [(0, 1), (1, 0)] {
        let (mut bench, requests) = authorized_link();
        let (serial, row) = negotiate_ncp(&mut bench, first, &requests[first]);
        assert_eq!(open_and_granted_ncps(&row), (vec![BOTH_NCPS[first].0], vec![BOTH_NCPS[second].0]));
        assert_eq!(bench.accept_commit(serial), outputs_on_open(first));
        let (serial, row) = negotiate_ncp(&mut bench, second, &requests[second]);
        assert_eq!(open_and_granted_ncps(&row), (vec![Ncp::Ipcp, Ncp::Ipv6cp], vec![]));
        assert_eq!(bench.accept_commit(serial), outputs_on_open(second));
        assert_eq!(bench.link.row(), Some(&row));
    }
}

#[test]
fn second_ncp_does_not_delay_the_first() {
    let (mut bench, requests) = authorized_link();
    let (serial, _) = negotiate_ncp(&mut bench, 0, &requests[0]);
    // IPV6CP is negotiated while IPCP's commit is pending. Only IPV6CP waits for the second commit.
    assert_eq!(bench.input(IPV6CP, ACK, requests[1].0, &requests[1].1), []);
    assert_eq!(bench.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP), []);
    let output = bench.accept_commit(serial);
    assert_eq!(output[..2], outputs_on_open(0));
    let (serial, row) = expect_open_commit(&output);
    assert_eq!(row.ncps.len(), 2);
    assert_eq!(bench.accept_commit(serial), outputs_on_open(1));
}

const SECOND_NCP_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns a link on which `first` is negotiated and waits for the other protocol, whose request the peer has
/// acknowledged.
fn waiting_for_second(first: usize) -> LinkFixture {
    let (mut bench, requests) = authorized_link();
    bench.link.open_together(SECOND_NCP_TIMEOUT);
    for ((_, protocol, _), (id, options)) in BOTH_NCPS.into_iter().zip(&requests) {
        assert_eq!(bench.input(protocol, ACK, *id, options), []);
    }
    assert_eq!(bench.input(BOTH_NCPS[first].1, REQUEST, 7, BOTH_NCPS[first].2), []);
    bench
}

#[test]
fn both_ncps_can_open_with_a_single_commit() {
    for (first, second) in [(0, 1), (1, 0)] {
        let mut bench = waiting_for_second(first);
        let (serial, row) =
            expect_open_commit(&bench.input(BOTH_NCPS[second].1, REQUEST, 7, BOTH_NCPS[second].2));
        assert_eq!(open_and_granted_ncps(&row), (vec![Ncp::Ipcp, Ncp::Ipv6cp], vec![]));
        let expected: Vec<_> = [0, 1].into_iter().flat_map(outputs_on_open).collect();
        assert_eq!(bench.accept_commit(serial), expected);
    }
}

#[test]
fn wait_for_second_ncp_ends_on_timeout_or_protocol_reject() {
    for is_rejected in [false, true] {
        let mut bench = waiting_for_second(0);
        let (start, [high, low]) = (bench.now, IPV6CP.to_be_bytes());
        let (serial, row) = expect_open_commit(&match is_rejected {
            true => bench.input(LCP, PROTOCOL_REJECT, 1, &[high, low, 1]),
            false => bench.next_timer(),
        });
        assert_eq!(bench.now - start, SECOND_NCP_TIMEOUT * u32::from(!is_rejected));
        assert_eq!(open_and_granted_ncps(&row).0, [Ncp::Ipcp]);
        assert_eq!(bench.accept_commit(serial), outputs_on_open(0));
    }
}

#[test]
fn ipcp_opens_without_waiting_if_the_peer_ignores_ipv6cp() {
    let (mut bench, requests) = authorized_link();
    bench.link.open_together(SECOND_NCP_TIMEOUT);
    let (serial, _) = negotiate_ncp(&mut bench, 0, &requests[0]);
    assert_eq!(bench.accept_commit(serial), outputs_on_open(0));
}

#[test]
fn timeout_of_one_ncp_does_not_affect_the_other() {
    for open in [0, 1] {
        let (mut bench, requests) = authorized_link();
        let (serial, row) = negotiate_ncp(&mut bench, open, &requests[open]);
        bench.accept_commit(serial);
        let silent = BOTH_NCPS[1 - open].1;
        // The peer answers echoes, but ignores the other protocol.
        let mut requests = 0;
        while bench.now < seconds(300) {
            for output in bench.next_timer() {
                match output {
                    LinkOutput::Packet(LCP, ECHO, id, _) => {
                        bench.input(LCP, ECHO_REPLY, id, &PEER_MAGIC.to_be_bytes());
                    }
                    LinkOutput::Packet(protocol, REQUEST, ..) if protocol == silent => requests += 1,
                    other => panic!("{other:?}"),
                }
            }
        }
        assert_eq!((requests, bench.link.row()), (9, Some(&row)));
    }
}

#[test]
fn protocol_reject_of_one_ncp_does_not_affect_the_other() {
    for (at, (_, protocol, _)) in BOTH_NCPS.into_iter().enumerate() {
        // The reject arrives before either protocol is open.
        let (mut bench, requests) = authorized_link();
        let [high, low] = protocol.to_be_bytes();
        assert_eq!(bench.input(LCP, PROTOCOL_REJECT, 1, &[high, low, 1]), []);
        let (serial, _) = negotiate_ncp(&mut bench, 1 - at, &requests[1 - at]);
        assert_eq!(bench.accept_commit(serial), outputs_on_open(1 - at));
        // The reject arrives when both protocols are open.
        let (mut bench, _) = open();
        let output = bench.input(LCP, PROTOCOL_REJECT, 1, &[high, low, 1]);
        let (serial, row) = expect_open_commit(&output);
        assert_eq!(open_and_granted_ncps(&row), (vec![BOTH_NCPS[1 - at].0], vec![BOTH_NCPS[at].0]));
        let output = bench.accept_commit(serial);
        assert_eq!(output[0], LinkOutput::Down(BOTH_NCPS[at].0));
        assert_eq!(bench.link.row(), Some(&row));
    }
}

#[test]
fn failed_negotiation_of_one_ncp_does_not_affect_the_other() {
    let (mut bench, row) = LinkFixture::open_with(config_without_auth(), accept_dual_stack());
    for id in 1..3 {
        bench.input(IPV6CP, REQUEST, id, &[]);
    }
    let output = bench.input(IPV6CP, REQUEST, 3, &[]);
    assert_matches!(output[..], [LinkOutput::Packet(IPV6CP, TERMINATE, ..)]);
    assert_eq!(bench.link.row(), Some(&row));
}

#[test]
fn peer_can_close_and_reopen_one_ncp() {
    let (mut bench, _) = open();
    let output = bench.input(IPV6CP, TERMINATE, 9, &[]);
    let (serial, row) = expect_open_commit(&output);
    assert_eq!(open_and_granted_ncps(&row), (vec![Ncp::Ipcp], vec![Ncp::Ipv6cp]));
    // Nothing is sent before the commit.
    assert!(output.len() == 1);
    assert_eq!(
        bench.accept_commit(serial),
        [LinkOutput::Down(Ncp::Ipv6cp), packet(IPV6CP, TERMINATE_ACK, 9, &[])]
    );
    bench.run_until(bench.now + seconds(4));
    let output = bench.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP);
    let output = bench.ack_request(&output, IPV6CP);
    let (serial, _) = expect_open_commit(&output);
    assert_eq!(bench.accept_commit(serial), outputs_on_open(1));
}

#[test]
fn closing_the_last_ncp_ends_the_link() {
    let (mut bench, _) = open();
    for (at, (_, protocol, _)) in BOTH_NCPS.into_iter().enumerate() {
        let output = bench.input(protocol, TERMINATE, 9, &[]);
        let serial = match output[..] {
            [LinkOutput::Open(serial, _)] if at == 0 => serial,
            [LinkOutput::Leave(serial, _)] if at == 1 => serial,
            _ => panic!("{output:?}"),
        };
        bench.accept_commit(serial);
    }
    let output = bench.run_until(seconds(20));
    assert_matches!(output.last(), Some(LinkOutput::Finished(Cause::NoNcp(Some(_)))), "{output:?}");
}

#[test]
fn renegotiating_one_ncp_leaves_the_other_open() {
    let (mut bench, _) = open();
    bench.link.set_data_seen();
    let output = bench.input(IPV6CP, REQUEST, 8, &GOOD_IPV6CP);
    let (serial, row) = expect_open_commit(&output);
    assert_eq!(open_and_granted_ncps(&row), (vec![Ncp::Ipcp], vec![Ncp::Ipv6cp]));
    let output = bench.accept_commit(serial);
    assert_eq!(output[0], LinkOutput::Down(Ncp::Ipv6cp));
    let output = bench.ack_request(&output, IPV6CP);
    let (serial, row) = expect_open_commit(&output);
    assert_eq!(row.ncps.len(), 2);
    assert_eq!(
        bench.accept_commit(serial),
        [packet(IPV6CP, ACK, 8, &GOOD_IPV6CP), LinkOutput::Up(Ncp::Ipv6cp)]
    );
}

#[test]
fn restored_link_keeps_open_ncps_and_can_open_the_second() {
    let (_, row) = open();
    let again = LinkFixture::resume(config_without_auth(), &row, seconds(1), 5);
    assert_eq!(again.link.row(), Some(&row));
    // A failover after IPCP is committed and before IPV6CP opens.
    let (mut bench, requests) = authorized_link();
    let (_, row) = negotiate_ncp(&mut bench, 0, &requests[0]);
    let mut again = LinkFixture::resume(config_without_auth(), &row, seconds(1), 5);
    let output = again.input(IPV6CP, REQUEST, 7, &GOOD_IPV6CP);
    let (id, options) = last_request(&output, IPV6CP);
    assert_eq!(options[2..], LOCAL_ID);
    let output = again.input(IPV6CP, ACK, id, &options);
    let (serial, row) = expect_open_commit(&output);
    assert_eq!(open_and_granted_ncps(&row), (vec![Ncp::Ipcp, Ncp::Ipv6cp], vec![]));
    assert_eq!(again.accept_commit(serial), outputs_on_open(1));
}

#[test]
fn duplicate_request_of_either_ncp_is_acknowledged_again() {
    let (mut bench, row) = open();
    for (_, protocol, good) in BOTH_NCPS {
        assert_eq!(bench.input(protocol, REQUEST, 7, good), [packet(protocol, ACK, 7, good)]);
    }
    assert_eq!((bench.link.row(), bench.counts.len()), (Some(&row), 2));
    assert_eq!(bench.counts[0], Counter::RequestRepeated);
}

#[test]
fn lcp_terminate_takes_both_ncps_down() {
    let (mut bench, _) = open();
    let output = bench.input_that_leaves(LCP, TERMINATE, 9, &[]);
    assert_eq!(
        output,
        [LinkOutput::Down(Ncp::Ipcp), LinkOutput::Down(Ncp::Ipv6cp), packet(LCP, TERMINATE_ACK, 9, &[])]
    );
}
