//! Converts l2tpns's named access lists to filters.
//!
//! RADIUS refers to a list as `NAME.in` for upstream traffic and `NAME.out` for downstream traffic, so each list
//! becomes two filters with these names. Traffic that a list does not permit is denied.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::draft::{DraftConfig, DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;

const UNREADABLE: &str = "is missing from the [[filter]]: it is not a valid rule";
const PERMITS_LESS: &str = "is missing from the [[filter]], which now permits less traffic: a filter rule \
                            cannot express these TCP flags or this wildcard mask";
const DENIES_MORE: &str = "now denies more traffic, because a filter rule cannot express these TCP flags \
                           or this wildcard mask; check the [[filter]]";

/// l2tpns accepts any prefix of these keywords, and tries them in this order.
const KEYWORDS: [&str; 12] =
    ["ip", "udp", "tcp", "any", "host", "eq", "neq", "gt", "lt", "range", "established", "fragments"];

/// A part of a rule in Holdfast's filter syntax.
#[derive(Debug, PartialEq, Eq)]
struct ConvertedRuleClause {
    text: String,
    /// If `false`, the text matches more packets than the original rule.
    is_exact: bool,
}

/// One access list, with the rules that could be converted.
#[derive(Debug)]
pub(crate) struct AccessList {
    name: String,
    is_extended: bool,
    origin: SourceLocation,
    /// The rules in Holdfast's syntax, with the placeholder `DIRECTION` after the action.
    rules: Vec<(String, SourceLocation)>,
}

impl AccessList {
    /// Creates an empty list.
    pub(super) fn new(name: &str, is_extended: bool, origin: SourceLocation) -> Self {
        Self { name: name.to_owned(), is_extended, origin, rules: Vec::new() }
    }

    /// Converts and adds a rule. Adds a warning if the rule cannot be converted exactly.
    pub(super) fn rule(
        &mut self,
        action: &str,
        words: &[&str],
        origin: SourceLocation,
        draft: &mut DraftConfig,
    ) {
        let keyword = |word: &str| KEYWORDS.into_iter().find(|keyword| keyword.starts_with(word));
        let words: Vec<&str> = words.iter().map(|word| keyword(word).unwrap_or(word)).collect();
        let found = if self.is_extended { extended(&words) } else { standard(&words) };
        let Some(ConvertedRuleClause { text, is_exact }) = found else {
            return draft.warn(origin, UNREADABLE);
        };
        // A filter must not let more through than the list did.
        match (is_exact, action) {
            (true, _) => {}
            (false, "permit") => return draft.warn(origin, PERMITS_LESS),
            (false, _) => draft.warn(origin.clone(), DENIES_MORE),
        }
        self.rules.push((format!("{action} DIRECTION {text}"), origin));
    }

    /// Adds the filters `NAME.in` and `NAME.out` to the draft.
    pub(crate) fn add_to_draft(self, draft: &mut DraftConfig) {
        for (direction, other) in [("in", "out"), ("out", "in")] {
            let rules = self.rules.iter().map(|(rule, origin)| {
                ValueWithOrigin::new(rule.replace("DIRECTION", direction), origin.clone())
            });
            let ends = [("deny", direction), ("permit", other)];
            let ends = ends.map(|(action, direction)| {
                ValueWithOrigin::own(format!("{action} {direction} ip from any to any"))
            });
            let mut filter = DraftTable::new("filter", Some(self.origin.clone()));
            filter
                .set("name", ValueWithOrigin::new(format!("{}.{direction}", self.name), self.origin.clone()));
            filter.list("rules", rules.chain(ends).collect());
            draft.add(filter);
        }
    }
}

/// Converts a rule of a standard list: `SOURCE [DESTINATION]`.
fn standard(words: &[&str]) -> Option<ConvertedRuleClause> {
    let (source, rest) = parse_address_match(words)?;
    let (destination, rest) = parse_address_match(if rest.is_empty() { &["any"] } else { rest })?;
    rest.is_empty().then(|| ConvertedRuleClause {
        text: format!("ip from {} to {}", source.text, destination.text),
        is_exact: source.is_exact && destination.is_exact,
    })
}

/// Converts a rule of an extended list: `PROTOCOL SOURCE [PORTS] DESTINATION [PORTS] [FLAGS]`.
fn extended(words: &[&str]) -> Option<ConvertedRuleClause> {
    let (protocol, rest) = words.split_first()?;
    if !["ip", "tcp", "udp"].contains(protocol) {
        return None;
    }
    let (source, rest) = parse_address_match(rest)?;
    let (source_ports, rest) = ports(rest)?;
    let (destination, rest) = parse_address_match(rest)?;
    let (destination_ports, rest) = ports(rest)?;
    let (flags, is_exact) = match rest {
        [] => ("", true),
        ["established"] => (" established", true),
        ["fragments"] => (" frag", true),
        ["match-all", "+syn", "-ack"] | ["match-all", "-ack", "+syn"] => (" setup", true),
        ["match-any", "+ack", "+rst"] | ["match-any", "+rst", "+ack"] => (" established", true),
        ["match-any" | "match-all", _, ..] => ("", false),
        _ => return None,
    };
    let (from, to) = (source.text, destination.text);
    Some(ConvertedRuleClause {
        text: format!("{protocol} from {from}{source_ports} to {to}{destination_ports}{flags}"),
        is_exact: is_exact && source.is_exact && destination.is_exact,
    })
}

/// Parses `any`, `host ADDRESS` or `ADDRESS WILDCARD`. A non-contiguous wildcard becomes the smallest prefix
/// that covers it.
fn parse_address_match<'w>(words: &'w [&'w str]) -> Option<(ConvertedRuleClause, &'w [&'w str])> {
    let (text, is_exact, rest) = match words {
        ["any", rest @ ..] => ("any".to_owned(), true, rest),
        ["host", address, rest @ ..] => (address.parse::<Ipv4Addr>().ok()?.to_string(), true, rest),
        [address, wildcard, rest @ ..] => {
            let (address, wildcard): (Ipv4Addr, Ipv4Addr) = (address.parse().ok()?, wildcard.parse().ok()?);
            let net = Ipv4Net::new(address, u32::from(wildcard).leading_zeros() as u8).ok()?;
            (net.trunc().to_string(), net.hostmask() == wildcard, rest)
        }
        _ => return None,
    };
    Some((ConvertedRuleClause { text, is_exact }, rest))
}

/// Parses an optional port condition. Returns the port ranges with a leading space, or an empty string.
fn ports<'w>(words: &'w [&'w str]) -> Option<(String, &'w [&'w str])> {
    let number = |text: &str| text.parse::<u16>().ok();
    let (ports, rest) = match words {
        ["eq", port, rest @ ..] => (number(port)?.to_string(), rest),
        ["gt", port, rest @ ..] => (format!("{}-65535", number(port)?.checked_add(1)?), rest),
        ["lt", port, rest @ ..] => (format!("0-{}", number(port)?.checked_sub(1)?), rest),
        ["range", first, last, rest @ ..] => (format!("{}-{}", number(first)?, number(last)?), rest),
        ["neq", port, rest @ ..] => {
            let port = number(port)?;
            let below = port.checked_sub(1).map(|last| format!("0-{last}"));
            let above = port.checked_add(1).map(|first| format!("{first}-65535"));
            let ranges: Vec<String> = below.into_iter().chain(above).collect();
            (ranges.join(","), rest)
        }
        rest => return Some((String::new(), rest)),
    };
    Some((format!(" {ports}"), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_translated_or_refused() {
        let words = |text: &'static str| text.split(' ').collect::<Vec<_>>();
        let exact =
            |found: Option<ConvertedRuleClause>| found.filter(|found| found.is_exact).map(|found| found.text);
        for (rule, expected) in [
            ("tcp any any match-all +syn -ack", Some("tcp from any to any setup")),
            ("tcp any any eq 25", Some("tcp from any to any 25")),
            (
                "tcp any host 192.0.2.1 range 80 443 established",
                Some("tcp from any to 192.0.2.1 80-443 established"),
            ),
            ("udp 10.0.0.0 0.0.255.255 gt 1023 any", Some("udp from 10.0.0.0/16 1024-65535 to any")),
            ("ip any any fragments", Some("ip from any to any frag")),
            ("tcp any any match-any +syn", None),
            ("ip 10.0.0.0 0.255.0.255 any", None),
            ("gre any any", None),
            ("tcp any", None),
        ] {
            assert_eq!(exact(extended(&words(rule))).as_deref(), expected, "{rule}");
        }
        assert_eq!(exact(standard(&words("host 192.0.2.1"))).as_deref(), Some("ip from 192.0.2.1 to any"));
        assert_eq!(standard(&words("any any any")), None);
    }
}
