//! Tracks the networks of active sessions that lie outside all pools and blocks: static addresses and framed routes.
//!
//! A pool or block is always routed to the TUN interface and announced as a whole. A network outside them is routed and
//! announced individually, and only while its session is active. Every node routes all such networks to its TUN
//! interface, because any node forwards for any session. The session's owner announces the network like one of its
//! slices. Every other node announces it with a longer AS path, so that it stays reachable when the owner dies, without
//! waiting for a failover. (For addresses in a pool, the pool's aggregate does that.) If several sessions have the same
//! network, the lowest metric wins, and then the session that opened last.
//!
//! A prefix that a reload has removed from its pool stays announced as a whole until its last address is released.
//!
//! This module does no I/O, and is updated incrementally for each session.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_config::values::reserved_networks::NetIndex;
use holdfast_protocol::{Group, SessionIds};
use ipnet::IpNet;

/// The preference among sessions with the same network; the lowest wins. It compares the metric, the opening
/// time (newest first) and the local IDs, so every node picks the same session.
pub(crate) type RoutePreference = (u32, Reverse<u64>, SessionIds);

/// The subscriber networks outside all pools and blocks (configured ranges of static addresses), with the
/// sessions that claim them.
#[derive(Clone, Debug, Default)]
pub struct SubscriberRoutes {
    pools: Vec<IpNet>,
    wholes: BTreeSet<IpNet>,
    /// The configured pools and blocks.
    covered: NetIndex<()>,
    /// Prefixes that a reload removed from their pools, each with the number of its networks still in use.
    former: BTreeMap<IpNet, u64>,
    /// Each session's claim to a network. The rank is always set; `None` serves only as the lower bound of a
    /// search.
    claims: BTreeSet<(IpNet, Option<RoutePreference>)>,
    networks: usize,
    changed: Vec<IpNet>,
}

impl SubscriberRoutes {
    /// Sets the pools and blocks, and forgets all sessions. Add them again, and then call [`Self::forget_unused`].
    pub fn configure(&mut self, pools: &[IpNet], blocks: &[IpNet]) {
        let mut before = std::mem::take(self);
        self.pools = pools.to_vec();
        self.covered = pools.iter().chain(blocks).map(|net| (*net, ())).collect();
        let former = before.pools.into_iter().chain(before.former.into_keys());
        self.former = former.filter(|net| !self.is_covered(*net)).map(|net| (net, 0)).collect();
        self.wholes = pools.iter().chain(blocks).chain(self.former.keys()).copied().collect();
        before.changed.extend(before.wholes.union(&self.wholes));
        before.changed.extend(before.claims.iter().map(|(net, _)| net));
        self.changed = before.changed;
    }

    /// Drops the former prefixes of pools that no session uses any more.
    pub fn forget_unused(&mut self) {
        for (net, _) in self.former.extract_if(.., |_, users| *users == 0) {
            self.wholes.remove(&net);
            self.changed.push(net);
        }
    }

    /// Adds or removes a session's network. Without a rank, the session only holds the network and needs no
    /// route for it.
    pub fn set(&mut self, net: IpNet, rank: Option<RoutePreference>, is_gained: bool) {
        let net = net.trunc();
        if self.is_covered(net) {
            return;
        }
        if let Some((_, users)) = self.former.iter_mut().find(|(former, _)| former.contains(&net)) {
            *users = if is_gained { *users + 1 } else { users.saturating_sub(1) };
        } else if rank.is_some() {
            self.networks -= usize::from(self.group_of(net).is_some());
            match is_gained {
                true => self.claims.insert((net, rank)),
                false => self.claims.remove(&(net, rank)),
            };
            self.networks += usize::from(self.group_of(net).is_some());
            self.changed.push(net);
        }
    }

    /// How many networks have a route of their own.
    pub fn networks(&self) -> usize {
        self.networks
    }

    /// Returns the pools, blocks and individual networks whose routes may have changed since the last call.
    pub fn take_changed(&mut self) -> Vec<IpNet> {
        std::mem::take(&mut self.changed)
    }

    /// Returns the pools and blocks, which are routed and announced as aggregates.
    pub fn wholes(&self) -> &BTreeSet<IpNet> {
        &self.wholes
    }

    /// The tunnel group of the session that has this network, if the network has a route of its own.
    pub fn group_of(&self, net: IpNet) -> Option<Group> {
        self.session_of(net).map(|(tunnel, _)| tunnel.group())
    }

    /// That session itself.
    pub fn session_of(&self, net: IpNet) -> Option<SessionIds> {
        let (found, rank) = self.claims.range((net, None)..).next()?;
        rank.filter(|_| *found == net).map(|(_, _, ids)| ids)
    }

    fn is_covered(&self, net: IpNet) -> bool {
        self.covered.containing(net).next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().expect("a prefix")
    }

    fn rank(group: u16, metric: u32, opened_ms: u64) -> Option<RoutePreference> {
        Some((metric, Reverse(opened_ms), TunnelId::new(group << 8).zip(SessionId::new(1))?))
    }

    #[test]
    fn network_inside_a_pool_or_block_gets_no_route_of_its_own() {
        let (mut outside, wholes) =
            (SubscriberRoutes::default(), ["100.64.0.0/16", "2001:db8::/32"].map(net));
        outside.configure(&wholes[..1], &wholes[1..]);
        assert_eq!(outside.take_changed(), wholes);
        let all = ["100.64.3.0/24", "2001:db8:1::/56", "203.0.113.7/32", "2001:db8::/31"].map(net);
        for (is_gained, count) in [(true, 2), (false, 0)] {
            all.iter().for_each(|net| outside.set(*net, rank(1, 1, 1), is_gained));
            outside.set(net("203.0.113.8/32"), None, is_gained);
            assert_eq!((&outside.take_changed()[..], outside.networks()), (&all[2..], count));
        }
    }

    #[test]
    fn shared_route_follows_the_lowest_metric_session_and_fails_over() {
        let (mut outside, route) = (SubscriberRoutes::default(), net("192.0.2.0/28"));
        let mut set = |rank, is_gained| {
            outside.set(route, rank, is_gained);
            assert_eq!(outside.networks(), 1);
            outside.group_of(route).map(Group::get)
        };
        assert_eq!(set(rank(1, 10, 5), true), Some(1));
        assert_eq!(set(rank(2, 20, 9), true), Some(1));
        assert_eq!(set(rank(1, 10, 5), false), Some(2));
        // With equal metrics the newest session wins, because the older one may be dead but not yet detected.
        assert_eq!(set(rank(3, 20, 10), true), Some(3));
    }

    #[test]
    fn removed_pool_stays_announced_while_in_use_but_removed_block_does_not() {
        let (mut outside, pools) = (SubscriberRoutes::default(), ["10.0.0.0/24", "10.9.0.0/24"].map(net));
        outside.configure(&pools, &[net("10.5.0.0/24")]);
        outside.configure(&[], &[]);
        let used = ["10.0.0.7/32", "10.0.0.16/28", "10.5.0.1/32"].map(net);
        used.iter().for_each(|net| outside.set(*net, rank(1, 1, 1), true));
        assert_eq!(used.map(|net| outside.group_of(net).is_some()), [false, false, true]);
        for net in &used[..2] {
            outside.forget_unused();
            assert_eq!(*outside.wholes(), [pools[0]].into());
            outside.set(*net, rank(1, 1, 1), false);
        }
        outside.take_changed();
        outside.forget_unused();
        assert!(outside.wholes().is_empty() && outside.take_changed() == [pools[0]]);
    }
}
