//! Ranks degraded members (no route to the LACs or the core, full disk, stalled threads), and transfers the
//! leadership away from a leader that is sick (its threads stall or hang) or has a full disk.
//!
//! A node with a full disk keeps writing the log into spare segments, and accepts no new calls. Its tunnel
//! groups move to other nodes, like those of a node without routes (see `failover`). It also gives up the
//! leadership, because a leader that runs out of spare segments would stop the whole cluster's control plane.
//! Nothing moves back automatically when space is freed. A sick node ([`Health`]) likewise gives up its
//! groups and the leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::peer::{Peer, State};
use super::{Health, Liveness};
use crate::ids::NodeId;
use crate::limits::{ASIDE_RETRY_MS, ASIDE_TIMEOUT_MS};
use crate::reachability::{Extent, Reachability};
use crate::table::Ownership;

/// Lower and upper bounds on the level of service that a live member can provide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service {
    /// The level that the member can certainly provide.
    pub surely: Extent,
    /// The level that the member can provide at best.
    pub perhaps: Extent,
}

impl Service {
    /// The service level of a member with a hung thread.
    const NONE: Self = Self { surely: Extent::Nothing, perhaps: Extent::Nothing };

    /// Derives the service level from a member's reachability and disk state. A member with a full disk can
    /// maintain its tunnels, but accepts no new calls.
    pub fn of(reachability: Reachability, full: bool) -> Self {
        let most = if full { Extent::Part } else { Extent::Whole };
        Self { surely: reachability.surely().min(most), perhaps: reachability.perhaps().min(most) }
    }
}

/// Returns the `nodes` with the highest guaranteed service level, which are the ones that may get groups. A
/// node that is missing from `services` is assumed to be fully capable.
pub fn most_able(mut nodes: Vec<NodeId>, services: &BTreeMap<NodeId, Service>) -> Vec<NodeId> {
    let worst_case = |node: &NodeId| services.get(node).map_or(Extent::Whole, |service| service.surely);
    let most = nodes.iter().map(worst_case).max();
    nodes.retain(|node| Some(worst_case(node)) == most);
    nodes
}

/// Progress of a leadership transfer away from this node.
#[derive(Debug, Default)]
pub(super) struct LeaderStepDown {
    /// When this leader became sick or its disk filled up.
    since: Option<Duration>,
    /// Time of the last attempt to transfer the leadership.
    tried: Option<Duration>,
}

impl Liveness {
    /// Sets whether this node's disk is full, which it reports in its probes and acknowledgements.
    pub fn set_full(&mut self, full: bool) {
        self.disk_full = full;
    }

    /// Returns the live members whose disks are full.
    pub fn full(&self) -> BTreeSet<NodeId> {
        let reports_full =
            |(node, peer): (&NodeId, &Peer)| (peer.state == State::Alive && peer.disk_full).then_some(*node);
        let own = self.disk_full.then_some(self.me);
        self.peers.iter().filter_map(reports_full).chain(own).collect()
    }

    /// Sets the members that cannot serve all calls for a reason that probes do not carry. They lose their
    /// groups as if their disks were full, but may still be the leader.
    pub fn set_unfit_members(&mut self, members: BTreeSet<NodeId>) {
        self.ineligible = members;
    }

    /// Sets this node's health, which it reports in its probes.
    pub fn set_health(&mut self, health: Health) {
        self.health = health;
    }

    /// Returns the health of each live member, including this node.
    pub fn health(&self) -> BTreeMap<NodeId, Health> {
        let nodes = self.peers.keys().chain([&self.me]);
        nodes.filter_map(|node| Some((*node, self.health_of(*node)?))).collect()
    }

    /// Returns a member's health, or `None` if it is not alive.
    pub(super) fn health_of(&self, node: NodeId) -> Option<Health> {
        if node == self.me {
            return Some(self.health);
        }
        let peer = self.peers.get(&node)?;
        (peer.state == State::Alive).then_some(peer.health)
    }

    /// Returns the service level of each live member, including this node.
    pub fn services(&self) -> BTreeMap<NodeId, Service> {
        let limited = &self.full() | &self.ineligible;
        let service = |(node, reachability)| match self.health_of(node) {
            Some(Health::Hung) => (node, Service::NONE),
            _ => (node, Service::of(reachability, limited.contains(&node))),
        };
        self.reachability().into_iter().map(service).collect()
    }

    /// Picks a new leader from `voters` (sorted best first) if this leader is sick or has a full disk.
    /// Returns `None` until this node's groups have moved or [`ASIDE_TIMEOUT_MS`] has passed.
    pub fn pass_lead_to(&mut self, now: Duration, groups: &[Ownership], voters: &[NodeId]) -> Option<NodeId> {
        if !(self.disk_full || self.health.is_sick()) || !self.is_leader() {
            self.step_down = LeaderStepDown::default();
            return None;
        }
        let since = *self.step_down.since.get_or_insert(now);
        let owns = groups.iter().any(|group| group.owner == self.me);
        let is_early = owns && now < since + Duration::from_millis(ASIDE_TIMEOUT_MS);
        let is_pending = |tried: Duration| now < tried + Duration::from_millis(ASIDE_RETRY_MS);
        if is_early || self.step_down.tried.is_some_and(is_pending) {
            return None;
        }
        let full = self.full();
        let is_better = |health| self.disk_full || health == Health::Well;
        let can_lead = |node: &&NodeId| {
            **node != self.me && !full.contains(node) && self.health_of(**node).is_some_and(is_better)
        };
        let next = voters.iter().find(can_lead).copied();
        if next.is_some() {
            self.step_down.tried = Some(now);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_least_degraded_nodes_get_groups() {
        let nodes = || NodeId::each::<Vec<_>>([1, 2, 3]);
        let (nothing, part, whole) = (Extent::Nothing, Extent::Part, Extent::Whole);
        let cases: [([Extent; 3], &[u64]); 4] = [
            ([whole, nothing, whole], &[1, 3]),
            ([whole, part, nothing], &[1]),
            ([nothing, part, nothing], &[2]),
            ([nothing; 3], &[1, 2, 3]),
        ];
        for (extents, expected) in cases {
            let services = nodes().into_iter().zip(extents).map(|(node, worst_case)| {
                let best_case = Extent::Whole;
                (node, Service { surely: worst_case, perhaps: best_case })
            });
            let found = most_able(nodes(), &services.collect());
            assert_eq!(found, NodeId::each::<Vec<_>>(expected.iter().copied()));
        }
        assert!(most_able(Vec::new(), &BTreeMap::new()).is_empty());
        assert_eq!(most_able(nodes(), &BTreeMap::new()), nodes(), "no node has reported a status");
    }
}
