//! The problems of the whole cluster: lists them, dismisses them, and exports them as metrics.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{ApiError, ClusterOperation, Condition, ConditionCode, NodeStatus, SessionInfo};
use holdfast_cluster::NodeId;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::latest_by_member::{LatestByMember, MemberState, Retention};
use holdfast_monitoring::http::exposition::MetricsPageBuilder;
use holdfast_monitoring::timeline::ProblemRecorder;
use holdfast_telemetry::names;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{status_warnings, why};
use crate::{NodeBackend, ProcessState};

const INTERVAL: Duration = Duration::from_secs(5);
const EARLY_SIGNS_INTERVAL: Duration = Duration::from_millis(500);
/// The LACs' statistics are queried less often, because the query reads the other members' disks.
const LAC_INTERVAL: Duration = Duration::from_secs(20);
/// A live member that reports nothing for this long has been rolled back to a release without reports.
const REPORT_LIFETIME: Duration = Duration::from_secs(60);

/// The problems that a query cannot work out on the spot.
#[derive(Debug, Default)]
pub struct ProblemCache {
    reports: Mutex<LatestByMember<Vec<Condition>>>,
    pub(crate) silent_lacs: Mutex<Vec<Condition>>,
    /// The result of the last check, so that a scrape waits for no member.
    latest: watch::Sender<Vec<Condition>>,
}

impl ProblemCache {
    pub(crate) fn note_report(&self, now: Duration, from: NodeId, problems: Vec<Condition>) {
        self.reports.lock().insert(now, from, problems);
    }

    /// Returns the last known problems that impair the other members which serve these sessions.
    pub(crate) fn of_other_owners(&self, me: NodeId, sessions: &[SessionInfo]) -> Vec<String> {
        use ConditionCode::{
            HostState, Hung, Isolated, NoQuorum, NotAnnounced, Stalling, TableFailed, VrfDown,
        };
        let impairs = |it: &Condition, session: &SessionInfo| {
            it.node == session.owner.get()
                && (it.is_any(&[HostState, Hung, Isolated, NoQuorum, NotAnnounced, Stalling, TableFailed])
                    || (it.is_any(&[VrfDown]) && it.subject == session.vrf))
        };
        let latest = self.latest.borrow();
        let found =
            latest.iter().filter(|it| it.node != me.get() && sessions.iter().any(|one| impairs(it, one)));
        found
            .map(|it| format!("node {}, which serves the session, reports that {}", it.node, it.text))
            .collect()
    }

    /// Returns the other members' problems. Those of an unresponsive member stay until it reports or is removed.
    fn reported(&self, now: Duration, members: &[NodeStatus]) -> Vec<Condition> {
        let state = |id| match members.iter().find(|member| member.id == id) {
            Some(member) if member.state == "alive" => MemberState::Alive,
            Some(member) if member.membership != "none" => MemberState::Dead,
            _ => MemberState::Removed,
        };
        let (mut all, mut reports) = (Vec::new(), self.reports.lock());
        for (id, problems) in reports.prune(now, Retention::UntilRemoved(REPORT_LIFETIME), state).iter_mut() {
            let remark = if state(id) == MemberState::Dead { " (the last report of this node)" } else { "" };
            all.extend(problems.iter().map(|it| Condition { text: it.text.clone() + remark, ..it.clone() }));
        }
        all
    }
}

impl NodeBackend {
    /// All current problems, the newest first. The loss of LACs is as of the last [`NodeBackend::lacs`].
    pub async fn current_problems(&self) -> Result<Vec<Condition>, ApiError> {
        let (_, mut all) = status_warnings::node_conditions(&self.shared, &self.process);
        if self.shared.members.is_some() {
            let cluster = self.cluster(ClusterOperation::Show).await?;
            // Skip this node's own conditions, which are already in the list.
            all.extend(cluster.conditions.into_iter().filter(|cond| cond.node == 0));
            all.extend(self.process.problems.reported(clock::since_boot(), &cluster.nodes));
        }
        let (sites, wires) = (self.sites().await?, self.pseudowires().await?);
        all.extend(status_warnings::link_conditions(&self.process, &sites, &wires));
        all.sort_by_key(|cond| Reverse(cond.since_unix_s));
        self.process.problems.latest.send_replace(all.clone());
        Ok(all)
    }

    /// Follows the results of the checks.
    pub fn follow_problems(&self) -> watch::Receiver<Vec<Condition>> {
        self.process.problems.latest.subscribe()
    }
}

/// Checks for problems even if no operator asks, and records the changes in the timeline. Spawn it as a task.
pub(crate) async fn keep_checking(backend: Arc<NodeBackend>) {
    let check_lacs = async {
        loop {
            sleep(LAC_INTERVAL).await;
            let _ = backend.lacs().await;
        }
    };
    let check_silence = async {
        loop {
            sleep(INTERVAL).await;
            super::moved_peers::log(&backend.shared);
            let silent = super::quality::silent_lacs::find(&backend.shared).await;
            *backend.process.problems.silent_lacs.lock() = silent;
        }
    };
    let check_all = async {
        loop {
            let before = early_signs(&backend);
            // After an error, the metrics keep their values.
            let _ = backend.current_problems().await;
            let changed = async {
                while early_signs(&backend) == before {
                    sleep(EARLY_SIGNS_INTERVAL).await;
                }
            };
            let _ = timeout(INTERVAL, changed).await;
        }
    };
    tokio::join!(record_changes(&backend), check_lacs, check_silence, check_all);
}

/// What is cheap to read, and changes with the problems that may be over before the next regular check.
fn early_signs(backend: &NodeBackend) -> impl PartialEq + use<> {
    let members = backend.shared.members.as_ref().map(|it| (it.alive(), it.lacks_quorum()));
    let outages = backend.process.history.outages().outages();
    (members, Vec::from_iter(outages.iter().map(|it| (it.identity(), it.subscribers))))
}

/// Records the result of every check, including those for an operator.
async fn record_changes(backend: &NodeBackend) {
    let recorder = Arc::new(Mutex::new(ProblemRecorder::new(backend.process.history.timeline().clone())));
    let mut latest = backend.follow_problems();
    while latest.changed().await.is_ok() {
        let (recorder, problems) = (recorder.clone(), latest.borrow_and_update().clone());
        holdfast_io::tasks::blocking(move || recorder.lock().update(&problems)).await;
        sleep(EARLY_SIGNS_INTERVAL).await;
    }
}

pub(crate) async fn dismiss(
    backend: &NodeBackend,
    subject: &str,
    code: Option<&str>,
) -> Result<Vec<Condition>, ApiError> {
    let problems = select(backend.current_problems().await?, subject, code)?;
    for (_, reported) in backend.process.problems.reports.lock().iter_mut() {
        reported.retain(|it| problems.iter().all(|dismissed| dismissed.identity() != it.identity()));
    }
    let monitor = backend.process.history.outages().clone();
    why::blocking(move || {
        monitor.dismiss(&problems);
        Ok(problems)
    })
    .await
}

/// Exports a series for every code, even if it is 0, so that an alert can refer to it before it first occurs.
pub(crate) fn metrics(out: &mut MetricsPageBuilder, shared: &NodeHandles, process: &ProcessState) {
    let (me, outages) = (shared.config.load().node.id.get(), process.history.outages().outages());
    let latest = process.problems.latest.borrow();
    let others = latest.iter().filter(|it| !it.is_outage() && [0, me].contains(&it.node));
    for (code, _) in ConditionCode::ALL {
        let count = others.clone().chain(&outages).filter(|it| it.code == *code).count() as u64;
        out.gauge(
            "problems",
            "Current problems of this node and of the whole cluster.",
            &[("code", *code)],
            count,
        );
    }
    for code in ConditionCode::OUTAGES.map(ConditionCode::name) {
        let count: u64 = outages.iter().filter(|it| it.code == code).filter_map(|it| it.subscribers).sum();
        out.gauge(
            "problem_subscribers",
            "Subscribers of the whole cluster whom the current outages affect.",
            &[("code", code)],
            count,
        );
    }
}

/// Selects the problems to dismiss. A LAC's host name or address is enough if it is unique.
fn select(
    mut problems: Vec<Condition>,
    subject: &str,
    code: Option<&str>,
) -> Result<Vec<Condition>, ApiError> {
    problems.retain(|it| it.is_dismissible() && code.is_none_or(|code| it.code == code));
    let is_exact = problems.iter().any(|it| it.subject == subject);
    problems.retain(|it| match it.subject.rsplit_once('@') {
        Some((host, address)) if !is_exact && !subject.is_empty() => {
            host.eq_ignore_ascii_case(subject) || address == subject
        }
        _ => it.subject == subject,
    });
    let Some(first) = problems.first() else {
        let text = format!(
            "\"{}\" has no such problem that can be dismissed; see \"holdfast problems\"",
            names::printable(subject)
        );
        return Err(ApiError::not_found(text));
    };
    if problems.iter().any(|it| it.subject != first.subject) {
        let text = format!(
            "several LACs match; select one by its host name and address, such as {}",
            names::printable(&first.subject)
        );
        return Err(ApiError::bad_request(text));
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use holdfast_api::ConditionCode::{DiskLow, LacLoss, LacOutage, SiteDown};
    use holdfast_api::ErrorCode;

    use super::*;

    #[test]
    fn problems_of_an_unresponsive_member_stay_until_it_is_removed() {
        let (cache, id) = (ProblemCache::default(), NodeId::new(2));
        cache.note_report(Duration::ZERO, id, vec![DiskLow.with("low")]);
        let count = |seconds, state: &str, membership: &str| {
            let member = NodeStatus {
                id,
                state: state.into(),
                membership: membership.into(),
                ..NodeStatus::default()
            };
            cache.reported(Duration::from_secs(seconds), &[member]).len()
        };
        assert_eq!(
            [count(9_000, "silent", "voter"), count(9_005, "alive", "voter"), count(9_010, "silent", "none")],
            [1, 1, 0]
        );
    }

    #[test]
    fn dismissing_selects_one_subject() {
        let all = [(LacOutage, "a@::1"), (LacLoss, "a@::1"), (LacOutage, "b@::1"), (SiteDown, "site")]
            .map(|(code, subject)| code.about(subject, ""));
        let count =
            |subject, code| select(all.to_vec(), subject, code).map(|it| it.len()).map_err(|it| it.code);
        assert_eq!([count("A", None), count("a@::1", Some("lac_loss"))], [Ok(2), Ok(1)]);
        assert_eq!(count("::1", None), Err(ErrorCode::BadRequest));
        assert_eq!([count("site", None), count("", None)], [Err(ErrorCode::NotFound); 2]);
    }
}
