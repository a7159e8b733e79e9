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

mod background;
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

pub(crate) use holdfast_daemon::ConfigSource;
pub(crate) use start::StartError;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_daemon::recovery::last_activity::SavedLastPacketTimes;
use holdfast_daemon::recovery::{obsolete_data_dir, promotion};
use holdfast_daemon::watchers::reload_on_change::FileWatcher;
use holdfast_daemon::watchers::thread_health::HealthMonitor;
use holdfast_daemon::{NodeBackend, StopReason};
use holdfast_io::anycast::ParentConnection;
use holdfast_io::process::host;
use holdfast_io::tasks;
use holdfast_telemetry::logging::LogLevelHandle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use start::RunningNode;

/// Runs a node until a signal, a command or a failure stops it. `parent` is the connection to the parent
/// process, if there is one.
///
/// # Errors
/// The node could not start. The message is meant for the operator.
pub(crate) fn run(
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
            task = tasks::fatal_failure() => {
                tracing::error!(task, "the node cannot start without this task");
                return Ok(ExitCode::FAILURE);
            }
            () = changed => {
                tracing::warn!("the configuration changed while the node was starting; exiting so that the \
                                node can be restarted with the new configuration");
                return Ok(ExitCode::FAILURE);
            }
            never = startup_status::unblock_service_manager(is_member) => never,
        };
        let (shared, process) = (node.shared.clone(), node.process.clone());
        let backend = Arc::new(NodeBackend::new(shared.clone(), process.clone(), stop.clone(), source, log));
        shared.radius.sign_on(&process.pulses);
        let health = HealthMonitor::start(process.sources(&shared), node.presence.clone())?;
        background::spawn(&mut node, &backend, stop);
        holdfast_io::process::service_manager::notify_ready();
        let why = wait_for_stop(&backend, &mut signals, stops, &shared, (file, seen)).await;
        Ok(node.stop(why, health).await)
    });
    obsolete_data_dir::sync_marker(&data_dir);
    outcome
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
            task = tasks::fatal_failure() => return StopReason::Broken(format!("the task {task} panicked")),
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
