//! Tests encoding and decoding against the exact bytes of a complete exchange: tunnel setup with mutual
//! authentication, a call, HELLO and teardown.
//!
//! The secret is `tunnel-secret`. The LAC has tunnel 0x1001 and session 0x3003, and the LNS has tunnel 0x2002
//! and session 0x4004.

mod support;

use holdfast_protocol::avp::{Context, DisconnectCause, ResultCode};
use holdfast_protocol::challenge;
use holdfast_protocol::header::{self, ControlHeader, DataHeader, Packet};
use holdfast_protocol::iana::MessageType;
use holdfast_protocol::message::*;
use holdfast_protocol::{SessionId, TunnelId};
use support::scripted::{sccrp, sccrq, secret};
use support::{session, tunnel};

const SCCRQ: &str = "c8020056000000000000000080080000000000018008000000020100800a0000000300000003800a000000076c6163\
     31800800000009100180080000000a000880160000000b000102030405060708090a0b0c0d0e0f";
const SCCRP: &str = "c802006c100100000000000180080000000000028008000000020100800a0000000300000003800a000000076c6e73\
     31800800000009200280080000000a001080160000000d6c0da2faf7a397aa3f88f55061ea91348016\
     0000000b101112131415161718191a1b1c1d1e1f";
const SCCCN: &str = "c802002a2002000000010001800800000000000380160000000de5b5666018eee2ccf74717b65625180c";
const ICRQ: &str = "c80200262002000000020001800800000000000a80080000000e3003800a0000000f00000001";
const ICRP: &str = "c802001c1001300300010003800800000000000b80080000000e4004";
const ICCN: &str = "c80200322002400400030002800800000000000c800a0000001805f5e100800a0000001300000001\
     000a0000002602625a00";
const HELLO: &str = "c802001410010000000200048008000000000006";
const CDN: &str =
    "c802002f1001300300030004800800000000000e800800000001000380080000000e4004000b0000002e0001000000";
const STOPCCN: &str = "c8020029100100000004000480080000000000048008000000092002800d0000000100060000627965";

fn decode_hex(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect()
}

fn assert_encodes_and_decodes(
    hex: &str,
    (to_tunnel, to_session): (u16, u16),
    (ns, nr): (u16, u16),
    message: Message,
) {
    let header =
        ControlHeader { tunnel: TunnelId::new(to_tunnel), session: SessionId::new(to_session), ns, nr };
    assert_eq!(message.encode(header, None), decode_hex(hex), "{message:?}");
    let datagram = decode_hex(hex);
    let Ok(Packet::Control(packet)) = header::decode(&datagram) else { panic!("expected a control message") };
    assert_eq!(packet.header, header);
    assert_eq!(Message::decode(packet.body, &Context::default()), Ok(message));
}

#[test]
fn tunnel_setup_messages_match_the_reference_bytes() {
    let secret = secret();
    let ours: Vec<u8> = (0x00..0x10).collect();
    let theirs: Vec<u8> = (0x10..0x20).collect();
    let sccrq = Sccrq { challenge: Some(ours.clone()), ..sccrq() };
    assert_eq!(Sccrq::peek_host_name(&decode_hex(SCCRQ)[12..]), Some(&b"lac1"[..]));
    assert_encodes_and_decodes(SCCRQ, (0, 0), (0, 0), Message::Sccrq(sccrq));
    let sccrp = Sccrp {
        response: Some(challenge::response(MessageType::Sccrp, &secret, &ours)),
        challenge: Some(theirs.clone()),
        ..sccrp()
    };
    assert_encodes_and_decodes(SCCRP, (0x1001, 0), (0, 1), Message::Sccrp(sccrp));
    let scccn = Scccn { response: Some(challenge::response(MessageType::Scccn, &secret, &theirs)) };
    assert_encodes_and_decodes(SCCCN, (0x2002, 0), (1, 1), Message::Scccn(scccn));
}

#[test]
fn call_setup_messages_match_the_reference_bytes() {
    let icrq = Icrq::new(session(0x3003), 1);
    assert_encodes_and_decodes(ICRQ, (0x2002, 0), (2, 1), Message::Icrq(icrq));
    let icrp = Icrp { assigned_session_id: session(0x4004) };
    assert_encodes_and_decodes(ICRP, (0x1001, 0x3003), (1, 3), Message::Icrp(icrp));
    let iccn = Iccn { tx_speed: 100_000_000, framing_type: 1, rx_speed: Some(40_000_000), ..Iccn::default() };
    assert_encodes_and_decodes(ICCN, (0x2002, 0x4004), (3, 2), Message::Iccn(Box::new(iccn)));
}

#[test]
fn zlb_and_hello_match_the_reference_bytes() {
    for (hex, ns, nr) in [("c802000c1001000000010002", 1, 2), ("c802000c1001000000020004", 2, 4)] {
        let header = ControlHeader { tunnel: TunnelId::new(0x1001), session: None, ns, nr };
        assert_eq!(header.encode(0).to_vec(), decode_hex(hex));
    }
    assert_encodes_and_decodes(HELLO, (0x1001, 0), (2, 4), Message::Hello);
}

#[test]
fn teardown_messages_match_the_reference_bytes() {
    let cdn = Cdn {
        result: ResultCode::new(3),
        assigned_session_id: Some(session(0x4004)),
        q931: None,
        disconnect: vec![DisconnectCause { code: 1, protocol: 0, direction: 0, text: Vec::new() }],
    };
    assert_encodes_and_decodes(CDN, (0x1001, 0x3003), (3, 4), Message::Cdn(cdn));
    let stop =
        StopCcn { assigned_tunnel_id: Some(tunnel(0x2002)), result: ResultCode::with_error(6, 0, "bye") };
    assert_encodes_and_decodes(STOPCCN, (0x1001, 0), (4, 4), Message::StopCcn(stop));
}

#[test]
fn data_messages_match_the_reference_bytes() {
    let frame = decode_hex("ff03c0210101000e010405d40506deadbeef");
    let bare = DataHeader::short(tunnel(0x2002), session(0x4004));
    let numbered = DataHeader { with_length: true, ns: Some(0), ..bare };
    let cases = [
        (bare, "000220024004ff03c0210101000e010405d40506deadbeef"),
        (numbered, "4802001e2002400400000000ff03c0210101000e010405d40506deadbeef"),
    ];
    for (header, hex) in cases {
        let mut datagram = vec![0; header.len()];
        header.write(frame.len(), &mut datagram).expect("it fits");
        datagram.extend_from_slice(&frame);
        assert_eq!(datagram, decode_hex(hex));
        let Ok(Packet::Data(packet)) = header::decode(&datagram) else { panic!("expected a data message") };
        assert_eq!((packet.tunnel, packet.session), (Some(header.tunnel), Some(header.session)));
        assert_eq!((packet.ns, packet.payload), (header.ns, &frame[..]));
    }
}
