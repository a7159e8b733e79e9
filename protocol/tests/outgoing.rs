//! Outgoing calls (RFC 2661 §7.5) against a scripted peer. The state tables themselves are tested beside their code.

mod support;

use std::time::Duration;

use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::message::*;
use holdfast_protocol::*;
use support::scripted::*;
use support::session;

const OURS: u16 = 0x4004;
const THEIRS: u16 = 0x3003;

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
    Message::Ocrp(Ocrp {
        assigned_session_id: session(THEIRS),
        physical_channel: None,
    })
}

fn occn() -> Occn {
    Occn {
        tx_speed: 64_000,
        framing_type: 1,
        rx_speed: None,
        sequencing_required: true,
    }
}

fn messages(sent: Vec<Sent>) -> Vec<Message> {
    sent.into_iter().filter_map(|sent| sent.message).collect()
}

/// An LNS that has sent its OCRQ, and has then received these messages.
fn calling(answers: &[Message]) -> Scripted {
    let mut lns = Scripted::open();
    lns.connection
        .place_outgoing_call(lns.now, session(OURS), ocrq(1))
        .expect("the tunnel is open");
    assert_eq!(messages(lns.drain()), [Message::Ocrq(ocrq(OURS))]);
    for answer in answers {
        assert_eq!(messages(lns.send(Some(OURS), answer)), []);
    }
    lns
}

/// A LAC that has received an OCRQ.
fn called() -> Scripted {
    let mut lac = Scripted::open_lac();
    lac.connection.report_outgoing_calls();
    lac.send(None, &Message::Ocrq(ocrq(THEIRS)));
    let (peer, ocrq) = (session(THEIRS), Box::new(ocrq(THEIRS)));
    assert_eq!(
        lac.connection.poll_extended_event(),
        Some(ExtendedEvent::OutgoingCallRequested { peer, ocrq })
    );
    lac
}

/// A LAC that has sent its OCRP.
fn dialling() -> Scripted {
    let mut lac = called();
    lac.connection
        .accept_outgoing_call(lac.now, session(THEIRS), session(OURS))
        .expect("requested");
    assert!(matches!(messages(lac.drain())[..], [Message::Ocrp(_)]));
    lac
}

fn restart(side: &mut Scripted) {
    side.connection = Connection::restore(plain(), side.now, &side.connection.snapshot());
    side.drain();
}

#[test]
fn a_call_connects_whenever_the_lns_restarts() {
    for restart_before in 0..3 {
        let mut lns = calling(&[]);
        for (step, answer) in [ocrp(), Message::Occn(occn())].iter().enumerate() {
            if step == restart_before {
                restart(&mut lns);
            }
            lns.send(Some(OURS), answer);
        }
        let (local, peer, occn) = (session(OURS), session(THEIRS), occn());
        assert_eq!(
            lns.connection.poll_extended_event(),
            Some(ExtendedEvent::OutgoingCallConnected { local, peer, occn })
        );
        assert_eq!(
            lns.connection.call(local),
            Some((CallState::Established, Some(peer)))
        );
    }
}

#[test]
fn a_request_waits_for_the_tunnel_and_asks_only_for_what_the_peer_has_announced() {
    let mut lns = Scripted::lac(plain());
    lns.connection
        .place_outgoing_call(lns.now, session(OURS), ocrq(1))
        .expect("opening");
    assert!(matches!(messages(lns.drain())[..], [Message::Sccrq(_)]));
    let sccrp = Sccrp {
        bearer: Some(1),
        framing: 2,
        ..sccrp()
    };
    let sent = messages(lns.send(None, &Message::Sccrp(sccrp)));
    let fitted = Ocrq {
        bearer_type: 1,
        framing_type: 2,
        ..ocrq(OURS)
    };
    assert_eq!(sent.last(), Some(&Message::Ocrq(fitted)));
}

#[test]
fn a_number_that_never_answers_is_cleared_with_result_10() {
    for (answers, peer) in [(vec![], 0), (vec![ocrp()], THEIRS)] {
        let mut lns = calling(&answers);
        // Acknowledges the OCRQ, and postpones the HELLO.
        lns.wait(Duration::from_millis(500));
        lns.send(None, &Message::Hello);
        assert_eq!(
            disconnected(&lns.wait(Duration::from_millis(59_500))),
            (peer, 10, None)
        );
    }
    let mut lac = dialling();
    lac.wait(Duration::from_millis(500));
    lac.send(None, &Message::Hello);
    assert_eq!(
        disconnected(&lac.wait(Duration::from_millis(59_500))),
        (THEIRS, 10, None)
    );
}

#[test]
fn a_message_out_of_place_ends_the_call_and_not_the_tunnel() {
    let icrp = Message::Icrp(Icrp {
        assigned_session_id: session(THEIRS),
    });
    let occn = || Message::Occn(occn());
    for (mut side, wrong) in [
        (calling(&[]), occn()),
        (calling(&[]), icrp),
        (calling(&[ocrp()]), ocrp()),
        (calling(&[ocrp()]), iccn()),
        (calling(&[ocrp(), occn()]), occn()),
        (dialling(), occn()),
        (dialling(), iccn()),
        (Scripted::with_call(false), occn()),
    ] {
        assert_eq!(disconnected(&side.send(Some(OURS), &wrong)).1, 2, "{wrong:?}");
        assert_eq!(
            (side.connection.call_count(), side.connection.state()),
            (0, State::Established)
        );
    }
}

#[test]
fn a_lac_connects_a_call_once_even_after_a_restart() {
    let mut lac = dialling();
    restart(&mut lac);
    assert_eq!(
        lac.connection.connect_outgoing_call(session(OURS), occn()),
        Ok(())
    );
    assert_eq!(
        lac.connection.connect_outgoing_call(session(OURS), occn()),
        Err(CallError::Unknown)
    );
    let sent = messages(lac.send(None, &Message::Hello));
    assert_eq!(sent, [Message::Occn(occn())]);
}

#[test]
fn a_lac_reports_a_busy_number_before_or_after_its_reply() {
    let busy = || Cdn::new(ResultCode::new(8));
    let mut lac = called();
    assert_eq!(
        lac.connection
            .accept_call(lac.now, session(THEIRS), session(OURS)),
        Err(CallError::Unknown)
    );
    lac.connection
        .reject_call(lac.now, session(THEIRS), busy())
        .expect("requested");
    assert_eq!(disconnected(&lac.drain()), (THEIRS, 8, None));
    let mut lac = dialling();
    lac.connection
        .close_call(lac.now, session(OURS), busy())
        .expect("dialling");
    assert_eq!(disconnected(&lac.send(None, &Message::Hello)), (THEIRS, 8, None));
}

#[test]
fn the_occn_waits_until_the_ocrp_is_acknowledged() {
    let mut lac = dialling();
    lac.connection
        .connect_outgoing_call(session(OURS), occn())
        .expect("dialling");
    assert_eq!(messages(lac.drain()), []);
    assert_eq!(messages(lac.send(None, &Message::Hello)), [Message::Occn(occn())]);
}

#[test]
fn a_refusal_that_returns_our_own_id_ends_only_an_unanswered_call() {
    for (answers, left) in [(vec![], 0), (vec![ocrp()], 1)] {
        let mut lns = calling(&answers);
        lns.send(None, &cdn(Some(OURS)));
        assert_eq!(lns.connection.call_count(), left);
    }
}

#[test]
fn the_cdn_for_a_faulty_ocrp_names_the_peers_session() {
    let faulty = body(8, &[(true, 0, 14, &THEIRS.to_be_bytes()), (true, 0, 999, &[])]);
    assert_eq!(
        disconnected(&calling(&[]).send_body(Some(OURS), &faulty)),
        (THEIRS, 2, Some(8))
    );
}

#[test]
fn a_permissive_reader_needs_only_the_session_id() {
    for bare in [body(7, &[(true, 0, 14, &[0, 1])]), body(9, &[])] {
        for permissive in [false, true] {
            let context = avp::Context {
                permissive,
                secret: None,
            };
            assert_eq!(Message::decode(&bare, &context).is_ok(), permissive);
        }
    }
}
