//! Tests L2TPv3 message digests, challenges and hidden AVPs. The fixed digests were computed with Python and
//! OpenSSL, for the secret `holdfast`.

use std::assert_matches;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::MessageType;
use holdfast_protocol::v3::{Algorithm, DigestError, Offer, Opening, Pseudowire, Rejection};
use holdfast_protocol::{Connection, Event, Secret, State, TunnelId, challenge};
use md5::Md5;

use crate::peer::*;

const SECRET: Option<&str> = Some("holdfast");

/// The digests of the SCCRQ, the SCCRP, the SCCCN and its ACK. Each starts with the digest type.
const MD5: [&str; 4] = [
    "00 cc03406ac89c6781d93a0e7454008f03",
    "00 db0d4db7e1c025520d0b5f1dc3d49160",
    "00 86df89728cf8ff097963e1dbaa398710",
    "00 ea07cc6856ada195f2737dfe0598fa35",
];
const SHA1: [&str; 4] = [
    "01 d5e518bc6f6ac9bd1718a9677d88734fcc2d485c",
    "01 5fbaf35d9543bd019194cb771f75ab56996fe4d4",
    "01 873f03599836e8a71352b273ed4db089d50364c5",
    "01 faa01b7c6695b3f1711392db45f2a4d6d8aa7a38",
];

fn setup_messages(digests: [&str; 4]) -> [Vec<u8>; 4] {
    let [sccrq, sccrp, scccn, ack] = digests.map(|digest| avp(59, hex(digest)));
    let opening = |digest, name, router: u32, id: u32, nonce| {
        [
            digest,
            avp(7, name),
            avp(60, router.to_be_bytes()),
            avp(61, id.to_be_bytes()),
            avp(62, [0, 5]),
            avp(73, local_params(0, nonce).nonce),
        ]
    };
    [
        message(0, (0, 0), 1, &opening(sccrq, "a", 1, THEIR_CONNECTION, 0xa0)),
        message(THEIR_CONNECTION, (0, 1), 2, &opening(sccrp, "b", 2, OUR_CONNECTION, 0xb0)),
        message(OUR_CONNECTION, (1, 1), 3, &[scccn]),
        message(THEIR_CONNECTION, (1, 2), 20, &[ack]),
    ]
}

fn established() -> Peer {
    let [sccrq, _, scccn, _] = setup_messages(MD5);
    let mut peer = Peer::open(&sccrq, SECRET).expect("authentic");
    peer.drain();
    peer.input(&scccn);
    peer
}

/// Fills in the MD5 digest that is the second AVP.
fn signed(mut message: Vec<u8>, secret: &str, nonces: &[u8]) -> Vec<u8> {
    let hmac = |key: &[u8], text: &[u8]| {
        <Hmac<Md5> as KeyInit>::new_from_slice(key)
            .expect("any key")
            .chain_update(text)
            .finalize()
            .into_bytes()
    };
    message[27..43].fill(0);
    let digest = hmac(&hmac(secret.as_bytes(), &[2]), &[nonces, &message].concat());
    message[27..43].copy_from_slice(&digest);
    message
}

fn nonces(first: u8, second: u8) -> Vec<u8> {
    [local_params(0, first).nonce, local_params(0, second).nonce].concat()
}

fn from_peer(kind: u16, avps: &[Vec<u8>]) -> Vec<u8> {
    signed(
        message(OUR_CONNECTION, (2, 1), kind, &[&[avp(59, [0; 17])], avps].concat()),
        "holdfast",
        &nonces(0xa0, 0xb0),
    )
}

#[test]
fn v_13_both_roles_produce_the_known_digests() {
    for (algorithm, digests) in [(Algorithm::Md5, MD5), (Algorithm::Sha1, SHA1)] {
        let [sccrq, sccrp, scccn, ack] = setup_messages(digests);
        let mut answering = Peer::open(&sccrq, SECRET).expect("authentic");
        assert_eq!(
            answering.drain().iter().map(SentMessage::kind).collect::<Vec<_>>(),
            [2],
            "V-15: no ACK comes first"
        );
        assert_eq!(answering.input(&scccn), [SentMessage(ack)]);
        assert_eq!(answering.connection.state(), State::Established);

        let (own, offer) =
            (TunnelId::new(0x1111).expect("not zero"), Offer { digest: Some(algorithm), fallback: false });
        let mut dialling = Peer::of(Connection::initiate_v3(
            settings(SECRET),
            NOW,
            (own, local_params(0x1111, 0xa0)),
            offer,
        ));
        assert!(Peer::open(&dialling.drain()[0].0, SECRET).is_ok());
        assert_eq!(dialling.input(&sccrp), [SentMessage(scccn)]);
    }
    assert_eq!(
        Peer::established().send(6, &[])[0].0,
        hex("c803 000c 11111111 0001 0003"),
        "a ZLB without digests"
    );
}

#[test]
fn v_09_sccrq_without_nonce_or_challenge_is_refused_if_a_secret_is_set() {
    let checksum = signed(message(0, (0, 0), 1, &setup_avps(&[avp(59, [0; 17])])), "", &[]);
    for sccrq in [message(0, (0, 0), 1, &setup_avps(&[])), checksum] {
        let Err(Rejection::Refused(refusal)) = Peer::open(&sccrq, SECRET) else {
            panic!("expected a refusal")
        };
        assert_eq!(SentMessage(refusal.octets).result(), (4, 4, 0));
    }
}

#[test]
fn v_10_v_12_a_message_without_the_right_digest_has_no_effect() {
    let hello = from_peer(6, &[]);
    let changed = |at: usize| {
        let mut changed = hello.clone();
        changed[at] ^= 2;
        changed
    };
    let late = message(OUR_CONNECTION, (2, 1), 6, &[avp(36, [0; 16]), hello[20..].to_vec()]);
    let short = message(OUR_CONNECTION, (2, 1), 6, &[avp(59, [0; 9])]);
    let zlb = hex("c803 000c 22222222 0002 0001");
    for wrong in
        [changed(11), changed(26), changed(42), message(OUR_CONNECTION, (2, 1), 6, &[]), late, short, zlb]
    {
        let mut peer = established();
        let before = peer.connection.progress();
        assert_eq!((peer.input(&wrong), peer.connection.progress()), (Vec::new(), before));
        assert_matches!(peer.events.last(), Some(Event::DigestRefused(_)));
        assert_eq!(peer.input(&[&hello[..], b"padding"].concat()).len(), 1);
    }
    for secret in [Some("another"), None] {
        assert_eq!(
            Peer::open(&setup_messages(MD5)[0], secret).err(),
            Some(Rejection::Digest(DigestError::Wrong))
        );
    }
}

#[test]
fn v_11_digest_uses_an_empty_secret_if_none_is_configured() {
    for nonce in [None, Some(avp(73, local_params(0, 0xa0).nonce))] {
        let first: Vec<_> = [avp(59, [0; 17])].into_iter().chain(nonce.clone()).collect();
        let mut peer = Peer::open(&signed(message(0, (0, 0), 1, &setup_avps(&first)), "", &[]), None)
            .expect("acceptable");
        let sccrp = peer.drain().remove(0);
        let used = if nonce.is_some() { nonces(0xb0, 0xa0) } else { Vec::new() };
        assert_eq!(
            (sccrp.get(0, 73).is_some(), signed(sccrp.0.clone(), "", &used)),
            (nonce.is_some(), sccrp.0)
        );
    }
}

#[test]
fn v_15_a_refusal_is_signed_without_nonces() {
    let sccrq = &setup_messages(MD5)[0];
    let refusal = Opening::of(sccrq)
        .and_then(|opening| opening.refuse(TUNNEL, &secrets(SECRET, None), ResultCode::new(4)));
    let stop = refusal.expect("the peer's ID is known").octets;
    assert_eq!(
        (&stop[4..12], &signed(stop.clone(), "holdfast", &[])),
        (&hex("11111111 0000 0001")[..], &stop)
    );
}

#[test]
fn v_16_restored_connection_signs_retransmissions_with_the_new_nr() {
    let mut peer = established();
    let first = peer.input(&from_peer(10, &icrq(&[]))).remove(0);
    let (control, wire) = (peer.connection.control().cloned(), peer.connection.pseudowire(SESSION).cloned());
    let wire_of = |_| wire.clone().unwrap_or_else(Pseudowire::default);
    let mut restored = Peer::of(Connection::restore_v3(
        settings(SECRET),
        NOW,
        peer.connection.snapshot(),
        control.expect("version 3"),
        wire_of,
    ));
    restored.input(&signed(
        message(OUR_CONNECTION, (3, 1), 6, &[avp(59, [0; 17])]),
        "holdfast",
        &nonces(0xa0, 0xb0),
    ));
    let later = NOW + Duration::from_secs(2);
    restored.connection.handle_timeout(later);
    let again = restored.connection.poll_transmit(later).expect("the ICRP");
    assert_eq!((first.0[11], again[11], &again[43..]), (3, 4, &first.0[43..]));
    assert_eq!(signed(again.clone(), "holdfast", &nonces(0xb0, 0xa0)), again);
}

#[test]
fn v_17_one_valid_digest_of_two_is_enough() {
    let digests = ["00 56b5bba9666a883e31ac8c9a79f732ca", "01 23a133e1dc4348c262c0812a6be4b372e3436ad3"];
    let hello = message(OUR_CONNECTION, (2, 1), 6, &digests.map(|digest| avp(59, hex(digest))));
    for (current, previous, length) in [
        ("holdfast", None, Some(43)),
        ("next", None, Some(43)),
        ("third", Some("next"), Some(66)),
        ("third", None, None),
    ] {
        let mut peer = established();
        peer.connection.set_secrets(secrets(Some(current), previous));
        assert_eq!(peer.input(&hello).first().map(|ack| ack.0.len()), length, "{current}");
    }
}

#[test]
fn removed_secret_is_not_treated_as_an_empty_secret() {
    let mut peer = established();
    peer.connection.set_secrets(secrets(None, None));
    assert_eq!(peer.input(&signed(from_peer(6, &[]), "", &nonces(0xa0, 0xb0))), []);
    assert_eq!(peer.events.last(), Some(&Event::DigestRefused(DigestError::NoSecret)));
}

#[test]
fn v_20_challenge_gets_a_response_and_a_counter_challenge() {
    let secret = Secret::new("holdfast");
    let right = challenge::response(MessageType::Scccn, &secret, &[0x5a; 16]);
    for (response, state) in [(right, State::Established), ([0; 16], State::Closing)] {
        let mut peer =
            Peer::open(&message(0, (0, 0), 1, &setup_avps(&[avp(11, [9; 16])])), SECRET).expect("acceptable");
        let sccrp = peer.drain().remove(0);
        assert_eq!(sccrp.get(0, 13), Some(&challenge::response(MessageType::Sccrp, &secret, &[9; 16])[..]));
        assert_eq!((sccrp.get(0, 11), sccrp.get(0, 59)), (Some(&[0x5a; 16][..]), None));
        peer.send(3, &[avp(13, response)]);
        assert_eq!(peer.connection.state(), state);
    }
}

#[test]
fn v_21_hidden_avps_need_authentication_and_a_vector() {
    let hidden = avp_with(0xc000, 0, 66, hex("75bf868e773682411fd65b6b7fd19beb8060b545"));
    let both = [avp(36, local_params(0, 0xc0).nonce), hidden.clone()];
    let mut peer = established();
    peer.input(&from_peer(10, &icrq(&both)));
    assert_eq!(peer.connection.pseudowire(SESSION).expect("a call").remote_end_id, b"circuit-0123456789");
    assert_eq!(established().input(&from_peer(10, &icrq(&[hidden])))[0].kind(), 14);
    assert_eq!(Peer::established().send(10, &icrq(&both))[0].kind(), 14);
}
