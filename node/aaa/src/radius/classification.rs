//! Splits a RADIUS packet into items, and looks each one up in the attribute table, which lists how Holdfast
//! handles every known attribute.
//!
//! A Vendor-Specific attribute may hold several attributes, and one Cisco-AVPair may hold several interface
//! commands. Each becomes a separate item, so that no part of a packet is overlooked.

use std::str::FromStr;

use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_config::radius_attributes::dictionary::vendor::{CISCO, cisco};
use holdfast_config::radius_attributes::table::{self, INTERFACE_CONFIG};
use holdfast_config::radius_attributes::{Action, AttributeName, TunnelAttribute, UnsupportedRestriction};

use super::attributes::Attribute;
use super::error::AttributeValueError;
use super::packet::{ATTRIBUTE_HEADER, Packet};

pub(super) const EMPTY: &str = "it has no value";
const UNKNOWN: &str = "Holdfast does not use this attribute";
const UNKNOWN_RESTRICTION: &str =
    "this looks like an access list, VRF, redirect or limit, in a form that Holdfast does not know";
/// An unknown Cisco pair whose name contains one of these strings is treated as a restriction. The table
/// cannot list every form, because Cisco's platforms use many spellings and accept abbreviated commands.
const RESTRICTION_KEYWORDS: [&str; 12] = [
    "acl",
    "access-g",
    "traffic-f",
    "vrf",
    "redirect",
    "policy-in",
    "policy-out",
    "rate-l",
    "quota",
    "volume",
    "prepaid",
    "session-timeout",
];
/// An unknown Cisco pair whose name contains one of these strings is treated as a tunnel attribute.
const TUNNEL_KEYWORDS: [&str; 4] = ["tunnel-", "l2tp-", "ip-addresses", "vpdn"];
const MALFORMED: &str = "the content of this Vendor-Specific attribute is malformed";

/// One attribute, Cisco pair or interface command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassifiedAttribute<'a> {
    /// The name of the attribute, pair or command.
    pub name: AttributeName,
    /// The action from the attribute table.
    pub action: Action,
    /// A description of the action for operators.
    pub effect: &'static str,
    /// The attribute that contains this item.
    pub whole: Attribute<'a>,
    /// Its value, without the key of a pair or the name of a command.
    pub value: Attribute<'a>,
    /// The `#NUMBER` of a pair, which orders the entries of an access list.
    pub sequence: Option<u32>,
}

/// Splits a packet into its items, in order.
pub fn items<'a>(packet: &Packet<'a>) -> Vec<ClassifiedAttribute<'a>> {
    let mut items = Vec::new();
    for a in packet.with_empty() {
        match a.value.split_first_chunk() {
            Some((vendor, content)) if a.kind == attribute::VENDOR_SPECIFIC => {
                vendor_specific(a, u32::from_be_bytes(*vendor), content, &mut items);
            }
            _ => items.push(ClassifiedAttribute::new(AttributeName::new(None, a.kind), a, a.value)),
        }
    }
    items
}

impl<'a> ClassifiedAttribute<'a> {
    fn new(name: AttributeName, whole: Attribute<'a>, value: &'a [u8]) -> Self {
        let has = |parts: &[&str]| parts.iter().any(|part| name.key().contains(part));
        let (action, effect) = match name.row() {
            Some(row) => (row.action, row.effect),
            None if has(&RESTRICTION_KEYWORDS) => {
                (Action::Unsupported(UnsupportedRestriction::Filter), UNKNOWN_RESTRICTION)
            }
            None if has(&["ip-addresses", "vpdn-group"]) => {
                (Action::Tunnel(TunnelAttribute::ForeignName), UNKNOWN)
            }
            None if has(&TUNNEL_KEYWORDS) => (Action::Tunnel(TunnelAttribute::Unused), UNKNOWN),
            None => (Action::Ignore, UNKNOWN),
        };
        // An empty attribute sets nothing, but an empty tunnel attribute still shows that the user is meant
        // for another LNS.
        let is_void = whole.value.is_empty() && !matches!(action, Action::Tunnel(_));
        let (action, effect) = if is_void { (Action::Ignore, EMPTY) } else { (action, effect) };
        Self { name, action, effect, whole, value: Attribute { value, ..whole }, sequence: None }
    }

    /// Reads a value that an attribute has in binary form, and a Cisco pair as its first word.
    pub(crate) fn binary_or_text<T: FromStr>(
        &self,
        binary: impl FnOnce(&Attribute<'a>) -> Result<T, AttributeValueError>,
        expected: &'static str,
    ) -> Result<T, AttributeValueError> {
        if self.name.key().is_empty() {
            return binary(&self.value);
        }
        let word = self.value.text()?.split_ascii_whitespace().next();
        word.and_then(|word| word.parse().ok()).ok_or(self.value.wrong(expected))
    }
}

/// Splits a Vendor-Specific attribute. RFC 2865 §5.26 only suggests the type-length-value layout, and some
/// vendors use another. Unparsable data from a vendor in the attribute table is treated as malformed, because
/// it could hide a restriction.
fn vendor_specific<'a>(
    outer: Attribute<'a>,
    vendor: u32,
    mut rest: &'a [u8],
    items: &mut Vec<ClassifiedAttribute<'a>>,
) {
    while let [kind, length, ..] = *rest
        && let Some(value) = rest.get(ATTRIBUTE_HEADER..length.into())
    {
        rest = &rest[length.into()..];
        let inner = Attribute { vendor: Some(vendor), kind, value };
        match (vendor, kind, value) {
            (CISCO, cisco::AV_PAIR, [_, ..]) => cisco_pair(inner, items),
            _ => items.push(ClassifiedAttribute::new(AttributeName::new(Some(vendor), kind), inner, value)),
        }
    }
    if !rest.is_empty() {
        let mut item = ClassifiedAttribute::new(AttributeName::of_vendor(vendor), outer, rest);
        if table::all().any(|(known, _)| known.vendor == Some(vendor)) {
            (item.action, item.effect) = (Action::Unsupported(UnsupportedRestriction::Malformed), MALFORMED);
        }
        items.push(item);
    }
}

/// Parses `KEY[#NUMBER]=VALUE`. Cisco writes `*` instead of `=` for an optional pair; Holdfast treats both
/// alike.
fn cisco_pair<'a>(whole: Attribute<'a>, items: &mut Vec<ClassifiedAttribute<'a>>) {
    let (key, value) = split_pair(whole.tagged_octets().1);
    let value = value.trim_ascii();
    let key = String::from_utf8_lossy(key);
    // Some servers write a tag as text: ":1:vpdn:tunnel-id".
    let key = key.trim_start_matches(|c: char| c == ':' || c == ' ' || c.is_ascii_digit());
    let (key, sequence) = key.split_once('#').unwrap_or((key, ""));
    // Keys are logged, and a mistyped separator makes a password part of its key.
    let name = match key.trim_end().to_ascii_lowercase().split_once("password") {
        Some((start, rest)) if !rest.is_empty() => AttributeName::of_pair(&format!("{start}password...")),
        _ => AttributeName::of_pair(key),
    };
    if name.key() != INTERFACE_CONFIG {
        return items.push(ClassifiedAttribute {
            sequence: sequence.trim().parse().ok(),
            ..ClassifiedAttribute::new(name, whole, value)
        });
    }
    for command in split_commands(value) {
        let (name, words) = AttributeName::of_command(&String::from_utf8_lossy(command));
        let arguments = (0..words).fold(command, |rest, _| {
            let end = rest.iter().position(u8::is_ascii_whitespace);
            rest[end.unwrap_or(rest.len())..].trim_ascii_start()
        });
        items.push(ClassifiedAttribute::new(name, whole, arguments));
    }
}

/// Splits a Cisco-AVPair into key and value at the first `=` or `*`.
pub(crate) fn split_pair(pair: &[u8]) -> (&[u8], &[u8]) {
    let at = pair.iter().position(|byte| b"=*".contains(byte));
    at.map_or((pair, &[]), |at| (&pair[..at], &pair[at + 1..]))
}

/// Splits interface commands at line breaks and semicolons, and at a literal backslash and `n` that the
/// server did not unescape.
fn split_commands(mut rest: &[u8]) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    while let Some(at) = rest.windows(2).position(|two| two == b"\\n") {
        lines.push(&rest[..at]);
        rest = &rest[at + 2..];
    }
    lines.push(rest);
    let lines = lines.into_iter().flat_map(|line| line.split(|byte| b"\n\r\0;".contains(byte)));
    lines.map(<[u8]>::trim_ascii).filter(|line| !line.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{Builder, Code};
    use super::*;
    use crate::fixtures::encoded;

    fn formatted_items(write: impl FnOnce(&mut Builder)) -> Vec<String> {
        let octets = encoded(Code::ACCESS_ACCEPT, write);
        let shown = |item: ClassifiedAttribute<'_>| {
            let name = item.name.to_string().replace("Cisco-AVPair ", "");
            format!("{name} <{}>", item.value.value.escape_ascii())
        };
        let packet = Packet::parse(&octets).expect("well-formed");
        items(&packet).into_iter().map(shown).collect()
    }

    #[test]
    fn cisco_pairs_are_parsed_in_every_spelling() {
        for (pair, expected) in [
            (&b"ip:inacl#5= deny any "[..], "ip:inacl <deny any>"),
            (b"IP:InACL*Garden", "ip:inacl <Garden>"),
            (b"inacl=101", "ip:inacl <101>"),
            (b"\x01vpdn:tunnel-id=a", "vpdn:tunnel-id <a>"),
            (b":1:vpdn:tunnel-id=a", "vpdn:tunnel-id <a>"),
            (b"no value", "no value <>"),
            (b"vpdn:l2tp-tunnel-Password hunter2", "vpdn:l2tp-tunnel-password... <>"),
        ] {
            assert_eq!(formatted_items(|b| _ = b.vendor(9, 1, pair)), [expected]);
        }
    }

    #[test]
    fn cisco_interface_config_is_split_into_commands() {
        let pair = b"lcp:interface-config#2=ip unnumbered Lo0\\n IP  vrf forwarding a\r\nrate-limit input 8000 1\nshutdown\0";
        let expected =
            ["ip unnumbered <Lo0>", "ip vrf <forwarding a>", "rate-limit <input 8000 1>", "shutdown <>"];
        let expected = expected.map(|command| format!("lcp:interface-config={command}"));
        assert_eq!(formatted_items(|b| _ = b.vendor(9, 1, pair)), expected);
    }

    #[test]
    fn no_byte_of_a_vendor_specific_attribute_is_lost() {
        let content = b"\0\0\x3a\x8c\x13\x03a\x63\x02\x08\x09b";
        assert_eq!(
            formatted_items(|b| _ = b.octets(26, content).octets(26, b"\0")),
            [
                "Mikrotik-Address-List <a>",
                "Attr-26.14988.99 <>",
                "Attr-26.14988 <\\x08\\tb>",
                "Vendor-Specific <\\x00>"
            ]
        );
    }
}
