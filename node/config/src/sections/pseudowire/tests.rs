use super::*;
use crate::test_config::parse_whole;

const ANSWER: &str = "lac = 'l'\n";
const STATIC: &str =
    "signalling = 'static'\npeer = '192.0.2.7'\nsend_session_id = 1\nreceive_session_id = 2\n";

/// Parses a configuration with these pseudowires, all on the same trunk. It needs no pool.
fn parse(wires: &[&str]) -> Result<Config, String> {
    let mut text = "[[lac]]\nname = 'l'\naddresses = ['192.0.2.0/24']\nversions = [3]\n[[lac]]\nname = 'old'\naddresses = ['198.51.100.1']\n\
                    [[policy]]\nname = 'timed'\nidle_timeout = '1m'\n"
        .to_owned();
    for (number, keys) in wires.iter().enumerate() {
        text += &format!("[[pseudowire]]\nname = 'w{number}'\ntrunk = 'eth3'\n{keys}\n");
    }
    parse_whole(&text)
}

#[test]
fn invalid_pseudowire_settings_are_rejected() {
    for (base, keys, error) in [
        ("", "", "is required with signalling = \"answer\""),
        ("", "lac = 'old'", "add 3 to versions"),
        (ANSWER, "signalling = 'dial'", "is required with signalling = \"dial\""),
        (ANSWER, "peer = '203.0.113.1'", "is not among the addresses"),
        (ANSWER, "mode = 'vlan'", "needs vlan"),
        (ANSWER, "send_cookie = '01020304'", "has no effect"),
        (ANSWER, "policy = 'timed'", "use a policy with rates only"),
        (ANSWER, "accounting = 'default'", "there is no [[radius]]"),
        (STATIC, "send_cookie = '+1020304'", "must be 8 or 16 hex digits"),
        (STATIC, "previous_receive_cookie = '01020304'", "as long as receive_cookie"),
        (STATIC, "source = '2001:db8::1'", "same address family"),
    ] {
        let message = parse(&[&format!("{base}{keys}")]).expect_err(error);
        assert!(message.contains(error), "{message}");
    }
}

#[test]
fn no_two_pseudowires_share_a_vlan_or_an_identity() {
    let [whole, seven, eight] = ["", "vlan = 7", "vlan = 8"].map(|vlan| format!("{ANSWER}{vlan}"));
    assert!(parse(&[&seven, &eight]).is_ok());
    for wires in [[&*seven, &seven], [&whole, &seven], [&seven, &whole]] {
        assert!(parse(&wires).is_err_and(|error| error.contains("already used by the pseudowire \"w0\"")));
    }
    let error =
        parse(&[&format!("{STATIC}vlan = 7"), &format!("{STATIC}vlan = 8")]).expect_err("the same ID");
    assert!(error.contains("another pseudowire of the same peer"), "{error}");
}

#[test]
fn v_30_numeric_remote_end_id_matches_as_four_bytes_and_as_text() {
    let config = parse(&[&format!("{ANSWER}remote_end_id = '1234'")]).expect("valid");
    let wire = &config.pseudowires[0];
    assert!(wire.has_id(b"1234") && wire.has_id(&[0, 0, 4, 0xd2]) && !wire.has_id(b"w0"));
    assert_eq!(wire.wire().remote_end_id, [0, 0, 4, 0xd2]);
}
