//! State of one simulated subscriber: its call, PPP client and ping statistics.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::SessionId;

use super::json_messages::SessionState;
use super::ppp::{Client, LoginSettings, Phase};
use super::sequence_numbers::SeenSequenceNumbers;
use super::timers::ArmedTimer;

/// Ping sequence numbers from this value up belong to liveness checks. Lower numbers belong to periodic
/// pings.
pub(crate) const CHECK_SEQUENCE: u16 = 0x8000;

/// A call in progress.
#[derive(Debug)]
pub(super) struct Call {
    /// Our session id.
    pub local: SessionId,
    /// The LNS's session ID, once the LNS has accepted the call.
    pub peer: Option<SessionId>,
    /// The Call Serial Number.
    pub serial: u32,
    /// When the ICRQ was first sent.
    pub requested_at: Option<Duration>,
    pub client: Option<Client>,
    /// IPCP has opened at least once, so an unexpected end counts as a lost session.
    pub established: bool,
    pub renegotiated: bool,
    /// The call was already established when the current outage measurement began (`Command::Mark`).
    pub marked: bool,
    /// The subscriber is hanging up, so later errors are not counted.
    pub ending: bool,
    /// Ns of the next data message.
    pub data_ns: u16,
    /// Whether to send sequence numbers, because they are required or because the LNS sends them.
    pub sequenced: bool,
    /// Sequence numbers received from the LNS, if sequencing is required.
    pub seen_ns: Option<SeenSequenceNumbers>,
    pub ping: PingState,
    pub check: PendingLivenessReplies,
}

impl Call {
    /// Creates a call. `sequencing` requires sequence numbers in both directions.
    pub(super) fn new(local: SessionId, serial: u32, sequencing: bool) -> Self {
        Self {
            local,
            peer: None,
            serial,
            requested_at: None,
            client: None,
            established: false,
            renegotiated: false,
            marked: false,
            ending: false,
            data_ns: 0,
            sequenced: sequencing,
            seen_ns: sequencing.then(SeenSequenceNumbers::default),
            ping: PingState::default(),
            check: PendingLivenessReplies::default(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.client.as_ref().is_some_and(|client| client.phase() == Phase::Open)
    }
}

/// The replies that a liveness check is still waiting for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingLivenessReplies {
    pub echo_pending: bool,
    pub ping_pending: bool,
}

/// Ping schedule and statistics of one session.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PingState {
    /// When the next ping is due. `None` while pings are off.
    pub next: Option<Duration>,
    pub sent: u32,
    pub answered: u32,
    pub sequence: u16,
    /// When the last answer came, or pinging began.
    pub last_answer: Option<Duration>,
    pub longest_gap: Duration,
}

impl PingState {
    /// Records a sent ping and returns its sequence number. The first ping starts the gap measurement.
    pub(super) fn note_sent(&mut self, now: Duration, interval: Duration) -> u16 {
        self.sent += 1;
        self.sequence = (self.sequence + 1) % CHECK_SEQUENCE;
        self.last_answer.get_or_insert(now);
        // A late ping does not delay the following ones, unless it is a whole interval late.
        let due = self.next.unwrap_or(now) + interval;
        self.next = Some(if due > now { due } else { now + interval });
        self.sequence
    }

    pub(crate) fn note_answered(&mut self, now: Duration) {
        self.answered += 1;
        self.longest_gap = self.gap(now);
        self.last_answer = Some(now);
    }

    /// Returns the longest time without a reply, including the current gap.
    pub(super) fn gap(&self, now: Duration) -> Duration {
        let silence = self.last_answer.map_or(Duration::ZERO, |last| now.saturating_sub(last));
        self.longest_gap.max(silence)
    }

    /// Resets the gap measurement.
    pub(super) fn restart(&mut self) {
        self.longest_gap = Duration::ZERO;
        self.last_answer = None;
    }

    /// Starts a new measurement. A gap in progress is included in its full length.
    pub(super) fn mark(&mut self) {
        self.longest_gap = Duration::ZERO;
    }

    /// Stops pinging and ends the current gap.
    pub(super) fn stop(&mut self) {
        self.next = None;
        self.last_answer = None;
    }
}

/// One subscriber, whether it has a call or not.
#[derive(Debug)]
pub(super) struct Subscriber {
    /// The tunnel that its calls go through.
    pub tunnel: u32,
    pub login: Arc<LoginSettings>,
    pub state: SessionState,
    pub call: Option<Call>,
    /// Why the last call ended, if we did not end it.
    pub reason: Option<String>,
    pub setup: Option<Duration>,
    /// Whether the server renegotiated the last call.
    pub renegotiated: bool,
    pub address: Option<Ipv4Addr>,
    /// Ping totals of ended calls.
    pub past: PingState,
    pub reminder: ArmedTimer,
    /// When to give up the pending call, or to repeat the failed one.
    pub redial_timer: Option<Duration>,
}

impl Subscriber {
    pub(super) fn new(tunnel: u32, login: Arc<LoginSettings>) -> Self {
        Self {
            tunnel,
            login,
            state: SessionState::Idle,
            call: None,
            reason: None,
            setup: None,
            renegotiated: false,
            address: None,
            past: PingState::default(),
            reminder: ArmedTimer::default(),
            redial_timer: None,
        }
    }

    /// Returns whether the subscriber can place a new call.
    pub(super) fn is_idle(&self) -> bool {
        self.call.is_none() && self.state != SessionState::Pending
    }

    pub(super) fn is_open(&self) -> bool {
        self.call.as_ref().is_some_and(Call::is_open)
    }

    /// Returns whether the server renegotiated the current or the last call.
    pub(crate) fn has_renegotiated(&self) -> bool {
        self.renegotiated || self.call.as_ref().is_some_and(|call| call.renegotiated)
    }

    /// Returns the number of LCP Configure-Requests from the LNS in the current call.
    pub(super) fn lcp_requests(&self) -> u32 {
        let client = self.call.as_ref().and_then(|call| call.client.as_ref());
        client.map_or(0, Client::lcp_requests)
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        let Some(call) = &self.call else { return self.redial_timer };
        let client = call.client.as_ref().and_then(Client::poll_timeout);
        [client, call.ping.next, self.redial_timer].into_iter().flatten().min()
    }

    /// Ends the call and adds its ping statistics to the totals.
    pub(super) fn end_call(&mut self, state: SessionState, reason: Option<String>, now: Duration) {
        self.state = state;
        self.reason = reason;
        self.address = None;
        let Some(call) = self.call.take() else { return };
        self.renegotiated = call.renegotiated;
        self.past.sent += call.ping.sent;
        self.past.answered += call.ping.answered;
        self.past.longest_gap = self.past.longest_gap.max(call.ping.gap(now));
    }

    /// Returns the pings sent, the pings answered and the longest gap, including the current call.
    pub(super) fn pings(&self, now: Duration) -> (u32, u32, Duration) {
        let present = self.call.as_ref().map_or(PingState::default(), |call| call.ping);
        (
            self.past.sent + present.sent,
            self.past.answered + present.answered,
            self.past.longest_gap.max(present.gap(now)),
        )
    }
}
