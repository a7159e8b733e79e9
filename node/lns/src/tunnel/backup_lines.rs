//! Stores which of a tunnel's sessions are lines of a customer with several, and which of them are silent.

use std::collections::BTreeSet;

use holdfast_cluster::commands::ExtensionChange;
use holdfast_cluster::extensions::Extension;
use holdfast_cluster::limits::SESSION_CHANGES_MAX;
use holdfast_protocol::SessionId;

use super::Tunnel;
use crate::Now;

impl Tunnel {
    /// Sets or clears a mark of lines, such as their silence. A carrier's outage affects thousands of lines, so they
    /// share their proposals. Lines that are already marked that way, or whose extensions are just changing, are left
    /// alone.
    pub fn mark_lines<Mark: Extension>(&mut self, now: Now, sessions: &[SessionId], mark: Option<Mark>) {
        let proposed = self.proposals.pending().flat_map(|pending| &pending.extensions);
        let changing =
            BTreeSet::from_iter(proposed.chain(&self.extension_changes).filter_map(ExtensionChange::session));
        let differs = |id: &SessionId| {
            let stored = self.extensions.get(&Some(*id)).and_then(|list| list.get::<Mark>());
            self.sessions.contains(id) && !changing.contains(id) && stored.is_some() != mark.is_some()
        };
        let changed = Vec::from_iter(sessions.iter().copied().filter(differs));
        let change = mark.as_ref().map_or(ExtensionChange::clear(Mark::TAG), ExtensionChange::set);
        for batch in changed.chunks(SESSION_CHANGES_MAX) {
            for id in batch {
                self.change_extension(change.clone().of_session(*id));
            }
            self.process_pending(now);
        }
    }
}
