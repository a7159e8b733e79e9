//! Cluster membership and quorum calculations for the failure detector.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::ids::NodeId;

/// The members in Raft's configuration. All are probed, but only voters form a quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The voting members.
    pub voters: BTreeSet<NodeId>,
    /// The previous voters during a joint-consensus membership change; otherwise empty.
    pub outgoing: BTreeSet<NodeId>,
    /// The members that receive the log but do not vote.
    pub learners: BTreeSet<NodeId>,
}

impl Members {
    /// Creates a membership that has only voters.
    pub fn voting(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self { voters: voters.into_iter().collect(), ..Self::default() }
    }

    /// Returns all members.
    pub fn all(&self) -> BTreeSet<NodeId> {
        let sets = [&self.voters, &self.outgoing, &self.learners];
        sets.into_iter().flatten().copied().collect()
    }

    /// Returns whether `node` is the only voter.
    pub(super) fn is_sole_voter(&self, node: NodeId) -> bool {
        self.outgoing.is_empty() && self.voters.len() == 1 && self.voters.contains(&node)
    }

    /// Whether the nodes that satisfy `has` are a quorum.
    pub(super) fn is_quorum(&self, has: impl Fn(NodeId) -> bool) -> bool {
        let majority = |set: &BTreeSet<NodeId>| set.iter().filter(|node| has(**node)).count() > set.len() / 2;
        !self.voters.is_empty() && self.voter_sets().all(majority)
    }

    /// Returns the latest `t` such that a quorum of members has `time(member) >= t`.
    pub(super) fn quorum_lower_bound(&self, time: impl Fn(NodeId) -> Option<Duration>) -> Option<Duration> {
        let of_set = |set: &BTreeSet<NodeId>| {
            let mut times: Vec<Duration> = set.iter().filter_map(|node| time(*node)).collect();
            times.sort_unstable_by(|a, b| b.cmp(a));
            times.get(set.len() / 2).copied()
        };
        let times: Option<Vec<Duration>> = self.voter_sets().map(of_set).collect();
        times?.into_iter().min()
    }

    /// Returns the earliest `t` such that a quorum of members has `time(member) <= t`.
    pub(super) fn quorum_upper_bound(&self, time: impl Fn(NodeId) -> Option<Duration>) -> Option<Duration> {
        let of_set = |set: &BTreeSet<NodeId>| {
            let mut times: Vec<Duration> = set.iter().filter_map(|node| time(*node)).collect();
            times.sort_unstable();
            times.get(set.len() / 2).copied()
        };
        let times: Option<Vec<Duration>> = self.voter_sets().map(of_set).collect();
        times?.into_iter().max()
    }

    /// Returns the voter sets. A quorum needs a majority of each.
    fn voter_sets(&self) -> impl Iterator<Item = &BTreeSet<NodeId>> {
        let outgoing = Some(&self.outgoing).filter(|set| !set.is_empty());
        std::iter::once(&self.voters).chain(outgoing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time_lookup(times: &[(u64, u64)]) -> impl Fn(NodeId) -> Option<Duration> {
        let times = times.to_vec();
        move |node| {
            let found = times.iter().find(|(id, _)| *id == node.get());
            found.map(|(_, ms)| Duration::from_millis(*ms))
        }
    }

    #[test]
    fn a_quorum_is_more_than_half() {
        let four = Members::voting(NodeId::each::<Vec<_>>(1..=4));
        assert!(!four.is_quorum(|node| node <= NodeId::new(2)));
        assert!(four.is_quorum(|node| node <= NodeId::new(3)));
        assert!(!Members::default().is_quorum(|_| true));
    }

    #[test]
    fn a_joint_change_needs_both_majorities() {
        let joint = Members {
            voters: NodeId::each([3, 4, 5]),
            outgoing: NodeId::each([1, 2, 3]),
            learners: NodeId::each([9]),
        };
        assert!(!joint.is_quorum(|node| node >= NodeId::new(3)));
        assert!(joint.is_quorum(|node| node >= NodeId::new(2)));
        let times = time_lookup(&[(2, 10), (3, 20), (4, 30)]);
        assert_eq!(joint.quorum_lower_bound(&times), Some(Duration::from_millis(10)));
        assert_eq!(joint.quorum_upper_bound(&times), Some(Duration::from_millis(30)));
        assert_eq!(joint.all(), NodeId::each([1, 2, 3, 4, 5, 9]));
    }

    #[test]
    fn quorum_timestamp_is_computed_from_a_majority_of_members() {
        let three = Members::voting(NodeId::each::<Vec<_>>(1..=3));
        let times = time_lookup(&[(1, 10), (2, 20), (3, 30)]);
        assert_eq!(three.quorum_lower_bound(&times), Some(Duration::from_millis(20)));
        assert_eq!(three.quorum_upper_bound(&times), Some(Duration::from_millis(20)));
        assert_eq!(three.quorum_lower_bound(time_lookup(&[(1, 10)])), None);
        assert_eq!(
            three.quorum_upper_bound(time_lookup(&[(1, 10), (3, 30)])),
            Some(Duration::from_millis(30))
        );
    }
}
