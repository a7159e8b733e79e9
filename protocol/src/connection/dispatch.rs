//! Dispatches received control messages, and handles those for tunnel setup (RFC 2661 §7.2).
//!
//! The channel delivers each message once and in order. Every delivered message is acknowledged, whatever its
//! outcome.

use std::time::Duration;

use super::event::CloseReason;
use super::settings::Peer;
use super::state::{Input, State};
use super::{Connection, Event, no_secret};
use crate::avp::{Context, Fault, Reaction, ResultCode, message_type};
use crate::iana::{CSUN, MessageType, error_code, stop_result};
use crate::ids::SessionId;
use crate::message::{Message, Scccn, Sccrp};

impl Connection {
    /// Decodes and handles a message. `session` is the local session ID from its header.
    pub(super) fn deliver(&mut self, now: Duration, session: Option<SessionId>, body: &[u8]) {
        match self.state {
            // A closed tunnel only acknowledges messages.
            State::Idle | State::Closing | State::Closed => return,
            State::WaitCtlReply | State::WaitCtlConn | State::Established => {}
        }
        self.choose_hiding_secret(body);
        let context = Context { secret: self.hiding_secret(), permissive: self.settings.permissive };
        match self.v3 {
            _ if matches!(message_type(body), Ok((CSUN, _))) => self.on_csun(body),
            Some(_) => self.deliver_v3(now, body),
            None => self.handle_decoded(now, session, Message::decode(body, &context)),
        }
    }

    pub(super) fn handle_decoded(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        decoded: Result<Message, Fault>,
    ) {
        match decoded {
            Ok(message) => self.handle_message(now, session, message),
            Err(fault) => self.handle_fault(now, session, fault),
        }
    }

    fn handle_message(&mut self, now: Duration, session: Option<SessionId>, message: Message) {
        let message_type = message.message_type();
        if message_type.is_some_and(MessageType::is_session_message)
            && !self.require_established(now, message_type)
        {
            return;
        }
        match message {
            Message::Sccrq(_) => {
                self.step(now, Input::SccrqAcceptable, self.unexpected_message(message_type));
            }
            Message::Sccrp(sccrp) => self.on_sccrp(now, &sccrp),
            Message::Scccn(scccn) => self.on_scccn(now, &scccn),
            Message::StopCcn(stop) => {
                self.step(now, Input::StopCcn, CloseReason::Peer(Some(stop.result)));
            }
            // A HELLO needs only its acknowledgement. An unknown type gets here only if its M bit is clear.
            Message::Hello | Message::Unknown(_) => {}
            Message::Icrq(icrq) => self.on_icrq(now, icrq),
            Message::Icrp(icrp) => self.on_reply(now, session, MessageType::Icrp, icrp.assigned_session_id),
            Message::Iccn(iccn) => self.on_iccn(now, session, iccn),
            Message::Cdn(cdn) => self.on_cdn(now, session, cdn.assigned_session_id, Some(cdn)),
            Message::Ocrq(ocrq) => self.on_ocrq(now, ocrq),
            Message::Ocrp(ocrp) => self.on_reply(now, session, MessageType::Ocrp, ocrp.assigned_session_id),
            Message::Occn(occn) => self.on_occn(now, session, occn),
            Message::Wen(wen) => self.on_wen(session, wen.errors),
            Message::Sli(sli) => self.on_sli(session, sli.accm),
        }
    }

    /// Returns whether the tunnel is established. If not, a call message is a protocol error and closes the
    /// tunnel (S-70).
    pub(super) fn require_established(&mut self, now: Duration, message: Option<MessageType>) -> bool {
        if self.state == State::Established {
            return true;
        }
        self.step(now, Input::Close, self.unexpected_message(message));
        false
    }

    fn on_sccrp(&mut self, now: Duration, sccrp: &Sccrp) {
        if self.state != State::WaitCtlReply {
            self.step(now, Input::SccrpAcceptable, self.unexpected_message(Some(MessageType::Sccrp)));
            return;
        }
        // Store the peer's tunnel ID first, because a StopCCN needs it too.
        self.peer = Peer::from(sccrp);
        let refused = match self.verify_challenge_response(MessageType::Sccrp, sccrp.response.as_ref()) {
            Err(result) => Some(result),
            Ok(()) if sccrp.challenge.is_some() && self.settings.secret.is_none() => Some(no_secret()),
            Ok(()) => None,
        };
        if let Some(result) = refused {
            self.step(now, Input::SccrpRefused, CloseReason::Local(result));
            return;
        }
        self.channel.set_peer_window(sccrp.receive_window);
        self.peer_challenge = sccrp.challenge.clone();
        self.step(now, Input::SccrpAcceptable, self.unexpected_message(Some(MessageType::Sccrp)));
    }

    fn on_scccn(&mut self, now: Duration, scccn: &Scccn) {
        let verdict = match self.state {
            State::WaitCtlConn => self.verify_challenge_response(MessageType::Scccn, scccn.response.as_ref()),
            State::Idle | State::WaitCtlReply | State::Established | State::Closing | State::Closed => Ok(()),
        };
        match verdict {
            Ok(()) => {
                self.step(now, Input::ScccnAcceptable, self.unexpected_message(Some(MessageType::Scccn)))
            }
            Err(result) => self.step(now, Input::ScccnRefused, CloseReason::Local(result)),
        }
    }

    fn handle_fault(&mut self, now: Duration, session: Option<SessionId>, fault: Fault) {
        self.events.push_back(Event::Fault(fault.clone()));
        match fault.reaction() {
            Reaction::Drop => {}
            Reaction::StopTunnel(result) => {
                // An invalid SCCRP may still contain the tunnel ID that the StopCCN needs.
                self.peer.tunnel = self.peer.tunnel.or(fault.assigned_tunnel);
                let input = match fault.message {
                    Some(MessageType::Sccrq) => Input::SccrqRefused,
                    Some(MessageType::Sccrp) => Input::SccrpRefused,
                    Some(MessageType::Scccn) => Input::ScccnRefused,
                    Some(_) | None => Input::Close,
                };
                self.step(now, input, CloseReason::Local(result));
            }
            Reaction::TunnelCleared => self.step(now, Input::StopCcn, CloseReason::Peer(None)),
            Reaction::ClearSession(result) => {
                if self.require_established(now, fault.message) {
                    self.on_faulty_call_message(now, session, &fault, result);
                }
            }
            Reaction::SessionCleared => {
                if self.require_established(now, fault.message) {
                    self.on_cdn(now, session, fault.assigned_session, None);
                }
            }
        }
    }

    /// Builds the close reason to use if the message is unexpected in the tunnel's state.
    fn unexpected_message(&self, message: Option<MessageType>) -> CloseReason {
        let state = match self.state {
            State::Idle => "idle",
            State::WaitCtlReply => "wait-ctl-reply",
            State::WaitCtlConn => "wait-ctl-conn",
            State::Established => "established",
            State::Closing => "closing",
            State::Closed => "closed",
        };
        let text = match message {
            Some(message) => format!("unexpected {message} in state {state}"),
            None => format!("unexpected message in state {state}"),
        };
        CloseReason::Local(ResultCode::with_error(stop_result::STATE_MACHINE_ERROR, error_code::NONE, text))
    }
}
