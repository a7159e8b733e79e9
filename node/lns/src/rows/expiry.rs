//! The wall-clock date at which a session ends.
//!
//! It is stored apart from the session timeout, so that a CoA-Request for one of them cannot lift the other.
//! Also, the timeout runs on the replicated clock, which stops while the cluster has no leader, and such an
//! outage must not postpone the date.

use std::time::Duration;

use holdfast_cluster::records::{Reason, Why};

use crate::reason;

/// The longest time until a session's date is compared with the wall clock again, which may have been set meanwhile.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// How long a session may wait until it compares its date with the wall clock again; zero if the date has passed.
pub fn time_until_recheck(date_unix_s: u64, unix: Duration) -> Duration {
    Duration::from_secs(date_unix_s).saturating_sub(unix).min(RECHECK_INTERVAL)
}

/// Returns the disconnect reason for an expired session.
pub fn reason() -> Reason {
    reason::of(Why::SessionTimeout, "the expiry date from RADIUS has passed")
}
