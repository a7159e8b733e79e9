//! Reserves a free address in each prefix of the pools, as the source of a probe.
//!
//! Like a login's reservation, it binds only this node. If another member assigns the address, the next round has a new
//! one. The last free address of a prefix is used without a reservation, so that no login is refused for a probe.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_aaa::{Pools, PrefixAllocator};
use holdfast_control::actors::context::NodeHandles;
use ipnet::IpNet;

/// How many addresses of a network are examined for a free one.
const CANDIDATES_MAX: usize = 1 << 16;

/// A prefix of a pool, and the prefix length that a session gets from it.
type Network = (IpNet, u8);

/// The reservations end when it is dropped.
pub(super) struct ProbeSources<'a> {
    shared: &'a NodeHandles,
    chosen: BTreeMap<IpNet, IpNet>,
    reserved: Vec<IpNet>,
}

impl<'a> ProbeSources<'a> {
    pub(super) fn new(shared: &'a NodeHandles) -> Self {
        Self { shared, chosen: BTreeMap::new(), reserved: Vec::new() }
    }

    pub(super) fn of(&self, net: IpNet) -> Option<IpAddr> {
        self.chosen.get(&net).map(IpNet::addr)
    }

    /// Finds a source for each network that has none, or whose source has gone to a session.
    pub(super) fn reserve(&mut self, networks: &[Network]) {
        let subscribers = &self.shared.engine.subscribers;
        let (mut pools, mut prefixes) = (subscribers.lock_pools(), subscribers.lock_prefixes());
        let (pools, prefixes) = (&mut pools.default, &mut prefixes.default);
        self.chosen.retain(|_, source| !is_held(pools, prefixes, *source));
        for network in networks {
            if let Entry::Vacant(entry) = self.chosen.entry(network.0) {
                let mut free = free_units(pools, prefixes, *network, rand::random());
                let Some(source) = free.next() else { continue };
                entry.insert(source);
                self.reserved.extend(free.next().map(|_| source));
            }
        }
        set_probed(pools, prefixes, &self.reserved, true);
    }
}

impl Drop for ProbeSources<'_> {
    fn drop(&mut self) {
        let subscribers = &self.shared.engine.subscribers;
        set_probed(
            &mut subscribers.lock_pools().default,
            &mut subscribers.lock_prefixes().default,
            &self.reserved,
            false,
        );
    }
}

fn set_probed(pools: &mut Pools, prefixes: &mut PrefixAllocator, units: &[IpNet], is_probed: bool) {
    pools.withhold(|addresses| {
        prefixes.withhold(|prefixes| {
            for unit in units {
                match (unit, is_probed) {
                    (IpNet::V4(net), true) => addresses.probed.insert(net.addr()),
                    (IpNet::V4(net), false) => addresses.probed.remove(&net.addr()),
                    (IpNet::V6(net), true) => prefixes.probed.insert(net.trunc()),
                    (IpNet::V6(net), false) => prefixes.probed.remove(&net.trunc()),
                };
            }
        });
    });
}

fn is_held(pools: &Pools, prefixes: &PrefixAllocator, unit: IpNet) -> bool {
    match unit {
        IpNet::V4(net) => pools.holder(net.addr()).is_some(),
        IpNet::V6(net) => prefixes.claimant(net.trunc()).is_some(),
    }
}

/// The free addresses or prefixes of a network, from a random one on. Each has the address of a host within it.
fn free_units(
    pools: &Pools,
    prefixes: &PrefixAllocator,
    (net, unit): Network,
    start: u128,
) -> impl Iterator<Item = IpNet> {
    let candidate = move |index: usize| match net {
        IpNet::V4(net) => {
            let host = (start as u32).wrapping_add(index as u32) & net.hostmask().to_bits();
            let address = Ipv4Addr::from_bits(net.network().to_bits() | host);
            (holdfast_config::is_host(net, address) && pools.is_dynamic(address))
                .then(|| IpAddr::V4(address).into())
        }
        IpNet::V6(net) => {
            let step = (index as u128).unbounded_shl(128 - u32::from(unit));
            let address = Ipv6Addr::from_bits(
                net.network().to_bits() | start.wrapping_add(step) & net.hostmask().to_bits(),
            );
            ipnet::Ipv6Net::new(address, unit)
                .ok()
                .filter(|it| prefixes.is_dynamic(it.trunc()))
                .map(IpNet::V6)
        }
    };
    let size = 1_usize.checked_shl(unit.saturating_sub(net.prefix_len()).into()).unwrap_or(usize::MAX);
    (0..size.min(CANDIDATES_MAX)).filter_map(candidate).filter(|unit| !is_held(pools, prefixes, *unit))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_aaa::AllocationRequest;
    use holdfast_config::Config;

    use super::*;

    #[test]
    fn login_gets_a_reserved_source_only_after_the_probe() {
        let text =
            "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.8/29']\n[[lac]]\nname = 'l'\nhost_name = '*'\n";
        let config = Config::parse("h.toml".as_ref(), text, []).unwrap();
        let (mut pools, mut prefixes) = (Pools::new(&config.pools, &[]), PrefixAllocator::default());
        let source = free_units(&pools, &prefixes, ("100.64.0.8/29".parse().unwrap(), 32), 3).next().unwrap();
        let request = AllocationRequest {
            group: holdfast_protocol::Group::new(0),
            is_own: &|_| true,
            horizon: u64::MAX,
        };
        let logins = |pools: &mut Pools| {
            Vec::from_iter(std::iter::from_fn(|| pools.reserve(Duration::ZERO, None, "ann", request).ok()))
        };
        set_probed(&mut pools, &mut prefixes, &[source], true);
        assert_eq!(logins(&mut pools).len(), 4, "six hosts, without the gateway and the source");
        set_probed(&mut pools, &mut prefixes, &[source], false);
        assert_eq!(logins(&mut pools), [source.addr()]);
    }
}
