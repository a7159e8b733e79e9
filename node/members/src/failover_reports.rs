//! Passes the failovers that this node has carried out as the leader from the table's thread to the timeline.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::NodeId;
use parking_lot::Mutex;

use super::Members;

/// The reassignment of a member's tunnel groups.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    pub from: NodeId,
    /// What is wrong with that member, such as `is down`.
    pub cause: &'static str,
    pub sessions: u64,
    /// When the leader proposed it, since 1970.
    pub at: Duration,
}

/// The last failover of each member, until it is taken.
#[derive(Debug, Default)]
pub(crate) struct FailoverReports(Mutex<BTreeMap<NodeId, Failover>>);

impl Members {
    /// Returns the failovers since the last call.
    pub fn take_failovers(&self) -> Vec<Failover> {
        std::mem::take(&mut *self.failovers.0.lock()).into_values().collect()
    }

    pub fn report_failover(&self, failover: Failover) {
        self.failovers.0.lock().insert(failover.from, failover);
    }
}
