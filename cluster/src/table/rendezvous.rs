//! Rendezvous hashing of tunnel groups to nodes. `Assign` uses it when an old log is replayed.
//!
//! Each node has a score for each group, and the highest wins. When a node leaves, each of its groups goes to
//! the runner-up, so they spread evenly and no other group moves. A new node takes its share evenly from all
//! others.
//!
//! The score function must never change. Otherwise two releases would assign a group to different nodes when
//! applying the same log entry.

use holdfast_protocol::Group;

use crate::ids::NodeId;

/// Returns the node that gets the group, or `None` if `nodes` is empty. The order of `nodes` does not matter.
pub fn winner(group: Group, nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    // The node ID breaks ties.
    nodes.into_iter().max_by_key(|node| (score(group, *node), *node))
}

/// Hashes the node, and then that hash with the group, using the finalizer of SplitMix64 (Steele, Lea, Flood:
/// "Fast Splittable Pseudorandom Number Generators", 2014). Each input bit flips about half of the output
/// bits.
fn score(group: Group, node: NodeId) -> u64 {
    mix(mix(node.get()) ^ u64::from(group.get()))
}

fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn shares(nodes: &[NodeId]) -> BTreeMap<NodeId, usize> {
        let mut shares = BTreeMap::new();
        for group in Group::all() {
            let winner = winner(group, nodes.iter().copied()).expect("some node");
            *shares.entry(winner).or_default() += 1;
        }
        shares
    }

    #[test]
    fn score_function_is_stable() {
        // The first output of SplitMix64 with seed 0.
        assert_eq!(mix(0), 0xe220_a839_7b1d_cdaf);
        assert_eq!(score(Group::new(0), NodeId::new(1)), mix(mix(1)));
    }

    #[test]
    fn groups_are_distributed_roughly_evenly() {
        for first in (1..=60).step_by(3) {
            let shares = shares(&[NodeId::new(first), NodeId::new(first + 1), NodeId::new(first + 2)]);
            assert_eq!(shares.len(), 3);
            assert!(shares.values().all(|share| (55..=115).contains(share)), "{shares:?}");
        }
    }

    #[test]
    fn only_a_removed_nodes_groups_move_and_they_spread_evenly() {
        let before: Vec<_> = Group::all().map(|group| winner(group, NodeId::each::<Vec<_>>(1..=5))).collect();
        let mut gained: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (group, before) in Group::all().zip(before) {
            let after = winner(group, NodeId::each::<Vec<_>>([1, 2, 4, 5]));
            match before {
                Some(removed) if removed == NodeId::new(3) => {
                    *gained.entry(after.expect("some node")).or_default() += 1
                }
                _ => assert_eq!(after, before),
            }
        }
        assert_eq!(gained.len(), 4, "{gained:?}");
        assert!(gained.values().all(|share| (5..=25).contains(share)), "{gained:?}");
    }

    #[test]
    fn chosen_owner_does_not_depend_on_node_order() {
        for group in Group::all() {
            assert_eq!(
                winner(group, NodeId::each::<Vec<_>>([1, 2, 3])),
                winner(group, NodeId::each::<Vec<_>>([3, 1, 2, 1]))
            );
        }
        assert_eq!(winner(Group::new(0), []), None);
    }
}
