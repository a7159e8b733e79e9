//! Maps subscriber addresses to sessions, by exact IPv4 address or by longest prefix match.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

use super::cow::CowMap;

/// A fast hasher for keys that an attacker cannot choose: the IDs and addresses that this cluster assigns.
///
/// It uses one multiplication instead of SipHash, because every packet needs a lookup.
pub type BuildTrustedKeyHasher = BuildHasherDefault<rustc_hash::FxHasher>;

/// A hash map whose keys an attacker cannot choose. See [`BuildTrustedKeyHasher`].
pub type TrustedKeyMap<K, V> = HashMap<K, V, BuildTrustedKeyHasher>;

/// The preference among sessions with the same prefix; the lowest wins. It compares the metric, the opening
/// time (newest first) and the IDs, so that every node picks the same session.
pub type RoutePreference = (u32, Reverse<u64>, u32);

/// The session that a prefix is routed to. Packed like [`PackedNetworkAddress`] to save memory, because every
/// forwarding table has several for each session.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(4))]
struct RouteTarget {
    session: u32,
    rank: RoutePreference,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(Rust, packed(4))]
struct PackedNetworkAddress(u128);

/// Bonding looks at this many backup routes of a network. Any number of sessions can have the same route.
const BACKUPS_SEARCHED: usize = 2 * crate::bond::BOND_LINES_MAX;

/// The prefixes of one family, by length, the longest first. Few lengths are in use, so a lookup is a few probes.
#[derive(Clone, Debug, Default)]
struct PrefixTable {
    by_length: Vec<(u8, CowMap<PackedNetworkAddress, RouteTarget>)>,
    /// Backup routes: other sessions with the same prefix but a worse rank. They are rare.
    backups: CowMap<(u8, u128), Vec<RouteTarget>>,
}

impl PrefixTable {
    fn insert(&mut self, length: u8, network: u128, new: RouteTarget) {
        let at = match self.by_length.binary_search_by(|(other, _)| length.cmp(other)) {
            Ok(at) => at,
            Err(at) => {
                self.by_length.insert(at, (length, CowMap::default()));
                at
            }
        };
        let networks = &mut self.by_length[at].1;
        let loser = match networks.get_mut(&PackedNetworkAddress(network)) {
            None => networks.insert(PackedNetworkAddress(network), new),
            Some(held) if held.session == new.session => {
                *held = new;
                None
            }
            Some(held) if { new.rank } < { held.rank } => Some(std::mem::replace(held, new)),
            Some(_) => Some(new),
        };
        if let Some(loser) = loser {
            match self.backups.get_mut(&(length, network)) {
                Some(waiting) => waiting.push(loser),
                None => _ = self.backups.insert((length, network), vec![loser]),
            }
        }
    }

    /// Removes the route of `session` for a prefix. If that route was active, the best backup route replaces
    /// it.
    fn remove(&mut self, length: u8, network: u128, session: u32) {
        let next = self.next_backup(length, network, session);
        let Ok(at) = self.by_length.binary_search_by(|(other, _)| length.cmp(other)) else {
            return;
        };
        let networks = &mut self.by_length[at].1;
        if networks.get(&PackedNetworkAddress(network)).is_some_and(|held| held.session == session) {
            if let Some(next) = next {
                networks.insert(PackedNetworkAddress(network), next);
                self.remove_backup(length, network, next.session);
            } else {
                networks.remove(&PackedNetworkAddress(network));
            }
        }
        if self.by_length[at].1.is_empty() {
            self.by_length.remove(at);
        }
    }

    /// Removes `session` from a prefix's backup routes, and returns the best remaining one.
    fn next_backup(&mut self, length: u8, network: u128, session: u32) -> Option<RouteTarget> {
        self.remove_backup(length, network, session);
        let waiting = self.backups.get(&(length, network))?;
        waiting.iter().min_by_key(|held| held.rank).copied()
    }

    fn remove_backup(&mut self, length: u8, network: u128, session: u32) {
        if let Some(waiting) = self.backups.get_mut(&(length, network)) {
            waiting.retain(|held| held.session != session);
            if waiting.is_empty() {
                self.backups.remove(&(length, network));
            }
        }
    }

    fn active(&self, address: fn(u128) -> IpAddr) -> impl Iterator<Item = (IpNet, u32)> {
        self.by_length.iter().flat_map(move |(length, networks)| {
            networks.iter().map(move |(net, held)| (IpNet::new_assert(address(net.0), *length), held.session))
        })
    }

    /// The active route and the backup routes of exactly this prefix.
    fn targets(&self, length: u8, network: u128) -> Option<(RouteTarget, &[RouteTarget])> {
        let (_, networks) = self.by_length.iter().find(|(other, _)| *other == length)?;
        let active = *networks.get(&PackedNetworkAddress(network))?;
        let backups = self.backups.get(&(length, network)).map_or(&[][..], Vec::as_slice);
        Some((active, &backups[..backups.len().min(BACKUPS_SEARCHED)]))
    }

    /// The [`Self::targets`] of the longest match.
    fn matching_targets(&self, address: u128, width: u8) -> Option<(RouteTarget, &[RouteTarget])> {
        self.by_length.iter().find_map(|(length, _)| {
            let mask = u128::MAX.checked_shl(u32::from(width - length)).unwrap_or(0);
            self.targets(*length, address & mask)
        })
    }

    fn find(&self, address: u128, width: u8) -> Option<u32> {
        self.find_longer(address, width, None)
    }

    /// Finds the longest match among the prefixes that are longer than `than`.
    fn find_longer(&self, address: u128, width: u8, than: Option<u8>) -> Option<u32> {
        let mut longer = self.by_length.iter().take_while(|(length, _)| Some(*length) > than);
        longer.find_map(|(length, networks)| {
            let mask = u128::MAX.checked_shl(u32::from(width - length)).unwrap_or(0);
            networks.get(&PackedNetworkAddress(address & mask)).map(|held| held.session)
        })
    }
}

/// The routing table from addresses and prefixes to session indexes.
#[derive(Clone, Debug, Default)]
pub struct Routes {
    hosts: CowMap<u32, u32>,
    /// Ranks the sessions that share an address. `hosts` has the winner, so lookups never come here.
    shared_hosts: PrefixTable,
    prefixes_v4: PrefixTable,
    prefixes_v6: PrefixTable,
}

impl Routes {
    /// Routes `address` to `session`, replacing any previous session.
    pub(crate) fn insert_host(&mut self, address: Ipv4Addr, session: u32) {
        self.hosts.insert(address.to_bits(), session);
    }

    /// Adds a route for an address that several sessions may have. The lowest rank wins.
    pub(crate) fn insert_shared_host(&mut self, address: Ipv4Addr, session: u32, rank: RoutePreference) {
        self.shared_hosts.insert(32, address.to_bits().into(), RouteTarget { session, rank });
        self.select_host(address.to_bits());
    }

    /// Removes the route of `session` for `address`. If it shared the address, the session with the next rank
    /// takes over.
    pub(crate) fn remove_host(&mut self, address: Ipv4Addr, session: u32) {
        self.shared_hosts.remove(32, address.to_bits().into(), session);
        if self.hosts.get(&address.to_bits()) == Some(&session) {
            self.select_host(address.to_bits());
        }
    }

    fn select_host(&mut self, address: u32) {
        match self.shared_hosts.find(address.into(), 32) {
            Some(session) => self.hosts.insert(address, session),
            None => self.hosts.remove(&address),
        };
    }

    /// Adds a route for `prefix`. If several sessions have the prefix, the lowest rank wins.
    pub(crate) fn insert_prefix(&mut self, prefix: IpNet, session: u32, rank: RoutePreference) {
        let new = RouteTarget { session, rank };
        match prefix.trunc() {
            IpNet::V4(net) => self.prefixes_v4.insert(net.prefix_len(), net.network().to_bits().into(), new),
            IpNet::V6(net) => self.prefixes_v6.insert(net.prefix_len(), net.network().to_bits(), new),
        }
    }

    /// Removes the route of `session` for `prefix`. The session with the next rank takes over.
    pub(crate) fn remove_prefix(&mut self, prefix: IpNet, session: u32) {
        match prefix.trunc() {
            IpNet::V4(net) => {
                self.prefixes_v4.remove(net.prefix_len(), net.network().to_bits().into(), session)
            }
            IpNet::V6(net) => self.prefixes_v6.remove(net.prefix_len(), net.network().to_bits(), session),
        }
    }

    /// All subscribers' own addresses, each with its session.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (Ipv4Addr, u32)> {
        self.hosts.iter().map(|(address, session)| (Ipv4Addr::from(*address), *session))
    }

    /// All prefixes, each with the session that it is routed to.
    pub(crate) fn prefixes(&self) -> impl Iterator<Item = (IpNet, u32)> {
        let v4 = self.prefixes_v4.active(|bits| IpAddr::V4((bits as u32).into()));
        v4.chain(self.prefixes_v6.active(|bits| IpAddr::V6(bits.into())))
    }

    /// The session whose own address this is.
    pub fn owner(&self, address: Ipv4Addr) -> Option<u32> {
        self.hosts.get(&address.to_bits()).copied()
    }

    /// Returns the session that has exactly this prefix.
    pub fn holder(&self, prefix: IpNet) -> Option<u32> {
        let (prefixes, network) = match prefix.trunc() {
            IpNet::V4(net) => (&self.prefixes_v4, net.network().to_bits().into()),
            IpNet::V6(net) => (&self.prefixes_v6, net.network().to_bits()),
        };
        let mut lengths = prefixes.by_length.iter();
        let (_, networks) = lengths.find(|(length, _)| *length == prefix.prefix_len())?;
        networks.get(&PackedNetworkAddress(network)).map(|held| held.session)
    }

    /// If `destination` is routed to `session`, returns the other sessions that have that route with the same metric.
    pub(crate) fn equals_of(&self, session: u32, destination: IpAddr) -> impl Iterator<Item = u32> + Clone {
        let targets = match destination {
            IpAddr::V4(address) if self.owner(address).is_some() => {
                self.shared_hosts.targets(32, address.to_bits().into())
            }
            IpAddr::V4(address) => self.prefixes_v4.matching_targets(address.to_bits().into(), 32),
            IpAddr::V6(address) => self.prefixes_v6.matching_targets(address.to_bits(), 128),
        };
        let targets = targets.filter(|(active, _)| active.session == session);
        let (metric, backups) = targets.map_or((0, &[][..]), |(active, backups)| (active.rank.0, backups));
        backups.iter().filter(move |other| other.rank.0 == metric).map(|other| other.session)
    }

    /// The sessions that have this shared address or one of these prefixes, with any metric. A session can repeat.
    pub(crate) fn sharing(&self, address: Option<Ipv4Addr>, prefixes: &[IpNet]) -> impl Iterator<Item = u32> {
        let of_address = address.and_then(|address| self.shared_hosts.targets(32, address.to_bits().into()));
        let of_prefixes = prefixes.iter().filter_map(|prefix| match prefix.trunc() {
            IpNet::V4(net) => self.prefixes_v4.targets(net.prefix_len(), net.network().to_bits().into()),
            IpNet::V6(net) => self.prefixes_v6.targets(net.prefix_len(), net.network().to_bits()),
        });
        let targets = of_prefixes.chain(of_address);
        targets
            .flat_map(|(active, backups)| backups.iter().map(|other| other.session).chain([active.session]))
    }

    /// Returns whether a host route, or a prefix longer than `length`, matches `address`.
    pub(crate) fn has_longer(&self, address: IpAddr, length: u8) -> bool {
        match address {
            IpAddr::V4(address) => {
                self.owner(address).is_some()
                    || self.prefixes_v4.find_longer(address.to_bits().into(), 32, Some(length)).is_some()
            }
            IpAddr::V6(address) => {
                self.prefixes_v6.find_longer(address.to_bits(), 128, Some(length)).is_some()
            }
        }
    }

    /// The session to which a packet for `destination` goes.
    pub fn find(&self, destination: IpAddr) -> Option<u32> {
        match destination {
            IpAddr::V4(address) => {
                self.owner(address).or_else(|| self.prefixes_v4.find(address.to_bits().into(), 32))
            }
            IpAddr::V6(address) => self.prefixes_v6.find(address.to_bits(), 128),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANK: RoutePreference = (1, Reverse(0), 0);

    fn find(routes: &Routes, address: &str) -> Option<u32> {
        routes.find(address.parse().expect("valid address"))
    }

    #[test]
    fn host_route_wins_and_then_the_longest_prefix() {
        let mut routes = Routes::default();
        for (prefix, session) in
            [("0.0.0.0/0", 1), ("10.1.0.0/16", 2), ("10.1.2.0/24", 3), ("2001:db8::/32", 4)]
        {
            routes.insert_prefix(prefix.parse().expect("a prefix"), session, RANK);
        }
        routes.insert_prefix("2001:db8:1::/48".parse().expect("a prefix"), 5, RANK);
        routes.insert_host(Ipv4Addr::new(10, 1, 2, 3), 6);
        let cases = [("9.9.9.9", 1), ("10.1.9.9", 2), ("10.1.2.9", 3), ("10.1.2.3", 6), ("2001:db8:1::1", 5)];
        for (address, session) in cases {
            assert_eq!(find(&routes, address), Some(session), "{address}");
        }
        assert_eq!(find(&routes, "2001:db8:2::1"), Some(4));
        assert_eq!(find(&routes, "2001:db9::1"), None);
    }

    #[test]
    fn removing_a_superseded_route_keeps_the_active_one() {
        let mut routes = Routes::default();
        let (address, prefix) = (Ipv4Addr::new(10, 0, 0, 1), "10.8.0.0/24".parse().expect("a prefix"));
        routes.insert_host(address, 1);
        routes.insert_prefix(prefix, 1, (2, Reverse(0), 1));
        routes.insert_host(address, 2);
        routes.insert_prefix(prefix, 2, RANK);
        routes.remove_host(address, 1);
        routes.remove_prefix(prefix, 1);
        assert_eq!((find(&routes, "10.0.0.1"), find(&routes, "10.8.0.7")), (Some(2), Some(2)));
        routes.remove_host(address, 2);
        routes.remove_prefix(prefix, 2);
        assert_eq!((find(&routes, "10.0.0.1"), find(&routes, "10.8.0.7")), (None, None));
    }
}
