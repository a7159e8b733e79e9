//! Finds overlapping networks without comparing every pair, because a configuration may have hundreds of
//! thousands.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

/// Networks of both families, each with a value.
#[derive(Clone, Debug)]
pub struct NetIndex<V> {
    values: BTreeMap<IpNet, V>,
    /// The prefix lengths that occur, so that a lookup tries only those.
    lengths: BTreeSet<u8>,
}

impl<V> Default for NetIndex<V> {
    fn default() -> Self {
        Self { values: BTreeMap::new(), lengths: BTreeSet::new() }
    }
}

impl<V> NetIndex<V> {
    /// Inserts `net` with `value` unless it is already present, and returns the stored value.
    pub fn add(&mut self, net: impl Into<IpNet>, value: V) -> &mut V {
        let net = net.into().trunc();
        self.lengths.insert(net.prefix_len());
        self.values.entry(net).or_insert(value)
    }

    /// The networks that contain `net`, itself included, the widest first.
    pub fn containing(&self, net: impl Into<IpNet>) -> impl Iterator<Item = (IpNet, &V)> {
        let net = net.into();
        self.lengths.range(..=net.prefix_len()).filter_map(move |length| {
            let wider = IpNet::new(net.addr(), *length).ok()?.trunc();
            Some((wider, self.values.get(&wider)?))
        })
    }

    /// The networks that share an address with `net`: those that contain it, then those inside it.
    pub fn overlapping(&self, net: impl Into<IpNet>) -> impl Iterator<Item = (IpNet, &V)> {
        let net = net.into().trunc();
        let inside = self.values.range(net..=IpNet::from(net.broadcast()));
        let inside = inside.filter(move |(other, _)| **other != net);
        self.containing(net).chain(inside.map(|(other, value)| (*other, value)))
    }
}

impl<N: Into<IpNet>, V> FromIterator<(N, V)> for NetIndex<V> {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(entries: I) -> Self {
        let mut index = Self::default();
        for (net, value) in entries {
            index.add(net, value);
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use proptest::prelude::*;

    use super::*;

    /// Generates networks from a small range, so that they often overlap.
    fn net() -> impl Strategy<Value = IpNet> {
        (any::<bool>(), 0..32_u8, 0..6_u8).prop_map(|(is_v4, host, host_bits)| {
            let net = match is_v4 {
                true => IpNet::new(Ipv4Addr::from(u32::from(host)).into(), 32 - host_bits),
                false => IpNet::new(Ipv6Addr::from(u128::from(host)).into(), 128 - host_bits),
            };
            net.expect("a valid length").trunc()
        })
    }

    proptest! {
        #[test]
        fn overlap_lookup_matches_a_linear_search(all in prop::collection::btree_set(net(), 0..20), net in net()) {
            let index: NetIndex<()> = all.iter().map(|net| (*net, ())).collect();
            let found: Vec<IpNet> = index.overlapping(net).map(|(net, ())| net).collect();
            let expected = all.into_iter().filter(|other| other.contains(&net) || net.contains(other));
            prop_assert_eq!(found, expected.collect::<Vec<_>>());
        }
    }
}
