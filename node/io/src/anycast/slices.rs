//! Selects the pool slices that this node announces in addition to the whole pool.
//!
//! Every node announces the whole pool, so a packet for any subscriber always reaches a live node. In the
//! steady state, the packet should go directly to the owner of the subscriber's tunnel. The owner therefore
//! also announces the *slices* that contain its subscribers, and the longer prefix wins. When the owner dies,
//! its slices vanish and the pool's aggregate takes the traffic, without waiting for a failover.
//!
//! A slice belongs to the tunnel group that uses most of its addresses (the lowest group in a tie), and that
//! group's owner announces it. Every node computes the same result from the same table, so each slice has one
//! announcer and no messages are needed. [`holdfast_config::pool_slices`] divides the pools, and address
//! allocation keeps most addresses of a slice in the group that it is meant for. Addresses outside the pools
//! are left to [`super::SubscriberRoutes`].
//!
//! This module does no I/O. It is updated incrementally, so each session costs one update instead of a full
//! scan.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_config::pool_slices::{ipv6_slice_containing, slice};
use holdfast_protocol::Group;
use ipnet::{IpNet, Ipv6Net};

/// Counts the addresses in use per slice (a part of a pool, such as a /24 of a /16) and per tunnel group (a
/// set of tunnels with one owner).
#[derive(Clone, Debug, Default)]
pub struct PoolSliceUsage {
    pools: Vec<IpNet>,
    /// The IPv6 prefix pools, each with the length of the prefixes that it assigns.
    prefix_pools: Vec<(Ipv6Net, u8)>,
    /// For each slice in use, the number of addresses per group.
    users: BTreeMap<IpNet, BTreeMap<Group, u32>>,
    groups: BTreeMap<IpNet, Group>,
}

impl PoolSliceUsage {
    /// Creates the index for these IPv4 pools and IPv6 prefix pools. Each prefix pool comes with the length
    /// of the prefixes that it assigns.
    pub fn new(pools: Vec<IpNet>, prefix_pools: Vec<(Ipv6Net, u8)>) -> Self {
        Self { pools, prefix_pools, ..Self::default() }
    }

    /// Adds or removes an address or prefix of a session in `group`. Returns whether that changes which group
    /// its slice belongs to.
    pub fn set(&mut self, net: IpNet, group: Group, is_gained: bool) -> bool {
        let Some(slice) = self.slice_of(net) else {
            return false;
        };
        let users = self.users.entry(slice).or_default();
        match users.entry(group).or_default() {
            count if is_gained => *count += 1,
            count @ 2.. => *count -= 1,
            _ => _ = users.remove(&group),
        }
        match majority_group(users) {
            Some(group) => self.groups.insert(slice, group) != Some(group),
            None => {
                self.users.remove(&slice);
                self.groups.remove(&slice).is_some()
            }
        }
    }

    /// Returns the slices that the owner of these groups must announce.
    pub fn announced(&self, owned: &BTreeSet<Group>) -> BTreeSet<IpNet> {
        let slices = self.groups.iter().filter(|(_, group)| owned.contains(group));
        slices.map(|(slice, _)| *slice).collect()
    }

    /// Returns the slice that contains `net`, or `None` if it is outside all pools.
    fn slice_of(&self, net: IpNet) -> Option<IpNet> {
        let IpNet::V6(prefix) = net else {
            return Some(slice(*self.pools.iter().find(|pool| pool.contains(&net))?, net.addr()));
        };
        let (pool, unit) = self.prefix_pools.iter().find(|(pool, _)| pool.contains(&prefix))?;
        let slice = ipv6_slice_containing(*pool, *unit, prefix);
        // A fixed prefix can be larger than a slice.
        Some(if slice.contains(&prefix) { slice.into() } else { net })
    }
}

/// Returns the group with the most addresses. The lowest group wins a tie.
fn majority_group(groups: &BTreeMap<Group, u32>) -> Option<Group> {
    // `max_by_key` returns the last of equal elements.
    groups.iter().rev().max_by_key(|(_, count)| **count).map(|(group, _)| *group)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().expect("a prefix")
    }

    fn announced(slices: &PoolSliceUsage, group: u8) -> Vec<String> {
        slices.announced(&[Group::new(group)].into()).iter().map(IpNet::to_string).collect()
    }

    #[test]
    fn announced_slice_size_depends_on_the_pool_size() {
        let cases = [
            ("100.64.0.0/10", "100.65.2.3/32", "100.65.0.0/18"),
            ("100.64.0.0/16", "100.64.2.3/32", "100.64.2.0/24"),
            ("10.0.0.0/24", "10.0.0.9/32", "10.0.0.9/32"),
            ("10.0.0.0/28", "10.0.0.9/32", "10.0.0.9/32"),
            ("2001:db8::/40", "2001:db8:12:300::/56", "2001:db8:12::/48"),
            ("2001:db8::/40", "2001:db8:10::/44", "2001:db8:10::/44"),
        ];
        for (pool, user, slice) in cases {
            let mut slices =
                PoolSliceUsage::new(vec![net(pool)], Vec::from_iter(pool.parse().ok().zip(Some(56))));
            assert!(slices.set(net(user), Group::new(0), true));
            assert_eq!(announced(&slices, 0), [slice], "{pool}");
        }
    }

    #[test]
    fn slice_belongs_to_the_group_with_most_of_its_addresses() {
        let mut slices = PoolSliceUsage::new(vec![net("100.64.0.0/16")], Vec::new());
        for (address, group) in [("100.64.1.1/32", 7), ("100.64.1.2/32", 3), ("100.64.2.1/32", 7)] {
            assert!(slices.set(net(address), Group::new(group), true));
        }
        // The lowest group wins a tie.
        assert_eq!(announced(&slices, 3), ["100.64.1.0/24"]);
        assert_eq!(announced(&slices, 7), ["100.64.2.0/24"]);
        assert!(slices.set(net("100.64.1.3/32"), Group::new(7), true));
        assert!(!slices.set(net("100.64.1.4/32"), Group::new(7), true));
        assert!(announced(&slices, 3).is_empty());
        assert_eq!(announced(&slices, 7), ["100.64.1.0/24", "100.64.2.0/24"]);
    }

    #[test]
    fn empty_slice_is_withdrawn_and_unknown_removals_are_ignored() {
        let (mut slices, address) =
            (PoolSliceUsage::new(vec![net("100.64.0.0/16")], Vec::new()), net("100.64.1.1/32"));
        assert!(!slices.set(address, Group::new(7), false));
        assert!(slices.set(address, Group::new(7), true));
        assert!(!slices.set(address, Group::new(8), false));
        assert!(!slices.set(net("10.0.0.1/32"), Group::new(7), true));
        assert_eq!(announced(&slices, 7), ["100.64.1.0/24"]);
        assert!(slices.set(address, Group::new(7), false));
        assert!(slices.groups.is_empty() && slices.users.is_empty());
    }
}
