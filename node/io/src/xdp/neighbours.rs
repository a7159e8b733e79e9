//! Keeps next hops resolved, and gives the XDP program their last known MAC addresses.
//!
//! The kernel resolves and refreshes a neighbour only when it has a packet for it, and it never sees fast-path packets.
//! While the daemon runs, each poll makes the kernel do so. While the daemon is down, the copy in the map `last_known`
//! replaces entries that are flushed or expire.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use aya::maps::{HashMap, MapData};

use super::host_network::HostNetwork;
use super::program::{FastPathError, XdpProgram, load_error};
use crate::netlink::{Neighbour, Netlink};

/// Maximum number of neighbours per poll. The map can hold those of two polls (`NEIGHBOURS_MAX` in
/// `node/bpf/maps.h`).
const TRACKED_MAX: usize = 4096;

/// A neighbour on an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NextHop {
    pub interface: u32,
    pub address: IpAddr,
}

/// `struct macs` of `node/bpf/maps.h`: the source and the destination of a frame.
type MacPair = [[u8; 6]; 2];

/// The BPF map of the last known MAC addresses of next hops.
pub(crate) struct NeighbourCache {
    map: HashMap<MapData, [u8; 20], MacPair>,
    copy: NeighbourMapCopy,
}

/// A user-space copy of the map's contents.
#[derive(Debug, Default)]
struct NeighbourMapCopy {
    resolved: BTreeMap<NextHop, MacPair>,
    /// Next hops that were resolved at the previous poll but not at the latest. They stay in the map while
    /// the kernel resolves them again.
    lapsed: BTreeSet<NextHop>,
}

impl NextHop {
    pub(super) fn of(neighbour: &Neighbour) -> Self {
        Self { interface: neighbour.interface, address: neighbour.address }
    }

    /// Encodes the map key, `struct neighbour` of `node/bpf/maps.h`.
    fn key(self) -> [u8; 20] {
        let address = match self.address {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let mut key = [0; 20];
        key[..4].copy_from_slice(&self.interface.to_ne_bytes());
        key[4..].copy_from_slice(&address.octets());
        key
    }
}

impl NeighbourCache {
    pub(super) fn take(kernel: &mut XdpProgram) -> Result<Self, FastPathError> {
        let program = kernel.program.as_mut().expect("the program is not taken yet");
        let map = program.take_map("last_known").expect("defined in the BPF object");
        Ok(Self { map: map.try_into().map_err(load_error)?, copy: NeighbourMapCopy::default() })
    }

    /// Updates the map and triggers resolution for the neighbours on these interfaces. Returns whether all
    /// next hops are resolved.
    pub(super) fn refresh(&mut self, around: &HostNetwork, interfaces: &BTreeSet<u32>) -> bool {
        let is_used = |hop: &NextHop| interfaces.contains(&hop.interface);
        let table: BTreeMap<_, _> = around.neighbours.iter().map(|one| (NextHop::of(one), one)).collect();
        let macs = |hop: &NextHop| Some([around.link(hop.interface)?.address?, table.get(hop)?.mac?]);
        let next_hops = || around.next_hops.iter().copied().filter(is_used);
        let others = table.keys().copied().filter(|hop| is_used(hop) && macs(hop).is_some());
        let mut tracked: BTreeSet<NextHop> = next_hops().chain(others).take(TRACKED_MAX).collect();
        let resolved = tracked.iter().filter_map(|hop| Some((*hop, macs(hop)?)));
        let (written, removed) = self.copy.update(resolved.collect());
        // If the kernel refuses a change, packets to an unresolved next hop take the slow path.
        for hop in removed {
            let _ = self.map.remove(&hop.key());
        }
        for (hop, macs) in written {
            let _ = self.map.insert(&hop.key(), &macs, 0);
        }
        tracked.extend(&self.copy.lapsed);
        tracked.retain(|hop| table.get(hop).is_none_or(|entry| entry.is_learnt));
        if let Ok(mut netlink) = Netlink::open() {
            for hop in tracked {
                // The next poll tries again.
                let _ = netlink.resolve(hop.interface, hop.address);
            }
        }
        next_hops().all(|hop| macs(&hop).is_some())
    }
}

impl NeighbourMapCopy {
    /// Takes the neighbours that are resolved now. Returns the entries to write and the entries to remove.
    fn update(&mut self, now: BTreeMap<NextHop, MacPair>) -> (Vec<(NextHop, MacPair)>, Vec<NextHop>) {
        let changed = now.iter().filter(|(hop, macs)| self.resolved.get(hop) != Some(macs));
        let written = changed.map(|(hop, macs)| (*hop, *macs)).collect();
        let is_missing = |hop: &NextHop| !now.contains_key(hop);
        let removed = self.lapsed.iter().copied().filter(is_missing).collect();
        self.lapsed = self.resolved.keys().copied().filter(is_missing).collect();
        self.resolved = now;
        (written, removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbour_missing_from_two_polls_is_removed() {
        let hop = NextHop { interface: 2, address: [10, 0, 0, 1].into() };
        let mut entries = NeighbourMapCopy::default();
        let mut poll = |mac: Option<u8>| {
            let (written, removed) =
                entries.update(mac.map(|mac| (hop, [[mac; 6]; 2])).into_iter().collect());
            (written.len(), removed.len())
        };
        let seen = [Some(1), Some(1), Some(2), None, Some(2), None, None, None];
        let expected = [(1, 0), (0, 0), (1, 0), (0, 0), (1, 0), (0, 0), (0, 1), (0, 0)];
        assert_eq!(seen.map(&mut poll), expected);
    }
}
