//! Keeps unanswered logins from using up the threads of a server with a test account.
//!
//! A login whose backend hangs holds a thread long after this node has given up on it. Enough of them make the server
//! silent, and that would look like an outage. `docs/design/overload.md` explains the rules.

use std::collections::BTreeMap;
use std::time::Duration;

use super::reachability_checks::REPLY_TIMEOUT;
use crate::radius::request::RealmHash;

/// A realm hangs if this many of its logins in a row have had no answer for [`HUNG_AFTER`].
const HUNG_LOGINS: usize = 8;
const HUNG_AFTER: Duration = Duration::from_secs(5);
/// A later reply does not show that a realm works.
const LATENCY_MAX: Duration = Duration::from_secs(10);
/// The time between the logins that test a hung realm or a silent server. Nine members then hold 27 of the 32 threads
/// of FreeRADIUS, which gives up on a request after 30 s.
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);
/// This many unanswered logins from each member can hold all those threads.
const CROWD: usize = 4;
/// A realm without logins is forgotten after this time.
const MEMORY: Duration = Duration::from_secs(60);

/// The unanswered logins at one server.
#[derive(Debug, Default)]
pub(super) struct HungLogins {
    realms: BTreeMap<RealmHash, Realm>,
    /// The sum over all realms.
    unanswered: usize,
    last_sent: Duration,
}

#[derive(Debug, Default)]
struct Realm {
    /// The logins since the last answer.
    unanswered: usize,
    hung_from: Option<Duration>,
    last_sent: Duration,
    next_trial: Duration,
    is_slow: bool,
}

impl HungLogins {
    pub(super) fn on_sent(&mut self, now: Duration, realm: RealmHash) {
        let realm = self.realms.entry(realm).or_default();
        realm.unanswered += 1;
        if realm.unanswered == HUNG_LOGINS {
            realm.hung_from = Some(now + HUNG_AFTER);
        }
        (realm.last_sent, realm.next_trial) = (now, now + TRIAL_INTERVAL);
        (self.unanswered, self.last_sent) = (self.unanswered + 1, now);
    }

    pub(super) fn on_answered(&mut self, realm: RealmHash, latency: Duration) {
        if let Some(realm) = self.realms.get_mut(&realm).filter(|_| latency <= LATENCY_MAX) {
            self.unanswered -= std::mem::take(&mut realm.unanswered);
            (realm.hung_from, realm.is_slow) = (None, latency > REPLY_TIMEOUT);
        }
    }

    /// The server was silent for all realms, so each gets a trial at once, unless it hung before the last answer.
    pub(super) fn on_server_back(&mut self, now: Duration, last_answer: Duration) {
        for realm in self.realms.values_mut() {
            // A realm that was held back meanwhile is not idle.
            realm.last_sent = now;
            if !realm.is_hung(last_answer) {
                realm.next_trial = Duration::ZERO;
            }
        }
    }

    pub(super) fn forget_idle(&mut self, now: Duration) {
        self.realms.retain(|_, realm| now < realm.last_sent + MEMORY);
        self.unanswered = self.realms.values().map(|realm| realm.unanswered).sum();
    }

    /// Whether unanswered logins may hold all threads of the server.
    pub(super) fn is_crowd(&self) -> bool {
        self.unanswered >= CROWD
    }

    /// Whether a login must not be sent now.
    pub(super) fn holds_back(&self, now: Duration, realm: RealmHash, is_server_silent: bool) -> bool {
        (is_server_silent && self.is_crowd() && now < self.last_sent + TRIAL_INTERVAL)
            || self.realms.get(&realm).is_some_and(|it| it.is_hung(now) && now < it.next_trial)
    }

    /// Whether the waiting logins of this realm say nothing about the server's load.
    pub(super) fn is_slow(&self, now: Duration, realm: RealmHash) -> bool {
        self.realms.get(&realm).is_some_and(|it| it.is_slow || it.is_hung(now))
    }
}

impl Realm {
    fn is_hung(&self, now: Duration) -> bool {
        self.hung_from.is_some_and(|from| now >= from)
    }
}
