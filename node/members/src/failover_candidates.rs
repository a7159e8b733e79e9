//! Tracks the members that could take over from this node, according to their latest heartbeats.
//!
//! The peers thread records these members, so the list stays current even if the table thread, which runs the
//! failure detector, hangs.

use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::liveness::{Health, Report};
use holdfast_cluster::reachability::Extent;
use parking_lot::Mutex;

use super::latest_by_member::LatestByMember;

/// How long a report is valid. It covers the election of a new leader.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);

/// The latest health report of each member.
#[derive(Debug, Default)]
pub struct FailoverCandidates(Mutex<LatestByMember<Report>>);

impl FailoverCandidates {
    /// Records the report in a heartbeat or its acknowledgement.
    pub fn note(&self, now: Duration, from: NodeId, octets: &[u8]) {
        if let Some(report) = Report::of_probe(octets) {
            self.0.lock().insert(now, from, report);
        }
    }

    /// The best reachability of the LACs and the core among the members that serve subscribers and whose
    /// threads neither stall nor hang.
    pub fn best(&self, now: Duration, serves: impl Fn(NodeId) -> bool) -> Option<Extent> {
        let reports = self.reports(now).into_iter();
        let fit = reports.filter(|(node, report)| !report.health.is_sick() && serves(*node));
        fit.map(|(_, report)| report.extent).max()
    }

    /// Like [`Self::best`], but also leaves out the unsteady members.
    pub fn best_well(&self, now: Duration, serves: impl Fn(NodeId) -> bool) -> Option<Extent> {
        let reports = self.reports(now).into_iter();
        let well = reports.filter(|(node, report)| report.health == Health::Well && serves(*node));
        well.map(|(_, report)| report.extent).max()
    }

    /// Returns the unexpired reports.
    pub fn reports(&self, now: Duration) -> Vec<(NodeId, Report)> {
        self.0.lock().recent(now, REPORT_LIFETIME).map(|(node, report)| (node, *report)).collect()
    }
}
