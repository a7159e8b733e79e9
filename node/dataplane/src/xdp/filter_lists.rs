//! Compiles filters into first-match rule lists for the XDP program.
//!
//! A list either permits a packet for certain, or sends it to the slow path, which filters, answers and
//! counts it. Anything that a list cannot decide exactly goes to the slow path: ICMP types and all fragments.

use std::collections::HashMap;

use ipnet::IpNet;

use super::MapUpdate;
use super::flow_entry::FILTERS_MAX;
use crate::filter::rule::{ACK, End, RST, SYN};
use crate::filter::{Action, Direction, Filter, FilterSet, Rule};

/// Maximum number of rules in a list. Filters that need more use the slow path.
pub(super) const RULES_MAX: usize = 32;
/// Number of lists. List 0 is reserved and sends all packets to the slow path.
pub(crate) const LISTS_MAX: u32 = 2048;

/// Port value for packets without ports.
const NO_PORT: u32 = 65_536;

const PERMIT: u8 = 254;
const TO_SLOW_PATH: u8 = 255;

/// One filter rule as the XDP program reads it. Mirrors `struct rule` of `node/bpf/fast.h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct XdpRule {
    near: [[u8; 16]; 2],
    far: [[u8; 16]; 2],
    near_ports: [u32; 2],
    far_ports: [u32; 2],
    protocol: u8,
    protocol_mask: u8,
    flags: u8,
    flags_mask: u8,
    any_flag: u8,
    not_near: u8,
    not_far: u8,
    then: u8,
}

/// A rule that matches every packet.
const ANY: XdpRule = XdpRule {
    near: [[0; 16]; 2],
    far: [[0; 16]; 2],
    near_ports: [0, NO_PORT],
    far_ports: [0, NO_PORT],
    protocol: 0,
    protocol_mask: 0,
    flags: 0,
    flags_mask: 0,
    any_flag: 0,
    not_near: 0,
    not_far: 0,
    then: TO_SLOW_PATH,
};

/// A compiled rule list. Mirrors `struct rule_list` of the XDP program.
pub type RuleList = [XdpRule; RULES_MAX];

/// Allocates rule lists and tracks which filter sets use them.
#[derive(Debug, Default)]
pub(super) struct RuleListAllocator {
    /// The list index for each combination of filter set, direction and address family.
    known: HashMap<u32, u32>,
    unused: Vec<u32>,
    /// The highest list index allocated so far.
    drawn: u32,
}

impl RuleListAllocator {
    /// Compiles `set` and replaces the lists of filter set `number`.
    pub(super) fn replace(&mut self, number: u16, set: &FilterSet, changes: &mut Vec<MapUpdate>) {
        if number >= FILTERS_MAX {
            return;
        }
        for (key, list) in compile_all(number, set) {
            let drawn = list.and_then(|list| Some((self.allocate()?, list)));
            let slot = drawn.as_ref().map_or(0, |(slot, _)| *slot);
            changes.extend(drawn.map(|(slot, list)| MapUpdate::List(slot, list)));
            changes.push(MapUpdate::Filters(key, slot));
            let before = self.known.insert(key, slot);
            changes.extend(before.filter(|before| *before != 0).map(MapUpdate::RetireList));
        }
    }

    fn allocate(&mut self) -> Option<u32> {
        self.unused.pop().or_else(|| {
            let has_space = self.drawn + 1 < LISTS_MAX;
            self.drawn += u32::from(has_space);
            has_space.then_some(self.drawn)
        })
    }

    /// Makes a retired list available for reuse.
    pub(super) fn free(&mut self, slot: u32) {
        self.unused.push(slot);
    }
}

/// Compiles the four lists of filter set `number`, each with its key in [`MapUpdate::Filters`].
pub(super) fn compile_all(
    number: u16,
    set: &FilterSet,
) -> impl Iterator<Item = (u32, Option<Box<RuleList>>)> {
    let kinds =
        [(Direction::Out, false), (Direction::Out, true), (Direction::In, false), (Direction::In, true)];
    (u32::from(number) * 4..).zip(kinds.map(|(direction, v6)| compile(set, direction, v6)))
}

/// Compiles a filter set for one direction and address family. Returns `None` if all packets must use the
/// slow path.
fn compile(set: &FilterSet, direction: Direction, v6: bool) -> Option<Box<RuleList>> {
    let FilterSet::Filters(filters) = set else {
        return None;
    };
    let mut entries = Vec::new();
    for filter in filters {
        append(&mut entries, filter, direction, v6)?;
    }
    // A packet that reaches this rule has passed all filters.
    entries.push(XdpRule { then: PERMIT, ..ANY });
    let mut list = Box::new([ANY; RULES_MAX]);
    list.get_mut(..entries.len())?.copy_from_slice(&entries);
    Some(list)
}

/// Appends the rules of one filter. A permitted packet continues with the rules of the next filter.
fn append(entries: &mut Vec<XdpRule>, filter: &Filter, direction: Direction, v6: bool) -> Option<()> {
    let Some(last) = filter.rules().last() else {
        return Some(());
    };
    let start = entries.len();
    for rule in filter.rules() {
        entries.extend(translate(rule, direction, v6)?);
    }
    if last.action == Action::Permit {
        entries.push(ANY);
    }
    let next = u8::try_from(entries.len()).ok().filter(|next| *next < PERMIT)?;
    for entry in &mut entries[start..] {
        if entry.then == PERMIT {
            entry.then = next;
        }
    }
    Some(())
}

/// Translates a rule into one entry per combination of port ranges. The result is empty if the rule cannot
/// match any packet that this list handles.
fn translate(rule: &Rule, direction: Direction, v6: bool) -> Option<Vec<XdpRule>> {
    const ICMP: [u8; 2] = [1, 58];
    let is_about = rule.direction.is_none_or(|own| own == direction);
    if !is_about || rule.options.fragment {
        return Some(Vec::new());
    }
    let is_from_subscriber = direction == Direction::In || rule.direction.is_none();
    let (near, far) = if is_from_subscriber { (&rule.from, &rule.to) } else { (&rule.to, &rule.from) };
    let (Some((near_net, not_near)), Some((far_net, not_far))) = (address(near, v6), address(far, v6)) else {
        return Some(Vec::new());
    };
    let checks_type = !rule.options.icmp_types.is_empty();
    if checks_type && !rule.protocol.is_some_and(|protocol| ICMP.contains(&protocol)) {
        return None;
    }
    let passes = rule.action == Action::Permit && !checks_type;
    let options = &rule.options;
    let entry = XdpRule {
        near: near_net,
        far: far_net,
        protocol: rule.protocol.unwrap_or(0),
        protocol_mask: rule.protocol.map_or(0, |_| u8::MAX),
        flags: if options.setup { SYN } else { 0 },
        flags_mask: if options.setup { SYN | ACK } else { 0 },
        any_flag: if options.established { ACK | RST } else { 0 },
        not_near: not_near.into(),
        not_far: not_far.into(),
        then: if passes { PERMIT } else { TO_SLOW_PATH },
        ..ANY
    };
    let has_ports = !(near.ports.is_empty() && far.ports.is_empty());
    let (near, far) = (ports(near, has_ports), ports(far, has_ports));
    let pairs = near.iter().flat_map(|near| far.iter().map(move |far| (*near, *far)));
    let entries = pairs.map(|(near_ports, far_ports)| XdpRule { near_ports, far_ports, ..entry });
    Some(entries.take(RULES_MAX + 1).collect())
}

/// Returns the network with its mask, and whether the match is negated. Returns `None` if no address of this
/// family can match.
fn address(end: &End, v6: bool) -> Option<([[u8; 16]; 2], bool)> {
    let mut both = [[0; 16]; 2];
    match end.net {
        None => {}
        Some(IpNet::V4(net)) if !v6 => {
            both[0][..4].copy_from_slice(&net.network().octets());
            both[1][..4].copy_from_slice(&net.netmask().octets());
        }
        Some(IpNet::V6(net)) if v6 => both = [net.network().octets(), net.netmask().octets()],
        Some(_) => return None,
    }
    Some((both, end.except && end.net.is_some()))
}

/// Returns the port ranges of `end`. If `needs_ports` is set, only packets that have ports match.
fn ports(end: &End, needs_ports: bool) -> Vec<[u32; 2]> {
    if end.ports.is_empty() {
        return vec![[0, if needs_ports { NO_PORT - 1 } else { NO_PORT }]];
    }
    let ranges = end.ports.iter();
    ranges.map(|range| [u32::from(*range.start()), u32::from(*range.end())]).collect()
}
