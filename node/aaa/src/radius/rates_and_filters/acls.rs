//! Combines the access restrictions of one packet into the names of filters and one list of rules.
//!
//! A Cisco `ip:` access list covers IPv4 only. Holdfast applies it to IPv6 too, unless the packet has an `ipv6:` list
//! for that direction: otherwise a dual-stack subscriber would leave a walled garden by IPv6.

use std::collections::BTreeMap;

use holdfast_config::radius_attributes::{Direction, Family};
use holdfast_dataplane::filter::Rule;

use crate::filter_names::FilterScope;
use crate::radius::attribute_results::Outcome;
use crate::radius::cisco_acl::AclEntry;

/// Maximum filters and policies that one packet may name.
const NAMES_MAX: usize = 16;
/// Maximum NAS-Filter-Rule rules in one packet.
const FILTER_RULES_MAX: usize = 64;
/// Maximum Cisco access list entries in one packet. A RADIUS packet can hardly hold more.
const ENTRIES_MAX: usize = 128;

type AclKey = (Direction, Family);

#[derive(Debug, Default)]
pub(crate) struct FilterCollector {
    names: Vec<(String, FilterScope)>,
    /// The entries of each Cisco access list, with their sequence numbers.
    lists: BTreeMap<AclKey, Vec<(u32, AclEntry)>>,
    /// Index of the last access list entry among the packet's attributes.
    last_entry: usize,
    /// The concatenated values of all NAS-Filter-Rule attributes, and their indexes among the packet's
    /// attributes.
    filter_rules: (Vec<u8>, Vec<usize>),
}

impl FilterCollector {
    pub(crate) fn add_name(&mut self, name: &str, scope: FilterScope) -> Result<(), &'static str> {
        let named = (name.to_owned(), scope);
        if !self.names.contains(&named) {
            self.names.push(named);
        }
        (self.names.len() <= NAMES_MAX).ok_or("a session may have at most 16 filters")
    }

    /// Adds a Cisco access list entry. An entry without a sequence number follows the previous entry.
    pub(crate) fn add_entry(
        &mut self,
        index: usize,
        list: AclKey,
        sequence: Option<u32>,
        text: &str,
    ) -> Result<(), &'static str> {
        let Some(entry) = AclEntry::parse(text, list.1)? else {
            return Ok(());
        };
        if self.lists.values().map(Vec::len).sum::<usize>() == ENTRIES_MAX {
            return Err("the access lists of a session may have at most 128 entries");
        }
        let entries = self.lists.entry(list).or_default();
        let before = entries.last().map_or(0, |(sequence, _)| *sequence);
        entries.push((sequence.unwrap_or(before), entry));
        self.last_entry = index;
        Ok(())
    }

    /// Appends a NAS-Filter-Rule value. A zero byte ends a rule, and a rule may continue in the next
    /// attribute (RFC 4849 §2). Many servers send one rule per attribute without the zero, so a value that
    /// starts with `permit` or `deny` starts a new rule.
    pub(crate) fn add_filter_rule(&mut self, index: usize, value: &[u8]) {
        let (bytes, indexes) = &mut self.filter_rules;
        if value.starts_with(b"permit ") || value.starts_with(b"deny ") {
            bytes.push(0);
        }
        bytes.extend_from_slice(value);
        indexes.push(index);
    }

    /// Returns the session's filter names and inline rules. Calls `correct` with the index of each attribute
    /// that it rejects.
    pub(super) fn finish(mut self, correct: &mut impl FnMut(usize, Outcome)) -> (Vec<String>, Vec<String>) {
        for entries in self.lists.values_mut() {
            entries.sort_by_key(|(sequence, _)| *sequence);
        }
        let name = |(name, scope): &(String, FilterScope)| match scope.direction {
            Some(direction) if !self.has_ipv6_list(direction) => scope.for_both_families().name(name),
            _ => scope.name(name),
        };
        let names = self.names.iter().map(name).collect();
        let (bytes, indexes) = &self.filter_rules;
        let rules = match (indexes.is_empty(), self.lists.is_empty()) {
            (true, true) => Vec::new(),
            (true, false) => self.list_rules(),
            (false, true) => filter_rules(bytes).unwrap_or_else(|why| {
                indexes.iter().for_each(|index| correct(*index, Outcome::Rejected(why)));
                Vec::new()
            }),
            (false, false) => {
                let why = "cannot be combined with NAS-Filter-Rule, because a session has only one list of \
                    rules";
                correct(self.last_entry, Outcome::Rejected(why));
                Vec::new()
            }
        };
        (names, rules)
    }

    /// Returns the directions and address families that the Cisco access lists cover.
    pub(super) fn lists(&self) -> Vec<FilterScope> {
        let scope = |&(direction, family): &AclKey| match self.has_ipv6_list(direction) {
            true => FilterScope::of(direction, family),
            false => FilterScope::both_families(direction),
        };
        self.lists.keys().map(scope).collect()
    }

    fn has_ipv6_list(&self, direction: Direction) -> bool {
        let scope = FilterScope::of(direction, Family::V6);
        self.lists.contains_key(&(direction, Family::V6)) || self.names.iter().any(|(_, own)| *own == scope)
    }

    /// Converts the Cisco access lists to rules. Each list ends with an implicit deny, as on a router.
    /// Traffic that no list covers is permitted.
    fn list_rules(&self) -> Vec<String> {
        let mut rules = Vec::new();
        for (&(direction, family), entries) in &self.lists {
            let only = self.has_ipv6_list(direction).then_some(family);
            rules.extend(entries.iter().map(|(_, entry)| entry.rule(direction, only)));
            let end = AclEntry::deny_all().rule(direction, only);
            if rules.last() != Some(&end) {
                rules.push(end);
            }
        }
        rules.push("permit both ip from any to any".to_owned());
        rules
    }
}

fn filter_rules(bytes: &[u8]) -> Result<Vec<String>, &'static str> {
    let rule = |text: &[u8]| {
        let text = std::str::from_utf8(text).ok()?.trim_ascii();
        text.parse::<Rule>().ok().map(|_| text.to_owned())
    };
    let texts = bytes.split(|byte| *byte == 0).filter(|text| !text.is_empty());
    let rules: Option<Vec<String>> = texts.map(rule).collect();
    let rules = rules.ok_or("must be rules such as \"permit in tcp from any to 192.0.2.1 80\"")?;
    match rules.len() {
        0 => Err("has no rule"),
        1..=FILTER_RULES_MAX => Ok(rules),
        _ => Err("a subscriber may have at most 64 rules"),
    }
}
