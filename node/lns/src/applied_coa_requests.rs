//! Remembers the CoA requests that a session has applied, so that no node applies one again (RFC 5176 §6.3).
//! A request's age is checked earlier, in `aaa/src/coa/server/authenticator_and_age.rs`.
//!
//! The row stores the Event-Timestamp and signature of the most recent requests, and the newest
//! Event-Timestamp that was evicted. An unknown request that is no newer than that timestamp could be an
//! evicted one, so it is not applied. The local clock is not used: a request that arrives out of order is
//! applied if the stored history reaches back to its timestamp.

use holdfast_cluster::records::{AppliedCoaRequest, SessionRow};
use serde::{Deserialize, Serialize};

/// Number of CoA requests stored per session.
pub const REPLAY_HISTORY_MAX: usize = 8;

/// Uniquely identifies a CoA request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CoaRequestId {
    /// The Event-Timestamp, in seconds since 1970.
    pub made_at: u32,
    /// The first eight octets of the Request Authenticator, which cannot be chosen without the secret.
    pub signature: u64,
}

impl CoaRequestId {
    /// Builds the identifier from a request's Event-Timestamp and Request Authenticator.
    pub fn new(timestamp: u32, authenticator: [u8; 16]) -> Self {
        let first = authenticator.first_chunk().copied().expect("it has 16 octets");
        Self { made_at: timestamp, signature: u64::from_be_bytes(first) }
    }
}

/// Whether a session has already applied a CoA request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplayCheck {
    /// The request has not been applied yet.
    New,
    /// The request has already been applied.
    Followed,
    /// The request is older than the stored history. It may have been applied and evicted, or would be
    /// evicted immediately.
    Forgotten,
}

/// Checks a request against the history in the session's row.
pub(crate) fn check_replay(row: &SessionRow, mark: CoaRequestId) -> ReplayCheck {
    let Some(history) = &row.coa_requests else {
        return ReplayCheck::New;
    };
    let is_match =
        |request: &AppliedCoaRequest| request.signature == mark.signature && request.made_at == mark.made_at;
    let is_newer = |request: &AppliedCoaRequest| request.made_at > mark.made_at;
    // The history is full of newer requests, so this one could not be stored.
    let is_full = history.followed.len() >= REPLAY_HISTORY_MAX && history.followed.iter().all(is_newer);
    match history.followed.iter().any(is_match) {
        true => ReplayCheck::Followed,
        false if mark.made_at <= history.forgotten || is_full => ReplayCheck::Forgotten,
        false => ReplayCheck::New,
    }
}

/// Records an applied request in the row. If the history is full, evicts the request with the oldest
/// timestamp.
pub(crate) fn record_applied(row: &mut SessionRow, mark: CoaRequestId) {
    let history = row.coa_requests.get_or_insert_default();
    history.followed.push(AppliedCoaRequest { made_at: mark.made_at, signature: mark.signature });
    while history.followed.len() > REPLAY_HISTORY_MAX {
        let first = (0..history.followed.len()).min_by_key(|at| history.followed[*at].made_at);
        let forgotten = history.followed.remove(first.unwrap_or_default());
        history.forgotten = history.forgotten.max(forgotten.made_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_id(timestamp: u32, signature: u64) -> CoaRequestId {
        CoaRequestId { made_at: timestamp, signature }
    }

    #[test]
    fn request_id_is_the_timestamp_and_the_authenticator_prefix() {
        let authenticator = std::array::from_fn(|at| at as u8);
        assert_eq!(CoaRequestId::new(7, authenticator), request_id(7, 0x0001_0203_0405_0607));
    }

    #[test]
    fn applied_request_is_detected_as_a_replay() {
        let mut row = SessionRow::default();
        assert_eq!(check_replay(&row, request_id(100, 1)), ReplayCheck::New);
        record_applied(&mut row, request_id(100, 1));
        assert_eq!(check_replay(&row, request_id(100, 1)), ReplayCheck::Followed);
        // A different request from the same second, and an older request that arrives late.
        assert_eq!(check_replay(&row, request_id(100, 2)), ReplayCheck::New);
        assert_eq!(check_replay(&row, request_id(90, 3)), ReplayCheck::New);
        assert_eq!(check_replay(&row, request_id(101, 1)), ReplayCheck::New);
    }

    #[test]
    fn request_as_old_as_evicted_replay_history_is_not_applied() {
        let mut row = SessionRow::default();
        for number in 0..REPLAY_HISTORY_MAX as u64 + 2 {
            record_applied(&mut row, request_id(100 + number as u32, number));
        }
        assert_eq!(row.coa_requests.as_ref().map(|coa_requests| coa_requests.followed.len()), Some(8));
        // Timestamps 100 and 101 have been evicted.
        assert_eq!(check_replay(&row, request_id(100, 0)), ReplayCheck::Forgotten);
        assert_eq!(check_replay(&row, request_id(101, 1)), ReplayCheck::Forgotten);
        assert_eq!(
            check_replay(&row, request_id(101, 77)),
            ReplayCheck::Forgotten,
            "older than the replay history"
        );
        assert_eq!(check_replay(&row, request_id(102, 2)), ReplayCheck::Followed);
        assert_eq!(check_replay(&row, request_id(102, 77)), ReplayCheck::New);
        assert_eq!(check_replay(&row, request_id(110, 77)), ReplayCheck::New);
    }

    /// A request is applied only if it can then be stored in the history.
    #[test]
    fn request_older_than_every_entry_of_a_full_history_is_not_applied() {
        let mut row = SessionRow::default();
        for number in 0..REPLAY_HISTORY_MAX as u64 {
            assert_eq!(check_replay(&row, request_id(99, 50)), ReplayCheck::New);
            record_applied(&mut row, request_id(100, number));
        }
        assert_eq!(check_replay(&row, request_id(99, 50)), ReplayCheck::Forgotten);
        assert_eq!(check_replay(&row, request_id(100, 3)), ReplayCheck::Followed);
        assert_eq!(check_replay(&row, request_id(100, 50)), ReplayCheck::New);
        record_applied(&mut row, request_id(100, 50));
        assert_eq!(check_replay(&row, request_id(100, 50)), ReplayCheck::Followed);
        assert_eq!(check_replay(&row, request_id(100, 51)), ReplayCheck::Forgotten);
    }
}
