//! Logs in with each server's test account. Unlike the other [checks](super::reachability_checks), this needs the
//! server's database. Unlike a subscriber's login, it waits in no queue and always deserves an answer.

use std::time::Duration;

use holdfast_config::RadiusConfig;

use super::endpoint::{Endpoint, OutstandingPacket, OutstandingPacketKind};
use super::hung_logins::HungLogins;
use super::identifiers::SocketAndIdentifier;
use super::reachability_checks::REPLY_TIMEOUT;
use super::{AuthOrAccounting, Client, Random};
use crate::radius::Code;
use crate::radius::request::{RealmHash, RequestContent};

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval while a test is unanswered, and after a subscriber's Reject, which waits for the next test.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);
/// A longer gap between two tests, or between two accepted ones, ends their series.
const GAP_MAX: Duration = Duration::from_secs(10);
/// While unanswered logins may hold the server's threads, this much of its silence proves nothing. An outage then needs
/// longer than the 30 s after which FreeRADIUS gives up on them.
const CROWD_ALLOWANCE: Duration = Duration::from_secs(15);

/// What this node knows about one authentication server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestedServer {
    pub group: String,
    pub address: String,
    pub priority: u32,
    /// For how long tests have been sent without an answer to any login, less [`CROWD_ALLOWANCE`] if that applies.
    /// Zero for a server without tests.
    pub silent_for: Duration,
    /// The age of the last answer to any login, with the same deduction.
    pub last_answer: Option<Duration>,
    /// For how long the tests have had no answer.
    pub unanswered_for: Duration,
    /// When the first and the last test of the current series of Accepts were sent.
    pub accepted: Option<(Duration, Duration)>,
    /// The last answered test was rejected.
    pub rejects_test: bool,
    /// Logins wait for the server although their realm is not slow, or a test is overdue.
    pub is_busy: bool,
}

#[derive(Debug, Default)]
pub(super) struct TestSeries {
    /// When the first and the last test were sent.
    sent: Option<(Duration, Duration)>,
    /// The reply to an earlier test is recognized as a late one.
    open: Option<SocketAndIdentifier>,
    unanswered_since: Option<Duration>,
    last_answer: Option<Duration>,
    accepted: Option<(Duration, Duration)>,
    /// When the newest of the answered tests was sent.
    newest_answered: Option<Duration>,
    is_awaited: bool,
    pub(super) hung: HungLogins,
    /// [`HungLogins::is_crowd`] before the server fell silent. Later logins cannot be the cause.
    was_crowded: bool,
}

impl TestSeries {
    pub(super) fn on_reply(&mut self, now: Duration, request: &OutstandingPacket, code: Code) {
        let (at, was_silent) = (request.sent_at, self.is_silent(now));
        match request.by {
            OutstandingPacketKind::Exchange(_) => self.is_awaited |= code == Code::ACCESS_REJECT,
            // Servers delay a Reject, so it can arrive after the Accept of a later test.
            OutstandingPacketKind::TestLogin if Some(at) < self.newest_answered => {
                self.accepted.iter_mut().filter(|_| code != Code::ACCESS_ACCEPT).for_each(|it| it.0 = it.1);
            }
            OutstandingPacketKind::TestLogin => {
                let first =
                    self.accepted.filter(|(_, last)| at <= *last + GAP_MAX).map_or(at, |(first, _)| first);
                self.accepted = (code == Code::ACCESS_ACCEPT).then_some((first, at));
                (self.newest_answered, self.unanswered_since) = (Some(at), None);
            }
            // A server can answer these without its database.
            OutstandingPacketKind::Probe
            | OutstandingPacketKind::StatusCheck
            | OutstandingPacketKind::LoginCheck => {
                return;
            }
        }
        let last_answer = self.last_answer.replace(now);
        if was_silent {
            self.hung.on_server_back(now, last_answer.unwrap_or_default());
        }
    }

    /// Whether a test is overdue, and no other login has been answered meanwhile.
    fn is_silent(&self, now: Duration) -> bool {
        self.unanswered_since
            .is_some_and(|since| now > since.max(self.last_answer.unwrap_or_default()) + REPLY_TIMEOUT)
    }

    pub(super) fn has_just_recovered(&self) -> bool {
        self.accepted.is_some_and(|(first, last)| first == last)
    }

    fn is_due(&self, now: Duration) -> bool {
        let interval =
            if self.is_awaited || self.unanswered_since.is_some() { SHORT_INTERVAL } else { INTERVAL };
        self.sent.is_none_or(|(_, last)| now >= last + interval)
    }

    fn on_sent(&mut self, now: Duration, slot: SocketAndIdentifier) {
        // A node that was paused has not seen that the server was silent.
        if self.sent.take_if(|(_, last)| now > *last + GAP_MAX).is_some() {
            self.unanswered_since = None;
        }
        self.sent.get_or_insert((now, now)).1 = now;
        self.unanswered_since.get_or_insert(now);
        (self.open, self.is_awaited) = (Some(slot), false);
        if !self.is_silent(now) {
            self.hung.forget_idle(now);
            self.was_crowded = self.hung.is_crowd();
        }
    }

    fn result(&self, now: Duration) -> TestedServer {
        let (first, last) = self.sent.unwrap_or_default();
        let allowance = if self.was_crowded { CROWD_ALLOWANCE } else { Duration::ZERO };
        TestedServer {
            silent_for: last.saturating_sub(first.max(self.last_answer.unwrap_or_default()) + allowance),
            last_answer: self.last_answer.map(|at| now.saturating_sub(at + allowance)),
            unanswered_for: last.saturating_sub(self.unanswered_since.unwrap_or(last)),
            accepted: self.accepted.filter(|(_, last)| now <= *last + 2 * GAP_MAX),
            rejects_test: self.accepted.is_none()
                && self.newest_answered.is_some_and(|at| now <= at + 2 * GAP_MAX),
            ..TestedServer::default()
        }
    }
}

impl Endpoint {
    /// See [`HungLogins::holds_back`].
    pub(super) fn holds_back(&self, now: Duration, realm: RealmHash) -> bool {
        self.tests.as_ref().is_some_and(|tests| tests.hung.holds_back(now, realm, tests.is_silent(now)))
    }

    fn give_up_test(&mut self) {
        if let Some(slot) = self.tests.as_mut().and_then(|tests| tests.open.take())
            && self.open.get(&slot).is_some_and(|open| open.by == OutstandingPacketKind::TestLogin)
        {
            self.release(slot);
        }
    }
}

impl Client {
    /// Sends the test logins that are due. Call it several times per second.
    pub fn send_test_logins(&mut self, now: Duration, random: Random<'_>, servers: &[RadiusConfig]) {
        let mut due = Vec::new();
        for (id, endpoint) in &mut self.endpoints {
            let own = &endpoint.settings;
            let server = servers.iter().find(|it| {
                (own.purpose, &own.group, own.address.port())
                    == (AuthOrAccounting::Access, &it.group, it.auth_port)
                    && it.addresses.contains(&own.address.ip())
            });
            match server.and_then(|it| it.test_user.as_ref().zip(it.test_password.as_ref())) {
                Some((user, password)) if endpoint.tests.get_or_insert_default().is_due(now) => {
                    endpoint.give_up_test();
                    due.push((*id, RequestContent::test_login(&self.nas, user, password.expose())));
                }
                Some(_) => {}
                None => {
                    endpoint.give_up_test();
                    endpoint.tests = None;
                }
            }
        }
        for (id, content) in due {
            if let Some((endpoint, slot)) =
                self.send_once(now, random, id, OutstandingPacketKind::TestLogin, &content)
            {
                endpoint.tests.get_or_insert_default().on_sent(now, slot);
            }
        }
    }

    /// The results for all authentication servers.
    pub fn test_results(&self, now: Duration) -> Vec<TestedServer> {
        let result = |endpoint: &Endpoint| {
            let result = endpoint.tests.as_ref().map(|tests| tests.result(now)).unwrap_or_default();
            let is_slow = |realm| endpoint.tests.as_ref().is_some_and(|tests| tests.hung.is_slow(now, realm));
            TestedServer {
                group: endpoint.settings.group.clone(),
                address: endpoint.name.clone(),
                priority: endpoint.settings.priority,
                is_busy: !endpoint.waiting.realms().all(is_slow) || result.unanswered_for > REPLY_TIMEOUT,
                ..result
            }
        };
        self.endpoints
            .values()
            .filter(|it| it.settings.purpose == AuthOrAccounting::Access)
            .map(result)
            .collect()
    }
}
