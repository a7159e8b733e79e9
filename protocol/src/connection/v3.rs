//! L2TPv3 support in a connection: validates the peer's messages, and translates them to L2TPv2 for the
//! shared state machines. A handle is a 16-bit stand-in for one of the peer's 32-bit IDs. See [`crate::v3`].

use std::time::Duration;

use super::event::{CallEnd, CallError, CloseReason, Event};
use super::settings::Peer;
use super::state::{Input, State};
use super::{
    Connection, Refusal, Settings, Snapshot, Tie, calls::general_call_error, no_secret, resolve_tie,
};
use crate::avp::{Context, ResultCode, ValidatedAvps, message_type};
use crate::call::{CallInput, CallState, Dial};
use crate::channel::DropReason;
use crate::header::HeaderError;
use crate::iana::attribute::{
    ASSIGNED_SESSION_ID, CALL_SERIAL_NUMBER, FRAMING_TYPE, RX_CONNECT_SPEED, SEQUENCING_REQUIRED,
    TIE_BREAKER, TX_CONNECT_SPEED,
};
use crate::iana::{MessageType, call_result, error_code, framing, stop_result};
use crate::ids::{SessionId, TunnelId};
use crate::message::Message;
use crate::secret::Secret;
use crate::v3::iana::attribute::*;
use crate::v3::iana::{self, ACK, VERSION, pseudowire_type};
use crate::v3::{
    self, AnyVersionHeader, Control, Encoder, Format, Local, Offer, Pseudowire, PseudowireTable, Request,
    Secrets, nonzero_id,
};

/// The additional state of an L2TPv3 connection.
#[derive(Debug)]
pub(super) struct V3State {
    pub(super) control: Control,
    pub(super) secrets: Secrets,
    /// The key for hidden AVPs, from the secret that has signed the last message.
    pub(super) hiding: Option<Secret>,
    pub(super) wires: PseudowireTable,
}

/// A control message whose header and digest are valid.
pub(super) struct ValidatedMessage<'a> {
    pub(super) ns: u16,
    pub(super) nr: u16,
    /// The session ID in the header, which only L2TPv2 has.
    pub(super) session: Option<SessionId>,
    /// Empty in a ZLB or an ACK.
    pub(super) body: &'a [u8],
}

impl V3State {
    fn new(control: Control, secrets: Secrets) -> Box<Self> {
        Box::new(Self { control, secrets, hiding: None, wires: PseudowireTable::default() })
    }

    pub(super) fn seal(&self, message: Vec<u8>) -> Vec<u8> {
        self.control.seal(message, &self.secrets)
    }
}

/// The public operations.
impl Connection {
    /// Like [`Self::respond`], for L2TPv3. If `settings` has a challenge, the peer must authenticate: either
    /// with message digests, or by sending its own challenge and answering the local one. `previous` is the
    /// old secret during a secret rotation.
    pub fn respond_v3(
        mut settings: Settings,
        previous: Option<Secret>,
        now: Duration,
        (tunnel, local): (TunnelId, Local),
        request: &Request,
    ) -> Result<Self, Refusal> {
        let (mut control, sccrq) = (request.control(local), &request.sccrq);
        control.has_secret = control.is_authenticated() && settings.secret.is_some();
        let secrets = Secrets { current: settings.secret.clone(), previous };
        settings.challenge.take_if(|_| control.is_authenticated() || settings.secret.is_none());
        let refusal = match (&sccrq.challenge, &settings.secret) {
            (Some(_), None) => Some(no_secret()),
            (None, Some(_)) if settings.challenge.is_some() => Some(ResultCode::with_error(
                stop_result::NOT_AUTHORIZED,
                error_code::NONE,
                "authentication is required",
            )),
            _ => None,
        };
        if let Some(result) = refusal {
            return Err(request.refuse(tunnel, &secrets, result));
        }
        let mut connection = Self::new(settings, now, tunnel, Peer::from(sccrq));
        connection.v3 = Some(V3State::new(control, secrets));
        connection.accept_sccrq(now, sccrq);
        Ok(connection)
    }

    /// As [`Self::initiate`], in version 3.
    pub fn initiate_v3(
        mut settings: Settings,
        now: Duration,
        (tunnel, local): (TunnelId, Local),
        offer: Offer,
    ) -> Self {
        let control = Control::offering(local, offer, settings.secret.is_some());
        settings.challenge.take_if(|_| control.is_authenticated() && !offer.fallback);
        let secrets = Secrets { current: settings.secret.clone(), previous: None };
        let mut connection = Self::new(settings, now, tunnel, Peer::default());
        connection.v3 = Some(V3State::new(control, secrets));
        connection.step(now, Input::LocalOpen, CloseReason::NoAnswer);
        connection
    }

    /// Like [`Self::restore`], for L2TPv3. Pass the values saved from [`Self::control`] and
    /// [`Self::pseudowire`]. The peer's IDs in `snapshot` are ignored.
    pub fn restore_v3(
        settings: Settings,
        now: Duration,
        mut snapshot: Snapshot,
        control: Control,
        mut wire_of: impl FnMut(SessionId) -> Pseudowire,
    ) -> Self {
        snapshot.peer.tunnel = (control.peer_id != 0).then_some(v3::PEER_HANDLE);
        let mut v3 = V3State::new(control, Secrets { current: settings.secret.clone(), previous: None });
        for call in &mut snapshot.calls {
            call.peer = None;
            match wire_of(call.local) {
                wire if wire.peer_id == 0 => v3.wires.place(call.local, wire),
                wire => call.peer = v3.wires.put(wire),
            }
        }
        Self { v3: Some(v3), ..Self::restore(settings, now, &snapshot) }
    }

    /// Replaces the secrets of an L2TPv3 connection, which needs them for message digests throughout its
    /// lifetime.
    pub fn set_secrets(&mut self, secrets: Secrets) {
        if let Some(v3) = &mut self.v3 {
            v3.secrets = secrets;
        }
    }

    /// Returns the L2TPv3 state, or `None` in L2TPv2, including after a fallback.
    pub fn control(&self) -> Option<&Control> {
        self.v3.as_ref().map(|v3| &v3.control)
    }

    /// The pseudowire of a call.
    pub fn pseudowire(&self, local: SessionId) -> Option<&Pseudowire> {
        let wires = &self.v3.as_ref()?.wires;
        self.calls.get(local)?.peer.map_or(wires.placed(local), |handle| wires.get(handle))
    }

    /// The pseudowire that the peer has requested with this handle. Check its type before you accept the
    /// call.
    pub fn requested_pseudowire(&self, peer: SessionId) -> Option<&Pseudowire> {
        self.calls.request(peer).and(self.v3.as_ref()?.wires.get(peer))
    }

    /// As [`Self::accept_call`], and asks the peer for data messages in the format `receive`.
    pub fn accept_pseudowire(
        &mut self,
        now: Duration,
        peer: SessionId,
        local: SessionId,
        receive: Format,
    ) -> Result<(), CallError> {
        if let Some(wire) = self.calls.request(peer).and(self.wire_mut(peer)) {
            wire.receive = receive;
        }
        self.accept_call(now, peer, local)
    }

    /// Like [`Self::place_call`], with pseudowire parameters. An L2TPv2 connection ignores `wire`.
    pub fn place_pseudowire(
        &mut self,
        now: Duration,
        local: SessionId,
        dial: Dial,
        wire: Pseudowire,
    ) -> Result<(), CallError> {
        if let Some(v3) = self.v3.as_mut().filter(|_| self.calls.get(local).is_none()) {
            v3.wires.sweep(&self.calls);
            v3.wires.place(local, wire);
        }
        self.request_call(now, local, crate::call::CallRequest::Incoming(Box::new(dial)))
    }

    /// Reports the [`circuit_status`](iana::circuit_status) of a connected call to the peer, in an SLI.
    pub fn send_circuit_status(&mut self, local: SessionId, status: u16) -> Result<(), CallError> {
        self.connected(local)?;
        let (control, wire) = self.control().zip(self.pseudowire(local)).ok_or(CallError::Unknown)?;
        let ns = self.channel.progress().queued;
        let message = Encoder::new(control, self.local).encode_link_info(ns, local, wire, status);
        Ok(self.channel.queue(|_| message)?)
    }
}

/// Sending.
impl Connection {
    /// Encodes a message for the session with this handle. Returns `None` in L2TPv2.
    pub(super) fn encode_v3(&self, ns: u16, handle: Option<SessionId>, message: &Message) -> Option<Vec<u8>> {
        let v3 = self.v3.as_ref()?;
        let local = match message {
            Message::Icrq(icrq) => Some(icrq.assigned_session_id),
            Message::Icrp(icrp) => Some(icrp.assigned_session_id),
            Message::Cdn(cdn) => cdn.assigned_session_id,
            _ => handle.and_then(|handle| self.calls.by_peer(handle)),
        };
        let wire = handle.map_or_else(|| v3.wires.placed(local?), |handle| v3.wires.get(handle));
        Some(Encoder::new(&v3.control, self.local).encode(ns, message, local, wire))
    }

    /// Returns an error result if the peer has not listed the call's pseudowire type (RFC 3931 §5.4.3).
    pub(super) fn unsupported_by_peer(&self, local: SessionId) -> Option<ResultCode> {
        let v3 = self.v3.as_ref()?;
        let (listed, kind) = (&v3.control.peer_types, v3.wires.placed(local)?.kind);
        let text = format!("the peer supports only the pseudowire types {listed:?}, and not type {kind}");
        (!listed.is_empty() && !listed.contains(&kind))
            .then(|| ResultCode::with_error(iana::call_result::UNSUPPORTED_TYPE, error_code::NONE, text))
    }
}

/// Receiving.
impl Connection {
    /// Checks the header and the digest. `None` if the datagram is to be read as version 2.
    pub(super) fn admit_v3<'a>(
        &mut self,
        datagram: &'a [u8],
    ) -> Result<Option<ValidatedMessage<'a>>, DropReason> {
        let Some(v3) = &mut self.v3 else { return Ok(None) };
        let header = AnyVersionHeader::decode(datagram)?.ok_or(DropReason::NotControl)?;
        let kind = header.message_type();
        // Exempt SCCRQs: a peer that offers both versions sends its SCCRQ with an L2TPv2 header, and repeats
        // it until it has the answer.
        if header.version != VERSION && kind != Some(MessageType::Sccrq.wire()) {
            if !v3.control.may_fall_back {
                return Err(HeaderError::Version(header.version as u8).into());
            }
            return match (header.ns, header.body()) {
                (_, []) => Ok(None),
                (0, _) => Ok(self.v3.take().and(None)),
                // This L2TPv2 message has no digest. If it were buffered, it could be delivered after the
                // peer has answered in L2TPv3.
                (ns, _) => Err(DropReason::OutOfWindow { ns, expected: 0 }),
            };
        }
        if header.id != 0 && header.id != v3.control.local_id(self.local) {
            return Err(DropReason::NotControl);
        }
        let is_established = !matches!(self.state, State::WaitCtlReply | State::WaitCtlConn);
        match v3.control.verify(&header, &v3.secrets, is_established) {
            Ok(key) => v3.hiding = key,
            Err(error) => {
                self.events.push_back(Event::DigestRefused(error));
                return Err(DropReason::NotControl);
            }
        }
        let body = if kind == Some(ACK) { &[] } else { header.body() };
        v3.control.may_fall_back &= body.is_empty();
        Ok(Some(ValidatedMessage { ns: header.ns, nr: header.nr, session: None, body }))
    }

    pub(super) fn deliver_v3(&mut self, now: Duration, body: &[u8]) {
        let Some(v3) = &mut self.v3 else { return };
        let key = v3.hiding.clone();
        let context = Context { secret: key.as_ref(), permissive: self.settings.permissive };
        let Some(kind) = message_type(body).ok().and_then(|(wire, _)| MessageType::from_wire(wire)) else {
            return self.handle_decoded(now, None, Message::decode(body, &context));
        };
        if matches!(kind, MessageType::Sccrq | MessageType::Sccrp) {
            // An unexpected SCCRQ or SCCRP must not change the stored peer state, so work on a copy.
            let mut control = v3.control.clone();
            let message = v3::read_opening(kind, body, &context, &mut control);
            if self.state == State::WaitCtlReply && kind == MessageType::Sccrp {
                self.settings.challenge.take_if(|_| control.is_authenticated());
                v3.control = control;
            }
            return self.handle_decoded(now, None, message);
        }
        let mut attributes = ValidatedAvps::collect_v3(kind, body, &context);
        if kind == MessageType::StopCcn && v3.control.peer_id == 0 {
            // If the peer refuses the tunnel, only its StopCCN contains the ID that the acknowledgement
            // needs.
            v3.control.peer_id = nonzero_id(&attributes, ASSIGNED_CONNECTION_ID).unwrap_or(0);
        }
        if !kind.is_session_message() {
            self.handle_decoded(now, None, Message::from_attributes(kind, &mut attributes));
        } else if self.require_established(now, Some(kind)) {
            self.deliver_to_session(now, kind, &mut attributes);
        }
    }

    fn deliver_to_session(&mut self, now: Duration, kind: MessageType, attributes: &mut ValidatedAvps<'_>) {
        if matches!(kind, MessageType::Icrq | MessageType::Ocrq) {
            return self.on_v3_request(now, kind, attributes);
        }
        let known = nonzero_id(attributes, LOCAL_SESSION_ID)
            .and_then(|peer_id| self.v3.as_ref()?.wires.find(peer_id));
        let local = match nonzero_id(attributes, REMOTE_SESSION_ID) {
            // A session of another connection.
            Some(ours) if ours >> u16::BITS != u32::from(self.local.get()) || ours as u16 == 0 => return,
            Some(ours) => SessionId::new(ours as u16),
            None => known.and_then(|handle| self.calls.by_peer(handle)),
        };
        let mut handle = local.map_or(known, |local| self.calls.get(local).and_then(|call| call.peer));
        let learnt = match (kind, local) {
            (MessageType::Icrp, Some(local)) => self.apply_icrp(local, attributes, &mut handle),
            (MessageType::Iccn, Some(_)) => self.apply_iccn(handle, attributes),
            (MessageType::Sli | MessageType::Wen, _) if attributes.check().is_ok() => {
                return self.on_circuit_status(local, handle, attributes);
            }
            _ => Ok(()),
        };
        if let (Err(result), Some(local)) = (learnt, local) {
            return self.step_call(now, local, CallInput::ReplyRefused, CallEnd::Local(result));
        }
        put_handle(attributes, handle);
        self.handle_decoded(now, local, Message::from_attributes(kind, attributes));
    }

    fn on_v3_request(&mut self, now: Duration, kind: MessageType, attributes: &mut ValidatedAvps<'_>) {
        let mut wire = Pseudowire {
            kind: attributes.u16(PSEUDOWIRE_TYPE).unwrap_or(0),
            peer_id: nonzero_id(attributes, LOCAL_SESSION_ID).unwrap_or(0),
            remote_end_id: attributes.octets(REMOTE_END_ID).unwrap_or_default(),
            tie_breaker: attributes.array(TIE_BREAKER).map(u64::from_be_bytes),
            ..Pseudowire::default()
        };
        let validated = validate_session_request(kind, &mut wire, attributes)
            .and_then(|()| self.resolve_session_tie(now, &wire));
        let Some(v3) = &mut self.v3 else { return };
        v3.wires.sweep(&self.calls);
        let Some(handle) = v3.wires.put(wire) else { return };
        if let (Err(result), Ok(())) = (validated, attributes.check()) {
            self.events.push_back(Event::PseudowireRefused(result.clone()));
            self.close_call_with_reused_id(now, handle);
            return self.refuse(handle, result);
        }
        put_handle(attributes, Some(handle));
        if attributes.get(CALL_SERIAL_NUMBER).is_none() {
            attributes.put(CALL_SERIAL_NUMBER, [0; 4]);
        }
        self.handle_decoded(now, None, Message::from_attributes(kind, attributes));
    }

    /// Resolves a collision between the peer's request and a local one for the same circuit
    /// (RFC 3931 §5.4.4).
    fn resolve_session_tie(&mut self, now: Duration, theirs: &Pseudowire) -> Result<(), ResultCode> {
        let is_waiting = |local| self.calls.get(local).is_some_and(|call| call.state == CallState::WaitReply);
        let crossing = |v3: &V3State| {
            let mut placed = v3.wires.all_placed();
            let found =
                placed.find(|(local, ours)| ours.remote_end_id == theirs.remote_end_id && is_waiting(*local));
            found.map(|(local, ours)| (local, ours.tie_breaker))
        };
        let Some((local, ours)) = self.v3.as_deref().and_then(crossing) else {
            return Ok(());
        };
        let lost = ResultCode::with_error(
            call_result::LOST_TIE_BREAKER,
            error_code::NONE,
            "both ends have requested this circuit",
        );
        let tie = resolve_tie(ours, theirs.tie_breaker);
        if tie != Tie::Won {
            // The peer sends the CDN.
            self.step_call(now, local, CallInput::Cdn, CallEnd::Local(lost.clone()));
        }
        if tie == Tie::Lost { Ok(()) } else { Err(lost) }
    }

    /// Stores the parameters from an ICRP, and sets the `handle` of the locally requested call. An unexpected
    /// ICRP is left to the state machine.
    fn apply_icrp(
        &mut self,
        local: SessionId,
        attributes: &ValidatedAvps<'_>,
        handle: &mut Option<SessionId>,
    ) -> Result<(), ResultCode> {
        let is_waiting = self.calls.get(local).is_some_and(|call| call.state == CallState::WaitReply);
        let Some(v3) = self.v3.as_mut().filter(|_| is_waiting) else {
            return Ok(());
        };
        let invalid = |text| general_call_error(error_code::INVALID_SESSION, text);
        let peer_id =
            nonzero_id(attributes, LOCAL_SESSION_ID).ok_or_else(|| invalid("no Local Session ID"))?;
        if v3.wires.find(peer_id).is_some_and(|other| self.calls.by_peer(other).is_some()) {
            return Err(invalid("session ID already in use"));
        }
        let mut wire = Pseudowire { peer_id, ..v3.wires.take_placed(local).unwrap_or_default() };
        let learnt = wire.learn_cookie(attributes).and_then(|()| wire.learn_format(attributes));
        // Some peers need the same format in both directions, and the ICCN can still request it.
        wire.receive.sublayer |= wire.send.sublayer;
        wire.receive.sequencing |= wire.send.sequencing;
        *handle = v3.wires.put(wire);
        self.calls.learn_peer(local, handle.ok_or_else(|| invalid("too many sessions"))?);
        learnt
    }

    fn apply_iccn(
        &mut self,
        handle: Option<SessionId>,
        attributes: &mut ValidatedAvps<'_>,
    ) -> Result<(), ResultCode> {
        let Some(wire) = handle.and_then(|handle| self.wire_mut(handle)) else {
            return Ok(());
        };
        wire.learn_format(attributes)?;
        attributes.remove(SEQUENCING_REQUIRED);
        if wire.send.sequencing {
            attributes.put(SEQUENCING_REQUIRED, []);
        }
        // Version 3 has no framing, but a switched call needs one.
        if attributes.get(FRAMING_TYPE).is_none() {
            attributes.put(FRAMING_TYPE, framing::SYNCHRONOUS.to_be_bytes());
        }
        for (wide, narrow) in [(TX_SPEED, TX_CONNECT_SPEED), (RX_SPEED, RX_CONNECT_SPEED)] {
            if let Some(speed) = attributes.array(wide).map(u64::from_be_bytes) {
                attributes.put(narrow, u32::try_from(speed).unwrap_or(u32::MAX).to_be_bytes());
            }
        }
        Ok(())
    }

    fn on_circuit_status(
        &mut self,
        local: Option<SessionId>,
        handle: Option<SessionId>,
        attributes: &ValidatedAvps<'_>,
    ) {
        let Some(wire) = handle.and_then(|handle| self.wire_mut(handle)) else {
            return;
        };
        let before = wire.peer_status;
        wire.learn_status(attributes);
        if let Some(local) = local.filter(|_| wire.peer_status != before) {
            self.events.push_back(Event::CircuitStatus { local });
        }
    }

    fn wire_mut(&mut self, handle: SessionId) -> Option<&mut Pseudowire> {
        self.v3.as_mut()?.wires.get_mut(handle)
    }
}

fn validate_session_request(
    kind: MessageType,
    wire: &mut Pseudowire,
    attributes: &ValidatedAvps<'_>,
) -> Result<(), ResultCode> {
    let refuse = |result, text: &str| Err(ResultCode::with_error(result, error_code::NONE, text));
    if kind == MessageType::Ocrq {
        return refuse(call_result::NO_FACILITIES_PERMANENT, "outgoing calls are not supported in L2TPv3");
    }
    if wire.peer_id == 0 {
        return Err(general_call_error(error_code::INVALID_SESSION, "no Local Session ID"));
    }
    if !pseudowire_type::SUPPORTED.contains(&wire.kind) {
        return refuse(
            iana::call_result::UNSUPPORTED_TYPE,
            &format!("pseudowire type {} is not supported", wire.kind),
        );
    }
    wire.learn_cookie(attributes)?;
    wire.learn_format(attributes)
}

/// Stores the handle as the Assigned Session ID, where the L2TPv2 decoder expects the peer's session ID.
fn put_handle(attributes: &mut ValidatedAvps<'_>, handle: Option<SessionId>) {
    attributes.remove(ASSIGNED_SESSION_ID);
    if let Some(handle) = handle {
        attributes.put(ASSIGNED_SESSION_ID, handle.get().to_be_bytes());
    }
}
