//! Applies the commands that change the owner of tunnel groups.
//!
//! | command  | proposed by                         | refused when |
//! |----------|-------------------------------------|--------------|
//! | `Take`   | a starting process, for its node    | a newer process of the node has registered |
//! | `Assign` | the leader, for a node that is down | the node has restarted, or no candidate is eligible |
//! | `Move`   | an operator's drain or rebalance    | the target has never registered |
//!
//! A change of owner increments the group's epoch, which invalidates the generations of all its tunnels. The
//! commands are idempotent, because each may arrive twice. A refused command changes no group.

use holdfast_protocol::Group;

use super::apply_result::{Effect, Refusal};
use super::{GroupAssignment, Ownership, Table, rendezvous};
use crate::commands::{Assign, Move, Take};
use crate::ids::NodeId;
use crate::records::IpsecMode;

/// A node and the incarnation (start count) of its process.
type Owner = (NodeId, u64);

impl Table {
    /// Returns the groups and their owners, for planning moves.
    pub fn shares(&self) -> GroupAssignment {
        let tied = self.tunnels().filter(|(_, tunnel)| tunnel.row.ipsec_mode() == Some(IpsecMode::Transport));
        GroupAssignment::new(|group| self.ownership(group).owner, tied.map(|(id, _)| id.group()))
    }

    pub(super) fn take(&mut self, take: &Take, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let Take { node, incarnation, .. } = *take;
        let groups = groups(&take.groups)?;
        let node = NodeId::new(node);
        if node == NodeId::NONE {
            return Err(Refusal::Malformed("no such node"));
        }
        let current = self.incarnation(node).unwrap_or(0);
        if incarnation < current || incarnation == 0 {
            return Err(Refusal::StaleIncarnation { node, incarnation, current });
        }
        let given: Vec<_> = groups.into_iter().map(|group| (group, (node, incarnation))).collect();
        self.check_epochs(&given)?;
        self.incarnations.insert(node, incarnation);
        self.set_owners(&given, effects);
        Ok(())
    }

    /// Reassigns the groups of `from`. If it owns none, the command is a duplicate and has no effect.
    pub(super) fn assign(&mut self, assign: &Assign, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let Assign { from, incarnation, .. } = *assign;
        let from = NodeId::new(from);
        let current = self.incarnation(from).unwrap_or(0);
        if incarnation < current {
            return Err(Refusal::StaleIncarnation { node: from, incarnation, current });
        }
        let alive = assign.alive.iter().copied().map(NodeId::new).filter(|node| *node != from);
        let alive: Vec<NodeId> = alive.filter(|node| self.incarnations.contains_key(node)).collect();
        if alive.is_empty() && self.groups_of(from).next().is_some() {
            return Err(Refusal::NobodyLives);
        }
        let moves = if self.rules().has_even_shares {
            self.shares().drain(from, &alive)
        } else {
            let winner = |group| Some((group, rendezvous::winner(group, alive.iter().copied())?));
            self.groups_of(from).filter_map(winner).collect()
        };
        let given: Vec<_> =
            moves.into_iter().map(|(group, node)| (group, (node, self.incarnations[&node]))).collect();
        self.check_epochs(&given)?;
        self.set_owners(&given, effects);
        Ok(())
    }

    pub(super) fn move_groups(&mut self, command: &Move, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let groups = groups(&command.groups)?;
        let node = NodeId::new(command.to);
        let incarnation = self.incarnation(node).ok_or(Refusal::NotRegistered(node))?;
        let given: Vec<_> = groups.into_iter().map(|group| (group, (node, incarnation))).collect();
        self.check_epochs(&given)?;
        self.set_owners(&given, effects);
        Ok(())
    }

    fn check_epochs(&self, given: &[(Group, Owner)]) -> Result<(), Refusal> {
        match given.iter().any(|(group, _)| self.ownership(*group).epoch.get() == u32::MAX) {
            true => Err(Refusal::Full("epochs of a group")),
            false => Ok(()),
        }
    }

    /// Sets the owners and increments the epochs. A group that already has the given owner keeps its epoch.
    fn set_owners(&mut self, given: &[(Group, Owner)], effects: &mut Vec<Effect>) {
        for &(group, (owner, incarnation)) in given {
            let ownership = &mut self.groups[group.index()];
            if (ownership.owner, ownership.incarnation) == (owner, incarnation) {
                continue;
            }
            let epoch = ownership.epoch.next();
            *ownership = Ownership { owner, epoch, incarnation };
            effects.push(Effect::GroupTaken { group, owner, epoch });
        }
    }
}

fn groups(numbers: &[u32]) -> Result<Vec<Group>, Refusal> {
    if numbers.len() > Group::COUNT {
        return Err(Refusal::Malformed("too many groups"));
    }
    let groups = numbers.iter().map(|number| Group::from_record(*number)).collect::<Option<Vec<_>>>();
    groups.ok_or(Refusal::Malformed("no such group"))
}
