//! A minimal PPP client for test calls. Like a subscriber's router, it negotiates LCP, authenticates and
//! accepts the assigned address.
//!
//! The client uses the same automaton as the server, with the client side of PAP and CHAP. Its state is not
//! stored in a session table, so its output never waits for a commit. It requests neither authentication from
//! the server nor DNS servers.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::time::Duration;

use crate::auth::{AuthMethod, Login, Supplicant, SupplicantOutcome};
use crate::automaton::{Event, State};
use crate::ccp::MppeOptions;
use crate::disconnect_cause::{Cause, Direction};
use crate::frame::{self, Frame};
use crate::iana::{code, protocol};
use crate::ipcp::{ClientIpcpOptions, IpcpConfig};
use crate::ipv6cp::{InterfaceId, Ipv6cpConfig, Ipv6cpOptions};
use crate::lcp::options::{DEFAULT_MRU, LcpOptions};
use crate::link::{Calling, LinkConfig};
use crate::mppe::Keys;
use crate::ncp::Ncp;
use crate::negotiator::{NegotiationContext, NegotiationError, Negotiator, NegotiatorOutput, OptionHandling};
use crate::packet::{HEADER, Packet};
use crate::random::{Random, Seed};
use crate::secret::Secret;

/// The initial IPCP configuration, with no addresses.
const NO_ADDRESS: IpcpConfig =
    IpcpConfig { local: Ipv4Addr::UNSPECIFIED, peer: Ipv4Addr::UNSPECIFIED, dns: [None; 2] };

/// An event that a [`Client`] reports to the application. Drain the events after every input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientEvent {
    /// A frame to send to the server. A PAP frame contains the password.
    Frame(Secret),
    /// LCP is open.
    LinkUp,
    /// Authentication succeeded with this method. `None` if the server requested no authentication.
    Authenticated(Option<AuthMethod>),
    /// IPCP is open.
    Ipv4 {
        /// The address that the server assigned to the client.
        own: Ipv4Addr,
        /// The server's address, if the server sent it.
        server: Option<Ipv4Addr>,
    },
    /// IPV6CP is open, with this local interface identifier.
    Ipv6(InterfaceId),
    /// The link has failed, and the application should hang up. Reported only once.
    Failed(ClientFailure),
    /// The link has ended.
    Closed,
}

/// The reason why a client's link failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientFailure {
    /// The server rejected the credentials with this message, which may contain any bytes.
    Refused(Vec<u8>),
    /// With MS-CHAPv2, the server did not prove that it has the password.
    ServerUnproven,
    /// Any other failure of the link.
    Link(Cause),
}

/// The negotiator and options of one control protocol.
#[derive(Debug)]
struct ControlProtocolState<O> {
    negotiator: Negotiator,
    options: O,
}

impl<O: OptionHandling> ControlProtocolState<O> {
    fn run<R>(
        &mut self,
        now: Duration,
        config: &LinkConfig,
        act: impl FnOnce(&mut Negotiator, &mut O, &mut NegotiationContext<'_>) -> R,
    ) -> (R, Vec<NegotiatorOutput>) {
        let mut run = NegotiationContext { now, config, peer_mru: DEFAULT_MRU, effects: Vec::new() };
        let result = act(&mut self.negotiator, &mut self.options, &mut run);
        (result, run.effects)
    }

    /// Creates a layer and starts its negotiation.
    fn start(id: u8, options: O, now: Duration, config: &LinkConfig) -> (Self, Vec<NegotiatorOutput>) {
        let mut layer = Self { negotiator: Negotiator::new(id), options };
        let ((), effects) = layer.run(now, config, |negotiator, options, run| negotiator.start(options, run));
        (layer, effects)
    }

    fn handle_packet(
        &mut self,
        now: Duration,
        config: &LinkConfig,
        packet: &Packet<'_>,
    ) -> (Option<Cause>, Vec<NegotiatorOutput>) {
        let (result, effects) =
            self.run(now, config, |negotiator, options, run| negotiator.handle_packet(packet, options, run));
        let fatal = match result {
            Err(NegotiationError::Fatal(cause)) => Some(cause),
            Err(NegotiationError::Discard) | Ok(()) => None,
        };
        (fatal, effects)
    }

    fn handle_timeout(&mut self, now: Duration, config: &LinkConfig) -> Vec<NegotiatorOutput> {
        let act = |negotiator: &mut Negotiator, options: &mut O, run: &mut NegotiationContext<'_>| {
            negotiator.handle_timeout(options, run)
        };
        self.run(now, config, act).1
    }
}

/// A PPP client that authenticates to a server and negotiates IPv4, IPv6 and optionally MPPE. It does no I/O.
#[derive(Debug)]
pub struct Client {
    config: LinkConfig,
    login: Login,
    random: Random,
    lcp: ControlProtocolState<LcpOptions>,
    supplicant: Option<Supplicant>,
    ipcp: Option<ControlProtocolState<ClientIpcpOptions>>,
    ipv6cp: Option<ControlProtocolState<Ipv6cpOptions>>,
    /// `None` until the server sends its first CCP packet.
    ccp: Option<ControlProtocolState<MppeOptions>>,
    accepts_mppe: bool,
    /// Whether any LCP packet has been received from the server.
    lcp_received: bool,
    failed: bool,
    closed: bool,
    events: VecDeque<ClientEvent>,
}

impl Client {
    /// Creates a client and starts LCP negotiation.
    pub fn dial(now: Duration, login: Login, seed: impl Into<Seed>) -> Self {
        let config = LinkConfig {
            auth: Vec::new(),
            calling: Some(Calling { login: login.clone(), address: None, peer: Vec::new() }),
            ..LinkConfig::default()
        };
        let mut random = Random::new(seed);
        let options = LcpOptions::new(&config, random.fork());
        let (lcp, effects) = ControlProtocolState::start(random.octet(), options, now, &config);
        let mut client = Self {
            config,
            login,
            random,
            lcp,
            supplicant: None,
            ipcp: None,
            ipv6cp: None,
            ccp: None,
            accepts_mppe: false,
            lcp_received: false,
            failed: false,
            closed: false,
            events: VecDeque::new(),
        };
        client.apply_effects(now, protocol::LCP, effects);
        client
    }

    /// Accepts MPPE if the server requests it. The application must then encrypt with [`Self::mppe_keys`].
    pub fn accept_mppe(&mut self) {
        self.accepts_mppe = true;
    }

    /// The keys, once MPPE is negotiated.
    pub fn mppe_keys(&self) -> Option<Keys> {
        self.ccp.as_ref().filter(|layer| layer.negotiator.state() == State::Opened)?;
        self.supplicant.as_ref()?.mppe_keys()
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<ClientEvent> {
        self.events.pop_front()
    }

    /// Returns the time at which [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let deadlines = [
            self.lcp.negotiator.deadline(),
            self.supplicant.as_ref().and_then(Supplicant::deadline),
            self.ccp.as_ref().and_then(|layer| layer.negotiator.deadline()),
            self.ipcp.as_ref().and_then(|layer| layer.negotiator.deadline()),
            self.ipv6cp.as_ref().and_then(|layer| layer.negotiator.deadline()),
        ];
        deadlines.into_iter().flatten().min().filter(|_| !self.closed)
    }

    /// Runs the expired timers, which retransmit unanswered packets.
    pub fn handle_timeout(&mut self, now: Duration) {
        if self.closed {
            return;
        }
        let effects = self.lcp.handle_timeout(now, &self.config);
        self.apply_effects(now, protocol::LCP, effects);
        if let Some(supplicant) = &mut self.supplicant {
            let progress = supplicant.handle_timeout(now);
            self.handle_auth_outcome(now, progress);
        }
        if let Some(layer) = &mut self.ccp {
            let effects = layer.handle_timeout(now, &self.config);
            self.apply_effects(now, protocol::CCP, effects);
        }
        if let Some(layer) = &mut self.ipcp {
            let effects = layer.handle_timeout(now, &self.config);
            self.apply_effects(now, protocol::IPCP, effects);
        }
        if let Some(layer) = &mut self.ipv6cp {
            let effects = layer.handle_timeout(now, &self.config);
            self.apply_effects(now, protocol::IPV6CP, effects);
        }
    }

    /// Sends a Terminate-Request. [`ClientEvent::Closed`] follows when the request is answered or times out.
    pub fn hang_up(&mut self, now: Duration) {
        // Suppress failure events from now on.
        self.failed = true;
        if !self.closed {
            let ((), effects) = self
                .lcp
                .run(now, &self.config, |lcp, options, run| lcp.handle_event(Event::Close, options, run));
            self.apply_effects(now, protocol::LCP, effects);
        }
    }

    /// Handles a control frame from the server. The application handles user data.
    pub fn handle_frame(&mut self, now: Duration, frame: &Frame<'_>) {
        let Ok(packet) = Packet::parse_control(frame.information) else {
            return;
        };
        if self.closed {
            return;
        }
        if frame.protocol == protocol::LCP {
            return self.handle_lcp(now, &packet);
        }
        match (frame.protocol, &mut self.supplicant, &mut self.ipcp, &mut self.ipv6cp) {
            (number, Some(supplicant), ..) if number == supplicant.method().protocol() => {
                let progress = supplicant.handle_packet(&packet, self.random.block());
                self.handle_auth_outcome(now, progress);
            }
            (protocol::IPCP, _, Some(layer), _) => {
                let (fatal, effects) = layer.handle_packet(now, &self.config, &packet);
                self.apply_effects(now, protocol::IPCP, effects);
                if let Some(cause) = fatal {
                    self.fail(ClientFailure::Link(cause));
                }
            }
            (protocol::IPV6CP, _, _, Some(layer)) => {
                let (fatal, effects) = layer.handle_packet(now, &self.config, &packet);
                self.apply_effects(now, protocol::IPV6CP, effects);
                // If IPV6CP fails, continue with IPv4 only.
                self.ipv6cp.take_if(|_| fatal.is_some());
            }
            (protocol::CCP, Some(supplicant), Some(_), _)
                if self.accepts_mppe && supplicant.mppe_keys().is_some() =>
            {
                self.handle_ccp(now, &packet);
            }
            // Other protocols are rejected only in the network phase, and discarded before it
            // (RFC 1661 §3.5).
            (number, _, Some(_), _) if protocol::is_network_control(number) => self.reject(frame),
            _ => {}
        }
    }

    fn handle_ccp(&mut self, now: Duration, packet: &Packet<'_>) {
        let (mut layer, mut effects) = match self.ccp.take() {
            Some(layer) => (layer, Vec::new()),
            None => ControlProtocolState::start(self.random.octet(), MppeOptions, now, &self.config),
        };
        // If CCP fails, the server decides whether the link continues.
        effects.extend(layer.handle_packet(now, &self.config, packet).1);
        self.ccp = Some(layer);
        self.apply_effects(now, protocol::CCP, effects);
    }

    /// Sends a Protocol-Reject (RFC 1661 §5.7).
    fn reject(&mut self, frame: &Frame<'_>) {
        let mut data = [&frame.protocol.to_be_bytes(), frame.information].concat();
        data.truncate(usize::from(DEFAULT_MRU) - HEADER);
        let id = self.lcp.negotiator.take_id();
        self.send(protocol::LCP, &Packet { code: code::PROTOCOL_REJECT, id, data: &data }.encode());
    }

    fn handle_lcp(&mut self, now: Duration, packet: &Packet<'_>) {
        self.lcp_received = true;
        match packet.code {
            code::ECHO_REQUEST => return self.answer_echo(packet),
            code::ECHO_REPLY | code::DISCARD_REQUEST | code::IDENTIFICATION | code::TIME_REMAINING => return,
            code::PROTOCOL_REJECT => return self.handle_protocol_reject(packet),
            _ => {}
        }
        if self.lcp.negotiator.would_leave_opened(packet) {
            self.lcp.options.reset(&self.config);
        }
        let (fatal, effects) = self.lcp.handle_packet(now, &self.config, packet);
        self.apply_effects(now, protocol::LCP, effects);
        if let Some(cause) = fatal {
            self.fail(ClientFailure::Link(cause));
        }
        if packet.code == code::TERMINATE_REQUEST {
            self.fail(ClientFailure::Link(Cause::Terminated(Direction::Peer)));
            self.close();
        }
    }

    fn answer_echo(&mut self, packet: &Packet<'_>) {
        if self.lcp.negotiator.answers_echoes() {
            let magic = self.lcp.options.ours().magic.to_be_bytes();
            let data = [&magic, packet.data.get(4..).unwrap_or_default()].concat();
            let reply = Packet { code: code::ECHO_REPLY, id: packet.id, data: &data };
            self.send(protocol::LCP, &reply.encode());
        }
    }

    fn handle_protocol_reject(&mut self, packet: &Packet<'_>) {
        let rejected = packet.data.first_chunk().map(|number| u16::from_be_bytes(*number));
        match rejected {
            Some(protocol::IPCP) => self.fail(ClientFailure::Link(Cause::NoNcp(Some(Ncp::Ipcp)))),
            Some(protocol::IPV6CP) => self.ipv6cp = None,
            Some(_) | None => {}
        }
    }

    fn apply_effects(&mut self, now: Duration, number: u16, effects: Vec<NegotiatorOutput>) {
        for effect in effects {
            match (number, effect) {
                (_, NegotiatorOutput::Send(packet)) => self.send(number, &packet),
                (protocol::LCP, NegotiatorOutput::Up) => self.authenticate(now),
                (protocol::LCP, NegotiatorOutput::Down) => {
                    (self.supplicant, self.ccp, self.ipcp, self.ipv6cp) = (None, None, None, None);
                }
                (protocol::LCP, NegotiatorOutput::Finished { .. }) => {
                    let cause = if self.lcp_received { Cause::LcpTimeout } else { Cause::NoLcp };
                    self.fail(ClientFailure::Link(cause));
                    self.close();
                }
                (protocol::IPCP, NegotiatorOutput::Up) => self.ipv4_up(),
                (protocol::IPCP, NegotiatorOutput::Finished { .. }) => {
                    self.fail(ClientFailure::Link(Cause::NcpTimeout(Ncp::Ipcp)));
                }
                (protocol::IPV6CP, NegotiatorOutput::Up) => {
                    let id = self.ipv6cp.as_ref().map(|layer| layer.options.config().local);
                    self.events.extend(id.map(ClientEvent::Ipv6));
                }
                // Nothing to report: the protocol is renegotiated, or the link continues without it.
                (_, NegotiatorOutput::Up | NegotiatorOutput::Down | NegotiatorOutput::Finished { .. }) => {}
            }
        }
    }

    fn authenticate(&mut self, now: Duration) {
        self.events.push_back(ClientEvent::LinkUp);
        let Some(method) = self.lcp.options.peer().auth else {
            return self.enter_network(now);
        };
        let (id, periods) = (self.random.octet(), self.config.max_configure);
        self.supplicant = Some(Supplicant::start(method, self.login.clone(), now, id, periods));
        self.send_credentials();
    }

    fn handle_auth_outcome(&mut self, now: Duration, progress: SupplicantOutcome) {
        match progress {
            SupplicantOutcome::Nothing => {}
            SupplicantOutcome::Send => self.send_credentials(),
            // Some servers send the success reply twice.
            SupplicantOutcome::Accepted if self.ipcp.is_some() => {}
            SupplicantOutcome::Accepted => self.enter_network(now),
            SupplicantOutcome::Refused(text) => self.fail(ClientFailure::Refused(text)),
            SupplicantOutcome::Unproven => self.fail(ClientFailure::ServerUnproven),
            SupplicantOutcome::GiveUp => {
                let method = self.supplicant.as_ref().map(Supplicant::method);
                self.fail(ClientFailure::Link(Cause::AuthTimeout(method)));
            }
        }
    }

    /// Sends or retransmits the PAP request or CHAP response.
    fn send_credentials(&mut self) {
        let Some(supplicant) = &self.supplicant else {
            return;
        };
        if let Some(packet) = supplicant.packet_to_send() {
            let frame = frame::encode(supplicant.method().protocol(), packet);
            self.events.push_back(ClientEvent::Frame(Secret::new(frame)));
        }
    }

    fn enter_network(&mut self, now: Duration) {
        let method = self.lcp.options.peer().auth;
        self.events.push_back(ClientEvent::Authenticated(method));
        let id = self.random.octet();
        let (ipcp, effects) =
            ControlProtocolState::start(id, ClientIpcpOptions::new(&NO_ADDRESS, None), now, &self.config);
        self.ipcp = Some(ipcp);
        self.apply_effects(now, protocol::IPCP, effects);
        // A random identifier must have the universal bit clear (RFC 5072 §4.1).
        let [first, rest @ ..] = self.random.word().to_be_bytes();
        let [a, b, c] = rest;
        let options = Ipv6cpOptions::new(Ipv6cpConfig {
            local: [first & !2, a, b, c, 0, 0, 0, 1],
            peer: [0; 8],
            fixed: false,
        });
        let (ipv6cp, effects) = ControlProtocolState::start(id, options, now, &self.config);
        self.ipv6cp = Some(ipv6cp);
        self.apply_effects(now, protocol::IPV6CP, effects);
    }

    fn ipv4_up(&mut self) {
        let Some(&ClientIpcpOptions { own, server, .. }) = self.ipcp.as_ref().map(|layer| &layer.options)
        else {
            return;
        };
        if own.is_unspecified() {
            return self.fail(ClientFailure::Link(Cause::AddressRefused(Ncp::Ipcp)));
        }
        self.events.push_back(ClientEvent::Ipv4 { own, server });
    }

    fn send(&mut self, protocol: u16, packet: &[u8]) {
        let frame = Secret::new(frame::encode(protocol, packet));
        self.events.push_back(ClientEvent::Frame(frame));
    }

    fn fail(&mut self, failure: ClientFailure) {
        if !std::mem::replace(&mut self.failed, true) {
            self.events.push_back(ClientEvent::Failed(failure));
        }
    }

    fn close(&mut self) {
        if !std::mem::replace(&mut self.closed, true) {
            self.events.push_back(ClientEvent::Closed);
        }
    }
}
