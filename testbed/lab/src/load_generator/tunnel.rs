//! The LAC side of one tunnel: setup, calls and dead peer detection (RFC 2661 §5, §6, §7.2, §7.4).
//!
//! The tunnel maps session IDs to subscriber indexes and does not handle PPP. It queues outgoing messages in
//! its channel, and reports events as [`TunnelEvent`]s.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_protocol::avp::{Context, ResultCode};
use holdfast_protocol::challenge;
use holdfast_protocol::header::ControlPacket;
use holdfast_protocol::iana::stop_result::{NOT_AUTHORIZED, STATE_MACHINE_ERROR};
use holdfast_protocol::iana::{MessageType, bearer, framing};
use holdfast_protocol::message::{Cdn, Iccn, Icrp, Icrq, Message, Ocrp, Scccn, Sccrp, Sccrq, StopCcn};
use holdfast_protocol::{Secret, SessionId, TunnelId};

use super::channel::{Channel, IncomingMessage, MessageTag, OutgoingDatagram, OutgoingMessage};
use super::timers::ArmedTimer;
use crate::vendor_profiles::VendorProfile;

/// The reason of a failure after the last retransmission.
pub const UNANSWERED: &str = "control channel unanswered";

/// An event of a tunnel or one of its calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TunnelEvent {
    Up,
    /// The tunnel ended unexpectedly, with all its calls.
    Down {
        reason: String,
        stuck: bool,
    },
    /// The tunnel closed at the LAC's request.
    Closed,
    /// The LNS acknowledged a message of ours.
    Acknowledged(MessageTag),
    /// The LNS accepted a call.
    CallTaken {
        subscriber: u32,
        session: SessionId,
        peer: SessionId,
    },
    /// The LNS ended a call.
    CallEnded {
        subscriber: u32,
        reason: String,
    },
}

/// State of the control connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Not opened yet, or ended.
    Idle,
    /// The SCCRQ has been sent.
    WaitReply,
    Established,
    /// The LAC has sent a StopCCN.
    Closing,
}

/// Settings shared by all tunnels of a LAC.
#[derive(Clone, Debug)]
pub(crate) struct LacSettings {
    pub host_name: Vec<u8>,
    pub secret: Option<Secret>,
    /// Does not challenge the LNS.
    pub trusting: bool,
    /// A HELLO interval of zero disables periodic HELLOs.
    pub profile: VendorProfile,
}

impl LacSettings {
    fn challenges(&self) -> bool {
        self.secret.is_some() && !self.trusting
    }
}

/// A tunnel as its LAC sees it.
#[derive(Debug)]
pub(super) struct Tunnel {
    pub lac: u16,
    pub state: State,
    /// Local tunnel ID. It changes each time the tunnel is opened.
    pub local: TunnelId,
    /// The address from which the LNS replies.
    pub remote: SocketAddr,
    /// Subscribers whose calls wait for the tunnel to come up.
    pub waiting: Vec<u32>,
    channel: Channel,
    challenge: [u8; 16],
    /// Subscriber index by local session ID.
    calls: HashMap<SessionId, u32>,
    last_session: u16,
    last_received: Duration,
    hello_interval: Duration,
    hello_pending: bool,
    /// Whether the tunnel has been established since its last SCCRQ.
    up: bool,
    /// A liveness check is waiting for the acknowledgement of its HELLO.
    pub check_pending: bool,
    pub timer: ArmedTimer,
}

impl Tunnel {
    pub(super) fn new(lac: u16, remote: SocketAddr) -> Self {
        Self {
            lac,
            state: State::Idle,
            local: TunnelId::new(1).expect("not zero"),
            remote,
            waiting: Vec::new(),
            channel: Channel::new(),
            challenge: [0; 16],
            calls: HashMap::new(),
            last_session: 0,
            last_received: Duration::ZERO,
            hello_interval: Duration::ZERO,
            hello_pending: false,
            up: false,
            check_pending: false,
            timer: ArmedTimer::default(),
        }
    }

    /// Sends the SCCRQ. `local` must be new, `challenge` random.
    pub(super) fn open(&mut self, now: Duration, traits: &LacSettings, local: TunnelId, challenge: [u8; 16]) {
        let waiting = std::mem::take(&mut self.waiting);
        *self = Self { waiting, timer: self.timer, ..Self::new(self.lac, self.remote) };
        (self.local, self.challenge) = (local, challenge);
        (self.last_received, self.hello_interval) = (now, traits.profile.hello_interval);
        self.channel.profile = traits.profile;
        self.state = State::WaitReply;
        let sccrq = Sccrq {
            framing: framing::SYNCHRONOUS | framing::ASYNCHRONOUS,
            bearer: Some(bearer::DIGITAL | bearer::ANALOG),
            tie_breaker: None,
            firmware: Some(1),
            host_name: traits.host_name.clone(),
            vendor_name: Some(b"holdfast-testbed".to_vec()),
            assigned_tunnel_id: local,
            receive_window: traits.profile.receive_window,
            challenge: traits.challenges().then(|| challenge.to_vec()),
        };
        self.send(&Message::Sccrq(sccrq), None, MessageTag::Plain);
    }

    /// Discards all state, as after a power loss.
    pub(crate) fn reset(&mut self) {
        *self = Self { timer: self.timer, ..Self::new(self.lac, self.remote) };
    }

    /// Whether the tunnel that has just gone down had been up.
    pub(crate) fn take_up(&mut self) -> bool {
        std::mem::take(&mut self.up)
    }

    /// Returns the time since which the tunnel has been waiting for an acknowledgement.
    pub(crate) fn unanswered_since(&self) -> Option<Duration> {
        self.channel.unanswered_since()
    }

    /// Sets a fixed retransmission interval.
    pub(crate) fn set_retransmit_interval(&mut self, repeat: Option<Duration>) {
        self.channel.set_retransmit_interval(repeat);
    }

    /// Whether a HELLO is not acknowledged yet.
    pub(crate) fn awaits_hello(&self) -> bool {
        self.hello_pending
    }

    /// Returns the number of retransmissions since the tunnel was last opened.
    pub(super) fn retransmitted(&self) -> u64 {
        self.channel.retransmitted
    }

    /// The LNS's id of the tunnel, once known.
    pub(super) fn peer(&self) -> Option<TunnelId> {
        self.channel.peer
    }

    /// Returns the subscriber index for a local session ID.
    pub(super) fn subscriber(&self, session: SessionId) -> Option<u32> {
        self.calls.get(&session).copied()
    }

    /// Removes all calls, including those that wait for the tunnel, and returns their subscribers.
    pub(crate) fn take_calls(&mut self) -> Vec<u32> {
        let mut subscribers: Vec<u32> = self.calls.drain().map(|(_, subscriber)| subscriber).collect();
        subscribers.sort_unstable();
        subscribers.append(&mut self.waiting);
        subscribers
    }

    /// Sends an ICRQ or an OCRQ; `None` when all session ids are in use.
    pub(super) fn place_call(
        &mut self,
        subscriber: u32,
        serial: u32,
        is_outgoing: bool,
    ) -> Option<SessionId> {
        let session = self.unused_session()?;
        self.calls.insert(session, subscriber);
        if is_outgoing {
            let ocrq = crate::caller::ocrq(session, serial, b"100".to_vec());
            self.send(&Message::Ocrq(ocrq), None, MessageTag::Call(subscriber));
            return Some(session);
        }
        let icrq = Icrq {
            assigned_session_id: session,
            call_serial: serial,
            bearer_type: Some(bearer::DIGITAL),
            physical_channel: Some(subscriber),
            calling_number: Some(format!("{subscriber:06}").into_bytes()),
            called_number: Some(b"100".to_vec()),
            sub_address: None,
            vendor_avps: Vec::new(),
        };
        self.send(&Message::Icrq(icrq), None, MessageTag::Call(subscriber));
        Some(session)
    }

    /// Sends the ICCN to the LNS's session `peer`.
    pub(crate) fn connect_call(&mut self, peer: SessionId, iccn: Iccn) {
        self.send(&Message::Iccn(Box::new(iccn)), Some(peer), MessageTag::Connect);
    }

    /// Sends a CDN and forgets the call.
    pub(super) fn end_call(&mut self, session: SessionId, peer: Option<SessionId>, result: u16) {
        self.calls.remove(&session);
        let cdn = Cdn { assigned_session_id: Some(session), ..Cdn::new(ResultCode::new(result)) };
        self.send(&Message::Cdn(cdn), peer, MessageTag::Clear);
    }

    /// Removes the call without sending a CDN.
    pub(crate) fn forget_call(&mut self, session: SessionId) {
        self.calls.remove(&session);
    }

    /// Sends a StopCCN.
    pub(super) fn close(&mut self, result: u16) {
        self.state = State::Closing;
        let stop = StopCcn { assigned_tunnel_id: Some(self.local), result: ResultCode::new(result) };
        self.send(&Message::StopCcn(stop), None, MessageTag::Plain);
    }

    /// Sends a HELLO.
    pub(super) fn hello(&mut self) {
        self.hello_pending = true;
        self.send(&Message::Hello, None, MessageTag::Hello);
    }

    /// Records traffic from the LNS. Any message, including data, postpones the next HELLO.
    pub(super) fn note_received(&mut self, now: Duration) {
        self.last_received = now;
    }

    pub(crate) fn handle_control(
        &mut self,
        now: Duration,
        traits: &LacSettings,
        packet: &ControlPacket<'_>,
        events: &mut Vec<TunnelEvent>,
    ) {
        self.note_received(now);
        let (mut acknowledged, mut messages) = (Vec::new(), Vec::new());
        self.channel.handle_input(now, packet, &mut acknowledged, &mut messages);
        self.hello_pending &= !acknowledged.contains(&MessageTag::Hello);
        events.extend(acknowledged.into_iter().map(TunnelEvent::Acknowledged));
        for message in messages {
            self.handle_message(traits, &message, events);
        }
        if self.state == State::Closing && self.channel.is_idle() {
            self.state = State::Idle;
            events.push(TunnelEvent::Closed);
        }
    }

    fn next_hello(&self) -> Option<Duration> {
        let wants_hello =
            self.state == State::Established && !self.hello_interval.is_zero() && !self.hello_pending;
        wants_hello.then(|| self.last_received + self.hello_interval)
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        [self.channel.poll_timeout(), self.next_hello()].into_iter().flatten().min()
    }

    pub(super) fn handle_timeout(&mut self, now: Duration, events: &mut Vec<TunnelEvent>) {
        if self.channel.handle_timeout(now).is_err() {
            let was = std::mem::replace(&mut self.state, State::Idle);
            self.channel = Channel::new();
            events.push(match was {
                State::Closing => TunnelEvent::Closed,
                _ => TunnelEvent::Down { reason: UNANSWERED.into(), stuck: true },
            });
        } else if self.next_hello().is_some_and(|due| now >= due) {
            self.hello();
        }
    }

    /// The next datagram to send.
    pub(super) fn poll_transmit(&mut self, now: Duration) -> Option<OutgoingDatagram> {
        self.channel.poll_transmit(now)
    }

    fn send(&mut self, message: &Message, session: Option<SessionId>, tag: MessageTag) {
        self.channel.send(OutgoingMessage::new(message, session, tag));
    }

    fn handle_message(
        &mut self,
        traits: &LacSettings,
        incoming: &IncomingMessage,
        events: &mut Vec<TunnelEvent>,
    ) {
        let context = Context { secret: traits.secret.as_ref(), permissive: false };
        let message = match Message::decode(&incoming.body, &context) {
            Ok(message) => message,
            Err(fault) => {
                return self.fail(STATE_MACHINE_ERROR, format!("malformed message: {fault}"), events);
            }
        };
        match (self.state, message) {
            (State::WaitReply, Message::Sccrp(sccrp)) => self.handle_sccrp(traits, &sccrp, events),
            (_, Message::StopCcn(stop)) => {
                let reason = format!("StopCCN {:?}", stop.result);
                self.end(reason, events);
            }
            (
                State::Established,
                Message::Icrp(Icrp { assigned_session_id: peer })
                | Message::Ocrp(Ocrp { assigned_session_id: peer, .. }),
            ) => {
                if let Some((session, subscriber)) = self.call_of(incoming.session) {
                    events.push(TunnelEvent::CallTaken { subscriber, session, peer });
                }
            }
            (_, Message::Cdn(cdn)) => {
                if let Some((session, subscriber)) = self.call_of(incoming.session) {
                    self.calls.remove(&session);
                    let reason = format!("CDN {:?}", cdn.result);
                    events.push(TunnelEvent::CallEnded { subscriber, reason });
                }
            }
            // The OCCN needs no action, because the PPP client has already started on the OCRP.
            (_, Message::Hello | Message::Occn(_) | Message::Sli(_) | Message::Unknown(_)) => {}
            // Late answers to a tunnel that is going down or has gone.
            (State::Closing | State::Idle, _) => {}
            (State::WaitReply | State::Established, message) => {
                self.fail(STATE_MACHINE_ERROR, format!("unexpected {:?}", message.message_type()), events);
            }
        }
    }

    fn handle_sccrp(&mut self, traits: &LacSettings, sccrp: &Sccrp, events: &mut Vec<TunnelEvent>) {
        self.channel.peer = Some(sccrp.assigned_tunnel_id);
        self.channel.peer_window = sccrp.receive_window;
        if let Some(secret) = traits.secret.as_ref().filter(|_| traits.challenges()) {
            let expected = challenge::response(MessageType::Sccrp, secret, &self.challenge);
            if sccrp.response != Some(expected) {
                return self.fail(NOT_AUTHORIZED, "LNS does not know the secret".into(), events);
            }
        }
        let response = match (&sccrp.challenge, &traits.secret) {
            (None, _) => None,
            (Some(nonce), Some(secret)) => Some(challenge::response(MessageType::Scccn, secret, nonce)),
            (Some(_), None) => return self.fail(NOT_AUTHORIZED, "LNS wants a secret".into(), events),
        };
        self.send(&Message::Scccn(Scccn { response }), None, MessageTag::Plain);
        self.state = State::Established;
        self.up = true;
        events.push(TunnelEvent::Up);
    }

    /// Closes the tunnel because tunnel authentication failed or the LNS violated the protocol.
    fn fail(&mut self, result: u16, reason: String, events: &mut Vec<TunnelEvent>) {
        self.close(result);
        events.push(TunnelEvent::Down { reason, stuck: false });
    }

    /// Handles the LNS's StopCCN. The channel keeps acknowledging retransmissions until the tunnel is
    /// reopened.
    fn end(&mut self, reason: String, events: &mut Vec<TunnelEvent>) {
        let was = std::mem::replace(&mut self.state, State::Idle);
        match was {
            State::Idle => {}
            State::Closing => events.push(TunnelEvent::Closed),
            State::WaitReply | State::Established => {
                events.push(TunnelEvent::Down { reason, stuck: false });
            }
        }
    }

    fn call_of(&self, session: Option<SessionId>) -> Option<(SessionId, u32)> {
        let session = session?;
        self.subscriber(session).map(|subscriber| (session, subscriber))
    }

    fn unused_session(&mut self) -> Option<SessionId> {
        (0..=u16::MAX).find_map(|_| {
            self.last_session = self.last_session.wrapping_add(1);
            SessionId::new(self.last_session).filter(|session| !self.calls.contains_key(session))
        })
    }
}
