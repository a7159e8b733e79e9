//! Divides an address pool into slices (equal subnets), and assigns each slice to tunnel groups. A tunnel
//! group is one of 256 sets of tunnels, and one node owns it.
//!
//! A session gets its address from the slices of its own group (`holdfast_aaa::Pools`), so the owner of a
//! group announces only a few whole slices (`holdfast_io::anycast::PoolSliceUsage`).
//!
//! Each prefix of a pool is divided into as many slices as there are groups. A prefix with fewer addresses
//! than that is divided into single addresses, and several groups then share a slice:
//!
//! ```text
//!   100.64.0.0/16, 256 slices of /24:   slice 7 = 100.64.7.0/24   belongs to group 7
//!   10.0.0.0/29,     8 slices of /32:   slice 7 = 10.0.0.7/32     belongs to groups 224 to 255
//! ```
//!
//! The assignment never changes. It does not depend on the cluster's members or on the owners of the groups.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use holdfast_protocol::Group;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// Bits by which a slice's prefix is longer than its pool's. This gives 256 slices, one per tunnel group.
pub(crate) const SLICE_BITS: u8 = 8;

/// Returns the slice of `pool` that contains `prefix`. The pool assigns prefixes of length `unit`.
pub fn ipv6_slice_containing(pool: Ipv6Net, unit: u8, prefix: Ipv6Net) -> Ipv6Net {
    enclosing_v6(prefix.network(), pool.prefix_len() + bits(pool.prefix_len(), unit))
}

/// Returns all slices of `pool` in order. The pool assigns prefixes of length `unit`.
pub fn ipv6_slices(pool: Ipv6Net, unit: u8) -> impl Iterator<Item = Ipv6Net> {
    let length = pool.prefix_len() + bits(pool.prefix_len(), unit);
    pool.subnets(length).expect("neither shorter than the prefix nor beyond 128")
}

/// Returns the slice of the prefix `pool` that contains `address`.
pub fn slice(pool: IpNet, address: IpAddr) -> IpNet {
    let length = pool.prefix_len() + bits(pool.prefix_len(), pool.max_prefix_len());
    match address {
        IpAddr::V4(address) => enclosing_v4(address, length).into(),
        IpAddr::V6(address) => enclosing_v6(address, length).into(),
    }
}

/// All slices of a prefix of a pool, in order.
pub fn slices(pool: Ipv4Net) -> impl Iterator<Item = Ipv4Net> {
    let length = pool.prefix_len() + bits(pool.prefix_len(), 32);
    pool.subnets(length).expect("neither shorter than the prefix nor beyond 32")
}

fn bits(length: u8, max: u8) -> u8 {
    SLICE_BITS.min(max - length)
}

fn enclosing_v4(address: Ipv4Addr, length: u8) -> Ipv4Net {
    Ipv4Net::new(address, length).expect("length <= 32").trunc()
}

fn enclosing_v6(address: Ipv6Addr, length: u8) -> Ipv6Net {
    Ipv6Net::new(address, length).expect("length <= 128").trunc()
}

/// A part of a pool: all slices, from any of its prefixes, that belong to the same tunnel groups.
///
/// If a prefix has `2^b` slices, slice `i` is in part `2^b + i`. The parts thus form a binary tree. The root,
/// 1, belongs to all groups, and each leaf, from 256 up, belongs to one group. A group's parts are those on
/// the path from its leaf to the root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PoolPartition(u16);

impl PoolPartition {
    /// Returns the part that contains `address`, which must lie in `prefix`.
    pub fn of(prefix: Ipv4Net, address: Ipv4Addr) -> Self {
        let bits = bits(prefix.prefix_len(), 32);
        let offset = u64::from(u32::from(address) - u32::from(prefix.network()));
        let slice = offset >> (32 - prefix.prefix_len() - bits);
        Self((1 << bits) + slice as u16)
    }

    /// Like [`Self::of`], for an IPv6 pool that assigns prefixes of length `unit`.
    pub fn of_unit(prefix: Ipv6Net, unit: u8, address: Ipv6Addr) -> Self {
        let bits = bits(prefix.prefix_len(), unit);
        let offset = u128::from(address) - u128::from(prefix.network());
        let slice = offset.checked_shr(u32::from(128 - prefix.prefix_len() - bits)).unwrap_or(0);
        Self((1 << bits) + slice as u16)
    }

    /// Returns the parts of a group, from the least shared to the most shared.
    pub fn of_group(group: Group) -> impl Iterator<Item = Self> + Clone {
        (0..=SLICE_BITS).map(move |level| Self((256 + u16::from(group.get())) >> level))
    }

    /// Returns the parts on the same tree level, from this one to the last.
    pub fn to_last(self) -> RangeInclusive<Self> {
        self..=Self((2 << self.level()) - 1)
    }

    /// Returns the parts on the same tree level, from the first to this one.
    pub fn from_first(self) -> RangeInclusive<Self> {
        Self(1 << self.level())..=self
    }

    /// Returns the range of groups that share this part.
    pub fn groups(self) -> RangeInclusive<Group> {
        let below = u32::from(SLICE_BITS) - self.level();
        let first = (u32::from(self.0) << below) as u8;
        Group::new(first)..=Group::new(first + ((1_u16 << below) - 1) as u8)
    }

    /// Iterates over the groups that share this part.
    pub fn each_group(self) -> impl Iterator<Item = Group> {
        let groups = self.groups();
        (groups.start().get()..=groups.end().get()).map(Group::new)
    }

    fn level(self) -> u32 {
        self.0.ilog2()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(numbers: RangeInclusive<u8>) -> RangeInclusive<Group> {
        Group::new(*numbers.start())..=Group::new(*numbers.end())
    }

    fn part(prefix: &str, address: &str) -> PoolPartition {
        let prefix = prefix.parse().expect("a prefix");
        PoolPartition::of(prefix, address.parse().expect("valid address"))
    }

    #[test]
    fn a_slice_of_a_large_pool_belongs_to_one_group() {
        for (prefix, address, group) in [
            ("100.64.0.0/10", "100.64.0.0", 0),
            ("100.64.0.0/10", "100.127.255.255", 255),
            ("100.64.0.0/16", "100.64.7.200", 7),
            ("10.0.0.0/24", "10.0.0.7", 7),
        ] {
            assert_eq!(part(prefix, address).groups(), groups(group..=group), "{address}");
        }
    }

    #[test]
    fn small_pools_have_slices_that_groups_share() {
        for (prefix, address, shared) in [
            ("10.0.0.0/29", "10.0.0.7", 224..=255),
            ("10.0.0.0/30", "10.0.0.1", 64..=127),
            ("10.0.0.9/32", "10.0.0.9", 0..=255),
        ] {
            assert_eq!(part(prefix, address).groups(), groups(shared), "{address}");
        }
    }

    #[test]
    fn lookup_by_group_returns_exactly_its_pool_parts() {
        for group in Group::all() {
            let parts: Vec<_> = PoolPartition::of_group(group).collect();
            let belongs = |part: &PoolPartition| part.groups().contains(&group);
            let all: Vec<_> = (1..512).rev().map(PoolPartition).filter(belongs).collect();
            assert_eq!(parts, all);
        }
    }

    #[test]
    fn ranges_before_and_after_a_pool_part_hold_only_parts_of_its_size() {
        let third = part("10.0.0.0/29", "10.0.0.3");
        assert_eq!(third.from_first(), PoolPartition(8)..=PoolPartition(11));
        assert_eq!(third.to_last(), PoolPartition(11)..=PoolPartition(15));
    }

    #[test]
    fn ipv6_slices_never_split_an_assignable_prefix() {
        for (pool, unit, prefix, slice, shared) in [
            ("2001:db8::/40", 56, "2001:db8:12:300::/56", "2001:db8:12::/48", 0x12..=0x12),
            ("2001:db8::/60", 64, "2001:db8:0:7::/64", "2001:db8:0:7::/64", 0x70..=0x7f),
            ("2001:db8::/64", 64, "2001:db8::/64", "2001:db8::/64", 0..=255),
        ] {
            let net = |text: &str| text.parse::<Ipv6Net>().expect("a prefix");
            let (pool, prefix) = (net(pool), net(prefix));
            assert_eq!(ipv6_slice_containing(pool, unit, prefix), net(slice));
            assert_eq!(PoolPartition::of_unit(pool, unit, prefix.network()).groups(), groups(shared));
            assert!(ipv6_slices(pool, unit).any(|cut| cut == net(slice)));
        }
    }

    #[test]
    fn pool_parts_align_with_the_announced_prefixes() {
        for prefix in ["100.64.0.0/10", "100.64.0.0/20", "100.64.0.0/27", "100.64.0.0/31"] {
            let net: Ipv4Net = prefix.parse().expect("a prefix");
            let parts: Vec<_> = slices(net)
                .map(|cut| {
                    for address in [cut.network(), cut.broadcast()] {
                        assert_eq!(slice(net.into(), address.into()), IpNet::V4(cut));
                    }
                    assert_eq!(
                        PoolPartition::of(net, cut.network()),
                        PoolPartition::of(net, cut.broadcast())
                    );
                    PoolPartition::of(net, cut.network())
                })
                .collect();
            assert!(parts.is_sorted_by(|a, b| a < b), "{prefix}");
        }
    }
}
