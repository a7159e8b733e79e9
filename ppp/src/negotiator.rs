//! Runs the automaton for one protocol: turns packets and timeouts into events, and actions into packets
//! (RFC 1661 §4, §5).
//!
//! An [`OptionHandling`] interprets the options, and the link decides when an NCP may open. The link also
//! handles Echo, Discard and similar packets, because it must do so even when no negotiator exists.

use std::time::Duration;

use crate::automaton::{Action, Event, State, transition};
use crate::disconnect_cause::Cause;
use crate::iana::code;
use crate::link::LinkConfig;
use crate::packet::{ConfigOption, HEADER, Packet, encode_options, parse_options};

/// The longest restart period: doubling stops at RFC 1661's default for the restart timer (§4.6).
pub(crate) const MAX_RESTART_PERIOD: Duration = Duration::from_secs(3);

/// A peer reacts to a Nak at once. The same options after this long come from its restart timer, even if they have a
/// new identifier.
const RETRANSMISSION_DELAY_MIN: Duration = Duration::from_millis(500);

/// The answer to a Configure-Request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ConfigureReply {
    Ack,
    /// The options with acceptable values, in the order of the request. Required options that were missing
    /// come last.
    Nak(Vec<ConfigOption>),
    /// The rejected options, unchanged from the request.
    Reject(Vec<ConfigOption>),
}

/// The protocol-specific part of option negotiation.
pub(crate) trait OptionHandling {
    /// The options of our next Configure-Request.
    fn request(&self) -> Vec<ConfigOption>;
    /// Returns the reply to the peer's options. An error aborts the protocol.
    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause>;
    /// Handles a Configure-Nak. `exhausted` is set once the peer has sent more than Max-Failure Naks.
    fn apply_nak(&mut self, options: &[ConfigOption], exhausted: bool) -> Result<(), Cause>;
    /// Handles a Configure-Reject of these local options.
    fn apply_reject(&mut self, options: &[ConfigOption]) -> Result<(), Cause>;
    /// Whether the peer asks to be assigned an address. A Reject would leave it without one.
    fn asks_for_address(&mut self, _requested: &[ConfigOption]) -> bool {
        false
    }
    /// Called when these options get a Reject instead of a Nak, because Max-Failure is reached. An error
    /// aborts the protocol.
    fn nak_becomes_reject(&mut self, _refused: &[ConfigOption]) -> Result<(), Cause> {
        Ok(())
    }
    /// Returns the failure cause for when Max-Failure is reached and the request has no option to reject.
    fn disagreement(&self) -> Cause;
}

/// An output of the automaton, which the link must handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NegotiatorOutput {
    /// A packet of this protocol for the peer.
    Send(Vec<u8>),
    Up,
    Down,
    /// The protocol has finished. `timed_out` is set if the local Configure-Requests went unanswered.
    Finished {
        timed_out: bool,
    },
}

/// The reason why a packet was not passed to the automaton.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NegotiationError {
    /// The packet is malformed or matches no request, and is silently dropped (RFC 1661 §5).
    Discard,
    /// The protocol cannot reach agreement.
    Fatal(Cause),
}

/// The inputs and collected effects of one call into a negotiator.
pub(crate) struct NegotiationContext<'a> {
    pub(crate) now: Duration,
    pub(crate) config: &'a LinkConfig,
    /// The peer's MRU in octets, which limits the size of a Code-Reject.
    pub(crate) peer_mru: u16,
    pub(crate) effects: Vec<NegotiatorOutput>,
}

/// Our last Configure-Request.
#[derive(Debug)]
struct SentRequest {
    id: u8,
    options: Vec<u8>,
    /// Whether a valid reply has arrived. Any further reply is a duplicate.
    answered: bool,
}

/// Our last reply to a Configure-Request, if it was a Nak.
#[derive(Debug)]
struct SentNak {
    id: u8,
    request: Vec<u8>,
    wanted: Vec<ConfigOption>,
    at: Duration,
}

/// The automaton of one protocol with its counters and its timer.
#[derive(Debug)]
pub(crate) struct Negotiator {
    state: State,
    restarts_left: u32,
    naks_sent: u32,
    /// Naks that answered a retransmission. They do not count towards Max-Failure, which is meant for a negotiation
    /// that does not converge, and not for packet loss.
    naks_repeated: u32,
    last_nak: Option<Box<SentNak>>,
    naks_received: u32,
    period: Duration,
    deadline: Option<Duration>,
    next_id: u8,
    request: Option<SentRequest>,
}

impl Negotiator {
    /// Creates a negotiator in the Initial state.
    pub(crate) fn new(first_id: u8) -> Self {
        Self {
            state: State::Initial,
            restarts_left: 0,
            naks_sent: 0,
            naks_repeated: 0,
            last_nak: None,
            naks_received: 0,
            period: Duration::ZERO,
            deadline: None,
            next_id: first_id,
            request: None,
        }
    }

    /// Creates a negotiator in the Opened state, for a protocol that is already negotiated.
    pub(crate) fn opened(first_id: u8, config: &LinkConfig) -> Self {
        Self {
            state: State::Opened,
            restarts_left: config.max_configure,
            period: config.restart,
            ..Self::new(first_id)
        }
    }

    /// Creates a negotiator in the Stopped state, which waits for the peer to begin.
    pub(crate) fn stopped(first_id: u8) -> Self {
        Self { state: State::Stopped, ..Self::new(first_id) }
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Whether an Echo-Request is to be answered in this state (event RXR).
    pub(crate) fn answers_echoes(&self) -> bool {
        transition(self.state, Event::Echo)
            .is_some_and(|(actions, _)| actions.contains(&Action::SendEchoReply))
    }

    /// Whether this packet would take the layer out of Opened.
    pub(crate) fn would_leave_opened(&self, packet: &Packet<'_>) -> bool {
        self.state == State::Opened
            && match packet.code {
                code::CONFIGURE_REQUEST => parse_options(packet.data).is_ok(),
                code::TERMINATE_REQUEST | code::TERMINATE_ACK => true,
                code::CODE_REJECT => rejects_basic_code(packet),
                _ => false,
            }
    }

    /// Allocates the next packet identifier.
    pub(crate) fn take_id(&mut self) -> u8 {
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        id
    }

    /// Starts negotiation with the Open and Up events, because the lower layer is already up.
    pub(crate) fn start(&mut self, options: &dyn OptionHandling, run: &mut NegotiationContext<'_>) {
        self.handle_event(Event::Open, options, run);
        self.handle_event(Event::Up, options, run);
    }

    /// Restarts negotiation with the Down and Up events. This leaves Opened without replying to any packet
    /// (RFC 1661 §4.4, restart option).
    pub(crate) fn restart(&mut self, options: &dyn OptionHandling, run: &mut NegotiationContext<'_>) {
        self.handle_event(Event::Down, options, run);
        self.handle_event(Event::Up, options, run);
    }

    /// Handles an event that was not triggered by a packet.
    pub(crate) fn handle_event(
        &mut self,
        event: Event,
        options: &dyn OptionHandling,
        run: &mut NegotiationContext<'_>,
    ) {
        self.step(event, None, options, run);
    }

    pub(crate) fn handle_timeout(&mut self, options: &dyn OptionHandling, run: &mut NegotiationContext<'_>) {
        if self.deadline.is_none_or(|deadline| run.now < deadline) {
            return;
        }
        let event = if self.restarts_left > 0 { Event::Timeout } else { Event::Expired };
        self.handle_event(event, options, run);
    }

    /// Handles a packet from the peer.
    pub(crate) fn handle_packet(
        &mut self,
        packet: &Packet<'_>,
        options: &mut dyn OptionHandling,
        run: &mut NegotiationContext<'_>,
    ) -> Result<(), NegotiationError> {
        let event = match packet.code {
            code::CONFIGURE_REQUEST => {
                let answer = self.evaluate_request(run.now, packet, options, run.config)?;
                self.reply_to_request(packet, &answer, options, run);
                return Ok(());
            }
            code::CONFIGURE_ACK => self.check_ack(packet)?,
            code::CONFIGURE_NAK => self.check_nak(packet, options, run.config)?,
            code::CONFIGURE_REJECT => self.check_reject(packet, options)?,
            code::TERMINATE_REQUEST => Event::TerminateRequest,
            code::TERMINATE_ACK => Event::TerminateAck,
            code::CODE_REJECT if packet.data.is_empty() => return Err(NegotiationError::Discard),
            code::CODE_REJECT if rejects_basic_code(packet) => Event::FatalReject,
            code::CODE_REJECT => Event::TolerableReject,
            _ => Event::UnknownCode,
        };
        self.step(event, Some((packet, &ConfigureReply::Ack)), options, run);
        Ok(())
    }

    /// Determines the reply to a Configure-Request. After Max-Failure Naks, a Nak becomes a Reject
    /// (RFC 1661 §4.6).
    pub(crate) fn evaluate_request(
        &mut self,
        now: Duration,
        packet: &Packet<'_>,
        options: &mut dyn OptionHandling,
        config: &LinkConfig,
    ) -> Result<ConfigureReply, NegotiationError> {
        let requested = parse_options(packet.data).map_err(|_| NegotiationError::Discard)?;
        if !self.is_negotiating() {
            return Ok(ConfigureReply::Ack);
        }
        if let Some(nak) = self.lost_nak(now, packet, config) {
            return Ok(ConfigureReply::Nak(nak.wanted.clone()));
        }
        let answer = options.evaluate_request(&requested).map_err(NegotiationError::Fatal)?;
        let ConfigureReply::Nak(wanted) = &answer else {
            return Ok(answer);
        };
        if self.naks_sent < config.max_failure {
            return Ok(answer);
        }
        if options.asks_for_address(&requested) {
            let may_repeat = self.naks_sent - config.max_failure < config.max_configure;
            return may_repeat.then_some(answer).ok_or(NegotiationError::Fatal(options.disagreement()));
        }
        let refused: Vec<_> = requested
            .into_iter()
            .filter(|option| wanted.iter().any(|other| other.kind == option.kind))
            .collect();
        if refused.is_empty() {
            return Err(NegotiationError::Fatal(options.disagreement()));
        }
        options.nak_becomes_reject(&refused).map_err(NegotiationError::Fatal)?;
        Ok(ConfigureReply::Reject(refused))
    }

    /// Returns the Nak that the peer has missed, if this request is a retransmission. Max-Configure bounds these,
    /// so that a peer that ignores Naks still reaches Max-Failure.
    fn lost_nak(&self, now: Duration, request: &Packet<'_>, config: &LinkConfig) -> Option<&SentNak> {
        self.last_nak.as_deref().filter(|nak| {
            nak.request == request.data
                && (nak.id == request.id || now >= nak.at + RETRANSMISSION_DELAY_MIN)
                && self.naks_repeated < config.max_configure
        })
    }

    /// Passes an evaluated Configure-Request to the automaton, which sends the reply.
    pub(crate) fn reply_to_request(
        &mut self,
        packet: &Packet<'_>,
        answer: &ConfigureReply,
        options: &dyn OptionHandling,
        run: &mut NegotiationContext<'_>,
    ) {
        let event = match answer {
            ConfigureReply::Ack => Event::GoodRequest,
            ConfigureReply::Nak(_) | ConfigureReply::Reject(_) => Event::BadRequest,
        };
        self.step(event, Some((packet, answer)), options, run);
    }

    /// Returns whether the options of a Configure-Request are evaluated in this state.
    fn is_negotiating(&self) -> bool {
        match self.state {
            State::Initial | State::Starting | State::Closed | State::Closing | State::Stopping => false,
            State::Stopped | State::ReqSent | State::AckRcvd | State::AckSent | State::Opened => true,
        }
    }

    /// Returns the last sent Configure-Request, if `packet` is the first reply to it. Later replies are
    /// discarded. Otherwise a peer that acknowledges both copies of a retransmitted request would take an
    /// open layer down.
    fn outstanding_request(&mut self, packet: &Packet<'_>) -> Result<&mut SentRequest, NegotiationError> {
        match &mut self.request {
            Some(request) if request.id == packet.id && !request.answered => Ok(request),
            Some(_) | None => Err(NegotiationError::Discard),
        }
    }

    fn check_ack(&mut self, packet: &Packet<'_>) -> Result<Event, NegotiationError> {
        let request = self.outstanding_request(packet)?;
        if request.options != packet.data {
            return Err(NegotiationError::Discard);
        }
        request.answered = true;
        Ok(Event::Ack)
    }

    fn check_nak(
        &mut self,
        packet: &Packet<'_>,
        options: &mut dyn OptionHandling,
        config: &LinkConfig,
    ) -> Result<Event, NegotiationError> {
        let wanted = parse_options(packet.data).map_err(|_| NegotiationError::Discard)?;
        self.outstanding_request(packet)?.answered = true;
        self.naks_received = self.naks_received.saturating_add(1);
        let exhausted = self.naks_received > config.max_failure;
        options.apply_nak(&wanted, exhausted).map_err(NegotiationError::Fatal)?;
        Ok(Event::NakOrReject)
    }

    /// Validates a Configure-Reject, which must list requested options, unchanged and in order. RFC 1661 §5.4
    /// requires a "proper subset", but the full set is accepted too: IPCP requests only one option, which the
    /// peer could not reject otherwise.
    fn check_reject(
        &mut self,
        packet: &Packet<'_>,
        options: &mut dyn OptionHandling,
    ) -> Result<Event, NegotiationError> {
        let refused = parse_options(packet.data).map_err(|_| NegotiationError::Discard)?;
        let request = self.outstanding_request(packet)?;
        let requested = parse_options(&request.options).expect("our own request is well formed");
        let mut rest = requested.iter();
        if refused.is_empty() || !refused.iter().all(|option| rest.any(|own| own == option)) {
            return Err(NegotiationError::Discard);
        }
        request.answered = true;
        options.apply_reject(&refused).map_err(NegotiationError::Fatal)?;
        Ok(Event::NakOrReject)
    }

    fn step(
        &mut self,
        event: Event,
        trigger: Option<(&Packet<'_>, &ConfigureReply)>,
        options: &dyn OptionHandling,
        run: &mut NegotiationContext<'_>,
    ) {
        // Ignore an illegal transition. At worst, the peer's timing caused it.
        let Some((actions, next)) = transition(self.state, event) else {
            return;
        };
        let configuring = matches!(self.state, State::ReqSent | State::AckRcvd | State::AckSent);
        self.state = next;
        for action in actions {
            match action {
                Action::InitRestartCount => {
                    let closing = actions.contains(&Action::SendTerminateRequest);
                    self.restarts_left =
                        if closing { run.config.max_terminate } else { run.config.max_configure };
                    self.period = run.config.restart;
                }
                Action::ZeroRestartCount => {
                    self.restarts_left = 0;
                    self.deadline = Some(run.now + self.period);
                }
                Action::SendRequest => self.send_request(options, run),
                Action::SendTerminateRequest => {
                    let id = self.take_id();
                    run.send(Packet { code: code::TERMINATE_REQUEST, id, data: &[] });
                    self.start_timer(run.now);
                }
                Action::SendCodeReject => self.send_code_reject(trigger, run),
                Action::SendAck | Action::SendNakOrReject => self.send_answer(trigger, run),
                Action::SendTerminateAck => {
                    let (packet, _) = trigger.expect("only a packet triggers a Terminate-Ack");
                    run.send(Packet { code: code::TERMINATE_ACK, id: packet.id, data: &[] });
                }
                Action::ThisLayerUp => {
                    (self.naks_sent, self.naks_received) = (0, 0);
                    run.effects.push(NegotiatorOutput::Up);
                }
                Action::ThisLayerDown => run.effects.push(NegotiatorOutput::Down),
                Action::ThisLayerFinished => {
                    let timed_out = event == Event::Expired && configuring;
                    run.effects.push(NegotiatorOutput::Finished { timed_out });
                }
                // Nothing to do: the lower layer is always up, and `Link` answers echoes itself.
                Action::ThisLayerStarted | Action::SendEchoReply => {}
            }
        }
        if !self.timer_runs() {
            self.deadline = None;
            self.last_nak = None;
        }
    }

    fn timer_runs(&self) -> bool {
        match self.state {
            State::Initial | State::Starting | State::Closed | State::Stopped | State::Opened => false,
            State::Closing | State::Stopping | State::ReqSent | State::AckRcvd | State::AckSent => true,
        }
    }

    /// Starts the restart timer and decrements the restart counter. The period doubles up to [`MAX_RESTART_PERIOD`].
    fn start_timer(&mut self, now: Duration) {
        self.restarts_left = self.restarts_left.saturating_sub(1);
        self.deadline = Some(now + self.period);
        self.period = (self.period * 2).min(MAX_RESTART_PERIOD.max(self.period));
    }

    /// Sends a Configure-Request. A retransmission keeps its identifier, so that a late reply to the first
    /// copy is still valid.
    fn send_request(&mut self, options: &dyn OptionHandling, run: &mut NegotiationContext<'_>) {
        let octets = encode_options(&options.request());
        let id = match &self.request {
            Some(request) if !request.answered && request.options == octets => request.id,
            Some(_) | None => self.take_id(),
        };
        run.send(Packet { code: code::CONFIGURE_REQUEST, id, data: &octets });
        self.request = Some(SentRequest { id, options: octets, answered: false });
        self.start_timer(run.now);
    }

    fn send_answer(
        &mut self,
        trigger: Option<(&Packet<'_>, &ConfigureReply)>,
        run: &mut NegotiationContext<'_>,
    ) {
        let (packet, answer) = trigger.expect("only a Configure-Request triggers a reply");
        let id = packet.id;
        match answer {
            ConfigureReply::Ack => {
                (self.naks_sent, self.naks_repeated, self.last_nak) = (0, 0, None);
                run.send(Packet { code: code::CONFIGURE_ACK, id, data: packet.data });
            }
            ConfigureReply::Nak(options) => {
                match self.lost_nak(run.now, packet, run.config) {
                    Some(_) => self.naks_repeated += 1,
                    None => self.naks_sent += 1,
                }
                let (request, wanted) = (packet.data.to_vec(), options.clone());
                self.last_nak = Some(Box::new(SentNak { id, request, wanted, at: run.now }));
                run.send(Packet { code: code::CONFIGURE_NAK, id, data: &encode_options(options) });
            }
            ConfigureReply::Reject(options) => {
                self.last_nak = None;
                run.send(Packet { code: code::CONFIGURE_REJECT, id, data: &encode_options(options) });
            }
        }
    }

    fn send_code_reject(
        &mut self,
        trigger: Option<(&Packet<'_>, &ConfigureReply)>,
        run: &mut NegotiationContext<'_>,
    ) {
        let (packet, _) = trigger.expect("only a packet triggers a Code-Reject");
        let mut rejected = packet.encode();
        rejected.truncate(usize::from(run.peer_mru).saturating_sub(HEADER));
        let id = self.take_id();
        run.send(Packet { code: code::CODE_REJECT, id, data: &rejected });
    }
}

impl NegotiationContext<'_> {
    fn send(&mut self, packet: Packet<'_>) {
        self.effects.push(NegotiatorOutput::Send(packet.encode()));
    }
}

/// Returns whether a Code-Reject refers to a code that every implementation must support (RFC 1661 §5.6).
fn rejects_basic_code(packet: &Packet<'_>) -> bool {
    packet.data.first().is_some_and(|code| (code::CONFIGURE_REQUEST..=code::CODE_REJECT).contains(code))
}
