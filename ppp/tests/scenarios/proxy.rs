//! Tests proxy LCP and proxy authentication (RFC 2661 §4.4.5).

use std::assert_matches;

use holdfast_ppp::{AuthMethod, Counter, Credential, LinkConfig, Proxy, Secret};

use crate::fixture::*;

/// MRU 1456, CHAP with MD5, magic number.
const SENT_CHAP: [u8; 15] = [1, 4, 0x05, 0xb0, 3, 5, 0xc2, 0x23, 5, 5, 6, 0xaa, 0xbb, 0xcc, 0xdd];
const SENT_PAP: [u8; 14] = [1, 4, 0x05, 0xb0, 3, 4, 0xc0, 0x23, 5, 6, 0xaa, 0xbb, 0xcc, 0xdd];

fn config() -> LinkConfig {
    LinkConfig { auth: vec![AuthMethod::ChapMd5, AuthMethod::Pap], ..LinkConfig::default() }
}

/// Returns the proxy AVPs of a CHAP user, with identifier 7 and password "secret".
fn chap() -> Proxy {
    Proxy {
        initial_received: Some(PEER_OPTIONS.to_vec()),
        last_sent: Some(SENT_CHAP.to_vec()),
        last_received: Some(PEER_OPTIONS.to_vec()),
        authen_type: Some(2),
        authen_name: Some(b"user".to_vec()),
        authen_challenge: Some(0x00112233445566778899aabbccddeeff_u128.to_be_bytes().to_vec()),
        authen_id: Some(7),
        authen_response: Some(Secret::new(0x15c1682eb7ac3daca85d727884af20a0_u128.to_be_bytes())),
    }
}

fn pap() -> Proxy {
    Proxy {
        last_sent: Some(SENT_PAP.to_vec()),
        authen_type: Some(3),
        authen_challenge: None,
        authen_id: Some(3),
        authen_response: Some(Secret::new(*b"secret")),
        ..chap()
    }
}

fn is_lcp_request(output: &[LinkOutput]) -> bool {
    matches!(output, [LinkOutput::Packet(LCP, REQUEST, ..)])
}

#[test]
fn proxy_data_is_accepted_and_the_reply_uses_the_proxy_identifier() {
    for (proxy, method, answer) in [
        (chap(), AuthMethod::ChapMd5, packet(CHAP, 3, 7, b"")),
        (pap(), AuthMethod::Pap, packet(PAP, 2, 3, b"\0")),
    ] {
        let (mut bench, output) = LinkFixture::start_with(config(), Some(&proxy));
        let [LinkOutput::Authenticate(serial, request)] = &output[..] else { panic!("{output:?}") };
        assert_eq!((&request.name[..], request.credential.method()), (&b"user"[..], Some(method)));
        assert!(request.verify(&Secret::new(*b"secret")).is_some());
        let output = bench.verdict(*serial, accept());
        assert_eq!(output[0], answer);
        bench.ack_request(&output, IPCP);
        let output = bench.input(IPCP, REQUEST, 1, &GOOD_IPCP);
        let [LinkOutput::Open(_, row)] = &output[..] else { panic!("{output:?}") };
        assert_eq!((row.local_magic, row.peer_magic), (0xaabb_ccdd, PEER_MAGIC));
        assert_eq!((row.local_mru, row.peer_mru, row.auth), (1456, 1492, Some(method)));
    }
}

#[test]
fn echoes_carry_the_magic_that_the_lac_agreed_on() {
    let (mut bench, _) = LinkFixture::start_with(config(), Some(&chap()));
    let output = bench.input(LCP, ECHO, 1, &PEER_MAGIC.to_be_bytes());
    assert_eq!(output, [packet(LCP, ECHO_REPLY, 1, &[0xaa, 0xbb, 0xcc, 0xdd])]);
}

#[test]
fn s_132_malformed_or_unacceptable_proxy_lcp_is_renegotiated() {
    let with = |sent: &[u8], received: &[u8]| Proxy {
        last_sent: Some(sent.to_vec()),
        last_received: Some(received.to_vec()),
        ..chap()
    };
    let multilink = [&SENT_CHAP[..], &[17, 4, 5, 0xdc]].concat();
    for (why, proxy) in [
        ("only 27", Proxy { last_received: None, ..chap() }),
        ("only 28", Proxy { last_sent: None, ..chap() }),
        ("27 does not parse", with(&[1, 9, 5], &PEER_OPTIONS)),
        ("28 does not parse", with(&SENT_CHAP, &[5, 0])),
        ("an option that we would not send", with(&multilink, &PEER_OPTIONS)),
        ("an option that we would reject", with(&SENT_CHAP, &[17, 4, 5, 0xdc])),
        ("a value that we would nak", with(&SENT_CHAP, &[1, 4, 0, 1])),
        ("both magic numbers equal", with(&SENT_CHAP, &SENT_CHAP[9..])),
        ("no authentication where policy wants it", with(&SENT_CHAP[9..], &PEER_OPTIONS)),
        ("MS-CHAPv2 where policy does not want it", with(&[3, 5, 0xc2, 0x23, 0x81], &PEER_OPTIONS)),
        ("an MRU beyond our means", with(&[&[1, 4, 0x23, 0x28], &SENT_CHAP[4..]].concat(), &PEER_OPTIONS)),
    ] {
        let (bench, output) = LinkFixture::start_with(config(), Some(&proxy));
        assert!(is_lcp_request(&output), "{why}: {output:?}");
        assert_eq!(bench.counts, [Counter::ProxyLcpRefused], "{why}");
    }
}

// The test is long because it is a table of defects and the AVPs that have them.
#[test]
fn s_133_incomplete_proxy_authentication_triggers_a_new_challenge() {
    for (why, proxy) in [
        ("no challenge", Proxy { authen_challenge: None, ..chap() }),
        ("an empty challenge", Proxy { authen_challenge: Some(Vec::new()), ..chap() }),
        ("no identifier", Proxy { authen_id: None, ..chap() }),
        ("no name", Proxy { authen_name: None, ..chap() }),
        ("a name beyond measure", Proxy { authen_name: Some(vec![b'n'; 256]), ..chap() }),
        ("a response of the wrong length", Proxy { authen_response: Some(Secret::new([0; 15])), ..chap() }),
        ("type 6", Proxy { authen_type: Some(6), ..chap() }),
        ("type 65535", Proxy { authen_type: Some(65535), ..chap() }),
        ("PAP where LCP says CHAP", Proxy { authen_type: Some(3), ..chap() }),
    ] {
        let (bench, output) = LinkFixture::start_with(config(), Some(&proxy));
        assert_matches!(output[..], [LinkOutput::Packet(CHAP, 1, ..)], "{why}: {output:?}");
        assert_eq!(bench.counts, [Counter::ProxyAuthRefused], "{why}");
    }
}

#[test]
fn s_134_proxy_authen_type_none_does_not_authenticate_the_peer() {
    let none = Proxy { authen_type: Some(4), ..chap() };
    let (_, output) = LinkFixture::start_with(config(), Some(&none));
    assert_matches!(output[..], [LinkOutput::Packet(CHAP, 1, ..)]);

    // If the configuration requires no authentication, the user name from the LAC is ignored.
    let open = Proxy { last_sent: Some([&SENT_CHAP[..4], &SENT_CHAP[9..]].concat()), ..none };
    let (_, output) = LinkFixture::start_with(config_without_auth(), Some(&open));
    let [LinkOutput::Authenticate(_, request)] = &output[..] else { panic!("{output:?}") };
    assert_eq!((&request.name[..], &request.credential), (&b""[..], &Credential::None));
}

#[test]
fn proxy_data_is_ignored_unless_accept_proxy_is_set() {
    let (_, output) = LinkFixture::start_with(LinkConfig { accept_proxy: false, ..config() }, Some(&chap()));
    assert!(is_lcp_request(&output));
}

#[test]
fn lcp_restart_by_the_client_discards_the_proxy_data() {
    let (mut bench, output) = LinkFixture::start_with(config(), Some(&chap()));
    let [LinkOutput::Authenticate(serial, _)] = output[..] else { panic!("{output:?}") };
    let output = bench.input(LCP, REQUEST, 9, &PEER_OPTIONS);
    let output = bench.ack_request(&output, LCP);
    assert_matches!(output[..], [LinkOutput::Packet(CHAP, 1, ..)]);
    assert_eq!(bench.verdict(serial, accept()), []);
}
