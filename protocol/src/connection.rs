//! A tunnel's control connection, which combines the reliable channel, the tunnel's state machine and its
//! calls (RFC 2661 §5, §7).
//!
//! ```text
//!  datagram --> handle_input --> channel (order, duplicates) --> messages --> state machines
//!                                                                               |       |
//!  app <-- poll_event <---------------------------------------------------------+       | queue
//!  app --> accept_call, close_call, close ... --> state machines --> queue              v
//!  app: progress, messages_from --> (committed) --> accept --> poll_transmit --> datagrams
//! ```
//!
//! New messages and new acknowledgements are sent only after the application has committed them and called
//! [`Connection::accept`]. The connection has no socket and does not store the peer's address: the
//! application sends and receives the datagrams.

mod authentication;
mod calls;
mod dispatch;
mod ecn;
mod event;
mod hello_and_timeouts;
mod outgoing;
mod reconfigure;
mod refusal;
mod resync;
mod settings;
mod snapshot;
mod speed_update;
mod state;
mod tie_breaker;
mod v3;

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

pub use event::{CallEnd, CallError, CloseReason, Event};
pub use hello_and_timeouts::NOT_IN_TIME;
pub use refusal::Refusal;
pub use settings::{Peer, Settings};
pub use snapshot::Snapshot;
pub use speed_update::Speeds;
pub use state::State;
pub use tie_breaker::{Tie, resolve as resolve_tie};

use crate::avp::{Hiding, ResultCode};
use crate::call::{CallInput, CallSnapshot, CallState, CallTable};
use crate::challenge::response;
use crate::channel::{ArrivalOrder, Channel, DropReason, Progress, QueueFull};
use crate::header::{self, ControlHeader, Packet};
use crate::iana::{MessageType, error_code, stop_result};
use crate::ids::{SessionId, TunnelId};
use crate::message::{Message, Scccn, Sccrq, StopCcn};
use state::{Action, Input, transition};

/// How long a closed tunnel keeps acknowledging messages: a full retransmission cycle, 1+2+4+8+16 s
/// (RFC 2661 §5.7).
pub const RETENTION: Duration = Duration::from_secs(31);

/// The control connection of one L2TP tunnel, with its calls.
pub struct Connection {
    settings: Settings,
    previous_secret: Option<reconfigure::PreviousSecret>,
    local: TunnelId,
    peer: Peer,
    state: State,
    channel: Channel,
    calls: CallTable,
    /// The peer's challenge until it is answered.
    peer_challenge: Option<Vec<u8>>,
    /// When the setup times out or, for a closed tunnel, when the retention time ends.
    deadline: Option<Duration>,
    /// When the last message from the peer arrived.
    silent_since: Duration,
    /// Whether OCRQs are reported to the application instead of being refused.
    reports_outgoing_calls: bool,
    events: VecDeque<Event>,
    v3: Option<Box<v3::V3State>>,
}

/// Omits the queues, because a message from the peer may contain a password.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("local", &self.local)
            .field("peer", &self.peer.tunnel)
            .field("state", &self.state)
            .field("progress", &self.channel.progress())
            .field("calls", &self.calls.len())
            .finish_non_exhaustive()
    }
}

impl Connection {
    /// Accepts a peer's SCCRQ and queues the SCCRP. The SCCRQ is treated as the message with Ns 0.
    pub fn respond(
        settings: Settings,
        now: Duration,
        local: TunnelId,
        sccrq: &Sccrq,
    ) -> Result<Self, Refusal> {
        if sccrq.challenge.is_some() && settings.secret.is_none() {
            let result = no_secret();
            return Err(Refusal::new(local, sccrq.assigned_tunnel_id, result));
        }
        let mut connection = Self::new(settings, now, local, Peer::from(sccrq));
        connection.accept_sccrq(now, sccrq);
        Ok(connection)
    }

    fn accept_sccrq(&mut self, now: Duration, sccrq: &Sccrq) {
        self.peer_challenge = sccrq.challenge.clone();
        let delivery = self.channel.receive(0, None, &[]);
        debug_assert_eq!(delivery, Ok(ArrivalOrder::Deliver));
        self.step(now, Input::SccrqAcceptable, CloseReason::NoAnswer);
    }

    /// Opens a tunnel by queuing an SCCRQ.
    pub fn initiate(settings: Settings, now: Duration, local: TunnelId) -> Self {
        let mut connection = Self::new(settings, now, local, Peer::default());
        connection.step(now, Input::LocalOpen, CloseReason::NoAnswer);
        connection
    }

    fn new(mut settings: Settings, now: Duration, local: TunnelId, peer: Peer) -> Self {
        settings.challenge.take_if(|_| settings.secret.is_none());
        let channel = Channel::new(settings.timing(), settings.receive_window, peer.receive_window);
        let deadline = Some(now + settings.setup_timeout);
        Self {
            settings,
            previous_secret: None,
            local,
            peer,
            state: State::Idle,
            channel,
            calls: CallTable::default(),
            peer_challenge: None,
            deadline,
            silent_since: now,
            reports_outgoing_calls: false,
            events: VecDeque::new(),
            v3: None,
        }
    }

    /// Returns the local tunnel ID.
    pub fn local(&self) -> TunnelId {
        self.local
    }

    /// Returns the peer's parameters from its SCCRQ or SCCRP.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the state of the control connection.
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns when the setup times out or, for a closed tunnel, when the retention time ends.
    pub fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Returns whether the connection has ended, and no longer sends or receives anything.
    pub fn is_finished(&self) -> bool {
        self.state == State::Idle
    }

    /// Returns the number of calls that are established or being set up.
    pub fn call_count(&self) -> usize {
        self.calls.len()
    }

    /// Returns a call's state and the peer's session ID.
    pub fn call(&self, local: SessionId) -> Option<(CallState, Option<SessionId>)> {
        self.calls.get(local).map(|call| (call.state, call.peer))
    }

    /// Returns a call's persistent state.
    pub fn call_snapshot(&self, local: SessionId) -> Option<CallSnapshot> {
        self.calls.get(local).map(|call| call.snapshot(local))
    }

    /// Returns the local session ID for the peer's session ID.
    pub fn call_of_peer(&self, peer: SessionId) -> Option<SessionId> {
        self.calls.by_peer(peer)
    }

    /// Handles a control datagram. The caller must have checked that it is for this tunnel and comes from the
    /// tunnel's peer.
    pub fn handle_input(&mut self, now: Duration, datagram: &[u8]) -> Result<(), DropReason> {
        let v3::ValidatedMessage { ns, nr, session, body } = match self.admit_v3(datagram)? {
            Some(admitted) => admitted,
            None => admit_v2(datagram)?,
        };
        if self.is_finished() {
            return Err(DropReason::Gone);
        }
        self.silent_since = now;
        self.channel.acknowledge(now, nr);
        if body.is_empty() {
            return Ok(());
        }
        match self.channel.receive(ns, session, body)? {
            ArrivalOrder::Duplicate | ArrivalOrder::Early => {}
            ArrivalOrder::Deliver => {
                self.deliver(now, session, body);
                while let Some(early) = self.channel.next_buffered() {
                    self.deliver(now, early.session, &early.body);
                }
            }
        }
        Ok(())
    }

    /// Records that a data message arrived from the peer, which postpones the next HELLO.
    pub fn note_received(&mut self, now: Duration) {
        self.silent_since = now;
    }

    /// Returns the next event. Drain the events after every input.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Closes the tunnel and all its calls with a StopCCN.
    pub fn close(&mut self, now: Duration, result: ResultCode) {
        self.step(now, Input::Close, CloseReason::Local(result));
    }

    /// Resolves a collision between the local SCCRQ and the peer's by their tie breakers. Closes this
    /// connection if it loses.
    pub fn resolve_tie(&mut self, now: Duration, sccrq: &Sccrq) -> Tie {
        let tie = resolve_tie(self.settings.tie_breaker, sccrq.tie_breaker);
        match tie {
            Tie::Lost | Tie::BothLost => self.step(now, Input::TieLost, CloseReason::TieLost),
            Tie::Won => self.step(now, Input::TieWon, CloseReason::TieLost),
            Tie::Independent => {}
        }
        tie
    }

    /// Returns the channel's sequence numbers. If they differ from those that the application last submitted
    /// for storage, there is new state to commit.
    pub fn progress(&self) -> Progress {
        self.channel.progress()
    }

    /// Returns the encoded, queued messages from Ns `ns` on. Their Nr is filled in when they are sent.
    pub fn messages_from(&self, ns: u16) -> impl Iterator<Item = (u16, &[u8])> {
        self.channel.messages_from(ns)
    }

    /// Reports that `progress` is committed. Messages below `queued`, and an Nr up to `received`, may now be
    /// sent.
    pub fn accept(&mut self, _now: Duration, progress: Progress) {
        self.channel.accept(progress);
    }

    /// Returns the next datagram to send.
    pub fn poll_transmit(&mut self, now: Duration) -> Option<Vec<u8>> {
        if self.is_finished() {
            return None;
        }
        let message = self.channel.poll_transmit(now, self.peer.tunnel)?;
        Some(match &self.v3 {
            Some(v3) => v3.seal(message),
            None => message,
        })
    }

    /// Applies an input to the tunnel's state machine and performs the resulting action. `reason` is used if
    /// that closes the tunnel.
    fn step(&mut self, now: Duration, input: Input, reason: CloseReason) {
        let before = self.state;
        let (action, next) = transition(before, input);
        self.state = next;
        match action {
            Action::Nothing => {}
            Action::SendSccrq => {
                let sccrq = self.settings.sccrq(self.local);
                self.send_setup_message(Message::Sccrq(sccrq));
            }
            Action::SendSccrp => self.send_sccrp(),
            Action::SendScccnAndOpen => {
                let response = self.take_response(MessageType::Scccn);
                self.send_setup_message(Message::Scccn(Scccn { response }));
                self.on_established(now);
            }
            Action::Open => self.on_established(now),
            Action::SendStopCcn => {
                self.send_stop(&reason);
                self.end(now, before, reason);
            }
            Action::CleanUp => self.end(now, before, reason),
        }
    }

    fn send_sccrp(&mut self) {
        let mut sccrp = self.settings.sccrp(self.local);
        sccrp.response = self.take_response(MessageType::Sccrp);
        self.send_setup_message(Message::Sccrp(sccrp));
    }

    /// Computes the response to the peer's challenge, if it sent one.
    fn take_response(&mut self, carrier: MessageType) -> Option<crate::challenge::Response> {
        let challenge = self.peer_challenge.take()?;
        self.settings.secret.as_ref().map(|secret| response(carrier, secret, &challenge))
    }

    /// Reports the tunnel as established, and sends the requests of calls that waited for it.
    fn on_established(&mut self, now: Duration) {
        self.deadline = None;
        self.events.push_back(Event::Established);
        for local in self.calls.in_state(CallState::WaitTunnel) {
            self.step_call(now, local, CallInput::TunnelOpen, CallEnd::Peer(None));
        }
    }

    fn send_stop(&mut self, reason: &CloseReason) {
        let result = match reason {
            CloseReason::Local(result) => result.clone(),
            CloseReason::Peer(_) | CloseReason::NoAnswer | CloseReason::TieLost => {
                ResultCode::new(stop_result::GENERAL_REQUEST)
            }
        };
        let stop = StopCcn { assigned_tunnel_id: Some(self.local), result };
        let encoded = self.encode(None, &Message::StopCcn(stop), None);
        self.channel.queue_last(|_| encoded);
    }

    /// Cleans up after the tunnel has closed or its retention time has ended.
    fn end(&mut self, now: Duration, before: State, reason: CloseReason) {
        match before {
            State::WaitCtlReply | State::WaitCtlConn | State::Established => {
                self.calls.clear();
                self.deadline = Some(now + RETENTION);
                self.events.push_back(Event::Closed(reason));
            }
            State::Idle | State::Closing | State::Closed => {}
        }
        if self.is_finished() {
            self.deadline = None;
            self.events.push_back(Event::Finished);
        }
    }

    /// Queues a tunnel setup message. The queue cannot be full at that stage.
    fn send_setup_message(&mut self, message: Message) {
        self.send(None, &message).expect("a new channel's queue has room");
    }

    /// Queues a message to the peer's `session`.
    fn send(&mut self, session: Option<SessionId>, message: &Message) -> Result<(), QueueFull> {
        self.send_hidden(session, message, None)
    }

    fn send_hidden(
        &mut self,
        session: Option<SessionId>,
        message: &Message,
        hiding: Option<&Hiding>,
    ) -> Result<(), QueueFull> {
        let encoded = self.encode(session, message, hiding);
        self.channel.queue(|_| encoded)
    }

    /// Encodes a message with the next Ns.
    fn encode(&self, session: Option<SessionId>, message: &Message, hiding: Option<&Hiding>) -> Vec<u8> {
        let (tunnel, ns) = (self.peer.tunnel, self.channel.progress().queued);
        let in_v2 = || message.encode(ControlHeader { tunnel, session, ns, nr: 0 }, hiding);
        self.encode_v3(ns, session, message).unwrap_or_else(in_v2)
    }

    /// Queues a message for which no caller can handle an error. If the queue is full, closes the tunnel,
    /// because the two sides' states would otherwise diverge.
    fn send_or_close(&mut self, now: Duration, session: Option<SessionId>, message: &Message) {
        self.send_hidden_or_close(now, session, message, None);
    }

    fn send_hidden_or_close(
        &mut self,
        now: Duration,
        session: Option<SessionId>,
        message: &Message,
        hiding: Option<&Hiding>,
    ) {
        if self.send_hidden(session, message, hiding).is_err() {
            let result = ResultCode::with_error(
                stop_result::GENERAL_ERROR,
                error_code::NO_RESOURCES,
                "control channel send queue is full",
            );
            self.close(now, result);
        }
    }
}

fn admit_v2(datagram: &[u8]) -> Result<v3::ValidatedMessage<'_>, DropReason> {
    let Packet::Control(packet) = header::decode(datagram)? else {
        return Err(DropReason::NotControl);
    };
    let ControlHeader { session, ns, nr, .. } = packet.header;
    Ok(v3::ValidatedMessage { ns, nr, session, body: packet.body })
}

/// Returns the result code for a challenge when no secret is configured. Continuing without a response would
/// only make the peer refuse the tunnel.
fn no_secret() -> ResultCode {
    ResultCode::with_error(stop_result::NOT_AUTHORIZED, error_code::NONE, "no shared secret is configured")
}
