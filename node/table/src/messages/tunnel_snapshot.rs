//! The rows from which a tunnel and its sessions are restored.

use std::sync::Arc;

use holdfast_cluster::records::{SessionRow, TunnelRow};
use holdfast_cluster::{Generation, Table};
use holdfast_protocol::{SessionId, TunnelId};

/// A copy of the table's state for one tunnel and its sessions.
#[derive(Clone, Debug)]
pub struct TunnelSnapshot {
    /// The tunnel's row.
    pub row: Arc<TunnelRow>,
    /// The rows of its sessions, sorted by ID.
    pub sessions: Vec<Arc<SessionRow>>,
    /// The generation (a fencing token) under which the table now accepts changes.
    pub generation: Generation,
    /// Session IDs that must not be reused yet, each with the time of its release on the table's replicated
    /// clock.
    pub resting: Vec<(SessionId, u64)>,
    /// Sessions that a newer session has replaced, and that must still be cleared.
    pub replaced: Vec<SessionId>,
}

impl TunnelSnapshot {
    /// Copies a tunnel's state from the table. Returns `None` if the table does not have the tunnel.
    pub fn of(table: &Table, tunnel: TunnelId) -> Option<Self> {
        let found = table.tunnel(tunnel)?;
        // Prefetch the reference counts: these cache misses overlap, whereas those of the clones below would
        // not.
        found.sessions().for_each(|(_, row)| _ = std::hint::black_box(Arc::strong_count(row)));
        Some(Self {
            row: found.row().clone(),
            sessions: found.sessions().map(|(_, row)| row.clone()).collect(),
            generation: table.current_generation(found.row()),
            resting: found.resting_sessions().collect(),
            replaced: found.replaced_sessions().collect(),
        })
    }
}
