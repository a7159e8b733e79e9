//! The network phase: runs IPCP and IPV6CP (RFC 1661 §3.6). Each opens only after the link's row (its stored
//! state) has been committed to the session table.
//!
//! An acceptable Configure-Request from the peer is withheld from the automaton. The automaton therefore goes
//! from Req-Sent to Ack-Rcvd first, and sending the Configure-Ack is the last step into Opened.
//! [`commit_gate`](super::commit_gate) releases the request after the commit. Requests that need a Nak or a
//! Reject are answered immediately.
//!
//! In the client role nothing is withheld: the peer may also be withholding its Ack, and the two would
//! deadlock. The row is then committed after the protocol has opened. If that commit is lost, the link is
//! renegotiated.

use std::time::Duration;

use super::duplicate_requests::RefusedRequests;
use super::output::request_hash;
use super::phases::{Phase, PhaseStateMachine};
use super::{BaseLinkState, Counter, LinkConfig, OpenNcp, Output};
use crate::automaton::{Event, State};
use crate::disconnect_cause::Cause;
use crate::iana::code;
use crate::ncp::{Ncp, NcpConfig, NcpOptions};
use crate::negotiator::{
    ConfigureReply, MAX_RESTART_PERIOD, NegotiationContext, NegotiationError, Negotiator, NegotiatorOutput,
};
use crate::packet::Packet;
use crate::random::Random;

/// How long a Configure-Request is withheld at most. By then the peer has retransmitted or abandoned it (the
/// restart timer is 3 s, RFC 1661 §4.6), and a reply to an abandoned request would be misleading.
const WITHHOLD_TIMEOUT: Duration = MAX_RESTART_PERIOD;

/// An event that takes an NCP out of Opened. It is held until the committed row no longer has that protocol.
#[derive(Debug)]
pub(super) enum DeferredNcpEvent {
    /// The peer's latest packet that takes the protocol out of Opened.
    Packet(Vec<u8>),
    /// The peer sent a Protocol-Reject for the protocol.
    Rejected,
    /// The local side abandons the protocol.
    GivenUp(Cause),
}

/// The peer's latest acceptable Configure-Request, whose Ack waits for a commit.
#[derive(Debug)]
struct RequestAwaitingCommit {
    octets: Vec<u8>,
    open: OpenNcp,
    until: Duration,
}

/// The negotiation state of one network control protocol.
#[derive(Debug)]
pub(super) struct NcpLayer {
    ncp: Ncp,
    /// The initial configuration. Negotiation does not change it, so that the row does not change with each
    /// packet.
    granted: NcpConfig,
    negotiator: Negotiator,
    options: NcpOptions,
    withheld: Option<RequestAwaitingCommit>,
    /// In the client role, the identifier and hash of the peer's acknowledged request.
    acknowledged: Option<(u8, u64)>,
    /// The peer's requests that this negotiation has refused.
    refused: RefusedRequests,
    held: Option<DeferredNcpEvent>,
    /// The reason why the protocol ended.
    failure: Option<Cause>,
}

impl NcpLayer {
    fn new(config: &NcpConfig, negotiator: Negotiator, link: &LinkConfig) -> Self {
        Self {
            ncp: config.ncp(),
            granted: *config,
            negotiator,
            options: NcpOptions::new(config, link.calling.as_ref()),
            withheld: None,
            acknowledged: None,
            refused: RefusedRequests::default(),
            held: None,
            failure: None,
        }
    }

    /// Restores a protocol that is open according to the row.
    pub(super) fn opened(open: &OpenNcp, random: &mut Random, config: &LinkConfig) -> Self {
        let acknowledged = (open.request_id, open.request_hash);
        Self {
            acknowledged: config.calling.as_ref().map(|_| acknowledged),
            ..Self::new(&open.config, Negotiator::opened(random.octet(), config), config)
        }
    }

    /// Restores a protocol that the peer may still open. It waits in Stopped for the peer to begin
    /// (RFC 1661 §4.2), because the row does not record any partial negotiation from before the idle period
    /// or failover.
    pub(super) fn waiting(granted: &NcpConfig, random: &mut Random, config: &LinkConfig) -> Self {
        Self::new(granted, Negotiator::stopped(random.octet()), config)
    }

    pub(super) fn ncp(&self) -> Ncp {
        self.ncp
    }

    pub(super) fn granted(&self) -> NcpConfig {
        self.granted
    }

    pub(super) fn state(&self) -> State {
        self.negotiator.state()
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let withheld = self.withheld.as_ref().map(|withheld| withheld.until);
        let own = [self.negotiator.deadline(), withheld, self.refused.deadline()];
        own.into_iter().flatten().min()
    }

    /// Returns whether the protocol is open or finished, with no held events or timers.
    pub(super) fn is_idle(&self) -> bool {
        (self.state() == State::Opened || !self.is_active())
            && self.withheld.is_none()
            && self.held.is_none()
            && self.refused.deadline().is_none()
    }

    /// Whether one of the two directions is agreed, which shows that the peer runs this protocol.
    pub(super) fn is_half_agreed(&self) -> bool {
        self.is_active() && self.held.is_none() && (self.state() == State::AckRcvd || self.withheld.is_some())
    }

    /// Returns whether the protocol is open or being negotiated.
    fn is_active(&self) -> bool {
        match self.state() {
            State::ReqSent | State::AckRcvd | State::AckSent | State::Opened => true,
            State::Initial
            | State::Starting
            | State::Closed
            | State::Stopped
            | State::Closing
            | State::Stopping => false,
        }
    }

    /// Returns the entry that the row should have for this protocol. `accepted` is the committed entry.
    pub(super) fn desired_entry(&self, accepted: Option<&OpenNcp>) -> Option<OpenNcp> {
        if self.held.is_some() || !self.is_active() {
            return None;
        }
        if let (State::Opened, Some((request_id, request_hash))) = (self.state(), self.acknowledged) {
            return Some(OpenNcp { config: self.options.agreed(), request_id, request_hash });
        }
        match &self.withheld {
            Some(withheld) if self.state() == State::AckRcvd => Some(self.entry_after_ack(withheld)),
            // Keep the committed entry. The protocol is open, or was committed as open but the withheld
            // request has since been dropped.
            Some(_) | None => accepted.copied(),
        }
    }
}

impl NcpLayer {
    /// Returns the row entry that applies once `withheld` is acknowledged. The local options may have changed
    /// since the request arrived.
    fn entry_after_ack(&self, withheld: &RequestAwaitingCommit) -> OpenNcp {
        OpenNcp { config: self.options.agreed(), ..withheld.open }
    }

    /// Removes and returns the withheld request, if it matches the committed entry `accepted` and may be
    /// acknowledged.
    fn take_released(&mut self, accepted: Option<OpenNcp>) -> Option<RequestAwaitingCommit> {
        let opening = self.withheld.as_ref().map(|withheld| self.entry_after_ack(withheld))?;
        if self.state() != State::AckRcvd || Some(opening) != accepted {
            return None;
        }
        self.withheld.take()
    }
}

impl PhaseStateMachine {
    /// Enters the network phase after successful authentication, and negotiates the protocols that the peer
    /// may use.
    pub(super) fn start_network(&mut self, now: Duration, configs: &[NcpConfig], shared: &mut BaseLinkState) {
        self.phase = Phase::Network;
        if configs.is_empty() {
            return self.close(now, Cause::NoNcp(None), shared);
        }
        self.start_encryption(now, configs, shared);
        self.answer_unconfirmed = true;
    }

    pub(super) fn start_ncps(&mut self, now: Duration, configs: &[NcpConfig], shared: &mut BaseLinkState) {
        for config in configs {
            let negotiator = Negotiator::new(shared.random.octet());
            self.ncps.push(NcpLayer::new(config, negotiator, &shared.config));
        }
        for at in 0..self.ncps.len() {
            self.run_ncp(now, at, shared, |layer, run| layer.negotiator.start(&layer.options, run));
        }
    }

    /// Sends the authentication reply again, before each retransmitted Configure-Request. A peer that missed
    /// the reply drops these requests, and would never recover unless it retransmits its CHAP Response.
    pub(super) fn resend_auth_reply(&self, shared: &mut BaseLinkState) {
        let auth = self.auth.as_ref().filter(|_| self.answer_unconfirmed);
        if let Some((method, answer)) = auth.and_then(|auth| Some((auth.method(), auth.repeat_answer()?))) {
            shared.outputs.send(method.protocol(), &answer);
        }
    }

    pub(super) fn take_ncps_down(&mut self, now: Duration, shared: &mut BaseLinkState) {
        for at in 0..self.ncps.len() {
            self.run_ncp(now, at, shared, |layer, run| {
                layer.negotiator.handle_event(Event::Down, &layer.options, run)
            });
        }
        self.ncps.clear();
    }

    fn position(&self, ncp: Ncp) -> Option<usize> {
        self.ncps.iter().position(|layer| layer.ncp == ncp)
    }

    pub(super) fn handle_ncp(&mut self, now: Duration, ncp: Ncp, octets: &[u8], shared: &mut BaseLinkState) {
        let Some(at) = self.position(ncp) else {
            return;
        };
        let Ok(packet) = Packet::parse_control(octets) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        if matches!(self.ncps[at].held, Some(DeferredNcpEvent::GivenUp(_))) {
            return shared.outputs.count(Counter::WrongPhase);
        }
        if self.ncps[at].negotiator.would_leave_opened(&packet) {
            self.handle_packet_leaving_opened(at, &packet, shared);
        } else if packet.code == code::CONFIGURE_REQUEST {
            self.handle_request(now, at, &packet, shared);
        } else {
            self.feed_ncp(now, at, &packet, shared);
        }
    }

    /// Handles a packet that would take an NCP out of Opened.
    ///
    /// A retransmission of the acknowledged request means that the Configure-Ack was lost or crossed it. The
    /// automaton would take the peer's interface down, so the request is only acknowledged again. If user
    /// data has flowed, the peer was already up and is really renegotiating.
    fn handle_packet_leaving_opened(&mut self, at: usize, packet: &Packet<'_>, shared: &mut BaseLinkState) {
        let layer = &mut self.ncps[at];
        if packet.code == code::CONFIGURE_REQUEST && layer.refused.contains(packet) {
            return shared.outputs.count(Counter::RequestRepeated);
        }
        let repeats = packet.code == code::CONFIGURE_REQUEST
            && !shared.data_seen
            && layer.held.is_none()
            && shared.open_ncp(layer.ncp).is_some_and(|open| open.is_request(packet));
        if repeats {
            shared.outputs.count(Counter::RequestRepeated);
            let ack = Packet { code: code::CONFIGURE_ACK, ..*packet };
            shared.outputs.send(layer.ncp.protocol(), &ack.encode());
        } else {
            layer.held = Some(DeferredNcpEvent::Packet(packet.encode()));
        }
    }

    fn handle_request(&mut self, now: Duration, at: usize, packet: &Packet<'_>, shared: &mut BaseLinkState) {
        if self.ncps[at].state() == State::Stopped {
            // In Stopped, the automaton would acknowledge immediately. A restart makes it send its own
            // request first.
            self.restart_ncp(now, at, shared);
        }
        let layer = &mut self.ncps[at];
        if layer.withheld.is_some() && layer.refused.contains(packet) {
            return shared.outputs.count(Counter::RequestRepeated);
        }
        let evaluated = layer.negotiator.evaluate_request(now, packet, &mut layer.options, &shared.config);
        match evaluated {
            Ok(answer @ ConfigureReply::Ack) if shared.config.calling.is_some() => {
                layer.acknowledged = Some((packet.id, request_hash(packet.data)));
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.reply_to_request(packet, &answer, &layer.options, run);
                });
            }
            Ok(ConfigureReply::Ack) if layer.is_active() => {
                let request_hash = request_hash(packet.data);
                let open = OpenNcp { config: layer.options.agreed(), request_id: packet.id, request_hash };
                layer.withheld = Some(RequestAwaitingCommit {
                    octets: packet.encode(),
                    open,
                    until: now + WITHHOLD_TIMEOUT,
                });
            }
            Ok(answer) => {
                layer.withheld = None;
                layer.refused.insert(packet);
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.reply_to_request(packet, &answer, &layer.options, run);
                });
            }
            Err(error) => self.handle_ncp_error(at, error, shared),
        }
    }

    fn feed_ncp(&mut self, now: Duration, at: usize, packet: &Packet<'_>, shared: &mut BaseLinkState) {
        let mut fed = Ok(());
        self.run_ncp(now, at, shared, |layer, run| {
            fed = layer.negotiator.handle_packet(packet, &mut layer.options, run);
        });
        if let Err(error) = fed {
            self.handle_ncp_error(at, error, shared);
        }
    }

    fn handle_ncp_error(&mut self, at: usize, error: NegotiationError, shared: &mut BaseLinkState) {
        match error {
            NegotiationError::Discard => shared.outputs.count(Counter::Discarded),
            NegotiationError::Fatal(cause) => self.ncps[at].held = Some(DeferredNcpEvent::GivenUp(cause)),
        }
    }

    /// Handles a Protocol-Reject for one network control protocol. The other protocols are not affected.
    pub(super) fn ncp_rejected(&mut self, now: Duration, ncp: Ncp, shared: &mut BaseLinkState) {
        let Some(at) = self.position(ncp) else {
            return;
        };
        if self.ncps[at].state() == State::Opened {
            self.ncps[at].held = Some(DeferredNcpEvent::Rejected);
            return;
        }
        self.run_ncp(now, at, shared, |layer, run| {
            layer.negotiator.handle_event(Event::FatalReject, &layer.options, run);
        });
    }

    pub(super) fn ncp_timeouts(&mut self, now: Duration, shared: &mut BaseLinkState) {
        for at in 0..self.ncps.len() {
            self.ncps[at].refused.handle_timeout(now);
            if self.ncps[at].withheld.as_ref().is_some_and(|withheld| now >= withheld.until) {
                self.ncps[at].withheld = None;
                shared.outputs.count(Counter::WithheldDropped);
            }
            self.run_ncp(now, at, shared, |layer, run| layer.negotiator.handle_timeout(&layer.options, run));
        }
    }

    /// Processes one held NCP event or withheld request that the committed row allows. Returns whether there
    /// was one.
    pub(super) fn release_ncp(&mut self, now: Duration, shared: &mut BaseLinkState) -> bool {
        for at in 0..self.ncps.len() {
            let accepted = shared.open_ncp(self.ncps[at].ncp).copied();
            let layer = &mut self.ncps[at];
            if accepted.is_none()
                && let Some(held) = layer.held.take()
            {
                self.apply_held_ncp_event(now, at, &held, shared);
                return true;
            }
            if let Some(withheld) = layer.take_released(accepted) {
                let packet = Packet::parse(&withheld.octets).expect("it was parsed on receipt");
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.reply_to_request(&packet, &ConfigureReply::Ack, &layer.options, run);
                });
                return true;
            }
        }
        false
    }

    /// Processes the held event, now that the row no longer has this protocol and it may leave Opened.
    fn apply_held_ncp_event(
        &mut self,
        now: Duration,
        at: usize,
        held: &DeferredNcpEvent,
        shared: &mut BaseLinkState,
    ) {
        if shared.row.is_none() {
            self.setup_deadline = Some(now + shared.config.setup_timeout);
        }
        match held {
            DeferredNcpEvent::GivenUp(cause) => {
                self.ncps[at].failure = Some(*cause);
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.handle_event(Event::Close, &layer.options, run);
                });
                self.close_if_no_active_ncp(now, shared);
            }
            DeferredNcpEvent::Rejected => {
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.handle_event(Event::FatalReject, &layer.options, run);
                });
            }
            DeferredNcpEvent::Packet(octets) => {
                let packet = Packet::parse(octets).expect("it was parsed on receipt");
                if packet.code == code::CONFIGURE_REQUEST {
                    // Renegotiate as the automaton does in Opened, except that the Configure-Ack waits for a
                    // commit.
                    self.restart_ncp(now, at, shared);
                    self.handle_request(now, at, &packet, shared);
                } else {
                    self.feed_ncp(now, at, &packet, shared);
                }
            }
        }
    }

    /// Resets the option state, and restarts the negotiation with a Down and an Up event.
    fn restart_ncp(&mut self, now: Duration, at: usize, shared: &mut BaseLinkState) {
        let layer = &mut self.ncps[at];
        layer.options = NcpOptions::new(&layer.options.agreed(), shared.config.calling.as_ref());
        layer.failure = None;
        layer.refused = RefusedRequests::default();
        self.run_ncp(now, at, shared, |layer, run| layer.negotiator.restart(&layer.options, run));
    }

    fn run_ncp(
        &mut self,
        now: Duration,
        at: usize,
        shared: &mut BaseLinkState,
        act: impl FnOnce(&mut NcpLayer, &mut NegotiationContext<'_>),
    ) {
        let config = shared.config.clone();
        let mut run = NegotiationContext {
            now,
            config: &config,
            peer_mru: self.options.peer().mru,
            effects: Vec::new(),
        };
        let layer = &mut self.ncps[at];
        act(layer, &mut run);
        let ncp = layer.ncp;
        for effect in run.effects {
            match effect {
                NegotiatorOutput::Send(packet) => {
                    if packet.first() == Some(&code::CONFIGURE_REQUEST) {
                        self.resend_auth_reply(shared);
                    }
                    shared.send_packet(now, ncp.protocol(), &packet);
                }
                NegotiatorOutput::Up => {
                    self.ncps[at].refused.start_expiry(now);
                    shared.outputs.push(Output::Up(ncp));
                    shared.data_seen = false;
                    shared.keepalive.start(now, &config, &mut shared.random);
                    self.setup_deadline = None;
                }
                NegotiatorOutput::Down => shared.outputs.push(Output::Down(ncp)),
                NegotiatorOutput::Finished { timed_out } => {
                    let cause = if timed_out { Cause::NcpTimeout(ncp) } else { Cause::NoNcp(Some(ncp)) };
                    self.ncps[at].failure.get_or_insert(cause);
                    self.ncps[at].withheld = None;
                    self.close_if_no_active_ncp(now, shared);
                }
            }
        }
    }

    /// Closes the link if no network protocol is open or being negotiated.
    fn close_if_no_active_ncp(&mut self, now: Duration, shared: &mut BaseLinkState) {
        if self.ncps.iter().any(NcpLayer::is_active) {
            return;
        }
        if let Some(cause) = self.ncps.iter().rev().find_map(|layer| layer.failure) {
            self.close(now, cause, shared);
        }
    }
}
