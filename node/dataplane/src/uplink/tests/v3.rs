//! Tests the classification of L2TPv3 data messages.

use std::assert_matches;

use holdfast_protocol::v3::{Format, Transport};

use super::*;
use crate::samples::entries::{PEER_ID, format, pseudowire};
use crate::{Encapsulation, downlink};

const COOKIE: [u8; 4] = [0xc0; 4];
/// The header bytes before the cookie, for session 10 over UDP.
const HEADER_BEFORE_COOKIE: [u8; 8] = [0, 3, 0, 0, 0, 4, 0, 10];

/// Builds a fixture in which session 10 has a cookie and sequence numbers upstream.
fn v3_fixture(transport: Transport) -> UplinkFixture {
    let (mut bench, mut entry, mut owner) = (UplinkFixture::new(), tunnel(4), session(4, 10, SUBSCRIBER));
    let receive = Format { sequencing: true, ..format(4, COOKIE[0], true) };
    pseudowire(&mut entry, &mut owner, transport, receive, format(8, 0xd0, false));
    bench.table.apply(TableUpdate::RemoveTunnel(entry.tunnel));
    bench.table.apply(TableUpdate::Tunnel(entry));
    bench.table.apply(TableUpdate::Session(owner));
    bench
}

fn message(sublayer: u32) -> Vec<u8> {
    [&HEADER_BEFORE_COOKIE[..], &COOKIE, &sublayer.to_be_bytes(), &from_subscriber()].concat()
}

fn changed(at: usize, byte: u8) -> Vec<u8> {
    let mut message = message(0);
    message[at] = byte;
    message
}

fn over_ip() -> SocketAddr {
    SocketAddr::new(peer().ip(), 0)
}

fn passes(bench: &mut UplinkFixture, message: &[u8]) -> bool {
    matches!(bench.input(message), UplinkAction::Packet { .. })
}

#[test]
fn v_01_reserved_bits_are_ignored() {
    let mut bench = v3_fixture(Transport::Udp);
    assert!(passes(&mut bench, &changed(0, 0x7f)) && passes(&mut bench, &changed(2, 0xff)));
}

#[test]
fn v_02_a_message_that_ends_within_its_header_is_a_runt() {
    for length in 0..16 {
        assert_eq!(
            v3_fixture(Transport::Udp).input(&message(0)[..length]),
            UplinkAction::Drop(DropReason::Runt),
            "{length}"
        );
    }
}

#[test]
fn v_03_control_over_ip_needs_a_valid_header() {
    let input = |flags: u8, version: u8, length: u8| {
        let datagram = [0, 0, 0, 0, flags, version, 0, length, 0, 4, 9, 9, 0, 0, 0, 0, 0xee];
        v3_fixture(Transport::Ip).input_from(over_ip(), &datagram)
    };
    assert_eq!(input(0xc8, 3, 12), UplinkAction::Control { tunnel: 4, end: 16 });
    assert_eq!(input(0xc8, 2, 12), UplinkAction::Drop(DropReason::Version));
    assert_eq!(
        [0x48, 0x88, 0xc0].map(|flags| input(flags, 3, 12)),
        [const { UplinkAction::Drop(DropReason::Flags) }; 3]
    );
    assert_eq!(input(0xc8, 3, 14), UplinkAction::Drop(DropReason::Length));
}

#[test]
fn v_04_wrong_id_or_cookie_does_not_prove_the_peer_alive() {
    let mut bench = v3_fixture(Transport::Udp);
    assert_eq!(bench.input(&changed(7, 99)), UplinkAction::Drop(DropReason::UnknownSession));
    assert_eq!(bench.input(&changed(11, 0)), UplinkAction::Drop(DropReason::Cookie));
    assert_eq!((bench.tunnel_last_received(), bench.dropped(10, DropReason::Cookie)), (None, 1));
    assert!(passes(&mut bench, &message(0)) && bench.tunnel_last_received().is_some());
}

#[test]
fn v_05_another_address_or_transport_is_dropped() {
    let (spoof, unknown_peer) =
        (UplinkAction::Drop(DropReason::Spoof), SocketAddr::from(([203, 0, 113, 9], 1701)));
    assert_eq!(v3_fixture(Transport::Udp).input_from(unknown_peer, &message(0)), spoof);
    assert_eq!(v3_fixture(Transport::Udp).input_from(over_ip(), &message(0)[4..]), spoof);
    assert_eq!(v3_fixture(Transport::Ip).input(&message(0)), spoof);
    assert_matches!(
        v3_fixture(Transport::Ip).input_from(over_ip(), &message(0)[4..]),
        UplinkAction::Packet { .. }
    );
}

#[test]
fn v_06_data_with_the_wrong_l2tp_version_for_its_tunnel_is_dropped() {
    assert_eq!(
        v3_fixture(Transport::Udp).input_frame(10, &from_subscriber()),
        UplinkAction::Drop(DropReason::Version)
    );
    assert_eq!(UplinkFixture::new().input(&message(0)), UplinkAction::Drop(DropReason::Version));
}

#[test]
fn v_37_v_38_sequence_numbers_wrap_and_resynchronise() {
    let mut bench = v3_fixture(Transport::Udp);
    let mut numbered = |number: u32| passes(&mut bench, &message(0x4000_0000 | number));
    assert_eq!([0xff_ffff, 0, 0xff_ffff, 0x1_0000, 1].map(&mut numbered), [true, true, false, true, false]);
    assert_eq!([7, 8, 9, 10, 11, 12].map(&mut numbered), [false, false, false, false, true, true]);
    assert!(passes(&mut bench, &message(3)) && passes(&mut bench, &message(0x70_0000)), "without the S bit");
    assert!(passes(&mut bench, &message(0x4000_000d)));
}

#[test]
fn v_39_vccv_and_fragments_are_dropped() {
    for flags in [0x80, 0x20, 0x10] {
        assert_eq!(
            v3_fixture(Transport::Udp).input(&changed(12, flags)),
            UplinkAction::Drop(DropReason::Sublayer)
        );
    }
}

#[test]
fn v_45_mtu_accounts_for_the_longer_header() {
    for (transport, mtu) in [(Transport::Udp, 1300 - 46), (Transport::Ip, 1300 - 34)] {
        let mut bench = v3_fixture(transport);
        bench.table.tunnel(4).expect("entry exists").shared.set_path_mtu(1300);
        bench.table.apply(TableUpdate::Path(tunnel_id(4)));
        assert_eq!(bench.session(10).mtu, mtu);
    }
}

#[test]
fn v_50_address_and_control_are_accepted_but_not_sent() {
    let mut bench = v3_fixture(Transport::Udp);
    let without = [&message(0)[..16], &message(0)[18..]].concat();
    assert!(passes(&mut bench, &message(0)) && passes(&mut bench, &without));
    assert_matches!(bench.table.encapsulation(bench.session(10)), Encapsulation::V3(_));
    let mut buffer = [0; downlink::HEADROOM];
    let lead = downlink::build_headers(&bench.table, bench.session(10), true, &mut buffer);
    assert_eq!(lead, [&[0, 3, 0, 0][..], &PEER_ID.to_be_bytes(), &[0xd0; 8], &[0, 0x21]].concat());
}
