//! Chooses the target of a leadership transfer, and checks whether a member has caught up enough to become a
//! voter or the leader.

use std::collections::BTreeSet;

use super::{Progress, Replica};
use crate::ids::NodeId;
use crate::limits::MEMBER_LAG_MAX;

impl Replica {
    /// Returns whether a member has nearly all committed entries. Always `false` if this node is not the
    /// leader.
    pub fn has_caught_up(&self, member: NodeId) -> bool {
        let progress = self.progress();
        progress.iter().any(|found| found.id == member && self.is_nearly_caught_up(found))
    }

    /// Starts a leadership transfer to the most up-to-date voter that is not in `avoid`, and returns that
    /// voter. Returns `None` if there is no candidate, or if this node is not the leader.
    pub fn pass_leadership_on(&mut self, avoid: &BTreeSet<NodeId>) -> Option<NodeId> {
        let voters = self.members().voters;
        let me = self.config.node_id;
        let may_lead =
            |member: &Progress| member.id != me && voters.contains(&member.id) && !avoid.contains(&member.id);
        let best = self
            .progress()
            .into_iter()
            .filter(may_lead)
            // Activity is only a preference, because Raft clears all activity flags at each quorum check.
            .max_by_key(|member| (member.recently_active, member.matched))?;
        self.transfer_leadership(best.id).ok().map(|()| best.id)
    }

    /// Like [`Self::pass_leadership_on`], but considers only voters that have caught up. This suits a witness
    /// (a member that only votes), which may stay the leader until there is such a voter.
    pub fn pass_leadership_at_once(&mut self, avoid: &BTreeSet<NodeId>) -> Option<NodeId> {
        let voters = self.members().voters;
        let progress = self.progress();
        let near: BTreeSet<NodeId> = progress
            .iter()
            .filter(|member| voters.contains(&member.id) && self.is_nearly_caught_up(member))
            .map(|member| member.id)
            .collect();
        let others = progress.iter().map(|member| member.id);
        let avoid = others.filter(|id| avoid.contains(id) || !near.contains(id)).collect();
        self.pass_leadership_on(&avoid)
    }

    fn is_nearly_caught_up(&self, member: &Progress) -> bool {
        let decided = self.commit_index();
        member.recently_active
            && !member.snapshotting
            && member.matched > 0
            && member.matched + MEMBER_LAG_MAX >= decided
    }
}
