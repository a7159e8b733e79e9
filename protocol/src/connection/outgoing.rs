//! Outgoing calls (RFC 2661 §7.5): the LNS sends an OCRQ, and the LAC dials the number and answers with OCRP
//! and OCCN.
//!
//! Either end of a tunnel may take either role. Refusing, closing and timing out work as for incoming calls.

use std::time::Duration;

use super::calls::general_call_error;
use super::{CallError, Connection, Event};
use crate::call::{CallAction, CallInput, CallRequest, CallRole, Direction};
use crate::iana::{MessageType, error_code};
use crate::ids::SessionId;
use crate::message::{Message, Occn, Ocrp, Ocrq};

impl Connection {
    /// LNS: asks the peer to dial a number, as soon as the tunnel is open. The outcome is
    /// [`Event::OutgoingCallConnected`] or [`crate::Event::CallClosed`].
    ///
    /// The connection sets the session ID, and clears the bearer and framing types that the peer has not
    /// announced. The call is cleared with result 10 if the OCCN does not arrive within
    /// [`crate::Settings::connect_timeout`].
    pub fn place_outgoing_call(
        &mut self,
        now: Duration,
        local: SessionId,
        ocrq: Ocrq,
    ) -> Result<(), CallError> {
        self.request_call(now, local, CallRequest::Outgoing(ocrq))
    }

    /// LAC: reports each OCRQ as [`Event::OutgoingCallRequested`] from now on, instead of refusing
    /// it. The application must call this again after a restore.
    pub fn report_outgoing_calls(&mut self) {
        self.reports_outgoing_calls = true;
    }

    /// LAC: sends the OCRP for the call that the peer requested as `peer`, which becomes our session `local`.
    /// Continue with [`Self::connect_outgoing_call`], or with [`Self::close_call`] if the number is busy or
    /// does not answer.
    pub fn accept_outgoing_call(
        &mut self,
        now: Duration,
        peer: SessionId,
        local: SessionId,
    ) -> Result<(), CallError> {
        let ocrp = Message::Ocrp(Ocrp { assigned_session_id: local, physical_channel: None });
        self.accept_request(now, (Direction::Outgoing, CallRole::Lac), (peer, local), &ocrp)
    }

    /// LAC: reports that the called party has answered, so data may flow. The OCCN is sent as soon as the
    /// OCRP is acknowledged. If the send queue is full, the call keeps waiting.
    pub fn connect_outgoing_call(&mut self, local: SessionId, occn: Occn) -> Result<(), CallError> {
        let mut call = self.calls.get(local).ok_or(CallError::Unknown)?.clone();
        let (CallAction::SendConnected, state) = call.transition(CallInput::Answered) else {
            return Err(CallError::Unknown);
        };
        self.send(call.peer, &Message::Occn(occn))?;
        (call.state, call.deadline) = (state, None);
        self.calls.insert(local, call);
        Ok(())
    }

    pub(super) fn on_ocrq(&mut self, now: Duration, ocrq: Ocrq) {
        let peer = ocrq.assigned_session_id;
        self.close_call_with_reused_id(now, peer);
        if !self.reports_outgoing_calls {
            let result = general_call_error(error_code::VENDOR_SPECIFIC, "outgoing calls are not supported");
            return self.refuse(peer, result);
        }
        self.calls.add_request(peer, Direction::Outgoing);
        let ocrq = Box::new(ocrq);
        self.events.push_back(Event::OutgoingCallRequested { peer, ocrq });
    }

    pub(super) fn on_occn(&mut self, now: Duration, session: Option<SessionId>, occn: Occn) {
        if let Some((local, peer)) = self.on_connected(now, session, MessageType::Occn) {
            self.events.push_back(Event::OutgoingCallConnected { local, peer, occn });
        }
    }

    /// Restricts the OCRQ's bearer and framing types to those that the LAC has announced (RFC 2661 §4.4.3).
    /// If none would remain, they are left unchanged, because some peers answer outgoing calls without
    /// announcing anything.
    pub(super) fn restrict_to_peer_capabilities(&self, local: SessionId, ocrq: Ocrq) -> Ocrq {
        let fit = |wanted: u32, announced: u32| match wanted & announced {
            0 => wanted,
            both => both,
        };
        Ocrq {
            assigned_session_id: local,
            bearer_type: fit(ocrq.bearer_type, self.peer.bearer.unwrap_or_default()),
            framing_type: fit(ocrq.framing_type, self.peer.framing),
            ..ocrq
        }
    }
}
