//! Identifies an attribute: by its numbers, and for Cisco-AVPair also by the pair's key or the interface command.

use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use super::Action;
use super::Family;
use super::dictionary::vendor::{CISCO, cisco};
use super::dictionary::{self, attribute};
use super::table::{self, AttributeGroup, INTERFACE_CONFIG, KnownAttribute};
use crate::digest_format;
use crate::digest_text::digest_texts;

/// Keys are truncated to this length, because a RADIUS server chooses the key and it becomes a metric label.
const KEY_CHARACTERS_MAX: usize = 64;
/// The number of words that identify an unknown interface command. Later words are its arguments, and may be
/// secret.
const COMMAND_WORDS: usize = 2;
const AV_PAIR: &str = "Cisco-AVPair";

type AttributeWithGroup = (&'static KnownAttribute, &'static AttributeGroup);

/// Indexes the attribute table by vendor and type number. Cisco AV pairs are not included.
static BY_NUMBER: LazyLock<HashMap<(Option<u32>, u8), AttributeWithGroup>> = LazyLock::new(|| {
    let plain = table::all().filter(|(known, _)| known.key.is_empty());
    plain.map(|entry| ((entry.0.vendor, entry.0.kind), entry)).collect()
});

/// Cisco's pairs and interface commands.
static PAIRS: LazyLock<Vec<AttributeWithGroup>> = LazyLock::new(|| {
    let mut pairs = Vec::from_iter(table::all().filter(|(known, _)| !known.key.is_empty()));
    // An exact key comes before a pattern that covers it.
    pairs.sort_by_key(|(known, _)| known.key.ends_with('*'));
    pairs
});

/// The name of a RADIUS attribute in the configuration, the log and the metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttributeName {
    vendor: Option<u32>,
    /// The type number. `None` means all attributes of the vendor.
    kind: Option<u8>,
    /// The key of a Cisco AV pair. Empty for other attributes.
    key: String,
}

digest_texts! {
    AttributeName => |it| digest_format!("AttributeName {{ vendor: {}, kind: {}, key: {} }}", it.vendor, it.kind, it.key);
}

impl AttributeName {
    /// Names an attribute by its vendor and type number.
    pub fn new(vendor: Option<u32>, kind: u8) -> Self {
        Self { vendor, kind: Some(kind), key: String::new() }
    }

    /// Names a Vendor-Specific attribute whose content cannot be parsed.
    pub fn of_vendor(vendor: u32) -> Self {
        Self { vendor: Some(vendor), ..Self::default() }
    }

    /// Names a Cisco AV pair by its key, which must not include the `#NUMBER` suffix.
    pub fn of_pair(key: &str) -> Self {
        let key = printable(key);
        let (protocol, name) = split_key(&key);
        let same_name = || {
            let pairs = PAIRS.iter().filter(|(known, _)| !known.key.contains('='));
            pairs.filter(|(known, _)| split_key(known.key).1.eq_ignore_ascii_case(name))
        };
        let exact = same_name().find(|(known, _)| split_key(known.key).0 == protocol);
        // A VRF, or a restriction that Holdfast cannot apply, means the same for IPv4 and IPv6. IOS XR writes the pairs
        // that exist only for IPv6 without a protocol.
        let is_unambiguous = |row: &AttributeGroup| match row.action {
            Action::Network(kind) => kind.family() == Some(Family::V6) && !key.starts_with("ip:"),
            action => matches!(action, Action::Vrf | Action::Unsupported(_)),
        };
        match exact.or_else(|| same_name().find(|(_, row)| is_unambiguous(row))) {
            _ if protocol == CiscoAvPairPrefix::Vpdn => Self::keyed(key),
            _ if name == split_key(INTERFACE_CONFIG).1 => Self::keyed(INTERFACE_CONFIG.to_owned()),
            Some((known, _)) => Self::keyed(known.key.to_owned()),
            None => Self::keyed(key),
        }
    }

    /// Names one command of `lcp:interface-config`. Also returns how many of the command's words belong to
    /// the name.
    pub fn of_command(command: &str) -> (Self, usize) {
        let begins_with = |words: &str| {
            let mut given = command.split_ascii_whitespace();
            let mut words = words.split(' ');
            words.all(|word| given.next().is_some_and(|given| given.eq_ignore_ascii_case(word)))
        };
        let mut commands = PAIRS.iter().filter_map(|(known, _)| known.key.split_once('='));
        let words = match commands.find(|(_, words)| begins_with(words)) {
            Some((_, words)) => words.to_owned(),
            None => {
                let is_keyword = |word: &&str| word.starts_with(|first: char| first.is_ascii_alphabetic());
                let words = command.split_ascii_whitespace().take(COMMAND_WORDS);
                printable(&words.take_while(is_keyword).collect::<Vec<_>>().join(" "))
            }
        };
        let count = words.split_ascii_whitespace().count();
        (Self::keyed(format!("{INTERFACE_CONFIG}={words}")), count)
    }

    fn keyed(key: String) -> Self {
        Self { key, ..Self::new(Some(CISCO), cisco::AV_PAIR) }
    }

    /// The vendor and the type number.
    pub const fn numbers(&self) -> (Option<u32>, Option<u8>) {
        (self.vendor, self.kind)
    }

    /// The key of a Cisco pair; empty for other attributes.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the attribute's row in the attribute table, if it has one.
    pub fn row(&self) -> Option<&'static AttributeGroup> {
        let entry = match self.key.is_empty() {
            true => BY_NUMBER.get(&(self.vendor, self.kind?)),
            false => PAIRS.iter().find(|(known, _)| match known.key.strip_suffix('*') {
                Some(start) => self.key.starts_with(start),
                None => self.key == known.key,
            }),
        };
        entry.map(|(_, row)| *row)
    }

    /// Whether `other` is this attribute or a part of it, as `ip:inacl` is a part of Cisco-AVPair.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let covers_key = match self.key.strip_suffix('*') {
            Some(start) => other.key.starts_with(start),
            None => {
                let rest = other.key.strip_prefix(&self.key);
                self.key.is_empty()
                    || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['=', ' ']))
            }
        };
        self.vendor == other.vendor && (self.kind.is_none() || self.kind == other.kind) && covers_key
    }

    /// Parses a numeric name such as `231`, `26.9.1` or `26.429`.
    fn from_numbers(text: &str) -> Option<Self> {
        let numbers: Vec<u32> = text.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let is_vendor_specific = numbers[0] == u32::from(attribute::VENDOR_SPECIFIC);
        match numbers[..] {
            [kind] if !is_vendor_specific => Some(Self::new(None, kind.try_into().ok()?)),
            [_, vendor] if is_vendor_specific => Some(Self::of_vendor(vendor)),
            [_, vendor, kind] if is_vendor_specific => Some(Self::new(Some(vendor), kind.try_into().ok()?)),
            _ => None,
        }
    }

    /// Parses `KEY` or `lcp:interface-config=COMMAND`.
    fn from_key(text: &str) -> Option<Self> {
        let (key, command) = text.split_once('=').unwrap_or((text, ""));
        let name = Self::of_pair(key);
        match command {
            "" => Some(name),
            _ => (name.key == INTERFACE_CONFIG).then(|| Self::of_command(command).0),
        }
    }
}

/// Every attribute that has a name, with its numbers.
fn named() -> impl Iterator<Item = (&'static str, AttributeName)> {
    let standard = (1..=u8::MAX).filter(|kind| *kind != attribute::VENDOR_SPECIFIC);
    let standard =
        standard.filter_map(|kind| Some((dictionary::name(kind)?, AttributeName::new(None, kind))));
    table::all().map(|(known, _)| (known.name, AttributeName::new(known.vendor, known.kind))).chain(standard)
}

/// Parses the output of [`fmt::Display`], and shorter forms such as `26.9.1` and `ip:vrf-id`.
impl FromStr for AttributeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lower = text.trim().to_ascii_lowercase();
        let by_name = || named().find(|(name, _)| name.eq_ignore_ascii_case(&lower));
        let key = lower.strip_prefix(&AV_PAIR.to_ascii_lowercase());
        let key = key.and_then(|rest| rest.strip_prefix([' ', ':', '='])).map(str::trim);
        Self::from_numbers(lower.strip_prefix("attr-").unwrap_or(&lower))
            .or_else(|| by_name().map(|(_, name)| name))
            .or_else(|| Self::from_key(key.or(lower.contains(':').then_some(&lower))?))
            .ok_or_else(|| {
                format!(
                    "Holdfast knows no attribute {text:?}; write its number instead (\"231\", or \"26.VENDOR.TYPE\" for a vendor's), \
                     or the name that `holdfast radius test` shows"
                )
            })
    }
}

impl fmt::Display for AttributeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = self.kind.and_then(|kind| BY_NUMBER.get(&(self.vendor, kind)));
        match (known, self.vendor, self.kind) {
            (Some((known, _)), ..) => f.write_str(known.name),
            (_, Some(CISCO), Some(cisco::AV_PAIR)) if self.key.is_empty() => f.write_str(AV_PAIR),
            (_, Some(CISCO), Some(cisco::AV_PAIR)) => write!(f, "{AV_PAIR} {}", self.key),
            (_, Some(vendor), Some(kind)) => write!(f, "Attr-26.{vendor}.{kind}"),
            (_, Some(vendor), None) => write!(f, "Attr-26.{vendor}"),
            (_, None, kind) => match kind.and_then(dictionary::name) {
                Some(name) => f.write_str(name),
                None => write!(f, "Attr-{}", kind.unwrap_or_default()),
            },
        }
    }
}

/// The part of a Cisco key before the colon. Cisco's platforms write the same pair with `ip:`, `ipv4:`,
/// `lcp:`, `subscriber:` or nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CiscoAvPairPrefix {
    Ipv6,
    Vpdn,
    Other,
}

fn split_key(key: &str) -> (CiscoAvPairPrefix, &str) {
    let (protocol, name) = key.split_once(':').unwrap_or(("", key));
    let name = name.strip_prefix("ipv4_").or(name.strip_prefix("ipv4-")).unwrap_or(name);
    match (protocol, name.strip_prefix("ipv6_").or(name.strip_prefix("ipv6-"))) {
        ("vpdn", _) => (CiscoAvPairPrefix::Vpdn, name),
        (_, Some(name)) => (CiscoAvPairPrefix::Ipv6, name),
        ("ipv6", None) => (CiscoAvPairPrefix::Ipv6, name),
        (_, None) => (CiscoAvPairPrefix::Other, name),
    }
}

fn printable(key: &str) -> String {
    let safe = |c: char| match c.is_ascii_alphanumeric() || " :-_.*".contains(c) {
        true => c.to_ascii_lowercase(),
        false => '?',
    };
    key.trim().chars().take(KEY_CHARACTERS_MAX).map(safe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> AttributeName {
        text.parse().expect(text)
    }

    #[test]
    fn every_attribute_of_the_table_is_listed_once_and_found_by_its_name() {
        for (known, row) in table::all() {
            let found = name(&format!("{} {}", known.name, known.key));
            assert_eq!((found.vendor, found.kind), (known.vendor, Some(known.kind)), "{known:?}");
            assert!(found.row().is_some_and(|own| std::ptr::eq(own, row)), "{known:?}");
            assert_eq!(name(&found.to_string()), found);
        }
    }

    #[test]
    fn alternative_spellings_parse_to_the_canonical_name() {
        for (text, shown) in [
            ("filter-id", "Filter-Id"),
            ("11", "Filter-Id"),
            ("Port-Limit", "Port-Limit"),
            ("Attr-200", "Attr-200"),
            ("26.14988.19", "Mikrotik-Address-List"),
            ("26.99999.1", "Attr-26.99999.1"),
            ("26.429", "Attr-26.429"),
            ("26.9.1", "Cisco-AVPair"),
            ("subscriber:vrf-id", "Cisco-AVPair ip:vrf-id"),
            ("Cisco-AVPair:IPv4:InACL", "Cisco-AVPair ip:inacl"),
            ("Cisco-AVPair ipv6_inacl", "Cisco-AVPair ipv6:inacl"),
            ("ipv6:ipv6-vrf", "Cisco-AVPair ip:vrf"),
            ("ipv6:route", "Cisco-AVPair ipv6:route"),
            ("shell:priv\n\"lvl", "Cisco-AVPair shell:priv??lvl"),
            ("lcp:interface-config=ip  VRF forwarding x", "Cisco-AVPair lcp:interface-config=ip vrf"),
            ("ip:interface-config=ppp chap password x", "Cisco-AVPair lcp:interface-config=ppp chap"),
            ("lcp:interface-config=mtu 1492", "Cisco-AVPair lcp:interface-config=mtu"),
        ] {
            assert_eq!(name(text).to_string(), shown);
        }
        for wrong in ["", "Filter", "256", "26", "27.9.1", "26.9.256", "ip:inacl=garden"] {
            assert!(wrong.parse::<AttributeName>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn general_name_covers_more_specific_names() {
        for (wide, narrow, expected) in [
            ("Cisco-AVPair", "ip:inacl", true),
            ("26.9", "ip:inacl", true),
            ("ip:inacl", "Cisco-AVPair", false),
            ("ip:vrf", "ip:vrf-id", false),
            ("vpdn:*", "vpdn:tunnel-id", true),
            ("lcp:interface-config", "lcp:interface-config=ip vrf", true),
            ("lcp:interface-config=ip", "lcp:interface-config=ip vrf", true),
            ("lcp:interface-config=ip", "lcp:interface-config=ipv6 policy", false),
            ("User-Name", "26.9.1", false),
        ] {
            assert_eq!(name(wide).covers(&name(narrow)), expected, "{wide} {narrow}");
        }
    }
}
