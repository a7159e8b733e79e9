//! Outgoing calls (RFC 2661 §7.5) against a scripted peer. The state tables themselves are tested beside their code.

mod support;

use std::assert_matches;
use std::time::Duration;

use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::message::*;
use holdfast_protocol::*;
use support::scripted::*;
use support::session;

const LOCAL_SESSION: u16 = 0x4004;
const PEER_SESSION: u16 = 0x3003;

fn ocrq(id: u16) -> Ocrq {
    Ocrq {
        assigned_session_id: session(id),
        call_serial: 1,
        minimum_bps: 0,
        maximum_bps: 64_000,
        bearer_type: 3,
        framing_type: 3,
        called_number: b"0800".to_vec(),
        sub_address: None,
    }
}

fn ocrp() -> Message {
    Message::Ocrp(Ocrp { assigned_session_id: session(PEER_SESSION), physical_channel: None })
}

fn occn() -> Occn {
    Occn { tx_speed: 64_000, framing_type: 1, rx_speed: None, sequencing_required: true }
}

fn messages(sent: Vec<SentMessage>) -> Vec<Message> {
    sent.into_iter().filter_map(|sent| sent.message).collect()
}

/// An LNS that has sent its OCRQ, and has then received these messages.
fn lns_after_ocrq(answers: &[Message]) -> ScriptedPeer {
    let mut lns = ScriptedPeer::open();
    lns.connection.place_outgoing_call(lns.now, session(LOCAL_SESSION), ocrq(1)).expect("the tunnel is open");
    assert_eq!(messages(lns.drain()), [Message::Ocrq(ocrq(LOCAL_SESSION))]);
    for answer in answers {
        assert_eq!(messages(lns.send(Some(LOCAL_SESSION), answer)), []);
    }
    lns
}

/// A LAC that has received an OCRQ.
fn lac_after_ocrq() -> ScriptedPeer {
    let mut lac = ScriptedPeer::open_lac();
    lac.connection.report_outgoing_calls();
    lac.send(None, &Message::Ocrq(ocrq(PEER_SESSION)));
    let (peer, ocrq) = (session(PEER_SESSION), Box::new(ocrq(PEER_SESSION)));
    assert_eq!(lac.connection.poll_event(), Some(Event::OutgoingCallRequested { peer, ocrq }));
    lac
}

/// A LAC that has sent its OCRP.
fn lac_after_ocrp() -> ScriptedPeer {
    let mut lac = lac_after_ocrq();
    lac.connection
        .accept_outgoing_call(lac.now, session(PEER_SESSION), session(LOCAL_SESSION))
        .expect("requested");
    assert_matches!(messages(lac.drain())[..], [Message::Ocrp(_)]);
    lac
}

fn restart(side: &mut ScriptedPeer) {
    side.connection = Connection::restore(settings_without_secret(), side.now, &side.connection.snapshot());
    side.drain();
}

#[test]
fn call_connects_despite_an_lns_restart_at_any_step() {
    for restart_before in 0..3 {
        let mut lns = lns_after_ocrq(&[]);
        for (step, answer) in [ocrp(), Message::Occn(occn())].iter().enumerate() {
            if step == restart_before {
                restart(&mut lns);
            }
            lns.send(Some(LOCAL_SESSION), answer);
        }
        let (local, peer, occn) = (session(LOCAL_SESSION), session(PEER_SESSION), occn());
        assert_eq!(lns.connection.poll_event(), Some(Event::OutgoingCallConnected { local, peer, occn }));
        assert_eq!(lns.connection.call(local), Some((CallState::Established, Some(peer))));
    }
}

#[test]
fn ocrq_waits_for_the_tunnel_and_is_limited_to_peer_capabilities() {
    let mut lns = ScriptedPeer::lac(settings_without_secret());
    lns.connection.place_outgoing_call(lns.now, session(LOCAL_SESSION), ocrq(1)).expect("opening");
    assert_matches!(messages(lns.drain())[..], [Message::Sccrq(_)]);
    let sccrp = Sccrp { bearer: Some(1), framing: 2, ..sccrp() };
    let sent = messages(lns.send(None, &Message::Sccrp(sccrp)));
    let fitted = Ocrq { bearer_type: 1, framing_type: 2, ..ocrq(LOCAL_SESSION) };
    assert_eq!(sent.last(), Some(&Message::Ocrq(fitted)));
}

#[test]
fn unanswered_call_is_cleared_with_result_10() {
    for (answers, peer) in [(vec![], 0), (vec![ocrp()], PEER_SESSION)] {
        let mut lns = lns_after_ocrq(&answers);
        // Acknowledges the OCRQ, and postpones the HELLO.
        lns.wait(Duration::from_millis(500));
        lns.send(None, &Message::Hello);
        assert_eq!(expect_cdn(&lns.wait(Duration::from_millis(59_500))), (peer, 10, None));
    }
    let mut lac = lac_after_ocrp();
    lac.wait(Duration::from_millis(500));
    lac.send(None, &Message::Hello);
    assert_eq!(expect_cdn(&lac.wait(Duration::from_millis(59_500))), (PEER_SESSION, 10, None));
}

#[test]
fn unexpected_message_ends_the_call_but_not_the_tunnel() {
    let icrp = Message::Icrp(Icrp { assigned_session_id: session(PEER_SESSION) });
    let occn = || Message::Occn(occn());
    for (mut side, wrong) in [
        (lns_after_ocrq(&[]), occn()),
        (lns_after_ocrq(&[]), icrp),
        (lns_after_ocrq(&[ocrp()]), ocrp()),
        (lns_after_ocrq(&[ocrp()]), iccn()),
        (lns_after_ocrq(&[ocrp(), occn()]), occn()),
        (lac_after_ocrp(), occn()),
        (lac_after_ocrp(), iccn()),
        (ScriptedPeer::with_call(false), occn()),
    ] {
        assert_eq!(expect_cdn(&side.send(Some(LOCAL_SESSION), &wrong)).1, 2, "{wrong:?}");
        assert_eq!((side.connection.call_count(), side.connection.state()), (0, State::Established));
    }
}

#[test]
fn restarted_lac_sends_the_occn_only_once() {
    let mut lac = lac_after_ocrp();
    restart(&mut lac);
    assert_eq!(lac.connection.connect_outgoing_call(session(LOCAL_SESSION), occn()), Ok(()));
    assert_eq!(lac.connection.connect_outgoing_call(session(LOCAL_SESSION), occn()), Err(CallError::Unknown));
    let sent = messages(lac.send(None, &Message::Hello));
    assert_eq!(sent, [Message::Occn(occn())]);
}

#[test]
fn a_lac_reports_a_busy_number_before_or_after_its_reply() {
    let busy = || Cdn::new(ResultCode::new(8));
    let mut lac = lac_after_ocrq();
    assert_eq!(
        lac.connection.accept_call(lac.now, session(PEER_SESSION), session(LOCAL_SESSION)),
        Err(CallError::Unknown)
    );
    lac.connection.reject_call(lac.now, session(PEER_SESSION), busy()).expect("requested");
    assert_eq!(expect_cdn(&lac.drain()), (PEER_SESSION, 8, None));
    let mut lac = lac_after_ocrp();
    lac.connection.close_call(lac.now, session(LOCAL_SESSION), busy()).expect("dialling");
    assert_eq!(expect_cdn(&lac.send(None, &Message::Hello)), (PEER_SESSION, 8, None));
}

#[test]
fn the_occn_waits_until_the_ocrp_is_acknowledged() {
    let mut lac = lac_after_ocrp();
    lac.connection.connect_outgoing_call(session(LOCAL_SESSION), occn()).expect("dialling");
    assert_eq!(messages(lac.drain()), []);
    assert_eq!(messages(lac.send(None, &Message::Hello)), [Message::Occn(occn())]);
}

#[test]
fn cdn_with_our_id_as_assigned_id_ends_a_call_only_before_the_ocrp() {
    for (answers, left) in [(vec![], 0), (vec![ocrp()], 1)] {
        let mut lns = lns_after_ocrq(&answers);
        lns.send(None, &cdn(Some(LOCAL_SESSION)));
        assert_eq!(lns.connection.call_count(), left);
    }
}

#[test]
fn cdn_for_an_invalid_ocrp_carries_the_peer_session_id() {
    let faulty = body(8, &[(true, 0, 14, &PEER_SESSION.to_be_bytes()), (true, 0, 999, &[])]);
    assert_eq!(
        expect_cdn(&lns_after_ocrq(&[]).send_body(Some(LOCAL_SESSION), &faulty)),
        (PEER_SESSION, 2, Some(8))
    );
}

#[test]
fn permissive_decoding_requires_only_the_session_id() {
    for (bare, is_enough) in [(body(7, &[(true, 0, 14, &[0, 1])]), false), (body(9, &[]), true)] {
        for permissive in [false, true] {
            let context = avp::Context { permissive, secret: None };
            assert_eq!(Message::decode(&bare, &context).is_ok(), permissive || is_enough);
        }
    }
}
