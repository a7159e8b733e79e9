//! The rows with stored state that this release cannot decode.
//!
//! The node does not serve such a session: it forwards nothing and runs no actor
//! for it. The session keeps its addresses, and the LAC or an operator can still clear it.

use std::collections::BTreeMap;

use holdfast_cluster::Undecodable;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use parking_lot::RwLock;

/// Identifies the row of a session, or that of the tunnel itself.
pub(crate) type RowId = (TunnelId, Option<SessionId>);

/// The undecodable rows, normally none. The table thread writes this index, and any thread reads it.
#[derive(Debug, Default)]
pub struct UndecodableRows(RwLock<BTreeMap<RowId, Undecodable>>);

impl UndecodableRows {
    /// Why this node does not serve a tunnel.
    pub fn of_tunnel(&self, tunnel: TunnelId) -> Option<Undecodable> {
        self.blocking_error((tunnel, None))
    }

    /// Why this node does not serve a session. The cause may be in its tunnel's row.
    pub fn of_session(&self, (tunnel, session): SessionIds) -> Option<Undecodable> {
        self.blocking_error((tunnel, Some(session))).or_else(|| self.of_tunnel(tunnel))
    }

    /// Whether this node serves a session.
    pub fn serves(&self, ids: SessionIds) -> bool {
        self.0.read().is_empty() || self.of_session(ids).is_none()
    }

    /// The number of tunnel and session rows that prevent service.
    pub fn unserved(&self) -> usize {
        self.0.read().len()
    }

    /// Records why a row cannot be decoded, or with `None` that it can. Returns whether that is a change.
    pub(crate) fn set(&self, row: RowId, what: Option<Undecodable>) -> bool {
        if self.0.read().get(&row) == what.as_ref() {
            return false;
        }
        let mut rows = self.0.write();
        match what {
            Some(what) => rows.insert(row, what),
            None => rows.remove(&row),
        };
        true
    }

    /// All rows in the index.
    pub(crate) fn rows(&self) -> Vec<RowId> {
        self.0.read().keys().copied().collect()
    }

    fn blocking_error(&self, row: RowId) -> Option<Undecodable> {
        self.0.read().get(&row).copied()
    }
}
