//! Tests the setup, teardown and error cases of incoming calls.

mod support;

use std::assert_matches;
use std::time::Duration;

use holdfast_protocol::avp::{Accm, CallErrors, ResultCode};
use holdfast_protocol::message::*;
use holdfast_protocol::*;
use support::scripted::*;
use support::{CLEAN, ConnectionPair, dial, lns_session_id, session};

const SERIAL: (bool, u16, u16, &[u8]) = (true, 0, 15, &[0, 0, 0, 1]);

fn local_close_result(events: &[Event], local: u16) -> ResultCode {
    let found = events.iter().find_map(|event| match event {
        Event::CallClosed { local: Some(id), reason: CallEnd::Local(result), .. } if id.get() == local => {
            Some(result.clone())
        }
        _ => None,
    });
    found.unwrap_or_else(|| panic!("no matching close event: {events:?}"))
}

#[test]
fn s_39_retransmitted_icrq_creates_one_session() {
    let mut lns = ScriptedPeer::open();
    let ns = lns.ns;
    assert_eq!(icrp_id(&lns.request_call(0x3003, 0x4004)), Some((0x3003, 0x4004)));
    let again = body(10, &[(true, 0, 14, &[0x30, 0x03]), SERIAL]);
    assert!(only_acknowledged(&lns.send_with_ns(ns, None, &again), ns + 1));
    assert_eq!(lns.events(), []);
    assert_eq!(lns.connection.call_count(), 1);
}

#[test]
fn s_70_icrq_before_scccn_is_an_error_unless_reordered() {
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    // An out-of-order ICRQ is buffered, because the SCCCN may only be delayed.
    let early = body(10, &[(true, 0, 14, &[0x30, 0x03]), SERIAL]);
    assert_eq!(lns.send_with_ns(2, None, &early), []);
    lns.send(None, &Message::Scccn(Scccn { response: None }));
    assert_matches!(lns.events()[..], [Event::Established, Event::CallRequested { .. }]);
    // An in-order ICRQ before the SCCCN is an error.
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    assert_eq!(expect_stopccn(&lns.send(None, &icrq(0x3003))), (7, Some(0)));
}

#[test]
fn s_71_icrq_without_session_id_is_acknowledged_and_ignored() {
    for avps in [&[SERIAL][..], &[(true, 0, 14, &[0, 0]), SERIAL]] {
        let mut lns = ScriptedPeer::open();
        let ns = lns.ns;
        assert!(only_acknowledged(&lns.send_body(None, &body(10, avps)), ns + 1));
        assert_matches!(lns.events()[..], [Event::Fault(_)]);
    }
}

#[test]
fn s_72_reused_peer_session_id_ends_the_old_call() {
    let mut lns = ScriptedPeer::with_call(true);
    let sent = lns.send(None, &icrq(0x3003));
    // The header's session ID is 0, so the peer looks up the old call by our ID. The peer's own ID would
    // match the new call.
    assert_eq!(expect_cdn(&sent), (0, 2, Some(5)));
    let Some(Message::Cdn(cdn)) = &sent[0].message else { panic!() };
    assert_eq!(cdn.assigned_session_id, Some(session(0x4004)));
    let events = lns.events();
    assert_matches!(
        &events[..],
        [Event::CallClosed { reason: CallEnd::Replaced, .. }, Event::CallRequested { .. }]
    );
    lns.connection.accept_call(lns.now, session(0x3003), session(0x4005)).expect("offered");
    assert_eq!(lns.connection.call_of_peer(session(0x3003)), Some(session(0x4005)));
}

#[test]
fn s_73_icrq_with_nonzero_header_session_id_is_accepted() {
    let mut lns = ScriptedPeer::open();
    lns.send(Some(99), &icrq(0x3003));
    assert_matches!(lns.events()[..], [Event::CallRequested { .. }]);
}

#[test]
fn s_74_iccn_for_unknown_session_is_acknowledged_and_ignored() {
    let mut lns = ScriptedPeer::open();
    for session in [None, Some(0x4004)] {
        lns.send_expecting_zlb(session, &iccn());
    }
    assert_eq!(lns.events(), []);
}

#[test]
fn s_75_an_iccn_without_speed_or_framing_connects_the_call() {
    let speed = (true, 0, 24, &[0, 0, 1, 0][..]);
    let framing = (true, 0, 19, &[0, 0, 0, 1][..]);
    for (avps, expected) in [(&[speed][..], 256), (&[framing], 0), (&[], 0)] {
        let mut lns = ScriptedPeer::with_call(false);
        lns.send_body(Some(0x4004), &body(12, avps));
        assert_matches!(&lns.events()[..], [Event::CallConnected { iccn, .. }] if iccn.tx_speed == expected);
    }
}

#[test]
fn calls_that_end_while_the_send_queue_is_full_do_not_close_the_tunnel() {
    let mut lns = ScriptedPeer::open_with(Settings { max_retransmits: 20, ..settings_without_secret() });
    let (nr, calls) = (lns.nr, holdfast_protocol::SEND_QUEUE_MESSAGES);
    for call in 1..=calls as u16 {
        lns.request_call(call, call);
        lns.nr = nr;
    }
    // The reused ID ends one call, and all others time out.
    lns.send(None, &icrq(1));
    lns.wait(std::time::Duration::from_secs(70));
    assert_eq!(lns.connection.call_count(), calls - 1);
    lns.send(None, &Message::Hello);
    lns.wait(std::time::Duration::ZERO);
    assert_eq!(lns.connection.call_count(), calls - 2, "one acknowledgement makes room for one CDN");
}

#[test]
fn s_76_a_second_iccn_clears_the_call() {
    let mut lns = ScriptedPeer::with_call(true);
    assert_eq!(expect_cdn(&lns.send(Some(0x4004), &iccn())), (0x3003, 2, Some(0)));
    assert_eq!(local_close_result(&lns.events(), 0x4004).text, b"unexpected ICCN in state established");
    assert_eq!(lns.connection.call_count(), 0);
}

#[test]
fn s_77_call_times_out_without_iccn() {
    let mut lns = ScriptedPeer::with_call(false);
    let ns = lns.ns;
    lns.send(None, &Message::Hello);
    assert_eq!(lns.ns, ns + 1);
    assert_eq!(lns.wait(Duration::from_secs(59)), []);
    let sent = lns.wait(Duration::from_secs(1));
    let cdn: Vec<_> = sent.into_iter().filter(|sent| matches!(sent.message, Some(Message::Cdn(_)))).collect();
    assert_eq!(expect_cdn(&cdn), (0x3003, 10, None));
    assert_eq!(local_close_result(&lns.events(), 0x4004), ResultCode::new(10));
}

#[test]
fn s_78_cdn_with_header_session_0_is_matched_by_peer_session_id() {
    for connected in [false, true] {
        let mut lns = ScriptedPeer::with_call(connected);
        lns.send_expecting_zlb(None, &cdn(Some(0x3003)));
        assert_matches!(
            lns.events()[..],
            [Event::CallClosed { local: Some(_), reason: CallEnd::Peer(Some(_)), .. }]
        );
    }
}

#[test]
fn call_cancelled_before_the_icrp_cannot_be_accepted() {
    let mut lns = ScriptedPeer::open();
    lns.send(None, &icrq(0x3003));
    lns.send(None, &cdn(Some(0x3003)));
    assert_matches!(lns.events()[..], [Event::CallRequested { .. }, Event::CallClosed { local: None, .. }]);
    let late = lns.connection.accept_call(lns.now, session(0x3003), session(0x4004));
    assert_eq!(late, Err(CallError::Unknown));
}

#[test]
fn s_79_cdn_for_unknown_session_is_acknowledged() {
    let mut lns = ScriptedPeer::with_call(true);
    for (header, assigned) in [(Some(0x4005), None), (None, Some(0x3004)), (None, None)] {
        lns.send_expecting_zlb(header, &cdn(assigned));
    }
    assert_eq!(lns.connection.call_count(), 1);
}

#[test]
fn s_80_cdn_header_session_id_takes_precedence_over_the_avp() {
    let mut lns = ScriptedPeer::with_call(true);
    lns.request_call(0x3004, 0x4005);
    lns.send(Some(0x4004), &cdn(Some(0x3004)));
    assert_eq!(lns.connection.call(session(0x4004)), None);
    assert_eq!(lns.connection.call(session(0x4005)), Some((CallState::WaitConnect, Some(session(0x3004)))));
}

#[test]
fn s_81_outgoing_calls_are_refused_by_default() {
    let mut lns = ScriptedPeer::open();
    let ocrq = Ocrq {
        assigned_session_id: session(0x3003),
        call_serial: 1,
        minimum_bps: 0,
        maximum_bps: 1,
        bearer_type: 1,
        framing_type: 1,
        called_number: b"1".to_vec(),
        sub_address: None,
    };
    assert_eq!(expect_cdn(&lns.send(None, &Message::Ocrq(ocrq))), (0x3003, 2, Some(6)));
    assert_eq!(lns.events(), []);
}

#[test]
fn s_84_lns_reports_wen_and_ignores_sli() {
    let mut lns = ScriptedPeer::with_call(true);
    let errors = CallErrors { crc: 7, ..CallErrors::default() };
    for _ in 0..3 {
        lns.send_expecting_zlb(Some(0x4004), &Message::Wen(Wen { errors }));
        assert_eq!(lns.events(), [Event::WanErrors { local: session(0x4004), errors }]);
    }
    let accm = Accm { send: 0, receive: 0 };
    lns.send(Some(0x4004), &Message::Sli(Sli { accm }));
    assert_eq!(lns.events(), []);
    assert_eq!(lns.connection.call_count(), 1);
}

#[test]
fn rejecting_a_call_sends_a_cdn_with_the_result_code() {
    let mut lns = ScriptedPeer::open();
    lns.send(None, &icrq(0x3003));
    let cdn = Cdn::new(ResultCode::with_error(2, 7, "draining"));
    lns.connection.reject_call(lns.now, session(0x3003), cdn).expect("offered");
    let sent = lns.drain();
    assert_eq!(expect_cdn(&sent), (0x3003, 2, Some(7)));
    let Some(Message::Cdn(cdn)) = &sent[0].message else { panic!() };
    assert!(cdn.assigned_session_id.is_some());
}

#[test]
fn call_methods_fail_for_unknown_call_used_id_or_closed_tunnel() {
    let mut lns = ScriptedPeer::with_call(false);
    let (now, cdn) = (lns.now, Cdn::new(ResultCode::new(3)));
    lns.send(None, &icrq(0x3004));
    let connection = &mut lns.connection;
    assert_eq!(connection.accept_call(now, session(0x3004), session(0x4004)), Err(CallError::InUse));
    assert_eq!(connection.accept_call(now, session(1), session(2)), Err(CallError::Unknown));
    assert_eq!(connection.reject_call(now, session(1), cdn.clone()), Err(CallError::Unknown));
    assert_eq!(connection.close_call(now, session(1), cdn), Err(CallError::Unknown));
    assert_eq!(connection.send_errors(session(0x4004), CallErrors::default()), Err(CallError::Unknown));
    connection.close(now, ResultCode::new(1));
    assert_eq!(connection.place_call(now, session(9), dial(1)), Err(CallError::NotOpen));
}

#[test]
fn unexpected_icrp_or_occn_clears_the_call() {
    let icrp = Message::Icrp(Icrp { assigned_session_id: session(0x3003) });
    let occn =
        Message::Occn(Occn { tx_speed: 1, framing_type: 1, rx_speed: None, sequencing_required: false });
    for message in [icrp, occn] {
        for connected in [false, true] {
            let mut lns = ScriptedPeer::with_call(connected);
            assert_eq!(expect_cdn(&lns.send(Some(0x4004), &message)), (0x3003, 2, Some(0)));
        }
    }
}

#[test]
fn lac_call_times_out_without_icrp() {
    let mut lac = ScriptedPeer::open_lac();
    lac.connection.place_call(lac.now, session(0x3003), dial(7)).expect("free");
    let sent = lac.drain();
    assert_matches!(&sent[..], [SentMessage { message: Some(Message::Icrq(icrq)), .. }]
        if icrq.assigned_session_id == session(0x3003));
    lac.send(None, &Message::Hello);
    let sent = lac.wait(Duration::from_secs(60));
    let cdn: Vec<_> = sent.into_iter().filter(|sent| matches!(sent.message, Some(Message::Cdn(_)))).collect();
    assert_eq!(expect_cdn(&cdn), (0, 10, None));
}

#[test]
fn link_info_reaches_the_lac() {
    let mut pair = ConnectionPair::new(settings_without_secret(), settings_without_secret(), CLEAN, 1);
    pair.lac.place_call(pair.now, session(5), dial(5)).expect("free");
    pair.run_for(Duration::from_secs(2));
    let accm = Accm { send: 1, receive: 2 };
    pair.lns().send_link_info(lns_session_id(session(5)), accm).expect("connected");
    pair.lac.send_errors(session(5), CallErrors { timeouts: 3, ..CallErrors::default() }).expect("connected");
    pair.run_for(Duration::from_secs(1));
    assert_eq!(pair.count(|event| *event == Event::SetLinkInfo { local: session(5), accm }), 1);
    assert_eq!(pair.count(|event| matches!(event, Event::WanErrors { .. })), 1);
}
