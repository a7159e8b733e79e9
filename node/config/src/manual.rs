//! Holds the manual's page on the configuration against the code: keys, defaults, ranges, and what a reload takes.

use std::collections::BTreeMap;
use std::path::Path;

use super::parts::{LISTS, SECTIONS};
use super::{Config, LoadError, Reload};

const PAGE: &str = include_str!("../../../docs/configuration.md");

/// One table at least of each kind, so that any key can be set, changed or left out. Of lists whose entries differ in what
/// they may have, such as servers by UDP and by TLS, there are two.
const SAMPLE: &str = r#"
[node]
[tun]
[log]
[api]
[l2tp]
[ppp]
[login]
[aaa]
[accounting]
[history]
[protect]
[coa]
[http]
certificate = "/etc/holdfast/http.pem"
key = "/etc/holdfast/http.key"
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
[[lac]]
name = "near"
addresses = ["10.9.0.0/16"]
secret = "s"
[[lac]]
name = "far"
host_name = "far"
[[forward]]
name = "next"
lacs = ["near"]
realms = ["other.example"]
endpoints = ["192.0.2.7"]
[[site]]
name = "paris"
endpoints = ["192.0.2.8"]
user = "rome"
password = "x"
[[site]]
name = "lyon"
endpoints = ["192.0.2.9"]
user = "rome"
password_file = "bob"
[[user]]
name = "ada"
password = "x"
[[user]]
name = "bob"
password_file = "bob"
[[policy]]
name = "fibre"
rate_up = "10M"
rate_down = "10M"
[[filter]]
name = "no-mail"
rules = []
[[radius]]
address = "10.0.0.5"
secret = "s"
[[radius]]
address = "10.0.0.7"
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
"#;

/// A value that is only right together with other keys.
const TLS: &str = "\"tls\"\nca = \"/ca\"\ncertificate = \"/certificate\"\nkey = \"/key\"";

/// A line of a table of the page.
struct Row {
    /// The section's head, with its brackets.
    section: String,
    key: String,
    default: String,
    values: String,
    reload: String,
}

impl Row {
    /// The value of a default that is one, and no description.
    fn default_value(&self) -> Option<&str> {
        let value = self.default.strip_prefix('`')?.strip_suffix('`')?;
        (!value.contains('`')).then_some(value)
    }

    /// What stands between backticks in the column of values.
    fn named_values(&self) -> Vec<String> {
        self.values
            .split('`')
            .skip(1)
            .step_by(2)
            .map(str::to_owned)
            .collect()
    }

    /// Both ends of a range.
    fn range(&self) -> Option<(&str, &str)> {
        (!self.values.contains('`')).then(|| self.values.split_once(" to "))?
    }

    /// Values to try instead of the sample's.
    fn candidates(&self) -> Vec<String> {
        let mut all = self.named_values();
        if self.key == "transport" {
            all.push(TLS.to_owned());
        }
        if let Some((low, high)) = self.range() {
            let as_value = |end: &str| match end.parse::<u64>() {
                Ok(number) => number.to_string(),
                Err(_) => format!("\"{end}\""),
            };
            all.extend([as_value(low), as_value(high)]);
        }
        all.extend(
            self.default_value()
                .and_then(|value| value.parse::<u64>().ok())
                .map(|number| (number + 1).to_string()),
        );
        all
    }
}

fn rows() -> Vec<Row> {
    let mut section = String::new();
    let mut rows = Vec::new();
    for line in PAGE.lines() {
        if let Some(head) = line.strip_prefix("## ") {
            section = head.to_owned();
        }
        let cells: Vec<&str> = line.trim_matches('|').split(" | ").map(str::trim).collect();
        if let [key, default, values, reload, _] = cells[..]
            && let Some(key) = key.strip_prefix('`').and_then(|key| key.strip_suffix('`'))
        {
            rows.push(Row {
                section: section.clone(),
                key: key.to_owned(),
                default: default.to_owned(),
                values: values.to_owned(),
                reload: reload.to_owned(),
            });
        }
    }
    rows
}

fn parse(text: &str) -> Result<Config, String> {
    Config::parse(Path::new("h.toml"), text, []).map_err(|error| match error {
        LoadError::Mistakes(mistakes) => {
            let texts: Vec<String> = mistakes.iter().map(ToString::to_string).collect();
            texts.join("\n")
        }
        LoadError::Read { .. } => unreachable!("parse reads nothing"),
    })
}

/// The sample with another value of a key, or without it; one text for each table of the section, the last first.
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
fn every_section_and_key_is_there_and_no_other() {
    let heads = SECTIONS.iter().map(|name| format!("[{name}]"));
    let lists = LISTS.iter().map(|name| format!("[[{name}]]"));
    let mut documented: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in rows() {
        documented.entry(row.section).or_default().push(row.key);
    }
    for section in heads.chain(lists) {
        let mut found = documented
            .remove(&section)
            .unwrap_or_else(|| panic!("{section} is not in the manual"));
        let wrong = samples(&section, "qqqqqqqqqqqqqqqqqqqqqqqq", Some("1"));
        let mistakes = parse(&wrong[0]).expect_err("no such key");
        let known = mistakes
            .split("valid keys: ")
            .nth(1)
            .unwrap_or_else(|| panic!("{section}: {mistakes}"));
        let mut known: Vec<&str> = known.lines().next().unwrap_or_default().split(", ").collect();
        known.sort_unstable();
        found.sort_unstable();
        assert_eq!(found, known, "keys of {section}");
    }
    assert!(documented.is_empty(), "no such sections: {:?}", documented.keys());
}

#[test]
fn defaults_are_what_a_missing_key_means() {
    for row in rows() {
        let name = format!("{} {}", row.section, row.key);
        let without = samples(&row.section, &row.key, None);
        if row.default.starts_with("required") {
            assert!(
                without.iter().any(|text| parse(text).is_err()),
                "{name} may be missing"
            );
        } else if let Some(default) = row.default_value() {
            let with = samples(&row.section, &row.key, Some(default));
            let is_same = |(with, without): (&String, &String)| match (parse(with), parse(without)) {
                (Ok(with), Ok(without)) => with == without,
                _ => false,
            };
            assert!(
                with.iter().zip(&without).any(is_same),
                "{name}: {default} is not the default"
            );
        }
    }
}

#[test]
fn ranges_and_choices_are_those_of_the_mistakes() {
    for row in rows() {
        let name = format!("{} {}", row.section, row.key);
        let mistake = |value: &str| {
            let texts = samples(&row.section, &row.key, Some(value));
            let found: Vec<String> = texts.iter().filter_map(|text| parse(text).err()).collect();
            found.join("\n")
        };
        if let Some((low, high)) = row.range() {
            let beyond = match high.parse::<u64>() {
                Ok(high) => (high + 1).to_string(),
                Err(_) => "\"999999h\"".to_owned(),
            };
            let found = mistake(&beyond);
            let expected = format!("is out of range: {low} to {high}");
            assert!(found.contains(&expected), "{name}: {expected}: {found}");
        } else if !row.values.starts_with("such as") {
            let is_list = row.default.starts_with("`[");
            let found = mistake(if is_list { "[\"nonsense\"]" } else { "\"nonsense\"" });
            for choice in row.named_values() {
                let choice = choice.trim_matches(['[', ']', '"']);
                assert!(found.contains(choice), "{name}: {choice} is no choice: {found}");
            }
        }
    }
}

#[test]
fn a_reload_takes_what_the_manual_says() {
    let running = parse(SAMPLE).expect("the sample is valid");
    for row in rows() {
        let name = format!("{} {}", row.section, row.key);
        let candidates = row.candidates();
        let texts = candidates
            .iter()
            .flat_map(|value| samples(&row.section, &row.key, Some(value)));
        let changed = texts
            .filter_map(|text| parse(&text).ok())
            .find(|config| *config != running)
            .unwrap_or_else(|| panic!("{name}: the manual has no value that could be tried: {candidates:?}"));
        let reload = Reload::between(&running, &changed);
        let expected = match (reload.applied.is_empty(), reload.needs_restart.is_empty()) {
            (false, true) => "yes",
            (true, false) => "restart",
            _ => panic!("{name}: {reload:?}"),
        };
        assert_eq!(row.reload, expected, "{name}");
    }
}
