//! Answers the control socket while the node is not ready yet. The reply to every command says what the node is waiting
//! for.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use holdfast_api::{
    Answer, ApiBackend, ApiError, ClusterOperation, Listener, OperatorAction, Reply, Request, TableFailure,
    TunnelOrSessionId,
};
use holdfast_cluster::NodeId;
use holdfast_config::Config;
use holdfast_daemon::recovery::promotion::{self, PromotionCandidate};
use holdfast_io::process::service_manager;
use holdfast_members::Members;
use holdfast_monitoring::timeline::Timeline;
use holdfast_table::TableHandle;
use holdfast_telemetry::metrics::Metrics;
use tokio::time::sleep;

use super::StartError;

/// A member that can reach the other members is ready within this time.
const STARTUP_GRACE: Duration = Duration::from_secs(5);

/// A node whose table has panicked during start-up reports that for this long before it exits.
const FAILURE_EXIT_DELAY: Duration = Duration::from_secs(5);

/// Tracks what a starting node is waiting for.
#[derive(Debug, Default)]
pub(crate) struct StartupStatus {
    node: NodeId,
    message: ArcSwapOption<String>,
    members: OnceLock<Arc<Members>>,
    loaded: OnceLock<(Config, TableHandle)>,
    failure: OnceLock<TableFailure>,
    timeline: OnceLock<Arc<Timeline>>,
}

impl StartupStatus {
    pub(super) fn new(node: NodeId) -> Self {
        Self { node, ..Self::default() }
    }

    /// Sets and logs the reason for waiting. With `None`, the reason is derived from the state of the
    /// members.
    pub(crate) fn set_wait_reason(&self, text: Option<String>) {
        let changed = self.message.load().as_deref() != text.as_ref();
        if let Some(text) = text.as_ref().filter(|_| changed) {
            tracing::warn!("{text}");
        }
        if changed {
            self.message.store(text.map(Arc::new));
        }
    }

    pub(super) fn set_members(&self, members: Arc<Members>) {
        let _ = self.members.set(members);
    }

    pub(crate) fn set_timeline(&self, timeline: Arc<Timeline>) {
        let _ = self.timeline.set(timeline);
    }

    /// Aborts the startup after a panic of the session table. A delay lets operators and monitoring see the
    /// report in a restart loop.
    pub(super) async fn fail(&self, failure: TableFailure) -> StartError {
        let text = format!(
            "the session table has failed: {}. The node cannot start. {}",
            failure.cause,
            failure.remedy()
        );
        tracing::error!(
            log_index = failure.log_index,
            command = failure.command,
            tunnel = failure.tunnel_id,
            "{text}"
        );
        service_manager::notify_status(&text);
        self.message.store(Some(Arc::new(text.clone())));
        let _ = self.failure.set(failure);
        sleep(FAILURE_EXIT_DELAY).await;
        StartError::TablePanicked(text)
    }

    /// Returns the failure that was passed to [`Self::fail`], if any.
    pub(super) fn failure(&self) -> Option<&TableFailure> {
        self.failure.get()
    }

    /// Whether the node has loaded its table, and can get no further until a frozen member (one whose session
    /// table has panicked) is restarted.
    pub(crate) fn is_waiting_for_frozen_member(&self) -> bool {
        let members = self.members.get().filter(|_| self.failure().is_none());
        members.is_some_and(|members| members.waits_for_frozen(self.node))
    }

    /// Allows the operator to promote this node to a one-member cluster while it waits for a quorum. Call it
    /// once the session table is loaded.
    pub(crate) fn allow_promotion(&self, config: Config, table: TableHandle) {
        let _ = self.loaded.set((config, table));
    }

    pub(super) fn text(&self) -> String {
        let what = match &*self.message.load() {
            Some(message) => message.to_string(),
            None => describe_wait_reason(self.node, self.members.get().map(Arc::as_ref)),
        };
        format!("node {} is not ready: {what}", self.node)
    }
}

/// The control socket's backend during startup. It refuses every command except a promotion and `events`.
struct StartupCommandHandler(Arc<StartupStatus>);

/// Serves the control socket until the future is dropped.
pub(crate) async fn serve_control_socket(
    listener: &Listener,
    waits: Arc<StartupStatus>,
    metrics: Arc<Metrics>,
) -> ! {
    let backend = Arc::new(StartupCommandHandler(waits));
    let ended = holdfast_api::serve(listener, backend, metrics).await;
    tracing::warn!(
        error = ended.err().map(|error| error.to_string()),
        "the control socket is unavailable until the node is ready"
    );
    pending().await
}

/// Reports a waiting cluster member to systemd as started, because the script that started it may have to
/// start the other members next.
pub(crate) async fn unblock_service_manager(is_member: bool) -> ! {
    if !is_member {
        pending::<!>().await
    }
    sleep(STARTUP_GRACE).await;
    service_manager::notify_ready();
    service_manager::notify_status("starting: loading the session table or waiting for the other members");
    loop {
        service_manager::notify_watchdog();
        sleep(STARTUP_GRACE).await;
    }
}

/// Describes why a starting node is not ready, and the remedy.
pub(crate) fn describe_wait_reason(node: NodeId, members: Option<&Members>) -> String {
    match members {
        // A standalone node never has members, and a member has none until it has loaded its table.
        None => "loading its session table: try again in a few seconds".to_owned(),
        Some(members) if members.is_removed(node) && members.group().contains(node) => format!(
            "waiting to be added: this node was removed from the cluster while it was down; run \"holdfast \
             cluster add {node}\" on another node, or stop this node and delete its [[member]] from the \
             configuration of all members"
        ),
        Some(members) if !members.group().contains(node) => {
            format!(
                "waiting to be added to the cluster: run \"holdfast cluster add {node}\" on an existing \
                 member"
            )
        }
        Some(members) if members.waits_for_frozen(node) => {
            let frozen: Vec<_> = members.frozen().keys().map(ToString::to_string).collect();
            format!(
                "waiting for a quorum of the cluster: this node has loaded its session table; restart the next \
                 frozen member with a working binary (frozen: {})",
                frozen.join(", ")
            )
        }
        Some(members) if promotion::advice(node, members).is_some() => {
            "waiting for a quorum of the cluster: start the other node of this pair. If that node has failed and \
             was not promoted before, power it off and run \"holdfast cluster promote --force\" here".to_owned()
        }
        Some(_) => {
            "waiting for a quorum of the cluster: start the other members, or check why they are unreachable"
                .to_owned()
        }
    }
}

impl ApiBackend for StartupCommandHandler {
    async fn handle(&self, request: Request, _after: Option<TunnelOrSessionId>) -> Result<Answer, ApiError> {
        let reply = match request {
            Request::Timeline(query) if let Some(timeline) = self.0.timeline.get() => {
                Reply::Timeline(Box::new(timeline.report(query).await?))
            }
            Request::Cluster { operation: ClusterOperation::Promote { force } }
                if let (Some((config, table)), Some(members)) =
                    (self.0.loaded.get(), self.0.members.get()) =>
            {
                Reply::Cluster(Box::new(PromotionCandidate { config, members, table }.promote(force).await?))
            }
            _ => return Err(ApiError::unavailable(self.0.text())),
        };
        Ok(reply.into())
    }

    fn record_action(&self, action: OperatorAction, failure: Option<&ApiError>) {
        if let (Some(timeline), None) = (self.0.timeline.get(), failure) {
            timeline.record_action(action, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_without_members_does_not_ask_for_a_quorum() {
        let text = StartupStatus::new(NodeId::new(1)).text();
        assert!(text.contains("loading its session table") && !text.contains("quorum"), "{text}");
    }
}
