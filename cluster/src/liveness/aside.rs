//! Who lives and hands over to those who can do more: a node that has lost its way to the LACs or to the core, and one whose disk is full.
//!
//! With a full disk a node keeps up with the log on a reserve and takes no new call. Its groups go as those of a node without a way
//! do (see `takeover`); and it does not lead: a leader whose reserve ends would take the cluster's control along.
//! Nothing is given back by itself when there is space again. A sick node ([`Health`]) gives up its groups and the leadership in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::peer::{Peer, State};
use super::{Health, Liveness};
use crate::ids::NodeId;
use crate::limits::{ASIDE_PATIENCE_MS, ASIDE_RETRY_MS};
use crate::table::Ownership;
use crate::ways::{Extent, Ways};

/// How much of its work a living member can do: between the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service {
    /// What others can count on.
    pub surely: Extent,
    /// What it would do at best.
    pub perhaps: Extent,
}

impl Service {
    /// Of a member with a hung thread.
    const NONE: Self = Self {
        surely: Extent::Nothing,
        perhaps: Extent::Nothing,
    };

    /// Of a member that says so. With a full disk it keeps its tunnels and takes no call.
    pub fn of(ways: Ways, full: bool) -> Self {
        let most = if full { Extent::Part } else { Extent::Whole };
        Self {
            surely: ways.surely().min(most),
            perhaps: ways.perhaps().min(most),
        }
    }
}

/// Those of `nodes` who can surely do most of their work, and so get groups: everybody does what nothing is said of.
pub fn most_able(mut nodes: Vec<NodeId>, services: &BTreeMap<NodeId, Service>) -> Vec<NodeId> {
    let surely = |node: &NodeId| services.get(node).map_or(Extent::Whole, |service| service.surely);
    let most = nodes.iter().map(surely).max();
    nodes.retain(|node| Some(surely(node)) == most);
    nodes
}

/// A leader on its way out.
#[derive(Debug, Default)]
pub(super) struct Aside {
    /// Since when its disk is full or it is sick.
    since: Option<Duration>,
    /// When it last tried to pass the lead on.
    tried: Option<Duration>,
}

impl Liveness {
    /// Whether this node's disk is full: the others hear of it with what they are told anyway.
    pub fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    /// The living members whose disks are full.
    pub fn full(&self) -> BTreeSet<NodeId> {
        let says =
            |(node, peer): (&NodeId, &Peer)| (peer.state == State::Alive && peer.full).then_some(*node);
        let own = Some(self.me).filter(|_| self.full);
        self.peers.iter().filter_map(says).chain(own).collect()
    }

    /// The members that cannot serve all calls for a reason that probes do not carry. They lose their groups as if
    /// their disks were full, but may still lead.
    pub fn set_unfit_members(&mut self, members: BTreeSet<NodeId>) {
        self.unfit_members = members;
    }

    /// This node's health, which it reports in its probes.
    pub fn set_health(&mut self, health: Health) {
        self.health = health;
    }

    /// The health of the living members, including this node.
    pub fn health(&self) -> BTreeMap<NodeId, Health> {
        let nodes = self.peers.keys().chain([&self.me]);
        nodes
            .filter_map(|node| Some((*node, self.health_of(*node)?)))
            .collect()
    }

    /// `None` if the member is not alive.
    pub(super) fn health_of(&self, node: NodeId) -> Option<Health> {
        if node == self.me {
            return Some(self.health);
        }
        let peer = self.peers.get(&node)?;
        (peer.state == State::Alive).then_some(peer.health)
    }

    /// How much of their work the living members can do, this node among them.
    pub fn services(&self) -> BTreeMap<NodeId, Service> {
        let limited = &self.full() | &self.unfit_members;
        let service = |(node, ways)| match self.health_of(node) {
            Some(Health::Hung) => (node, Service::NONE),
            _ => (node, Service::of(ways, limited.contains(&node))),
        };
        self.ways().into_iter().map(service).collect()
    }

    /// Who of `voters`, best first, is to lead in place of this node, which is sick or has a full disk: once it owns no groups any more, or nobody
    /// has taken them for [`ASIDE_PATIENCE_MS`].
    pub fn pass_lead_to(&mut self, now: Duration, groups: &[Ownership], voters: &[NodeId]) -> Option<NodeId> {
        if !(self.full || self.health.is_sick()) || !self.leads() {
            self.aside = Aside::default();
            return None;
        }
        let since = *self.aside.since.get_or_insert(now);
        let owns = groups.iter().any(|group| group.owner == self.me);
        let is_early = owns && now < since + Duration::from_millis(ASIDE_PATIENCE_MS);
        let is_under_way = |tried: Duration| now < tried + Duration::from_millis(ASIDE_RETRY_MS);
        if is_early || self.aside.tried.is_some_and(is_under_way) {
            return None;
        }
        let full = self.full();
        let is_better = |health| self.full || health == Health::Well;
        let can_lead = |node: &&NodeId| {
            **node != self.me && !full.contains(node) && self.health_of(**node).is_some_and(is_better)
        };
        let next = voters.iter().find(can_lead).copied();
        if next.is_some() {
            self.aside.tried = Some(now);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_lost_a_way_gets_groups_only_where_nobody_has_both() {
        let nodes = || NodeId::each::<Vec<_>>([1, 2, 3]);
        let (nothing, part, whole) = (Extent::Nothing, Extent::Part, Extent::Whole);
        let cases: [([Extent; 3], &[u64]); 4] = [
            ([whole, nothing, whole], &[1, 3]),
            ([whole, part, nothing], &[1]),
            ([nothing, part, nothing], &[2]),
            ([nothing; 3], &[1, 2, 3]),
        ];
        for (extents, expected) in cases {
            let services = nodes().into_iter().zip(extents).map(|(node, surely)| {
                let perhaps = Extent::Whole;
                (node, Service { surely, perhaps })
            });
            let found = most_able(nodes(), &services.collect());
            assert_eq!(found, NodeId::each::<Vec<_>>(expected.iter().copied()));
        }
        assert!(most_able(Vec::new(), &BTreeMap::new()).is_empty());
        assert_eq!(
            most_able(nodes(), &BTreeMap::new()),
            nodes(),
            "nothing is said of anybody"
        );
    }
}
