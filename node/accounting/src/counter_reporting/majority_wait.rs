//! Makes Stops and Interim-Updates wait until a majority of the members has answered for the sessions'
//! counters.

use std::time::Duration;

use holdfast_io::clock;
use holdfast_telemetry::metrics::Counter;
use tokio::time::sleep;

use super::CounterCheckpoint;
use holdfast_members::traffic::TrafficTotals;
use holdfast_members::traffic::interim_totals::InterimTotals;

/// How long Stop records wait for a majority of the members to send their counters. After that, a node that
/// is in sync with the leader sends the Stops anyway.
const GATHER_TIMEOUT: Duration = Duration::from_secs(10);
const GATHER_PAUSE: Duration = Duration::from_millis(250);
/// Totals that still rise after this many queries belong to sessions that another node bills by now.
const INTERIM_QUERIES_MAX: usize = 3;

impl CounterCheckpoint {
    /// Returns the counters for Interim-Updates of these sessions. They are no lower than in any earlier
    /// record, and a majority of the members has stored them. Returns `None` if no majority has confirmed them.
    pub(crate) async fn interim_totals(&self, ids: &[&str]) -> Option<Vec<TrafficTotals>> {
        let mut batch = InterimTotals::propose(&self.reports, ids.iter().map(|id| (*id, self.totals(id))));
        for _ in 0..INTERIM_QUERIES_MAX {
            if !self.query(ids).await {
                break;
            }
            if batch.confirm(&self.reports) {
                return Some(batch.totals.into_iter().map(|(_, totals)| totals).collect());
            }
        }
        None
    }

    /// Fetches the other members' counters for these ended sessions. Returns `false` if their Stops must
    /// wait.
    pub(crate) async fn gather(&self, ids: &[&str]) -> bool {
        let deadline = clock::since_boot() + GATHER_TIMEOUT;
        while !self.query(ids).await && clock::since_boot() < deadline {
            let has_lease = self.common.members.as_ref().is_some_and(|members| members.has_lease());
            sleep(GATHER_PAUSE).await;
            if !has_lease {
                return false;
            }
        }
        true
    }

    async fn query(&self, ids: &[&str]) -> bool {
        holdfast_planted_bugs::task_panic::strike("accounting-job");
        let Some(members) = &self.common.members else {
            return true;
        };
        let has_majority = members.query_counters(ids).await;
        self.common.metrics.add(Counter::CounterQueriesFailed, u64::from(!has_majority));
        has_majority
    }
}
