//! Executes operator commands on a simulated node, one step at a time as the daemon does: add or remove a
//! member, drain, rebalance and transfer the leadership.

use holdfast_cluster::NodeId;
use holdfast_cluster::commands::{Move, Raise};
use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_cluster::replica::MemberChange;
use holdfast_members::placement::{GroupsByNewOwner, check_removal, fittest, plan_moves, serving_voters};

use super::process::Process;
use super::table::TableThreadInput;

impl Process {
    /// Takes the next step to add a voter: adds the node as a learner, then promotes it when it has caught
    /// up. Call on the leader. Returns `true` when done.
    pub(crate) fn add_member(&mut self, node: u64) -> bool {
        let group = self.replica().members();
        if group.voters.contains(&NodeId::new(node)) && !group.is_joint() {
            return self.is_membership_known();
        }
        if !group.contains(NodeId::new(node)) {
            self.inbox.push_back(TableThreadInput::Members(MemberChange::Learner(NodeId::new(node))));
        } else if self.replica().has_caught_up(NodeId::new(node)) {
            self.inbox.push_back(TableThreadInput::Members(MemberChange::Voter(NodeId::new(node))));
        }
        self.drain();
        false
    }

    /// Takes the next step to remove a member: moves its groups, transfers its leadership, then removes it.
    /// Call on the leader. Returns `true` when done.
    pub(crate) fn remove_member(&mut self, node: u64) -> bool {
        let group = self.replica().members();
        if !group.contains(NodeId::new(node)) {
            return self.is_membership_known();
        }
        let is_alive = |voter| self.members.alive.contains(&voter);
        if check_removal(&group.voters, NodeId::new(node), is_alive).is_err() {
            return false;
        }
        // The daemon moves each group once. One that comes back, such as for its trunk, fails over after the removal.
        let at_start = self.removals.entry(node).or_insert_with(|| self.groups.clone());
        if self.groups.iter().zip(at_start).any(|(now, then)| now == then && now.owner == NodeId::new(node)) {
            self.move_groups(Some(node), None);
        } else if node == self.id {
            self.pass_lead();
        } else {
            self.inbox.push_back(TableThreadInput::Members(MemberChange::Remove(NodeId::new(node))));
            self.drain();
        }
        false
    }

    fn is_membership_known(&self) -> bool {
        let is_alive = |voter| self.members.alive.contains(&voter);
        self.replica().voters_unaware_of_membership(&self.members.applied, is_alive).is_empty()
    }

    /// Moves all tunnel groups away from node `from`, or gives node `to` its fair share of them. With
    /// neither, rebalances all nodes.
    pub(crate) fn move_groups(&mut self, from: Option<u64>, to: Option<u64>) {
        let (from, to) = (from.map(NodeId::new), to.map(NodeId::new));
        let shares = self.replica().table().shares();
        self.propose_moves(plan_moves(&shares, &self.eligible_owners(from), from, to));
        self.drain();
    }

    /// The members that can take groups from `from`.
    pub(super) fn eligible_owners(&self, from: Option<NodeId>) -> Vec<NodeId> {
        let mut owners = serving_voters(&self.replica().members(), &self.witnesses);
        owners.retain(|node| from != Some(*node) && self.members.alive.contains(node));
        fittest(owners, &self.members.services, &self.members.health)
    }

    pub(super) fn propose_moves(&mut self, moves: GroupsByNewOwner) {
        for (to, groups) in moves {
            self.propose(Move { groups, to: to.get() });
        }
    }

    /// Transfers the leadership to another voter, if this node is the leader.
    pub(crate) fn pass_lead(&mut self) {
        self.inbox.push_back(TableThreadInput::PassLead);
        self.drain();
    }

    /// Proposes the newest table version. Returns `true` when the table has it.
    pub(crate) fn finalize(&mut self) -> bool {
        let is_done = self.replica().table().version() == COMMAND_VERSION;
        if !is_done {
            self.propose(Raise { version: COMMAND_VERSION });
            self.drain();
        }
        is_done
    }
}
