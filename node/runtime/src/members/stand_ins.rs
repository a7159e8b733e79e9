//! The members that could serve in this node's place, according to their latest probes.
//!
//! The peers thread records these members, so the list stays current while the table thread, and with it the failure
//! detector, hangs.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::liveness::Report;

/// A report counts for this long, which covers the election of a new leader.
const LIFE: Duration = Duration::from_secs(3);

/// See the module.
#[derive(Debug, Default)]
pub struct StandIns(Mutex<BTreeMap<NodeId, (Duration, Report)>>);

impl StandIns {
    /// A probe or an acknowledgement has arrived.
    pub fn note(&self, now: Duration, from: NodeId, octets: &[u8]) {
        if let Some(report) = Report::of_probe(octets) {
            self.0
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(from, (now, report));
        }
    }

    /// The current reports.
    pub fn reports(&self, now: Duration) -> Vec<(NodeId, Report)> {
        let mut reports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        reports.retain(|_, (at, _)| now < *at + LIFE);
        reports
            .iter()
            .map(|(node, (_, report))| (*node, *report))
            .collect()
    }
}
