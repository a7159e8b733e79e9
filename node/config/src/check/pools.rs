//! Checks the IPv4 prefixes and gateways of `[[pool]]`.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::load::read::Reader;
use crate::values::reserved_networks::NetIndex;
use crate::{Config, PoolConfig};

/// Shortest prefix of a pool: 4 million addresses, the whole of RFC 6598.
const SHORTEST_PREFIX: u8 = 10;

pub(super) fn pools(config: &Config, reader: &Reader) {
    if config.pools.is_empty() && config.pseudowires.is_empty() {
        reader.mistake("pool", "at least one [[pool]] is required for subscriber addresses");
    }
    let mut by_vrf = HashMap::<_, NetIndex<_>>::new();
    for (index, pool) in config.pools.iter().enumerate() {
        let earlier = by_vrf.entry(pool.vrf_name()).or_default();
        let key = format!("pool[{index}].prefixes");
        let lists = ["prefixes", "link_prefixes", "delegated_prefixes"];
        let wrong = |list| reader.is_wrong(&format!("pool[{index}].{list}"));
        if pool.prefixes.is_empty() && pool.ipv6.is_empty() && !lists.into_iter().any(wrong) {
            reader.mistake(&key, "needs at least one prefix");
        }
        for (position, prefix) in pool.prefixes.iter().enumerate() {
            let key = format!("{key}[{position}]");
            if prefix.prefix_len() < SHORTEST_PREFIX {
                reader.mistake(
                    &key,
                    format!("{prefix} is too large; the shortest allowed prefix is /{SHORTEST_PREFIX}"),
                );
            }
            if let Some((other, name)) = earlier.overlapping(*prefix).next() {
                reader.mistake(&key, format!("{prefix} overlaps {other} of the pool \"{name}\""));
            }
            earlier.add(*prefix, &pool.name);
        }
        if !reader.is_wrong(&format!("pool[{index}].prefixes")) {
            gateway(index, pool, reader);
        }
    }
}

fn gateway(index: usize, pool: &PoolConfig, reader: &Reader) {
    let key = format!("pool[{index}].gateway");
    let PoolConfig { gateway, prefixes, .. } = pool;
    let gateway = *gateway;
    let inside = prefixes.iter().any(|prefix| is_host(*prefix, gateway));
    let counts = inside && !pool.skips(gateway);
    if !prefixes.is_empty() && unusable(gateway) {
        reader.mistake(&key, format!("{gateway} cannot be a gateway: it is not a unicast address"));
    } else if prefixes.iter().any(|prefix| prefix.contains(&gateway)) && !inside {
        reader.mistake(&key, format!("{gateway} is the network or the broadcast address of its prefix"));
    } else if !prefixes.is_empty() && pool.hosts() <= u64::from(counts) {
        reader.mistake(
            &key,
            "leaves no address for subscribers; use a larger prefix, or a gateway outside the prefix",
        );
    }
}

/// Whether `address` is in `prefix` and is neither its network nor its broadcast address. A /31 or /32 has no
/// such addresses.
pub fn is_host(prefix: Ipv4Net, address: Ipv4Addr) -> bool {
    let ends = prefix.prefix_len() < 31 && (address == prefix.network() || address == prefix.broadcast());
    prefix.contains(&address) && !ends
}

/// Whether an address ends in .0 or .255. Old routers, firewalls and servers treat it as a network or
/// broadcast address, so it is assigned last.
pub fn ends_in_0_or_255(address: Ipv4Addr) -> bool {
    matches!(address.octets()[3], 0 | 255)
}

impl PoolConfig {
    /// Whether `skip_0_and_255` excludes this address from the pool.
    pub fn skips(&self, address: Ipv4Addr) -> bool {
        self.skip_0_and_255 && ends_in_0_or_255(address)
    }

    /// Returns the number of usable host addresses, including the gateway if it is inside a prefix.
    pub fn hosts(&self) -> u64 {
        self.prefixes.iter().map(|prefix| self.hosts_of(*prefix)).sum()
    }

    fn hosts_of(&self, prefix: Ipv4Net) -> u64 {
        let all = 1_u64 << (32 - prefix.prefix_len());
        let ends = [prefix.network(), prefix.broadcast()];
        let mut hosts = if prefix.prefix_len() < 31 { all - 2 } else { all };
        if self.skip_0_and_255 {
            // Each /24 has two such addresses. The network and broadcast addresses have already been
            // subtracted.
            hosts -= match prefix.prefix_len() {
                ..24 => 2 * (all / 256) - 2,
                24..31 => 0,
                31 => ends.iter().filter(|end| ends_in_0_or_255(**end)).count() as u64,
                _ => u64::from(ends_in_0_or_255(ends[0])),
            };
        }
        hosts
    }
}

fn unusable(address: Ipv4Addr) -> bool {
    address.is_unspecified() || address.is_multicast() || address.is_broadcast()
}
