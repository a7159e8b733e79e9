//! The network phase: runs IPCP and IPV6CP, and opens each only after a commit (RFC 1661 §3.6).
//!
//! An acceptable Configure-Request from the peer is withheld from the automaton. The automaton therefore goes
//! from Req-Sent to Ack-Rcvd first, and sending the Configure-Ack is the last step into Opened.
//! [`gate`](super::commit_gate) releases the request after the commit. Requests that need a Nak or a Reject are
//! answered immediately.
//!
//! In the client role nothing is withheld, because the peer may be waiting in the same manner. The row is
//! then committed after the protocol has opened. If that commit is lost, the link is renegotiated.

use std::time::Duration;

use super::duplicate_requests::Refused;
use super::output::request_hash;
use super::phases::{Machine, Phase};
use super::{Counter, LinkConfig, OpenNcp, Output, Shared};
use crate::automaton::{Event, State};
use crate::disconnect_cause::Cause;
use crate::iana::code;
use crate::ncp::{Ncp, NcpConfig, NcpOptions};
use crate::negotiator::{Answer, Effect, Negotiator, RESTART_CAP, Run, Trouble};
use crate::packet::Packet;
use crate::random::Random;

/// How long a Configure-Request is withheld at most. By then the peer has retransmitted or abandoned it (the
/// restart timer is 3 s, RFC 1661 §4.6), and a reply to an abandoned request would be misleading.
const WITHHOLD: Duration = RESTART_CAP;

/// An event that takes an NCP out of Opened. It is held until the committed row no longer has that protocol.
#[derive(Debug)]
pub(super) enum Held {
    /// The peer's latest packet that takes the protocol out of Opened.
    Packet(Vec<u8>),
    /// The peer sent a Protocol-Reject for the protocol.
    Rejected,
    /// The local side abandons the protocol.
    GivenUp(Cause),
}

/// The peer's latest acceptable Configure-Request, whose Ack waits for a commit.
#[derive(Debug)]
struct Withheld {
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
    withheld: Option<Withheld>,
    /// In the client role, the identifier and hash of the peer's acknowledged request.
    acknowledged: Option<(u8, u64)>,
    /// The peer's requests that this negotiation has refused.
    refused: Refused,
    held: Option<Held>,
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
            refused: Refused::default(),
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
    pub(super) fn is_at_rest(&self) -> bool {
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
    pub(super) fn desired(&self, accepted: Option<&OpenNcp>) -> Option<OpenNcp> {
        if self.held.is_some() || !self.is_active() {
            return None;
        }
        if let (State::Opened, Some((request_id, request_hash))) = (self.state(), self.acknowledged) {
            return Some(OpenNcp {
                config: self.options.agreed(),
                request_id,
                request_hash,
            });
        }
        match &self.withheld {
            Some(withheld) if self.state() == State::AckRcvd => Some(self.opening(withheld)),
            // Keep the committed entry. The protocol is open, or was committed as open but the withheld
            // request has since been dropped.
            Some(_) | None => accepted.copied(),
        }
    }
}

impl NcpLayer {
    /// Returns the row entry that applies once `withheld` is acknowledged. The local options may have changed
    /// since the request arrived.
    fn opening(&self, withheld: &Withheld) -> OpenNcp {
        OpenNcp {
            config: self.options.agreed(),
            ..withheld.open
        }
    }

    /// Removes and returns the withheld request, if it matches the committed entry `accepted` and may be
    /// acknowledged.
    fn take_released(&mut self, accepted: Option<OpenNcp>) -> Option<Withheld> {
        let opening = self.withheld.as_ref().map(|withheld| self.opening(withheld))?;
        if self.state() != State::AckRcvd || Some(opening) != accepted {
            return None;
        }
        self.withheld.take()
    }
}

impl Machine {
    /// Enters the network phase after successful authentication, and negotiates the protocols that the peer
    /// may use.
    pub(super) fn start_network(&mut self, now: Duration, configs: &[NcpConfig], shared: &mut Shared) {
        self.phase = Phase::Network;
        if configs.is_empty() {
            return self.close(now, Cause::NoNcp(None), shared);
        }
        self.start_encryption(now, configs, shared);
        self.answer_unconfirmed = true;
    }

    pub(super) fn start_ncps(&mut self, now: Duration, configs: &[NcpConfig], shared: &mut Shared) {
        for config in configs {
            let negotiator = Negotiator::new(shared.random.octet());
            self.ncps.push(NcpLayer::new(config, negotiator, &shared.config));
        }
        for at in 0..self.ncps.len() {
            self.run_ncp(now, at, shared, |layer, run| {
                layer.negotiator.start(&layer.options, run)
            });
        }
    }

    /// Sends the authentication reply again, before each retransmitted Configure-Request. A peer that missed
    /// the reply drops these requests, and would never recover unless it retransmits its CHAP Response.
    pub(super) fn repeat_answer(&self, shared: &mut Shared) {
        let auth = self.auth.as_ref().filter(|_| self.answer_unconfirmed);
        if let Some((method, answer)) = auth.and_then(|auth| Some((auth.method(), auth.repeat_answer()?))) {
            shared.outputs.send(method.protocol(), &answer);
        }
    }

    pub(super) fn take_ncps_down(&mut self, now: Duration, shared: &mut Shared) {
        for at in 0..self.ncps.len() {
            self.run_ncp(now, at, shared, |layer, run| {
                layer.negotiator.happen(Event::Down, &layer.options, run)
            });
        }
        self.ncps.clear();
    }

    fn position(&self, ncp: Ncp) -> Option<usize> {
        self.ncps.iter().position(|layer| layer.ncp == ncp)
    }

    pub(super) fn handle_ncp(&mut self, now: Duration, ncp: Ncp, octets: &[u8], shared: &mut Shared) {
        let Some(at) = self.position(ncp) else {
            return;
        };
        let Ok(packet) = Packet::parse_control(octets) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        if matches!(self.ncps[at].held, Some(Held::GivenUp(_))) {
            return shared.outputs.count(Counter::WrongPhase);
        }
        if self.ncps[at].negotiator.would_leave(&packet) {
            self.leave_ncp(at, &packet, shared);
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
    fn leave_ncp(&mut self, at: usize, packet: &Packet<'_>, shared: &mut Shared) {
        let layer = &mut self.ncps[at];
        if packet.code == code::CONFIGURE_REQUEST && layer.refused.contains(packet) {
            return shared.outputs.count(Counter::RequestRepeated);
        }
        let repeats = packet.code == code::CONFIGURE_REQUEST
            && !shared.data_seen
            && layer.held.is_none()
            && shared
                .open_ncp(layer.ncp)
                .is_some_and(|open| open.is_request(packet));
        if repeats {
            shared.outputs.count(Counter::RequestRepeated);
            let ack = Packet {
                code: code::CONFIGURE_ACK,
                ..*packet
            };
            shared.outputs.send(layer.ncp.protocol(), &ack.encode());
        } else {
            layer.held = Some(Held::Packet(packet.encode()));
        }
    }

    fn handle_request(&mut self, now: Duration, at: usize, packet: &Packet<'_>, shared: &mut Shared) {
        if self.ncps[at].state() == State::Stopped {
            // In Stopped, the automaton would acknowledge immediately. A restart makes it send its own
            // request first.
            self.restart_ncp(now, at, shared);
        }
        let layer = &mut self.ncps[at];
        if layer.withheld.is_some() && layer.refused.contains(packet) {
            return shared.outputs.count(Counter::RequestRepeated);
        }
        let judged = layer.negotiator.judge(packet, &mut layer.options, &shared.config);
        match judged {
            Ok(answer @ Answer::Ack) if shared.config.calling.is_some() => {
                layer.acknowledged = Some((packet.id, request_hash(packet.data)));
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.answer(packet, &answer, &layer.options, run);
                });
            }
            Ok(Answer::Ack) if layer.is_active() => {
                let request_hash = request_hash(packet.data);
                let open = OpenNcp {
                    config: layer.options.agreed(),
                    request_id: packet.id,
                    request_hash,
                };
                layer.withheld = Some(Withheld {
                    octets: packet.encode(),
                    open,
                    until: now + WITHHOLD,
                });
            }
            Ok(answer) => {
                layer.withheld = None;
                layer.refused.note(packet);
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.answer(packet, &answer, &layer.options, run);
                });
            }
            Err(trouble) => self.ncp_trouble(at, trouble, shared),
        }
    }

    fn feed_ncp(&mut self, now: Duration, at: usize, packet: &Packet<'_>, shared: &mut Shared) {
        let mut fed = Ok(());
        self.run_ncp(now, at, shared, |layer, run| {
            fed = layer.negotiator.handle_packet(packet, &mut layer.options, run);
        });
        if let Err(trouble) = fed {
            self.ncp_trouble(at, trouble, shared);
        }
    }

    fn ncp_trouble(&mut self, at: usize, trouble: Trouble, shared: &mut Shared) {
        match trouble {
            Trouble::Discard => shared.outputs.count(Counter::Discarded),
            Trouble::Fatal(cause) => self.ncps[at].held = Some(Held::GivenUp(cause)),
        }
    }

    /// Handles a Protocol-Reject for one network control protocol. The other protocols are not affected.
    pub(super) fn ncp_rejected(&mut self, now: Duration, ncp: Ncp, shared: &mut Shared) {
        let Some(at) = self.position(ncp) else {
            return;
        };
        if self.ncps[at].state() == State::Opened {
            self.ncps[at].held = Some(Held::Rejected);
            return;
        }
        self.run_ncp(now, at, shared, |layer, run| {
            layer.negotiator.happen(Event::FatalReject, &layer.options, run);
        });
    }

    pub(super) fn ncp_timeouts(&mut self, now: Duration, shared: &mut Shared) {
        for at in 0..self.ncps.len() {
            self.ncps[at].refused.handle_timeout(now);
            if self.ncps[at]
                .withheld
                .as_ref()
                .is_some_and(|withheld| now >= withheld.until)
            {
                self.ncps[at].withheld = None;
                shared.outputs.count(Counter::WithheldDropped);
            }
            self.run_ncp(now, at, shared, |layer, run| {
                layer.negotiator.handle_timeout(&layer.options, run)
            });
        }
    }

    /// Processes one held NCP event or withheld request that the committed row allows. Returns whether there
    /// was one.
    pub(super) fn release_ncp(&mut self, now: Duration, shared: &mut Shared) -> bool {
        for at in 0..self.ncps.len() {
            let accepted = shared.open_ncp(self.ncps[at].ncp).copied();
            let layer = &mut self.ncps[at];
            if accepted.is_none()
                && let Some(held) = layer.held.take()
            {
                self.follow_ncp(now, at, &held, shared);
                return true;
            }
            if let Some(withheld) = layer.take_released(accepted) {
                let packet = Packet::parse(&withheld.octets).expect("it was parsed when it came");
                self.run_ncp(now, at, shared, |layer, run| {
                    layer
                        .negotiator
                        .answer(&packet, &Answer::Ack, &layer.options, run);
                });
                return true;
            }
        }
        false
    }

    /// Processes the held event, now that the row no longer has this protocol and it may leave Opened.
    fn follow_ncp(&mut self, now: Duration, at: usize, held: &Held, shared: &mut Shared) {
        if shared.row.is_none() {
            self.setup_deadline = Some(now + shared.config.setup_timeout);
        }
        match held {
            Held::GivenUp(cause) => {
                self.ncps[at].failure = Some(*cause);
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.happen(Event::Close, &layer.options, run);
                });
                self.close_without_ncps(now, shared);
            }
            Held::Rejected => {
                self.run_ncp(now, at, shared, |layer, run| {
                    layer.negotiator.happen(Event::FatalReject, &layer.options, run);
                });
            }
            Held::Packet(octets) => {
                let packet = Packet::parse(octets).expect("it was parsed when it came");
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
    fn restart_ncp(&mut self, now: Duration, at: usize, shared: &mut Shared) {
        let layer = &mut self.ncps[at];
        layer.options = NcpOptions::new(&layer.options.agreed(), shared.config.calling.as_ref());
        layer.failure = None;
        layer.refused = Refused::default();
        self.run_ncp(now, at, shared, |layer, run| {
            layer.negotiator.restart(&layer.options, run)
        });
    }

    fn run_ncp(
        &mut self,
        now: Duration,
        at: usize,
        shared: &mut Shared,
        act: impl FnOnce(&mut NcpLayer, &mut Run<'_>),
    ) {
        let config = shared.config.clone();
        let mut run = Run {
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
                Effect::Send(packet) => {
                    if packet.first() == Some(&code::CONFIGURE_REQUEST) {
                        self.repeat_answer(shared);
                    }
                    shared.send_packet(now, ncp.protocol(), &packet);
                }
                Effect::Up => {
                    self.ncps[at].refused.note_open(now);
                    shared.outputs.push(Output::Up(ncp));
                    shared.data_seen = false;
                    shared.keepalive.start(now, &config, &mut shared.random);
                    self.setup_deadline = None;
                }
                Effect::Down => shared.outputs.push(Output::Down(ncp)),
                Effect::Finished { timed_out } => {
                    let cause = if timed_out {
                        Cause::NcpTimeout(ncp)
                    } else {
                        Cause::NoNcp(Some(ncp))
                    };
                    self.ncps[at].failure.get_or_insert(cause);
                    self.ncps[at].withheld = None;
                    self.close_without_ncps(now, shared);
                }
            }
        }
    }

    /// Closes the link if no network protocol is open or being negotiated.
    fn close_without_ncps(&mut self, now: Duration, shared: &mut Shared) {
        if self.ncps.iter().any(NcpLayer::is_active) {
            return;
        }
        if let Some(cause) = self.ncps.iter().rev().find_map(|layer| layer.failure) {
            self.close(now, cause, shared);
        }
    }
}
