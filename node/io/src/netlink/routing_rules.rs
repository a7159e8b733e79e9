//! Checks whether the policy routing rules (ip-rule(8)) depend on the input interface, the user ID or the packet mark,
//! and writes the rules that isolate VRFs.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use netlink_packet_core::Parseable;
use netlink_packet_route::RouteNetlinkMessage::{DelRule, GetRule, NewRule};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleFlags, RuleHeader, RuleMessage};
use netlink_packet_route::{AddressFamily, IpProtocol};

use super::message::{decode, parse_c_string};
use super::{Netlink, ROUTE_PROTOCOL};

/// Size of `struct fib_rule_hdr` in bytes.
const RULE_HEADER: usize = 12;
/// FRA_IIFNAME.
const INPUT_INTERFACE: u16 = 3;

/// The priority of Holdfast's rules. They follow the rule that Linux adds with the first VRF device.
pub(crate) const ISOLATION_PRIORITY: u32 = 1001;

/// A rule for IPv4 or IPv6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoutingRule {
    pub is_ipv6: bool,
    pub priority: u32,
    /// The input interface that the rule names.
    pub input: Option<String>,
    /// The rule matches only packets with a mark.
    pub needs_mark: bool,
    /// The rule looks up the table of the packet's VRF (`l3mdev`).
    pub is_vrf: bool,
    /// The rule looks up the host's own addresses.
    pub is_local: bool,
    pub is_ours: bool,
    pub is_blackhole: bool,
    pub destination: Option<Ipv4Addr>,
}

/// One of Holdfast's rules, which drop packets from an interface of a VRF. An ICMP error would go to the host that has
/// the sender's address in the default VRF, so they send none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DropRule {
    pub dropped: Dropped,
    pub is_ipv6: bool,
    pub input: String,
}

/// The packets that a [`DropRule`] drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dropped {
    All,
    IcmpTo(Ipv4Addr),
    /// Those for which the VRF has no route.
    Unrouted,
}

impl Dropped {
    /// Each has its own, because the request that deletes a rule also matches rules with further selectors.
    fn priority(self) -> u32 {
        match self {
            Self::All => 0,
            Self::IcmpTo(_) => 1,
            Self::Unrouted => ISOLATION_PRIORITY,
        }
    }
}

impl DropRule {
    pub(crate) fn of(rule: &RoutingRule) -> Option<Self> {
        let mut kinds =
            [Dropped::All, Dropped::Unrouted].into_iter().chain(rule.destination.map(Dropped::IcmpTo));
        let dropped = kinds.find(|kind| rule.is_ours && kind.priority() == rule.priority)?;
        Some(Self { dropped, is_ipv6: rule.is_ipv6, input: rule.input.clone()? })
    }
}

impl Netlink {
    /// Returns the rules of each family in the order in which they apply.
    pub(crate) fn routing_rules(&mut self) -> io::Result<Vec<RoutingRule>> {
        Ok(self.rule_messages()?.into_iter().filter_map(routing_rule).collect())
    }

    /// Adds or removes a rule.
    pub(crate) fn set_drop_rule(&mut self, rule: &DropRule, is_wanted: bool) -> io::Result<()> {
        let mut message = RuleMessage::default();
        message.header.family = if rule.is_ipv6 { AddressFamily::Inet6 } else { AddressFamily::Inet };
        message.header.action = RuleAction::BlackHole;
        message.attributes = vec![
            RuleAttribute::Priority(rule.dropped.priority()),
            RuleAttribute::IifName(rule.input.clone()),
            RuleAttribute::Protocol(ROUTE_PROTOCOL.into()),
        ];
        if let Dropped::IcmpTo(address) = rule.dropped {
            message.header.dst_len = Ipv4Addr::BITS as u8;
            message.attributes.push(RuleAttribute::Destination(address.into()));
            message.attributes.push(RuleAttribute::IpProtocol(IpProtocol::Icmp));
        }
        match is_wanted {
            true => self.change(NewRule(message), libc::NLM_F_CREATE),
            false => self.change(DelRule(message), 0),
        }
    }

    /// Returns whether a packet's route may depend on its input interface.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn routes_by_interface(&mut self) -> io::Result<bool> {
        let rules = self.routing_rules()?;
        // On a host with `[[vrf]]`, the TUN interface and the NICs of the fast path are in the default VRF.
        let has_own_vrfs = rules.iter().any(|rule| rule.is_ours);
        Ok(rules.iter().any(|rule| (rule.input.is_some() && !rule.is_ours) || (rule.is_vrf && !has_own_vrfs)))
    }

    /// Returns whether the packets that `user` sends may be routed differently from root's.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn routes_by_user(&mut self, user: u32) -> io::Result<bool> {
        Ok(self.rule_messages()?.iter().flat_map(|rule| &rule.attributes).any(|it| {
            let RuleAttribute::UidRange(range) = it else { return false };
            let users = range.start..=range.end;
            users.contains(&user) != users.contains(&0)
        }))
    }

    /// Returns the lowest packet mark that a rule treats differently from no mark.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn lowest_routed_mark(&mut self) -> io::Result<Option<u32>> {
        Ok(self.rule_messages()?.iter().filter_map(lowest_mark).min())
    }

    fn rule_messages(&mut self) -> io::Result<Vec<RuleMessage>> {
        match self.list(GetRule(RuleMessage::default()), parse_rule) {
            // The kernel does not support policy routing.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(Vec::new()),
            result => result,
        }
    }
}

fn parse_rule(message: &[u8]) -> Option<RuleMessage> {
    let mut rule = RuleMessage::default();
    rule.header = RuleHeader::parse(message).ok()?;
    rule.attributes.extend(decode(&message[RULE_HEADER..], |it| match it.kind_bare() {
        INPUT_INTERFACE => Ok(RuleAttribute::IifName(parse_c_string(it.value()))),
        _ => RuleAttribute::parse(it),
    }));
    Some(rule)
}

fn routing_rule(RuleMessage { header, attributes, .. }: RuleMessage) -> Option<RoutingRule> {
    let mut rule = RoutingRule {
        is_ipv6: header.family == AddressFamily::Inet6,
        is_local: header.table == libc::RT_TABLE_LOCAL,
        is_blackhole: header.action == RuleAction::BlackHole,
        ..RoutingRule::default()
    };
    for it in attributes {
        match it {
            RuleAttribute::Priority(priority) => rule.priority = priority,
            RuleAttribute::IifName(name) => rule.input = Some(name),
            RuleAttribute::FwMark(1..) => rule.needs_mark = !header.flags.contains(RuleFlags::Invert),
            RuleAttribute::L3MDev => rule.is_vrf = true,
            RuleAttribute::Protocol(protocol) => rule.is_ours = u8::from(protocol) == ROUTE_PROTOCOL,
            RuleAttribute::Destination(IpAddr::V4(address)) => rule.destination = Some(address),
            _ => {}
        }
    }
    matches!(header.family, AddressFamily::Inet | AddressFamily::Inet6).then_some(rule)
}

/// Returns the lowest packet mark that `rule` treats differently from no mark.
fn lowest_mark(rule: &RuleMessage) -> Option<u32> {
    let (value, mask) = rule.attributes.iter().fold((0, 0), |(value, mask), it| match *it {
        RuleAttribute::FwMark(value) => (value, mask),
        RuleAttribute::FwMask(mask) => (value, mask),
        _ => (value, mask),
    });
    match value & mask {
        0 => 1u32.checked_shl(mask.trailing_zeros()),
        mark => Some(mark),
    }
}
