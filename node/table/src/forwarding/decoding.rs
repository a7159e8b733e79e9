//! Checks that a row can be decoded before anything is derived from it. See [`crate::indexes::undecodable`].

use holdfast_cluster::records::TunnelRow;
use holdfast_cluster::table::Tunnel;
use holdfast_cluster::{Table, Undecodable};
use holdfast_dataplane::TableUpdate;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_telemetry::throttled;

use super::ForwardingUpdater;
use crate::indexes::undecodable::RowId;

impl ForwardingUpdater {
    /// How many undecodable rows were found since the last call.
    pub(crate) fn take_undecodable(&mut self) -> u64 {
        std::mem::take(&mut self.undecodable)
    }

    pub(super) fn check_tunnel(&mut self, id: TunnelId, row: &TunnelRow, table: &Table) {
        if self.check_row((id, None), row.check_encoding()) {
            let sessions = table.tunnel(id).into_iter().flat_map(Tunnel::sessions);
            self.regroup(&Vec::from_iter(sessions.map(|(session, _)| (id, session))));
        }
    }

    /// Whether this node's configuration uses the ID of a session's VRF for another VRF, into which the session's
    /// packets would leak.
    pub(super) fn has_other_vrf(&self, ids: SessionIds) -> bool {
        self.directory.vrfs().of(ids).is_some_and(|stored| {
            self.config
                .load()
                .vrfs
                .iter()
                .any(|vrf| u32::from(vrf.id) == stored.id && vrf.name != stored.name)
        })
    }

    /// Stops forwarding a session's packets. An Ethernet pseudowire is also detached from its interface.
    pub(super) fn stop_forwarding(&mut self, ids: SessionIds) {
        self.change_holders(|holders, applied| holders.remove(applied, ids));
        self.dataplane.update(TableUpdate::RemoveSession(ids.0, ids.1));
    }

    /// Forgets the rows that a new table does not have.
    pub(super) fn forget_undecodable(&self, table: &Table) {
        let index = self.directory.undecodable();
        for (tunnel, session) in index.rows() {
            let has_row = |found: &Tunnel| session.is_none_or(|id| found.session(id).is_some());
            if !table.tunnel(tunnel).is_some_and(has_row) {
                index.set((tunnel, session), None);
            }
        }
    }

    /// Returns whether the result differs from that of the row's last check.
    pub(super) fn check_row(&mut self, row: RowId, result: Result<(), Undecodable>) -> bool {
        let has_changed = self.directory.undecodable().set(row, result.err());
        if has_changed && let Err(what) = result {
            self.undecodable += 1;
            let (tunnel, session) = (row.0, row.1.map(SessionId::get));
            throttled!(error, %tunnel, session, %what, "cannot decode a row of the session table, so this node does \
                not serve it; upgrade this node if another member runs a newer release, or else disconnect the session");
        }
        has_changed
    }
}
