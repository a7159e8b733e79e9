//! Retries for an accounting record that a server keeps ignoring while it answers other records.
//!
//! Such a record does not mean that the server is down, so other sessions' records continue. The record is retried
//! separately with exponential backoff, blocks the later records of its own session meanwhile, and is dropped after
//! [`IGNORED_RECORD_TIMEOUT`]. Time during which no server answers anything does not count towards that limit.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::table::Owed;

/// How long a record is retried while the servers ignore it but answer other records.
pub const IGNORED_RECORD_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// Bounds of the exponential backoff between attempts.
const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Number of failed attempts that triggers a warning. By then, random packet loss is unlikely.
const ATTEMPTS_BEFORE_WARNING: u32 = 5;

/// Backoff state of a record that the servers keep ignoring.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordBackoff {
    attempts: u32,
    wait: Duration,
    /// When the next attempt is due.
    pub(super) until: Duration,
    /// Total retry time, excluding attempts during which the whole group was unresponsive.
    lasted: Duration,
}

/// A warning about a record that the servers keep ignoring.
#[derive(Clone, Debug)]
pub struct IgnoredRecordWarning {
    /// The ignored record.
    pub owed: Arc<Owed>,
    /// Name of the server group.
    pub group: Arc<str>,
    /// How long the record has been retried.
    pub lasted: Duration,
    /// Whether the record has been abandoned.
    pub given_up: bool,
}

impl RecordBackoff {
    /// Returns the state after another failed attempt, which began at `sent_at`.
    pub(super) fn after_failure(before: Option<Self>, sent_at: Duration, now: Duration) -> Self {
        let (attempts, wait, lasted) = match before {
            None => (0, WAIT_MIN, Duration::ZERO),
            Some(before) => (before.attempts, (before.wait * 2).min(WAIT_MAX), before.lasted + before.wait),
        };
        Self {
            attempts: attempts.saturating_add(1),
            wait,
            until: now + wait,
            lasted: lasted + now.saturating_sub(sent_at),
        }
    }

    /// Returns a warning if the record has just reached the warning threshold or must be abandoned.
    pub(super) fn notice(&self, record: &Arc<Owed>, group: &Arc<str>) -> Option<IgnoredRecordWarning> {
        let given_up = self.lasted >= IGNORED_RECORD_TIMEOUT;
        (given_up || self.attempts == ATTEMPTS_BEFORE_WARNING).then(|| IgnoredRecordWarning {
            owed: record.clone(),
            group: group.clone(),
            lasted: self.lasted,
            given_up,
        })
    }
}
