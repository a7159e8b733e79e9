//! Balances tunnel groups (the 256 sets in which nodes own tunnels) for failover, drain and rebalance. A
//! node's share is the groups that it owns. Shares differ by at most one group, and as few groups as possible
//! move.
//!
//! Groups are ranked: group 0, then the groups that must have the same owner because of IPsec (tied groups),
//! then all others by number. A node keeps its first groups and gives up its last, and each receiving node
//! gets a run of consecutive ranks. The tied groups therefore stay with group 0.
//!
//! Applying `Assign` uses [`GroupAssignment::drain`], so its result must never change without a new table version.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_protocol::Group;

use crate::ids::NodeId;

/// The groups and their owners, from which balanced moves are planned.
#[derive(Clone, Debug)]
pub struct GroupAssignment {
    ranked: Vec<(Group, NodeId)>,
}

impl GroupAssignment {
    /// Captures the current owners. `tied` are the groups with tunnels that use IPsec in transport mode,
    /// which need the owner of group 0.
    pub fn new(owner: impl Fn(Group) -> NodeId, tied: impl IntoIterator<Item = Group>) -> Self {
        let tied: BTreeSet<_> = tied.into_iter().chain([Group::new(0)]).collect();
        let mut ranked: Vec<_> = Group::all().map(|group| (group, owner(group))).collect();
        ranked.sort_by_key(|(group, _)| !tied.contains(group));
        Self { ranked }
    }

    /// Moves all groups of `from`, and no others, to those of `nodes` that have the fewest. The order of
    /// `nodes` does not matter.
    pub fn drain(&self, from: NodeId, nodes: &[NodeId]) -> BTreeMap<Group, NodeId> {
        let mut counts = self.counts(nodes);
        counts.remove(&from);
        let leaving = self.ranked.iter().filter(|(_, owner)| *owner == from);
        distribute(&leaving.map(|(group, _)| *group).collect::<Vec<_>>(), counts)
    }

    /// The fewest moves after which `nodes` own all groups in even shares.
    pub fn rebalance(&self, nodes: &[NodeId]) -> BTreeMap<Group, NodeId> {
        let mut fullest = Vec::from_iter(self.counts(nodes));
        fullest.sort_by_key(|(_, count)| Reverse(*count));
        // The larger shares go to the nodes that already have the most groups, which saves one move each.
        let share = |rank: usize| (Group::COUNT - rank.min(Group::COUNT)).div_ceil(fullest.len());
        let kept = fullest.iter().enumerate().map(|(rank, (node, count))| (*node, share(rank).min(*count)));
        let kept: BTreeMap<_, _> = kept.collect();
        let (mut quota, mut leaving) = (kept.clone(), Vec::new());
        for (group, owner) in &self.ranked {
            match quota.get_mut(owner) {
                Some(quota @ 1..) => *quota -= 1,
                _ => leaving.push(*group),
            }
        }
        distribute(&leaving, kept)
    }

    fn counts(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, usize> {
        let count = |node| self.ranked.iter().filter(|(_, owner)| *owner == node).count();
        nodes.iter().map(|node| (*node, count(*node))).collect()
    }
}

/// Assigns `groups` to the nodes with the lowest `counts`.
fn distribute(groups: &[Group], counts: BTreeMap<NodeId, usize>) -> BTreeMap<Group, NodeId> {
    let mut gains: Vec<_> = counts.into_iter().map(|(node, count)| (node, count, 0)).collect();
    for _ in groups {
        if let Some((_, _, gain)) = gains.iter_mut().min_by_key(|(_, count, gain)| count + gain) {
            *gain += 1;
        }
    }
    // Group 0 goes to the node that gains most. Otherwise the order is by ID, so that two nodes that request
    // their shares at the same time plan the same moves.
    if groups.first() == Some(&Group::new(0)) {
        gains.sort_by_key(|(_, _, gain)| Reverse(*gain));
    }
    let owners = gains.into_iter().flat_map(|(node, _, gain)| std::iter::repeat_n(node, gain));
    groups.iter().copied().zip(owners).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl GroupAssignment {
        fn apply_moves(&mut self, moves: &BTreeMap<Group, NodeId>) {
            for (group, owner) in &mut self.ranked {
                assert_ne!(moves.get(group), Some(&*owner), "a move changes the owner");
                *owner = moves.get(group).copied().unwrap_or(*owner);
            }
        }

        fn assert_even(&self, nodes: &[NodeId]) {
            let counts = self.counts(nodes);
            assert_eq!(counts.values().sum::<usize>(), Group::COUNT);
            let even = Group::COUNT / counts.len()..=Group::COUNT.div_ceil(counts.len());
            assert!(counts.values().all(|count| even.contains(count)), "{counts:?}");
        }
    }

    #[test]
    fn draining_a_node_spreads_its_groups_deterministically() {
        let nodes: Vec<_> = NodeId::each([3, 1, 2]);
        let owners = |moves: BTreeMap<Group, NodeId>| Vec::from_iter(moves.values().map(|node| node.get()));
        let mut shares = GroupAssignment::new(|_| NodeId::NONE, []);
        let first = shares.drain(NodeId::NONE, &nodes);
        shares.apply_moves(&first);
        assert_eq!(owners(first), [vec![1; 86], vec![2; 85], vec![3; 85]].concat());
        assert_eq!(owners(shares.drain(NodeId::new(2), &nodes)), [vec![1; 42], vec![3; 43]].concat());
        assert!(shares.drain(NodeId::new(2), &[]).is_empty() && shares.rebalance(&[]).is_empty());
    }

    proptest! {
        #[test]
        fn membership_changes_keep_groups_evenly_distributed(toggled in prop::collection::vec(1..=9_u64, 1..40)) {
            let mut nodes = vec![NodeId::new(1)];
            let mut shares = GroupAssignment::new(|_| nodes[0], [77, 255].map(Group::new));
            for node in toggled.into_iter().map(NodeId::new) {
                let moves = if !nodes.contains(&node) {
                    nodes.push(node);
                    let moves = shares.rebalance(&nodes);
                    prop_assert_eq!(Vec::from_iter(moves.values()), vec![&node; Group::COUNT / nodes.len()]);
                    moves
                } else if nodes.len() > 1 {
                    nodes.retain(|other| *other != node);
                    let moves = shares.drain(node, &nodes);
                    prop_assert_eq!(moves.len(), shares.counts(&[node])[&node]);
                    moves
                } else {
                    continue;
                };
                shares.apply_moves(&moves);
                shares.assert_even(&nodes);
                let holder = shares.ranked[0].1;
                prop_assert_eq!(&shares.ranked[..3], &[0, 77, 255].map(|group| (Group::new(group), holder)));
            }
        }

        #[test]
        fn rebalance_moves_the_fewest_possible_groups(owners in prop::collection::vec(0..8_u64, 256), count in 1..=9_usize) {
            let nodes: Vec<_> = NodeId::each(1..=count as u64);
            let mut shares = GroupAssignment::new(|group| NodeId::new(owners[group.index()]), []);
            let (counts, least) = (shares.counts(&nodes), Group::COUNT / count);
            let larger = counts.values().filter(|owned| **owned > least).count().min(Group::COUNT % count);
            let can_stay = counts.values().map(|owned| least.min(*owned)).sum::<usize>() + larger;
            let moves = shares.rebalance(&nodes);
            prop_assert_eq!(moves.len(), Group::COUNT - can_stay);
            shares.apply_moves(&moves);
            shares.assert_even(&nodes);
        }
    }
}
