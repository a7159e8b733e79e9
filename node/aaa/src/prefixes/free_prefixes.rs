//! The free IPv6 prefixes of one kind in one pool, grouped by the part of the pool that contains them.

use std::net::Ipv6Addr;
use std::time::Duration;

use holdfast_config::pool_slices::{self, PoolPartition};
use ipnet::Ipv6Net;

use super::super::free_list::{FreeList, HoldDown};
use super::super::pool::AllocationRequest;

/// The free link prefixes or delegated prefixes of one pool.
#[derive(Debug)]
pub(super) struct FreePrefixes {
    /// Sorted; they do not overlap.
    prefixes: Vec<Ipv6Net>,
    /// Length of the assigned prefixes.
    length: u8,
    /// Each prefix is stored as the integer formed by its first `length` bits.
    bins: FreeList<u128>,
}

impl FreePrefixes {
    /// Creates a free list with all subnets of this `length`.
    pub(super) fn new(prefixes: &[Ipv6Net], length: u8) -> Self {
        let mut this = Self { prefixes: prefixes.to_vec(), length, bins: FreeList::default() };
        this.prefixes.sort_unstable();
        for prefix in prefixes {
            for slice in pool_slices::ipv6_slices(*prefix, length) {
                let part = PoolPartition::of_unit(*prefix, length, slice.network());
                let (first, last) = (this.number(slice.network()), this.number(slice.broadcast()));
                this.bins.add(part, first, last);
            }
        }
        this
    }

    /// Removes a never-assigned prefix that is now assigned or reserved.
    pub(super) fn take(&mut self, prefix: Ipv6Net) {
        if let Some(part) = self.part_of(prefix) {
            self.bins.take(part, self.number(prefix.network()));
        }
    }

    /// Adds a released prefix with its hold-down.
    pub(super) fn add_released(&mut self, rest: HoldDown, prefix: Ipv6Net) {
        if let Some(part) = self.part_of(prefix) {
            self.bins.add_released(part, rest, self.number(prefix.network()));
        }
    }

    /// Removes a prefix that was added with [`Self::add_released`] and is now assigned again.
    pub(super) fn remove_released(&mut self, rest: HoldDown, prefix: Ipv6Net) {
        if let Some(part) = self.part_of(prefix) {
            self.bins.remove_released(part, rest, self.number(prefix.network()));
        }
    }

    /// Selects a free prefix; see [`FreeList::pick`]. `blocked` returns a larger or smaller unavailable network
    /// that overlaps a candidate.
    pub(super) fn pick(
        &self,
        now: Duration,
        wait: Duration,
        request: AllocationRequest<'_>,
        blocked: impl Fn(Ipv6Net) -> Option<Ipv6Net>,
    ) -> Option<Ipv6Net> {
        let units = |net: Ipv6Net| (self.number(net.network()), self.number(net.broadcast()));
        let blocked = |number| blocked(self.prefix(number)).map(units);
        let number = self.bins.pick(now, wait, request, &blocked)?;
        Some(self.prefix(number))
    }

    fn prefix(&self, number: u128) -> Ipv6Net {
        let address = Ipv6Addr::from(number << (128 - self.length));
        Ipv6Net::new(address, self.length).expect("length <= 128")
    }

    fn number(&self, address: Ipv6Addr) -> u128 {
        u128::from(address) >> (128 - self.length)
    }

    fn part_of(&self, prefix: Ipv6Net) -> Option<PoolPartition> {
        let at = self.prefixes.partition_point(|pool| pool.broadcast() < prefix.network());
        let pool = self.prefixes.get(at).filter(|pool| pool.contains(&prefix))?;
        (prefix.prefix_len() == self.length)
            .then(|| PoolPartition::of_unit(*pool, self.length, prefix.network()))
    }
}
