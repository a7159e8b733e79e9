//! Finds the sessions of a user that RADIUS may still count as online: those that are terminating, and those with a
//! pending Stop record. Users are keyed by a hash of the name, because a collision only delays a login.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_aaa::accounting::server_group;
use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_cluster::{Effect, Table};
use holdfast_lns::rows::terminating;
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;

use super::quotas::hash;

/// A login waits for at most this many terminating sessions. A name that many lines share has no tight session limit.
const PER_USER_MAX: usize = 8;

/// The terminating sessions and the pending Stops of all users with a RADIUS server group.
#[derive(Debug, Default)]
pub struct PendingStopIndex(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    terminating: ByUser<SessionIds>,
    stops: ByUser<u64>,
    /// The sequence number of the first record that has not been seen.
    next: u64,
    /// The part of `stops` that logins wait for.
    awaited: BTreeSet<u64>,
}

#[derive(Debug)]
struct ByUser<T> {
    /// The name that the subscriber sent, and that in accounting.
    users: BTreeMap<T, [u64; 2]>,
    items: BTreeSet<(u64, Option<T>)>,
}

impl PendingStopIndex {
    /// The user's sessions that are no longer open, but have no Stop yet.
    pub fn terminating(&self, user: &[u8]) -> Vec<SessionIds> {
        self.0.lock().terminating.last_of(user, PER_USER_MAX)
    }

    /// The sequence numbers of the user's latest Stops. Only the table knows whether they are still pending.
    pub fn stops(&self, user: &[u8], most: usize) -> Vec<u64> {
        self.0.lock().stops.last_of(user, most)
    }

    /// Records that a login waits for a Stop. Returns `false` if it need not wait.
    pub fn wait_for(&self, sequence: u64) -> bool {
        let mut state = self.0.lock();
        let is_listed = state.stops.users.contains_key(&sequence);
        state.awaited.extend(is_listed.then_some(sequence));
        is_listed
    }

    /// Takes the Stops that logins have waited for since the last call.
    pub fn take_awaited(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.0.lock().awaited)
    }

    /// Removes a Stop that a server has confirmed.
    pub fn remove(&self, sequence: u64) {
        self.0.lock().remove_stop(sequence);
    }

    /// Must run before the effect removes a session from the other indexes, so that a login always finds either the
    /// session or its Stop.
    pub(crate) fn apply_effect(&self, table: &Table, effect: &Effect) {
        match effect {
            Effect::SessionChanged { tunnel, session, row, .. } if terminating::cause(row).is_some() => {
                self.0.lock().terminating.insert((*tunnel, *session), row);
            }
            Effect::SessionRemoved { tunnel, session, .. } => {
                let mut state = self.0.lock();
                state.read_outbox(table);
                state.terminating.remove((*tunnel, *session));
            }
            Effect::RecordQueued { .. } => self.0.lock().read_outbox(table),
            _ => {}
        }
    }

    pub(crate) fn rebuild(&self, table: &Table) {
        let mut state = State::default();
        state.read_outbox(table);
        for (tunnel, found) in table.tunnels() {
            for (session, row) in found.sessions().filter(|(_, row)| terminating::cause(row).is_some()) {
                state.terminating.insert((tunnel, session), row);
            }
        }
        *self.0.lock() = state;
    }
}

impl State {
    fn read_outbox(&mut self, table: &Table) {
        // No effect reports that a record was delivered. Each sweep removes at least half of the entries, so the
        // cost per record is constant.
        if self.stops.users.len() > 2 * table.outbox_len() {
            let delivered =
                self.stops.users.keys().copied().filter(|sequence| table.pending_record(*sequence).is_none());
            Vec::from_iter(delivered).into_iter().for_each(|sequence| self.remove_stop(sequence));
        }
        for stop in table.outbox_from(self.next).filter(|record| record.kind == AccountingKind::Stop) {
            self.stops.insert(stop.sequence, &stop.session);
        }
        self.next = table.next_record();
    }

    fn remove_stop(&mut self, sequence: u64) {
        self.stops.remove(sequence);
        self.awaited.remove(&sequence);
    }
}

impl<T> Default for ByUser<T> {
    fn default() -> Self {
        Self { users: BTreeMap::new(), items: BTreeSet::new() }
    }
}

impl<T: Copy + Ord> ByUser<T> {
    fn insert(&mut self, item: T, row: &SessionRow) {
        self.remove(item);
        if let Some(ppp) = server_group(row).and(row.ppp.as_ref()) {
            let accounted = Some(&row.grant.identity.accounted_user).filter(|name| !name.is_empty());
            let names = [hash(&ppp.user), hash(accounted.unwrap_or(&ppp.user))];
            self.users.insert(item, names);
            self.items.extend(names.map(|user| (user, Some(item))));
        }
    }

    fn remove(&mut self, item: T) {
        for user in self.users.remove(&item).into_iter().flatten() {
            self.items.remove(&(user, Some(item)));
        }
    }

    fn last_of(&self, user: &[u8], most: usize) -> Vec<T> {
        let user = hash(user);
        let items = self.items.range((user, None)..(user.saturating_add(1), None));
        items.rev().take(most).filter_map(|(_, item)| *item).collect()
    }
}
