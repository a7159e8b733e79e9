//! The free IPv4 addresses of one pool, grouped by the part of the pool that contains them.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_config::pool_slices::{self, Part};
use holdfast_config::{PoolConfig, is_host, odd_end};
use ipnet::Ipv4Net;

use super::super::free_list::{Bins, Rest};
use super::Seat;

/// The free addresses of one IPv4 pool.
#[derive(Debug, Default)]
pub(super) struct Stock {
    /// Sorted; they do not overlap.
    prefixes: Vec<Ipv4Net>,
    bins: Bins<u32>,
    /// Addresses that end in .0 or .255, which are used last. `None` if the pool skips them.
    odd: Option<Bins<u32>>,
}

impl Stock {
    /// Creates a free list with all assignable addresses of the pool.
    pub(super) fn new(config: &PoolConfig) -> Self {
        let mut this = Self {
            prefixes: config.prefixes.clone(),
            bins: Bins::default(),
            odd: (!config.skip_0_and_255).then(Bins::default),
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
        let part = Part::of(prefix, slice.network());
        let (first, last) = (u32::from(slice.network()), u32::from(slice.broadcast()));
        self.bins.add(part, first, last);
        for end in [prefix.network(), prefix.broadcast()] {
            if !is_host(prefix, end) {
                self.bins.take(part, end.into());
            }
        }
        let odd = (first >> 8..=last >> 8).flat_map(|net| [net << 8, net << 8 | 0xff]);
        for address in odd.filter(|odd| (first..=last).contains(odd)) {
            self.bins.take(part, address);
            if let Some(bins) = &mut self.odd
                && is_host(prefix, address.into())
            {
                bins.add(part, address, address);
            }
        }
    }

    /// Removes a never-assigned address that is now assigned or reserved.
    pub(super) fn take(&mut self, address: Ipv4Addr) {
        if let Some((part, bins)) = self.place(address) {
            bins.take(part, address.into());
        }
    }

    /// Adds a released address with its hold-down.
    pub(super) fn put(&mut self, rest: Rest, address: Ipv4Addr) {
        if let Some((part, bins)) = self.place(address) {
            bins.put(part, rest, address.into());
        }
    }

    /// Removes an address that was added with [`Self::put`] and is now assigned again.
    pub(super) fn take_back(&mut self, rest: Rest, address: Ipv4Addr) {
        if let Some((part, bins)) = self.place(address) {
            bins.take_back(part, rest, address.into());
        }
    }

    /// See [`Bins::pick`].
    pub(super) fn pick(&self, now: Duration, wait: Duration, seat: Seat<'_>) -> Option<Ipv4Addr> {
        let mut bins = std::iter::once(&self.bins).chain(&self.odd);
        let picked = bins.find_map(|bins| bins.pick(now, wait, seat, &|_| None));
        picked.map(Ipv4Addr::from)
    }

    /// See [`Bins::has_rested`].
    pub(super) fn has_rested(&self, now: Duration) -> bool {
        let mut bins = std::iter::once(&self.bins).chain(&self.odd);
        bins.any(|bins| bins.has_rested(now))
    }

    /// Returns the part and the free list for an address, or `None` if this pool never assigns it.
    fn place(&mut self, address: Ipv4Addr) -> Option<(Part, &mut Bins<u32>)> {
        let at = self
            .prefixes
            .partition_point(|prefix| prefix.broadcast() < address);
        let prefix = self
            .prefixes
            .get(at)
            .filter(|prefix| is_host(**prefix, address))?;
        let bins = match odd_end(address) {
            true => self.odd.as_mut()?,
            false => &mut self.bins,
        };
        Some((Part::of(*prefix, address), bins))
    }
}
