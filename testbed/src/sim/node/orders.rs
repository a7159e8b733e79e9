//! What an operator orders of a node, as the daemon's `server/membership.rs` and `server/cluster_orders.rs` carry it out, a step at
//! a time.

use holdfast::members::placement::{Moves, check_removal, plan_moves};
use holdfast_cluster::NodeId;
use holdfast_cluster::commands::Move;
use holdfast_cluster::liveness::most_able;
use holdfast_cluster::replica::MemberChange;

use super::process::Process;
use super::table::Input;

impl Process {
    /// The next step towards a new voter: a learner first, and a vote once it has the table. To be asked of the leader; `true` when
    /// it is done.
    pub fn add_member(&mut self, node: u64) -> bool {
        let group = self.replica().members();
        if group.voters.contains(&NodeId::new(node)) && !group.is_joint() {
            return true;
        }
        if !group.contains(NodeId::new(node)) {
            self.inbox
                .push_back(Input::Members(MemberChange::Learner(NodeId::new(node))));
        } else if self.replica().has_caught_up(NodeId::new(node)) {
            self.inbox
                .push_back(Input::Members(MemberChange::Voter(NodeId::new(node))));
        }
        self.drain();
        false
    }

    /// The next step towards a group without a member: its groups go, then the lead, then the member. As above.
    pub fn remove_member(&mut self, node: u64) -> bool {
        let group = self.replica().members();
        if !group.contains(NodeId::new(node)) {
            return true;
        }
        let is_alive = |voter| self.liveness.is_alive(voter);
        if check_removal(&group.voters, NodeId::new(node), is_alive).is_err() {
            return false;
        }
        if self.groups.iter().any(|group| group.owner == NodeId::new(node)) {
            self.move_groups(Some(node), None);
        } else if node == self.id {
            self.pass_lead();
        } else {
            self.inbox
                .push_back(Input::Members(MemberChange::Remove(NodeId::new(node))));
            self.drain();
        }
        false
    }

    /// Drains one node, gives one its share back, or does so for all.
    pub fn move_groups(&mut self, from: Option<u64>, to: Option<u64>) {
        let (from, to) = (from.map(NodeId::new), to.map(NodeId::new));
        let shares = self.replica().table().shares();
        self.propose_moves(plan_moves(&shares, &self.eligible_owners(from), from, to));
        self.drain();
    }

    /// The members that can take groups from `from`.
    pub(super) fn eligible_owners(&self, from: Option<NodeId>) -> Vec<NodeId> {
        let group = self.replica().members();
        let can_own = |node: &NodeId| group.voters.contains(node) && !self.witnesses.contains(node);
        let mut owners: Vec<NodeId> = self.liveness.alive().into_keys().filter(can_own).collect();
        owners.retain(|node| from != Some(*node));
        most_able(owners, &self.liveness.services())
    }

    pub(super) fn propose_moves(&mut self, moves: Moves) {
        for (to, groups) in moves {
            self.propose(Move { groups, to: to.get() });
        }
    }

    /// Has another voter lead, if this node does.
    pub fn pass_lead(&mut self) {
        self.inbox.push_back(Input::PassLead { at_once: false });
        self.drain();
    }

    /// A witness leads only while nobody else can.
    pub(super) fn lead_as_witness(&mut self) {
        let leads_as_witness = self.witnesses.contains(&self.node()) && self.replica().leadership().is_self;
        if self.witness_leadership.tick(leads_as_witness) {
            self.inbox.push_back(Input::PassLead { at_once: true });
        }
    }
}
