//! The free IPv4 addresses of one pool, listed by the tunnel groups that they belong to ([`PoolPartition`]).

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_config::pool_slices::{self, PoolPartition};
use holdfast_config::{PoolConfig, ends_in_0_or_255, is_host};
use ipnet::Ipv4Net;

use super::super::free_list::{FreeList, HoldDown};
use super::AllocationRequest;

/// The free addresses of one IPv4 pool.
#[derive(Debug, Default)]
pub(super) struct FreeAddresses {
    /// Sorted; they do not overlap.
    prefixes: Vec<Ipv4Net>,
    bins: FreeList<u32>,
    /// Addresses that end in .0 or .255, which are used last. `None` if the pool skips them.
    edges: Option<FreeList<u32>>,
}

impl FreeAddresses {
    /// Creates a free list with all assignable addresses of the pool.
    pub(super) fn new(config: &PoolConfig) -> Self {
        let mut this = Self {
            prefixes: config.prefixes.clone(),
            bins: FreeList::default(),
            edges: (!config.skip_0_and_255).then(FreeList::default),
        };
        this.prefixes.sort_unstable();
        for prefix in &config.prefixes {
            for slice in pool_slices::slices(*prefix) {
                this.add(*prefix, slice);
            }
        }
        this
    }

    fn add(&mut self, prefix: Ipv4Net, slice: Ipv4Net) {
        let part = PoolPartition::of(prefix, slice.network());
        let (first, last) = (u32::from(slice.network()), u32::from(slice.broadcast()));
        self.bins.add(part, first, last);
        for end in [prefix.network(), prefix.broadcast()] {
            if !is_host(prefix, end) {
                self.bins.take(part, end.into());
            }
        }
        let edge = (first >> 8..=last >> 8).flat_map(|net| [net << 8, net << 8 | 0xff]);
        for address in edge.filter(|edge| (first..=last).contains(edge)) {
            self.bins.take(part, address);
            if let Some(bins) = &mut self.edges
                && is_host(prefix, address.into())
            {
                bins.add(part, address, address);
            }
        }
    }

    /// Removes a never-assigned address that is now assigned or reserved.
    pub(super) fn take(&mut self, address: Ipv4Addr) {
        if let Some((part, bins)) = self.locate(address) {
            bins.take(part, address.into());
        }
    }

    /// Adds a released address with its hold-down.
    pub(super) fn add_released(&mut self, rest: HoldDown, address: Ipv4Addr) {
        if let Some((part, bins)) = self.locate(address) {
            bins.add_released(part, rest, address.into());
        }
    }

    /// Removes an address that was added with [`Self::add_released`] and is now assigned again.
    pub(super) fn remove_released(&mut self, rest: HoldDown, address: Ipv4Addr) {
        if let Some((part, bins)) = self.locate(address) {
            bins.remove_released(part, rest, address.into());
        }
    }

    /// Selects a free address without removing it; see [`FreeList::pick`].
    pub(super) fn pick(
        &self,
        now: Duration,
        wait: Duration,
        request: AllocationRequest<'_>,
    ) -> Option<Ipv4Addr> {
        let mut bins = std::iter::once(&self.bins).chain(&self.edges);
        let picked = bins.find_map(|bins| bins.pick(now, wait, request, &|_| None));
        picked.map(Ipv4Addr::from)
    }

    /// See [`FreeList::has_expired_hold_down`].
    pub(super) fn has_expired_hold_down(&self, now: Duration) -> bool {
        let mut bins = std::iter::once(&self.bins).chain(&self.edges);
        bins.any(|bins| bins.has_expired_hold_down(now))
    }

    /// Returns the part and the free list for an address, or `None` if this pool never assigns it.
    fn locate(&mut self, address: Ipv4Addr) -> Option<(PoolPartition, &mut FreeList<u32>)> {
        let at = self.prefixes.partition_point(|prefix| prefix.broadcast() < address);
        let prefix = self.prefixes.get(at).filter(|prefix| is_host(**prefix, address))?;
        let bins = match ends_in_0_or_255(address) {
            true => self.edges.as_mut()?,
            false => &mut self.bins,
        };
        Some((PoolPartition::of(*prefix, address), bins))
    }
}
