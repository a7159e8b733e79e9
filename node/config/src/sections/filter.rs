//! `[[filter]]`: packet filters for subscriber traffic.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_dataplane::filter::packet_fields::TransportFields;
use holdfast_dataplane::filter::portal::{LOCATION_MAX, Redirect};
use holdfast_dataplane::filter::{Action, DenyReply, Direction, Filter, PacketFields, Rule};
use holdfast_dataplane::ip::TCP;

use crate::digest_format;
use crate::digest_text::digest_texts;
use crate::keys::{choices, list, name, section, value};
use crate::load::read::{RawValue, Reader, Scalar, Section};
use crate::model::Config;

/// The maximum number of rules in a filter. Each packet may be compared with all of them.
const RULES_MAX: usize = 256;
/// The maximum number of filters in a policy.
pub(crate) const FILTERS_MAX: usize = 16;

section! {
    /// `[[filter]]`: a named list of rules for subscriber traffic.
    pub struct FilterConfig {
        /// Name of the filter. It must be unique among filters and policies.
        name: String = name::<253>().example("garden").required().public(),
        /// The filter rules in the order in which they are evaluated, at most 256. `[]` permits all traffic.
        rules: Vec<Rule> = list().example("deny in tcp from any to any 25").required_elsewhere().personal_addresses(),
        /// The response to a denied packet from the subscriber. `icmp`: ICMP "administratively prohibited".
        /// `none`: no response. This key cannot be combined with `portal`.
        answer: FilterAnswer = value().default(FilterAnswer::default().name()),
        /// The URL to which denied HTTP requests (port 80) are redirected. HTTPS requests are not redirected.
        portal: Option<Portal> = value().example("http://192.0.2.80/").optional("none").withheld(),
    }
}

choices! {
    /// The values of `[[filter]] answer`.
    #[derive(Default)]
    pub enum FilterAnswer {
        #[default]
        Icmp = "icmp",
        None = "none",
    }
}

/// The URL of a captive portal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Portal(String);

digest_texts! {
    Portal => |it| digest_format!("Portal({})", it.0);
}

impl Portal {
    /// Returns the portal's address and port, if the URL's host is an IP address.
    fn server(&self) -> Option<(IpAddr, u16)> {
        let (scheme, rest) = self.0.split_once("://")?;
        let authority = rest.split(['/', '?', '#']).next()?;
        let standard = if scheme == "https" { 443 } else { 80 };
        if let Ok(address) = authority.parse::<Ipv4Addr>() {
            return Some((address.into(), standard));
        }
        let bare = authority.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        if let Some(address) = bare.and_then(|address| address.parse::<Ipv6Addr>().ok()) {
            return Some((address.into(), standard));
        }
        let address: std::net::SocketAddr = authority.parse().ok()?;
        Some((address.ip(), address.port()))
    }
}

impl FilterConfig {
    /// Returns the packet threads' response to a denied packet.
    pub fn answer(&self) -> DenyReply {
        match (&self.portal, self.answer) {
            (Some(portal), _) => DenyReply::Portal(Redirect::new(&portal.0)),
            (None, FilterAnswer::Icmp) => DenyReply::Prohibited,
            (None, FilterAnswer::None) => DenyReply::Silence,
        }
    }

    /// Returns the rules that let redirected subscribers reach the portal even if `[protect]` blocks its
    /// address: the filter's permits for a specific address and port, and one for the portal itself.
    pub fn portal_access_rules(&self) -> Vec<Rule> {
        let Some(portal) = &self.portal else {
            return Vec::new();
        };
        let matches = |rule: &&Rule| {
            let Rule { action, direction, to, .. } = rule;
            let is_one = to.net.is_some() && !to.except && !to.ports.is_empty();
            *action == Action::Permit && *direction != Some(Direction::Out) && is_one
        };
        let server = portal.server().map(|(address, port)| {
            let rule = format!("permit in tcp from any to {address} {port}");
            rule.parse().expect("valid rule")
        });
        self.rules.iter().filter(matches).cloned().chain(server).collect()
    }

    /// Whether the rules permit a TCP connection from a subscriber to this address and port.
    fn permits_connection(&self, (server, port): (IpAddr, u16)) -> bool {
        let any = match server {
            IpAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
            IpAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
        };
        let filter = Filter::new(&self.name, self.rules.clone(), DenyReply::Silence, Default::default());
        let segment = |source, destination, flags| TransportFields::Tcp { source, destination, flags };
        let flow =
            |source, destination, transport| PacketFields { source, destination, protocol: TCP, transport };
        // Test a SYN from an ephemeral port, and the SYN-ACK.
        let outbound = flow(any, server, segment(50_000, port, 0x02));
        let back = flow(server, any, segment(port, 50_000, 0x12));
        filter.passes(Direction::In, &outbound) && filter.passes(Direction::Out, &back)
    }
}

impl Scalar for Rule {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        raw.text()?.parse()
    }
}

impl Scalar for Portal {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        let after = ["http://", "https://"].iter().find_map(|scheme| text.strip_prefix(scheme));
        let is_plain =
            |text: &str| text.bytes().all(|octet| octet.is_ascii_graphic() && !b"\"<>\\".contains(&octet));
        match after {
            Some(rest) if !rest.is_empty() && !rest.starts_with(['/', '?', '#']) && is_plain(rest) => {
                if text.len() > LOCATION_MAX {
                    return Err(format!("is longer than {LOCATION_MAX} bytes"));
                }
                Ok(Self(text.to_owned()))
            }
            _ => Err(format!(
                "must be a URL such as \"http://portal.example.net/\", with special characters encoded as \
                 %XX, not \"{}\"",
                text.escape_default()
            )),
        }
    }
}

pub(crate) fn filter_rules(filter: &mut FilterConfig, s: &Section<'_>) {
    if !s.has("rules") {
        s.add_error("rules", "is missing; use [] to permit all traffic");
    }
    let count = filter.rules.len();
    if count > RULES_MAX {
        s.add_error("rules", format!("has {count} rules; the limit is {RULES_MAX}"));
    }
    if s.has("answer") && filter.portal.is_some() {
        s.add_error(
            "answer",
            "has no effect with a portal: denied HTTP requests are redirected, and other denied packets get \
             an ICMP error",
        );
    }
}

/// Reports ambiguous or unknown filter names, and portals that their own filter blocks.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let policies: HashSet<&String> = config.policies.iter().map(|policy| &policy.name).collect();
    let filters: HashSet<&String> = config.filters.iter().map(|filter| &filter.name).collect();
    for (index, filter) in config.filters.iter().enumerate() {
        if policies.contains(&filter.name) {
            reader.mistake(
                &format!("filter[{index}].name"),
                format!(
                    "a [[policy]] is also named \"{}\", so a Filter-Id would be ambiguous; rename one of \
                     them",
                    filter.name
                ),
            );
        }
        let server = filter.portal.as_ref().and_then(Portal::server);
        if let Some(server) = server.filter(|server| !filter.permits_connection(*server)) {
            reader.mistake(
                &format!("filter[{index}].portal"),
                format!(
                    "port {} of {} is denied by the rules, so subscribers cannot reach the portal; permit \
                     it in both directions",
                    server.1, server.0
                ),
            );
        }
    }
    for (index, policy) in config.policies.iter().enumerate() {
        for (position, name) in policy.filters.iter().enumerate() {
            if !filters.contains(name) {
                reader.mistake(
                    &format!("policy[{index}].filters[{position}]"),
                    format!("there is no [[filter]] named \"{name}\""),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::test_config::parse;

    #[test]
    fn walled_garden_filter_is_parsed() {
        let config = parse(
            "[[filter]]\nname = \"garden\"\nportal = \"http://192.0.2.80:8080/pay?line=1\"\n\
             rules = [\"permit both tcp from any to 192.0.2.80 8080\", \"deny in ip from any to any\"]\n\
             [[filter]]\nname = \"none\"\nrules = []\nanswer = \"none\"\n\
             [[policy]]\nname = \"unpaid\"\nfilters = [\"garden\", \"none\"]\n",
        )
        .expect("valid config");
        let [garden, none] = &config.filters[..] else { panic!("expected two filters") };
        assert_eq!((garden.rules.len(), config.policies[0].filters.len()), (2, 2));
        assert_matches!(garden.answer(), DenyReply::Portal(_));
        assert_eq!((none.answer(), none.rules.len()), (DenyReply::Silence, 0));
    }

    #[test]
    fn invalid_filters_are_reported_with_hints() {
        for (keys, expected) in [
            ("", "filter[0].rules: is missing"),
            (
                "rules = [\"deny up ip from any to any\"]\n",
                "filter[0].rules[0]: has \"up\" where \"in\", \"out\", \"both\" is expected",
            ),
            ("rules = []\nanswer = \"tcp\"\n", "filter[0].answer: must be"),
            (
                "rules = []\nanswer = \"icmp\"\nportal = \"http://a/\"\n",
                "filter[0].answer: has no effect with a portal",
            ),
            ("rules = []\nportal = \"a.example\"\n", "filter[0].portal: must be a URL"),
            ("rules = []\nportal = \"http://a/\\r\\nx\"\n", "filter[0].portal: must be a URL"),
            ("rules = []\n[[policy]]\nname = \"f\"\n", "filter[0].name: a [[policy]] is also named \"f\""),
            ("rules = []\n[[filter]]\nname = \"f\"\nrules = []\n", "filter[1].name"),
            (
                "rules = []\n[[policy]]\nname = \"p\"\nfilters = [\"gone\"]\n",
                "policy[0].filters[0]: there is no [[filter]] named \"gone\"",
            ),
            (
                "portal = \"https://192.0.2.80/\"\nrules = [\"permit both tcp from any to 192.0.2.80 80\"]\n",
                "filter[0].portal: port 443 of 192.0.2.80 is denied by the rules",
            ),
            (
                "portal = \"http://[2001:db8::1]/\"\nrules = [\"permit in tcp from any to 2001:db8::1 80\"]\n",
                "filter[0].portal: port 80 of 2001:db8::1 is denied",
            ),
        ] {
            let found = parse(&format!("[[filter]]\nname = \"f\"\n{keys}")).expect_err(keys).to_string();
            assert!(found.contains(expected), "{keys}\n{found}");
        }
    }
}
