//! Checks that a row can be decoded before anything is derived from it. See [`crate::table::indexes::undecodable`].

use std::time::Duration;

use holdfast_cluster::extensions::{Extensions, Undecodable};
use holdfast_cluster::records::{Expiry, SessionRow, TunnelRow, Vrf};
use holdfast_cluster::table::Tunnel;
use holdfast_cluster::{Effect, Table};
use holdfast_dataplane::TableUpdate;
use holdfast_lns::rows::terminating;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use holdfast_telemetry::throttled;

use super::ForwardingUpdater;
use super::route_sync::tags::metric_offsets;
use crate::table::indexes::undecodable::RowId;

const LOG_TARGET: &str = "holdfast::table::forwarding::decoding";

impl ForwardingUpdater {
    /// Checks that the changed row in `effect` can be decoded, and then applies the change.
    ///
    /// An effect does not include the row's extension list (its additional tagged fields), so that is read
    /// from `table`, as it is at the end of the log entry.
    pub fn check_and_apply(&mut self, now: Duration, effect: &Effect, table: &Table) {
        (self.now, self.applied) = (now, table.applied());
        match effect {
            Effect::TunnelChanged { tunnel, row } => self.check_tunnel(*tunnel, row, table),
            Effect::SessionChanged { tunnel, session, row, .. } => {
                let list = table.tunnel(*tunnel).and_then(|found| found.session_extensions(*session));
                // An empty list, which most sessions have, needs no second lookup.
                if list.is_none_or(|list| !list.is_empty()) {
                    self.read_vrf((*tunnel, *session), table.session_vrf(*tunnel, *session));
                }
                self.check_session((*tunnel, *session), row, list);
            }
            Effect::AccountingOwed { sequence } => self.directory.nas().put_record(table, *sequence),
            _ => {}
        }
        self.apply(now, effect, table.applied());
    }

    /// How many undecodable rows were found since the last call.
    pub fn take_undecodable(&mut self) -> u64 {
        std::mem::take(&mut self.undecodable)
    }

    pub(super) fn check_tunnel(&mut self, id: TunnelId, row: &TunnelRow, table: &Table) {
        let tunnel = table.tunnel(id);
        if let Some(tunnel) = tunnel {
            self.directory.nas().put((id, None), tunnel.extensions());
        }
        if self.record((id, None), row.check_encoding(), tunnel.map(Tunnel::extensions)) {
            let sessions = tunnel.into_iter().flat_map(Tunnel::sessions);
            self.regroup(&Vec::from_iter(sessions.map(|(session, _)| (id, session))));
        }
    }

    /// Checks that a session's row can be decoded, and publishes its quota, route tags and expiry date. Returns whether
    /// the result of the check, or the state of the session's line, has changed.
    pub(super) fn check_session(
        &mut self,
        ids: SessionIds,
        row: &SessionRow,
        list: Option<&Extensions>,
    ) -> bool {
        if let Some(list) = list {
            self.directory.quotas().set(ids, list.get());
            self.directory.nas().put((ids.0, Some(ids.1)), list);
            let offsets = |tags| Some(metric_offsets(self.config.load().anycast.as_ref()?, row, &tags));
            self.routes.set_offsets(ids, list.get().and_then(offsets));
        }
        if terminating::cause(row).is_some() {
            self.directory.quotas().begin_end(ids, row.user());
        }
        let expiry = list.and_then(Extensions::get::<Expiry>);
        self.directory.set_expiry(ids, expiry.map(|expiry| expiry.unix_s));
        let has_new_state = list.is_some_and(|list| self.read_line_state(ids, list));
        self.record((ids.0, Some(ids.1)), row.check_encoding(), list) || has_new_state
    }

    pub(super) fn read_vrf(&self, ids: SessionIds, vrf: Option<Vrf>) {
        if let Some(vrf) = vrf {
            self.directory.vrfs().put(ids, vrf);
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

    fn record(&mut self, row: RowId, fields: Result<(), Undecodable>, list: Option<&Extensions>) -> bool {
        // If the same log entry also removes the row, its extension list is gone and cannot be checked. Keep
        // the earlier result, so that an undecodable row is not served just before its removal.
        if list.is_none() && fields.is_ok() {
            return false;
        }
        let what = fields.err().or_else(|| list?.check().err());
        let has_changed = self.directory.undecodable().set(row, what);
        if let Some(what) = what.filter(|_| has_changed) {
            self.undecodable += 1;
            log(row, what);
        }
        has_changed
    }
}

fn log((tunnel, session): RowId, what: Undecodable) {
    let session = session.map(SessionId::get);
    if what.prevents_service() {
        throttled!(error, target: LOG_TARGET, %tunnel, session, %what, "cannot decode a row of the session table, so this node does \
            not serve it; upgrade this node if another member runs a newer release, or else disconnect the session");
    } else {
        throttled!(warn, target: LOG_TARGET, %tunnel, session, %what, "ignoring an invalid optional extension in the session table");
    }
}
