//! Tests L2TPv3 sessions, as initiator and as responder.

use std::assert_matches;

use holdfast_protocol::message::{Iccn, Icrq};
use holdfast_protocol::v3::{Cookie, Format, Offer, Pseudowire};
use holdfast_protocol::{Connection, Dial, Event, SessionId};

use crate::peer::*;

const PLACED_SESSION: SessionId = SessionId::new(6).expect("not zero");

fn pseudowire_of(peer: &Peer) -> &Pseudowire {
    peer.connection.pseudowire(SESSION).expect("a call")
}

fn refusal(first: &[Vec<u8>]) -> (u32, u8, u8) {
    let cdn = Peer::established().send(10, &icrq(first)).remove(0);
    assert_eq!(cdn.integer_avp(64), Some(THEIR_SESSION));
    cdn.result()
}

/// Creates a connection to a peer that advertises the pseudowire type `listed`, and requests the circuit
/// `line`.
fn with_placed_call(listed: u8, tie_breaker: Option<u64>) -> (Peer, Vec<SentMessage>) {
    let offer = Offer { digest: None, fallback: false };
    let mut peer =
        Peer::of(Connection::initiate_v3(settings(None), NOW, (TUNNEL, local_params(0x2222, 0)), offer));
    peer.drain();
    peer.send(2, &setup_avps(&[avp(62, [0, listed])]));
    peer.input(&message(OUR_CONNECTION, (1, 2), 20, &[]));
    let icrq = Icrq::new(PLACED_SESSION, 1);
    let wire = Pseudowire { remote_end_id: b"line".to_vec(), tie_breaker, ..Pseudowire::default() };
    let dial = Dial { icrq, iccn: Iccn::default(), random_vector: None };
    peer.connection.place_pseudowire(NOW, PLACED_SESSION, dial, wire).expect("the tunnel is up");
    let sent = peer.drain();
    (peer, sent)
}

#[test]
fn initiator_uses_the_data_format_requested_in_the_icrp() {
    let (mut peer, sent) = with_placed_call(7, None);
    assert_eq!(
        [0, 63, 64, 68, 71].map(|number| sent[0].integer_avp(number)),
        [10, 0x2222_0006, 0, 7, 3].map(Some)
    );
    let iccn = peer
        .send(11, &session_id_avps(0x2222_0006, &[avp(65, [7; 4]), avp(69, [0, 1]), avp(70, [0, 1])]))
        .remove(0);
    assert_eq!([0, 64, 69, 70].map(|number| iccn.integer_avp(number)), [12, THEIR_SESSION, 1, 2].map(Some));
    let cookie = Cookie::new(&[7; 4]).expect("a valid length");
    assert_eq!(
        peer.connection.pseudowire(PLACED_SESSION).map(|wire| wire.send),
        Some(Format { cookie, sublayer: true, sequencing: true })
    );
}

#[test]
fn a_speed_update_has_64_bits_in_both_directions() {
    let mut peer = Peer::with_pending_call(&[]);
    peer.send(12, &session_id_avps(OUR_SESSION, &[]));
    peer.events.clear();
    let speeds = holdfast_protocol::Speeds { tx: 1 << 33, rx: 7 };
    let value =
        |id: u32| [&id.to_be_bytes()[..], &speeds.tx.to_be_bytes(), &speeds.rx.to_be_bytes()].concat();
    let of_another_tunnel = OUR_SESSION + (1 << 16);
    peer.send(28, &[of_another_tunnel, OUR_SESSION].map(|id| avp(97, value(id))));
    assert_eq!(peer.events, [Event::SpeedsChanged { local: SESSION, speeds }]);

    peer.connection.report_speeds(SESSION, speeds).expect("it is connected");
    let sent = peer.drain().remove(0);
    assert_eq!((sent.kind(), sent.get(0, 97)), (28, Some(&value(THEIR_SESSION)[..])));
}

#[test]
fn v_08_v_51_speed_is_read_from_the_32_bit_or_64_bit_avp() {
    let wide = avp_with(0, 0, 74, 5_000_u64.to_be_bytes());
    for (given, speed) in [(avp(24, [0, 0, 0, 9]), 9), (wide, 5_000), (avp_with(0, 0, 74, [1; 4]), 0)] {
        let mut peer = Peer::with_pending_call(&[]);
        peer.send(12, &session_id_avps(OUR_SESSION, &[given]));
        assert_matches!(peer.events.last(), Some(Event::CallConnected { iccn, .. }) if iccn.tx_speed == speed,
            "{:?}",
            peer.events);
    }
}

#[test]
fn v_26_v_27_a_cdn_ends_only_a_session_of_its_own_connection() {
    for (named, is_left) in [(OUR_SESSION, false), (0, false), (0x3333_0005, true)] {
        let mut peer = Peer::with_pending_call(&[]);
        assert_eq!(peer.send(14, &session_id_avps(named, &[avp(1, [0, 1])]))[0].kind(), 0);
        assert_eq!(peer.connection.pseudowire(SESSION).is_some(), is_left, "{named:x}");
    }
}

#[test]
fn v_28_only_advertised_pseudowire_types_are_requested_or_accepted() {
    assert_eq!(refusal(&[avp(68, [0, 6])]), (14, 14, 0));
    let (peer, sent) = with_placed_call(5, None);
    assert!(sent.is_empty() && matches!(peer.events.last(), Some(Event::CallClosed { .. })));
}

#[test]
fn v_31_an_icrq_needs_only_its_id_and_type() {
    let mut peer = Peer::established();
    let icrp = peer.send(10, &[avp(63, THEIR_SESSION.to_be_bytes()), avp(68, [0, 7])]).remove(0);
    assert_eq!(
        [0, 63, 64, 71].map(|number| icrp.integer_avp(number)),
        [11, OUR_SESSION, THEIR_SESSION, 3].map(Some)
    );
    assert!(pseudowire_of(&peer).is_active());
}

#[test]
fn v_33_call_with_the_lower_tie_breaker_wins_a_collision() {
    let cases = [
        (Some(1), Some(2), 14, true),
        (Some(2), Some(1), 11, false),
        (Some(1), Some(1), 14, false),
        (None, Some(9), 11, false),
        (Some(9), None, 14, true),
        (None, None, 14, false),
    ];
    for (ours, theirs, answer, is_kept) in cases {
        let (mut peer, _) = with_placed_call(7, ours);
        let first: Vec<_> = theirs.iter().map(|value: &u64| avp(5, value.to_be_bytes())).collect();
        let sent = peer.send(10, &icrq(&first)).remove(0);
        assert_eq!(
            (sent.kind(), peer.connection.pseudowire(PLACED_SESSION).is_some()),
            (answer, is_kept),
            "{ours:?} {theirs:?}"
        );
        assert!(answer == 11 || sent.result() == (14, 13, 0));
    }
}

#[test]
fn v_34_v_36_v_52_unsupported_session_parameters_are_refused() {
    assert_eq!([0x8000, 0].map(|flags| refusal(&[avp_with(flags, 0, 65, [1; 6])])), [(14, 2, 2); 2]);
    assert_eq!(refusal(&[avp(70, [0, 2])]), (14, 15, 0));
    assert_eq!(refusal(&[avp(69, [0, 2])]), (14, 2, 3));
    assert_eq!(
        Peer::with_pending_call(&[]).send(12, &session_id_avps(OUR_SESSION, &[avp(70, [0, 2])]))[0].result(),
        (14, 15, 0)
    );
    assert_eq!(Peer::established().send(7, &icrq(&[]))[0].result(), (14, 5, 0));
}

#[test]
fn v_42_a_circuit_status_is_sent_only_for_a_connected_call() {
    let mut peer = Peer::with_pending_call(&[]);
    assert!(peer.connection.send_circuit_status(SESSION, 0x0c).is_err());
    peer.send(12, &session_id_avps(OUR_SESSION, &[]));
    peer.connection.send_circuit_status(SESSION, 0x0c).expect("it is connected");
    let sli = peer.drain().remove(0);
    assert_eq!((sli.kind(), sli.integer_avp(63), sli.integer_avp(71)), (16, Some(OUR_SESSION), Some(0x0c)));
}

#[test]
fn v_40_v_41_the_most_recent_circuit_status_applies() {
    let mut peer = Peer::with_pending_call(&[avp(71, [0, 2])]);
    assert!(!pseudowire_of(&peer).is_active());
    for (status, is_active) in
        [(Some(1), true), (None, true), (Some(0x41), false), (Some(0x04), false), (None, false)]
    {
        let first: Vec<_> = status.iter().map(|bits| avp(71, [0, *bits])).collect();
        peer.events.clear();
        peer.send(16, &session_id_avps(OUR_SESSION, &first));
        assert_eq!((pseudowire_of(&peer).is_active(), peer.events.len()), (is_active, first.len()));
    }
    peer.send(12, &session_id_avps(OUR_SESSION, &[]));
    assert!(!pseudowire_of(&peer).is_active());
}

#[test]
fn refused_calls_do_not_exhaust_the_16_bit_session_handles() {
    let mut peer = Peer::established();
    for (ns, id) in (2..=u16::MAX).chain(0..5000).zip(1_u32..) {
        let refused = message(
            OUR_CONNECTION,
            (ns, ns.wrapping_sub(1)),
            10,
            &[avp(63, id.to_be_bytes()), avp(68, [0, 6])],
        );
        peer.nr = 0;
        assert_eq!(peer.input(&refused)[0].integer_avp(64), Some(id));
        peer.events.clear();
    }
}
