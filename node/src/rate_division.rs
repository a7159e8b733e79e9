//! The thread that divides the sessions' rates among the members. It connects [`RateDivider`], which makes the
//! decisions, to the packet path and the other members. A standalone node does not have this thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_dataplane::ledger::CacheLine;
use holdfast_dataplane::rate::division::{
    MEASURED_MAX, PeerUsage, RateDivider, RateSample, RateSamples, STEP_INTERVAL, UsageReport,
};
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_members::Members;
use holdfast_members::peers::Frame;
use holdfast_members::topics::{Topic, TopicListener};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use parking_lot::Mutex;

/// The XDP program applies the parts for this long after a step, so that a dead daemon leaves no session throttled.
const PART_LIFETIME: Duration = Duration::from_secs(1);

/// Handle of the thread. Dropping the handle stops the thread.
#[derive(Debug)]
pub(crate) struct DivisionThread {
    _keep: mpsc::Sender<()>,
}

/// Starts the thread if the node is a member of a cluster.
pub(crate) fn start(common: RuntimeHandles) -> Option<DivisionThread> {
    common.metrics.set_limit(Limit::BusyRates, MEASURED_MAX as u64);
    let members = common.members.clone()?;
    let reports = Arc::new(PeerReports { by_member: Mutex::default(), metrics: common.metrics.clone() });
    members.topics().listen(Topic::RateUsage, reports.clone());
    let mut division = Division { common, members, reports, xdp: None, divider: RateDivider::default() };
    let (keep, kept) = mpsc::channel();
    let spawned = Task::essential("rates").spawn_thread(move || {
        while kept.recv_timeout(STEP_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            division.step();
        }
    });
    spawned.expect("a starting node can create threads");
    Some(DivisionThread { _keep: keep })
}

#[derive(Debug)]
struct PeerReports {
    by_member: Mutex<BTreeMap<NodeId, PeerUsage>>,
    metrics: Arc<Metrics>,
}

impl TopicListener for PeerReports {
    fn on_message(&self, from: NodeId, message: &[u8]) {
        let mut reports = self.by_member.lock();
        if !reports.entry(from).or_default().handle_input(clock::since_boot(), message) {
            self.metrics.count(Counter::RateReportsDropped);
        }
    }
}

struct Division {
    common: RuntimeHandles,
    members: Arc<Members>,
    reports: Arc<PeerReports>,
    xdp: Option<RateSamples<&'static [CacheLine]>>,
    divider: RateDivider,
}

impl Division {
    fn step(&mut self) {
        let (samples, now) = (self.take_samples(), clock::since_boot());
        let (peers, members) = (self.current_reports(now), self.members.alive().len());
        let RuntimeHandles { directory, metrics, .. } = &self.common;
        let find = |(tunnel, session)| Some(directory.session(tunnel, session)?.shared);
        let step = self.divider.step(now, samples, members, &peers, find);
        if let Some(xdp) = self.xdp {
            xdp.expire_parts_at(now + PART_LIFETIME);
        }
        for message in step.report.iter().flat_map(UsageReport::encode) {
            for to in self.members.peers().connected() {
                if !self.members.is_witness(to) {
                    self.members.peers().send(to, Frame::Message(Topic::RateUsage.encode(&message)));
                }
            }
        }
        metrics.set_current(Limit::BusyRates, step.measured as u64);
        metrics.add(Counter::RatesDivided, step.newly_divided);
        if step.is_full {
            metrics.hit(Limit::BusyRates);
        }
    }

    fn take_samples(&mut self) -> Vec<RateSample> {
        let (dataplane, mut samples) = (&self.common.dataplane, Vec::new());
        self.xdp = self.xdp.or_else(|| dataplane.fast()?.rate_samples());
        let dropped = dataplane.rate_samples().map_or(0, |slow| slow.drain(&mut samples))
            + self.xdp.map_or(0, |fast| fast.drain(&mut samples));
        self.common.metrics.add(Counter::RateSamplesDropped, dropped);
        samples
    }

    fn current_reports(&self, now: Duration) -> Vec<Arc<UsageReport>> {
        let reports = self.reports.by_member.lock();
        let alive = reports.iter().filter(|(node, _)| self.members.is_alive(**node));
        alive.filter_map(|(_, usage)| usage.current(now)).collect()
    }
}
