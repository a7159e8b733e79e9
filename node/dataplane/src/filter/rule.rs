//! A filter rule, and how packets are matched against it.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;

use super::packet_fields::{PacketFields, TransportFields};

/// TCP flags (RFC 9293 §3.1).
pub const SYN: u8 = 0x02;
/// See [`SYN`].
pub const RST: u8 = 0x04;
/// See [`SYN`].
pub const ACK: u8 = 0x10;

/// The action for a matching packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Forward the packet.
    Permit,
    /// Drop the packet.
    Deny,
}

/// The direction of a packet as seen from the network (RFC 6733 §4.3.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the subscriber.
    In,
    /// To the subscriber.
    Out,
}

/// The source or destination part of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// The prefix to match. `None` matches any address.
    pub net: Option<IpNet>,
    /// Inverts the match on `net`.
    pub except: bool,
    /// The port ranges to match. An empty list matches any port.
    pub ports: Box<[RangeInclusive<u16>]>,
}

/// One filter rule. See [`super::parser`] for the syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The action for matching packets.
    pub action: Action,
    /// The direction to match. `None` matches both, with `from` and `to` swapped for downstream packets.
    pub direction: Option<Direction>,
    /// The IP protocol number. `None` matches any protocol.
    pub protocol: Option<u8>,
    /// The source to match.
    pub from: End,
    /// The destination to match.
    pub to: End,
    /// Additional conditions.
    pub options: Options,
}

/// Additional match conditions of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Matches TCP segments with ACK or RST set.
    pub established: bool,
    /// Matches the first segment of a TCP connection: SYN without ACK.
    pub setup: bool,
    /// A fragment other than the first.
    pub fragment: bool,
    /// The ICMP or ICMPv6 types to match. An empty list matches any type.
    pub icmp_types: Box<[RangeInclusive<u8>]>,
}

impl Rule {
    /// Returns whether the rule matches a packet.
    ///
    /// A non-initial fragment has no ports, flags or ICMP type. A permit rule with such conditions matches it
    /// by the remaining fields, so that all fragments of a permitted packet pass. A deny rule with such
    /// conditions does not match it, which is harmless because the fragment is useless without the first one.
    pub fn fits(&self, direction: Direction, flow: &PacketFields) -> bool {
        let mirrored = self.direction.is_none() && direction == Direction::Out;
        let (from, to) = if mirrored { (&self.to, &self.from) } else { (&self.from, &self.to) };
        self.direction.is_none_or(|own| own == direction)
            && self.protocol.is_none_or(|protocol| protocol == flow.protocol)
            && from.matches_address(flow.source)
            && to.matches_address(flow.destination)
            && self.matches_transport(from, to, flow)
    }

    fn matches_transport(&self, from: &End, to: &End, flow: &PacketFields) -> bool {
        let options = &self.options;
        if flow.transport == TransportFields::Elsewhere {
            let needs_l4 = !(from.ports.is_empty()
                && to.ports.is_empty()
                && options.icmp_types.is_empty()
                && !options.established
                && !options.setup);
            return !needs_l4 || self.action == Action::Permit;
        }
        let flags = match flow.transport {
            TransportFields::Tcp { flags, .. } => Some(flags),
            _ => None,
        };
        let kind = match flow.transport {
            TransportFields::Icmp(kind) => Some(kind),
            _ => None,
        };
        let ports = flow.ports();
        !options.fragment
            && from.matches_port(ports.map(|ports| ports.0))
            && to.matches_port(ports.map(|ports| ports.1))
            && (!options.established || flags.is_some_and(|flags| flags & (ACK | RST) != 0))
            && (!options.setup || flags.is_some_and(|flags| flags & (SYN | ACK) == SYN))
            && matches_ranges(&options.icmp_types, kind)
    }
}

impl End {
    fn matches_address(&self, address: IpAddr) -> bool {
        self.net.is_none_or(|net| {
            net.addr().is_ipv4() == address.is_ipv4() && net.contains(&address) != self.except
        })
    }

    fn matches_port(&self, port: Option<u16>) -> bool {
        matches_ranges(&self.ports, port)
    }
}

fn matches_ranges<T: PartialOrd>(ranges: &[RangeInclusive<T>], value: Option<T>) -> bool {
    ranges.is_empty() || value.is_some_and(|value| ranges.iter().any(|range| range.contains(&value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ip::{ICMP, TCP, UDP};

    fn flow(source: &str, destination: &str, protocol: u8, transport: TransportFields) -> PacketFields {
        PacketFields {
            source: source.parse().expect("valid address"),
            destination: destination.parse().expect("valid address"),
            protocol,
            transport,
        }
    }

    fn tcp(source: u16, destination: u16, flags: u8) -> TransportFields {
        TransportFields::Tcp { source, destination, flags }
    }

    fn rule_matches(rule: &str, direction: Direction, flow: &PacketFields) -> bool {
        rule.parse::<Rule>().expect(rule).fits(direction, flow)
    }

    const SUBSCRIBER: &str = "100.64.0.9";

    #[test]
    fn every_condition_of_a_rule_must_match() {
        let connect = flow(SUBSCRIBER, "192.0.2.1", TCP, tcp(4000, 443, SYN));
        for (rule, expected) in [
            ("deny in ip from any to any", true),
            ("deny in tcp from assigned to 192.0.2.0/24 443", true),
            ("deny in tcp from assigned 1-4000 to 192.0.2.1 80,443 setup", true),
            ("deny in tcp from !192.0.2.0/24 to any", true),
            ("deny out tcp from any to any", false),
            ("deny in udp from any to any", false),
            ("deny in tcp from any to !192.0.2.0/24", false),
            ("deny in tcp from 192.0.2.0/24 to any", false),
            ("deny in tcp from any to 2001:db8::/32", false),
            ("deny in tcp from any to !2001:db8::/32", false),
            ("deny in tcp from any to any 80,444-500", false),
            ("deny in tcp from any 443 to any", false),
            ("deny in tcp from any to any established", false),
            ("deny in ip from any to any frag", false),
        ] {
            assert_eq!(rule_matches(rule, Direction::In, &connect), expected, "{rule}");
        }
        let answer = flow("192.0.2.1", SUBSCRIBER, TCP, tcp(443, 4000, SYN | ACK));
        assert!(rule_matches("deny out tcp from any to any established", Direction::Out, &answer));
        assert!(!rule_matches("deny out tcp from any to any setup", Direction::Out, &answer));
        let echo = flow(SUBSCRIBER, "192.0.2.1", ICMP, TransportFields::Icmp(8));
        assert!(rule_matches("deny in icmp from any to any icmptypes 0,8", Direction::In, &echo));
        assert!(!rule_matches("deny in icmp from any to any icmptypes 3-5", Direction::In, &echo));
    }

    #[test]
    fn bidirectional_rule_swaps_source_and_destination_downstream() {
        let rule = "permit both udp from any to 192.0.2.53 53";
        let udp = |source, destination| TransportFields::Udp { source, destination };
        let query = flow(SUBSCRIBER, "192.0.2.53", UDP, udp(4000, 53));
        let answers = flow("192.0.2.53", SUBSCRIBER, UDP, udp(53, 4000));
        assert!(rule_matches(rule, Direction::In, &query) && rule_matches(rule, Direction::Out, &answers));
        assert!(!rule_matches(rule, Direction::Out, &query) && !rule_matches(rule, Direction::In, &answers));
        let other = flow("192.0.2.53", SUBSCRIBER, UDP, udp(54, 53));
        assert!(!rule_matches(rule, Direction::Out, &other), "a port of the server's");
    }

    #[test]
    fn non_initial_fragments_match_permit_but_not_deny_port_rules() {
        let later = flow(SUBSCRIBER, "192.0.2.1", UDP, TransportFields::Elsewhere);
        let fits = |rule| rule_matches(rule, Direction::In, &later);
        assert!(fits("permit in udp from any to 192.0.2.1 53"));
        assert!(!fits("permit in udp from any to 192.0.2.2 53"));
        assert!(!fits("deny in udp from any to any 53"));
        assert!(fits("deny in udp from any to any"));
        assert!(fits("deny in udp from any to any frag"));
    }
}
