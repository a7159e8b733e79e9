//! Warns about members that do not report their traffic counters.

use holdfast_api::{Condition, ConditionCode};
use holdfast_io::clock;

use super::CounterCheckpoint;

/// After this many intervals without a member's report, [`CounterCheckpoint::missing_reports`] warns about
/// it.
const REPORTS_MISSED: u32 = 4;

impl CounterCheckpoint {
    /// Returns a warning for each member whose missing reports delay idle timeouts.
    pub fn missing_reports(&self) -> Vec<Condition> {
        let since = clock::since_boot().saturating_sub(REPORTS_MISSED * self.interval());
        let members = self.common.members.iter().filter(|_| since > self.loaded_at);
        let problem = |node| {
            let text = format!(
                "node {node} does not report its traffic counters, and may still be forwarding: idle timeouts wait \
                 for it, up to the isolation limit; bring it back, or remove it from the cluster"
            );
            ConditionCode::CountersMissing.about(node, text)
        };
        members.flat_map(|members| members.exchange().freshness.silent_since(since)).map(problem).collect()
    }
}
