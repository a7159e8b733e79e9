//! The wall-clock date at which a session ends.
//!
//! It is stored apart from the session timeout, so that a CoA-Request for one of them cannot lift the other.
//! Also, the timeout runs on the replicated clock, which stops while the cluster has no leader, and such an
//! outage must not postpone the date.

use std::time::Duration;

use holdfast_cluster::records::{Reason, SessionRow, Why};

use crate::{Now, reason};

/// The longest time until a session's date is compared with the wall clock again, which may have been set meanwhile.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// How long a session may wait until it compares its date with the wall clock again; zero if the date has passed.
pub fn time_until_recheck(date_unix_s: u64, unix: Duration) -> Duration {
    Duration::from_secs(date_unix_s).saturating_sub(unix).min(RECHECK_INTERVAL)
}

/// Converts an expiry date `left_s` from now into a session timeout, capped at `timeout_s` if that is set.
/// Never returns 0, which would mean no limit.
pub fn as_timeout(left_s: u64, timeout_s: u32, row: &SessionRow, now: Now) -> u32 {
    let opened = row.ppp.as_ref().and_then(|ppp| ppp.opened());
    let lasted_s = opened.map_or(0, |at| now.table_ms.saturating_sub(at.table_ms) / 1000);
    let most = if timeout_s == 0 { u32::MAX } else { timeout_s };
    lasted_s.saturating_add(left_s).clamp(1, most.into()) as u32
}

/// Returns the disconnect reason for an expired session.
pub fn reason() -> Reason {
    reason::of(Why::SessionTimeout, "the expiry date from RADIUS has passed")
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::PppRow;

    use super::*;

    #[test]
    fn expiry_time_becomes_a_nonzero_timeout_from_session_start() {
        let now = Now { monotonic: Duration::ZERO, table_ms: 110_000, elapsed_ms: 0 };
        let new = SessionRow::default();
        let ppp = PppRow { opened_ms: 10_000, ..PppRow::default() };
        let open = SessionRow { ppp: Some(ppp), ..new.clone() };
        assert_eq!(as_timeout(50, 0, &open, now), 150);
        assert_eq!(as_timeout(50, 120, &open, now), 120);
        assert_eq!(as_timeout(0, 0, &new, now), 1);
        assert_eq!(as_timeout(1 << 32, 0, &new, now), u32::MAX);
    }
}
