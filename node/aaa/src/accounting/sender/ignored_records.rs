//! Retries for an accounting record that a server keeps ignoring while it answers other records.
//!
//! Such a record does not mean that the server is down, so other sessions' records continue. The record is retried
//! separately with exponential backoff, blocks the later records of its own session meanwhile, and moves to a file
//! after [`IGNORED_RECORD_TIMEOUT`]. Time during which no server answers anything does not count towards that limit.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::table::PendingRecord;

use super::server_group::ServerGroup;
use super::{RequestKey, Sender};

/// How long a record is retried while the servers ignore it but answer other records.
pub const IGNORED_RECORD_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// Bounds of the exponential backoff between attempts.
const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The backoff grows only this far while nothing is answered, because the servers may be down.
const UNPROVEN_WAIT_MAX: Duration = Duration::from_secs(30);

/// Number of failed attempts that triggers a warning. By then, random packet loss is unlikely.
const ATTEMPTS_BEFORE_WARNING: u32 = 5;

/// Backoff state of a record that the servers keep ignoring.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecordBackoff {
    pub(super) attempts: u32,
    /// The pause before the next attempt.
    pub(super) wait: Duration,
    /// Total retry time, excluding attempts during which the group answered nothing.
    lasted: Duration,
}

/// A warning about a record that the servers keep ignoring.
#[derive(Clone, Debug)]
pub struct IgnoredRecordWarning {
    /// The ignored record.
    pub pending_record: Arc<PendingRecord>,
    /// Name of the server group.
    pub group: Arc<str>,
    /// How long the record has been retried.
    pub lasted: Duration,
}

/// The records that one server group does not acknowledge, although it is not known to be down.
#[derive(Clone, Debug)]
pub struct UnansweredRecords {
    /// Name of the server group.
    pub group: Arc<str>,
    /// The oldest of the records.
    pub oldest: Arc<PendingRecord>,
    /// The number of records.
    pub count: usize,
    /// Whether the group has acknowledged a later request. Otherwise no other request has been sent.
    pub answers_others: bool,
}

impl Sender {
    /// Whether the servers have answered a request that was sent after this record's first attempt. Its timeouts then
    /// say nothing about the servers.
    pub fn is_ignored(&self, key: RequestKey) -> bool {
        let RequestKey::PendingRecord(sequence) = key else { return false };
        self.records.get(&sequence).is_some_and(|record| {
            record.first_flight.is_some_and(|flight| self.groups[&record.group].is_overtaken(flight))
        })
    }

    /// Whether a record has been ignored for so long that the caller should save it elsewhere if this attempt fails.
    pub fn is_last_attempt(&self, key: RequestKey) -> bool {
        let RequestKey::PendingRecord(sequence) = key else { return false };
        let backoff = self.records.get(&sequence).and_then(|record| record.backoff);
        backoff.is_some_and(|backoff| backoff.lasted >= IGNORED_RECORD_TIMEOUT)
    }

    /// Returns the unresponsive server groups for which records wait.
    pub fn stalled_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        let is_stalled = |group: &ServerGroup| group.is_unresponsive() && !group.is_idle();
        self.groups.iter().filter(move |(_, group)| is_stalled(group)).map(|(name, _)| name)
    }

    /// Returns the records to report to the operator.
    pub fn unanswered_records(&self, now: Duration) -> impl Iterator<Item = UnansweredRecords> {
        self.groups.iter().filter_map(move |(name, group)| {
            let mut due = group.unanswered.iter().filter(|(_, from)| **from <= now);
            let oldest = due.find_map(|(sequence, _)| self.pending_record(*sequence))?.clone();
            let answers_others = self.is_ignored(RequestKey::PendingRecord(oldest.sequence));
            Some(UnansweredRecords { group: name.clone(), oldest, count: 1 + due.count(), answers_others })
        })
    }
}

impl RecordBackoff {
    /// Returns the state after another failed attempt. `ignored_for` is the duration of that attempt, if the servers
    /// answered a later request meanwhile.
    pub(super) fn after_failure(before: Option<Self>, ignored_for: Option<Duration>) -> Self {
        let Self { attempts, wait, lasted } = before.unwrap_or_default();
        let wait_max = if ignored_for.is_some() { WAIT_MAX } else { wait.max(UNPROVEN_WAIT_MAX) };
        Self {
            attempts: attempts.saturating_add(1),
            wait: (wait * 2).clamp(WAIT_MIN, wait_max),
            lasted: lasted + ignored_for.map_or(Duration::ZERO, |attempt| wait + attempt),
        }
    }

    /// Returns a warning if the record has just reached the warning threshold.
    pub(super) fn notice(
        &self,
        record: &Arc<PendingRecord>,
        group: &Arc<str>,
    ) -> Option<IgnoredRecordWarning> {
        (self.attempts == ATTEMPTS_BEFORE_WARNING).then(|| IgnoredRecordWarning {
            pending_record: record.clone(),
            group: group.clone(),
            lasted: self.lasted,
        })
    }
}
