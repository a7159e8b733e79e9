//! Applies committed membership changes to the local Raft node.

use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState};
use raft::{INVALID_ID, StateRole};

use super::{ELECTION_STAGGER_TICKS, ELECTION_TICKS, RANKS, RaftGroup};
use crate::ids::NodeId;
use crate::replica::ReplicaError;
use crate::replica::consensus::Consensus;
use crate::replica::members::Members;

impl RaftGroup {
    pub(super) fn change_members(&mut self, index: u64, change: &ConfChangeV2) -> Result<(), ReplicaError> {
        if Members::of(&self.members) == Members::default() {
            let before = ConfState::decode(change.context.as_slice());
            let before = before.map_err(|error| ReplicaError::Entry { index, error })?;
            self.install_initial_members(&before)?;
        }
        // A removed leader would keep leading as a non-member, and `raft` would then panic. This happens only
        // if the leadership moved during a joint membership change.
        if self.node.raft.state == StateRole::Leader && self.removes_own_vote(change) {
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, INVALID_ID);
        }
        self.members = self.node.apply_conf_change(change)?;
        let tracked = self.node.raft.prs();
        self.versions.retain(|id, _| tracked.get(id.get()).is_some());
        self.update_election_timeout();
        Ok(())
    }

    /// Installs the membership from before the first change, on a joining node that has none yet.
    fn install_initial_members(&mut self, members: &ConfState) -> Result<(), ReplicaError> {
        let voters = members.voters.iter().map(|id| (*id, ConfChangeType::AddNode));
        let learners = members.learners.iter().map(|id| (*id, ConfChangeType::AddLearnerNode));
        for (node_id, change_type) in voters.chain(learners) {
            let one = ConfChangeSingle { node_id, change_type: change_type as i32 };
            let change = ConfChangeV2 { changes: vec![one], ..ConfChangeV2::default() };
            self.members = self.node.apply_conf_change(&change)?;
        }
        Ok(())
    }

    /// Whether this node has no vote after the change.
    fn removes_own_vote(&self, change: &ConfChangeV2) -> bool {
        let id = self.node.raft.id;
        match (change.leave_joint(), change.enter_joint()) {
            (true, _) => !self.members.voters.contains(&id),
            // The old voters keep their votes until the joint configuration ends.
            (false, Some(_)) => false,
            (false, None) => {
                let voter = raft::eraftpb::ConfChangeType::AddNode;
                let changes = change.changes.iter();
                changes.into_iter().any(|one| one.node_id == id && one.get_change_type() != voter)
            }
        }
    }

    /// Sets the election timeout from this node's rank among the voters.
    pub(super) fn update_election_timeout(&mut self) {
        let rank = self.members().rank(NodeId::new(self.node.raft.id)).min(RANKS - 1);
        self.election_ticks = ELECTION_TICKS + rank * ELECTION_STAGGER_TICKS;
    }
}
