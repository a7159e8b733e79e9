//! Supplies the content of the HTTP endpoints for liveness, readiness and metrics.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::rolling_restart;
use crate::watchers::frozen_member_poll;
use crate::watchers::readiness::ServiceProblem;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_lns::tunnel::CallRefusal;
use holdfast_members::Members;
use holdfast_members::fitness::MissingCapability;
use holdfast_monitoring::http::MonitoringSource;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::backend::ProcessState;
use super::prometheus;

/// The table's thread normally replies within milliseconds. If it takes longer than this, the node is not
/// ready. Health probes usually time out after one second.
const TABLE_REPLY_TIMEOUT: Duration = Duration::from_millis(700);

/// Answers the liveness, readiness and metrics requests for this node.
#[derive(Debug)]
pub struct NodeHealth {
    shared: Arc<NodeHandles>,
    process: Arc<ProcessState>,
    /// Since when the table's thread has not answered.
    hangs_since: Mutex<Option<Instant>>,
}

impl NodeHealth {
    pub fn new(shared: Arc<NodeHandles>, process: Arc<ProcessState>) -> Self {
        Self { shared, process, hangs_since: Mutex::default() }
    }

    /// Returns for how long the table's thread has been unresponsive, or `None` if it responds.
    async fn table_hangs(&self) -> Option<Duration> {
        let result = timeout(TABLE_REPLY_TIMEOUT, self.shared.table.peek(|_| ())).await;
        let mut since = self.hangs_since.lock();
        *since = match result {
            Ok(Some(())) => None,
            _ => since.or_else(|| Instant::now().checked_sub(TABLE_REPLY_TIMEOUT)),
        };
        since.map(|since| since.elapsed())
    }

    /// Returns the name of a stalled thread and the duration of the stall, if there is one.
    fn stalled_thread(&self) -> Option<(String, Duration)> {
        self.process.pulses.late(clock::since_boot())
    }

    /// Returns the reasons why this node accepts no calls although its table is working.
    fn unready_reasons(&self) -> Vec<String> {
        let (shared, node) = (&self.shared, self.shared.config.load().node.id);
        let members = shared.members.as_ref();
        if members.is_some_and(|members| members.is_witness(node)) {
            // A witness serves no subscribers, so it is ready if it can vote.
            let votes =
                |one: &ServiceProblem| matches!(one, ServiceProblem::Isolated | ServiceProblem::NoQuorum(_));
            let problems = self.process.hindrances(shared).into_iter().filter(votes);
            return problems.map(|one| one.text()).collect();
        }
        let problems = self.process.hindrances(shared);
        let refused = shared.engine.all_calls_refused().map(|why| refusal(why).to_owned());
        refused
            .into_iter()
            .chain(membership_reasons(shared))
            .chain(problems.iter().map(ServiceProblem::text))
            .collect()
    }
}

/// Why a healthy member is not ready. These are no problems, so `holdfast status` shows them separately.
pub(crate) fn membership_reasons(shared: &NodeHandles) -> Vec<String> {
    let (published, node) = (shared.table.published(), shared.config.load().node.id);
    let members = shared.members.as_deref().filter(|members| !members.is_witness(node));
    let behind =
        (!published.caught_up()).then(|| "this node has not caught up with the session table yet".to_owned());
    let is_idle = |members: &&Members| members.is_removed(node) || published.own_groups().next().is_none();
    let without_groups = members.filter(is_idle).map(|members| match () {
        () if members.is_removed(node) => "this node was removed from the cluster".to_owned(),
        () if published.is_in_maintenance(node) => MissingCapability::Maintenance.text("this node"),
        () if rolling_restart::awaits_share(members) => {
            "this node owns no tunnel groups yet; it takes its share by itself once it is healthy, which after a failure \
             takes at least a minute"
                .to_owned()
        }
        () => format!("this node owns no tunnel groups; run \"holdfast cluster undrain {node}\" to give it its share"),
    });
    behind.into_iter().chain(without_groups).collect()
}

impl MonitoringSource for NodeHealth {
    async fn unwell(&self) -> Vec<String> {
        let thread = self.process.pulses.dead(clock::since_boot());
        thread.map(stalled_thread_message).into_iter().collect()
    }

    async fn unready(&self) -> Vec<String> {
        if let Some(failure) = self.shared.table.published().frozen() {
            return vec![frozen_member_poll::text(failure)];
        }
        match self.table_hangs().await {
            Some(hangs) => vec![hung_table_message(hangs)],
            None => self
                .stalled_thread()
                .map(stalled_thread_message)
                .into_iter()
                .chain(self.unready_reasons())
                .chain(crate::background::unready_reasons())
                .collect(),
        }
    }

    async fn metrics(&self) -> String {
        let is_ready = self.unready().await.is_empty();
        prometheus::render(&self.shared, &self.process, is_ready).await
    }
}

const fn refusal(why: CallRefusal) -> &'static str {
    match why {
        CallRefusal::ShuttingDown => "this node is shutting down",
        CallRefusal::NoTun => "this node has no TUN interface, so it refuses calls; see \"holdfast status\"",
        CallRefusal::NodeSessions => "the session limit is reached: raise [l2tp] max_sessions and reload",
        CallRefusal::DiskFull => {
            "the disk of the data directory is full, so this node refuses calls; free some space"
        }
        CallRefusal::NotAllowed | CallRefusal::OutgoingCallsOff | CallRefusal::NumberNotAllowed => {
            "a LAC is not allowed"
        }
        CallRefusal::ProfileSessions | CallRefusal::TunnelSessions | CallRefusal::NoSessionId => {
            "a LAC has reached one of its limits"
        }
    }
}

fn stalled_thread_message((thread, silent): (String, Duration)) -> String {
    let seconds = silent.as_secs_f32();
    format!(
        "thread {thread} has not run for {seconds:.1} s: check the host for CPU starvation or a stalled disk"
    )
}

fn hung_table_message(hangs: Duration) -> String {
    let seconds = hangs.as_secs_f32();
    format!("the session table has not responded for {seconds:.1} s: check for a stalled disk")
}
