//! The rows from which the actors of a tunnel and its sessions are born.

use std::sync::Arc;

use holdfast_cluster::records::{SessionRow, TunnelRow};
use holdfast_cluster::{Life, Table};
use holdfast_protocol::{SessionId, TunnelId};

/// A tunnel and its sessions as the table has them: what an actor is born from.
#[derive(Clone, Debug)]
pub struct Image {
    /// The tunnel.
    pub row: Arc<TunnelRow>,
    /// Its sessions, by id.
    pub sessions: Vec<Arc<SessionRow>>,
    /// The life under which a change is accepted now.
    pub life: Life,
    /// Session ids that rest, with the table time of their release.
    pub resting: Vec<(SessionId, u64)>,
    /// Sessions that are still to be cleared because another one took their place.
    pub replaced: Vec<SessionId>,
}

impl Image {
    /// Of one tunnel.
    pub fn of(table: &Table, tunnel: TunnelId) -> Option<Self> {
        let found = table.tunnel(tunnel)?;
        Some(Self {
            row: found.row().clone(),
            sessions: found.sessions().map(|(_, row)| row.clone()).collect(),
            life: table.current_life(found.row()),
            resting: found.resting_sessions().collect(),
            replaced: found.replaced_sessions().collect(),
        })
    }
}

/// The row of one session, for an actor that has to be born again.
pub fn session_row(table: &Table, tunnel: TunnelId, session: SessionId) -> Option<Arc<SessionRow>> {
    table.session(tunnel, session).cloned()
}
