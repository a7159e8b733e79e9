use holdfast_telemetry::redaction::PersonalData::{Included, Withheld};

use super::*;

fn redacted(text: &str, personal: PersonalData) -> String {
    LenientConfig::parse(text, Vec::new()).redacted(personal)
}

#[test]
fn every_key_is_classified() {
    for section in SECTIONS {
        for key in (section.keys)() {
            let remedy = "add public(), personal() or withheld() to its declaration";
            assert!(key.disclosure.is_some(), "{} {}: {remedy}", section.header(), key.name);
        }
    }
}

#[test]
fn no_key_that_can_be_read_from_a_file_is_shown() {
    let mut count = 0;
    for section in SECTIONS {
        for name in (section.keys)().iter().filter_map(|key| key.name.strip_suffix("_file")) {
            let text = format!("{}\n{name} = 'planted'\n{name}_file = '/planted'", section.header());
            assert_eq!(redacted(&text, Included).matches("\"<secret>\"").count(), 2, "{text}");
            count += 1;
        }
    }
    assert!(count >= 15, "{count}");
}

#[test]
fn secrets_in_unexpected_places_are_not_shown() {
    for text in [
        "# secret = 'planted'",
        "[ppp] # planted\ndns = [ # planted\n'192.0.2.1', # planted\n] # planted",
        "[[lac]]\nsecert = 'planted'\nplanted = 1\nSecret = 'planted'",
        "[planted]\nname = 'planted'",
        "[[lac]]\nsecret = planted",
        "[[lac]]\nsecret = 'planted\nplanted",
        "[[lac]]\nsecret = “planted”",
        "[[lac]]\nsecret x = '''\n[node]\nname = 'planted'\n'''",
        "[[lac]]\nname = { secret = 'planted' }\npool = 'planted'",
        "[[lac]]\nname = 'a'\ncookie = 7777777\nsecret = 7777777",
        "[node.name]\nsecret = 'planted'",
        "[node]\n[[user]\nname = 'planted'",
        "[radius]\naddress = 'me:planted@host'",
        "[[radius]]\naddress = 'me:planted@host'\ncertificate = 'planted'\ntimeout = 'planted'",
        "[[filter]]\nname = 'f'\nrules = ['planted']\nportal = 'http://192.0.2.1/planted'",
        "[aaa]\nnas_identifier = 'https://me:planted@host'",
    ] {
        let shown = redacted(&format!("[tun]\nmtu = 1400\n{text}\n"), Included);
        assert!(!shown.contains("planted") && !shown.contains("7777777"), "{shown}");
        assert!(shown.contains("mtu = 1400"), "{text}: {shown}");
        shown.parse::<toml_edit::DocumentMut>().expect("valid TOML");
    }
}

#[test]
fn environment_overrides_are_redacted_like_the_file() {
    let variables = [
        ("HOLDFAST_NODE__ID", "3"),
        ("HOLDFAST_WEB__SSO_SECRET", "planted"),
        ("HOLDFAST_WEB__PLANTED", "planted"),
        ("HOLDFAST_RADIUS__SECRET", "planted"),
        ("TOKEN", "planted"),
    ];
    let config = LenientConfig::parse("", variables.map(|(name, value)| (name.into(), value.into())).into());
    let shown = config.redacted(Included).to_lowercase();
    assert!(shown.contains("id = 3 # from the environment") && !shown.contains("planted"), "{shown}");
    assert_eq!(config.node(), NodeId::new(3));
}

#[test]
fn personal_data_is_shown_only_on_request() {
    let text = "[login]\nshared_users = ['ada']\n[[user]]\nname = 'bob'\npassword = 'x'\n\
                [[lac]]\nname = 'vpn'\nhost_name = 'laptop'\naddresses = ['192.0.2.9']\n\
                [[filter]]\nname = 'f'\nrules = ['deny in ip from !2001:db8::7/128 to any']\n";
    for value in ["ada", "bob", "laptop", "192.0.2.9", "2001:db8::7"] {
        assert!(redacted(text, Included).contains(value), "{value}");
        assert!(!redacted(text, Withheld).contains(value), "{value}");
    }
}

#[test]
fn node_is_found_despite_syntax_errors() {
    for error in ["group = no quotes", "group = 'open", "group = ['a',\n'b'", "group = '''open", "group = {"]
    {
        let config =
            LenientConfig::parse(&format!("[api]\nsocket = '/s'\n{error}\n[node]\nid = 2\n"), Vec::new());
        assert_eq!(config.socket(), Path::new("/s"), "{error}");
        assert!(config.redacted(Withheld).contains("not valid TOML"));
    }
}

#[test]
fn retention_applies_despite_errors() {
    let variable = ("HOLDFAST_HISTORY__TIMELINE_DAYS".to_owned(), "2".to_owned());
    let history =
        LenientConfig::parse("[history]\ndays = 1\nmegabytes = 'x'", vec![variable]).storage().history;
    assert_eq!((history.days, history.timeline_days), (1, 2));
}
