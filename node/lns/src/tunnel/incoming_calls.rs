//! Handles the peer's incoming calls.

use std::sync::Arc;

use holdfast_protocol::message::{Iccn, Icrq};
use holdfast_protocol::v3::iana::pseudowire_type::PPP;
use holdfast_protocol::{CallEnd, SessionId};

use super::{CallRefusal, Command, Tunnel, TunnelCounter, TunnelPurpose, outbound, put};
use crate::reason::{self, SessionEndCause};
use crate::rows::session_kind::L2tpCall;
use crate::rows::v3;
use crate::{Now, rows, terminate_cause};

impl Tunnel {
    /// Returns the Ns of the oldest unacknowledged control message, and the number of such messages. The row
    /// may be outdated, because an acknowledgement is written only with the next change.
    pub fn unacknowledged(&self) -> (u16, u16) {
        let progress = self.connection.progress();
        (progress.acknowledged, progress.queued.wrapping_sub(progress.acknowledged))
    }

    pub(super) fn on_call_requested(&mut self, now: Now, icrq: Box<Icrq>) {
        self.count(TunnelCounter::CallReceived);
        let wire = self.connection.requested_pseudowire(icrq.assigned_session_id);
        let is_acceptable_ppp = wire.is_none_or(|wire| wire.kind == PPP) && self.call_refusal().is_none();
        match is_acceptable_ppp && self.must_delay_call() {
            true => self.delay_call(now, icrq),
            false => self.answer_call(now, &icrq),
        }
    }

    pub(super) fn answer_call(&mut self, now: Now, icrq: &Icrq) {
        let peer = icrq.assigned_session_id;
        let ethernet = self.connection.requested_pseudowire(peer).filter(|wire| wire.kind != PPP).cloned();
        let circuit = match ethernet.map(|wire| self.find_circuit(now, peer, &wire)) {
            Some(None) => return,
            found => found.flatten(),
        };
        let format = self.format_for(peer, circuit.as_ref());
        let accepted = match self.call_refusal().filter(|_| circuit.is_none()) {
            Some(why) => Err(why),
            None => self.draw_session_id().ok_or(CallRefusal::NoSessionId),
        };
        let session = match accepted {
            Ok(session) => session,
            Err(why) => return self.refuse_call(now, icrq, why, why.incoming_result()),
        };
        if let Err(error) = self.connection.accept_pseudowire(now.monotonic, peer, session, format) {
            return self.report_unanswerable_call(now, icrq, error);
        }
        let mut row = rows::session_from_icrq(self.id, session, icrq, self.accounting_id(), now.table_ms);
        // The Remote End ID identifies the called circuit, and is sent to RADIUS as the Called-Station-Id.
        if let Some(wire) = self.connection.pseudowire(session).filter(|_| row.called_number.is_empty()) {
            row.called_number = v3::remote_end_text(&wire.remote_end_id).into_bytes();
        }
        if let Some(circuit) = circuit {
            circuit.write(&mut row);
            self.circuit_names.insert(circuit.ethernet.name, session);
        } else {
            self.commands.push_back(Command::CallAdmitted(session));
        }
        self.add_call(session, &mut row);
        let mut row = Arc::new(row);
        self.complete_row(session, &mut row);
        self.waiting.insert(session, row.clone());
        self.changes.push_back(put(row, None));
    }

    /// Returns why the peer's new calls, incoming or outgoing, are currently refused.
    pub(super) fn call_refusal(&self) -> Option<CallRefusal> {
        let full = (self.sessions.len() >= self.max_sessions).then_some(CallRefusal::TunnelSessions);
        let foreign = match self.purpose {
            TunnelPurpose::Access => None,
            // No `[[lac]]` has admitted the peer of these tunnels.
            TunnelPurpose::Switching
            | TunnelPurpose::Site
            | TunnelPurpose::Ethernet
            | TunnelPurpose::Static => Some(CallRefusal::NotAllowed),
        };
        foreign.or(self.calls_refused).or(full)
    }

    pub(super) fn on_call_connected(&mut self, now: Now, session: SessionId, iccn: &Iccn) {
        let start = self.connect(now, session, iccn);
        self.held.extend(start);
    }

    /// Proposes the connected row. Returns the command that starts the session once the row is accepted.
    pub(super) fn connect(&mut self, now: Now, session: SessionId, iccn: &Iccn) -> Option<Command> {
        let mut shared = self.waiting.remove(&session)?;
        let row = Arc::make_mut(&mut shared);
        rows::add_iccn(row, iccn);
        if row.is_ethernet() {
            self.on_circuit_connected(now, session, Arc::unwrap_or_clone(shared));
            return None;
        }
        self.complete_row(session, &mut shared);
        self.call_setups.put(session, &shared);
        let proxy = (!iccn.proxy.is_empty()).then(|| Box::new(iccn.proxy.clone()));
        self.changes.push_back(put(shared.clone(), None));
        Some(Command::StartSession { session, row: shared, proxy })
    }

    /// Handles a call that the peer or the L2TP layer has ended.
    pub(super) fn on_call_closed(&mut self, now: Now, session: SessionId, how: &CallEnd) {
        let was_connected = !self.waiting.contains_key(&session);
        if !was_connected {
            self.count(TunnelCounter::CallAbandoned);
        }
        if matches!(how, CallEnd::Peer(Some(_))) {
            self.commands.push_back(Command::ClearedByPeer(session));
        }
        let is_outgoing = |row: &Arc<_>| L2tpCall::of(row).is_outgoing();
        let reason = match self.purpose {
            _ if self.waiting.get(&session).is_some_and(is_outgoing) => reason::of_unanswered_call(how),
            TunnelPurpose::Access if self.site_calls.contains_key(&session) || self.is_circuit(session) => {
                reason::of_site_call(how)
            }
            TunnelPurpose::Access => reason::of_call(how, was_connected),
            TunnelPurpose::Ethernet | TunnelPurpose::Static => reason::of_site_call(how),
            TunnelPurpose::Switching => outbound::reason_of_outbound_leg(how),
            TunnelPurpose::Site => reason::of_site_call(how),
        };
        let end = self.ending.remove(&session).unwrap_or_else(|| SessionEndCause {
            terminate_cause: terminate_cause::of_call(how),
            reason: self.refusals.remove(&session).unwrap_or(reason),
        });
        self.forget_session(now, session, end);
    }
}
