//! Applies the table's intercept orders to the sessions that are online.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_cluster::Table;

use super::ForwardingUpdater;
use crate::indexes::intercepts::matches;

impl ForwardingUpdater {
    pub(super) fn follow_intercepts(&mut self, table: &Table) {
        if Arc::ptr_eq(&self.intercepts, table.intercepts()) {
            return;
        }
        let before = std::mem::replace(&mut self.intercepts, table.intercepts().clone());
        let mut affected =
            BTreeSet::from_iter(self.directory.intercepts().set_stored(self.intercepts.clone()));
        let new = self.intercepts.iter().filter(|(key, it)| !it.has_ended() && before.get(*key) != Some(it));
        let (new, config) = (Vec::from_iter(new.map(|(_, order)| order)), self.config.load_full());
        let limit = if new.is_empty() { 0 } else { usize::MAX };
        let targets =
            self.directory.select(limit, |_, it| new.iter().any(|order| matches(order, &it.row, &config)));
        affected.extend(targets.iter().map(|(ids, _)| *ids));
        self.regroup(&Vec::from_iter(affected));
    }
}
