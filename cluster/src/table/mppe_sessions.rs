//! Ends the sessions with MPPE in a recovered table, whose stored keys may already have been used.

use std::sync::Arc;

use super::Table;
use crate::records::SessionRow;

impl Table {
    /// Counts the sessions that have negotiated MPPE and are not ending. This reads every row.
    pub fn mppe_session_count(&self) -> usize {
        let sessions = self.tunnels.values().flat_map(|tunnel| tunnel.sessions.values());
        sessions.filter(|session| uses_mppe(&session.row)).count()
    }

    /// Marks those sessions as ending. They forward nothing any more, and their next owner clears the calls.
    pub(crate) fn end_mppe_sessions(&mut self, terminate_cause: u32) {
        let sessions =
            self.tunnels.values_mut().flat_map(|tunnel| Arc::make_mut(tunnel).sessions.values_mut());
        let encrypted = sessions.filter(|session| uses_mppe(&session.row));
        for row in encrypted.map(|session| Arc::make_mut(&mut session.row)) {
            row.close(Some(terminate_cause));
            let _ = row.drop_original();
        }
    }
}

fn uses_mppe(row: &SessionRow) -> bool {
    row.ppp.as_ref().is_some_and(|ppp| ppp.mppe.is_some() && ppp.ending_cause.is_none())
}
