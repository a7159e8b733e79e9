//! The subscribers who have failed in one way and have not logged in since.

use std::collections::BTreeMap;

use holdfast_cluster::records::Why;

use super::rules::{Key, Tally};

/// A subscriber who always fails is forgotten this long after the last attempt.
const INDIVIDUAL_LIFETIME_S: u64 = 24 * 3_600;

/// Distinguishes subscribers without naming them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caller {
    /// A digest of a user name, a line or an address.
    Known(u64),
    /// The serial number of an attempt that has no identity.
    Attempt(u64),
}

/// A subscriber has gone offline or has failed to log in, or a tunnel was not established.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub key: Key,
    pub caller: Caller,
    pub at_s: u64,
    pub why: Why,
    /// Empty if it could contain personal data.
    pub detail: String,
    /// Whether ordinary behaviour of a subscriber or a stranger cannot be the cause.
    pub is_conclusive: bool,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    at_s: u64,
    why: Why,
    is_conclusive: bool,
    /// Whether the failure is part of an outage, as opposed to the churn beside it.
    is_confirmed: bool,
    /// More than 1 if several lost sessions have shared a user name.
    sessions: u64,
}

#[derive(Debug, Default)]
pub(super) struct Evidence {
    failed: BTreeMap<Caller, Entry>,
    /// The subscribers who have failed while others could log in, each with the time of the last attempt.
    individual: BTreeMap<Caller, u64>,
    details: BTreeMap<Why, String>,
    /// The maximum of [`Self::count`] during the current outage.
    pub peak: u64,
    /// Whether there was a failure since the last evaluation.
    pub has_new_failure: bool,
    /// Whether a login has succeeded since the last failure.
    pub has_success: bool,
}

impl Evidence {
    pub(super) fn add(&mut self, failure: Failure) {
        let Failure { at_s, why, is_conclusive, .. } = failure;
        if let Some(last_s) = self.individual.get_mut(&failure.caller) {
            *last_s = at_s;
            return;
        }
        let before = self.sessions_of(failure.caller);
        let sessions = if failure.key.kind.is_disconnect() { before + 1 } else { 1 };
        let is_confirmed = !failure.key.kind.is_disconnect() || self.is_confirmed(failure.caller);
        self.failed.insert(failure.caller, Entry { at_s, why, is_conclusive, is_confirmed, sessions });
        self.details.insert(why, failure.detail);
        (self.has_new_failure, self.has_success) = (true, false);
    }

    /// Makes the conclusive failures, or all, part of an outage.
    pub(super) fn confirm(&mut self, all: bool) {
        for entry in self.failed.values_mut() {
            entry.is_confirmed |= all || entry.is_conclusive;
        }
    }

    pub(super) fn is_confirmed(&self, caller: Caller) -> bool {
        self.failed.get(&caller).is_some_and(|entry| entry.is_confirmed)
    }

    /// Counts the sessions that are part of an outage.
    pub(super) fn count(&self) -> u64 {
        self.confirmed().map(|entry| entry.sessions).sum()
    }

    pub(super) fn sessions_of(&self, caller: Caller) -> u64 {
        self.failed.get(&caller).map_or(0, |entry| entry.sessions)
    }

    /// Removes one session of a subscriber who has logged in. Returns whether there was one.
    pub(super) fn remove(&mut self, caller: Caller) -> bool {
        self.individual.remove(&caller);
        match self.failed.get_mut(&caller) {
            None => return false,
            Some(entry) if entry.sessions > 1 => entry.sessions -= 1,
            Some(_) => _ = self.failed.remove(&caller),
        }
        true
    }

    /// Stops counting the subscribers who have failed so far, until each has logged in.
    pub(crate) fn attribute_to_individuals(&mut self) {
        let failed = std::mem::take(&mut self.failed).into_iter();
        let known = failed.filter(|(caller, _)| matches!(caller, Caller::Known(_)));
        self.individual.extend(known.map(|(caller, entry)| (caller, entry.at_s)));
    }

    /// Keeps only the failures of the callers that `keep` accepts.
    pub(super) fn retain(&mut self, keep: impl Fn(Caller) -> bool) {
        self.failed.retain(|caller, _| keep(*caller));
    }

    /// Forgets old failures. The subscribers of an open outage stay until they log in.
    pub(super) fn expire(&mut self, now_s: u64, window_s: u64, is_open: bool) {
        self.failed.retain(|caller, entry| {
            now_s.abs_diff(entry.at_s) <= window_s
                || (is_open && entry.is_confirmed && matches!(caller, Caller::Known(_)))
        });
        self.individual.retain(|_, at_s| now_s.abs_diff(*at_s) <= INDIVIDUAL_LIFETIME_S);
        if !is_open {
            self.peak = 0;
        }
    }

    pub(super) fn entries(&self) -> usize {
        self.failed.len() + self.individual.len()
    }

    pub(crate) fn first_s(&self) -> u64 {
        self.confirmed().map(|entry| entry.at_s).min().unwrap_or(0)
    }

    /// Sums up the failures since `from_s`.
    pub(super) fn tally(&self, from_s: u64) -> Tally {
        let recent = || self.failed.values().filter(|entry| entry.at_s >= from_s);
        let times = || recent().map(|entry| entry.at_s);
        Tally {
            failed: recent().map(|entry| entry.sessions).sum(),
            conclusive: recent().filter(|entry| entry.is_conclusive).map(|entry| entry.sessions).sum(),
            span_s: times().max().unwrap_or(0) - times().min().unwrap_or(0),
        }
    }

    /// Returns the most frequent reason, with its latest detail.
    pub(crate) fn likely_cause(&self) -> Option<(Why, String)> {
        let mut counts = BTreeMap::<Why, u64>::new();
        for entry in self.confirmed() {
            *counts.entry(entry.why).or_default() += entry.sessions;
        }
        let (why, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        Some((why, self.details.get(&why)?.clone()))
    }

    fn confirmed(&self) -> impl Iterator<Item = &Entry> {
        self.failed.values().filter(|entry| entry.is_confirmed)
    }
}
