//! Raft membership, and validation of membership changes.
//!
//! Several changes at once use a joint configuration (Raft thesis §4.3), which needs majorities of both the
//! old and the new voters. Raft leaves that configuration automatically. The leader cannot remove itself: it
//! must transfer the leadership first.

use std::collections::{BTreeMap, BTreeSet};

use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState};

use super::Replica;
use crate::ids::NodeId;
use crate::limits::MEMBERS_MAX;

/// The members of the cluster. Each list is sorted by ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The voting members.
    pub voters: Vec<NodeId>,
    /// The members that replicate the table but do not vote.
    pub learners: Vec<NodeId>,
    /// During a joint configuration: the previous voters, whose majority is still needed.
    pub outgoing: Vec<NodeId>,
}

impl Members {
    pub(super) fn of(state: &ConfState) -> Self {
        let sorted = |ids: &[u64]| {
            let mut ids: Vec<NodeId> = NodeId::each(ids.iter().copied());
            ids.sort_unstable();
            ids
        };
        Self {
            voters: sorted(&state.voters),
            learners: sorted(&state.learners),
            outgoing: sorted(&state.voters_outgoing),
        }
    }

    /// Returns whether the node is a member in any role.
    pub fn contains(&self, id: NodeId) -> bool {
        self.lists().any(|ids| ids.contains(&id))
    }

    /// Returns all members, in any role.
    pub fn all(&self) -> BTreeSet<NodeId> {
        self.lists().flatten().copied().collect()
    }

    fn lists(&self) -> impl Iterator<Item = &Vec<NodeId>> {
        [&self.voters, &self.learners, &self.outgoing].into_iter()
    }

    /// Returns whether a joint-consensus membership change is in progress.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns whether `nodes` contains a majority of the voters and, in a joint configuration, also of the
    /// previous voters.
    pub fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let majority = |voters: &Vec<NodeId>| {
            let present = voters.iter().filter(|voter| nodes.contains(voter)).count();
            voters.is_empty() || present * 2 > voters.len()
        };
        majority(&self.voters) && majority(&self.outgoing)
    }

    /// Returns whether the other voters can commit entries that `node` does not have.
    pub fn can_commit_without(&self, node: NodeId) -> bool {
        let mut others = self.all();
        others.remove(&node);
        self.is_quorum(&others)
    }

    /// Returns the number of voters with a lower ID. Election timeouts are staggered by this rank.
    pub(super) fn rank(&self, id: NodeId) -> usize {
        let all = self.voters.iter().chain(&self.outgoing);
        let mut lower: Vec<NodeId> = all.copied().filter(|voter| *voter < id).collect();
        lower.sort_unstable();
        lower.dedup();
        lower.len()
    }
}

impl Replica {
    /// Returns the voters that must still apply the latest membership change before it is complete. Until then,
    /// they count votes by the former membership. `applied` has the log index that each member has reported.
    ///
    /// Voters that are down do not matter once a quorum has applied the change.
    pub fn voters_unaware_of_membership(
        &self,
        applied: &BTreeMap<NodeId, u64>,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let (members, index) = (self.members(), self.consensus.members_index());
        let aware: BTreeSet<NodeId> = applied.keys().copied().filter(|node| applied[node] >= index).collect();
        let is_quorum = members.is_quorum(&aware);
        let unaware = members.voters.into_iter().filter(|voter| !aware.contains(voter));
        unaware.filter(|voter| !is_quorum || is_alive(*voter)).collect()
    }
}

/// A membership change for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Promote a learner, or add a new node as a voter.
    Voter(NodeId),
    /// Demote a voter, or add a new node as a learner.
    Learner(NodeId),
    /// Remove the node from the cluster.
    Remove(NodeId),
}

/// Why a membership change was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// Only the leader can change the membership.
    #[error("this node is not the leader; the leader is {}", describe_leader(.leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Another membership change or a leadership transfer is in progress.
    #[error("another membership change or leadership transfer is in progress")]
    Busy,
    /// The leader would no longer vote.
    #[error("the leader cannot remove itself; leadership must be transferred first")]
    LeaderLeaves,
    /// The change leaves no voter, or has a node ID that is 0 or duplicated.
    #[error("the change would leave no voting member, or has an invalid or duplicate node ID")]
    Senseless,
    /// The cluster would have more than `limits::MEMBERS_MAX` members.
    #[error("a cluster can have at most {MEMBERS_MAX} members")]
    TooMany,
    /// The cluster already has this membership.
    #[error("the cluster already has this membership")]
    Unchanged,
}

/// Validates membership changes and builds the Raft entry for them.
pub(super) fn build_conf_change(
    members: &Members,
    leader: NodeId,
    changes: &[MemberChange],
) -> Result<ConfChangeV2, MembersError> {
    let mut after = members.clone();
    let mut named = Vec::new();
    let mut singles = Vec::new();
    for change in changes {
        let (id, change_type) = match *change {
            MemberChange::Voter(id) => (id, ConfChangeType::AddNode),
            MemberChange::Learner(id) => (id, ConfChangeType::AddLearnerNode),
            MemberChange::Remove(id) => (id, ConfChangeType::RemoveNode),
        };
        if id == NodeId::NONE || named.contains(&id) {
            return Err(MembersError::Senseless);
        }
        named.push(id);
        after.voters.retain(|voter| *voter != id);
        after.learners.retain(|learner| *learner != id);
        match change {
            MemberChange::Voter(_) => after.voters.push(id),
            MemberChange::Learner(_) => after.learners.push(id),
            MemberChange::Remove(_) => {}
        }
        singles.push(ConfChangeSingle { node_id: id.get(), change_type: change_type as i32 });
    }
    after.voters.sort_unstable();
    after.learners.sort_unstable();
    match () {
        () if members.is_joint() => Err(MembersError::Busy),
        () if after.voters.is_empty() => Err(MembersError::Senseless),
        () if after == *members => Err(MembersError::Unchanged),
        () if !after.voters.contains(&leader) => Err(MembersError::LeaderLeaves),
        () if after.voters.len() + after.learners.len() > MEMBERS_MAX => Err(MembersError::TooMany),
        () => Ok(ConfChangeV2 { changes: singles, ..ConfChangeV2::default() }),
    }
}

/// Why a leadership transfer was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// Only the leader can transfer the leadership.
    #[error("this node is not the leader; the leader is {}", describe_leader(.leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The target is not a voter, or is being removed as one.
    #[error("node {0} is not a voting member")]
    NoVoter(NodeId),
}

/// A member's replication progress, as tracked by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The member.
    pub id: NodeId,
    /// The member's log matches the leader's up to this index.
    pub matched: u64,
    /// The member has responded within the last one or two election timeouts.
    pub recently_active: bool,
    /// The member is receiving a snapshot.
    pub snapshotting: bool,
}

fn describe_leader(leader: &Option<NodeId>) -> String {
    leader.map_or_else(|| "unknown".to_owned(), |node| format!("node {node}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_voters() -> Members {
        Members { voters: NodeId::each([1, 2, 3]), ..Members::default() }
    }

    #[test]
    fn invalid_membership_changes_are_rejected() {
        use MemberChange::{Learner, Remove, Voter};
        let plan = |changes: &[MemberChange]| {
            build_conf_change(&three_voters(), NodeId::new(1), changes).map(|change| change.changes.len())
        };
        assert_eq!(plan(&[Learner(NodeId::new(4))]), Ok(1));
        assert_eq!(plan(&[Voter(NodeId::new(4)), Voter(NodeId::new(5)), Remove(NodeId::new(2))]), Ok(3));
        assert_eq!(plan(&[]), Err(MembersError::Unchanged));
        assert_eq!(plan(&[Voter(NodeId::new(2)), Remove(NodeId::new(9))]), Err(MembersError::Unchanged));
        assert_eq!(plan(&[Voter(NodeId::NONE)]), Err(MembersError::Senseless));
        assert_eq!(plan(&[Voter(NodeId::new(4)), Remove(NodeId::new(4))]), Err(MembersError::Senseless));
        assert_eq!(
            plan(&[Remove(NodeId::new(1)), Remove(NodeId::new(2)), Remove(NodeId::new(3))]),
            Err(MembersError::Senseless)
        );
        assert_eq!(plan(&[Remove(NodeId::new(1))]), Err(MembersError::LeaderLeaves));
        assert_eq!(plan(&[Learner(NodeId::new(1))]), Err(MembersError::LeaderLeaves));
        let many: Vec<_> = (4..=MEMBERS_MAX as u64 + 1).map(|id| Voter(NodeId::new(id))).collect();
        assert_eq!(plan(&many), Err(MembersError::TooMany));
    }

    #[test]
    fn no_membership_change_during_a_joint_configuration() {
        let joint = Members { outgoing: NodeId::each([1, 2]), ..three_voters() };
        assert_eq!(
            super::build_conf_change(&joint, NodeId::new(1), &[MemberChange::Voter(NodeId::new(4))]),
            Err(MembersError::Busy)
        );
        assert_eq!(
            (joint.rank(NodeId::new(1)), joint.rank(NodeId::new(3)), joint.rank(NodeId::new(9))),
            (0, 2, 3)
        );
    }
}
