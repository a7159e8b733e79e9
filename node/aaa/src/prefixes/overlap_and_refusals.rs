//! Finds the prefixes that overlap a wanted prefix.
//!
//! A RADIUS server may assign a prefix of any length, inside or outside the pools, and the session table does not allow
//! the prefixes of two sessions to overlap.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use holdfast_lns::rows::ipv6::{LINK_LENGTH, is_address};
use holdfast_protocol::SessionIds;
use ipnet::Ipv6Net;

use super::super::address_conflict::{DisplacedSession, FixedAddressClaim};
use super::super::hold_down::HoldDownEntry;
use super::{PrefixAllocator, PrefixError, PrefixOwner};

/// After this many rejections by the table, a session continues without its fixed prefix. One retry is needed
/// because the first rejection may be caused by another address of the session, or by a login on another node
/// that this node has learned of only since.
const REFUSALS_MAX: usize = 2;

impl PrefixAllocator {
    /// Returns the conflict that prevents a login from getting its fixed prefix, if there is one.
    ///
    /// Only a session with exactly this prefix can be replaced. Overlapping prefixes of different lengths are
    /// an error in the customer database, and one mistyped /32 must not disconnect every subscriber inside
    /// it. A single address may lie in a neighbour's /64, or in a prefix of the same user; see [`Self::is_covered`].
    pub(super) fn find_conflict(
        &self,
        now: Duration,
        prefix: Ipv6Net,
        claim: FixedAddressClaim<'_>,
        displaced: Option<DisplacedSession>,
    ) -> Option<PrefixError> {
        let refused = self.refused.get(&claim.session).into_iter().flatten();
        if refused.filter(|refused| **refused == prefix).count() >= REFUSALS_MAX {
            return Some(PrefixError::Refused(prefix));
        }
        let matters = |net: &Ipv6Net, user: &str| {
            let may_surround = net.prefix_len() == LINK_LENGTH || self.users.matches(user, claim.user);
            !is_address(&prefix) || *net == prefix || !may_surround
        };
        let is_replaced = |holder: &PrefixOwner| match displaced {
            Some(displaced) => displaced.session == holder.session,
            None => claim.may_replace(&self.users, &holder.user),
        };
        let conflicts = |(net, holder): &(&Ipv6Net, &PrefixOwner)| {
            // Even the session's own prefix blocks a prefix of another length once it is in the table,
            // because releasing it starts a hold-down.
            let yields = match holder.session == claim.session {
                true => **net == prefix || holder.reserved.is_some(),
                false => **net == prefix && is_replaced(holder),
            };
            let is_tracked = is_address(&prefix) || !self.is_nested_in_same_session(**net, holder);
            matters(net, &holder.user) && !yields && is_tracked
        };
        if let Some((_, holder)) = overlapping(&self.held, prefix).find(conflicts) {
            let user = holder.user.to_string();
            return Some(PrefixError::Taken { prefix, user });
        }
        let in_hold_down = |(net, last): &(&Ipv6Net, &HoldDownEntry)| {
            let passes_on = self.users.matches(&last.user, claim.user)
                || last.can_be_reassigned(self.hold_down.horizon(now, claim.horizon));
            matters(net, &last.user)
                && self.hold_down.is_active(now, last.rest)
                && !(**net == prefix && passes_on)
        };
        let (_, last) = overlapping(self.hold_down.all(), prefix).find(in_hold_down)?;
        let user = last.user.clone();
        Some(PrefixError::Resting { prefix, user })
    }

    /// Returns the previous user of a prefix that is reserved for `user`, if the session table still holds
    /// the prefix down under that other name.
    pub fn inherited_from(&self, now: Duration, prefix: Ipv6Net, user: &str) -> Option<&str> {
        self.hold_down.other_user(now, prefix, user).map(|last| last.user.as_str())
    }

    /// Whether this is a single address inside a prefix that is assigned or held down. The table would refuse a claim
    /// to it, so it is only routed, and wins as the longest match. That is what a customer needs whose previous session,
    /// or whose neighbour's session, still has the whole /64.
    pub fn is_covered(&self, now: Duration, prefix: Ipv6Net) -> bool {
        is_address(&prefix) && self.blocking_network(now, prefix).is_some()
    }

    /// Returns the session of another user that has the /64 around a single address, and that user.
    pub fn neighbour(&self, prefix: Ipv6Net, user: &str) -> Option<(SessionIds, &str)> {
        let link = Ipv6Net::new_assert(prefix.addr(), LINK_LENGTH).trunc();
        let holder = self.held.get(&link).filter(|holder| !self.users.matches(&holder.user, user))?;
        is_address(&prefix).then_some((holder.session, &holder.user))
    }

    /// Returns an assigned or held-down network of a different length that overlaps `prefix`, and so prevents
    /// its allocation.
    pub(super) fn blocking_network(&self, now: Duration, prefix: Ipv6Net) -> Option<Ipv6Net> {
        let other = |net: &Ipv6Net| net.prefix_len() != prefix.prefix_len();
        let held = overlapping(&self.held, prefix).map(|(net, _)| *net);
        let hold_down = overlapping(self.hold_down.all(), prefix)
            .filter(|(_, last)| self.hold_down.is_active(now, last.rest));
        held.chain(hold_down.map(|(net, _)| *net)).find(other)
    }

    /// Returns whether `net` lies inside another prefix of the same session. The table then tracks only the
    /// larger one.
    fn is_nested_in_same_session(&self, net: Ipv6Net, holder: &PrefixOwner) -> bool {
        self.prefixes_of(holder.session).any(|other| other != net && other.contains(&net))
    }
}

/// Returns the entries that overlap `net`: its supernets, the network itself and its subnets.
fn overlapping<V>(map: &BTreeMap<Ipv6Net, V>, net: Ipv6Net) -> impl Iterator<Item = (&Ipv6Net, &V)> {
    let (mut around, mut end) = (Vec::new(), Bound::Excluded(net.trunc()));
    // Supernets sort before `net`, so search backwards from it. One lookup per prefix length would cost more
    // than the rest of a login.
    while let Some((before, value)) = map.range((Bound::Unbounded, end)).next_back() {
        end = if before.contains(&net) {
            around.push((before, value));
            Bound::Excluded(*before)
        } else {
            // Skip ahead to the common prefix: any earlier network that contains `net` also contains
            // `before`.
            let common = (before.addr().to_bits() ^ net.addr().to_bits()).leading_zeros();
            Bound::Included(Ipv6Net::new_assert(net.addr(), common as u8).trunc())
        };
    }
    let last = Ipv6Net::from(net.broadcast());
    around.into_iter().rev().chain(map.range(net.trunc()..=last))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> Ipv6Net {
        text.parse().expect("a prefix")
    }

    #[test]
    fn overlapping_finds_supernets_and_subnets() {
        let all = [
            "2001:db8::/32",
            "2001:db8:5::/48",
            "2001:db8:5::/56",
            "2001:db8:5::/64",
            "2001:db8:5:ff::/64",
            "2001:db8:5:100::/56",
            "2001:db8:6::/48",
        ];
        let map: BTreeMap<Ipv6Net, ()> = all.iter().map(|text| (net(text), ())).collect();
        let found =
            |text: &str| overlapping(&map, net(text)).map(|(net, ())| net.to_string()).collect::<Vec<_>>();
        assert_eq!(found("2001:db8:5::/56"), all[..5]);
        assert_eq!(found("2001:db8:5:1::/64"), all[..3]);
        assert_eq!(found("2001:db8:7::/48"), all[..1]);
        assert_eq!(found("2001:db9::/32"), [""; 0]);
    }

    #[test]
    fn overlap_search_matches_brute_force() {
        let block: Ipv6Net = "2001:db8::/50".parse().expect("a prefix");
        let all: Vec<_> = (50..=56).flat_map(|length| block.subnets(length).expect("a length")).collect();
        for step in 1..20 {
            let map: BTreeMap<_, _> = all.iter().skip(step / 4).step_by(step).map(|net| (*net, ())).collect();
            for net in &all {
                let expected = map.iter().filter(|(other, _)| other.contains(net) || net.contains(*other));
                assert!(overlapping(&map, *net).eq(expected), "{net} with step {step}");
            }
        }
    }
}
