//! The shared state of ride-through, in which a node without a quorum keeps tunnels alive by acknowledging
//! and discarding their control messages. Afterwards, an audit checks which sessions still exist.
//!
//! The health monitor writes whether to ride through, and the table's thread records the outages.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::records::AuditDue;
use holdfast_lns::ride_through::decision::{DELAY, RideThroughDecision, RideThroughMode};
use holdfast_lns::ride_through::liveness_audit;
use holdfast_protocol::TunnelId;
use parking_lot::Mutex;

use super::discarded_messages::DiscardedMessages;

/// For this long after an outage, every tunnel is treated as under audit. By then each tunnel's own row
/// records that an audit is due.
const MARKING_TIME: Duration = Duration::from_secs(60);

/// The latest decision and the latest outage.
#[derive(Debug, Default)]
pub struct SharedRideThroughState {
    state: Mutex<RideThroughState>,
    pub discarded: Arc<DiscardedMessages>,
}

#[derive(Debug, Default)]
struct RideThroughState {
    decision: RideThroughDecision,
    /// The total length of all outages at the last check: the difference between the table's two clocks, only
    /// one of which counts time without a leader.
    missed_ms: Option<u64>,
    outage: Option<AuditDue>,
}

impl SharedRideThroughState {
    /// Publishes a decision, and returns the previous mode.
    pub fn decide(&self, decision: RideThroughDecision) -> RideThroughMode {
        std::mem::replace(&mut self.state.lock().decision, decision).mode
    }

    /// The latest decision.
    pub fn decision(&self) -> RideThroughDecision {
        self.state.lock().decision.clone()
    }

    /// Returns the audit that a recent outage of the whole cluster requires. `elapsed_ms` is the current time
    /// on the table's clock that includes outages.
    pub fn recent_outage(&self, elapsed_ms: u64) -> Option<AuditDue> {
        let state = self.state.lock();
        let is_recent = |outage: &AuditDue| elapsed_ms < outage.begun_ms + MARKING_TIME.as_millis() as u64;
        state.outage.filter(|outage| state.decision.is_enabled && is_recent(outage))
    }

    /// The audit that a tunnel is undergoing or is about to undergo.
    pub fn audit_of(&self, table: &Table, tunnel: TunnelId) -> Option<AuditDue> {
        let mark = table.tunnel(tunnel).and_then(|tunnel| tunnel.row().notes.audit_due);
        mark.into_iter().chain(self.recent_outage(table.elapsed_ms())).reduce(liveness_audit::merge)
    }

    /// Detects an outage from the table's clocks, so that nodes which were down learn of it too.
    pub(super) fn detect_outage(&self, table: &Table) {
        let (mut state, elapsed_ms) = (self.state.lock(), table.elapsed_ms());
        let missed_ms = elapsed_ms.saturating_sub(table.now_ms());
        let outage_ms = missed_ms.saturating_sub(state.missed_ms.replace(missed_ms).unwrap_or(missed_ms));
        if Duration::from_millis(outage_ms) >= DELAY {
            state.outage = Some(AuditDue { since_ms: elapsed_ms - outage_ms, begun_ms: elapsed_ms });
        }
    }
}
