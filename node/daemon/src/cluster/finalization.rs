//! Finalizes an upgrade: raises the session table's format version beyond the one that the previous release
//! can read, on an operator's command or when `[node] auto_finalize` has passed.
//!
//! A new cluster has nothing to roll back to, and is raised as soon as every member has started.
//!
//! Every member is queried first (a survey). The member's version as recorded in Raft is not enough, because
//! the member may since have been stopped for a rollback.

mod countdown;
mod stored;

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use holdfast_api::{ApiError, ErrorCode, EventKind, Finalized, PendingFinalization};
use holdfast_cluster::commands::Raise;
use holdfast_cluster::limits::{COMMAND_VERSION, MINIMUM_VERSION};
use holdfast_cluster::replica::{Replica, VersionCeiling};
use holdfast_cluster::{ApplyResult, NodeId};
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_monitoring::http::exposition::MetricsPageBuilder;
use holdfast_table::ProposalReplyTarget;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use self::countdown::{AutoFinalizeTime, FinalizationBlocker, FinalizationPollResult, FinalizationReadiness};
use self::stored::StoredCountdown;
use super::member_rpc::{MemberRequest, MemberRpc};
use crate::NodeBackend;

/// The features that wait for the finalization of this release's table version.
const WAITING_FEATURES: [&str; 7] = [
    "dhcpv6-addresses",
    "several-ipv6-prefixes",
    "ds-lite-tunnel-name",
    "maintenance",
    "event-replay",
    "blackholes",
    "intercepts",
];

/// The labels of the metric `finalization_waiting` for features that wait no longer.
const EARLIER_FEATURES: [&str; 9] = [
    "ride-through",
    "backup-lines",
    "bonding",
    "quotas",
    "vrfs",
    "route-tags",
    "unverified-sessions",
    "stored-expiry-dates",
    "stored-nas-attributes",
];

/// How often each member asks the others while a finalization is pending.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the table's thread may take to show that it is working.
const TABLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the new version may take to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);

/// This node's state for finalizing an upgrade.
#[derive(Debug)]
pub struct UpgradeFinalizer {
    state: Mutex<FinalizerState>,
    members: OnceLock<Weak<MemberRpc>>,
}

#[derive(Debug)]
struct FinalizerState {
    stored: StoredCountdown,
    last_survey: Option<FinalizationPollResult>,
}

impl UpgradeFinalizer {
    /// The channel to the other members; `None` while the node starts or stops.
    pub(crate) fn members(&self) -> Option<Arc<MemberRpc>> {
        self.members.get().and_then(Weak::upgrade)
    }

    /// Reads the stored countdown, and caps the table version that `replica` may reach without a
    /// finalization, so that a rollback stays possible.
    pub fn open(config: &Config, replica: &mut Replica) -> Self {
        let (node, table) = (&config.node, replica.table());
        let mut stored = StoredCountdown::read(&node.data_dir, table.incarnation(node.id).unwrap_or(0));
        // An empty table with this node as a voter means a new cluster. A node that joins an existing cluster
        // also starts empty, but not as a voter.
        if table.known_nodes().next().is_none() && replica.members().voters.contains(&node.id) {
            stored.is_founder = true;
        }
        replica.set_version_ceiling(match stored.is_founder {
            true => VersionCeiling::AfterFirstRaise(MINIMUM_VERSION),
            false => VersionCeiling::At(MINIMUM_VERSION),
        });
        Self { state: Mutex::new(FinalizerState { stored, last_survey: None }), members: OnceLock::new() }
    }

    /// Executes `holdfast cluster finalize`.
    pub(crate) async fn finalize(&self, shared: &NodeHandles) -> Result<Finalized, ApiError> {
        let refusal =
            |code, why: String| ApiError::new(code, format!("the upgrade was not finalized: {why}"));
        let previous_version = shared.table.published().version();
        if previous_version < COMMAND_VERSION {
            let all = self.members();
            let all = all
                .ok_or_else(|| refusal(ErrorCode::Unavailable, "this node is starting or stopping".into()))?;
            survey(&all).await.map_err(|blocker| refusal(ErrorCode::Unavailable, blocker.to_string()))?;
            raise_table_version(&all.backend, "operator").await?;
        }
        let features =
            WAITING_FEATURES.iter().filter(|_| previous_version < COMMAND_VERSION).map(ToString::to_string);
        Ok(Finalized { previous_version, table_version: COMMAND_VERSION, features: features.collect() })
    }

    /// This node's answer in a survey.
    pub(crate) async fn report(&self, shared: &NodeHandles) -> FinalizationReadiness {
        let blocker = own_obstacle(shared).await;
        let stored = self.state().stored;
        FinalizationReadiness {
            version: COMMAND_VERSION,
            is_founder: stored.is_founder,
            remaining: stored.countdown.remaining(shared.config.load().node.auto_finalize.0),
            obstacle: blocker,
        }
    }

    /// Returns the state of the pending finalization, or `None` if the upgrade is finalized.
    pub(crate) fn pending(&self, shared: &NodeHandles) -> Option<PendingFinalization> {
        let table_version = shared.table.published().version();
        let remaining = match self.state().last_survey {
            Some(Ok(AutoFinalizeTime::In(time))) => Ok(time),
            Some(Ok(AutoFinalizeTime::Never(node))) => {
                Err(format!("[node] auto_finalize is \"never\" on node {node}"))
            }
            Some(Err(blocker)) => Err(blocker.to_string()),
            None => Err("this node has only just started".to_owned()),
        };
        let remaining_seconds = remaining.as_ref().ok().map(Duration::as_secs);
        (table_version < COMMAND_VERSION).then(|| PendingFinalization {
            table_version,
            target_version: COMMAND_VERSION,
            remaining_seconds,
            deadline_unix_s: remaining_seconds.map(|time| clock::unix().as_secs().saturating_add(time)),
            reason: remaining.err().unwrap_or_default(),
            waiting_features: WAITING_FEATURES.map(String::from).into(),
            is_new_cluster: self.state().stored.is_founder,
        })
    }

    pub(crate) fn metrics(&self, out: &mut MetricsPageBuilder, shared: &NodeHandles) {
        let pending = self.pending(shared);
        let help = "1 while an upgrade is not finalized and can be rolled back.";
        out.gauge("finalization_pending", help, &[], u8::from(pending.is_some()));
        let pending = pending.unwrap_or_default();
        let help = "When the upgrade is finalized automatically, in Unix seconds; 0 if there is no deadline.";
        out.gauge("finalization_deadline_timestamp_seconds", help, &[], pending.deadline_unix_s.unwrap_or(0));
        for name in WAITING_FEATURES.into_iter().chain(EARLIER_FEATURES) {
            let help = "1 while this feature waits for the finalization of an upgrade.";
            out.gauge(
                "finalization_waiting",
                help,
                &[("feature", name)],
                u8::from(pending.waiting_features.iter().any(|it| it == name)),
            );
        }
    }

    fn state(&self) -> MutexGuard<'_, FinalizerState> {
        self.state.lock()
    }
}

/// Whether the data directory comes from an earlier release and the upgrade is not finalized. The node need not run.
pub fn is_upgrade_pending(data_dir: &Path) -> bool {
    StoredCountdown::of_this_release(data_dir).is_some_and(|stored| !stored.is_founder)
}

/// Runs the countdown until the upgrade is finalized. Spawn it as a task.
pub(crate) async fn run_countdown(all: Arc<MemberRpc>) {
    let (shared, this) = (&all.backend.shared, &all.backend.process.finalization);
    let published = shared.table.published();
    let directory = || shared.config.load().node.data_dir.clone();
    let write = |stored: StoredCountdown| {
        let directory = directory();
        spawn_blocking(move || stored.write(&directory))
    };
    this.members.get_or_init(|| Arc::downgrade(&all));
    this.state().stored.incarnation = published.incarnation();
    let mut written = this.state().stored;
    if published.version() < COMMAND_VERSION {
        let _ = write(written).await;
    }
    while published.version() < COMMAND_VERSION {
        let survey = survey(&all).await;
        if survey == Ok(AutoFinalizeTime::In(Duration::ZERO))
            && published.leads()
            && let Err(error) = raise_table_version(&all.backend, "auto_finalize").await
        {
            tracing::warn!("{error}");
        }
        let stored = {
            let (mut state, delay) = (this.state(), shared.config.load().node.auto_finalize.0);
            state.stored.countdown.handle_input(clock::since_boot(), delay, survey);
            state.last_survey = Some(survey);
            state.stored
        };
        if stored.countdown.needs_saving(&written.countdown) || stored.is_founder != written.is_founder {
            written = stored;
            let _ = write(written).await;
        }
        sleep(SURVEY_INTERVAL).await;
    }
    let directory = directory();
    spawn_blocking(move || StoredCountdown::remove(&directory));
}

/// Queries every member, including witnesses and learners.
async fn survey(all: &Arc<MemberRpc>) -> FinalizationPollResult {
    let shared = &all.backend.shared;
    let group = || shared.members.iter().flat_map(|members| members.group().all());
    let mut nodes = std::collections::BTreeSet::from_iter(group());
    nodes.insert(shared.table.published().me());
    let asking: JoinSet<_> = nodes.iter().map(|node| query_member(all.clone(), *node)).collect();
    let mut answers = asking.join_all().await;
    let added_meanwhile = group().filter(|node| !nodes.contains(node));
    answers.extend(added_meanwhile.map(|node| (node, Err(FinalizationBlocker::NoAnswer(node)))));
    let is_from_an_upgrade = |(_, answer): &(_, Result<FinalizationReadiness, _>)| match answer {
        Ok(report) => !report.is_founder,
        Err(blocker) => matches!(blocker, FinalizationBlocker::OlderRelease(_)),
    };
    all.backend.process.finalization.state().stored.is_founder &= !answers.iter().any(is_from_an_upgrade);
    countdown::evaluate(answers)
}

async fn query_member(
    all: Arc<MemberRpc>,
    node: NodeId,
) -> (NodeId, Result<FinalizationReadiness, FinalizationBlocker>) {
    // The Hello names an older release even while that member is starting and answers no query.
    let peers = all.backend.shared.members.as_ref().map(|members| members.peers().status());
    let peer = peers.into_iter().flatten().find(|peer| peer.member.id == node && peer.connected.is_some());
    if peer.and_then(|peer| peer.hello).is_some_and(|hello| hello.newest_version < COMMAND_VERSION) {
        return (node, Err(FinalizationBlocker::OlderRelease(node)));
    }
    let answer = all.ask(Some(node), MemberRequest::Finalization).await;
    (node, answer.map_err(|_| FinalizationBlocker::NoAnswer(node)))
}

async fn own_obstacle(shared: &NodeHandles) -> Option<FinalizationBlocker> {
    let (published, members) = (shared.table.published(), shared.members.as_ref());
    // Never finalize with a failed session table, because that failure is a reason to roll back.
    let is_working = timeout(TABLE_TIMEOUT, shared.table.peek(|_| ())).await == Ok(Some(()));
    if shared.engine.gate.closing.load(Relaxed) || members.is_some_and(|members| members.is_any_stopping()) {
        return Some(FinalizationBlocker::MemberStopping);
    }
    if !is_working
        || published.status().leader_id == NodeId::NONE
        || members.is_some_and(|members| members.lacks_quorum())
    {
        return Some(FinalizationBlocker::NotInSync(published.me()));
    }
    // After a downgrade of the package, the newer process keeps running until its turn to restart, or
    // indefinitely if the older release rejects a configuration key.
    let is_replaced =
        std::env::current_exe().is_ok_and(|path| path.to_string_lossy().ends_with(" (deleted)"));
    is_replaced.then_some(FinalizationBlocker::BinaryReplaced(published.me()))
}

async fn raise_table_version(backend: &NodeBackend, cause: &str) -> Result<(), ApiError> {
    let (version, (waiter, result)) = (COMMAND_VERSION, oneshot::channel());
    backend.shared.table.propose(ProposalReplyTarget::Waiter(waiter), Raise { version });
    let Ok(Ok(ApplyResult::Accepted { .. })) = timeout(COMMIT_TIMEOUT, result).await else {
        let text = "the finalization was not confirmed in time, but may still take effect; do not roll back until \
                    \"holdfast status\" on the leader shows the outcome";
        return Err(ApiError::unavailable(text));
    };
    if backend.process.finalization.state().stored.is_founder {
        return Ok(());
    }
    tracing::info!(version, cause, "finalized the upgrade; a rollback is no longer possible");
    let text = format!("the upgrade to table version {version} was finalized (cause: {cause})");
    backend.process.history.timeline().record(EventKind::Upgrade.event("finalized", text));
    Ok(())
}
