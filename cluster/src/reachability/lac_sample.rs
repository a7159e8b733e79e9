//! Selects the LACs whose routes a node checks for reachability.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use crate::limits::ROUTE_LACS_MAX;

/// Up to [`ROUTE_LACS_MAX`] LACs, each with the local address of its tunnel. They are chosen by a hash of their
/// address, so all nodes check the same LACs, spread over different networks.
#[derive(Clone, Debug, Default)]
pub struct Sample(BTreeMap<IpAddr, IpAddr>);

impl Sample {
    /// Selects the sample from the (LAC, local address) pairs of all established tunnels, which may contain
    /// duplicates. With `keep`, no LAC is added while any LAC of the current sample still has a tunnel.
    pub fn renew(&mut self, tunnels: impl IntoIterator<Item = (IpAddr, IpAddr)>, keep: bool) {
        let mut still = BTreeSet::new();
        let mut chosen = BTreeMap::new();
        for (lac, own) in tunnels {
            if self.0.contains_key(&lac) {
                still.insert(lac);
            }
            let key = (score(lac), lac);
            let is_full = chosen.len() == ROUTE_LACS_MAX;
            if is_full && chosen.last_key_value().is_some_and(|(last, _)| key > *last) {
                continue;
            }
            chosen.entry(key).or_insert(own);
            if chosen.len() > ROUTE_LACS_MAX {
                chosen.pop_last();
            }
        }
        if keep && !still.is_empty() {
            self.0.retain(|lac, _| still.contains(lac));
        } else {
            self.0 = chosen.into_iter().map(|((_, lac), own)| (lac, own)).collect();
        }
    }

    /// Returns `true` if no LAC has an established tunnel, or no sample has been selected yet.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the sampled LACs, each with its local address.
    pub fn iter(&self) -> impl Iterator<Item = (IpAddr, IpAddr)> {
        self.0.iter().map(|(lac, own)| (*lac, *own))
    }
}

fn score(lac: IpAddr) -> u64 {
    let mut hasher = DefaultHasher::new();
    lac.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn lacs(from: u16, to: u16) -> Vec<(IpAddr, IpAddr)> {
        let lac = |number: u16| IpAddr::from([10, 10, number.to_be_bytes()[0], number.to_be_bytes()[1]]);
        (from..to).map(|number| (lac(number), LOCAL_ADDRESS)).collect()
    }

    fn chosen(sample: &Sample) -> Vec<(IpAddr, IpAddr)> {
        sample.iter().collect()
    }

    #[test]
    fn sample_is_independent_of_tunnel_order_and_duplicates() {
        let (mut one, mut other) = (Sample::default(), Sample::default());
        one.renew(lacs(0, 1_000), false);
        other.renew(lacs(0, 1_000).into_iter().rev().chain(lacs(0, 1_000)), false);
        assert_eq!(chosen(&one).len(), ROUTE_LACS_MAX);
        assert_eq!(chosen(&one), chosen(&other));
    }

    #[test]
    fn sample_with_keep_set_drops_departed_lacs_but_adds_none() {
        let mut sample = Sample::default();
        sample.renew(lacs(0, 2), true);
        assert_eq!(chosen(&sample), lacs(0, 2), "no LAC was chosen yet");
        sample.renew(lacs(1, 9), true);
        assert_eq!(chosen(&sample), lacs(1, 2));
        sample.renew(lacs(1, 9), false);
        assert_eq!(chosen(&sample), lacs(1, 9));
        sample.renew(lacs(20, 22), true);
        assert_eq!(chosen(&sample), lacs(20, 22), "none of them is left");
        sample.renew([], true);
        assert_eq!(chosen(&sample), []);
    }
}
