//! Selects the next request to one server group, so that no record holds up those of other sessions.
//!
//! A server sends no reply for a record that it cannot store (RFC 2866 §2), so a bad record looks like a dead server.
//! Only the reply to a later request tells them apart: that request has *overtaken* the record. Requests are therefore
//! sent in three [`Lane`]s, and an overtaken request frees its place in the window.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{INTERIMS_MAX, QueuedRecord, RequestKey, WINDOW};
use crate::radius::client::congestion_window::{CongestionWindow, Departure};

/// A request without a reply is overdue after this time. It is also the interval between probes.
pub(super) const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// The interval between probes to an unresponsive group, if all records have failed before and one is in flight.
const RETRY_INTERVAL: Duration = Duration::from_secs(4);

/// The longest wait between two attempts of an Accounting-On.
const ON_WAIT_MAX: Duration = Duration::from_secs(30);

/// An overtaken record is reported after this time. Until then, a retransmission or the next server may succeed.
const REPORT_AFTER: Duration = Duration::from_secs(15);

/// Maximum requests in flight, apart from retries of ignored records. It exceeds what the window releases during the
/// timeout of a request.
const IN_FLIGHT_MAX: usize = 64 * WINDOW;

/// Why a request may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// The group answers, and its window has a free place. The oldest record goes first.
    Window,
    /// The group is unresponsive, or its window is full and overdue. Each probe is another request.
    Probe,
    /// The record has been ignored before. These retries have a window of their own.
    Ignored,
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    /// Counts the requests to the group, from 1.
    pub number: u64,
    pub sent: Departure,
    lane: Lane,
}

#[derive(Debug, Default)]
pub(super) struct ServerGroup {
    /// The pending Accounting-On: its number in [`RequestKey::On`] and its event time.
    pub on: Option<(u64, u64)>,
    on_wait: Duration,
    on_due: Duration,
    pub interims: BTreeSet<u64>,
    /// The records that can be sent, except those in `ignored`.
    ready: BTreeSet<u64>,
    /// The part of `ready` that has never been sent.
    untried: BTreeSet<u64>,
    /// The ignored records that are due, by their number of failed attempts.
    ignored: BTreeSet<(u32, u64)>,
    /// The records that the operator should know of, each from the given time.
    pub unanswered: BTreeMap<u64, Duration>,
    /// The requests that the servers may be working on, by [`Flight::number`].
    window: BTreeMap<u64, (Duration, RequestKey)>,
    congestion: CongestionWindow<WINDOW>,
    in_flight: usize,
    ignored_in_flight: usize,
    last_flight: u64,
    /// The highest [`Flight::number`] with a reply.
    last_answered: u64,
    answered_at: Option<Duration>,
    is_unresponsive: bool,
    probes: u64,
    /// When the last probe was sent, unless a probe has been answered since.
    probed_at: Option<Duration>,
    /// The next probe is the record nearest to this one, which is new or was the last answered probe.
    probe_near: Option<u64>,
}

impl ServerGroup {
    pub(crate) fn is_unresponsive(&self) -> bool {
        self.is_unresponsive
    }

    /// Whether a request that was sent after this one has been answered.
    pub(crate) fn is_overtaken(&self, flight: u64) -> bool {
        flight < self.last_answered
    }

    /// Whether no other request is in the window, or waits for it.
    pub(super) fn is_idle(&self) -> bool {
        self.window.is_empty() && self.ready.is_empty()
    }

    /// An unresponsive group gets a few updates as probes, because its records may all be bad.
    pub(crate) fn accepts_interim(&self) -> bool {
        self.on.is_none() && self.interims.len() < if self.is_unresponsive { WINDOW } else { INTERIMS_MAX }
    }

    pub(super) fn enqueue(&mut self, queued: &QueuedRecord) {
        let sequence = queued.record.sequence;
        if let Some(backoff) = queued.backoff {
            self.ignored.insert((backoff.attempts, sequence));
        } else if self.ready.insert(sequence) && queued.first_flight.is_none() {
            self.untried.insert(sequence);
            self.probe_near = Some(sequence);
        }
    }

    pub(crate) fn dequeue(&mut self, queued: &QueuedRecord) {
        let sequence = queued.record.sequence;
        self.ready.remove(&sequence);
        self.untried.remove(&sequence);
        if let Some(backoff) = queued.backoff {
            self.ignored.remove(&(backoff.attempts, sequence));
        }
    }

    /// Removes the overdue requests that have been overtaken from the window. They stay in flight.
    pub(crate) fn release_overtaken(&mut self, now: Duration) {
        while self.release_at().is_some_and(|at| at <= now) {
            if let Some((_, (_, RequestKey::PendingRecord(sequence)))) = self.window.pop_first() {
                self.report_later(now, sequence);
            }
        }
    }

    pub(crate) fn report_later(&mut self, now: Duration, sequence: u64) {
        self.unanswered.entry(sequence).or_insert(now + REPORT_AFTER);
    }

    pub(super) fn next(&self, now: Duration) -> Option<(RequestKey, Lane)> {
        if let Some((number, _)) = self.on {
            return (self.in_flight == 0 && self.on_due <= now)
                .then_some((RequestKey::On(number), Lane::Window));
        }
        let limit = if self.is_unresponsive { 1 } else { WINDOW };
        if let Some((_, sequence)) = self.ignored.first().filter(|_| self.ignored_in_flight < limit) {
            return Some((RequestKey::PendingRecord(*sequence), Lane::Ignored));
        }
        if self.probe_at().is_some_and(|at| at <= now) {
            return Some((self.probe()?, Lane::Probe));
        }
        let oldest =
            self.ready.first().copied().map(RequestKey::PendingRecord).or_else(|| self.oldest_interim())?;
        (self.is_window_open() && self.in_flight < IN_FLIGHT_MAX).then_some((oldest, Lane::Window))
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        match self.on {
            Some(_) => (self.in_flight == 0).then_some(self.on_due),
            None => self.probe_at().into_iter().chain(self.release_at()).min(),
        }
    }

    pub(crate) fn handle_sent(&mut self, now: Duration, key: RequestKey, lane: Lane) -> Flight {
        self.last_flight += 1;
        self.in_flight += 1;
        if let RequestKey::Interim(number) = key {
            self.interims.remove(&number);
        }
        if lane == Lane::Probe {
            (self.probed_at, self.probe_near) = (Some(now), None);
            self.probes += 1;
        }
        match lane {
            Lane::Window | Lane::Probe => _ = self.window.insert(self.last_flight, (now, key)),
            Lane::Ignored => self.ignored_in_flight += 1,
        }
        Flight { number: self.last_flight, sent: self.congestion.on_sent(now, self.window.len()), lane }
    }

    /// Handles the end of a request, whatever its outcome.
    pub(crate) fn handle_ended(&mut self, flight: Flight) {
        self.in_flight -= 1;
        self.ignored_in_flight -= usize::from(flight.lane == Lane::Ignored);
        self.window.remove(&flight.number);
    }

    pub(super) fn handle_reply(&mut self, now: Duration, key: RequestKey, flight: Flight) {
        (self.is_unresponsive, self.answered_at) = (false, Some(now));
        self.congestion.on_reply(now, flight.sent);
        self.last_answered = self.last_answered.max(flight.number);
        if flight.lane == Lane::Probe {
            self.probed_at = None;
            if let RequestKey::PendingRecord(sequence) = key {
                self.probe_near.get_or_insert(sequence);
            }
        }
    }

    /// Handles the timeout of a request that was not overtaken.
    pub(super) fn handle_timeout(&mut self, now: Duration, flight: Flight) {
        if self.on.is_some() {
            self.on_wait = (self.on_wait * 2).clamp(OVERDUE_AFTER, ON_WAIT_MAX);
            self.on_due = now + self.on_wait;
        }
        if !self.is_unresponsive && self.answered_at.is_none_or(|at| at <= flight.sent.at) {
            (self.is_unresponsive, self.probed_at) = (true, Some(now));
        }
    }

    fn is_window_open(&self) -> bool {
        !self.is_unresponsive && self.window.len() < self.congestion.size().min(WINDOW)
    }

    fn release_at(&self) -> Option<Duration> {
        let (flight, (sent_at, _)) = self.window.first_key_value()?;
        self.is_overtaken(*flight).then_some(*sent_at + OVERDUE_AFTER)
    }

    fn probe_at(&self) -> Option<Duration> {
        let has_work = !self.ready.is_empty() || !self.interims.is_empty();
        if self.is_window_open() || !has_work || self.in_flight >= IN_FLIGHT_MAX {
            return None;
        }
        let is_retry = self.is_unresponsive
            && self.untried.is_empty()
            && self.interims.is_empty()
            && !self.window.is_empty();
        let paced = self.probed_at.map(|at| at + if is_retry { RETRY_INTERVAL } else { OVERDUE_AFTER });
        // While overtaken requests are in flight, a full window probably holds more bad records.
        let has_overtaken = self.in_flight > self.window.len() + self.ignored_in_flight;
        let grace = if has_overtaken { Duration::ZERO } else { OVERDUE_AFTER };
        paced.max(self.window.values().next().map(|(sent_at, _)| *sent_at + grace))
    }

    /// Selects a request that is likely to get a reply. Good and bad records come in runs, such as those of one LAC. An
    /// update is promising because its session's Start was stored, but updates must not displace all records.
    fn probe(&self) -> Option<RequestKey> {
        let near = self.probe_near.and_then(|near| {
            let neighbours =
                self.ready.range(..near).next_back().into_iter().chain(self.ready.range(near..).next());
            neighbours.min_by_key(|sequence| sequence.abs_diff(near))
        });
        let update = self.oldest_interim().filter(|_| self.ready.is_empty() || self.probes.is_multiple_of(2));
        near.copied().map(RequestKey::PendingRecord).or(update).or_else(|| {
            // Multiples of the golden ratio cover the queue evenly.
            let records = if self.untried.is_empty() { &self.ready } else { &self.untried };
            let fraction = self.probes.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
            records
                .iter()
                .nth(((fraction * records.len() as u64) >> 32) as usize)
                .copied()
                .map(RequestKey::PendingRecord)
        })
    }

    fn oldest_interim(&self) -> Option<RequestKey> {
        self.interims.first().copied().map(RequestKey::Interim)
    }
}
