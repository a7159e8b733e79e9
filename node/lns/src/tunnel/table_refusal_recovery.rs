//! Recovers a tunnel when the session table refuses a change because of one session. Only that session is
//! affected, and any other whose address has gone to another tunnel meanwhile.
//!
//! A resubmitted copy of the refused change may still be in flight, and could be accepted. The tunnel
//! therefore requests a new generation (`Generation`), the fencing token that each change carries. That invalidates
//! all its earlier proposals:
//!
//! 1. The tunnel emits `TakeGeneration`. Until the table grants the generation, all changes are queued and none is
//!    proposed.
//! 2. `take_generation` releases the output of the changes that the table has already accepted.
//! 3. The other changes are proposed again without the refused session's part. Their output stays held.
//! 4. The refused session restarts from its row, or its call is cleared.
//!
//! The tunnel and its other sessions keep their state, and nothing is sent that is not backed by a committed
//! row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::{SessionChange, session_change};
use holdfast_cluster::records::{SessionRow, SessionState, TunnelRow};
use holdfast_cluster::table::AddressRefusal;
use holdfast_cluster::{Generation, Refusal};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::{SessionId, SessionIds};

use super::{Command, RefusedSessionChange, Tunnel};
use crate::{Now, terminate_cause};

/// How often the request for a new generation is repeated, because a proposal can be lost.
const GENERATION_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A refused change, stored while the tunnel waits for a new generation.
#[derive(Debug)]
pub(super) struct RefusedChange {
    /// The revision of the refused change.
    revision: u64,
    refusal: Refusal,
    renew_at: Duration,
}

impl Tunnel {
    pub(super) fn on_refused(&mut self, now: Now, revision: u64, refusal: Refusal) {
        // All changes that follow a refused change are refused too.
        if self.refused_change.is_some() {
            return;
        }
        // A revision gap means that the previous change was lost with a leader that died.
        let survives = refusal.session().is_some() || matches!(refusal, Refusal::RevisionGap { .. });
        if !survives {
            return self.commands.push_back(Command::Rebirth(refusal.to_string()));
        }
        self.refused_change =
            Some(RefusedChange { revision, refusal, renew_at: now.monotonic + GENERATION_RETRY_INTERVAL });
        self.commands.push_back(Command::TakeGeneration);
    }

    /// Resumes under the new generation `generation`, given the table's current rows. No other actor may have
    /// changed the tunnel since this instance started.
    /// `rival` finds the session of another tunnel that has won an address of a pending row.
    pub fn take_generation(
        &mut self,
        now: Now,
        generation: Generation,
        row: &TunnelRow,
        sessions: &[Arc<SessionRow>],
        rival: impl Fn(&SessionRow) -> Option<SessionIds>,
    ) {
        self.generation = generation;
        self.release(now, row.revision);
        // A resubmitted copy of the refused change may have been accepted after all.
        let refused = self.refused_change.take().filter(|change| change.revision > row.revision);
        if let Some(refusal) = refused.map(|change| change.refusal)
            && let Some(session) = refusal.session()
        {
            let mut refusals = self.lost_addresses(rival);
            refusals.insert(session, refusal);
            for (session, refusal) in refusals {
                let row = sessions.iter().find(|row| row.id() == Some(session));
                self.roll_back_session(now, session, refusal, row);
            }
        }
        for in_flight in self.proposals.renew(now.monotonic) {
            Arc::make_mut(&mut in_flight.change).generation = generation.get();
            self.commands.push_back(Command::Propose(in_flight.change.clone()));
        }
        self.process_pending(now);
    }

    /// The refusals that further pending rows would get. Two nodes that allocate from the last free part of a pool pick
    /// the same run of addresses. The table reports one of them in two commits, and meanwhile the LAC gets no answer.
    fn lost_addresses(
        &self,
        rival: impl Fn(&SessionRow) -> Option<SessionIds>,
    ) -> BTreeMap<SessionId, Refusal> {
        let pending = self.proposals.changes().flat_map(|change| &change.sessions).chain(&self.changes);
        let (mut lost, mut replacing) = (BTreeMap::new(), BTreeSet::new());
        for change in pending {
            let (Some(id), Some(session_change::Change::Put(put))) = (change.id(), &change.change) else {
                continue;
            };
            if put.replaces.is_some() {
                replacing.insert(id);
            } else if let Some((tunnel, session)) = put.row.as_deref().and_then(&rival) {
                lost.insert(
                    id,
                    Refusal::Address { session: id, why: AddressRefusal::Taken { tunnel, session } },
                );
            }
        }
        // A login that replaces a session takes over its addresses.
        lost.retain(|id, _| !replacing.contains(id));
        lost
    }

    /// Discards a refused session's pending changes, then restarts the session or clears its call. `row` is
    /// its committed row.
    fn roll_back_session(
        &mut self,
        now: Now,
        session: SessionId,
        refusal: Refusal,
        row: Option<&Arc<SessionRow>>,
    ) {
        let unknown = row.is_none();
        let user = self.discard_pending_changes(now, session, unknown);
        self.line_marks.remove(&session);
        if !self.sessions.contains(&session) {
            // The session has already ended.
            return;
        }
        let row = row.filter(|row| row.state() == SessionState::Connected).cloned();
        match &row {
            Some(row) => {
                self.call_setups.adopt(session, row);
                self.pseudowires.adopt(session, row);
                self.restarting.insert(session);
            }
            None => {
                let text = "cannot store the session";
                let result = ResultCode::with_error(call_result::ADMINISTRATIVE, error_code::NONE, text);
                self.send_cdn(now, session, Cdn::new(result));
                self.forget_session(now, session, terminate_cause::NAS_ERROR);
                // The table cannot remove a session that it never stored.
                self.changes.retain(|change| !unknown || change.id() != Some(session));
            }
        }
        self.commands.push_back(Command::Refused(Box::new(RefusedSessionChange {
            session,
            user,
            refusal,
            row,
        })));
    }

    /// Removes a session's rows and held output from all pending changes. If the table has no row for the
    /// session (`unknown`), its removal is dropped too. Returns the user name in the last removed row.
    fn discard_pending_changes(&mut self, now: Now, session: SessionId, unknown: bool) -> Vec<u8> {
        let mut user = Vec::new();
        let mut keep = |change: &SessionChange| {
            let discard = change.id() == Some(session) && (change.is_put() || unknown);
            if discard && let Some(session_change::Change::Put(put)) = &change.change {
                let named = put.row.as_deref().and_then(SessionRow::user);
                user = named.map_or_else(|| std::mem::take(&mut user), <[u8]>::to_vec);
            }
            !discard
        };
        let survives = |effect: &Command| {
            !matches!(effect, Command::SessionAccepted { session: whose, .. }
                | Command::StartSession { session: whose, .. } if *whose == session)
        };
        for in_flight in self.proposals.renew(now.monotonic) {
            Arc::make_mut(&mut in_flight.change).sessions.retain(&mut keep);
            in_flight.on_accept.effects.retain(survives);
        }
        self.changes.retain(keep);
        self.held.retain(survives);
        user
    }

    /// Resubmits overdue proposals, or the pending request for a new generation.
    pub(super) fn resubmit_overdue(&mut self, now: Now) {
        match &mut self.refused_change {
            Some(change) if change.renew_at <= now.monotonic => {
                change.renew_at = now.monotonic + GENERATION_RETRY_INTERVAL;
                self.commands.push_back(Command::TakeGeneration);
            }
            Some(_) => {}
            None => {
                let again = self.proposals.due(now.monotonic);
                let again = again.map(|pending| Command::Propose(pending.change.clone()));
                self.commands.extend(again);
            }
        }
    }

    /// Returns when [`Self::resubmit_overdue`] must be called next.
    pub(super) fn next_resubmit_at(&self) -> Option<Duration> {
        match &self.refused_change {
            Some(change) => Some(change.renew_at),
            None => self.proposals.poll_timeout(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use holdfast_cluster::commands::ChangeTunnel;
    use holdfast_cluster::records::TunnelState;
    use holdfast_protocol::Settings;

    use super::super::put;
    use super::super::tests::{self, NOW, drain, params, session as id};
    use super::*;

    fn row(revision: u64) -> TunnelRow {
        TunnelRow { revision, ..tests::row(TunnelState::Established) }
    }

    fn call(id: u16) -> SessionRow {
        SessionRow {
            session_id: u32::from(id),
            peer_session_id: 100 + u32::from(id),
            ..SessionRow::default()
        }
    }

    /// A tunnel that has proposed the first rows of calls, each in a change of its own.
    fn with_calls(calls: &[u16]) -> Tunnel {
        let mut tunnel = Tunnel::restore(NOW, Settings::default(), &params(&row(1), 100));
        for call in calls {
            tunnel.sessions.insert(id(*call));
            tunnel.changes.push_back(put(self::call(*call), None));
            tunnel.process_pending(NOW);
        }
        drain(&mut tunnel);
        tunnel
    }

    fn refusal(session: u16) -> Option<Refusal> {
        Some(Refusal::Session {
            session: id(session),
            why: Box::new(Refusal::Full("octets of a session row")),
        })
    }

    fn proposed(commands: &[Command]) -> Vec<(u64, u64, Vec<u16>)> {
        let of = |change: &ChangeTunnel| {
            let sessions = change.sessions.iter().filter_map(SessionChange::id);
            (change.generation, change.revision, sessions.map(SessionId::get).collect())
        };
        let changes = commands.iter().filter_map(|command| match command {
            Command::Propose(change) => Some(of(change)),
            _ => None,
        });
        changes.collect()
    }

    #[test]
    fn call_refused_by_the_cluster_is_cleared_and_other_calls_continue() {
        let mut tunnel = with_calls(&[1, 2, 3]);
        tunnel.handle_result(NOW, 2, None);
        tunnel.handle_result(NOW, 3, refusal(2));
        let gap = Refusal::RevisionGap { revision: 4, current: 2 };
        tunnel.handle_result(NOW, 4, Some(gap));
        let commands = drain(&mut tunnel);
        assert_matches!(commands[..], [Command::TakeGeneration], "once: {commands:?}");
        tunnel.take_generation(NOW, Generation::new(5), &row(2), &[Arc::new(call(1))], |_| None);
        let commands = drain(&mut tunnel);
        assert_eq!(proposed(&commands), [(5, 3, vec![]), (5, 4, vec![3])]);
        let cleared = |command: &Command| matches!(command, Command::Refused(it) if it.session == id(2) && it.row.is_none());
        assert!(commands.iter().any(cleared), "{commands:?}");
        assert!(!tunnel.sessions.contains(&id(2)));
    }

    #[test]
    fn tunnel_proposes_no_change_while_it_retries_for_a_new_generation() {
        let mut tunnel = with_calls(&[1]);
        tunnel.handle_result(NOW, 2, refusal(1));
        drain(&mut tunnel);
        tunnel.changes.push_back(put(call(2), None));
        let later = Now { monotonic: NOW.monotonic + GENERATION_RETRY_INTERVAL, ..NOW };
        assert_eq!(tunnel.next_resubmit_at(), Some(later.monotonic));
        tunnel.handle_timeout(later);
        let commands = drain(&mut tunnel);
        assert!(proposed(&commands).is_empty());
        let is_renewal = |command: &&Command| matches!(command, Command::TakeGeneration);
        assert_eq!(commands.iter().filter(is_renewal).count(), 1);
    }

    #[test]
    fn refusal_has_no_effect_if_the_resubmitted_change_was_accepted() {
        let mut tunnel = with_calls(&[1, 2]);
        tunnel.handle_result(NOW, 2, refusal(1));
        drain(&mut tunnel);
        tunnel.take_generation(NOW, Generation::new(5), &row(2), &[Arc::new(call(1))], |_| None);
        let commands = drain(&mut tunnel);
        assert_eq!(proposed(&commands), [(5, 3, vec![2])]);
        assert!(!commands.iter().any(|command| matches!(command, Command::Refused(_))));
    }

    #[test]
    fn notes_are_resubmitted_although_a_session_of_their_change_was_refused() {
        let mut tunnel = with_calls(&[]);
        tunnel.sessions.insert(id(1));
        tunnel.changes.push_back(put(call(1), None));
        tunnel.change_notes().audit_due = Some(Default::default());
        tunnel.process_pending(NOW);
        tunnel.handle_result(NOW, 2, refusal(1));
        drain(&mut tunnel);
        tunnel.take_generation(NOW, Generation::new(5), &row(1), &[], |_| None);
        let repeated = drain(&mut tunnel).into_iter().find_map(|command| match command {
            Command::Propose(change) => {
                Some((change.generation, change.sessions.len(), change.notes.clone()))
            }
            _ => None,
        });
        assert_eq!(repeated, Some((5, 0, Some(tunnel.notes.clone()))));
    }

    #[test]
    fn tunnel_with_an_outdated_generation_restarts() {
        let mut tunnel = with_calls(&[1]);
        let deposed = Refusal::Deposed { generation: Generation::new(1), current: Generation::new(2) };
        tunnel.handle_result(NOW, 2, Some(deposed));
        assert_matches!(drain(&mut tunnel)[..], [Command::Rebirth(_)]);
    }
}
