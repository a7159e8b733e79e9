//! Starts the background tasks of a node that has become ready, and connects the management endpoints to it.

use std::sync::Arc;
use std::time::Duration;

use holdfast_accounting::{DirectAccountingClient, DirectOrRelayedClient};
use holdfast_api as api;
use holdfast_daemon::cluster::member_rpc::MemberRpc;
use holdfast_daemon::watchers::frozen_member_poll;
use holdfast_daemon::watchers::readiness::ReadinessSources;
use holdfast_daemon::watchers::spawn_watchers;
use holdfast_daemon::{NodeBackend, NodeHealth, StopReason, systemd_status};
use holdfast_io::tasks::{Phase, Task};
use holdfast_monitoring::background::spawn_recorders;
use holdfast_telemetry::metrics::Metrics;
use holdfast_telemetry::throttled;
use tokio::sync::mpsc;

use super::management_endpoints::ManagementEndpoints;
use super::start::RunningNode;
use crate::aggregates;

/// How long the control socket waits after an error, which is most likely a lack of file descriptors.
const SOCKET_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) fn spawn(node: &mut RunningNode, backend: &Arc<NodeBackend>, stop: mpsc::Sender<StopReason>) {
    let RunningNode { shared, process, front, tasks, coa, .. } = node;
    if let Some(text) = process.unsupervised() {
        tracing::warn!("{text}");
    }
    let socket = (front.clone(), backend.clone(), shared.metrics.clone());
    tasks.add(Phase::Stopping, Task::essential("control-socket").spawn(&socket, serve_control_socket));

    let servers = DirectAccountingClient::new(shared.config.clone(), shared.radius.clone());
    let client = DirectOrRelayedClient::new(shared.common.clone(), servers);
    holdfast_accounting::spawn_tasks(tasks, &shared.common, &process.checkpoint, Arc::new(client));

    let sources = process.sources(shared);
    spawn_watchers(tasks, shared, &sources, process);
    spawn_recorders(tasks, shared, &process.history, &process.quality);
    tasks.spawn(Task::essential("freeze"), &(sources, stop), stop_when_freeze_ends);
    tasks.spawn(Task::essential("aggregate-reloads"), &shared.common, aggregates::regroup_after_reloads);

    let all_members = MemberRpc::start(backend.clone());
    holdfast_daemon::background::spawn(tasks, &all_members, std::mem::take(coa));
    if let Some(web) = &front.web {
        web.hand_over(all_members);
    }
    let health = Arc::new(NodeHealth::new(shared.clone(), process.clone()));
    tasks.add(Phase::Stopping, Task::optional("systemd").spawn(&health, systemd_status::report_periodically));
    front.hand_over(health);
}

async fn serve_control_socket(
    (front, backend, metrics): (Arc<ManagementEndpoints>, Arc<NodeBackend>, Arc<Metrics>),
) {
    while let Err(error) = api::serve(&front.listener, backend.clone(), metrics.clone()).await {
        throttled!(error, %error, "cannot serve the control socket; retrying");
        tokio::time::sleep(SOCKET_RETRY_DELAY).await;
    }
}

async fn stop_when_freeze_ends((sources, stop): (ReadinessSources, mpsc::Sender<StopReason>)) {
    if let Some(why) = frozen_member_poll::run_until_exit(sources).await {
        // A node that is already stopping needs no second reason.
        let _ = stop.send(StopReason::Broken(why)).await;
    }
}
