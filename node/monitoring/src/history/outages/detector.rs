//! The state machine that raises and clears outages. It does no I/O, and its times are seconds since 1970.
//!
//! | State of a key | Enough failures | Proof of recovery | No proof | Dismissed, or ended on another member |
//! |---|---|---|---|---|
//! | closed | open | closed | closed | closed |
//! | open | open | recovering | open | closed |
//! | recovering | open | closed after [`SETTLE_S`] | open | closed |

use std::collections::BTreeMap;
use std::mem::take;

use holdfast_cluster::records::Why;
use serde::{Deserialize, Serialize};

use super::evidence::{Caller, Evidence, Failure};
use super::rules::{Census, Key, Kind, Tally, host_and_address, is_nearly_over};

/// How long the proof of a recovery must hold. The census and the calls do not arrive in step.
const SETTLE_S: u64 = 3;
/// How long a new process may not know the subscribers who always fail.
const LEARNING_S: u64 = 600;
/// An older failure comes from a part of the Raft log that this node has applied late.
const LIVE_S: u64 = 5;
/// How long the end of a problem is remembered for members that were down.
const ENDED_LIFETIME_S: u64 = 30 * 24 * 3_600;
/// The maximum number of open outages of one kind, and of remembered ends.
const OUTAGES_MAX: usize = 1_024;
/// The maximum number of open outages of peers that may be strangers.
const UNLISTED_MAX: usize = 8;
/// The maximum numbers of subjects and of failures per kind, so that a flood of one kind hides no other.
const SUBJECTS_MAX: usize = 16_384;
const FAILURES_MAX: usize = 1_000_000;

#[derive(Clone, Debug)]
pub(super) enum Input {
    Failed(Failure),
    /// A subscriber has logged in, in a way that this outage would have prevented.
    Succeeded(Key, Caller),
    /// Another member has this outage.
    Reported(Outage),
    Ended(Ended),
}

/// An open outage, as it is stored and sent to the other members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outage {
    pub key: Key,
    pub since_s: u64,
    /// The time of the last failure, also on the table's clock.
    pub last_s: u64,
    pub last_table_ms: u64,
    /// The subscribers who are affected now, and their maximum.
    pub subscribers: u64,
    pub peak: u64,
    /// How many subscribers are online when all are back. A node that has not seen them leave counts against this.
    pub expected_online: u64,
    /// The likely cause: a [`Why`] and its detail.
    pub why: i32,
    pub detail: String,
    /// Whether this is a tunnel of a peer that only a wildcard matches.
    pub is_unlisted: bool,
    /// Whether the node has seen all the failures itself.
    pub is_first_hand: bool,
    #[serde(skip)]
    recovering_since_s: Option<u64>,
}

/// A problem that began at or before `at_s` is over, or was dismissed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ended {
    pub code: String,
    pub subject: String,
    pub at_s: u64,
}

#[derive(Debug, Default)]
pub(crate) struct OutageDetector {
    started_s: u64,
    open: BTreeMap<Key, Outage>,
    ended: BTreeMap<(String, String), u64>,
    evidence: BTreeMap<Key, Evidence>,
    /// Where each lost subscriber was online, because the subscriber may return through another LAC.
    last_lac: BTreeMap<Caller, Key>,
    usage: BTreeMap<Kind, Usage>,
    dropped: u64,
}

#[derive(Debug, Default)]
struct Usage {
    subjects: usize,
    failures: usize,
}

impl OutageDetector {
    pub(super) fn new(now_s: u64) -> Self {
        Self { started_s: now_s, ..Self::default() }
    }

    pub(super) fn handle_input(&mut self, now_s: u64, input: Input) {
        match input {
            Input::Failed(failure) => self.on_failure(now_s, failure),
            Input::Succeeded(key, caller) => self.on_success(&key, caller),
            Input::Reported(outage) => self.on_report(outage),
            Input::Ended(ended) => self.on_end(ended),
        }
    }

    /// Raises and clears outages. Call it once per second.
    pub(super) fn handle_timeout(&mut self, now_s: u64, census: &Census) {
        for key in self.open.keys() {
            self.evidence.entry(key.clone()).or_default();
        }
        self.usage.clear();
        let mut over = Vec::new();
        for (key, mut evidence) in take(&mut self.evidence) {
            evidence.expire(now_s, key.kind.window_s(), self.open.contains_key(&key));
            if key.kind == Kind::ProfileOutage {
                // The outage of their LAC counts these subscribers already.
                evidence.retain(|caller| {
                    self.last_lac.get(&caller).is_none_or(|lac| !self.open.contains_key(lac))
                });
            }
            if evidence.has_new_failure {
                self.raise_if_due(now_s, &key, &mut evidence, census);
            }
            if let Some(outage) = self.open.get_mut(&key) {
                evidence.peak = evidence.peak.max(evidence.count());
                outage.update(now_s, &evidence, census);
                if outage.recovering_since_s.is_some_and(|since_s| now_s.abs_diff(since_s) >= SETTLE_S) {
                    let (code, subject) = identity(&key);
                    over.push(Ended { code, subject, at_s: now_s.max(outage.since_s) });
                }
            } else if evidence.entries() == 0 {
                continue;
            }
            evidence.has_new_failure = false;
            let usage = self.usage.entry(key.kind).or_default();
            usage.subjects += 1;
            usage.failures += evidence.entries();
            self.evidence.insert(key, evidence);
        }
        over.into_iter().for_each(|ended| self.on_end(ended));
        self.last_lac
            .retain(|caller, lac| self.evidence.get(lac).is_some_and(|it| it.sessions_of(*caller) > 0));
        self.ended.retain(|_, at_s| now_s.abs_diff(*at_s) < ENDED_LIFETIME_S);
    }

    /// Whether a login can change anything for this kind.
    pub(super) fn has_failures(&self, kind: Kind) -> bool {
        self.evidence.range(kind.of("")..).next().is_some_and(|(key, _)| key.kind == kind)
    }

    pub(super) fn open(&self) -> &BTreeMap<Key, Outage> {
        &self.open
    }

    pub(super) fn ended(&self) -> impl Iterator<Item = Ended> {
        self.ended.clone().into_iter().map(|((code, subject), at_s)| Ended { code, subject, at_s })
    }

    /// Returns how many failures and outages have exceeded a limit since the last call.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        take(&mut self.dropped)
    }

    fn on_failure(&mut self, now_s: u64, failure: Failure) {
        let key = &failure.key;
        if now_s > failure.at_s + LIVE_S && failure.at_s <= self.ended_s(key) {
            return;
        }
        let (usage, is_new) = (self.usage.entry(key.kind).or_default(), !self.evidence.contains_key(key));
        // Half of the subjects are reserved for the failures that a stranger cannot cause.
        let subjects_max = if failure.is_conclusive { SUBJECTS_MAX } else { SUBJECTS_MAX / 2 };
        if usage.failures >= FAILURES_MAX || (is_new && usage.subjects >= subjects_max) {
            self.dropped += 1;
            return;
        }
        usage.subjects += usize::from(is_new);
        usage.failures += 1;
        if key.kind == Kind::LacOutage {
            self.last_lac.insert(failure.caller, key.clone());
        }
        self.evidence.entry(key.clone()).or_default().add(failure);
    }

    fn on_success(&mut self, key: &Key, caller: Caller) {
        let mut has_returned = false;
        if let Some(evidence) = self.evidence.get_mut(key) {
            has_returned = evidence.remove(caller);
            evidence.has_success = true;
            if key.kind.is_common() {
                evidence.attribute_to_individuals();
            }
        }
        // A login with a shared user name on another LAC says nothing about the lines of this one.
        if key.kind == Kind::LacOutage
            && !has_returned
            && let Some(lac) = self.last_lac.get(&caller)
            && let Some(evidence) = self.evidence.get_mut(lac).filter(|it| it.sessions_of(caller) == 1)
        {
            if let Some(outage) = self.open.get_mut(lac).filter(|_| evidence.is_confirmed(caller)) {
                outage.expected_online = outage.expected_online.saturating_sub(1);
            }
            evidence.remove(caller);
        }
    }

    fn on_report(&mut self, theirs: Outage) {
        if theirs.since_s <= self.ended_s(&theirs.key) {
            return;
        }
        let Some(ours) = self.open.get_mut(&theirs.key) else {
            self.evidence.entry(theirs.key.clone()).or_default().has_success = false;
            return self.insert(Outage { is_first_hand: false, recovering_since_s: None, ..theirs });
        };
        if theirs.peak > ours.peak || (theirs.is_first_hand && !ours.is_first_hand) {
            (ours.subscribers, ours.expected_online) = (theirs.subscribers, theirs.expected_online);
            (ours.why, ours.detail) = (theirs.why, theirs.detail);
        }
        // Only the node that refuses a call or a tunnel sees every attempt.
        if theirs.last_s > ours.last_s && !ours.key.kind.is_disconnect() && !ours.key.kind.is_common() {
            ours.recovering_since_s = None;
        }
        ours.since_s = ours.since_s.min(theirs.since_s);
        ours.peak = ours.peak.max(theirs.peak);
        ours.last_s = ours.last_s.max(theirs.last_s);
        ours.last_table_ms = ours.last_table_ms.max(theirs.last_table_ms);
    }

    fn on_end(&mut self, Ended { code, subject, at_s }: Ended) {
        let is_meant = |key: &Key| key.subject == subject && key.kind.code().name() == code;
        for (key, _) in self.open.extract_if(.., |key, outage| is_meant(key) && outage.since_s <= at_s) {
            self.evidence.entry(key).or_default().retain(|_| false);
        }
        let known_s = self.ended.entry((code, subject)).or_default();
        *known_s = at_s.max(*known_s);
        if self.ended.len() > OUTAGES_MAX {
            let oldest = self.ended.iter().min_by_key(|(_, at_s)| **at_s).map(|(key, _)| key.clone());
            self.ended.retain(|key, _| Some(key) != oldest.as_ref());
            self.dropped += 1;
        }
    }

    fn raise_if_due(&mut self, now_s: u64, key: &Key, evidence: &mut Evidence, census: &Census) {
        let tally = evidence.tally(now_s.saturating_sub(key.kind.window_s()));
        let is_learning = now_s.abs_diff(self.started_s) < LEARNING_S;
        let is_outage = |tally| key.kind.is_outage(tally, || census.online(key), is_learning);
        if !is_outage(tally) {
            return;
        }
        evidence.confirm(is_outage(Tally { conclusive: 0, ..tally }));
        if !self.open.contains_key(key) {
            self.insert(Outage {
                key: key.clone(),
                // The end of the previous outage may come from a member whose clock is ahead.
                since_s: evidence.first_s().max(self.ended_s(key).saturating_add(1)),
                last_s: now_s,
                last_table_ms: 0,
                subscribers: 0,
                peak: 0,
                expected_online: 0,
                why: 0,
                detail: String::new(),
                is_unlisted: key.kind == Kind::LacCannotConnect && tally.conclusive == 0,
                is_first_hand: true,
                recovering_since_s: None,
            });
        }
    }

    fn insert(&mut self, outage: Outage) {
        let is_alike = |it: &&Outage| (it.key.kind, it.is_unlisted) == (outage.key.kind, outage.is_unlisted);
        let most = if outage.is_unlisted { UNLISTED_MAX } else { OUTAGES_MAX };
        if self.open.values().filter(is_alike).count() < most {
            self.open.insert(outage.key.clone(), outage);
        } else {
            self.dropped += 1;
        }
    }

    fn ended_s(&self, key: &Key) -> u64 {
        self.ended.get(&identity(key)).copied().unwrap_or(0)
    }
}

impl Outage {
    pub(super) fn why(&self) -> Why {
        Why::try_from(self.why).unwrap_or(Why::Unknown)
    }

    fn update(&mut self, now_s: u64, evidence: &Evidence, census: &Census) {
        let (kind, online) = (self.key.kind, census.online(&self.key));
        self.is_first_hand = evidence.peak >= self.peak;
        self.peak = self.peak.max(evidence.peak);
        if evidence.has_new_failure {
            (self.last_s, self.last_table_ms) = (now_s, census.table_ms);
            self.expected_online = self.expected_online.max(online + evidence.count());
            let is_representative = self.is_first_hand || kind == Kind::LacCannotConnect;
            if let Some((why, detail)) = evidence.likely_cause().filter(|_| is_representative) {
                (self.why, self.detail) = (why.into(), detail);
            }
        }
        let left = if self.is_first_hand { evidence.count() } else { self.peak };
        if !kind.is_disconnect() {
            self.subscribers = self.peak;
        } else if census.is_current || self.is_first_hand {
            self.subscribers = left.min(self.expected_online.saturating_sub(online));
        }
        let is_recovered = census.is_current && self.is_recovered(now_s, left, evidence, census);
        self.recovering_since_s = is_recovered.then(|| self.recovering_since_s.unwrap_or(now_s));
    }

    fn is_recovered(&self, now_s: u64, left: u64, evidence: &Evidence, census: &Census) -> bool {
        match self.key.kind {
            Kind::LacOutage | Kind::ProfileOutage => {
                is_nearly_over(self.subscribers, self.peak, census.online(&self.key))
            }
            Kind::LacCannotConnect => {
                // A peer that may be a stranger must not leave a permanent problem.
                let has_left = self.is_unlisted && now_s.abs_diff(self.last_s) > self.key.kind.window_s();
                !evidence.has_new_failure && (has_left || self.has_new_tunnel(census))
            }
            Kind::LoginsRejected | Kind::CallsFailing => evidence.has_success,
            Kind::LoginsUnanswered | Kind::PoolExhausted | Kind::CallsRefused => {
                let has_room = !census.exhausted.contains(&self.key) || is_nearly_over(left, self.peak, 0);
                evidence.has_success && !evidence.has_new_failure && has_room
            }
            // Other subscribers of the profile may be switched to another LNS.
            Kind::SwitchingFailing => {
                evidence.has_success && !evidence.has_new_failure && (left < self.peak || !self.is_first_hand)
            }
        }
    }

    fn has_new_tunnel(&self, census: &Census) -> bool {
        let (host, address) = host_and_address(&self.key.subject);
        let may_be_renamed = host.is_empty() || self.why() == Why::LacUnknown;
        census.lacs.iter().any(|(name, lac)| {
            lac.newest_tunnel_ms + SETTLE_S * 1_000 >= self.last_table_ms
                && (*name == self.key.subject || (may_be_renamed && host_and_address(name).1 == address))
        })
    }
}

fn identity(key: &Key) -> (String, String) {
    (key.kind.code().name().to_owned(), key.subject.clone())
}

#[cfg(test)]
mod tests;
