//! Assembles a node, runs it and stops it.
//!
//! ```text
//!   open log and table -> TUN, sockets -> packet threads -> table thread -> Take -> take over the fast path
//!     -> Arbiters -> control socket
//! ```
//!
//! `Take` is the Raft command with which this process claims the node's tunnels. The Arbiters are the threads
//! that run the tunnel and session actors.
//!
//! The forwarding tables are filled from the session table before anything else runs. After a restart, data
//! therefore flows again before the first actor starts.

mod bootstrap;
mod cluster_identity_check;
mod control_threads;
mod host_resources;
mod initial_group_claim;
mod kernel_setup;
mod management_endpoints;
mod peer_setup;
mod start;
mod startup_status;
mod stop;

pub use holdfast_operator::ConfigSource;
pub use start::StartError;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::anycast::ParentConnection;
use holdfast_io::process::host;
use holdfast_management::api;
use holdfast_monitoring::history;
use holdfast_monitoring::watchers::reachability::TunState;
use holdfast_monitoring::watchers::reload_on_change::FileWatcher;
use holdfast_monitoring::watchers::thread_health::HealthMonitor;
use holdfast_monitoring::watchers::{
    certificate_log, disk_space, fitness_poll, frozen_member_poll, ipsec_channels, path_mtu_poll_and_warning,
    quota_poll, reachability, readiness, removed_members, unsupported_sections,
};
use holdfast_operator::cluster::member_rpc::MemberRpc;
use holdfast_operator::cluster::{auto_membership, handover, leader_commands, rolling_restart, witness_role};
use holdfast_operator::commands::coa;
use holdfast_operator::queries::{local_diagnosis, trace};
use holdfast_operator::recovery::last_activity::SavedLastPacketTimes;
use holdfast_operator::recovery::{obsolete_data_dir, promotion};
use holdfast_operator::{NodeBackend, NodeHealth, StopReason, systemd_status};
use holdfast_runtime::accounting::{self, DirectAccountingClient, DirectOrRelayedClient};
use holdfast_telemetry::logging::LogLevelHandle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use start::RunningNode;

const LOG_TARGET: &str = "holdfast::server";

/// Runs a node until a signal, a command or a failure stops it. `parent` is the connection to the parent
/// process, if there is one.
///
/// # Errors
/// The node could not start. The message is meant for the operator.
pub fn run(
    config: Config,
    source: ConfigSource,
    log: LogLevelHandle,
    parent: Option<ParentConnection>,
) -> Result<ExitCode, StartError> {
    host::set_private_umask();
    let system = actix::System::new();
    let data_dir = config.node.data_dir.clone();
    let outcome = system.block_on(async move {
        // Install the handlers before the node becomes visible from outside, because a stop signal may follow
        // at once.
        let mut signals = Signals::install();
        let (stop, stops) = mpsc::channel(4);
        let is_member = config.cluster.is_some();
        let file = source.file.clone().filter(|_| config.node.reload_on_change);
        let files = files_to_watch(file.as_deref(), &config);
        let mut seen = FileWatcher::now(files.clone());
        let changed = seen.until_changed(|| files.clone());
        let mut node = tokio::select! {
            node = RunningNode::start(config, stop.clone(), parent) => node?,
            () = signals.stop() => return Ok(ExitCode::SUCCESS),
            () = promotion::restart_due() => return Ok(ExitCode::SUCCESS),
            () = changed => {
                tracing::warn!(target: LOG_TARGET, "the configuration changed while the node was starting; exiting so that the \
                                node can be restarted with the new configuration");
                return Ok(ExitCode::FAILURE);
            }
            never = startup_status::unblock_service_manager(is_member) => match never {},
        };
        let front = node.front.clone();
        let (shared, process) = (node.shared.clone(), node.process.clone());
        let backend = Arc::new(NodeBackend::new(
            shared.clone(),
            process.clone(),
            stop.clone(),
            source,
            log,
        ));
        let serving = {
            let (backend, metrics) = (backend.clone(), shared.metrics.clone());
            let front = front.clone();
            tokio::spawn(async move { api::serve(&front.listener, backend, metrics).await })
        };
        let handovers = tokio::spawn(handover::serve(shared.clone()));
        let servers = DirectAccountingClient::new(shared.config.clone(), shared.radius.clone());
        let client = DirectOrRelayedClient::new(shared.common.clone(), servers);
        let accounting = tokio::spawn(accounting::deliver_records(
            shared.common.clone(),
            process.checkpoint.clone(),
            Arc::new(client),
        ));
        shared.radius.sign_on(&process.pulses);
        let health = HealthMonitor::start(process.sources(&shared), node.presence.clone())?;
        let mut watchers = spawn_background_tasks(&node);
        watchers.push(tokio::spawn(stop_when_freeze_ends(process.sources(&shared), stop.clone())));
        watchers.extend(node.protecting.take());
        watchers.extend(coa::start(&shared, std::mem::take(&mut node.coa)));
        let all_members = MemberRpc::start(backend.for_frequent_requests());
        watchers.push(tokio::spawn(all_members.clone().keep_reporting()));
        watchers.push(tokio::spawn(holdfast_operator::queries::problems::keep_checking(all_members.backend().clone())));
        watchers.push(tokio::spawn(holdfast_operator::commands::shared_networks::sync_shared_networks(all_members.clone())));
        watchers.push(tokio::spawn(holdfast_operator::cluster::finalization::run_countdown(
            all_members.clone(),
        )));
        if let Some(web) = &front.web {
            web.hand_over(all_members);
        }
        let watched = Arc::new(NodeHealth::new(shared.clone(), process.clone()));
        front.hand_over(watched.clone());
        let reporter = tokio::spawn(systemd_status::report_periodically(watched));
        holdfast_io::process::service_manager::notify_ready();
        let why = wait_for_stop(&backend, &mut signals, stops, &shared, (file, seen)).await;
        watchers.iter().for_each(JoinHandle::abort);
        drop(health);
        let code = node.stop(why).await;
        accounting.abort();
        handovers.abort();
        serving.abort();
        reporter.abort();
        Ok(code)
    });
    obsolete_data_dir::sync_marker(&data_dir);
    outcome
}

/// Starts the background tasks, which run until the node stops.
fn spawn_background_tasks(node: &RunningNode) -> Vec<JoinHandle<()>> {
    let (shared, process) = (&node.shared, &node.process);
    if let Some(text) = process.unsupervised() {
        tracing::warn!(target: LOG_TARGET, "{text}");
    }
    let common = || shared.common.clone();
    let dir = shared.config.load().node.data_dir.clone();
    let device = match (process.has_tun, shared.engine.gate.carries) {
        (true, _) => TunState::Open,
        (false, false) => TunState::Missing,
        (false, true) => TunState::None,
    };
    vec![
        tokio::spawn(leader_commands::serve(shared.clone())),
        tokio::spawn(rolling_restart::take_share_after_restart(shared.clone())),
        tokio::spawn(witness_role::follow_role_changes(shared.clone())),
        tokio::spawn(local_diagnosis::serve(shared.clone())),
        tokio::spawn(local_diagnosis::sample_drops(shared.clone())),
        tokio::spawn(holdfast_monitoring::backup_lines::run(
            shared.clone(),
            process.history.timeline().clone(),
        )),
        tokio::spawn(trace::serve(shared.clone())),
        tokio::spawn(trace::serve_packets(shared.clone())),
        tokio::spawn(process.history.outages().clone().run(shared.clone())),
        tokio::spawn(process.history.timeline().clone().keep_sampling(process.quality.clone())),
        tokio::spawn(history::prune_periodically(common())),
        tokio::spawn(auto_membership::reconcile_membership(shared.clone())),
        tokio::spawn(removed_members::run(common())),
        tokio::spawn(certificate_log::run(shared.config.clone())),
        tokio::spawn(process.checkpoint.clone().keep()),
        tokio::spawn(quota_poll::run(shared.clone())),
        tokio::spawn(fitness_poll::run(shared.clone())),
        tokio::spawn(fitness_poll::send_config_digests(common())),
        tokio::spawn(handover::hand_over_while_unfit(shared.clone())),
        tokio::spawn(reachability::run(common(), process.outlook.clone(), device)),
        tokio::spawn(readiness::log_problems(process.sources(shared))),
        tokio::spawn(handover::failback_driver::run(shared.clone(), process.pulses.clone())),
        tokio::spawn(path_mtu_poll_and_warning::run(common())),
        tokio::spawn(crate::aggregates::regroup_after_reloads(common())),
        tokio::spawn(holdfast_monitoring::watchers::trunks::run(common())),
        tokio::spawn(holdfast_operator::cluster::pseudowire_failover::report(shared.clone())),
        tokio::spawn(holdfast_operator::cluster::pseudowire_failover::hand_over(shared.clone())),
        tokio::spawn(ipsec_channels::run(shared.clone())),
        tokio::spawn(disk_space::run(process.space.clone(), dir, shared.metrics.clone())),
        tokio::spawn(unsupported_sections::check_after_startup(common())),
    ]
}

async fn stop_when_freeze_ends(sources: readiness::ReadinessSources, stop: mpsc::Sender<StopReason>) {
    if let Some(why) = frozen_member_poll::run_until_exit(sources).await {
        // A node that is already stopping needs no second reason.
        let _ = stop.send(StopReason::Broken(why)).await;
    }
}

/// The Unix signals that the daemon handles.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    fn install() -> Self {
        let handler = |kind| signal(kind).expect("the process may install signal handlers");
        Self {
            terminate: handler(SignalKind::terminate()),
            interrupt: handler(SignalKind::interrupt()),
            hangup: handler(SignalKind::hangup()),
        }
    }

    /// Waits for SIGTERM or SIGINT.
    async fn stop(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Handles signals and configuration reloads until the node must stop, and returns the reason.
async fn wait_for_stop(
    backend: &NodeBackend,
    signals: &mut Signals,
    mut stops: mpsc::Receiver<StopReason>,
    shared: &NodeHandles,
    (file, mut seen): (Option<PathBuf>, FileWatcher),
) -> StopReason {
    loop {
        let changed = seen.until_changed(|| files_to_watch(file.as_deref(), &shared.config.load()));
        tokio::select! {
            _ = signals.terminate.recv() => return StopReason::Keep,
            _ = signals.interrupt.recv() => return StopReason::Keep,
            () = promotion::restart_due() => {
                SavedLastPacketTimes::save(&shared.config.load().node.data_dir, &shared.directory);
                return StopReason::Keep;
            }
            () = changed => {
                if backend.reload_now().await.is_err() {
                    seen.refused();
                }
            }
            _ = signals.hangup.recv() => {
                // The reload logs its own result.
                let _ = backend.reload_on_request().await;
            }
            stop = stops.recv() => return stop.unwrap_or(StopReason::Keep),
        }
    }
}

/// Returns the files to watch for changes: the configuration file and the files that it refers to. Returns
/// none if `file` is `None`.
fn files_to_watch(file: Option<&Path>, config: &Config) -> Vec<PathBuf> {
    let with_named = |file| std::iter::once(file).chain(config.files());
    file.into_iter().flat_map(with_named).map(Path::to_owned).collect()
}
