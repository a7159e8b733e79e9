//! A radix tree in shared memory, in which the XDP program finds the session of an address without a helper
//! call (`node/bpf/lookup.h`). Each byte of the address selects one of a node's 256 cells.
//!
//! The index never gives a wrong answer, but may give none. The program then asks the kernel's maps. One rule
//! ensures this without a copy of the prefixes: a cell belongs to the longest prefix that has ever touched
//! it. Nodes are never freed, so each change is a single store, and readers need no lock.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::{Relaxed, Release};

use ipnet::IpNet;

use super::XdpSessionCapacity;

/// Mirrors `struct radix_node`.
pub type RadixNode = [AtomicU32; 256];

/// The lower bits of a cell are the number of a node if [`IS_NODE`] is set. Otherwise they are a downstream
/// slot, which is odd, or 0 for no answer.
const VALUE: u32 = (1 << RANK_SHIFT) - 1;
const IS_NODE: u32 = 1 << 31;
/// The upper bits are the cell's rank: how many bits of this byte its prefix has, or one of the values below.
const RANK_SHIFT: u32 = 24;
/// A subscriber's own address takes precedence over all prefixes.
const ADDRESS: u32 = 9;
/// The cell covers a longer prefix that is not in the index.
const INCOMPLETE: u32 = 10;
/// The program follows at most this many bytes of an address.
const DEPTH_MAX: usize = 8;

/// The numbers of the root nodes.
const IPV4: usize = 0;
const IPV6: usize = 1;
const ROOTS: u32 = 2;
/// The index has one node of each family for this many sessions. A session often has two IPv6 prefixes.
const SESSIONS_PER_NODE: [usize; 2] = [100, 50];

/// The only writer of the index.
#[derive(Debug)]
pub struct AddressIndex<'a> {
    nodes: &'a [RadixNode],
    /// The unused nodes of each family, so that scattered IPv6 prefixes do not slow down IPv4.
    unused: [Range<u32>; 2],
    overflows: u64,
}

impl<'a> AddressIndex<'a> {
    /// The number of nodes that [`Self::new`] needs.
    pub fn nodes(capacity: XdpSessionCapacity) -> u32 {
        node_ranges(capacity)[IPV6].end
    }

    /// Creates an empty index in zeroed memory.
    pub fn new(nodes: &'a [RadixNode], capacity: XdpSessionCapacity) -> Self {
        Self { nodes, unused: node_ranges(capacity), overflows: 0 }
    }

    /// Applies [`super::MapUpdate::Address`]. Returns false if the index has no room. The result for an
    /// address never changes.
    pub fn set_address(&mut self, address: Ipv4Addr, slot: Option<u32>) -> bool {
        let [path @ .., last] = address.octets();
        let node = self.descend(IPV4, &path);
        node.inspect(|node| claim(&node[usize::from(last)], ADDRESS, slot)).is_some()
    }

    /// Applies [`super::MapUpdate::Prefix`]. The kernel's trie needs the update too.
    pub fn set_prefix(&mut self, prefix: IpNet, slot: Option<u32>) {
        let (root, bytes): (_, &[u8]) = match prefix {
            IpNet::V4(net) => (IPV4, &net.network().octets()),
            IpNet::V6(net) => (IPV6, &net.network().octets()),
        };
        let depth = usize::from(prefix.prefix_len().saturating_sub(1) / 8).min(DEPTH_MAX - 1);
        let Some(node) = self.descend(root, &bytes[..depth]) else {
            return;
        };
        let cells = &node[usize::from(bytes[depth])..];
        match u32::from(prefix.prefix_len()) - 8 * depth as u32 {
            bits @ ..=8 => cells[..256 >> bits].iter().for_each(|cell| claim(cell, bits, slot)),
            _ => claim(&cells[0], INCOMPLETE, None),
        }
    }

    /// The number of address blocks for which no node was left.
    pub fn overflows(&self) -> u64 {
        self.overflows
    }

    /// The first address and the slot of each cell that has an answer.
    pub fn answers(&self) -> Vec<(IpAddr, u32)> {
        let (mut answers, mut pending) =
            (Vec::new(), vec![(IPV4, IPV4, [0; 16], 0), (IPV6, IPV6, [0; 16], 0)]);
        while let Some((root, node, mut bytes, depth)) = pending.pop() {
            for (byte, cell) in (0..=u8::MAX).zip(&self.nodes[node]) {
                bytes[depth] = byte;
                let ([a, b, c, d, ..], cell) = (bytes, cell.load(Relaxed));
                match cell & VALUE {
                    0 => {}
                    child if cell & IS_NODE != 0 => pending.push((root, child as usize, bytes, depth + 1)),
                    slot if root == IPV4 => answers.push(([a, b, c, d].into(), slot)),
                    slot => answers.push((bytes.into(), slot)),
                }
            }
        }
        answers
    }

    /// Returns the node at the end of `path`, and adds the missing nodes if possible.
    fn descend(&mut self, root: usize, path: &[u8]) -> Option<&'a RadixNode> {
        let nodes = self.nodes;
        path.iter().try_fold(&nodes[root], |node, byte| {
            let cell = &node[usize::from(*byte)];
            if cell.load(Relaxed) >> RANK_SHIFT < INCOMPLETE {
                let child = self.unused[root].next();
                self.overflows += u64::from(child.is_none());
                cell.store(child.map_or(INCOMPLETE << RANK_SHIFT, |child| IS_NODE | child), Release);
            }
            let cell = cell.load(Relaxed);
            (cell & IS_NODE != 0).then(|| &nodes[(cell & VALUE) as usize])
        })
    }
}

fn node_ranges(capacity: XdpSessionCapacity) -> [Range<u32>; 2] {
    let [ipv4, ipv6] = SESSIONS_PER_NODE.map(|sessions| (capacity.sessions() / sessions) as u32);
    [ROOTS..ROOTS + ipv4, ROOTS + ipv4..ROOTS + ipv4 + ipv6]
}

/// Writes a cell unless it has a higher rank, as a node always has. [`super::SLOW_PATH`] becomes no answer.
fn claim(cell: &AtomicU32, rank: u32, slot: Option<u32>) {
    if cell.load(Relaxed) >> RANK_SHIFT <= rank {
        // A program that sees the slot's number must see its contents too.
        cell.store(rank << RANK_SHIFT | slot.filter(|slot| *slot <= VALUE).unwrap_or(0), Release);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::xdp::SLOW_PATH;

    fn memory(capacity: XdpSessionCapacity) -> Vec<RadixNode> {
        let node = |_| [const { AtomicU32::new(0) }; 256];
        (0..AddressIndex::nodes(capacity)).map(node).collect()
    }

    /// As `walk_index` of `lookup.h`.
    fn find(nodes: &[RadixNode], address: IpAddr) -> Option<u32> {
        let (mut number, bytes) = match address {
            IpAddr::V4(address) => (IPV4, address.octets().to_vec()),
            IpAddr::V6(address) => (IPV6, address.octets().to_vec()),
        };
        let mut cells = bytes.into_iter().take(DEPTH_MAX).map(|byte| {
            let cell = nodes[number][usize::from(byte)].load(Relaxed);
            number = (cell & VALUE) as usize;
            cell
        });
        Some(cells.find(|cell| cell & IS_NODE == 0)? & VALUE).filter(|slot| *slot != 0)
    }

    #[test]
    fn dual_stack_sessions_from_pools_fit_up_to_the_capacity() {
        let capacity = XdpSessionCapacity::new(2_000);
        let nodes = memory(capacity);
        let mut index = AddressIndex::new(&nodes, capacity);
        for number in 0..2_000_u16 {
            let ([high, low], slot) = (number.to_be_bytes(), Some(2 * u32::from(number) + 1));
            let address = Ipv4Addr::new(100, 64, high, low);
            assert!(index.set_address(address, slot));
            index.set_prefix(IpAddr::from(address).into(), Some(SLOW_PATH));
            assert_eq!(find(&nodes, address.into()), slot);
            for prefix in [format!("2001:db8:0:{number:x}::/64"), format!("3fff:0:{number:x}::/48")] {
                let prefix: IpNet = prefix.parse().expect("a prefix");
                index.set_prefix(prefix, slot);
                assert_eq!(find(&nodes, prefix.broadcast()), slot);
            }
        }
        assert_eq!(index.overflows(), 0);
    }

    /// Prefixes that often contain each other.
    fn prefix() -> impl Strategy<Value = IpNet> {
        let ipv4 = (any::<u32>(), 0..=32_u8)
            .prop_map(|(bits, length)| (IpAddr::V4((bits & 0x0101_8181).into()), length));
        let ipv6 = (any::<u128>(), 46..=68_u8)
            .prop_map(|(bits, length)| (IpAddr::V6((bits & (0x0181_8180 << 56)).into()), length));
        prop_oneof![ipv4, ipv6].prop_map(|(address, length)| IpNet::new_assert(address, length))
    }

    proptest! {
        #[test]
        fn any_answer_is_the_longest_match(
            sessions in 0..1_000_u32,
            prefixes in prop::collection::vec(prefix(), 16),
            changes in prop::collection::vec((0..16_usize, 0..4_usize), 40),
        ) {
            let capacity = XdpSessionCapacity::new(sessions);
            let nodes = memory(capacity);
            let (mut index, mut model) = (AddressIndex::new(&nodes, capacity), BTreeMap::new());
            for (slot, (at, kind)) in (1..).step_by(2).zip(changes) {
                let slot = [None, Some(SLOW_PATH), Some(slot), Some(slot)][kind];
                index.set_prefix(prefixes[at], slot);
                model.insert(prefixes[at].trunc(), slot);
                for address in prefixes.iter().map(IpNet::addr) {
                    let matches = model.iter().filter(|(net, slot)| slot.is_some() && net.contains(&address));
                    let longest = matches.max_by_key(|(net, _)| net.prefix_len()).and_then(|(_, slot)| *slot);
                    prop_assert!([None, longest].contains(&find(&nodes, address)));
                }
            }
        }
    }
}
