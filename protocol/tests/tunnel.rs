//! Tests the setup, authentication, keepalive and teardown of a tunnel.

mod support;

use std::assert_matches;
use std::time::Duration;

use holdfast_protocol::avp::{Context, Fault, Reaction, ResultCode};
use holdfast_protocol::iana::MessageType;
use holdfast_protocol::message::*;
use holdfast_protocol::*;
use support::scripted::*;
use support::{CLEAN, ConnectionPair, Side, dial, session, tunnel};

const VERSION: (bool, u16, u16, &[u8]) = (true, 0, 2, &[1, 0]);
const FRAMING: (bool, u16, u16, &[u8]) = (true, 0, 3, &[0, 0, 0, 3]);
const HOST: (bool, u16, u16, &[u8]) = (true, 0, 7, b"lac1");
const TUNNEL: (bool, u16, u16, &[u8]) = (true, 0, 9, &[0x10, 0x01]);

fn sccrq_fault(avps: &[(bool, u16, u16, &[u8])]) -> Fault {
    Message::decode(&body(1, avps), &Context::default()).expect_err("a fault")
}

fn stopccn_codes(fault: &Fault) -> (u16, Option<u16>) {
    match fault.reaction() {
        Reaction::StopTunnel(result) => (result.result, result.error),
        other => panic!("{other:?}"),
    }
}

#[test]
fn s_14_assigned_tunnel_id_zero_is_dropped() {
    let fault = sccrq_fault(&[VERSION, FRAMING, HOST, (true, 0, 9, &[0, 0])]);
    assert_eq!(fault.reaction(), Reaction::Drop);
    assert_eq!(Refusal::of_fault(tunnel(5), &fault), None);
}

#[test]
fn s_15_refusal_names_the_missing_avp() {
    assert_eq!(sccrq_fault(&[VERSION, FRAMING, HOST]).reaction(), Reaction::Drop);
    let cases: [(&[_], &str); 3] = [
        (&[FRAMING, HOST, TUNNEL], "AVP 0/2 is missing"),
        (&[VERSION, HOST, TUNNEL], "AVP 0/3 is missing"),
        (&[VERSION, FRAMING, TUNNEL], "AVP 0/7 is missing"),
    ];
    for (avps, text) in cases {
        let fault = sccrq_fault(avps);
        let refusal = Refusal::of_fault(tunnel(5), &fault).expect("addressable");
        assert_eq!(decode_refusal(&refusal), (tunnel(0x1001), 2, Some(6)));
        assert_eq!(refusal.result.text, text.as_bytes());
    }
    let permissive = Context { permissive: true, ..Context::default() };
    assert!(Message::decode(&body(1, &[VERSION, HOST, TUNNEL]), &permissive).is_ok());
}

#[test]
fn s_16_other_versions_are_refused_and_later_revisions_accepted() {
    let fault = sccrq_fault(&[(true, 0, 2, &[2, 0]), FRAMING, HOST, TUNNEL]);
    assert_eq!(stopccn_codes(&fault), (5, Some(1)));
    let later = body(1, &[(true, 0, 2, &[1, 9]), FRAMING, HOST, TUNNEL]);
    assert!(Message::decode(&later, &Context::default()).is_ok());
}

#[test]
fn s_17_host_name_may_be_any_bytes_but_not_empty() {
    let fault = sccrq_fault(&[VERSION, FRAMING, (true, 0, 7, b""), TUNNEL]);
    assert_eq!(stopccn_codes(&fault), (2, Some(2)));
    let long = [0xff; 1000];
    for name in [&long[..], b"\0\x1b\xfe"] {
        let octets = body(1, &[VERSION, FRAMING, (true, 0, 7, name), TUNNEL]);
        assert_eq!(Sccrq::peek_host_name(&octets), Some(name));
        let Ok(Message::Sccrq(sccrq)) = Message::decode(&octets, &Context::default()) else { panic!() };
        assert_eq!(sccrq.host_name, name);
    }
    let unknown = Refusal::new(tunnel(5), tunnel(0x1001), ResultCode::new(4));
    assert_eq!(decode_refusal(&unknown), (tunnel(0x1001), 4, None));
}

#[test]
fn s_18_a_window_of_zero_is_refused() {
    let fault = sccrq_fault(&[VERSION, FRAMING, HOST, TUNNEL, (true, 0, 10, &[0, 0])]);
    assert_eq!(stopccn_codes(&fault), (2, Some(3)));
}

#[test]
fn s_19_a_challenge_without_a_secret_is_refused() {
    let sccrq = Sccrq { challenge: Some(vec![1; 16]), ..sccrq() };
    let refusal = ScriptedPeer::lns(settings_without_secret(), &sccrq).err().expect("refused");
    assert_eq!(decode_refusal(&refusal), (tunnel(0x1001), 4, Some(0)));
    let mut lac = ScriptedPeer::lac(settings_without_secret());
    lac.drain();
    let sccrp = Sccrp { challenge: Some(vec![1; 16]), ..sccrp() };
    assert_eq!(expect_stopccn(&lac.send(None, &Message::Sccrp(sccrp))), (4, Some(0)));
}

#[test]
fn s_20_missing_or_wrong_challenge_response_stops_the_tunnel() {
    for response in [None, Some([0; 16])] {
        let mut lns = ScriptedPeer::half_open(settings_with_challenge());
        assert_eq!(expect_stopccn(&lns.send(None, &Message::Scccn(Scccn { response }))), (4, Some(0)));
        assert_matches!(lns.events()[..], [Event::Closed(CloseReason::Local(_))]);
    }
    let mut lns = ScriptedPeer::half_open(settings_with_challenge());
    assert_eq!(expect_stopccn(&lns.send_body(None, &body(3, &[(true, 0, 13, &[0; 15])]))), (2, Some(2)));
    let mut lns = ScriptedPeer::lns(settings_with_challenge(), &sccrq()).expect("acceptable");
    let scccn = response_to(&lns.drain(), &secret());
    lns.send(None, &Message::Scccn(scccn));
    assert_eq!(lns.events(), [Event::Established]);
}

#[test]
fn s_20_lac_refuses_an_lns_with_a_wrong_challenge_response() {
    let mut lac = ScriptedPeer::lac(settings_with_challenge());
    lac.drain();
    let sccrp = Sccrp { response: Some([0; 16]), ..sccrp() };
    assert_eq!(expect_stopccn(&lac.send(None, &Message::Sccrp(sccrp))), (4, Some(0)));
}

#[test]
fn s_21_reflected_challenge_response_is_rejected() {
    // Reflection attack: the peer sends the LNS's own challenge, and then returns the LNS's response.
    let mirrored = Sccrq { challenge: Some(vec![0x5a; 16]), ..sccrq() };
    let mut lns = ScriptedPeer::lns(settings_with_challenge(), &mirrored).expect("acceptable");
    let sent = lns.drain();
    let [SentMessage { message: Some(Message::Sccrp(sccrp)), .. }] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(sccrp.response, Some(challenge::response(MessageType::Sccrp, &secret(), &[0x5a; 16])));
    let scccn = Scccn { response: sccrp.response };
    assert_eq!(expect_stopccn(&lns.send(None, &Message::Scccn(scccn))), (4, Some(0)));
}

#[test]
fn s_22_the_higher_tie_breaker_loses() {
    let with = |tie_breaker| Settings { tie_breaker, ..settings_without_secret() };
    let peer = |tie_breaker| Sccrq { tie_breaker, ..sccrq() };
    let cases = [
        (Some(9), Some(3), Tie::Lost, true),
        (Some(3), Some(9), Tie::Won, false),
        (Some(3), Some(3), Tie::BothLost, true),
        (None, None, Tie::Independent, false),
        (None, Some(1), Tie::Lost, true),
        (Some(1), None, Tie::Won, false),
    ];
    for (ours, theirs, tie, closed) in cases {
        let mut lac = ScriptedPeer::lac(with(ours));
        assert_eq!(lac.connection.resolve_tie(lac.now, &peer(theirs)), tie);
        assert_eq!(lac.connection.is_finished(), closed, "{ours:?} {theirs:?}");
        let events = lac.events();
        assert_eq!(events.contains(&Event::Closed(CloseReason::TieLost)), closed);
        assert_eq!(events.contains(&Event::Finished), closed);
    }
}

#[test]
fn s_23_sccrp_to_the_answering_side_is_a_state_error() {
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    assert_eq!(expect_stopccn(&lns.send(None, &Message::Sccrp(sccrp()))), (7, Some(0)));
}

#[test]
fn s_24_second_scccn_is_an_error_unless_it_is_a_retransmission() {
    let mut lns = ScriptedPeer::open();
    let scccn = body(3, &[]);
    assert!(only_acknowledged(&lns.send_with_ns(1, None, &scccn), 2));
    assert_eq!(lns.connection.state(), State::Established);
    assert_eq!(expect_stopccn(&lns.send_body(None, &scccn)), (7, Some(0)));
}

#[test]
fn s_25_tunnel_times_out_without_scccn() {
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    // The SCCRP is acknowledged, but the SCCCN never comes.
    lns.deliver(1, 1, None);
    assert_eq!(lns.wait(Duration::from_secs(59)), []);
    assert_eq!(expect_stopccn(&lns.wait(Duration::from_secs(1))), (1, Some(0)));
    assert_matches!(lns.events()[..], [Event::Closed(CloseReason::Local(_))]);
}

#[test]
fn s_26_stopccn_with_tunnel_id_zero_ends_a_half_open_tunnel() {
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    let stop = StopCcn { assigned_tunnel_id: Some(tunnel(0x1001)), result: ResultCode::new(6) };
    lns.deliver(1, 0, Some(Message::StopCcn(stop)));
    assert_eq!(lns.events(), [Event::Closed(CloseReason::Peer(Some(ResultCode::new(6))))]);
    assert!(only_acknowledged(&lns.drain(), 2));
}

#[test]
fn s_27_a_closed_tunnel_acknowledges_for_31_seconds() {
    let mut lns = ScriptedPeer::open();
    let stop = body(4, &[(true, 0, 9, &[0x10, 0x01]), (true, 0, 1, &[0, 1])]);
    let ns = lns.ns;
    assert!(only_acknowledged(&lns.send_body(None, &stop), ns + 1));
    assert_eq!(lns.connection.state(), State::Closed);
    lns.wait(Duration::from_secs(30));
    assert!(only_acknowledged(&lns.send_with_ns(ns, None, &stop), ns + 1));
    lns.events();
    lns.wait(Duration::from_secs(1));
    assert_eq!(lns.events(), [Event::Finished]);
    assert!(lns.connection.is_finished());
    let zlb = header::ControlHeader { tunnel: None, session: None, ns: 1, nr: 1 }.encode(0);
    assert_eq!(lns.connection.handle_input(lns.now, &zlb), Err(DropReason::Gone));
}

#[test]
fn s_28_stopccn_with_wrong_assigned_id_still_closes_the_tunnel() {
    let mut lns = ScriptedPeer::open();
    let stop = StopCcn { assigned_tunnel_id: Some(tunnel(0x7777)), result: ResultCode::new(1) };
    lns.send(None, &Message::StopCcn(stop));
    assert_eq!(lns.events(), [Event::Closed(CloseReason::Peer(Some(ResultCode::new(1))))]);
}

#[test]
fn unacknowledged_stopccn_is_retransmitted_until_the_timeout() {
    let mut lns = ScriptedPeer::open();
    lns.connection.close(lns.now, ResultCode::new(6));
    assert_eq!(expect_stopccn(&lns.drain()), (6, None));
    assert_eq!(lns.connection.state(), State::Closing);
    let again = lns.wait(Duration::from_secs(31));
    assert_eq!(again.len(), 5);
    let events = lns.events();
    assert_eq!(events, [Event::Closed(CloseReason::Local(ResultCode::new(6))), Event::Finished]);
}

#[test]
fn idle_tunnel_sends_hello_and_closes_if_it_is_unanswered() {
    let mut lns = ScriptedPeer::open();
    assert_eq!(lns.wait(Duration::from_secs(59)), []);
    lns.connection.note_received(lns.now);
    assert_eq!(lns.wait(Duration::from_secs(59)), []);
    let hello = lns.wait(Duration::from_secs(1));
    assert_matches!(hello[..], [SentMessage { message: Some(Message::Hello), .. }]);
    assert_eq!(lns.wait(Duration::from_secs(30)).len(), 5);
    assert_eq!(lns.events(), []);
    lns.wait(Duration::from_secs(1));
    assert_eq!(lns.events(), [Event::Closed(CloseReason::NoAnswer), Event::Finished]);
}

#[test]
fn s_40_unresponsive_peer_times_out_after_31_seconds() {
    let mut pair = ConnectionPair::new(settings_without_secret(), settings_without_secret(), CLEAN, 1);
    pair.lac.place_call(pair.now, session(1), dial(1)).expect("free");
    pair.run_for(Duration::from_secs(5));
    pair.path.loss = 100;
    let at = pair.now;
    pair.lns().close_call(at, support::lns_session_id(session(1)), Cdn::new(ResultCode::new(3))).expect("up");
    pair.run_for(Duration::from_secs(32));
    let closed = pair
        .events
        .iter()
        .find(|(_, side, event)| *side == Side::Lns && *event == Event::Closed(CloseReason::NoAnswer));
    assert_eq!(closed.map(|(when, _, _)| (*when - at).as_secs()), Some(31));
}

#[test]
fn s_41_s_42_every_hello_is_acknowledged_even_with_a_session_id() {
    let mut lns = ScriptedPeer::open();
    for session in [None, None, Some(77)] {
        lns.send_expecting_zlb(session, &Message::Hello);
        lns.now += Duration::from_secs(1);
    }
    assert_eq!(lns.events(), []);
}

#[test]
fn s_36_s_37_a_zlb_changes_nothing_and_is_never_acknowledged() {
    let mut lns = ScriptedPeer::open();
    lns.connection.close(lns.now, ResultCode::new(1));
    lns.drain();
    let before = lns.connection.progress();
    for ns in [lns.ns + 5, 0, lns.ns] {
        lns.deliver(ns, 0, None);
        assert_eq!(lns.drain(), []);
        assert_eq!(lns.connection.progress(), before);
    }
}

#[test]
fn mutual_authentication_establishes_the_tunnel() {
    let lac = Settings { challenge: Some([1; 16]), ..settings_with_challenge() };
    let mut pair = ConnectionPair::new(lac, settings_with_challenge(), CLEAN, 1);
    pair.run_for(Duration::from_secs(1));
    assert_eq!(pair.count(|event| *event == Event::Established), 2);
    assert_eq!(pair.lac.peer().host_name, b"holdfast");
    assert_eq!(pair.lns().peer().receive_window, 16);
}

#[test]
fn retransmitted_sccrq_is_only_acknowledged() {
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    lns.deliver(0, 0, Some(Message::Sccrq(sccrq())));
    assert!(only_acknowledged(&lns.drain(), 1));
    assert_eq!(lns.events(), []);
}

#[test]
fn s_20_removing_the_secret_during_setup_fails_authentication() {
    let lns = ScriptedPeer::lns(settings_with_challenge(), &sccrq()).expect("acceptable");
    let connection = Connection::restore(settings_without_secret(), lns.now, &lns.connection.snapshot());
    let mut lns = ScriptedPeer { connection, ..lns };
    let scccn = response_to(&lns.drain(), &secret());
    assert_eq!(expect_stopccn(&lns.send(None, &Message::Scccn(scccn))), (4, Some(0)));
}

#[test]
fn s_27_closed_tunnel_is_kept_31_seconds_despite_unacked_messages() {
    let mut lns = ScriptedPeer::with_call(true);
    lns.connection.close_call(lns.now, session(0x4004), Cdn::new(ResultCode::new(3))).expect("up");
    lns.drain();
    lns.wait(Duration::from_secs(20));
    let stop = StopCcn { assigned_tunnel_id: None, result: ResultCode::new(1) };
    lns.deliver(lns.ns, lns.nr.wrapping_sub(1), Some(Message::StopCcn(stop)));
    lns.wait(Duration::from_secs(30));
    assert_eq!(lns.connection.state(), State::Closed);
    lns.wait(Duration::from_secs(1));
    assert!(lns.connection.is_finished());
}

#[test]
fn connection_fits_in_1_kib_and_debug_output_hides_the_secret() {
    assert!(size_of::<Connection>() <= 1024, "{} octets", size_of::<Connection>());
    let lns = ScriptedPeer::lns(settings_with_challenge(), &sccrq()).expect("acceptable");
    assert!(!format!("{:?} {:?}", lns.connection, settings_with_challenge()).contains("tunnel-secret"));
}
