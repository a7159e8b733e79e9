//! The state machine of a test call, without I/O. Its inputs are datagrams, timeouts and a request to hang up; its
//! outputs are datagrams, completed steps and the result.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use holdfast_dataplane::header::control_start;
use holdfast_ppp::frame::{self, Frame};
use holdfast_ppp::iana::protocol;
use holdfast_ppp::{Client, ClientEvent, Random, Seed};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::header::{self, DataHeader, Packet};
use holdfast_protocol::iana::{bearer, call_result, framing, stop_result};
use holdfast_protocol::message::{Cdn, Iccn, Icrq, Ocrq};
use holdfast_protocol::v3::{self, Transport};
use holdfast_protocol::{Connection, Dial, Event, Secret, SessionId, Settings, State, TunnelId};

use super::encryption::MppeCipherState;
use super::ping::{PingAction, Pinger};
use super::{
    CallOptions, CompletedStep, ECHOES_PER_TARGET, FailureReason, StepOutcome, TestCallFailure, TestCallStep,
};

/// How long to wait for the LNS during PPP termination, and again during tunnel teardown.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// The connect speed reported to the LNS, in bit/s.
const CONNECT_SPEED: u32 = 100_000_000;

/// An output of the state machine. The driver drains the outputs after every input.
#[derive(Debug)]
pub(crate) enum Output {
    /// A datagram to send to the LNS. It is a secret because a PAP request contains the password.
    Send(Secret),
    /// A step has completed.
    Done(CompletedStep),
    /// The call has ended. `None` means success.
    Over(Option<TestCallFailure>),
}

/// The progress of the teardown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TeardownPhase {
    /// PPP is being terminated.
    Link,
    /// CDN and StopCCN have been sent.
    Tunnel,
    Over,
}

/// The state machine of one test call.
#[derive(Debug)]
pub(crate) struct TestCall {
    plan: CallOptions,
    random: Random,
    connection: Connection,
    /// The local session ID.
    session: SessionId,
    /// The LNS's session ID. Set from when the LNS accepts the call until it closes the call.
    peer: Option<SessionId>,
    /// The next Ns of a data message, if the LNS has asked for sequence numbers.
    data_ns: Option<u32>,
    client: Option<Client>,
    /// Set if the LNS has negotiated MPPE.
    encryption: Option<MppeCipherState>,
    pings: Option<Pinger>,
    /// The current step. `since` is its start time.
    step: TestCallStep,
    since: Duration,
    has_ipv6: bool,
    deadline: Duration,
    ending: Option<TeardownPhase>,
    failure: Option<TestCallFailure>,
    outputs: VecDeque<Output>,
}

impl TestCall {
    /// Starts the call. `seed` must come from the system's random number generator.
    pub(crate) fn dial(now: Duration, plan: CallOptions, seed: impl Into<Seed>) -> Self {
        let mut random = Random::new(seed);
        let [a, b, c, d, ..] = random.block();
        let tunnel = TunnelId::new(u16::from_be_bytes([a, b]) | 1).expect("odd");
        let session = SessionId::new(u16::from_be_bytes([c, d]) | 1).expect("odd");
        let deadline = now + plan.timeout;
        let settings = Settings {
            host_name: plan.host_name.clone(),
            secret: plan.secret.clone(),
            challenge: Some(random.block()),
            // Keep the connection's own timeouts from firing: the call's deadline is the only limit.
            max_retransmits: u32::MAX,
            setup_timeout: plan.timeout * 2,
            connect_timeout: plan.timeout * 2,
            ..Settings::default()
        };
        let connection = match &plan.v3 {
            Some(dialling) => {
                let [a, b, c, d, e, f, ..] = random.block();
                let fresh = v3::Local {
                    router_id: u32::from_be_bytes([a, b, c, d]),
                    id_suffix: u16::from_be_bytes([e, f]),
                    nonce: random.block(),
                };
                Connection::initiate_v3(settings, now, (tunnel, fresh), dialling.offer)
            }
            None => Connection::initiate(settings, now, tunnel),
        };
        let mut call = Self {
            plan,
            random,
            connection,
            session,
            peer: None,
            data_ns: None,
            client: None,
            encryption: None,
            pings: None,
            step: TestCallStep::Tunnel,
            since: now,
            has_ipv6: false,
            deadline,
            ending: None,
            failure: None,
            outputs: VecDeque::new(),
        };
        call.process_events(now);
        call
    }

    /// The next output.
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub(crate) fn poll_timeout(&self) -> Duration {
        let timers = [
            self.connection.poll_timeout(),
            self.client.as_ref().and_then(Client::poll_timeout),
            self.pings.as_ref().and_then(Pinger::poll_timeout),
        ];
        timers.into_iter().flatten().fold(self.deadline, Duration::min)
    }

    /// Handles the timers that have expired.
    pub(crate) fn handle_timeout(&mut self, now: Duration) {
        self.connection.handle_timeout(now);
        if let Some(client) = &mut self.client {
            client.handle_timeout(now);
        }
        if now >= self.deadline {
            match self.ending {
                None => self.fail(now, FailureReason::Silence(self.plan.timeout)),
                Some(TeardownPhase::Link) => self.end_tunnel(now),
                Some(TeardownPhase::Tunnel | TeardownPhase::Over) => self.finish(),
            }
        }
        self.process_events(now);
    }

    /// Handles a datagram received from the LNS's address.
    pub(crate) fn handle_input(&mut self, now: Duration, datagram: &[u8]) {
        match self.connection.control() {
            Some(_) => self.handle_v3(now, datagram),
            None => self.handle_v2(now, datagram),
        }
        self.process_events(now);
    }

    fn transport(&self) -> Transport {
        self.plan.v3.as_ref().map_or(Transport::Udp, |dialling| dialling.transport)
    }

    fn handle_v3(&mut self, now: Duration, datagram: &[u8]) {
        let (transport, own) = (self.transport(), v3::session_id((self.connection.local(), self.session)));
        let format = self.connection.pseudowire(self.session).map(|wire| wire.receive);
        match (transport.session_id(datagram), format) {
            (None, _) => {
                let message = datagram.get(control_start(transport)..).unwrap_or_default();
                // Over IP, this socket also gets the packets of other connections, and its own if the LNS is
                // on this host. The connection drops those that have another ID.
                if v3::Opening::of(message).is_none() {
                    let _ = self.connection.handle_input(now, message);
                }
            }
            (Some(id), Some(format)) if id == own && format.read(transport, datagram).is_ok() => {
                self.connection.note_received(now);
                self.handle_frame(now, &datagram[format.header_len(transport)..]);
            }
            (Some(_), _) => {}
        }
    }

    fn handle_v2(&mut self, now: Duration, datagram: &[u8]) {
        let tunnel = self.connection.local();
        match header::decode(datagram) {
            // An LNS that could not parse our tunnel ID replies with tunnel ID 0.
            Ok(Packet::Control(packet)) if packet.header.tunnel.is_none_or(|id| id == tunnel) => {
                // The error can be ignored: out-of-order messages are meant to be dropped.
                let _ = self.connection.handle_input(now, datagram);
            }
            Ok(Packet::Data(data)) if data.tunnel == Some(tunnel) && data.session == Some(self.session) => {
                self.connection.note_received(now);
                self.handle_frame(now, data.payload);
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Handles a network error such as ICMP Unreachable. Once the tunnel is up, the error is ignored because
    /// it may be transient.
    pub(crate) fn handle_unreachable(&mut self, now: Duration, text: String) {
        if self.step == TestCallStep::Tunnel {
            self.fail(now, FailureReason::Unreachable(text));
            self.process_events(now);
        }
    }

    /// Ends the call at the user's request.
    pub(crate) fn hang_up(&mut self, now: Duration) {
        self.fail(now, FailureReason::Interrupted);
        self.process_events(now);
    }

    fn handle_frame(&mut self, now: Duration, payload: &[u8]) {
        let decrypted = self.encryption.as_mut().and_then(|encryption| encryption.decrypt(now, payload));
        match (Frame::parse(decrypted.as_deref().unwrap_or(payload)), &mut self.client, &mut self.pings) {
            (Ok(frame), _, Some(pings)) if frame.protocol == protocol::IPV4 => {
                pings.handle_packet(now, frame.information);
            }
            (Ok(frame), Some(client), _) => client.handle_frame(now, &frame),
            _ => {}
        }
    }

    /// Processes all pending events of the tunnel, the PPP client and the pings.
    fn process_events(&mut self, now: Duration) {
        loop {
            while let Some(event) = self.connection.poll_event() {
                match event {
                    Event::OutgoingCallConnected { local, peer, occn } => {
                        self.data_ns = occn.sequencing_required.then_some(0);
                        self.handle_tunnel_event(now, Event::CallAnswered { local, peer });
                    }
                    Event::DigestRefused(error) if self.step == TestCallStep::Tunnel => {
                        self.fail(
                            now,
                            FailureReason::Unreachable(format!(
                                "the LNS has answered, but {error}; check the tunnel secret"
                            )),
                        );
                    }
                    event => self.handle_tunnel_event(now, event),
                }
            }
            // Send control messages before any PPP frame, so that the session already exists on the LNS.
            self.transmit(now);
            if let Some(event) = self.client.as_mut().and_then(Client::poll_event) {
                self.handle_client_event(now, event);
            } else if let Some(next) = self.pings.as_mut().and_then(|pings| pings.poll(now)) {
                self.handle_ping(now, next);
            } else {
                break;
            }
        }
        if self.ending == Some(TeardownPhase::Tunnel) && self.is_tunnel_closed() {
            self.finish();
        }
    }

    /// Queues all pending control messages for sending. The client has no session table, so nothing waits for
    /// a commit.
    fn transmit(&mut self, now: Duration) {
        self.connection.accept(now, self.connection.progress());
        while let Some(datagram) = self.connection.poll_transmit(now) {
            let datagram = [&v3::CONTROL_OVER_IP[..control_start(self.transport())], &datagram].concat();
            self.outputs.push_back(Output::Send(Secret::new(datagram)));
        }
    }

    /// Returns whether the LNS has closed the tunnel, has acknowledged our StopCCN, or never assigned a
    /// tunnel ID.
    fn is_tunnel_closed(&self) -> bool {
        let progress = self.connection.progress();
        matches!(self.connection.state(), State::Idle | State::Closed)
            || progress.acknowledged == progress.queued
            || self.connection.peer().tunnel.is_none()
    }

    fn handle_tunnel_event(&mut self, now: Duration, event: Event) {
        match event {
            Event::Established => {
                let lns = self.connection.peer().host_name.clone();
                self.advance(
                    now,
                    TestCallStep::Session,
                    Some(StepOutcome::Tunnel { lns, is_v3: self.connection.control().is_some() }),
                );
                // This fails if a StopCCN has already arrived. The next event then reports the closed tunnel.
                let _ = match self.plan.outgoing.clone() {
                    Some(number) => {
                        self.connection.place_outgoing_call(now, self.session, self.build_ocrq(number))
                    }
                    None => {
                        let random = u128::from_be_bytes(self.random.block()) as u64;
                        let wire = self.plan.v3.as_ref().map(|dialling| dialling.pseudowire(random));
                        self.connection.place_pseudowire(
                            now,
                            self.session,
                            self.build_incoming_call(),
                            wire.unwrap_or_default(),
                        )
                    }
                };
            }
            Event::CallAnswered { peer, .. } => {
                self.peer = Some(peer);
                let ids = match self.connection.control().zip(self.connection.pseudowire(self.session)) {
                    Some((control, wire)) => {
                        self.data_ns = wire.send.sequencing.then_some(0);
                        Some((control.peer_id, wire.peer_id))
                    }
                    None => {
                        self.connection.peer().tunnel.map(|tunnel| (tunnel.get().into(), peer.get().into()))
                    }
                };
                let ids = ids.map(|(tunnel, session)| StepOutcome::Session { tunnel, session });
                self.advance(now, TestCallStep::Link, ids);
                let client = Client::dial(now, self.plan.login.clone(), self.random.block());
                self.client.insert(client).accept_mppe();
            }
            Event::CallClosed { reason, .. } => self.handle_session_closed(now, FailureReason::Call(reason)),
            Event::Closed(end) => {
                let has_secret = self.plan.secret.is_some();
                self.handle_session_closed(now, FailureReason::Tunnel { end, has_secret });
            }
            _ => {}
        }
    }

    fn build_ocrq(&self, called_number: Vec<u8>) -> Ocrq {
        Ocrq {
            assigned_session_id: self.session,
            call_serial: 1,
            minimum_bps: 0,
            maximum_bps: CONNECT_SPEED,
            bearer_type: bearer::DIGITAL | bearer::ANALOG,
            framing_type: framing::SYNCHRONOUS | framing::ASYNCHRONOUS,
            called_number,
            sub_address: None,
        }
    }

    fn build_incoming_call(&self) -> Dial {
        let icrq = Icrq {
            assigned_session_id: self.session,
            call_serial: 1,
            bearer_type: None,
            physical_channel: None,
            calling_number: self.plan.calling_number.clone(),
            called_number: None,
            sub_address: None,
            vendor_avps: Vec::new(),
        };
        let iccn = Iccn { tx_speed: CONNECT_SPEED, framing_type: framing::SYNCHRONOUS, ..Iccn::default() };
        Dial { icrq, iccn, random_vector: None }
    }

    /// Handles the end of the session on the LNS. PPP stops without a Terminate-Request, because it has no
    /// peer any more.
    fn handle_session_closed(&mut self, now: Duration, reason: FailureReason) {
        (self.peer, self.client, self.pings) = (None, None, None);
        if self.ending != Some(TeardownPhase::Link) {
            return self.fail(now, reason);
        }
        if let Some(failure) = self.failure.as_mut().filter(|failure| failure.is_unexplained()) {
            failure.reason = reason;
        }
        self.end_tunnel(now);
    }

    fn handle_client_event(&mut self, now: Duration, event: ClientEvent) {
        match event {
            ClientEvent::Frame(frame) => self.send_frame(frame.expose()),
            ClientEvent::LinkUp if self.step == TestCallStep::Link => {
                self.advance(now, TestCallStep::Authentication, None)
            }
            ClientEvent::Authenticated(method) if self.step == TestCallStep::Authentication => {
                self.advance(now, TestCallStep::Address, Some(StepOutcome::Authentication(method)));
            }
            ClientEvent::Ipv4 { own, server } if self.step == TestCallStep::Address => {
                self.encryption =
                    self.client.as_ref().and_then(Client::mppe_keys).map(|keys| MppeCipherState::new(&keys));
                let reached = StepOutcome::Address { own, gateway: server };
                self.advance(now, TestCallStep::Ping, Some(reached));
                self.start_pings(now, own, server);
            }
            ClientEvent::Ipv6(id) if !self.has_ipv6 && self.ending.is_none() => {
                self.has_ipv6 = true;
                let [a, b, c, d, e, f, g, h] = id;
                let own = Ipv6Addr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, a, b, c, d, e, f, g, h]);
                self.report(now, StepOutcome::Ipv6(own));
            }
            // The LNS may renegotiate PPP. These steps have then already been reported.
            ClientEvent::LinkUp
            | ClientEvent::Authenticated(_)
            | ClientEvent::Ipv4 { .. }
            | ClientEvent::Ipv6(_) => {}
            ClientEvent::Failed(failure) => self.fail(now, FailureReason::Link(failure)),
            // Wait for the LNS's CDN, which contains the reason.
            ClientEvent::Closed if self.failure.as_ref().is_some_and(TestCallFailure::is_unexplained) => {
                self.client = None;
            }
            ClientEvent::Closed => self.end_tunnel(now),
        }
    }

    fn send_frame(&mut self, frame: &[u8]) {
        let ids = self.connection.peer().tunnel.zip(self.peer);
        let ns = self.data_ns;
        self.data_ns = ns.map(|ns| ns.wrapping_add(1));
        let datagram = ids.and_then(|(tunnel, session)| match self.connection.pseudowire(self.session) {
            Some(wire) => {
                let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
                wire.is_active().then(|| wire.send.message(self.transport(), wire.peer_id, ns, frame))
            }
            None => {
                DataHeader { ns: ns.map(|ns| ns as u16), ..DataHeader::short(tunnel, session) }.message(frame)
            }
        });
        self.outputs.extend(datagram.map(|datagram| Output::Send(Secret::new(datagram))));
    }

    fn start_pings(&mut self, now: Duration, own: Ipv4Addr, gateway: Option<Ipv4Addr>) {
        let [a, b, ..] = self.random.block();
        let mut targets = self.plan.targets.clone();
        if targets.is_empty() {
            targets.extend(gateway);
        }
        // The LNS is not required to send its address. Without it there is nothing to ping.
        if targets.is_empty() {
            return self.start_teardown(now);
        }
        self.pings = Some(Pinger::new(now, own, u16::from_be_bytes([a, b]), targets));
    }

    fn handle_ping(&mut self, now: Duration, next: PingAction) {
        match next {
            PingAction::Send(packet) => {
                let frame = match &mut self.encryption {
                    Some(encryption) => encryption.encrypt(protocol::IPV4, &packet),
                    None => frame::encode(protocol::IPV4, &packet),
                };
                self.send_frame(&frame);
            }
            PingAction::Done(result) => {
                if let StepOutcome::Ping { target, answered, .. } = result
                    && answered < ECHOES_PER_TARGET
                {
                    // The remaining targets are still pinged, because their results help to locate the fault.
                    self.failure.get_or_insert(TestCallFailure {
                        step: TestCallStep::Ping,
                        reason: FailureReason::Lost { target, answered },
                    });
                }
                self.report(now, result);
                if self.pings.as_ref().is_some_and(Pinger::is_finished) {
                    self.start_teardown(now);
                }
            }
        }
    }

    fn advance(&mut self, now: Duration, next: TestCallStep, reached: Option<StepOutcome>) {
        self.step = next;
        if let Some(what) = reached {
            self.report(now, what);
        }
    }

    fn report(&mut self, now: Duration, what: StepOutcome) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.since, now));
        self.outputs.push_back(Output::Done(CompletedStep { what, took: elapsed }));
    }

    /// Records the first failure and starts the teardown. Later failures, and failures during the teardown,
    /// are ignored.
    fn fail(&mut self, now: Duration, reason: FailureReason) {
        if self.ending.is_none() {
            let step = self.step;
            self.failure.get_or_insert(TestCallFailure { step, reason });
            self.start_teardown(now);
        }
    }

    /// Starts a clean teardown: first PPP, then the session and the tunnel.
    fn start_teardown(&mut self, now: Duration) {
        self.pings = None;
        match &mut self.client {
            Some(client) => {
                self.ending = Some(TeardownPhase::Link);
                self.deadline = now + TEARDOWN_TIMEOUT;
                client.hang_up(now);
            }
            None => self.end_tunnel(now),
        }
    }

    fn end_tunnel(&mut self, now: Duration) {
        if matches!(self.ending, Some(TeardownPhase::Tunnel | TeardownPhase::Over)) {
            return;
        }
        self.ending = Some(TeardownPhase::Tunnel);
        self.deadline = now + TEARDOWN_TIMEOUT;
        self.client = None;
        // The session or the tunnel may already be closed.
        let cdn = Cdn::new(ResultCode::new(call_result::LOSS_OF_CARRIER));
        let _ = self.connection.close_call(now, self.session, cdn);
        self.connection.close(now, ResultCode::new(stop_result::GENERAL_REQUEST));
    }

    fn finish(&mut self) {
        if self.ending != Some(TeardownPhase::Over) {
            self.ending = Some(TeardownPhase::Over);
            self.outputs.push_back(Output::Over(self.failure.take()));
        }
    }
}
