//! Applies the session changes of a `ChangeTunnel` atomically, including their addresses and accounting
//! records.
//!
//! Session rows are changed in an overlay, which is merged into the table on success. Addresses are changed
//! in place, with an undo log for rollback.

mod shared_addresses;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_protocol::{SessionId, TunnelId};
use prost::Message;

use super::accounting_outbox::{AccountingEvent, EventTime};
use super::address_index::{AddressRange, OwningSession};
use super::apply::id_hold_down_expired;
use super::apply_result::{AddressRefusal, Effect, Refusal};
use super::vrf_addresses::vrf_id;
use super::{Session, Table};
use crate::commands::session_change::Change;
use crate::commands::{ChangeTunnel, PutSession, RemoveSession, SessionKey};
use crate::ids::{session_id, tunnel_id};
use crate::limits::{ADDRESSES_PER_SESSION_MAX, ROW_OCTETS_MAX, SESSIONS_MAX, VRF_ID_MAX};
use crate::records::{AccountingKind, Reason, SessionRow, SessionState, TunnelRow, TunnelState};

/// Acct-Terminate-Cause "Port Preempted" (RFC 2866 §5.10).
const CAUSE_PORT_PREEMPTED: u32 = 13;

/// The changed sessions. `None` marks a removed session.
type ChangedSessions = BTreeMap<(TunnelId, SessionId), Option<Session>>;

/// Validated session changes that are ready to be merged into the table.
#[derive(Default)]
pub(super) struct StagedChanges {
    overlay: ChangedSessions,
    events: Vec<(TunnelId, AccountingEvent)>,
    effects: Vec<Effect>,
}

/// Validates and stages the session changes of one command.
pub(super) struct SessionTransaction<'a> {
    table: &'a mut Table,
    tunnel: TunnelId,
    /// The tunnel's row after the change.
    row: Arc<TunnelRow>,
    /// The sessions whose `multi_line` has changed.
    changed_lines: Vec<SessionId>,
    added: usize,
    staged: StagedChanges,
}

impl<'a> SessionTransaction<'a> {
    pub(super) fn new(table: &'a mut Table, tunnel: TunnelId, row: Arc<TunnelRow>) -> Self {
        Self { table, tunnel, row, changed_lines: Vec::new(), added: 0, staged: StagedChanges::default() }
    }

    /// Stages the [rewritten](crate::migrate::Rewrites) sessions, and then all session changes in order. After an
    /// error, the caller must roll back the address index.
    pub(super) fn run(
        &mut self,
        change: ChangeTunnel,
        rewritten: Vec<(SessionId, Session)>,
    ) -> Result<(), Refusal> {
        for (id, session) in rewritten {
            if !change.sessions.iter().any(|change| change.is_put() && change.id() == Some(id)) {
                self.announce(id, session.row.is_open(), &session.row);
            }
            self.changed_lines.push(id);
            self.staged.overlay.insert((self.tunnel, id), Some(session));
        }
        for session in change.sessions {
            let id = session.id();
            let result = match session.change {
                Some(Change::Put(put)) => self.put(put),
                Some(Change::Remove(remove)) => self.remove(remove),
                None => Err(Refusal::Malformed("unknown session change")),
            };
            result.map_err(|refusal| refusal.of_session(id))?;
        }
        if matches!(self.row.state(), TunnelState::Closing | TunnelState::Closed) {
            self.remove_all(change.terminate_cause, change.reason.map(Arc::new));
        }
        self.check_changed_lines()
    }

    pub(super) fn finish(self) -> StagedChanges {
        self.staged
    }

    fn put(&mut self, put: PutSession) -> Result<(), Refusal> {
        let mut row = put.row.ok_or(Refusal::Malformed("no session row"))?;
        let id = row.id().ok_or(Refusal::Malformed("no session ID"))?;
        if self.row.state() != TunnelState::Established {
            return Err(Refusal::NotEstablished);
        }
        if !self.table.rules().has_v17_rows {
            if row.original.is_some() {
                let dropped = row.make_mut().drop_original();
                dropped.map_err(|_| Refusal::Malformed("an undecodable row cannot change"))?;
            }
            (row.encoded_len() <= ROW_OCTETS_MAX).ok_or(Refusal::Full("size of a session row"))?;
        }
        check_row(&row)?;
        let before = self.get(self.tunnel, id).cloned();
        match &before {
            Some(before) => check_session_update(before, &row)?,
            None => self.check_new(id)?,
        }
        check_vrf(before.as_ref().map(|session| &*session.row), &row)?;
        if let Some(key) = put.replaces {
            self.replace(&key, id, &row)?;
        }
        self.move_addresses(id, before.as_ref().map(|session| &*session.row), Some(&row))?;

        let row = row.into_arc();
        let before_open = before.as_ref().is_some_and(|session| session.row.is_open());
        let replaced = before.as_ref().is_some_and(|session| session.replaced);
        if before.as_ref().is_some_and(|session| session.row.grant.multi_line != row.grant.multi_line) {
            self.changed_lines.push(id);
        }
        let accounted = self.queue_accounting_on_open(before.and_then(|session| session.accounted), &row);
        self.announce(id, before_open, &row);
        self.staged.overlay.insert((self.tunnel, id), Some(Session { row, accounted, replaced }));
        Ok(())
    }

    fn announce(&mut self, session: SessionId, before_open: bool, row: &Arc<SessionRow>) {
        let (tunnel, after_open, row) = (self.tunnel, row.is_open(), Arc::clone(row));
        self.staged.effects.push(Effect::SessionChanged { tunnel, session, row, before_open, after_open });
    }

    /// Removes a session. Removing it again in a later revision is a bug in the proposer, and is refused.
    fn remove(&mut self, remove: RemoveSession) -> Result<(), Refusal> {
        let missing = Refusal::NoSession(remove.session_id);
        let id = session_id(remove.session_id).ok_or(missing.clone())?;
        let before = self.get(self.tunnel, id).cloned().ok_or(missing)?;
        self.drop_session(id, before, remove.terminate_cause, remove.reason.map(Arc::new));
        Ok(())
    }

    /// Removes all sessions, because closing a tunnel clears them (RFC 2661 §5.7).
    fn remove_all(&mut self, terminate_cause: u32, reason: Option<Arc<Reason>>) {
        let staged = self.staged.overlay.keys().filter(|(tunnel, _)| *tunnel == self.tunnel);
        let mut ids: Vec<SessionId> = staged.map(|(_, id)| *id).collect();
        if let Some(tunnel) = self.table.tunnels.get(&self.tunnel) {
            ids.extend(tunnel.sessions.keys());
        }
        ids.sort_unstable();
        ids.dedup();
        for id in ids {
            if let Some(before) = self.get(self.tunnel, id).cloned() {
                self.drop_session(id, before, terminate_cause, reason.clone());
            }
        }
    }

    fn drop_session(
        &mut self,
        id: SessionId,
        before: Session,
        terminate_cause: u32,
        reason: Option<Arc<Reason>>,
    ) {
        let released = self.move_addresses(id, Some(&before.row), None);
        debug_assert!(released.is_ok(), "releasing never fails");
        self.queue_accounting_stop(self.tunnel, before.accounted, terminate_cause);
        let row = before.row;
        self.staged.effects.push(Effect::SessionRemoved { tunnel: self.tunnel, session: id, row, reason });
        self.staged.overlay.insert((self.tunnel, id), None);
    }

    /// Strips the addresses and PPP state from a stale session in any tunnel. The session must belong to the
    /// same user, unless `key.any_user` is set. An effect notifies its owner, which then removes it. Does
    /// nothing if the session is already gone.
    fn replace(&mut self, key: &SessionKey, by: SessionId, row: &SessionRow) -> Result<(), Refusal> {
        let (Some(tunnel), Some(session)) = (tunnel_id(key.tunnel_id), session_id(key.session_id)) else {
            return Err(Refusal::Malformed("no session to be replaced"));
        };
        if (tunnel, session) == (self.tunnel, by) {
            return Err(Refusal::Malformed("a session cannot replace itself"));
        }
        let Some(stale) = self.get(tunnel, session).cloned() else {
            return Ok(());
        };
        if stale.row.ppp.is_none() {
            return Ok(());
        }
        let any_user = key.any_user && self.table.rules().replaces_any_user;
        if row.user().is_none() || (stale.row.user() != row.user() && !any_user) {
            return Err(Refusal::Address { session: by, why: AddressRefusal::OtherUser });
        }
        let holder = OwningSession { tunnel, session };
        let (taken, vrf) = (address_ranges_of(row)?, vrf_id(&stale.row));
        let is_same_vrf = vrf == vrf_id(row);
        for span in address_ranges_of(&stale.row)? {
            // An address that the new session takes over is released under the new user's name, which
            // bypasses the hold-down.
            let user = match is_same_vrf && taken.contains(&span) {
                true => row.user(),
                false => stale.row.user(),
            };
            self.table.addresses.change(vrf).release(span, holder, user, self.table.now_ms);
        }
        self.queue_accounting_stop(tunnel, stale.accounted, CAUSE_PORT_PREEMPTED);
        let after = Arc::new(self.table.rules().replaced_row(&stale.row));
        self.staged.effects.push(Effect::SessionChanged {
            tunnel,
            session,
            row: Arc::clone(&after),
            before_open: stale.row.is_open(),
            after_open: false,
        });
        self.staged.effects.push(Effect::SessionReplaced { tunnel, session, row: stale.row });
        let after = Session { row: after, accounted: None, replaced: true };
        self.staged.overlay.insert((tunnel, session), Some(after));
        Ok(())
    }

    /// Releases the addresses that only `before` has, and assigns those that only `after` has.
    fn move_addresses(
        &mut self,
        id: SessionId,
        before: Option<&SessionRow>,
        after: Option<&SessionRow>,
    ) -> Result<(), Refusal> {
        let holder = OwningSession { tunnel: self.tunnel, session: id };
        let old = before.map_or(Ok(Vec::new()), address_ranges_of)?;
        let new = after.map_or(Ok(Vec::new()), address_ranges_of)?;
        if old == new {
            return Ok(());
        }
        // A session with addresses cannot change its VRF.
        let (now_ms, vrf) = (self.table.now_ms, after.or(before).map(vrf_id).unwrap_or_default());
        let rules = self.table.rules();
        for span in old.iter().filter(|span| !new.contains(span)) {
            let user = before.and_then(SessionRow::user);
            self.table.addresses.change(vrf).release(*span, holder, user, now_ms);
        }
        for span in new.iter().filter(|span| !old.contains(span)) {
            let user = after.and_then(SessionRow::user);
            let taken = self.table.addresses.change(vrf).take(*span, holder, user, now_ms, rules);
            taken
                .or_else(|why| after.and_then(|row| self.share(*span, holder, row)).ok_or(why))
                .map_err(|why| Refusal::Address { session: id, why })?;
        }
        Ok(())
    }

    /// Queues an Accounting Start when a session first opens, or a Stop and a Start when it reopens with a
    /// different Acct-Session-Id. A renegotiation with the same ID queues nothing. Returns the row to use for
    /// the final Stop.
    fn queue_accounting_on_open(
        &mut self,
        accounted: Option<Arc<SessionRow>>,
        row: &Arc<SessionRow>,
    ) -> Option<Arc<SessionRow>> {
        const CAUSE_USER_REQUEST: u32 = 1;
        if !row.is_open() {
            return accounted;
        }
        match accounted {
            Some(old) if old.acct_session_id == row.acct_session_id => return Some(Arc::clone(row)),
            old => self.queue_accounting_stop(self.tunnel, old, CAUSE_USER_REQUEST),
        }
        let session = Arc::clone(row);
        let event = AccountingEvent { kind: AccountingKind::Start, session, terminate_cause: 0 };
        self.staged.events.push((self.tunnel, event));
        Some(Arc::clone(row))
    }

    fn queue_accounting_stop(
        &mut self,
        tunnel: TunnelId,
        accounted: Option<Arc<SessionRow>>,
        terminate_cause: u32,
    ) {
        if let Some(session) = accounted {
            let event = AccountingEvent { kind: AccountingKind::Stop, session, terminate_cause };
            self.staged.events.push((tunnel, event));
        }
    }

    fn check_new(&mut self, id: SessionId) -> Result<(), Refusal> {
        let tunnel = self.table.tunnels.get(&self.tunnel);
        if let Some(&since) = tunnel.and_then(|tunnel| tunnel.hold_down.get(&id))
            && !id_hold_down_expired(since, self.table.now_ms)
        {
            return Err(Refusal::IdResting(id.get()));
        }
        if self.staged.overlay.contains_key(&(self.tunnel, id)) {
            return Err(Refusal::IdResting(id.get()));
        }
        if self.table.session_count + self.added >= SESSIONS_MAX {
            return Err(Refusal::Full("sessions"));
        }
        self.added += 1;
        Ok(())
    }

    fn get(&self, tunnel: TunnelId, session: SessionId) -> Option<&Session> {
        match self.staged.overlay.get(&(tunnel, session)) {
            Some(staged) => staged.as_ref(),
            None => self.table.tunnels.get(&tunnel)?.sessions.get(&session),
        }
    }
}

fn check_row(row: &SessionRow) -> Result<(), Refusal> {
    if SessionState::try_from(row.state).is_err() {
        return Err(Refusal::Malformed("unknown session state"));
    }
    (row.ppp.is_some() || row.grant.addresses.is_empty())
        .ok_or(Refusal::Malformed("addresses without a link"))
}

/// A session gets its VRF no later than its first PPP state, and then keeps it. Addresses therefore never move between
/// VRFs.
fn check_vrf(before: Option<&SessionRow>, row: &SessionRow) -> Result<(), Refusal> {
    if before.and_then(|row| row.grant.vrf.as_ref()) == row.grant.vrf.as_ref() {
        return Ok(());
    }
    if before.is_some_and(|row| row.grant.vrf.is_some() || row.ppp.is_some()) {
        return Err(Refusal::Malformed("a session cannot change its VRF"));
    }
    (1..=VRF_ID_MAX.into()).contains(&vrf_id(row)).ok_or(Refusal::Malformed("invalid VRF"))
}

/// Checks that `row` is a valid update of the existing session.
fn check_session_update(before: &Session, row: &SessionRow) -> Result<(), Refusal> {
    if before.replaced && row.ppp.is_some() {
        return Err(Refusal::Replaced);
    }
    if row.state < before.row.state {
        return Err(Refusal::Malformed("the session's state goes backwards"));
    }
    Ok(())
}

fn address_ranges_of(row: &SessionRow) -> Result<Vec<AddressRange>, Refusal> {
    if row.grant.addresses.len() > ADDRESSES_PER_SESSION_MAX {
        return Err(Refusal::Full("addresses of a session"));
    }
    let spans = row.grant.addresses.iter().map(AddressRange::of).collect::<Option<Vec<AddressRange>>>();
    spans.ok_or(Refusal::Malformed("not an address or a prefix"))
}

impl Table {
    /// Merges a staged change into the table.
    pub(super) fn commit(
        &mut self,
        id: TunnelId,
        row: Arc<TunnelRow>,
        staged: StagedChanges,
        effects: &mut Vec<Effect>,
    ) {
        let now_ms = self.now_ms;
        self.addresses.commit();
        self.tunnel_mut(id).row = row;
        for ((tunnel, session), after) in staged.overlay {
            let entry = self.tunnel_mut(tunnel);
            let count_before = entry.sessions.len();
            match after {
                Some(after) => {
                    entry.sessions.insert(session, after);
                }
                None => {
                    entry.sessions.remove(&session);
                    entry.hold_down.insert(session, now_ms);
                }
            }
            let count_after = entry.sessions.len();
            self.session_count = self.session_count + count_after - count_before;
        }
        effects.extend(staged.effects);
        let (rules, now) =
            (self.rules(), EventTime { now_ms, elapsed_ms: self.elapsed_ms(), unix_s: self.unix_s });
        for (tunnel, event) in staged.events {
            let sequence = self.outbox.push(event, tunnel, &self.tunnels[&tunnel].row, now, rules);
            effects.push(Effect::RecordQueued { sequence });
            while let Some(sequence) = self.outbox.evict_if_full(rules) {
                effects.push(Effect::AccountingLost { sequence });
            }
        }
    }
}
