//! Addresses and routes that must not be assigned to a subscriber: the node's own addresses, and reserved
//! ranges.
//!
//! A route to the node's L2TP address would send the tunnels into themselves. A loopback route or a default
//! route would capture the host's own traffic. Assignments from the configuration and from RADIUS are
//! therefore checked here before they are used.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;

use ipnet::IpNet;

use crate::AddressSpace;
use crate::Config;

mod index;

pub use index::NetIndex;

/// The maximum number of routes of one session.
pub const ROUTES_MAX: usize = 64;

/// The special-purpose ranges that no internet host may use (RFC 6890), each with its description.
const RESERVED_RANGES: [(&str, &str); 10] = [
    ("0.0.0.0/8", "the reserved range 0.0.0.0/8"),
    ("127.0.0.0/8", "the loopback range"),
    ("169.254.0.0/16", "the link-local range"),
    ("224.0.0.0/4", "the multicast range"),
    ("240.0.0.0/4", "a reserved range"),
    ("::/127", "the unspecified and loopback addresses"),
    ("::ffff:0:0/96", "the IPv4-mapped range"),
    ("fe80::/10", "the link-local range"),
    ("ff00::/8", "the multicast range"),
    ("fec0::/10", "a reserved range"),
];

/// If a network contains several infrastructure addresses, at most this many are compared to choose the one
/// that the error names.
const CANDIDATES_MAX: usize = 64;

/// The addresses of this node, the other members and the routers. Each has its insertion order and a
/// description for error messages.
#[derive(Clone, Debug, Default)]
pub struct InfrastructureAddresses {
    addresses: BTreeMap<IpAddr, (usize, String)>,
    /// In a VRF, a hub site may have a summary or the default route, which contains these addresses.
    allows_summaries: bool,
}

impl InfrastructureAddresses {
    /// Collects the addresses from the configuration, including the pools' gateways.
    pub fn of(config: &Config) -> Self {
        Self::in_space(config.default_space())
    }

    /// Like [`Self::of`], for any VRF.
    pub fn in_space(space: AddressSpace<'_>) -> Self {
        let mut own = Self::hosts_in(space);
        for pool in space.pools() {
            let text = format!("the gateway of the pool \"{}\"", pool.name);
            own = own.and(pool.gateway.into(), &text);
        }
        own
    }

    /// Like [`Self::but_gateways`], for any VRF.
    pub(crate) fn hosts_in(space: AddressSpace<'_>) -> Self {
        let Some(vrf) = space.vrf else {
            return Self::but_gateways(space.config);
        };
        let none = Self { allows_summaries: true, ..Self::default() };
        let own =
            vrf.neighbours.iter().fold(none, |own, router| own.and(*router, "a BGP neighbour of the VRF"));
        let gateway = vrf.gateway.filter(|gateway| space.pools().all(|pool| pool.gateway != *gateway));
        gateway.into_iter().fold(own, |own, gateway| own.and(gateway.into(), "the gateway of the VRF"))
    }

    /// Like [`Self::of`], but without the pools' gateways. No pool may contain any of these addresses.
    pub(crate) fn but_gateways(config: &Config) -> Self {
        let mut own = BTreeMap::new();
        let mut note = |address: IpAddr, what: String| {
            if !address.is_unspecified() {
                let rank = own.len();
                own.entry(address).or_insert((rank, what));
            }
        };
        for listen in &config.node.listen {
            note(listen.ip(), "this node's address in node.listen".to_owned());
        }
        if let Some(anycast) = &config.anycast {
            for address in &anycast.addresses {
                note(*address, "the anycast address".to_owned());
            }
            for address in &anycast.neighbours {
                note(*address, "a router in anycast.neighbours".to_owned());
            }
        }
        if let Some(cluster) = &config.cluster {
            note(cluster.listen.ip(), "this node's address in cluster.listen".to_owned());
        }
        for member in &config.members {
            if let Some(ip) = member.address.ip() {
                note(ip, format!("the address of member {}", member.id));
            }
        }
        Self { addresses: own, allows_summaries: false }
    }

    /// Adds an address, such as that of the subscriber's LAC. `what` describes it.
    pub fn and(mut self, address: IpAddr, what: &str) -> Self {
        let rank = self.addresses.len();
        self.addresses.entry(address).or_insert_with(|| (rank, what.to_owned()));
        self
    }

    /// Returns the earliest added address within `net`, and its description.
    pub fn within(&self, net: &IpNet) -> Option<(IpAddr, &str)> {
        let within = self.addresses.range(net.network()..=net.broadcast());
        let (address, (_, what)) = within.take(CANDIDATES_MAX).min_by_key(|(_, (rank, _))| *rank)?;
        Some((*address, what))
    }

    /// Returns the reason why `net` cannot be assigned to a subscriber, or `None` if it can.
    pub fn forbids(&self, net: &IpNet) -> Option<String> {
        if net.prefix_len() == 0 {
            return (!self.allows_summaries).then(|| "it is the default route".to_owned());
        }
        if let Some((address, what)) = self.within(net).filter(|_| !self.allows_summaries || is_host(net)) {
            return Some(match net.addr() == address && is_host(net) {
                true => format!("it is {what}"),
                false => format!("it contains {address}, {what}"),
            });
        }
        overlapping_reserved_range(net).map(|name| format!("it overlaps {name}"))
    }
}

/// Returns the description of a reserved range that `net` overlaps, if any.
pub fn overlapping_reserved_range(net: &IpNet) -> Option<&'static str> {
    static PARSED: LazyLock<Vec<IpNet>> = LazyLock::new(|| reserved_ranges().collect());
    let overlaps = |other: &IpNet| other.contains(net) || net.contains(other);
    PARSED.iter().position(overlaps).map(|at| RESERVED_RANGES[at].1)
}

/// Returns all reserved ranges.
pub fn reserved_ranges() -> impl Iterator<Item = IpNet> {
    let parse = |net: &str| net.parse().expect("built-in networks are valid");
    RESERVED_RANGES.iter().map(move |(net, _)| parse(net))
}

fn is_host(net: &IpNet) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ranges_are_valid_prefixes() {
        for (net, _) in RESERVED_RANGES {
            assert!(net.parse::<IpNet>().is_ok(), "{net}");
        }
    }
}
