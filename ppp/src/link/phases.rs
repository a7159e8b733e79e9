//! The state machine that runs LCP and moves a link through its phases (RFC 1661 §3.2). It is boxed, and
//! dropped while an open link is idle.

use std::time::Duration;

use super::commit_gate::{FirstCommitDelay, PendingCommit};
use super::mppe_negotiation::CcpNegotiation;
use super::ncp_phase::NcpLayer;
use super::{BaseLinkState, Counter, Output};
use crate::auth::{Authenticator, Supplicant};
use crate::automaton::{Event, State};
use crate::disconnect_cause::{Cause, Direction};
use crate::frame::Frame;
use crate::iana::{code, protocol};
use crate::lcp::options::{LcpOptions, LcpParams};
use crate::mppe::Status;
use crate::ncp::Ncp;
use crate::negotiator::{NegotiationContext, NegotiationError, Negotiator, NegotiatorOutput};
use crate::packet::{HEADER, Packet};
use crate::proxy::Proxy;

/// The time limit for a graceful close, including the commit. After it, the link ends without notifying the
/// peer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The phases of a link. There is no Dead variant, because a dead link has no state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Establish,
    Authenticate,
    Network,
    Terminate,
}

/// An event that takes LCP out of Opened. It is held until the session table has committed the removal of the
/// link's row (its stored state).
#[derive(Debug)]
pub(super) enum DeferredLcpEvent {
    /// The peer's latest packet that takes LCP out of Opened.
    Packet(Vec<u8>),
    /// The peer sent a Protocol-Reject for LCP.
    Rejected,
    /// The local side closes the link.
    Close,
}

#[derive(Debug)]
pub(super) struct PhaseStateMachine {
    pub(super) phase: Phase,
    pub(super) lcp: Negotiator,
    pub(super) options: LcpOptions,
    pub(super) auth: Option<Authenticator>,
    /// The authentication state in the client role.
    pub(super) supplicant: Option<Supplicant>,
    /// Set until an NCP frame from the peer shows that the authentication reply has arrived.
    pub(super) answer_unconfirmed: bool,
    /// The serial of the authentication request that the application is verifying.
    pub(super) pending_auth: Option<u32>,
    pub(super) user: Vec<u8>,
    /// Present while MPPE is being negotiated. `ncps` stays empty during that time.
    pub(super) ccp: Option<CcpNegotiation>,
    pub(super) ncps: Vec<NcpLayer>,
    pub(super) deferred: Option<DeferredLcpEvent>,
    pub(super) in_flight: Option<PendingCommit>,
    pub(super) commit_delay: FirstCommitDelay,
    pub(super) setup_deadline: Option<Duration>,
    close_deadline: Option<Duration>,
    /// Why the link is ending.
    ending: Option<Cause>,
    /// Whether any LCP packet has been received from the peer.
    lcp_received: bool,
    /// Whether the peer sent a Terminate-Request before LCP was open.
    peer_gave_up: bool,
}

impl PhaseStateMachine {
    fn new(phase: Phase, lcp: Negotiator, options: LcpOptions) -> Self {
        Self {
            phase,
            lcp,
            options,
            auth: None,
            supplicant: None,
            answer_unconfirmed: false,
            pending_auth: None,
            user: Vec::new(),
            ccp: None,
            ncps: Vec::new(),
            deferred: None,
            in_flight: None,
            commit_delay: FirstCommitDelay::No,
            setup_deadline: None,
            close_deadline: None,
            ending: None,
            lcp_received: false,
            peer_gave_up: false,
        }
    }

    /// Starts LCP negotiation, or skips it if the LAC's proxy LCP is acceptable.
    pub(super) fn start(now: Duration, proxy: Option<&Proxy>, shared: &mut BaseLinkState) -> Self {
        let id = shared.random.octet();
        let random = shared.random.fork();
        let config = shared.config.clone();
        let accepted = proxy.filter(|_| config.accept_proxy).and_then(|proxy| {
            let options = proxy.lcp(&config, shared.random.fork())?;
            Some((proxy, options))
        });
        let Some((proxy, options)) = accepted else {
            if proxy.is_some() {
                shared.outputs.count(Counter::ProxyLcpRefused);
            }
            let mut machine =
                Self::new(Phase::Establish, Negotiator::new(id), LcpOptions::new(&config, random));
            machine.setup_deadline = Some(now + config.setup_timeout);
            machine.run_lcp(now, shared, |lcp, options, run| lcp.start(options, run));
            return machine;
        };
        let mut machine = Self::new(Phase::Establish, Negotiator::opened(id, &config), options);
        machine.lcp_received = true;
        machine.setup_deadline = Some(now + config.setup_timeout);
        machine.authenticate_by_proxy(now, proxy, shared);
        machine
    }

    /// Rebuilds the state machine of an open link from its row.
    pub(super) fn from_row(shared: &mut BaseLinkState) -> Self {
        let row = shared.row.as_ref().expect("a link without a state machine is open or dead");
        let (ours, mut peer) = row.lcp_params();
        let config = shared.config.clone();
        let mut auth = row.auth;
        if config.calling.is_some() {
            peer.auth = auth.take();
        }
        let options = LcpOptions::agreed(&config, shared.random.fork(), ours, peer, auth);
        let lcp = Negotiator::opened(shared.random.octet(), &config);
        let mut machine = Self::new(Phase::Network, lcp, options);
        machine.lcp_received = true;
        machine.user.clone_from(&row.user);
        let answered = shared.answered.take().map(|answered| *answered);
        machine.auth = auth.and_then(|method| Authenticator::for_open_link(method, answered));
        let open = row.ncps.iter().map(|open| NcpLayer::opened(open, &mut shared.random, &config));
        machine.ncps = open.collect();
        let waiting =
            row.granted.iter().map(|granted| NcpLayer::waiting(granted, &mut shared.random, &config));
        machine.ncps.extend(waiting);
        machine
    }

    /// Returns whether the link is open, with no negotiation or commit in progress.
    pub(super) fn is_idle(&self, shared: &BaseLinkState) -> bool {
        self.phase == Phase::Network
            && self.lcp.state() == State::Opened
            && self.deferred.is_none()
            && self.in_flight.is_none()
            && shared.row.is_some()
            && self.supplicant.as_ref().and_then(Supplicant::deadline).is_none()
            && self.ncps.iter().all(NcpLayer::is_idle)
    }

    /// Returns the local and the peer's LCP parameters, if LCP is open.
    pub(super) fn lcp_params(&self) -> Option<(LcpParams, LcpParams)> {
        self.lcp.answers_echoes().then(|| (self.options.ours(), self.options.peer()))
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let own =
            [self.lcp.deadline(), self.setup_deadline, self.close_deadline, self.commit_delay.deadline()];
        let auth = self.auth.as_ref().and_then(Authenticator::deadline);
        let proof = self.supplicant.as_ref().and_then(Supplicant::deadline);
        own.into_iter()
            .chain([auth, proof, self.ccp.as_ref().and_then(CcpNegotiation::deadline)])
            .flatten()
            .chain(self.ncps.iter().filter_map(NcpLayer::deadline))
            .min()
    }

    pub(super) fn handle_timeout(&mut self, now: Duration, shared: &mut BaseLinkState) {
        let due = |deadline: Option<Duration>| deadline.is_some_and(|deadline| now >= deadline);
        if due(self.close_deadline) {
            return self.abandon(self.ending.unwrap_or(Cause::Administrative), shared);
        }
        if due(self.setup_deadline) {
            return self.setup_timed_out(now, shared);
        }
        self.run_lcp(now, shared, |lcp, options, run| lcp.handle_timeout(options, run));
        self.auth_timeout(now, shared);
        self.client_auth_timeout(now, shared);
        self.ccp_timeout(now, shared);
        self.ncp_timeouts(now, shared);
    }

    /// Ends a link that did not open in time. If a row exists or a commit is pending, the link ends silently,
    /// because a Terminate-Request would have to wait for the row's removal.
    fn setup_timed_out(&mut self, now: Duration, shared: &mut BaseLinkState) {
        self.setup_deadline = None;
        let cause = match self.phase {
            Phase::Establish | Phase::Terminate => self.lcp_timeout_cause(),
            Phase::Authenticate => Cause::AuthTimeout(self.options.auth()),
            Phase::Network => {
                self.ncps.first().map_or(Cause::NoNcp(None), |layer| Cause::NcpTimeout(layer.ncp()))
            }
        };
        if shared.row.is_some() || self.in_flight.is_some() {
            self.abandon(cause, shared);
        } else {
            self.close(now, cause, shared);
        }
    }

    fn lcp_timeout_cause(&self) -> Cause {
        match (self.peer_gave_up, self.lcp_received) {
            (true, _) => Cause::Terminated(Direction::Peer),
            (false, true) => Cause::LcpTimeout,
            (false, false) => Cause::NoLcp,
        }
    }

    pub(super) fn handle_frame(&mut self, now: Duration, frame: &Frame<'_>, shared: &mut BaseLinkState) {
        if frame.protocol == protocol::LCP {
            return self.handle_lcp(now, frame.information, shared);
        }
        if self.lcp.state() != State::Opened || self.deferred.is_some() {
            return shared.outputs.count(Counter::WrongPhase);
        }
        if protocol::is_network_control(frame.protocol) {
            self.answer_unconfirmed = false;
        }
        match (frame.protocol, Ncp::from_protocol(frame.protocol)) {
            (protocol::PAP | protocol::CHAP, _) if shared.config.calling.is_some() => {
                self.handle_client_auth(now, frame, shared);
            }
            (protocol::PAP | protocol::CHAP, _) => self.handle_auth(frame, shared),
            // Before the network phase, all other protocols are discarded, whether supported or not
            // (RFC 1661 §3.5).
            _ if self.phase != Phase::Network => shared.outputs.count(Counter::WrongPhase),
            (_, Some(ncp)) if self.ncps.iter().any(|layer| layer.ncp() == ncp) => {
                self.handle_ncp(now, ncp, frame.information, shared);
            }
            (_, Some(ncp))
                if self.ccp.as_mut().is_some_and(|ccp| ccp.buffer_ncp_request(ncp, frame.information)) => {}
            (protocol::CCP, _) if shared.mppe_status() != Status::Off => {
                self.handle_ccp(now, frame.information, shared);
            }
            _ => self.reject_protocol(now, frame, shared),
        }
    }

    /// Sends a Protocol-Reject (RFC 1661 §5.7), truncated to the peer's MRU.
    fn reject_protocol(&self, now: Duration, frame: &Frame<'_>, shared: &mut BaseLinkState) {
        shared.outputs.count(Counter::UnknownProtocol);
        if !shared.rejections.allow(now) {
            return shared.outputs.count(Counter::Discarded);
        }
        let mut data = [&frame.protocol.to_be_bytes(), frame.information].concat();
        data.truncate(usize::from(self.options.peer().mru).saturating_sub(HEADER));
        shared.send_lcp(code::PROTOCOL_REJECT, &data);
    }

    fn handle_lcp(&mut self, now: Duration, octets: &[u8], shared: &mut BaseLinkState) {
        let Ok(packet) = Packet::parse_control(octets) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        self.lcp_received = true;
        match packet.code {
            code::PROTOCOL_REJECT => return self.handle_protocol_reject(now, &packet, shared),
            code::IDENTIFICATION | code::TIME_REMAINING => return shared.outputs.count(Counter::Information),
            code::CODE_REJECT if packet.data.first() == Some(&code::ECHO_REQUEST) => {
                shared.keepalive.disable()
            }
            _ => {}
        }
        if self.lcp.would_leave_opened(&packet) {
            return self.hold_lcp_event(DeferredLcpEvent::Packet(packet.encode()));
        }
        self.peer_gave_up = packet.code == code::TERMINATE_REQUEST;
        self.feed_lcp(now, &packet, shared);
    }

    /// Holds an event that takes LCP out of Opened until the row is removed. A held local close is never
    /// replaced. A held termination by the peer is not replaced by a renegotiation (RFC 1661 §4.1, Stopping).
    fn hold_lcp_event(&mut self, reason: DeferredLcpEvent) {
        let keep_held = match &self.deferred {
            None => false,
            Some(DeferredLcpEvent::Close) => true,
            Some(before) => {
                self.termination_cause(before).is_some() && self.termination_cause(&reason).is_none()
            }
        };
        if !keep_held {
            self.deferred = Some(reason);
        }
    }

    /// Returns the cause with which this event ends the link, or `None` if it starts a renegotiation.
    pub(super) fn termination_cause(&self, leaving: &DeferredLcpEvent) -> Option<Cause> {
        match leaving {
            DeferredLcpEvent::Packet(octets) => {
                let terminates = octets.first() == Some(&code::TERMINATE_REQUEST);
                terminates.then_some(Cause::Terminated(Direction::Peer))
            }
            DeferredLcpEvent::Rejected => Some(Cause::NoLcp),
            DeferredLcpEvent::Close => self.ending,
        }
    }

    /// Ends the link from our side.
    pub(super) fn close(&mut self, now: Duration, cause: Cause, shared: &mut BaseLinkState) {
        if self.ending.is_some() || shared.finished {
            return;
        }
        self.ending = Some(cause);
        self.setup_deadline = None;
        self.close_deadline = Some(now + CLOSE_TIMEOUT);
        self.deferred = Some(DeferredLcpEvent::Close);
    }

    /// Ends the link without notifying the peer.
    pub(super) fn abandon(&mut self, cause: Cause, shared: &mut BaseLinkState) {
        for layer in &self.ncps {
            if layer.state() == State::Opened {
                shared.outputs.push(Output::Down(layer.ncp()));
            }
        }
        shared.finish(cause);
    }

    /// Processes the held event, now that the row is removed and LCP may leave Opened.
    pub(super) fn apply_held_lcp_event(
        &mut self,
        now: Duration,
        leaving: &DeferredLcpEvent,
        shared: &mut BaseLinkState,
    ) {
        if self.lcp.state() == State::Opened && !matches!(leaving, DeferredLcpEvent::Close) {
            let config = shared.config.clone();
            self.options.reset(&config);
        }
        self.ending = self.termination_cause(leaving).or(self.ending);
        match leaving {
            DeferredLcpEvent::Packet(octets) => {
                let packet = Packet::parse(octets).expect("it was parsed on receipt");
                self.feed_lcp(now, &packet, shared);
            }
            DeferredLcpEvent::Rejected => {
                self.run_lcp(now, shared, |lcp, options, run| {
                    lcp.handle_event(Event::FatalReject, options, run)
                });
            }
            DeferredLcpEvent::Close => {
                self.phase = Phase::Terminate;
                self.run_lcp(now, shared, |lcp, options, run| lcp.handle_event(Event::Close, options, run));
            }
        }
    }

    fn feed_lcp(&mut self, now: Duration, packet: &Packet<'_>, shared: &mut BaseLinkState) {
        let fed = self.run_lcp(now, shared, |lcp, options, run| lcp.handle_packet(packet, options, run));
        match fed {
            Ok(()) => {}
            Err(NegotiationError::Discard) => shared.outputs.count(Counter::Discarded),
            Err(NegotiationError::Fatal(cause)) => self.close(now, cause, shared),
        }
    }

    fn handle_protocol_reject(&mut self, now: Duration, packet: &Packet<'_>, shared: &mut BaseLinkState) {
        let Some((protocol, _)) = packet.data.split_first_chunk::<2>() else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        if self.lcp.state() != State::Opened {
            return shared.outputs.count(Counter::WrongPhase);
        }
        shared.outputs.count(Counter::ProtocolRejected);
        let protocol = u16::from_be_bytes(*protocol);
        let auth = self.options.auth().filter(|method| method.protocol() == protocol);
        match (protocol, Ncp::from_protocol(protocol), auth) {
            (protocol::LCP, _, _) => self.hold_lcp_event(DeferredLcpEvent::Rejected),
            (protocol::CCP, _, _) => self.ccp_rejected(now, shared),
            (_, Some(ncp), _) => self.ncp_rejected(now, ncp, shared),
            (_, None, Some(method)) if self.phase == Phase::Authenticate => {
                self.close(now, Cause::AuthUnacceptable(method), shared);
            }
            _ => {}
        }
    }

    fn run_lcp<R>(
        &mut self,
        now: Duration,
        shared: &mut BaseLinkState,
        act: impl FnOnce(&mut Negotiator, &mut LcpOptions, &mut NegotiationContext<'_>) -> R,
    ) -> R {
        let config = shared.config.clone();
        let peer_mru = self.options.peer().mru;
        let mut run = NegotiationContext { now, config: &config, peer_mru, effects: Vec::new() };
        let result = act(&mut self.lcp, &mut self.options, &mut run);
        for effect in run.effects {
            match effect {
                NegotiatorOutput::Send(packet) => shared.send_packet(now, protocol::LCP, &packet),
                NegotiatorOutput::Up => self.authenticate(now, shared),
                NegotiatorOutput::Down => self.lcp_down(now, shared),
                NegotiatorOutput::Finished { timed_out } => {
                    let cause = if timed_out { self.lcp_timeout_cause() } else { Cause::NoLcp };
                    shared.finish(self.ending.unwrap_or(cause));
                }
            }
        }
        result
    }

    /// Resets authentication, CCP and the network protocols after LCP has left Opened.
    fn lcp_down(&mut self, now: Duration, shared: &mut BaseLinkState) {
        self.take_ncps_down(now, shared);
        self.ccp = None;
        self.auth = None;
        self.supplicant = None;
        self.answer_unconfirmed = false;
        self.pending_auth = None;
        self.user.clear();
        shared.keepalive.stop();
        shared.data_seen = false;
        if self.ending.is_some() {
            self.phase = Phase::Terminate;
        } else {
            shared.encryption = None;
            self.phase = Phase::Establish;
            self.setup_deadline = Some(now + shared.config.setup_timeout);
        }
    }
}
