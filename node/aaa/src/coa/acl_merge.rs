//! Merges the access lists of a CoA-Request with the session's current ones. A request that covers only one
//! direction or address family leaves the other restrictions in force.

use holdfast_cluster::records::Service;
use holdfast_config::radius_attributes::{Direction, Family};
use holdfast_dataplane::filter::{self, Action, Rule};
use holdfast_lns::session_change::SessionSettingsChange;

use super::ack_nak::{ErrorCause, NakReason};
use crate::Policies;
use crate::filter_names::FilterScope;

/// Maximum total size of a session's rules in bytes. The limit leaves space for the rest of the session's
/// row.
const RULES_BYTES_MAX: usize = 12 * 1024;
const PERMIT_ALL: &str = "permit both ip from any to any";
const DENY_ALL: &str = "deny both ip from any to any";

/// The directions and address families whose restrictions a request replaces. A list is empty if the request
/// replaces all of those restrictions, or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplacedFilterScopes {
    /// Scopes of the filters that the request names.
    pub filters: Vec<FilterScope>,
    /// Scopes of the Cisco access list entries in the request.
    pub rules: Vec<FilterScope>,
}

impl ReplacedFilterScopes {
    /// Adds to `change` those `current` filters and rules that the request does not replace. Call this after
    /// [`Policies::complete_change`] has expanded the policy names in `change`.
    pub fn keep_rest(
        &self,
        change: &mut SessionSettingsChange,
        current: &Service,
        policies: &Policies,
    ) -> Result<(), NakReason> {
        if let Some(filters) = change.filters.as_mut().filter(|_| !self.filters.is_empty()) {
            for name in &current.filters {
                let (name, scope) = policies.resolve(name).unwrap_or((name, FilterScope::ALL));
                for rest in scope.without(&self.filters) {
                    policies.add_filter(filters, rest.name(name));
                }
            }
        }
        if let Some(rules) = change.rules.as_mut().filter(|_| !self.rules.is_empty()) {
            self.merge_old_rules(rules, &current.rules);
            if rules.iter().map(String::len).sum::<usize>() > RULES_BYTES_MAX {
                let why = "the session's access lists would be too long; send the lists of both \
                    directions, or use a [[filter]]";
                return Err(NakReason::new(ErrorCause::ResourcesUnavailable, why));
            }
        }
        Ok(())
    }

    /// Appends the old rules that still apply. The new lists decide all traffic in their scope and end with a
    /// permit-all rule, which the old rules replace.
    fn merge_old_rules(&self, rules: &mut Vec<String>, old: &[String]) {
        let Some(last) = old.last() else { return };
        rules.pop_if(|rule| rule == PERMIT_ALL);
        let is_replaced =
            |text: &&String| text.parse().is_ok_and(|rule| scope_of(&rule).without(&self.rules).is_empty());
        rules.extend(old.iter().filter(|text| !is_replaced(text)).cloned());
        // Add an explicit default. Unmatched traffic gets the opposite of the last rule's action, and the old
        // last rule may have been removed.
        let rest = match last.parse::<Rule>().map(|rule| rule.action) {
            _ if [PERMIT_ALL, DENY_ALL].contains(&last.as_str()) => last,
            Ok(Action::Deny) => PERMIT_ALL,
            Ok(Action::Permit) | Err(_) => DENY_ALL,
        };
        if rules.last().is_none_or(|rule| rule != rest) {
            rules.push(rest.to_owned());
        }
    }
}

/// Returns a scope that includes all traffic that the rule can match.
fn scope_of(rule: &Rule) -> FilterScope {
    let direction = match rule.direction {
        Some(filter::Direction::In) => Direction::Up,
        Some(filter::Direction::Out) => Direction::Down,
        None => return FilterScope::ALL,
    };
    match rule.from.net.or(rule.to.net) {
        Some(net) if net.addr().is_ipv4() => FilterScope::of(direction, Family::V4),
        Some(_) => FilterScope::of(direction, Family::V6),
        None => FilterScope::both_families(direction),
    }
}

#[cfg(test)]
mod tests {
    use super::super::change::parse_coa;
    use super::*;
    use crate::fixtures::{empty_filter, encoded};
    use crate::radius::rates_and_filters::AttributeContext;
    use crate::radius::{Code, Packet};

    /// The session's filters and rules after a CoA-Request with these Cisco pairs.
    fn apply_coa(
        filters: &[&str],
        rules: &[&str],
        pairs: &[&str],
    ) -> (Option<Vec<String>>, Option<Vec<String>>) {
        let policies = Policies::new(&[], &["garden", "mail"].map(empty_filter), None);
        let bytes =
            encoded(Code::COA_REQUEST, |b| pairs.iter().for_each(|pair| _ = b.vendor(9, 1, pair.as_bytes())));
        let context = AttributeContext { policies: &policies, ..AttributeContext::default() };
        let reading = parse_coa(&Packet::parse(&bytes).expect("well-formed"), context);
        let mut change = reading.change.expect("valid");
        policies.complete_change(&mut change).expect("known names");
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let current = Service { filters: owned(filters), rules: owned(rules), ..Service::default() };
        reading.replaced.keep_rest(&mut change, &current, &policies).expect("short");
        (change.filters, change.rules)
    }

    #[test]
    fn named_acl_replaces_only_filters_in_its_scope() {
        for (current, pairs, expected) in [
            ("garden.in", &["ip:outacl=mail"][..], &["mail.out", "garden.in"][..]),
            ("garden", &["ip:outacl=mail"], &["mail.out", "garden.in"]),
            ("garden.in", &["ipv6:inacl=mail"], &["mail.in6", "garden.in4"]),
            ("garden.in", &["ip:inacl=mail"], &["mail.in"]),
            ("garden.in", &["ip:outacl=garden"], &["garden"]),
            ("garden", &["ip:inacl=mail", "ip:outacl=mail"], &["mail"]),
            ("garden.in", &["subscriber:service-name=mail"], &["mail"]),
        ] {
            assert_eq!(
                apply_coa(&[current], &[], pairs).0.expect("filters"),
                expected,
                "{current} {pairs:?}"
            );
        }
    }

    #[test]
    fn acl_entries_replace_only_rules_in_their_scope() {
        let (deny_in, deny_out) = ("deny in ip from any to any", "deny out ip from any to any");
        let permit_in = "permit in ip from any to 192.0.2.80";
        let out = ["ip:outacl#1=deny ip any any"];
        for (current, expected) in [
            (&[permit_in, deny_in, PERMIT_ALL][..], &[deny_out, permit_in, deny_in, PERMIT_ALL][..]),
            (&["permit out tcp from any to any", deny_out, PERMIT_ALL], &[deny_out, PERMIT_ALL]),
            (&[permit_in, "permit out udp from any to any"], &[deny_out, permit_in, DENY_ALL]),
            (&[], &[deny_out, PERMIT_ALL]),
        ] {
            assert_eq!(apply_coa(&[], current, &out).1.expect("rules"), expected, "{current:?}");
        }
    }
}
