//! Rebuilds the forwarding state from the whole session table, when the process starts and when a snapshot
//! has replaced the table.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_cluster::{Initiator, Table, panics};
use holdfast_dataplane::TableUpdate;
use holdfast_lns::rows;
use holdfast_lns::rows::multi_line::LinePreference;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::{Group, SessionIds, TunnelId};

use super::ForwardingUpdater;

/// Rows that are loaded into the CPU's cache together.
const BATCH: usize = 64;

impl ForwardingUpdater {
    /// Derives all state from the table, so that packets are forwarded before any actor has started.
    pub fn rebuild(&mut self, now: Duration, table: &Table) {
        (self.now, self.applied) = (now, table.applied());
        // The pools take the remaining hold-downs from this table, so earlier pauses do not count.
        self.pauses = Default::default();
        self.follow_table_clock(now, table);
        self.change_holders(|holders, applied| {
            holders.note_history_lost(applied);
            Group::all().for_each(|group| holders.set_owner(applied, group, table.ownership(group).owner));
        });
        for (tunnel, free_from_ms) in table.resting_tunnels() {
            self.directory.ids().start_hold_down(tunnel, free_from_ms);
        }
        for (id, tunnel) in table.tunnels() {
            panics::note_rebuild(Some(id));
            self.prepare_tunnel(id, tunnel.row(), table);
            self.put_tunnel(id, tunnel.row());
        }
        self.dataplane.begin_load();
        self.put_sessions(table);
        panics::note_rebuild(None);
        self.dataplane.finish_load();
    }

    /// Rebuilds all state after a snapshot has replaced the table.
    pub fn replace(&mut self, now: Duration, table: &Table) {
        (self.now, self.applied) = (now, table.applied());
        // Stop using data sequence numbers and MPPE keys: the new rows may hold blocks of them that another
        // node has reserved meanwhile.
        Group::all().for_each(|group| self.set_anchor(group, false));
        let (tunnels, sessions) = self.entries_missing_from(table);
        let exists = |ids: SessionIds| table.session(ids.0, ids.1).is_some() && !sessions.contains(&ids);
        self.directory.lines().retain(exists);
        self.directory.circuits().retain_rows(exists);
        for caller in self.directory.prune_outbound_legs(exists) {
            self.dataplane.update(TableUpdate::OtherLeg(caller, None));
        }
        for (tunnel, session) in sessions {
            self.remove_session(tunnel, session);
        }
        for tunnel in tunnels {
            if let Some(facts) =
                self.directory.tunnel(tunnel).filter(|facts| facts.initiator == Initiator::Peer)
            {
                self.count_half_open(Some(facts.state), TunnelState::Closed, facts.peer.ip());
            }
            // `rebuild` takes the IDs that are in hold-down from the new table.
            self.remove_tunnel(tunnel, 0);
        }
        self.forget_undecodable(table);
        self.rebuild(now, table);
        // The snapshot has hold-downs of sessions that this node has never seen.
        for (_, pools) in self.pools.pools.lock().expect("the lock is not poisoned").iter_mut() {
            pools.seed(table, now);
        }
        for (_, prefixes) in self.pools.prefixes.lock().expect("the lock is not poisoned").iter_mut() {
            prefixes.seed(table, now);
        }
    }

    /// The known tunnels and sessions that `table` does not have, even if others have their IDs by now. They
    /// are sorted, so that the order in which addresses become free does not depend on a hash.
    fn entries_missing_from(&self, table: &Table) -> (BTreeSet<TunnelId>, BTreeSet<SessionIds>) {
        let (mut tunnels, mut sessions) = (BTreeSet::new(), BTreeSet::new());
        self.directory.for_each_tunnel(|id, known| {
            if table.tunnel(id).is_none_or(|tunnel| tunnel.row().created_ms != known.created_ms) {
                tunnels.insert(id);
            }
        });
        self.directory.for_each_session(|ids, known| {
            let row = table.session(ids.0, ids.1).filter(|_| !tunnels.contains(&ids.0));
            if row.is_none_or(|row| row.acct_session_id != known.row.acct_session_id) {
                sessions.insert(ids);
            }
        });
        (tunnels, sessions)
    }

    /// Loads the sessions sorted by address, because the pools and the kernel's tries fill several times
    /// faster in that order.
    fn put_sessions(&mut self, table: &Table) {
        let mut sessions = Vec::with_capacity(table.session_count());
        for (id, tunnel) in table.tunnels() {
            sessions.extend(tunnel.sessions().map(|(session, row)| ((id, session), row)));
        }
        sessions.sort_by_cached_key(|(ids, row)| {
            panics::note_rebuild(Some(ids.0));
            (row.grant.ipv4_address(), rows::ipv6::first_prefixes(&row.grant))
        });
        for batch in sessions.chunks(BATCH) {
            rows::prefetch(batch.iter().map(|(_, row)| *row));
            for &(ids, row) in batch {
                panics::note_rebuild(Some(ids.0));
                self.prepare_session(ids, row);
                // A snapshot leaves most sessions as they were.
                match SessionKind::of(row) {
                    SessionKind::Terminated
                        if !self.has_other_vrf(ids) && self.directory.share_row(ids, row) =>
                    {
                        let vrf = self.directory.vrfs().id(ids);
                        let row = self.routed(row);
                        self.directory.customer_lines().put(ids, vrf, &row);
                        self.routes.set_row(vrf, ids, Some((&row, LinePreference::of(&row))));
                    }
                    _ => self.put_session(ids, row),
                }
            }
        }
    }
}
