//! Describes an upgrade that is not finalized yet, and so can still be rolled back, for `status`,
//! `cluster status` and the console.

use crate::PendingFinalization;

use super::human;
use super::why_summary::LocalTimeFormatter;

/// Returns one sentence each for the state, the deadline and the features that need finalization.
pub fn lines(pending: &PendingFinalization, clock: LocalTimeFormatter) -> Vec<String> {
    let features = pending.waiting_features.join(", ");
    if pending.is_new_cluster {
        return vec![format!("the new cluster waits until every member has started: {}", pending.reason)];
    }
    let state = format!(
        "not finalized, so a rollback is possible; \"holdfast cluster finalize\" raises the table version from {} to {}",
        pending.table_version, pending.target_version
    );
    let deadline = match pending.deadline_unix_s.zip(pending.remaining_seconds) {
        Some((at, left)) => {
            format!("automatic finalization at {} (in {})", clock.at(at), human::duration(left))
        }
        None => format!("no deadline for automatic finalization: {}", pending.reason),
    };
    let features = (!features.is_empty()).then(|| format!("unavailable until finalization: {features}"));
    [state, deadline].into_iter().chain(features).collect()
}
