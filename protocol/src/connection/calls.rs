//! Call handling in a tunnel: the application's operations, and the handlers for the peer's messages
//! (RFC 2661 §7.4). The code specific to outgoing calls is in `outgoing.rs`.

use std::time::Duration;

use super::event::{CallEnd, CallError};
use super::state::State;
use super::{Connection, Event};
use crate::avp::{Accm, CallErrors, Fault, Hiding, ResultCode};
use crate::call::{
    Call, CallAction, CallInput, CallRequest, CallRole, CallState, Dial, Direction, transition,
};
use crate::iana::{MessageType, attribute, call_result, error_code};
use crate::ids::SessionId;
use crate::message::{Cdn, Iccn, Icrp, Icrq, Message, Proxy, Sli, Wen};
use crate::v3::Pseudowire;

/// The application's operations on calls.
impl Connection {
    /// LNS: accepts the call with the peer's session ID `peer`, and assigns it the session ID `local`.
    pub fn accept_call(&mut self, now: Duration, peer: SessionId, local: SessionId) -> Result<(), CallError> {
        let icrp = Message::Icrp(Icrp { assigned_session_id: local });
        self.accept_request(now, (Direction::Incoming, CallRole::Lns), (peer, local), &icrp)
    }

    /// Answers the peer's ICRQ or OCRQ with `reply`.
    pub(super) fn accept_request(
        &mut self,
        now: Duration,
        machine: (Direction, CallRole),
        (peer, local): (SessionId, SessionId),
        reply: &Message,
    ) -> Result<(), CallError> {
        if self.calls.get(local).is_some() {
            return Err(CallError::InUse);
        }
        if self.calls.request(peer) != Some(machine.0) {
            return Err(CallError::Unknown);
        }
        self.calls.take_request(peer);
        self.send(Some(peer), reply)?;
        let call = Call {
            peer: Some(peer),
            deadline: Some(now + self.settings.connect_timeout),
            ..Call::new(machine, CallInput::RequestAcceptable)
        };
        self.calls.insert(local, call);
        Ok(())
    }

    /// Refuses the incoming or outgoing call that the peer requested as `peer`.
    pub fn reject_call(&mut self, _now: Duration, peer: SessionId, cdn: Cdn) -> Result<(), CallError> {
        if !self.calls.take_request(peer) {
            return Err(CallError::Unknown);
        }
        let refusal = self.refusal(cdn);
        Ok(self.send(Some(peer), &refusal)?)
    }

    /// The peer's own session ID of a requested call, which has 32 bits in L2TPv3.
    pub fn requested_id(&self, peer: SessionId) -> u32 {
        self.requested_pseudowire(peer).map_or(peer.get().into(), |wire| wire.peer_id)
    }

    /// Lets a restored connection [reject](Self::reject_call) an incoming call that was unanswered when it was saved.
    /// Takes the call's [`Self::requested_id`]. Returns `None` if that is invalid, or belongs to an accepted call.
    pub fn restore_request(&mut self, peer_id: u32) -> Option<SessionId> {
        let peer = match &mut self.v3 {
            Some(_) if peer_id == 0 => None,
            Some(v3) => v3
                .wires
                .find(peer_id)
                .or_else(|| v3.wires.put(Pseudowire { peer_id, ..Pseudowire::default() })),
            None => SessionId::new(peer_id.try_into().ok()?),
        };
        let peer = peer.filter(|peer| self.calls.by_peer(*peer).is_none())?;
        self.calls.add_request(peer, Direction::Incoming);
        Some(peer)
    }

    /// Closes a call without emitting an event. If the send queue is too full for the CDN, the call stays
    /// open.
    pub fn close_call(&mut self, _now: Duration, local: SessionId, cdn: Cdn) -> Result<(), CallError> {
        let call = self.calls.get(local).ok_or(CallError::Unknown)?;
        let (action, _) = call.transition(CallInput::Close);
        let peer = call.peer;
        if action == CallAction::SendCdn {
            self.send(peer, &Message::Cdn(Cdn { assigned_session_id: Some(local), ..cdn }))?;
        }
        self.calls.remove(local);
        Ok(())
    }

    /// LAC: requests an incoming call, as soon as the tunnel is open.
    pub fn place_call(&mut self, now: Duration, local: SessionId, dial: Dial) -> Result<(), CallError> {
        let remote_end_id = dial.icrq.call_serial.to_be_bytes().to_vec();
        self.place_pseudowire(now, local, dial, Pseudowire { remote_end_id, ..Pseudowire::default() })
    }

    pub(super) fn request_call(
        &mut self,
        now: Duration,
        local: SessionId,
        request: CallRequest,
    ) -> Result<(), CallError> {
        match self.state {
            State::Idle | State::Closing | State::Closed => return Err(CallError::NotOpen),
            State::WaitCtlReply | State::WaitCtlConn | State::Established => {}
        }
        if self.calls.get(local).is_some() {
            return Err(CallError::InUse);
        }
        let machine = match request {
            CallRequest::Incoming(_) => (Direction::Incoming, CallRole::Lac),
            CallRequest::Outgoing(_) if self.v3.is_some() => return Err(CallError::NotOpen),
            CallRequest::Outgoing(_) => (Direction::Outgoing, CallRole::Lns),
        };
        let call = Call { request: Some(Box::new(request)), ..Call::new(machine, CallInput::Dial) };
        self.calls.insert(local, call);
        if self.state == State::Established {
            self.step_call(now, local, CallInput::TunnelOpen, CallEnd::Peer(None));
        }
        Ok(())
    }

    /// LAC: reports the line's error counters in a WEN.
    pub fn send_errors(&mut self, local: SessionId, errors: CallErrors) -> Result<(), CallError> {
        let peer = self.connected_in_v2(local)?;
        Ok(self.send(peer, &Message::Wen(Wen { errors }))?)
    }

    /// LNS: sends the negotiated ACCM in an SLI.
    pub fn send_link_info(&mut self, local: SessionId, accm: Accm) -> Result<(), CallError> {
        let peer = self.connected_in_v2(local)?;
        Ok(self.send(peer, &Message::Sli(Sli { accm }))?)
    }

    /// Returns the peer's session ID of an established call. Fails in L2TPv3, whose WEN and SLI have
    /// different AVPs.
    fn connected_in_v2(&self, local: SessionId) -> Result<Option<SessionId>, CallError> {
        self.connected(local).and_then(|peer| self.v3.is_none().then_some(peer).ok_or(CallError::Unknown))
    }

    pub(super) fn connected(&self, local: SessionId) -> Result<Option<SessionId>, CallError> {
        let call = self.calls.get(local).filter(|call| call.state == CallState::Established);
        call.map(|call| call.peer).ok_or(CallError::Unknown)
    }
}

/// Handlers for the peer's call messages.
impl Connection {
    pub(super) fn on_icrq(&mut self, now: Duration, icrq: Icrq) {
        let peer = icrq.assigned_session_id;
        self.close_call_with_reused_id(now, peer);
        self.calls.add_request(peer, Direction::Incoming);
        self.events.push_back(Event::CallRequested { peer, icrq: Box::new(icrq) });
    }

    /// Handles an ICRP or OCRP, in which the peer assigns the session ID `peer`.
    pub(super) fn on_reply(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        message: MessageType,
        peer: SessionId,
    ) {
        let Some(local) = self.find_call_for_setup_message(now, session, message) else {
            return;
        };
        if self.calls.by_peer(peer).is_some_and(|other| other != local) {
            let result = general_call_error(error_code::INVALID_SESSION, "session ID already in use");
            self.step_call(now, local, CallInput::ReplyRefused, CallEnd::Local(result));
            return;
        }
        self.calls.learn_peer(local, peer);
        self.step_call_with(now, local, CallInput::Reply, unexpected(message));
    }

    pub(super) fn on_iccn(&mut self, now: Duration, session: Option<SessionId>, iccn: Box<Iccn>) {
        if let Some((local, _)) = self.on_connected(now, session, MessageType::Iccn) {
            self.events.push_back(Event::CallConnected { local, iccn });
        }
    }

    /// Handles an ICCN or OCCN. Returns the local and the peer's session ID if the call is now established.
    pub(super) fn on_connected(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        message: MessageType,
    ) -> Option<(SessionId, SessionId)> {
        let local = self.find_call_for_setup_message(now, session, message)?;
        self.step_call_with(now, local, CallInput::ConnectedAcceptable, unexpected(message));
        Some((local, self.connected(local).ok()??))
    }

    /// Finds the call for a setup message. An outgoing-call message for an incoming call, or the reverse,
    /// closes the call instead.
    fn find_call_for_setup_message(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        message: MessageType,
    ) -> Option<SessionId> {
        let local = session?;
        let is_outgoing = matches!(message, MessageType::Ocrp | MessageType::Occn);
        if is_outgoing == (self.calls.get(local)?.direction == Direction::Outgoing) {
            return Some(local);
        }
        self.step_call_with(now, local, CallInput::ReplyRefused, unexpected(message));
        None
    }

    /// Handles a CDN. The session ID in the header identifies the call, or else the Assigned Session ID AVP.
    /// `cdn` is `None` if the message was malformed.
    pub(super) fn on_cdn(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        assigned: Option<SessionId>,
        cdn: Option<Cdn>,
    ) {
        let end = CallEnd::Peer(cdn.map(Box::new));
        let local = match session {
            Some(_) => self.existing_session(session),
            None => assigned.and_then(|peer| self.calls.by_peer(peer)),
        };
        if let Some(local) = local {
            self.step_call(now, local, CallInput::Cdn, end);
        } else if session.is_none() && assigned.is_some_and(|peer| self.calls.take_request(peer)) {
            self.report_call_closed(None, assigned, end);
        } else if let Some(local) = assigned.filter(|id| session.is_none() && self.awaits_ocrp(*id)) {
            // A peer that refuses an OCRQ has no session ID of its own for the call, and may echo the local
            // one.
            self.step_call(now, local, CallInput::Cdn, end);
        }
    }

    fn awaits_ocrp(&self, local: SessionId) -> bool {
        self.calls
            .get(local)
            .is_some_and(|call| (call.direction, call.state) == (Direction::Outgoing, CallState::WaitReply))
    }

    pub(super) fn on_wen(&mut self, session: Option<SessionId>, errors: CallErrors) {
        if let Some(local) = self.existing_session(session) {
            self.events.push_back(Event::WanErrors { local, errors });
        }
    }

    /// Handles an SLI. Only a LAC uses it; an LNS ignores it.
    pub(super) fn on_sli(&mut self, session: Option<SessionId>, accm: Accm) {
        let Some(local) = self.existing_session(session) else {
            return;
        };
        if self.calls.get(local).is_some_and(|call| call.role == CallRole::Lac) {
            self.events.push_back(Event::SetLinkInfo { local, accm });
        }
    }

    /// Handles an invalid call message other than a CDN.
    pub(super) fn on_faulty_call_message(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        fault: &Fault,
        result: ResultCode,
    ) {
        match (fault.message, fault.assigned_session) {
            (Some(MessageType::Icrq | MessageType::Ocrq), Some(peer)) => {
                self.close_call_with_reused_id(now, peer);
                self.refuse(peer, result);
            }
            // A CDN cannot be addressed without the peer's session ID.
            (Some(MessageType::Icrq | MessageType::Ocrq), None) => {}
            (message, assigned) => {
                let Some(local) = self.existing_session(session) else {
                    return;
                };
                // The CDN needs the peer's session ID, or the peer may keep dialling.
                if let Some(peer) =
                    assigned.filter(|peer| self.awaits_ocrp(local) && self.calls.by_peer(*peer).is_none())
                {
                    self.calls.learn_peer(local, peer);
                }
                let input = match message {
                    Some(MessageType::Iccn) => CallInput::ConnectedRefused,
                    Some(MessageType::Icrp) => CallInput::ReplyRefused,
                    _ => CallInput::Close,
                };
                self.step_call(now, local, input, CallEnd::Local(result));
            }
        }
    }
}

/// Helpers for both the operations and the message handlers.
impl Connection {
    /// Applies an input to a call's state machine and performs the resulting action. `end` is the reason if
    /// that closes the call.
    pub(super) fn step_call(&mut self, now: Duration, local: SessionId, input: CallInput, end: CallEnd) {
        self.step_call_with(now, local, input, |_| end);
    }

    /// Like `step_call`, but builds the reason only if it is needed, from the call's earlier state.
    fn step_call_with(
        &mut self,
        now: Duration,
        local: SessionId,
        input: CallInput,
        end: impl FnOnce(CallState) -> CallEnd,
    ) {
        let Some(mut call) = self.calls.remove(local) else {
            return;
        };
        let (action, next) = call.transition(input);
        let earlier = std::mem::replace(&mut call.state, next);
        match action {
            CallAction::Nothing => self.calls.insert(local, call),
            // `accept_request` sends the reply. A call enters the table only after its request is accepted.
            CallAction::SendReply => {}
            CallAction::Connect => {
                call.deadline = None;
                self.calls.insert(local, call);
            }
            CallAction::SendRequest => self.send_request(now, local, call),
            // `connect_outgoing_call` sends the OCCN itself.
            CallAction::SendConnected => self.send_iccn(now, local, call),
            CallAction::SendCdn => {
                let end = end(earlier);
                self.report_call_closed(Some(local), call.peer, end.clone());
                self.send_cdn(local, call.peer, end);
            }
            CallAction::CleanUp => self.report_call_closed(Some(local), call.peer, end(earlier)),
        }
    }

    fn send_cdn(&mut self, local: SessionId, peer: Option<SessionId>, end: CallEnd) {
        let (session, result) = match end {
            CallEnd::Local(result) => (peer, result),
            CallEnd::Peer(_) => (peer, ResultCode::new(call_result::ADMINISTRATIVE)),
            // The peer has reused its session ID, so putting that ID in the header would clear the new call.
            // Send 0 instead: the Assigned Session ID AVP identifies the old call.
            CallEnd::Replaced => {
                (None, general_call_error(error_code::INVALID_SESSION, "session ID reused for a new call"))
            }
        };
        let cdn = Cdn { assigned_session_id: Some(local), ..Cdn::new(result) };
        self.send_cdn_if_room(session, &Message::Cdn(cdn));
    }

    /// Without the CDN, the peer's own timers end the call. Closing the tunnel would end all other calls too.
    fn send_cdn_if_room(&mut self, session: Option<SessionId>, cdn: &Message) {
        let _ = self.send(session, cdn);
    }

    fn send_request(&mut self, now: Duration, local: SessionId, mut call: Call) {
        if let Some(result) = self.unsupported_by_peer(local) {
            return self.report_call_closed(Some(local), None, CallEnd::Local(result));
        }
        let request = match call.request.as_deref_mut() {
            Some(CallRequest::Incoming(dial)) => {
                dial.icrq.assigned_session_id = local;
                Message::Icrq(dial.icrq.clone())
            }
            Some(CallRequest::Outgoing(ocrq)) => {
                let ocrq = self.restrict_to_peer_capabilities(local, ocrq.clone());
                call.request = None;
                Message::Ocrq(ocrq)
            }
            None => {
                let result =
                    general_call_error(error_code::NO_RESOURCES, "the request was lost in a restart");
                return self.report_call_closed(Some(local), None, CallEnd::Local(result));
            }
        };
        call.deadline = Some(now + self.settings.connect_timeout);
        self.calls.insert(local, call);
        self.send_or_close(now, None, &request);
    }

    fn send_iccn(&mut self, now: Duration, local: SessionId, mut call: Call) {
        let request = call.request.take().map(|request| *request);
        let (Some(CallRequest::Incoming(mut dial)), Some(peer)) = (request, call.peer) else {
            return;
        };
        call.deadline = None;
        self.calls.insert(local, call);
        self.events.push_back(Event::CallAnswered { local, peer });
        if dial.random_vector.is_some() && self.settings.secret.is_none() {
            // Without a secret the response cannot be hidden, so omit all proxy AVPs.
            dial.iccn.proxy = Proxy::default();
        }
        let hiding = dial.random_vector.zip(self.settings.secret.clone());
        let hiding = hiding.map(|(random_vector, secret)| Hiding {
            secret,
            random_vector: random_vector.to_vec(),
            attributes: vec![attribute::PROXY_AUTHEN_RESPONSE],
            padding: 0,
        });
        self.send_hidden_or_close(now, Some(peer), &Message::Iccn(Box::new(dial.iccn)), hiding.as_ref());
    }

    /// Closes any call or request that uses the session ID `peer`. The peer has reused that ID, so it has
    /// lost the old call (S-72).
    pub(super) fn close_call_with_reused_id(&mut self, now: Duration, peer: SessionId) {
        if self.calls.take_request(peer) {
            self.report_call_closed(None, Some(peer), CallEnd::Replaced);
        }
        if let Some(local) = self.calls.by_peer(peer) {
            self.step_call(now, local, CallInput::RequestAcceptable, CallEnd::Replaced);
        }
    }

    /// Returns the local session ID if a call has it.
    fn existing_session(&self, session: Option<SessionId>) -> Option<SessionId> {
        session.filter(|local| self.calls.get(*local).is_some())
    }

    fn report_call_closed(&mut self, local: Option<SessionId>, peer: Option<SessionId>, reason: CallEnd) {
        self.events.push_back(Event::CallClosed { local, peer, reason });
    }

    pub(super) fn refuse(&mut self, peer: SessionId, result: ResultCode) {
        let refusal = self.refusal(Cdn::new(result));
        self.send_cdn_if_room(Some(peer), &refusal);
    }

    /// Builds the CDN that refuses a request. A CDN must carry a local session ID, so any unused one is
    /// taken.
    fn refusal(&self, cdn: Cdn) -> Message {
        let (action, _) =
            transition((Direction::Incoming, CallRole::Lns), CallState::Idle, CallInput::RequestRefused);
        debug_assert_eq!(action, CallAction::SendCdn);
        let assigned_session_id = cdn.assigned_session_id.or_else(|| self.calls.free_id());
        Message::Cdn(Cdn { assigned_session_id, ..cdn })
    }
}

/// The close reason for a message that is unexpected in the call's state.
fn unexpected(message: MessageType) -> impl FnOnce(CallState) -> CallEnd {
    move |state| {
        let state = match state {
            CallState::Idle => "idle",
            CallState::WaitTunnel => "wait-tunnel",
            CallState::WaitReply => "wait-reply",
            CallState::WaitConnect => "wait-connect",
            CallState::Established => "established",
        };
        CallEnd::Local(general_call_error(
            error_code::NONE,
            &format!("unexpected {message} in state {state}"),
        ))
    }
}

pub(super) fn general_call_error(error: u16, text: &str) -> ResultCode {
    ResultCode::with_error(call_result::GENERAL_ERROR, error, text)
}
