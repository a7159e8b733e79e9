//! Tests how a connection reacts to malformed or unknown AVPs and messages (RFC 2661 §4.1).

mod support;

use std::assert_matches;

use holdfast_protocol::avp::{Avp, Context, FaultKind, Hiding, hide};
use holdfast_protocol::header::ControlHeader;
use holdfast_protocol::iana::attribute;
use holdfast_protocol::message::*;
use holdfast_protocol::*;
use support::scripted::*;
use support::{session, tunnel};

const SESSION: (bool, u16, u16, &[u8]) = (true, 0, 14, &[0x30, 0x03]);
const SERIAL: (bool, u16, u16, &[u8]) = (true, 0, 15, &[0, 0, 0, 1]);
const SPEED: (bool, u16, u16, &[u8]) = (true, 0, 24, &[0, 0, 1, 0]);
const FRAMING: (bool, u16, u16, &[u8]) = (true, 0, 19, &[0, 0, 0, 1]);
const UNKNOWN: (bool, u16, u16, &[u8]) = (true, 0, 999, b"?");

fn decode(octets: &[u8]) -> Result<Message, FaultKind> {
    Message::decode(octets, &Context::default()).map_err(|fault| fault.kind)
}

fn with_tail(mut octets: Vec<u8>, tail: &[u8]) -> Vec<u8> {
    octets.extend_from_slice(tail);
    octets
}

#[test]
fn s_50_s_51_an_avp_of_impossible_length_ends_tunnel_or_session() {
    let short = [0x00, 0x05, 0, 0, 0, 99];
    let beyond = [0x00, 0x40, 0, 0, 0, 99, 1, 2, 3];
    for tail in [&short[..], &beyond[..], &[0; 6]] {
        let mut lns = ScriptedPeer::open();
        assert_eq!(expect_stopccn(&lns.send_body(None, &with_tail(body(6, &[]), tail))), (2, Some(2)));
        let mut lns = ScriptedPeer::with_call(false);
        let iccn = with_tail(body(12, &[SPEED, FRAMING]), tail);
        assert_eq!(expect_cdn(&lns.send_body(Some(0x4004), &iccn)), (0x3003, 2, Some(2)));
        assert_eq!(lns.connection.call_count(), 0);
        assert_eq!(lns.connection.state(), State::Established);
    }
}

#[test]
fn s_52_trailing_bytes_are_tolerated_after_all_required_avps() {
    for count in 1..6 {
        let tail = vec![0xff; count];
        assert!(decode(&with_tail(body(12, &[SPEED, FRAMING]), &tail)).is_ok());
        assert_eq!(decode(&with_tail(body(11, &[]), &tail)), Err(FaultKind::Truncated));
    }
}

#[test]
fn s_53_unknown_avp_without_m_bit_is_ignored() {
    let mut lns = ScriptedPeer::with_call(false);
    let optional = (false, 0, 999, &b"?"[..]);
    lns.send_body(Some(0x4004), &body(12, &[optional, SPEED, FRAMING]));
    assert_matches!(lns.events()[..], [Event::CallConnected { .. }]);
}

#[test]
fn s_54_unknown_mandatory_avp_clears_only_the_session() {
    let mut lns = ScriptedPeer::with_call(false);
    let sent = lns.send_body(Some(0x4004), &body(12, &[UNKNOWN, SPEED, FRAMING]));
    assert_eq!(expect_cdn(&sent), (0x3003, 2, Some(8)));
    let Some(Message::Cdn(cdn)) = &sent[0].message else { panic!() };
    assert_eq!(cdn.result.text, b"AVP 0/999");
    assert_eq!(cdn.assigned_session_id, Some(session(0x4004)));

    // The ICRQ gets a CDN even though its session ID follows the unknown AVP.
    let sent = lns.send_body(None, &body(10, &[UNKNOWN, SESSION, SERIAL]));
    assert_eq!(expect_cdn(&sent), (0x3003, 2, Some(8)));

    let mut lns = ScriptedPeer::with_call(true);
    let sent = lns.send_body(Some(0x4004), &body(15, &[UNKNOWN]));
    assert_eq!(expect_cdn(&sent), (0x3003, 2, Some(8)));

    // A CDN is only acknowledged, because it clears the call anyway.
    let mut lns = ScriptedPeer::with_call(true);
    let ns = lns.ns;
    let sent = lns.send_body(Some(0x4004), &body(14, &[UNKNOWN, SESSION]));
    assert!(only_acknowledged(&sent, ns + 1));
    assert_eq!(lns.connection.call_count(), 0);
    assert!(
        lns.events()
            .iter()
            .any(|event| matches!(event, Event::CallClosed { reason: CallEnd::Peer(None), .. }))
    );
    assert_eq!(lns.connection.state(), State::Established);
}

#[test]
fn s_55_an_unknown_mandatory_avp_of_a_tunnel_message_clears_the_tunnel() {
    let mut lns = ScriptedPeer::with_call(true);
    assert_eq!(expect_stopccn(&lns.send_body(None, &body(6, &[UNKNOWN]))), (2, Some(8)));
    let mut lns = ScriptedPeer::half_open(settings_without_secret());
    assert_eq!(expect_stopccn(&lns.send_body(None, &body(3, &[UNKNOWN]))), (2, Some(8)));
    let mut lac = ScriptedPeer::lac(settings_without_secret());
    lac.drain();
    let sccrp = body(2, &[UNKNOWN, (true, 0, 9, &[0x20, 0x02])]);
    let sent = lac.send_body(None, &sccrp);
    assert_eq!(expect_stopccn(&sent), (2, Some(8)));
    assert_eq!(sent[0].header.tunnel, Some(tunnel(0x2002)), "the faulty SCCRP provided the tunnel ID");
}

#[test]
fn s_56_mandatory_vendor_avp_is_an_error_unless_permissive() {
    let vendor = (true, 9, 1, &b"x"[..]);
    let octets = body(12, &[vendor, SPEED, FRAMING]);
    assert_eq!(decode(&octets), Err(FaultKind::UnknownMandatory { vendor: 9, attribute: 1 }));
    let permissive = Context { permissive: true, ..Context::default() };
    assert!(Message::decode(&octets, &permissive).is_ok());
    let mut lns = ScriptedPeer::open_with(Settings { permissive: true, ..settings_without_secret() });
    assert_eq!(lns.send_body(None, &body(6, &[vendor])).len(), 1);
    assert_eq!(lns.connection.state(), State::Established);
}

#[test]
fn s_57_reserved_bits_make_an_avp_unknown() {
    for (mandatory, expected) in [(true, false), (false, true)] {
        let mut octets = body(12, &[SPEED, FRAMING]);
        let value = &[0, 0, 0, 1];
        Avp { mandatory, hidden: false, reserved: true, vendor: 0, attribute: 38, value }.encode(&mut octets);
        assert_eq!(decode(&octets).is_ok(), expected);
        if let Ok(Message::Iccn(iccn)) = decode(&octets) {
            assert_eq!(iccn.rx_speed, None);
        }
    }
}

#[test]
fn s_58_message_type_comes_first_and_once() {
    let mut lns = ScriptedPeer::open();
    let ns = lns.ns;
    let sent = lns.send_body(None, &[0x80, 8, 0, 0, 0, 9, 1, 1]);
    assert_eq!(expect_stopccn(&sent), (2, Some(3)));
    assert_eq!(sent[0].header.nr, ns + 1, "it is still acknowledged");
    let twice = body(6, &[(true, 0, 0, &[0, 4])]);
    assert_eq!(decode(&twice), Ok(Message::Hello));
}

#[test]
fn s_59_unknown_message_type_stops_the_tunnel_only_if_mandatory() {
    let mut lns = ScriptedPeer::open();
    assert_eq!(expect_stopccn(&lns.send_body(None, &body(99, &[]))), (2, Some(8)));
    for wire in [21, 22, 28, 29] {
        let mut lns = ScriptedPeer::open();
        let mut octets = body(wire, &[]);
        octets[0] &= 0x7f;
        let ns = lns.ns;
        assert!(only_acknowledged(&lns.send_body(None, &octets), ns + 1));
        assert_eq!(lns.events(), []);
    }
}

#[test]
fn s_60_avp_of_wrong_length_is_an_error_only_if_mandatory() {
    let optional = (false, 0, 38, &[0, 1][..]);
    let Ok(Message::Iccn(iccn)) = decode(&body(12, &[SPEED, FRAMING, optional])) else { panic!() };
    assert_eq!(iccn.rx_speed, None);
    let mut lns = ScriptedPeer::with_call(false);
    let mandatory = (true, 0, 38, &[0, 1][..]);
    let sent = lns.send_body(Some(0x4004), &body(12, &[SPEED, FRAMING, mandatory]));
    assert_eq!(expect_cdn(&sent), (0x3003, 2, Some(2)));
}

#[test]
fn s_61_m_bit_of_a_known_avp_is_ignored() {
    let flipped =
        [(false, 0, 24, &[0, 0, 1, 0][..]), (false, 0, 19, &[0, 0, 0, 1]), (true, 0, 38, &[0, 0, 0, 9])];
    let Ok(Message::Iccn(iccn)) = decode(&body(12, &flipped)) else { panic!() };
    assert_eq!(iccn.rx_speed, Some(9));
}

/// Builds an ICCN in which `attribute` is hidden.
fn hidden_iccn(mandatory: bool, attribute: u16, with_vector: bool) -> Vec<u8> {
    let vector = (true, 0, attribute::RANDOM_VECTOR, &[7; 16][..]);
    let mut octets =
        if with_vector { body(12, &[vector, SPEED, FRAMING]) } else { body(12, &[SPEED, FRAMING]) };
    let value = hide(attribute, &[0, 0, 0, 9], 0, &secret(), &[7; 16]);
    Avp { mandatory, hidden: true, reserved: false, vendor: 0, attribute, value: &value }.encode(&mut octets);
    octets
}

fn rx_speed(octets: &[u8], secret: Option<&Secret>) -> Result<Option<u32>, FaultKind> {
    match Message::decode(octets, &Context { secret, permissive: false }) {
        Ok(Message::Iccn(iccn)) => Ok(iccn.rx_speed),
        Ok(other) => panic!("{other:?}"),
        Err(fault) => Err(fault.kind),
    }
}

#[test]
fn s_62_hidden_avp_without_secret_or_vector_fails_only_if_mandatory() {
    let secret = secret();
    assert_eq!(rx_speed(&hidden_iccn(true, 38, true), Some(&secret)), Ok(Some(9)));
    assert_eq!(rx_speed(&hidden_iccn(false, 38, true), None), Ok(None));
    assert_eq!(rx_speed(&hidden_iccn(false, 38, false), Some(&secret)), Ok(None));
    let no_secret = rx_speed(&hidden_iccn(true, 38, true), None).expect_err("M");
    assert_eq!(no_secret.to_string(), "hidden AVP 0/38: no shared secret is configured");
    assert!(rx_speed(&hidden_iccn(true, 38, false), Some(&secret)).is_err());
}

#[test]
fn s_63_hidden_avp_with_bad_inner_length_fails_only_if_mandatory() {
    let wrong = Secret::new("another");
    assert_eq!(rx_speed(&hidden_iccn(false, 38, true), Some(&wrong)), Ok(None));
    let fault = rx_speed(&hidden_iccn(true, 38, true), Some(&wrong)).expect_err("M");
    assert!(fault.to_string().contains("check the tunnel secret"));
}

#[test]
fn s_64_illegally_hidden_avp_fails_only_if_mandatory() {
    let secret = secret();
    assert_eq!(rx_speed(&hidden_iccn(false, 39, true), Some(&secret)), Ok(None));
    let fault = rx_speed(&hidden_iccn(true, 39, true), Some(&secret));
    assert_eq!(fault, Err(FaultKind::HiddenForbidden { attribute: 39 }));
    let mut octets = body(6, &[]);
    octets[0] |= 0x40;
    assert_eq!(decode(&octets), Err(FaultKind::NoMessageType));
}

#[test]
fn s_65_hidden_avp_uses_the_nearest_preceding_random_vector() {
    let secret = secret();
    let mut octets = body(12, &[SPEED, FRAMING]);
    for (vector, attribute, value) in [([1; 16], 38, [0, 0, 0, 1]), ([2; 16], 25, [0, 0, 0, 2])] {
        let random = Avp {
            mandatory: true,
            hidden: false,
            reserved: false,
            vendor: 0,
            attribute: attribute::RANDOM_VECTOR,
            value: &vector,
        };
        random.encode(&mut octets);
        let hidden = hide(attribute, &value, 3, &secret, &vector);
        Avp { mandatory: true, hidden: true, attribute, value: &hidden, ..random }.encode(&mut octets);
    }
    assert_eq!(rx_speed(&octets, Some(&secret)), Ok(Some(1)));
}

#[test]
fn s_66_known_avp_in_the_wrong_message_is_ignored() {
    let mut lns = ScriptedPeer::open();
    let stray = (true, 0, 26, &[1, 4, 5, 0xd4][..]);
    lns.send_body(None, &body(10, &[stray, SESSION, SERIAL]));
    assert_matches!(lns.events()[..], [Event::CallRequested { .. }]);
}

#[test]
fn s_67_first_of_two_duplicate_avps_is_used() {
    let second = (true, 0, 24, &[0, 0, 2, 0][..]);
    let Ok(Message::Iccn(iccn)) = decode(&body(12, &[SPEED, FRAMING, second])) else { panic!() };
    assert_eq!(iccn.tx_speed, 0x100);
}

#[test]
fn s_68_any_result_code_is_accepted() {
    let mut lns = ScriptedPeer::with_call(true);
    let odd = (true, 0, 1, &[0, 2, 0, 6, 0xff, 0xfe][..]);
    lns.send_body(Some(0x4004), &body(14, &[odd, SESSION]));
    let events = lns.events();
    let [Event::CallClosed { reason: CallEnd::Peer(Some(cdn)), .. }] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!(cdn.result.text, [0xff, 0xfe]);
    let mut lns = ScriptedPeer::open();
    lns.send_body(None, &body(4, &[(true, 0, 1, &[0, 1])]));
    assert_eq!(lns.connection.state(), State::Closed);
}

#[test]
fn s_43_unparsable_message_is_acknowledged_and_stops_the_tunnel() {
    let mut lns = ScriptedPeer::open();
    let ns = lns.ns;
    let sent = lns.send_body(None, &[0xff; 3]);
    assert_eq!(expect_stopccn(&sent), (2, Some(2)));
    assert_eq!(sent[0].header.nr, ns + 1);
}

#[test]
fn sccrq_host_name_is_readable_before_hidden_avps_are_decoded() {
    let secret = secret();
    let sccrq = Sccrq { challenge: Some(vec![3; 16]), bearer: Some(1), ..sccrq() };
    let hiding = Hiding {
        secret: secret.clone(),
        random_vector: vec![9; 16],
        attributes: vec![attribute::ASSIGNED_TUNNEL_ID, attribute::CHALLENGE, attribute::HOST_NAME],
        padding: 5,
    };
    let header = ControlHeader { tunnel: None, session: None, ns: 0, nr: 0 };
    let datagram = Message::Sccrq(sccrq.clone()).encode(header, Some(&hiding));
    let octets = &datagram[12..];
    assert_eq!(Sccrq::peek_host_name(octets), Some(&b"lac1"[..]));
    let context = Context { secret: Some(&secret), permissive: false };
    assert_eq!(Message::decode(octets, &context), Ok(Message::Sccrq(sccrq)));
    assert!(Message::decode(octets, &Context::default()).is_err());
}

/// Sends a CSUN with these AVPs, and returns the reported speeds and faults. Asserts that the only reply is
/// an acknowledgement.
fn send_csun(lns: &mut ScriptedPeer, avps: &[u8]) -> (Vec<(u16, u64, u64)>, Vec<FaultKind>) {
    let sent = lns.send_body(None, &[&body(28, &[]), avps].concat());
    assert!(only_acknowledged(&sent, lns.connection.progress().received));
    let (mut updates, mut faults) = (Vec::new(), Vec::new());
    while let Some(event) = lns.connection.poll_event() {
        match event {
            Event::SpeedsChanged { local, speeds } => updates.push((local.get(), speeds.tx, speeds.rx)),
            Event::Fault(fault) => faults.push(fault.kind),
            other => panic!("{other:?}"),
        }
    }
    (updates, faults)
}

const SPEED_UPDATE: [u8; 18] = [0, 18, 0, 0, 0, 97, 0, 0, 0x40, 0x04, 0, 0, 1, 0, 0, 0, 0, 9];

#[test]
fn invalid_speed_update_affects_neither_other_updates_nor_calls() {
    let mut foreign = SPEED_UPDATE;
    foreign[9] = 5;
    let (short, unknown, cut) = ([0x80, 8, 0, 0, 0, 97, 0, 0], [0x80, 6, 0, 0, 3, 231], [0, 18, 0, 0, 0, 97]);
    let avps = [&foreign[..], &short, &unknown, &SPEED_UPDATE, &cut].concat();
    let faults = vec![FaultKind::Length { attribute: 97 }, FaultKind::Truncated];
    assert_eq!(send_csun(&mut ScriptedPeer::with_call(true), &avps), (vec![(0x4004, 256, 9)], faults));
    assert_eq!(send_csun(&mut ScriptedPeer::with_call(false), &SPEED_UPDATE), (vec![], vec![]));
}

#[test]
fn speed_update_is_accepted_in_a_hidden_avp() {
    let mut lns = ScriptedPeer::open_with(Settings { secret: Some(secret()), ..settings_without_secret() });
    lns.request_call(0x3003, 0x4004);
    lns.send(Some(0x4004), &iccn());
    lns.events();
    let value = hide(97, &SPEED_UPDATE[6..], 0, &secret(), &[7; 4]);
    let hidden = [&[0x40, 6 + value.len() as u8, 0, 0, 0, 97][..], &value].concat();
    let random_vector = [0x80, 10, 0, 0, 0, 36, 7, 7, 7, 7];
    let (updates, faults) = send_csun(&mut lns, &[&hidden[..], &random_vector, &hidden].concat());
    assert_eq!(updates, [(0x4004, 256, 9)]);
    assert_matches!(faults[..], [FaultKind::Hidden { attribute: 97, .. }]);
}
