//! A PPP link, which runs the phases from the first Configure-Request to termination.
//!
//! ```text
//!              start                 resume (row)
//!                |                      |
//!                v      Commit(Open)    v
//!   Establish -> Authenticate -> Network == open ==> (idle: only echoes, no state machine)
//!       ^                          |        |
//!       |       Commit(Leave)      |        | any negotiation rebuilds the state machine from the row
//!       +--------------------------+<-------+
//!                                  |
//!                                  v
//!                              Terminate -> Finished
//! ```
//!
//! An idle open link keeps little more than its row, the [`OpenLink`] that the session table stores. The same
//! code rebuilds the state machine from the row after an idle period, after a process restart and on another
//! node.
//!
//! A packet that opens or closes a network protocol at the peer is held until the application has committed
//! that change to the session table. [`commit_gate`] implements this.

mod client_auth;
mod commit_gate;
mod config;
mod duplicate_requests;
mod echo;
mod mppe_negotiation;
mod ncp_phase;
mod output;
mod phases;
mod reject_rate_limit;
mod server_auth;

use std::sync::Arc;
use std::time::Duration;

use crate::auth::{Authenticator, SentAuthReply, Verdict};
use crate::disconnect_cause::Cause;
use crate::frame::Frame;
use crate::iana::{code, protocol};
use crate::lcp::keepalive::Keepalive;
use crate::lcp::options::DEFAULT_MRU;
use crate::ncp::Ncp;
use crate::negotiator::OptionHandling;
use crate::packet::{Packet, encode_options};
use crate::proxy::Proxy;
use crate::random::{Random, Seed};

use commit_gate::FirstCommitDelay;
pub use config::{Calling, LinkConfig};
use mppe_negotiation::MppeState;
use output::OutputQueue;
use phases::{Phase, PhaseStateMachine};
use reject_rate_limit::RejectRateLimiter;

pub use output::{Counter, OpenLink, OpenNcp, Output, Transition};

/// The negotiated LCP options and the pending authentication identifier, for passing a link to another server
/// as proxy LCP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handed {
    /// The identifier of the peer's PAP request or CHAP response, which has not been answered yet.
    pub id: u8,
    /// The options of our last Configure-Request.
    pub sent: Vec<u8>,
    /// The options of the peer's last Configure-Request.
    pub received: Vec<u8>,
}

/// A PPP link. It does no I/O: the application supplies frames and the time, and polls for [`Output`].
#[derive(Debug)]
pub struct Link {
    shared: BaseLinkState,
    /// The negotiation state machine. `None` on an idle open link and on a finished link.
    machine: Option<Box<PhaseStateMachine>>,
}

/// The link state that is kept even while there is no negotiation state machine.
#[derive(Debug)]
struct BaseLinkState {
    config: Arc<LinkConfig>,
    random: Random,
    /// The link's committed row in the session table. Pending changes are not included.
    row: Option<Box<OpenLink>>,
    keepalive: Keepalive,
    outputs: OutputQueue,
    /// The last serial number given to a commit or an authentication request.
    serial: u32,
    /// Identifier of our next LCP packet other than a Configure- or Terminate-Request.
    next_id: u8,
    /// The authentication reply, kept here while there is no state machine. It is not stored in the row,
    /// because any retransmitted request arrives within seconds.
    answered: Option<Box<SentAuthReply>>,
    encryption: Option<Box<MppeState>>,
    rejections: RejectRateLimiter,
    /// User data has flowed since the link opened.
    data_seen: bool,
    wants_multilink: bool,
    finished: bool,
}

fn has_multilink(options: &[u8]) -> bool {
    crate::packet::parse_options(options)
        .is_ok_and(|all| all.iter().any(|option| option.kind == crate::iana::lcp_option::MRRU))
}

impl Link {
    /// Starts a new link. `proxy` holds the proxy AVPs of the LAC's ICCN. `seed` must come from the system's
    /// random number generator.
    pub fn start(
        now: Duration,
        config: Arc<LinkConfig>,
        proxy: Option<&Proxy>,
        seed: impl Into<Seed>,
    ) -> Self {
        let mut shared = BaseLinkState::new(config, None, seed.into());
        let of_lac = proxy.into_iter().flat_map(|proxy| [&proxy.initial_received, &proxy.last_received]);
        shared.wants_multilink = of_lac.flatten().any(|options| has_multilink(options));
        let machine = Box::new(PhaseStateMachine::start(now, proxy, &mut shared));
        Self { shared, machine: Some(machine) }
    }

    /// Restores an open link from its stored state, for example after a restart or failover. [`Output::Up`]
    /// is not reported again.
    pub fn resume(now: Duration, config: Arc<LinkConfig>, row: &OpenLink, seed: impl Into<Seed>) -> Self {
        let mut shared = BaseLinkState::new(config, Some(Box::new(row.clone())), seed.into());
        shared.keepalive.start(now, &shared.config, &mut shared.random);
        Self { shared, machine: None }
    }

    /// Lets whichever of IPCP and IPV6CP is agreed first wait up to `timeout` for the other, so that one
    /// commit opens both. It waits only if the peer is negotiating the other one too. Call this right after
    /// [`Self::start`].
    pub fn open_together(&mut self, timeout: Duration) {
        if let Some(machine) = self.machine.as_mut().filter(|_| self.shared.row.is_none()) {
            machine.commit_delay = FirstCommitDelay::Within(timeout);
        }
    }

    /// Handles a PPP frame from the peer, as L2TP carries it. User data may be passed too, but only resets
    /// the keepalive.
    pub fn handle_input(&mut self, now: Duration, frame: &[u8]) {
        if self.shared.finished {
            return;
        }
        let Ok(frame) = Frame::parse(frame) else {
            return self.shared.outputs.count(Counter::MalformedFrame);
        };
        if frame.protocol == protocol::LCP
            && let Ok(packet) = Packet::parse(frame.information)
        {
            match packet.code {
                code::ECHO_REQUEST | code::ECHO_REPLY | code::DISCARD_REQUEST => {
                    return self.handle_echo(now, &packet);
                }
                code::CONFIGURE_REQUEST => self.shared.wants_multilink |= has_multilink(packet.data),
                _ => {}
            }
        }
        self.shared.keepalive.note_received(now);
        let is_encrypted = frame.protocol == protocol::MPPE && self.shared.encryption.is_some();
        if is_encrypted || matches!(frame.protocol, protocol::IPV4 | protocol::IPV6) {
            return self.shared.outputs.count(Counter::WrongPhase);
        }
        self.with_machine(now, |machine, shared| machine.handle_frame(now, &frame, shared));
    }

    /// Delivers the result for an [`Output::Authenticate`]. It is ignored if that authentication is no longer
    /// in progress.
    pub fn verdict(&mut self, now: Duration, serial: u32, verdict: Verdict) {
        if self.machine.is_some() {
            self.with_machine(now, |machine, shared| machine.handle_verdict(now, serial, &verdict, shared));
        }
    }

    /// Whether the link still waits for the [`Self::verdict`] with this serial.
    pub fn awaits_verdict(&self, serial: u32) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine.awaits_verdict(serial))
    }

    /// Reports that the session table has committed an [`Output::Commit`].
    pub fn commit_accepted(&mut self, now: Duration, serial: u32) {
        if self.machine.is_some() {
            self.with_machine(now, |machine, shared| machine.handle_accepted(serial, shared));
        }
    }

    /// Closes the link. The link commits the change, sends a Terminate-Request and then reports
    /// [`Output::Finished`].
    pub fn close(&mut self, now: Duration, cause: Cause) {
        if !self.shared.finished {
            self.with_machine(now, |machine, shared| machine.close(now, cause, shared));
        }
    }

    /// Records that user data has flowed since the link opened. From now on, a repeated Configure-Request
    /// starts a renegotiation instead of being treated as a retransmission.
    pub fn set_data_seen(&mut self) {
        self.shared.data_seen = true;
    }

    /// Resets the keepalive for a received frame that was not passed to this link.
    pub fn note_received(&mut self, now: Duration) {
        self.shared.keepalive.note_received(now);
    }

    /// Runs all expired timers.
    pub fn handle_timeout(&mut self, now: Duration) {
        if self.shared.finished {
            return;
        }
        self.handle_echo_timeout(now);
        if self.machine.is_some() {
            self.with_machine(now, |machine, shared| machine.handle_timeout(now, shared));
        }
    }

    /// Returns when [`Self::handle_timeout`] must be called next. An idle open link has only the echo timer.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let machine = self.machine.as_ref().and_then(|machine| machine.deadline());
        machine.into_iter().chain(self.shared.keepalive.deadline()).min()
    }

    /// Returns the next action for the application. Call it until it returns `None`.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.shared.outputs.pop()
    }

    /// Returns the link's last committed row, if the link is open.
    pub fn row(&self) -> Option<&OpenLink> {
        self.shared.row.as_deref()
    }

    /// Returns the peer's MRU, or the default if none has been negotiated yet.
    pub fn peer_mru(&self) -> u16 {
        let open = || self.row().map_or(DEFAULT_MRU, |row| row.peer_mru);
        self.machine.as_ref().map_or_else(open, |machine| machine.options.peer().mru)
    }

    /// Returns the state that another server needs to continue this link. It is available only while the
    /// peer's credentials are being verified.
    pub fn handed(&self) -> Option<Handed> {
        let machine = self.machine.as_ref()?;
        Some(Handed {
            id: machine.auth.as_ref()?.pending_request_id()?,
            sent: encode_options(&machine.options.request()),
            received: encode_options(&machine.options.peer_request()),
        })
    }

    /// Whether the peer has asked for multilink PPP, which is always rejected.
    pub fn wants_multilink(&self) -> bool {
        self.shared.wants_multilink
    }

    /// Returns whether LCP is open. A peer that renegotiates LCP must authenticate again.
    pub fn is_established(&self) -> bool {
        match &self.machine {
            Some(machine) => matches!(machine.phase, Phase::Authenticate | Phase::Network),
            None => self.row().is_some(),
        }
    }

    /// Replaces the settings. The negotiated options stay until the peer renegotiates.
    pub fn reconfigure(&mut self, now: Duration, config: Arc<LinkConfig>) {
        let (is_open, shared) = (self.is_established() && self.row().is_some(), &mut self.shared);
        let before = std::mem::replace(&mut shared.config, config);
        if before.echo_interval != shared.config.echo_interval {
            shared.keepalive.unschedule();
            if is_open {
                shared.keepalive.start(now, &shared.config, &mut shared.random);
            }
        }
    }

    /// The link's settings.
    pub fn config(&self) -> &LinkConfig {
        &self.shared.config
    }

    /// Returns whether the link has ended.
    pub fn is_finished(&self) -> bool {
        self.shared.finished
    }

    /// Runs `act` on the state machine, which is rebuilt from the row if necessary. Drops the state machine
    /// afterwards if the link is idle.
    fn with_machine(&mut self, now: Duration, act: impl FnOnce(&mut PhaseStateMachine, &mut BaseLinkState)) {
        let shared = &mut self.shared;
        let mut machine = match self.machine.take() {
            Some(machine) => machine,
            None => Box::new(PhaseStateMachine::from_row(shared)),
        };
        act(&mut machine, shared);
        machine.reconcile_row(now, shared);
        if shared.finished {
            return;
        }
        if machine.is_idle(shared) {
            let answered = machine.auth.and_then(Authenticator::into_sent_reply);
            shared.answered = answered.map(Box::new);
        } else {
            self.machine = Some(machine);
        }
    }
}

impl BaseLinkState {
    fn new(config: Arc<LinkConfig>, row: Option<Box<OpenLink>>, seed: Seed) -> Self {
        let mut random = Random::new(seed);
        Self {
            config,
            next_id: random.octet(),
            random,
            row,
            keepalive: Keepalive::default(),
            outputs: OutputQueue::default(),
            serial: 0,
            answered: None,
            encryption: None,
            rejections: RejectRateLimiter::default(),
            data_seen: false,
            wants_multilink: false,
            finished: false,
        }
    }

    fn next_serial(&mut self) -> u32 {
        self.serial = self.serial.wrapping_add(1);
        self.serial
    }

    /// Sends an LCP packet that the automaton does not generate, such as an Echo-Request.
    fn send_lcp(&mut self, code: u8, data: &[u8]) {
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        self.outputs.send(protocol::LCP, &Packet { code, id, data }.encode());
    }

    /// Sends a packet from an automaton, unless it is a Code-Reject that exceeds the rate limit.
    fn send_packet(&mut self, now: Duration, protocol: u16, packet: &[u8]) {
        if packet.first() == Some(&code::CODE_REJECT) && !self.rejections.allow(now) {
            return self.outputs.count(Counter::Discarded);
        }
        self.outputs.send(protocol, packet);
    }

    /// The row's entry for a protocol.
    fn open_ncp(&self, ncp: Ncp) -> Option<&OpenNcp> {
        self.row.as_ref()?.ncps.iter().find(|open| open.ncp() == ncp)
    }

    /// Ends the link and reports the cause.
    fn finish(&mut self, cause: Cause) {
        self.finished = true;
        self.keepalive.stop();
        self.outputs.push(Output::Finished(cause));
    }
}
