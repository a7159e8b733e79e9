//! Applies a LAC's connect speed updates (RFC 5515 §4.1).
//!
//! A LAC does not repeat an update once it is acknowledged, so the row must change together with that
//! acknowledgement. The tunnel therefore writes the speeds itself, and adds them to the rows that the session
//! proposes later.

use std::fmt::Debug;
use std::sync::Arc;

use holdfast_cluster::SharedRow;
use holdfast_cluster::commands::session_change::Change;
use holdfast_cluster::records::SessionRow;
use holdfast_protocol::{SessionId, Speeds};

use super::{Tunnel, TunnelCounter, put};
use crate::access_line;

/// Reads the rows of a tunnel's sessions, of which the tunnel keeps no copy.
pub trait SessionRowReader: Debug {
    /// Returns the session's row. It must include every change whose acceptance the tunnel has received.
    fn row(&self, session: SessionId) -> Option<Arc<SessionRow>>;
}

impl Tunnel {
    /// Sets the reader for the sessions' rows. Without one, the tunnel ignores speed updates and marks of lines.
    pub fn set_stored_rows(&mut self, rows: Box<dyn SessionRowReader>) {
        self.stored_rows = Some(rows);
    }

    pub(super) fn on_speeds_changed(&mut self, session: SessionId, reported: Speeds) {
        self.count(TunnelCounter::SpeedUpdate);
        let Some(before) = self.latest_row(session) else {
            return;
        };
        let speeds = self.speeds.entry(session).or_default();
        for (known, reported) in [(&mut speeds.tx, reported.tx), (&mut speeds.rx, reported.rx)] {
            // A line that is retraining reports 0 or a placeholder, which must not remove its limit.
            if access_line::is_plausible(reported) {
                *known = reported;
            }
        }
        let mut row = before.clone();
        self.complete_row(session, &mut row);
        if row != before {
            self.changes.push_back(put(row, None));
        }
    }

    /// The row that the table has or is about to have.
    fn latest_row(&self, session: SessionId) -> Option<Arc<SessionRow>> {
        let proposed = self.proposals.changes().flat_map(|change| &change.sessions);
        let last = proposed.chain(&self.changes).rfind(|change| change.id() == Some(session));
        match last.map(|change| &change.change) {
            Some(Some(Change::Put(put))) => put.row.clone().map(SharedRow::into_arc),
            Some(_) => None,
            None => self.stored_row(session),
        }
    }

    /// `None` also for an undecodable row, which must not be rewritten.
    pub(super) fn stored_row(&self, session: SessionId) -> Option<Arc<SessionRow>> {
        self.stored_rows.as_ref()?.row(session).filter(|row| row.check_encoding().is_ok())
    }
}
