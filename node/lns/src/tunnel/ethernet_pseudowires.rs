//! The Ethernet pseudowires ("circuits") of a tunnel. They have no session actor, so the tunnel changes their
//! rows.

use std::fmt::Debug;
use std::sync::Arc;

use holdfast_cluster::records::{SessionRow, SessionState, TunnelState};
use holdfast_dataplane::sequence::ETHERNET_BLOCK;
use holdfast_protocol::SessionId;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::v3::iana::circuit_status::{ACTIVE, ATTACHMENT_FAULT};
use holdfast_protocol::v3::{Cookie, Pseudowire};

use super::outbound::{LocalCallRequest, minimal_call};
use super::{CallRefusal, Command, Tunnel, TunnelPurpose, put};
use crate::reason::SessionEndCause;
use crate::rows::ethernet::{self, PseudowireSettings};
use crate::rows::v3;
use crate::{Now, rows};

/// Finds the `[[pseudowire]]` that a tunnel's peer requests.
pub trait PseudowireLookup: Debug {
    /// Returns the settings of the requested pseudowire.
    ///
    /// # Errors
    /// The result code for the CDN that refuses the call.
    fn find(&self, requested: &Pseudowire) -> Result<PseudowireSettings, ResultCode>;

    /// Returns the name of the requested pseudowire, even if the request is refused.
    fn name(&self, _requested: &Pseudowire) -> Option<String> {
        None
    }
}

impl Tunnel {
    /// Sets the lookup for pseudowires that the peer requests. Without one, the tunnel refuses all Ethernet
    /// pseudowires.
    pub fn set_circuit_policy(&mut self, policy: Box<dyn PseudowireLookup>) {
        self.circuits = Some(policy);
    }

    /// Requests a pseudowire from the peer, or opens the static one. Does nothing if the tunnel has it already.
    pub fn open_circuit(&mut self, now: Now, circuit: &PseudowireSettings) {
        let exists = self.circuit_names.contains_key(&circuit.ethernet.name);
        if exists || self.state_now() != TunnelState::Established || !self.is_v3() {
            return;
        }
        let placed = match self.purpose {
            TunnelPurpose::Static => self.open_static(now, circuit),
            TunnelPurpose::Access | TunnelPurpose::Ethernet => self.dial_circuit(now, circuit),
            TunnelPurpose::Switching | TunnelPurpose::Site => None,
        };
        self.circuit_names.extend(placed.map(|session| (circuit.ethernet.name.clone(), session)));
        self.process_pending(now);
    }

    /// Applies changed settings to an open pseudowire, and reports a change of its attachment circuit to the
    /// peer (V-42).
    pub fn update_circuit(&mut self, now: Now, session: SessionId, circuit: &PseudowireSettings) {
        let Some(before) = self.pseudowires.row(session).filter(|row| row.is_open()) else {
            return;
        };
        let mut row = SessionRow::clone(&before);
        circuit.write(&mut row);
        let is_down = circuit.ethernet.is_down;
        if self.purpose != TunnelPurpose::Static
            && before.ethernet.as_ref().is_some_and(|known| known.is_down != is_down)
        {
            let status = if is_down { ATTACHMENT_FAULT } else { ACTIVE };
            if self.connection.send_circuit_status(session, status).is_err() {
                // The row is unchanged, so the caller will repeat the command.
                return;
            }
        }
        if row != *before {
            self.put_circuit(session, row);
        }
        self.process_pending(now);
    }

    /// Commits the block of sequence numbers that begins at `from`, unless that has been done.
    pub fn reserve_circuit_numbers(&mut self, now: Now, session: SessionId, from: u64) {
        if let Some(row) = self.pseudowires.row(session).filter(|row| row.sequence_reserved <= from) {
            self.put_with_next_block(session, SessionRow::clone(&row));
            self.process_pending(now);
        }
    }

    /// Looks up the pseudowire that the peer requests. If that fails, refuses the call and returns `None`.
    pub(super) fn find_circuit(
        &mut self,
        now: Now,
        peer: SessionId,
        requested: &Pseudowire,
    ) -> Option<PseudowireSettings> {
        let found = match &self.circuits {
            _ if self.sessions.len() >= self.max_sessions => {
                Err(CallRefusal::TunnelSessions.incoming_result())
            }
            Some(circuits) => circuits.find(requested),
            None => Err(ResultCode::with_error(
                call_result::NO_FACILITIES_PERMANENT,
                error_code::NONE,
                "no pseudowires",
            )),
        };
        let refuse = |result: &ResultCode| {
            // If the queue is full, no CDN is sent, and the peer clears the call when its own timers expire.
            let _ = self.connection.reject_call(now.monotonic, peer, Cdn::new(result.clone()));
            let name = self.circuits.as_ref().and_then(|circuits| circuits.name(requested));
            self.report_refused_pseudowire(name.as_deref(), &result.text);
        };
        found.inspect_err(refuse).ok()
    }

    pub(super) fn on_circuit_connected(&mut self, now: Now, session: SessionId, row: SessionRow) {
        self.open_from(now, session, row, 0);
    }

    fn open_from(&mut self, now: Now, session: SessionId, mut row: SessionRow, first_number: u64) {
        ethernet::open(now, &mut row);
        let mut completed = Arc::new(row);
        self.complete_row(session, &mut completed);
        let mut row = Arc::unwrap_or_clone(completed);
        self.call_setups.put(session, &row);
        // A node starts numbering at the first `sequence_reserved` that it sees. So store the starting point
        // first, and reserve a block in a second row.
        row.sequence_reserved = first_number;
        self.put_circuit(session, row.clone());
        if row.sequencing_required {
            self.put_with_next_block(session, row);
        }
        self.held.push(Command::CircuitUp(session));
    }

    pub(super) fn is_circuit(&self, session: SessionId) -> bool {
        self.circuit_of(session).is_some()
    }

    /// Removes the session from the index of pseudowire names. Must be called while the session's row is
    /// still known.
    pub(super) fn forget_circuit(&mut self, session: SessionId) {
        if let Some(name) =
            self.circuit_of(session).filter(|name| self.circuit_names.get(name) == Some(&session))
        {
            self.circuit_names.remove(&name);
        }
    }

    fn circuit_of(&self, session: SessionId) -> Option<String> {
        let row = self.waiting.get(&session).cloned().or_else(|| self.pseudowires.row(session))?;
        Some(row.ethernet.as_ref()?.name.clone())
    }

    /// Removes a static pseudowire's tunnel. There is no control connection, so the peer is not notified.
    pub(super) fn end_static(&mut self, end: SessionEndCause) {
        if !std::mem::replace(&mut self.abandoned, true) {
            self.end = end;
            self.drop_sessions();
        }
    }

    fn dial_circuit(&mut self, now: Now, circuit: &PseudowireSettings) -> Option<SessionId> {
        let mut wire = circuit.wire.clone();
        wire.receive.cookie =
            circuit.cookie.map_or_else(Cookie::default, |length| length.cookie(self.entropy.next_u64()));
        wire.tie_breaker = Some(self.entropy.next_u64());
        let called_number = v3::remote_end_text(&wire.remote_end_id).into_bytes();
        let call = LocalCallRequest::Incoming(
            Box::new(minimal_call(self.entropy.next_u64() as u32)),
            Box::new(wire),
        );
        let mut dialled = circuit.clone();
        (dialled.ethernet.is_dialled, dialled.ethernet.is_down) = (true, false);
        self.place(now, call, |row| {
            row.called_number = called_number;
            dialled.write(row);
        })
    }

    fn open_static(&mut self, now: Now, circuit: &PseudowireSettings) -> Option<SessionId> {
        let session = self.draw_session_id()?;
        let mut row = rows::session_from_icrq(
            self.id,
            session,
            &minimal_call(0).icrq,
            self.accounting_id(),
            now.table_ms,
        );
        row.state = SessionState::Connected.into();
        circuit.write(&mut row);
        self.add_call(session, &mut row);
        self.open_from(now, session, row, circuit.first_number);
        Some(session)
    }

    fn put_with_next_block(&mut self, session: SessionId, mut row: SessionRow) {
        row.sequence_reserved += ETHERNET_BLOCK;
        self.put_circuit(session, row);
    }

    fn put_circuit(&mut self, session: SessionId, row: SessionRow) {
        self.pseudowires.adopt(session, &row.clone().into());
        self.changes.push_back(put(row, None));
    }
}
