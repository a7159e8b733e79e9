//! Translates the entries of a Cisco access list, standard or extended, into the rules of a filter.
//!
//! An entry that a rule cannot express exactly is an error, since leaving it out could let more pass than the list
//! does.

use std::net::{IpAddr, Ipv4Addr};

use holdfast_config::radius_attributes::{Direction, Family};
use holdfast_dataplane::filter::Rule;
use ipnet::{IpNet, Ipv4Net};

const SYNTAX_ERROR: &str = "must be an access list entry such as \"permit tcp any host 192.0.2.1 eq 80\"";
const WILDCARD_ERROR: &str = "has a wildcard mask that is not contiguous, which a filter cannot express";
const OPTION_ERROR: &str = "has a port, ICMP type or option that a filter cannot express";

#[rustfmt::skip]
const PORTS: &[(&str, u16)] = &[
    ("echo", 7), ("discard", 9), ("daytime", 13), ("chargen", 19), ("ftp-data", 20), ("ftp", 21), ("ssh", 22), ("telnet", 23),
    ("smtp", 25), ("time", 37), ("whois", 43), ("tacacs", 49), ("domain", 53), ("bootps", 67), ("bootpc", 68), ("tftp", 69),
    ("finger", 79), ("www", 80), ("http", 80), ("pop2", 109), ("pop3", 110), ("sunrpc", 111), ("ident", 113), ("nntp", 119),
    ("ntp", 123), ("msrpc", 135), ("netbios-ns", 137), ("netbios-dgm", 138), ("netbios-ss", 139), ("snmp", 161), ("snmptrap", 162),
    ("bgp", 179), ("irc", 194), ("https", 443), ("isakmp", 500), ("syslog", 514), ("lpd", 515), ("rip", 520), ("non500-isakmp", 4500),
];
#[rustfmt::skip]
const ICMP_TYPES: &[(&str, u8)] = &[
    ("echo-reply", 0), ("unreachable", 3), ("source-quench", 4), ("redirect", 5), ("echo", 8), ("time-exceeded", 11),
    ("parameter-problem", 12), ("timestamp-request", 13), ("timestamp-reply", 14),
];
#[rustfmt::skip]
const ICMPV6_TYPES: &[(&str, u8)] = &[
    ("unreachable", 1), ("destination-unreachable", 1), ("packet-too-big", 2), ("time-exceeded", 3), ("parameter-problem", 4),
    ("echo-request", 128), ("echo-reply", 129), ("router-solicitation", 133), ("router-advertisement", 134), ("nd-ns", 135),
    ("nd-na", 136), ("redirect", 137),
];
/// Maps Cisco's protocol names to the names or numbers that filter rules use, where they differ.
#[rustfmt::skip]
const PROTOCOLS: &[(&str, &str)] = &[("ipv4", "ip"), ("ipinip", "4"), ("ahp", "ah"), ("eigrp", "88"), ("ospf", "89"), ("pim", "103")];

type Words<'a> = std::iter::Peekable<std::str::SplitAsciiWhitespace<'a>>;
type ParseResult<T> = Result<T, &'static str>;

/// One entry of an access list.
#[derive(Clone, Debug)]
pub(crate) struct AclEntry {
    permits: bool,
    protocol: String,
    from: AclEndpoint,
    to: AclEndpoint,
    options: String,
}

#[derive(Clone, Debug, Default)]
struct AclEndpoint {
    /// `None` for any address.
    net: Option<IpNet>,
    /// The ports in filter rule syntax. Empty for any port.
    ports: String,
}

/// Whether the value of an `inacl` or `outacl` pair is an entry, and not the name of a list.
pub(crate) fn is_entry(text: &str) -> bool {
    let mut words = text.split_ascii_whitespace();
    let first = words.next().unwrap_or_default();
    words.next().is_some() && ["permit", "deny", "remark"].iter().any(|word| first.eq_ignore_ascii_case(word))
}

/// Whether the text is the number of a standard or extended IP access list.
pub(super) fn is_list_number(text: &str) -> bool {
    matches!(text.parse(), Ok(1..=199_u16 | 1300..=2699))
}

impl AclEntry {
    /// Returns the implicit deny at the end of every Cisco access list.
    pub(crate) fn deny_all() -> Self {
        Self {
            permits: false,
            protocol: "ip".to_owned(),
            from: AclEndpoint::default(),
            to: AclEndpoint::default(),
            options: String::new(),
        }
    }

    /// Reads an entry; `None` for a remark.
    pub(super) fn parse(text: &str, family: Family) -> ParseResult<Option<Self>> {
        let text = text.to_ascii_lowercase();
        let mut words = text.split_ascii_whitespace().peekable();
        let mut entry = Self::deny_all();
        entry.permits = match words.next() {
            Some("permit") => true,
            Some("deny") => false,
            Some("remark") => return Ok(None),
            _ => return Err(SYNTAX_ERROR),
        };
        let is_standard =
            words.peek().is_some_and(|word| ["any", "host"].contains(word) || word.contains('.'));
        if is_standard {
            entry.from.net = network(&mut words, true)?;
        } else {
            entry.protocol = protocol(words.next().ok_or(SYNTAX_ERROR)?, family);
            (entry.from, entry.to) = (parse_endpoint(&mut words)?, parse_endpoint(&mut words)?);
        }
        entry.options = options(words, &entry.protocol)?;
        let rule = entry.rule(Direction::Up, Some(family));
        let nets = [entry.from.net, entry.to.net];
        let is_of_family = |net: IpNet| net.addr().is_ipv4() == (family == Family::V4);
        match rule.parse::<Rule>().is_ok() && nets.into_iter().flatten().all(is_of_family) {
            true => Ok(Some(entry)),
            false => Err(SYNTAX_ERROR),
        }
    }

    /// Formats the entry as a filter rule. `any` matches only the family `only` if that is set, and both
    /// families otherwise.
    pub(super) fn rule(&self, direction: Direction, only: Option<Family>) -> String {
        let end = |end: &AclEndpoint| match (end.net, only) {
            (Some(net), _) => format!("{net}{}", end.ports),
            (None, Some(Family::V4)) => format!("0.0.0.0/0{}", end.ports),
            (None, Some(Family::V6)) => format!("::/0{}", end.ports),
            (None, None) => format!("any{}", end.ports),
        };
        let action = if self.permits { "permit" } else { "deny" };
        let direction = if direction == Direction::Up { "in" } else { "out" };
        let (protocol, from, to) = (&self.protocol, end(&self.from), end(&self.to));
        format!("{action} {direction} {protocol} from {from} to {to}{}", self.options)
    }
}

fn named<T: Copy>(names: &[(&str, T)], word: &str) -> Option<T> {
    names.iter().find(|(name, _)| *name == word).map(|(_, value)| *value)
}

fn protocol(word: &str, family: Family) -> String {
    match (word, family) {
        ("ipv6", Family::V6) => "ip",
        ("icmp" | "icmpv6", Family::V6) => "ipv6-icmp",
        _ => named(PROTOCOLS, word).unwrap_or(word),
    }
    .to_owned()
}

fn parse_endpoint(words: &mut Words<'_>) -> ParseResult<AclEndpoint> {
    Ok(AclEndpoint { net: network(words, false)?, ports: ports(words)? })
}

/// Parses `any`, `host ADDRESS`, `ADDRESS/LENGTH` or `ADDRESS WILDCARD`. A standard list may omit the
/// wildcard.
fn network(words: &mut Words<'_>, is_standard: bool) -> ParseResult<Option<IpNet>> {
    let net: IpNet = match words.next().ok_or(SYNTAX_ERROR)? {
        "any" => return Ok(None),
        "host" => words.next().and_then(|word| word.parse::<IpAddr>().ok()).ok_or(SYNTAX_ERROR)?.into(),
        word if word.contains('/') => word.parse().map_err(|_| SYNTAX_ERROR)?,
        word => {
            let address: Ipv4Addr = word.parse().map_err(|_| SYNTAX_ERROR)?;
            let wildcard = match words.next_if(|word| word.contains('.')) {
                Some(word) => word.parse().map_err(|_| SYNTAX_ERROR)?,
                None if is_standard => Ipv4Addr::UNSPECIFIED,
                None => return Err(SYNTAX_ERROR),
            };
            Ipv4Net::with_netmask(address, !wildcard).map_err(|_| WILDCARD_ERROR)?.into()
        }
    };
    Ok(Some(net.trunc()))
}

/// Parses an optional `eq PORT...`, `neq PORT`, `lt PORT`, `gt PORT` or `range PORT PORT`.
fn ports(words: &mut Words<'_>) -> ParseResult<String> {
    let Some(operator) = words.next_if(|word| ["eq", "neq", "lt", "gt", "range"].contains(word)) else {
        return Ok(String::new());
    };
    let port = |word: &str| word.parse().ok().or_else(|| named(PORTS, word));
    let listed: Vec<u16> =
        std::iter::from_fn(|| words.next_if(|word| port(word).is_some()).and_then(port)).collect();
    let below = |port: u16| port.checked_sub(1).map(|last| format!("0-{last}"));
    let above = |port: u16| port.checked_add(1).map(|first| format!("{first}-65535"));
    let ranges: Vec<String> = match (operator, &listed[..]) {
        ("eq", all) => all.iter().map(u16::to_string).collect(),
        ("neq", &[port]) => below(port).into_iter().chain(above(port)).collect(),
        ("lt", &[port]) => below(port).into_iter().collect(),
        ("gt", &[port]) => above(port).into_iter().collect(),
        ("range", &[first, last]) => vec![format!("{first}-{last}")],
        _ => Vec::new(),
    };
    match ranges.is_empty() {
        true => Err(OPTION_ERROR),
        false => Ok(format!(" {}", ranges.join(","))),
    }
}

fn options(mut words: Words<'_>, protocol: &str) -> ParseResult<String> {
    let names = match protocol {
        "icmp" => Some(ICMP_TYPES),
        "ipv6-icmp" => Some(ICMPV6_TYPES),
        _ => None,
    };
    let icmp_type = |word: &str| named(names?, word).or_else(|| word.parse().ok());
    let first = words.next_if(|word| icmp_type(word).is_some()).and_then(icmp_type);
    let mut options = first.map(|kind| format!(" icmptypes {kind}")).unwrap_or_default();
    for word in words {
        options += match word {
            "established" => " established",
            "fragments" => " frag",
            // Logging does not affect matching, so it is ignored. The filter's counters show denied packets.
            "log" | "log-input" => "",
            _ => return Err(OPTION_ERROR),
        };
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn rule(text: &str, family: Family) -> ParseResult<String> {
        AclEntry::parse(text, family).map(|entry| entry.expect("not a remark").rule(Direction::Up, None))
    }

    #[test]
    fn common_acl_entries_are_translated() {
        for (entry, expected) in [
            ("permit ip any host 192.0.2.80", "permit in ip from any to 192.0.2.80/32"),
            ("DENY  ip any any log", "deny in ip from any to any"),
            ("permit ip 10.1.2.3 0.0.0.255 10.0.0.0/8", "permit in ip from 10.1.2.0/24 to 10.0.0.0/8"),
            ("permit ip 0.0.0.0 255.255.255.255 any", "permit in ip from 0.0.0.0/0 to any"),
            ("deny tcp any any eq smtp 587", "deny in tcp from any to any 25,587"),
            ("permit udp any eq 53 any gt 1023", "permit in udp from any 53 to any 1024-65535"),
            ("deny tcp any lt 1024 any neq 80", "deny in tcp from any 0-1023 to any 0-79,81-65535"),
            ("deny udp any any range netbios-ns 139", "deny in udp from any to any 137-139"),
            ("permit tcp any any established", "permit in tcp from any to any established"),
            ("permit icmp any any echo", "permit in icmp from any to any icmptypes 8"),
            ("deny ip any any fragments", "deny in ip from any to any frag"),
            ("permit ahp any any", "permit in ah from any to any"),
            ("permit 47 any any", "permit in 47 from any to any"),
            ("permit 192.0.2.0 0.0.0.255", "permit in ip from 192.0.2.0/24 to any"),
            ("deny 192.0.2.1", "deny in ip from 192.0.2.1/32 to any"),
            ("permit any", "permit in ip from any to any"),
        ] {
            assert_eq!(rule(entry, Family::V4).as_deref(), Ok(expected));
        }
        for (entry, expected) in [
            ("permit ipv6 any 2001:db8::/32", "permit in ip from any to 2001:db8::/32"),
            (
                "permit icmp any host 2001:db8::1 echo-request",
                "permit in ipv6-icmp from any to 2001:db8::1/128 icmptypes 128",
            ),
        ] {
            assert_eq!(rule(entry, Family::V6).as_deref(), Ok(expected));
        }
        assert_matches!(AclEntry::parse("remark late payers", Family::V4), Ok(None));
    }

    #[test]
    fn untranslatable_acl_entries_are_errors() {
        for (entry, expected) in [
            ("permit ip any 10.0.0.0 0.255.0.255", WILDCARD_ERROR),
            ("permit ip any 10.0.0.0 255.0.0.0", WILDCARD_ERROR),
            ("permit ip any any dscp ef", OPTION_ERROR),
            ("permit ip any any time-range night", OPTION_ERROR),
            ("permit icmp any any 3 4", OPTION_ERROR),
            ("permit icmp any any packet-too-big", OPTION_ERROR),
            ("deny tcp any any eq nosuchport", OPTION_ERROR),
            ("deny tcp any any lt 0", OPTION_ERROR),
            ("deny tcp any any range 9 1", SYNTAX_ERROR),
            ("deny ip any any eq 25", SYNTAX_ERROR),
            ("permit ip any", SYNTAX_ERROR),
            ("permit ip any 192.0.2.1", SYNTAX_ERROR),
            ("permit ip any host 2001:db8::1", SYNTAX_ERROR),
            ("permit ip object-group a any", SYNTAX_ERROR),
        ] {
            assert_eq!(rule(entry, Family::V4), Err(expected), "{entry}");
        }
    }
}
