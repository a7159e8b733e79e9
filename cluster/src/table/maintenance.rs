//! The members that an operator has taken out of service.

use std::collections::BTreeSet;

use super::Table;
use super::apply_result::Refusal;
use crate::commands::command::Kind;
use crate::commands::{Command, SetMaintenance};
use crate::ids::NodeId;

const NODES_MAX: usize = 64;

impl From<SetMaintenance> for Command {
    fn from(change: SetMaintenance) -> Self {
        Self { kind: Some(Kind::SetMaintenance(change)), ..Self::default() }
    }
}

impl Table {
    /// The nodes in maintenance. One of them may have been removed from the cluster since.
    pub fn maintenance(&self) -> &BTreeSet<NodeId> {
        &self.maintenance
    }

    pub(super) fn set_maintenance(&mut self, change: &SetMaintenance) -> Result<(), Refusal> {
        let [before, after] = [&change.before, &change.after]
            .map(|ids| BTreeSet::from_iter(ids.iter().copied().map(NodeId::new)));
        (after.len() <= NODES_MAX).ok_or(Refusal::Full("nodes in maintenance"))?;
        // The command may arrive twice.
        (self.maintenance == before || self.maintenance == after)
            .ok_or(Refusal::Malformed("another node has just begun or ended its maintenance"))?;
        self.maintenance = after;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_changes_that_assume_the_same_state_only_the_first_applies() {
        let mut table = Table::default();
        let accepted = [1, 2, 1]
            .map(|node| table.set_maintenance(&SetMaintenance { before: vec![], after: vec![node] }).is_ok());
        assert_eq!((accepted, table.maintenance()), ([true, false, true], &[NodeId::new(1)].into()));
    }
}
