//! The state of one RADIUS server for one purpose (authentication or accounting): its health, its packet identifiers
//! and its counters.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::congestion_window::{CongestionWindow, Departure};
use super::dead_server_detection::{Event, Health};
use super::fair_queue::FairQueue;
use super::identifiers::{IdentifierPool, SocketAndIdentifier};
use super::settings::EndpointSettings;

/// How many ended packets are remembered per server, to recognize their late replies.
const ENDED_PACKETS_MAX: usize = 4_096;
/// Twice the latency that the window tolerates. With a shorter timeout, the copies alone could overload the server.
const BUSY_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Identifies an endpoint to the socket layer. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EndpointId(pub u32);

/// The kind of packet that a RADIUS identifier is allocated to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutstandingPacketKind {
    /// A request, identified by its token.
    Exchange(u64),
    Probe,
    /// A Status-Server that tests whether this node reaches the server at all ([`super::reachability_checks`]).
    /// `LoginCheck` is an Access-Request with the same purpose.
    StatusCheck,
    LoginCheck,
    /// A login of the [test account](super::test_logins).
    TestLogin,
}

/// A sent packet that awaits its reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutstandingPacket {
    pub(super) by: OutstandingPacketKind,
    /// The Request Authenticator, which is needed to verify the reply.
    pub(super) authenticator: [u8; 16],
    pub(super) sent_at: Duration,
}

/// Packet counters of one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerCounters {
    /// First transmissions.
    pub sent: u64,
    /// Retransmissions.
    pub retransmitted: u64,
    /// Access-Accepts and Accounting-Responses.
    pub accepted: u64,
    /// Access-Rejects and Challenges.
    pub rejected: u64,
    /// Transmissions that timed out.
    pub timeouts: u64,
    /// Replies that failed verification.
    pub unverified: u64,
    /// Replies that match no outstanding packet.
    pub unknown: u64,
    /// Status-Server packets and other checks sent.
    pub probes: u64,
    /// Latency of the latest reply, measured from the request's last transmission.
    pub last_wait: Duration,
}

/// The client's state for one server and one purpose.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) settings: EndpointSettings,
    /// The address as text, which each reply carries.
    pub(super) name: String,
    pub(super) health: Health,
    pub(super) counts: ServerCounters,
    pub(super) open: BTreeMap<SocketAndIdentifier, OutstandingPacket>,
    /// The packets that have left `open`, oldest first.
    pub(super) ended: VecDeque<(SocketAndIdentifier, OutstandingPacket)>,
    slots: IdentifierPool,
    /// The highest number of an answered attempt, and when the last attempt was answered.
    progress: Option<(u64, Duration)>,
    pub(super) last_reply: Option<Duration>,
    /// When the last new request was sent to the server.
    pub(super) last_request: Duration,
    pub(super) timeouts: u32,
    /// Whether the server has ever signed a reply with Message-Authenticator.
    pub(super) signs: bool,
    /// The server's last reply, if it failed verification.
    pub(super) discarded: Option<super::DiscardedReply>,
    /// The outstanding Status-Server probe for dead server detection.
    pub(super) probe: Option<SocketAndIdentifier>,
    pub(super) probe_at: Option<Duration>,
    /// The outstanding Status-Server probe of the TLS connection watchdog.
    pub(super) ping: Option<SocketAndIdentifier>,
    pub(super) watchdog_at: Option<Duration>,
    /// The unanswered reachability checks ([`super::reachability_checks`]), oldest first.
    pub(super) checks: VecDeque<SocketAndIdentifier>,
    /// `None` for a server without a test account.
    pub(super) tests: Option<super::test_logins::TestSeries>,
    pub(super) window: CongestionWindow,
    /// Tokens of the requests that are queued until the server has capacity.
    pub(super) waiting: FairQueue,
    /// Number of requests sent, used for round-robin among servers of equal priority.
    pub(super) sent: u64,
}

impl Endpoint {
    pub(super) fn new(settings: EndpointSettings) -> Self {
        Self {
            name: settings.address.to_string(),
            settings,
            health: Health::Alive,
            counts: ServerCounters::default(),
            open: BTreeMap::new(),
            ended: VecDeque::new(),
            progress: None,
            slots: IdentifierPool::default(),
            last_reply: None,
            last_request: Duration::ZERO,
            timeouts: 0,
            signs: false,
            discarded: None,
            probe: None,
            probe_at: None,
            ping: None,
            watchdog_at: None,
            checks: VecDeque::new(),
            tests: None,
            window: CongestionWindow::default(),
            waiting: FairQueue::default(),
            sent: 0,
        }
    }

    pub(super) fn has_free_slot(&self) -> bool {
        self.slots.has_free()
    }

    pub(super) fn on_answered(&mut self, now: Duration, attempt: u64, departure: Departure) {
        self.progress = Some((self.progress.map_or(attempt, |(highest, _)| highest.max(attempt)), now));
        self.window.on_reply(now, departure);
    }

    /// Whether the server has answered a later attempt.
    pub(super) fn is_overtaken(&self, attempt: u64) -> bool {
        self.progress.is_some_and(|(highest, _)| attempt < highest)
    }

    /// Until when an attempt is taken to wait in the server's queue, because the server is answering earlier ones. A
    /// retransmission would only add to that queue.
    pub(super) fn queued_until(&self, attempt: u64) -> Option<Duration> {
        self.progress.filter(|_| !self.is_overtaken(attempt)).map(|(_, at)| at + self.settings.timeout)
    }

    /// The earliest timeout of a packet while requests wait for this server. A server that has not been heard from
    /// keeps the configured timeout until it is suspect, so that the failover to another is not delayed.
    pub(super) fn busy_until(&self, now: Duration, slot: SocketAndIdentifier) -> Option<Duration> {
        let may_be_slow =
            self.health != Health::Alive || self.has_replied_since(now.saturating_sub(BUSY_TIMEOUT));
        let open = self.open.get(&slot).filter(|_| may_be_slow && self.waiting.len() > 0)?;
        Some(open.sent_at + BUSY_TIMEOUT)
    }

    /// Allocates an identifier for a new packet. Returns `None` if all are in use.
    pub(super) fn take_slot(&mut self) -> Option<SocketAndIdentifier> {
        self.slots.allocate()
    }

    /// Stops waiting for a packet's reply, and frees its identifier.
    pub(super) fn release(&mut self, slot: SocketAndIdentifier) {
        if let Some(open) = self.open.remove(&slot) {
            if self.ended.len() == ENDED_PACKETS_MAX {
                self.ended.pop_front();
            }
            self.ended.push_back((slot, open));
            self.slots.release(slot);
        }
    }

    /// Abandons all but the newest `count` checks.
    pub(super) fn trim_checks(&mut self, count: usize) {
        while self.checks.len() > count
            && let Some(slot) = self.checks.pop_front()
        {
            self.release(slot);
        }
    }

    /// Returns the token of the request whose identifier matches this unverified reply.
    pub(super) fn token_of(&self, socket: u16, octets: &[u8]) -> Option<u64> {
        let id = *octets.get(1)?;
        match self.open.get(&SocketAndIdentifier { socket, id })?.by {
            OutstandingPacketKind::Exchange(token) => Some(token),
            OutstandingPacketKind::Probe
            | OutstandingPacketKind::StatusCheck
            | OutstandingPacketKind::LoginCheck
            | OutstandingPacketKind::TestLogin => None,
        }
    }

    /// Frees an identifier for which no packet was sent.
    pub(super) fn free_unused_slot(&mut self, slot: SocketAndIdentifier) {
        self.slots.release(slot);
    }

    /// Updates the server's health. Returns the previous state if the variant has changed.
    pub(super) fn update_health(&mut self, event: Event, now: Duration) -> Option<Health> {
        let before = self.health;
        self.health = before.after(event, now, self.settings.trial_delay());
        (before.name() != self.health.name()).then_some(before)
    }

    /// Handles a packet's timeout. It counts against the server's health only if the server has sent no other
    /// reply in the meantime.
    pub(super) fn on_timeout(&mut self, slot: SocketAndIdentifier) -> Event {
        self.counts.timeouts += 1;
        let sent_at = self.open.get(&slot).map(|open| open.sent_at);
        if !sent_at.is_some_and(|at| self.has_replied_since(at)) {
            self.timeouts += 1;
        }
        Event::TimedOut { silent: self.timeouts }
    }

    /// Returns whether the server has sent a valid reply since `then`.
    pub(super) fn has_replied_since(&self, then: Duration) -> bool {
        self.last_reply.is_some_and(|at| at >= then)
    }
}
