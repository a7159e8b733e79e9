//! Stores which of a customer's lines are silent, or have unequal delays.

use std::collections::BTreeSet;

use holdfast_cluster::limits::SESSION_CHANGES_MAX;
use holdfast_cluster::records::LineMarks;
use holdfast_protocol::SessionId;

use super::{Tunnel, put};
use crate::Now;

impl Tunnel {
    /// Changes the marks of lines. A carrier's outage affects thousands of lines, so they share their proposals. Lines
    /// whose rows are just changing are left alone, because the caller repeats its request until the rows show it.
    pub fn mark_lines(&mut self, now: Now, sessions: &[SessionId], mark: impl Fn(&mut LineMarks)) {
        let proposed = self.proposals.changes().flat_map(|change| &change.sessions);
        let changed = proposed.chain(&self.changes).flat_map(|change| {
            let replaced = change.replaced().filter(|key| key.tunnel_id == u32::from(self.id.get()));
            [change.id().map(|id| u32::from(id.get())), replaced.map(|key| key.session_id)]
        });
        let changing = BTreeSet::from_iter(changed.flatten());
        for batch in sessions.chunks(SESSION_CHANGES_MAX) {
            for &id in batch.iter().filter(|id| !changing.contains(&u32::from(id.get()))) {
                let Some(stored) = self.stored_row(id).filter(|_| self.sessions.contains(&id)) else {
                    continue;
                };
                let mut marks = stored.marks;
                mark(&mut marks);
                if marks != stored.marks {
                    self.line_marks.insert(id, marks);
                    let mut row = stored;
                    self.complete_row(id, &mut row);
                    self.changes.push_back(put(row, None));
                }
            }
            self.process_pending(now);
        }
    }
}
