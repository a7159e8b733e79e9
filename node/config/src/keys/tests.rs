//! Tries every declared key in a whole file: its default, its range or choices, and its effect on a reload.

use super::{KeyInfo, MissingKeyBehaviour};
use crate::ReloadDiff;
use crate::sections::SECTIONS;
use crate::test_config::parse_whole;

/// A configuration with every kind of section, so that any key can be set, changed or omitted. A list has
/// several entries if their valid keys differ, as for RADIUS over UDP and over TLS.
const SAMPLE: &str = r#"
[node]
[tun]
[log]
[api]
[l2tp]
[ipsec]
[ppp]
[login]
[aaa]
[accounting]
[history]
[quality]
[protect]
[coa]
[http]
certificate = "/etc/holdfast/http.pem"
key = "/etc/holdfast/http.key"
[web]
trusted_proxies = ["127.0.0.1"]
certificate = "/etc/holdfast/web.pem"
key = "/etc/holdfast/web.key"
[[account]]
name = "desk"
role = "support"
password_hash_file = "desk"
[[account]]
name = "shop"
role = "read"
token_hash_file = "shop"
[cluster]
id = "isp-1"
listen = "0.0.0.0:1710"
ca = "/etc/holdfast/ca.pem"
certificate = "/etc/holdfast/node-1.pem"
key = "/etc/holdfast/node-1.key"
[anycast]
addresses = ["192.0.2.1"]
neighbours = ["10.1.1.1", "10.2.1.1"]
[[member]]
id = 1
address = "10.0.0.1:1710"
[[member]]
id = 2
address = "10.0.0.2:1710"
[[pool]]
name = "business"
prefixes = ["10.8.0.0/24"]
link_prefixes = ["2001:db8:800::/48"]
delegated_prefixes = ["2001:db8:900::/40"]
[[pool]]
name = "standard"
prefixes = ["100.64.0.0/24"]
[[pool]]
name = "spare"
prefixes = ["10.7.0.0/24"]
[[pool]]
name = "unverified"
default = false
prefixes = ["10.6.0.0/24"]
[[vrf]]
name = "red"
id = 2
[[vrf]]
name = "blue"
id = 3
[[lac]]
name = "near"
addresses = ["10.9.0.0/16"]
unverified_realms = [""]
unverified_pool = "unverified"
secret = "s"
[[lac]]
name = "modern"
host_name = "modern"
secret = "s"
versions = [3]
[[lac]]
name = "branch"
host_name = "branch"
versions = [3]
[[lac]]
name = "far"
host_name = "far"
[[forward]]
name = "next"
percent = 50
lacs = ["near"]
realms = ["other.example"]
endpoints = ["192.0.2.7"]
[[site]]
name = "paris"
endpoints = ["192.0.2.8"]
user = "rome"
password = "x"
[[site]]
name = "nice"
endpoints = ["192.0.2.10"]
user = "rome"
password = "x"
versions = [3]
[[site]]
name = "lyon"
endpoints = ["192.0.2.9"]
user = "rome"
password_file = "bob"
[[site]]
name = "shop"
lac = "near"
call_number = "1"
user = "rome"
password = "x"
[[pseudowire]]
name = "dialled"
trunk = "eth4"
vlan = 7
signalling = "dial"
lac = "modern"
peer = "198.51.100.9"
[[pseudowire]]
name = "fixed"
trunk = "eth5"
signalling = "static"
peer = "198.51.100.8"
send_session_id = 7
receive_session_id = 7
receive_cookie = "0000000000000007"
[[pseudowire]]
name = "filed"
trunk = "eth6"
signalling = "static"
peer = "198.51.100.8"
send_session_id = 8
receive_session_id = 8
[[user]]
name = "ada"
password = "x"
[[user]]
name = "bob"
password_file = "bob"
policy = "fibre"
[[policy]]
name = "limited"
filters = ["no-mail"]
[[policy]]
name = "dsl"
rate_up = "10M"
rate_down = "10M"
line_percent_down = 90
[[policy]]
name = "fibre"
rate_up = "10M"
rate_down = "10M"
multi_line = "backup"
[[aggregate]]
name = "all"
[[filter]]
name = "no-mail"
rules = []
[[filter]]
name = "unused"
rules = []
[[radius]]
address = "10.0.0.5"
test_user = "t"
test_password = "t"
secret = "s"
[[radius]]
address = "10.0.0.7"
test_user = "t"
test_password_file = "t"
transport = "tls"
ca = "/etc/holdfast/ca.pem"
certificate = "/etc/holdfast/radius-1.pem"
key = "/etc/holdfast/radius-1.key"
[[rate_attribute]]
name = "Filter-Id"
[[realm]]
name = "other.example"
[[coa_client]]
address = "10.0.0.5"
secret = "s"
[[coa_client]]
address = "10.0.0.6"
secret_file = "sixth"
[[mediation]]
name = "first"
address = "10.0.0.8:5000"
header = "cisco"
"#;

/// The value `transport = "tls"`, with the other keys that it requires.
const TLS: &str = "\"tls\"\nca = \"/ca\"\ncertificate = \"/certificate\"\nkey = \"/key\"";

/// Every key, with the header of its section.
fn keys() -> impl Iterator<Item = (String, &'static KeyInfo)> {
    SECTIONS.iter().flat_map(|section| (section.keys)().into_iter().map(|key| (section.header(), key)))
}

/// Values to try instead of the sample's.
fn candidates(key: &KeyInfo) -> Vec<String> {
    let mut all = key.named_values();
    if key.name == "transport" {
        all.push(TLS.to_owned());
    }
    // The example hashes contain the placeholder `HASH`, so substitute valid digits.
    if key.name.ends_with("_hash") {
        all = all.iter().map(|form| form.replace("HASH", &"0".repeat(64))).collect();
    }
    // Secret files are not read in this test, so the path is used as the content.
    if key.name.ends_with("cookie_file") {
        all.push("\"0123456789abcdef\"".to_owned());
    }
    all.extend(key.range().iter().flatten().map(|end| key.to_toml(end)));
    if let MissingKeyBehaviour::Value(default) = &key.missing {
        all.extend(default.parse::<u64>().map(|number| (number + 1).to_string()));
    }
    all
}

/// Returns copies of the sample in which `key` is set to `value` or removed. There is one copy for each
/// instance of the section, the last instance first.
fn samples(section: &str, key: &str, value: Option<&str>) -> Vec<String> {
    let tables = SAMPLE.lines().filter(|line| *line == section).count();
    let with = |nth: usize| {
        let (mut text, mut seen, mut is_inside) = (String::new(), 0, false);
        for line in SAMPLE.lines() {
            if line.starts_with('[') {
                seen += usize::from(line == section);
                is_inside = line == section && seen == nth;
            }
            let is_old = is_inside && line.split(" = ").next() == Some(key);
            if !is_old {
                text += line;
                text.push('\n');
            }
            if line.starts_with('[')
                && is_inside
                && let Some(value) = value
            {
                text += &format!("{key} = {value}\n");
            }
        }
        text
    };
    (1..=tables).rev().map(with).collect()
}

#[test]
fn each_section_is_read_with_the_keys_that_the_manual_lists() {
    for section in SECTIONS {
        let header = section.header();
        let wrong = samples(&header, "qqqqqqqqqqqqqqqqqqqqqqqq", Some("1"));
        let errors = parse_whole(&wrong[0]).expect_err("no such key");
        let (_, hint) = errors.split_once("valid keys: ").expect(&errors);
        let mut known: Vec<&str> = hint.lines().next().unwrap_or_default().split(", ").collect();
        let mut listed: Vec<&str> = (section.keys)().iter().map(|key| key.name).collect();
        known.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, known, "keys of {header}");
    }
}

#[test]
fn omitting_a_key_equals_setting_its_default() {
    for (section, key) in keys() {
        let name = format!("{section} {}", key.name);
        let without = samples(&section, key.name, None);
        match &key.missing {
            MissingKeyBehaviour::Value(default) => {
                let with = samples(&section, key.name, Some(&key.to_toml(default)));
                let is_same = |(with, without): (&String, &String)| {
                    parse_whole(with).is_ok_and(|with| parse_whole(without) == Ok(with))
                };
                assert!(with.iter().zip(&without).any(is_same), "{name}: {default} is not the default");
            }
            MissingKeyBehaviour::Described(meaning) if !meaning.starts_with("required") => {}
            _ => assert!(without.iter().any(|text| parse_whole(text).is_err()), "{name} may be missing"),
        }
    }
}

#[test]
fn errors_name_the_ranges_and_choices() {
    for (section, key) in keys() {
        let name = format!("{section} {}", key.name);
        let errors = |value: &str| {
            let texts = samples(&section, key.name, Some(&key.to_toml(value)));
            let found: Vec<String> = texts.iter().filter_map(|text| parse_whole(text).err()).collect();
            found.join("\n")
        };
        if let Some([low, high]) = key.range() {
            let found =
                errors(&high.parse::<u64>().map_or("999999h".to_owned(), |high| (high + 1).to_string()));
            let expected = format!("is out of range: {low} to {high}");
            assert!(found.contains(&expected), "{name}: {expected}: {found}");
        } else if key.examples.is_empty() {
            let found = errors("7");
            for choice in key.named_values() {
                let choice = choice.trim_matches(['[', ']', '"']);
                assert!(found.contains(choice), "{name}: {choice} is not a valid choice: {found}");
            }
        }
    }
}

#[test]
fn a_reload_applies_a_key_unless_it_is_declared_to_need_a_restart() {
    let running = parse_whole(SAMPLE).expect("the sample is valid");
    for (section, key) in keys() {
        let name = format!("{section} {}", key.name);
        assert!(!key.description.is_empty(), "{name} has no doc comment");
        let candidates = candidates(key);
        let texts = candidates.iter().flat_map(|value| samples(&section, key.name, Some(value)));
        let changed = texts
            .filter_map(|text| parse_whole(&text).ok())
            .find(|config| *config != running)
            .unwrap_or_else(|| panic!("{name} needs an example that changes the sample: {candidates:?}"));
        let reload = ReloadDiff::between(&running, &changed);
        let reported = (!reload.applied.is_empty(), !reload.needs_restart.is_empty());
        assert_eq!(reported, (!key.needs_restart, key.needs_restart), "{name}: {reload:?}");
        let mut expected = if key.needs_restart { &running } else { &changed }.clone();
        // This lists the files that the configuration names, even if their secrets wait for a restart.
        expected.secret_files.clone_from(&changed.secret_files);
        assert_eq!(reload.config, expected, "{name}");
    }
}
