//! Tests the setup and teardown of L2TPv3 control connections.

use holdfast_protocol::message::Message;
use holdfast_protocol::v3::{First, Offer, Opening, Rejection};
use holdfast_protocol::{Connection, State, TunnelId, avp::Context};

use crate::peer::*;

fn cisco(number: u16, value: impl AsRef<[u8]>) -> Vec<u8> {
    avp_with(0x8000, 9, number, value)
}

#[test]
fn v_07_the_answer_to_an_offer_decides_the_version() {
    let offering = || {
        let (own, offer) = (
            TunnelId::new(0x1111).expect("not zero"),
            Offer {
                digest: Some(holdfast_protocol::v3::Algorithm::Md5),
                fallback: true,
            },
        );
        Peer::of(Connection::initiate_v3(
            settings(Some("s")),
            NOW,
            (own, local(0x1111, 0xa0)),
            offer,
        ))
    };
    let sccrq = offering().take().remove(0).0;
    let Ok(Message::Sccrq(old)) = Message::decode(&sccrq[12..], &Context::default()) else {
        panic!("version 2 cannot read it")
    };
    let in_v2 = Peer::of(Connection::respond(settings(Some("s")), NOW, TUNNEL, &old).expect("acceptable"));
    for (mut answering, version) in [
        (in_v2, 2),
        (Peer::open(&sccrq, Some("s")).expect("acceptable"), 3),
    ] {
        let mut dialling = offering();
        dialling.take();
        let scccn = dialling.input(&answering.take()[0].0).remove(0).0;
        answering.input(&scccn);
        assert_eq!(
            (sccrq[1], scccn[1], answering.connection.state()),
            (2, version, State::Established)
        );
        assert_eq!(dialling.connection.control().is_some(), version == 3);
    }
}

#[test]
fn v_08_v_25_avps_of_version_2_and_a_router_id_of_0_are_accepted() {
    let old = [avp(2, [1, 0]), avp(3, [0, 0, 0, 3]), avp(4, [0, 0, 0, 3])];
    let mut peer = Peer::open(&message(0, (0, 0), 1, &identity(&old)), None).expect("acceptable");
    let sccrp = peer.take().remove(0);
    assert_eq!(
        [60, 61, 2].map(|number| sccrp.number(number)),
        [Some(2), Some(OURS), None]
    );
    assert_eq!(sccrp.get(0, 62), Some(&[0, 7, 0, 5, 0, 4][..]));
    let nameless = message(0, (0, 0), 1, &[avp(60, [192, 0, 2, 7]), avp(61, [1; 4])]);
    assert_eq!(
        Opening::of(&nameless).and_then(|opening| opening.host_name()),
        Some(b"192.0.2.7".to_vec())
    );
}

#[test]
fn v_06_another_version_or_id_is_dropped() {
    let mut peer = Peer::established();
    let mut in_v2 = message(OURS, (2, 1), 6, &[]);
    in_v2[1] = 2;
    assert!(peer.input(&in_v2).is_empty() && peer.input(&message(OURS + 1, (2, 1), 6, &[])).is_empty());
    assert_eq!(peer.say(6, &[]).len(), 1);
}

#[test]
fn v_14_an_ack_acknowledges_and_has_no_number() {
    let mut peer = Peer::called(&[]);
    assert_eq!(peer.connection.snapshot().unacknowledged.len(), 1);
    assert_eq!(peer.input(&message(OURS, (999, 2), 20, &[])), []);
    assert!(peer.connection.snapshot().unacknowledged.is_empty());
    assert_eq!(peer.say(6, &[])[0].0[10..12], [0, 4]);
}

#[test]
fn v_22_cisco_gets_both_forms_and_others_get_none_of_its_avps() {
    let sccrq = [
        avp(7, "a"),
        cisco(1, THEIRS.to_be_bytes()),
        cisco(2, [0, 7]),
        cisco(10, [0, 1]),
    ];
    let mut peer = Peer::open(&message(0, (0, 0), 1, &sccrq), None).expect("acceptable");
    let sccrp = peer.take().remove(0);
    assert_eq!(
        (sccrp.number(61), sccrp.get(9, 1), sccrp.get(9, 10)),
        (Some(OURS), sccrp.get(0, 61), Some(&[0, 1][..]))
    );
    peer.say(3, &[]);
    let icrp = peer
        .say(
            10,
            &[
                cisco(3, [9; 4]),
                avp(63, THEIR_SESSION.to_be_bytes()),
                cisco(7, [0, 7]),
                cisco(14, [5, 220]),
            ],
        )
        .remove(0);
    assert_eq!(
        (icrp.kind(), icrp.number(64), icrp.get(9, 4)),
        (11, Some(THEIR_SESSION), icrp.get(0, 64))
    );
    assert_eq!(Peer::established().say(10, &icrq(&[]))[0].get(9, 3), None);
}

#[test]
fn v_23_an_unknown_mandatory_avp_ends_what_its_message_is_about() {
    assert_eq!(
        Peer::established().say(6, &[avp(200, [1])])[0].result(),
        (4, 2, 8)
    );
    assert_eq!(
        Peer::established().say(10, &icrq(&[avp(200, [1])]))[0].result(),
        (14, 2, 8)
    );
    assert_eq!(
        Peer::established().say(10, &icrq(&[avp_with(0, 0, 200, [1])]))[0].kind(),
        11
    );
}

#[test]
fn v_24_an_id_of_0_is_invalid() {
    let sccrq = message(0, (0, 0), 1, &identity(&[avp(61, [0; 4])]));
    assert_eq!(Peer::open(&sccrq, None).err(), Some(Rejection::Unreadable));
    assert_eq!(
        Peer::established().say(10, &icrq(&[avp(63, [0; 4])]))[0].result(),
        (14, 2, 5)
    );
}

#[test]
fn a_refusal_is_acknowledged_with_its_id() {
    let offer = Offer {
        digest: None,
        fallback: false,
    };
    let mut peer = Peer::of(Connection::initiate_v3(
        settings(None),
        NOW,
        (TUNNEL, local(0x2222, 0)),
        offer,
    ));
    peer.take();
    assert_eq!(
        peer.say(4, &[avp(1, [0, 4]), avp(61, THEIRS.to_be_bytes())])[0].0,
        hex("c803 000c 11111111 0001 0001")
    );
}

#[test]
fn v_26_a_stopccn_without_our_id_names_the_peers() {
    let stop = message(0, (1, 0), 4, &[avp(1, [0, 1]), avp(61, THEIRS.to_be_bytes())]);
    let first = Opening::of(&stop)
        .expect("version 3")
        .read(TUNNEL, &secrets(None, None), false);
    assert!(matches!(first, Ok(First::Stop(THEIRS))));
    let mut peer = Peer::open(&message(0, (0, 0), 1, &identity(&[])), None).expect("acceptable");
    peer.input(&stop);
    assert_eq!(peer.connection.state(), State::Closed);
}
