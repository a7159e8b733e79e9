//! Checks whether the policy routing rules (ip-rule(8)) depend on the input interface, the user ID or the packet mark,
//! and writes the rules that isolate VRFs.

use std::io;
use std::net::Ipv4Addr;

use super::ROUTE_PROTOCOL;
use super::links::parse_c_string;
use super::nftables::nul_terminated;
use super::route_lookup::{attribute, parse_u32};
use super::{Netlink, NetlinkRequest};

/// Size of `struct fib_rule_hdr` in bytes.
const RULE_HEADER: usize = 12;
/// Constants from fib_rules.h that libc lacks.
const DESTINATION: u16 = 1;
const INPUT_INTERFACE: u16 = 3;
const MARK: u16 = 10;
const MARK_MASK: u16 = 16;
const VRF: u16 = 19;
const UID_RANGE: u16 = 20;
const PRIORITY: u16 = 6;
const PROTOCOL: u16 = 21;
const IP_PROTOCOL: u16 = 22;
/// FR_ACT_BLACKHOLE.
const BLACKHOLE: u8 = 6;
/// FIB_RULE_INVERT.
const INVERTED: u32 = 2;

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
        let mut rules = Vec::new();
        self.for_each_rule(|rule| rules.extend(parse_rule(rule)))?;
        Ok(rules)
    }

    /// Adds or removes a rule.
    pub(crate) fn set_drop_rule(&mut self, rule: &DropRule, is_wanted: bool) -> io::Result<()> {
        let mut request = match is_wanted {
            true => NetlinkRequest::new(libc::RTM_NEWRULE, libc::NLM_F_CREATE),
            false => NetlinkRequest::new(libc::RTM_DELRULE, 0),
        };
        let family = if rule.is_ipv6 { libc::AF_INET6 } else { libc::AF_INET };
        let destination_bits = if matches!(rule.dropped, Dropped::IcmpTo(_)) { Ipv4Addr::BITS } else { 0 };
        request.push_bytes(&[family as u8, destination_bits as u8, 0, 0, 0, 0, 0, BLACKHOLE, 0, 0, 0, 0]);
        if let Dropped::IcmpTo(address) = rule.dropped {
            request.address(DESTINATION, address.into());
            request.attribute(IP_PROTOCOL, &[libc::IPPROTO_ICMP as u8]);
        }
        request.attribute(PRIORITY, &rule.dropped.priority().to_ne_bytes());
        request.attribute(INPUT_INTERFACE, &nul_terminated(&rule.input));
        request.attribute(PROTOCOL, &[ROUTE_PROTOCOL]);
        self.execute(request)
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
        let range = |rule: &[u8]| {
            let (first, last) = attribute(rule, UID_RANGE)?.split_at_checked(4)?;
            Some(parse_u32(first)?..=parse_u32(last)?)
        };
        self.any_rule(|rule| range(rule).is_some_and(|range| range.contains(&user) != range.contains(&0)))
    }

    /// Returns the lowest packet mark that a rule treats differently from no mark.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn lowest_routed_mark(&mut self) -> io::Result<Option<u32>> {
        let mut marks = Vec::new();
        self.any_rule(|rule| {
            let [value, mask] =
                [MARK, MARK_MASK].map(|kind| attribute(rule, kind).and_then(parse_u32).unwrap_or(0));
            marks.extend(match value & mask {
                0 => 1u32.checked_shl(mask.trailing_zeros()),
                mark => Some(mark),
            });
            false
        })?;
        Ok(marks.into_iter().min())
    }

    /// Whether the attributes of any rule satisfy `matches`.
    fn any_rule(&mut self, mut matches: impl FnMut(&[u8]) -> bool) -> io::Result<bool> {
        let mut found = false;
        self.for_each_rule(|rule| found |= matches(rule.get(RULE_HEADER..).unwrap_or_default()))?;
        Ok(found)
    }

    fn for_each_rule(&mut self, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut question = NetlinkRequest::new(libc::RTM_GETRULE, libc::NLM_F_DUMP);
        question.push_bytes(&[0; RULE_HEADER]);
        let result = self.request_dump(question, |_, rule| take(rule));
        match result {
            // The kernel does not support policy routing.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(()),
            result => result,
        }
    }
}

fn parse_rule(message: &[u8]) -> Option<RoutingRule> {
    let (head, attributes) = message.split_at_checked(RULE_HEADER)?;
    let number = |kind| attribute(attributes, kind).and_then(parse_u32).unwrap_or(0);
    let is_inverted = parse_u32(&head[8..])? & INVERTED != 0;
    [libc::AF_INET, libc::AF_INET6].contains(&head[0].into()).then(|| RoutingRule {
        is_ipv6: i32::from(head[0]) == libc::AF_INET6,
        priority: number(PRIORITY),
        input: attribute(attributes, INPUT_INTERFACE).map(parse_c_string),
        needs_mark: number(MARK) != 0 && !is_inverted,
        is_vrf: attribute(attributes, VRF).is_some(),
        is_local: head[4] == libc::RT_TABLE_LOCAL,
        is_ours: attribute(attributes, PROTOCOL) == Some(&[ROUTE_PROTOCOL]),
        is_blackhole: head[7] == BLACKHOLE,
        destination: attribute(attributes, DESTINATION)
            .and_then(|bytes| Some(<[u8; 4]>::try_from(bytes).ok()?.into())),
    })
}
