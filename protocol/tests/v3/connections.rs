//! Tests the setup and teardown of L2TPv3 control connections.

use std::assert_matches;

use holdfast_protocol::message::Message;
use holdfast_protocol::v3::{First, Offer, Opening, Rejection};
use holdfast_protocol::{Connection, State, TunnelId, avp::Context};

use crate::peer::*;

fn cisco_avp(number: u16, value: impl AsRef<[u8]>) -> Vec<u8> {
    avp_with(0x8000, 9, number, value)
}

#[test]
fn v_07_reply_to_a_dual_version_sccrq_selects_the_version() {
    let offering = || {
        let (own, offer) = (
            TunnelId::new(0x1111).expect("not zero"),
            Offer { digest: Some(holdfast_protocol::v3::Algorithm::Md5), fallback: true },
        );
        Peer::of(Connection::initiate_v3(settings(Some("s")), NOW, (own, local_params(0x1111, 0xa0)), offer))
    };
    let sccrq = offering().drain().remove(0).0;
    let Ok(Message::Sccrq(old)) = Message::decode(&sccrq[12..], &Context::default()) else {
        panic!("version 2 cannot read it")
    };
    let in_v2 = Peer::of(Connection::respond(settings(Some("s")), NOW, TUNNEL, &old).expect("acceptable"));
    for (mut answering, version) in [(in_v2, 2), (Peer::open(&sccrq, Some("s")).expect("acceptable"), 3)] {
        let mut dialling = offering();
        dialling.drain();
        let scccn = dialling.input(&answering.drain()[0].0).remove(0).0;
        answering.input(&scccn);
        assert_eq!((sccrq[1], scccn[1], answering.connection.state()), (2, version, State::Established));
        assert_eq!(dialling.connection.control().is_some(), version == 3);
    }
}

#[test]
fn v_08_v_25_avps_of_version_2_and_a_router_id_of_0_are_accepted() {
    let old = [avp(2, [1, 0]), avp(3, [0, 0, 0, 3]), avp(4, [0, 0, 0, 3])];
    let mut peer = Peer::open(&message(0, (0, 0), 1, &setup_avps(&old)), None).expect("acceptable");
    let sccrp = peer.drain().remove(0);
    assert_eq!([60, 61, 2].map(|number| sccrp.integer_avp(number)), [Some(2), Some(OUR_CONNECTION), None]);
    assert_eq!(sccrp.get(0, 62), Some(&[0, 7, 0, 5, 0, 4][..]));
    let nameless = message(0, (0, 0), 1, &[avp(60, [192, 0, 2, 7]), avp(61, [1; 4])]);
    assert_eq!(Opening::of(&nameless).and_then(|opening| opening.host_name()), Some(b"192.0.2.7".to_vec()));
}

#[test]
fn v_06_message_with_wrong_version_or_connection_id_is_dropped() {
    let mut peer = Peer::established();
    let mut in_v2 = message(OUR_CONNECTION, (2, 1), 6, &[]);
    in_v2[1] = 2;
    assert!(
        peer.input(&in_v2).is_empty() && peer.input(&message(OUR_CONNECTION + 1, (2, 1), 6, &[])).is_empty()
    );
    assert_eq!(peer.send(6, &[]).len(), 1);
}

#[test]
fn v_14_explicit_ack_does_not_consume_a_sequence_number() {
    let mut peer = Peer::with_pending_call(&[]);
    assert_eq!(peer.connection.snapshot().unacknowledged.len(), 1);
    assert_eq!(peer.input(&message(OUR_CONNECTION, (999, 2), 20, &[])), []);
    assert!(peer.connection.snapshot().unacknowledged.is_empty());
    assert_eq!(peer.send(6, &[])[0].0[10..12], [0, 4]);
}

#[test]
fn v_22_only_cisco_peers_get_cisco_avps_besides_the_standard_ones() {
    let sccrq = [
        avp(7, "a"),
        cisco_avp(1, THEIR_CONNECTION.to_be_bytes()),
        cisco_avp(2, [0, 7]),
        cisco_avp(10, [0, 1]),
    ];
    let mut peer = Peer::open(&message(0, (0, 0), 1, &sccrq), None).expect("acceptable");
    let sccrp = peer.drain().remove(0);
    assert_eq!(
        (sccrp.integer_avp(61), sccrp.get(9, 1), sccrp.get(9, 10)),
        (Some(OUR_CONNECTION), sccrp.get(0, 61), Some(&[0, 1][..]))
    );
    peer.send(3, &[]);
    let icrp = peer
        .send(
            10,
            &[
                cisco_avp(3, [9; 4]),
                avp(63, THEIR_SESSION.to_be_bytes()),
                cisco_avp(7, [0, 7]),
                cisco_avp(14, [5, 220]),
            ],
        )
        .remove(0);
    assert_eq!(
        (icrp.kind(), icrp.integer_avp(64), icrp.get(9, 4)),
        (11, Some(THEIR_SESSION), icrp.get(0, 64))
    );
    assert_eq!(Peer::established().send(10, &icrq(&[]))[0].get(9, 3), None);
}

#[test]
fn v_23_unknown_mandatory_avp_ends_the_affected_tunnel_or_session() {
    assert_eq!(Peer::established().send(6, &[avp(200, [1])])[0].result(), (4, 2, 8));
    assert_eq!(Peer::established().send(10, &icrq(&[avp(200, [1])]))[0].result(), (14, 2, 8));
    assert_eq!(Peer::established().send(10, &icrq(&[avp_with(0, 0, 200, [1])]))[0].kind(), 11);
}

#[test]
fn v_24_assigned_connection_or_session_id_0_is_refused() {
    let sccrq = message(0, (0, 0), 1, &setup_avps(&[avp(61, [0; 4])]));
    assert_eq!(Peer::open(&sccrq, None).err(), Some(Rejection::Unreadable));
    assert_eq!(Peer::established().send(10, &icrq(&[avp(63, [0; 4])]))[0].result(), (14, 2, 5));
}

#[test]
fn ack_of_a_refusal_uses_the_connection_id_from_the_stopccn() {
    let offer = Offer { digest: None, fallback: false };
    let mut peer =
        Peer::of(Connection::initiate_v3(settings(None), NOW, (TUNNEL, local_params(0x2222, 0)), offer));
    peer.drain();
    assert_eq!(
        peer.send(4, &[avp(1, [0, 4]), avp(61, THEIR_CONNECTION.to_be_bytes())])[0].0,
        hex("c803 000c 11111111 0001 0001")
    );
}

#[test]
fn v_26_stopccn_with_connection_id_0_is_matched_by_the_peer_id() {
    let stop = message(0, (1, 0), 4, &[avp(1, [0, 1]), avp(61, THEIR_CONNECTION.to_be_bytes())]);
    let first = Opening::of(&stop).expect("version 3").read(TUNNEL, &secrets(None, None), false);
    assert_matches!(first, Ok(First::Stop(THEIR_CONNECTION)));
    let mut peer = Peer::open(&message(0, (0, 0), 1, &setup_avps(&[])), None).expect("acceptable");
    peer.input(&stop);
    assert_eq!(peer.connection.state(), State::Closed);
}
