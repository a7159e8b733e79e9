//! Assembles a node, runs it and stops it.
//!
//! ```text
//!   open log and table -> TUN, sockets -> packet threads -> table thread -> Take -> take over the fast path
//!     -> Arbiters -> control socket
//! ```
//!
//! The forwarding tables are filled from the session table before anything else runs. After a restart, data therefore
//! flows again before the first actor starts.

mod bootstrap;
mod data_dir_check;
mod join;
mod kernel_setup;
mod management_endpoints;
mod ownership;
mod shards;
mod start;
mod startup_status;
mod stop;

pub use holdfast_operator::ConfigSource;
pub use start::StartError;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_control::actors::context::Shared;
use holdfast_io::anycast::Leash;
use holdfast_io::process::host;
use holdfast_management::api;
use holdfast_monitoring::history;
use holdfast_monitoring::watchers::config_files::Seen;
use holdfast_monitoring::watchers::health::HealthMonitor;
use holdfast_monitoring::watchers::reachability::Device;
use holdfast_monitoring::watchers::{
    certificate, disk_space, fitness, frozen, ipsec, path_mtu, reachability, readiness, removed_members,
    version_check,
};
use holdfast_operator::cluster::member_rpc::AllMembers;
use holdfast_operator::cluster::{auto_membership, handover, leader_commands, rolling_restart, witness_role};
use holdfast_operator::commands::coa;
use holdfast_operator::queries::{local_diagnosis, trace};
use holdfast_operator::recovery::last_activity::LastHeard;
use holdfast_operator::recovery::promotion;
use holdfast_operator::{NodeBackend, Stop, Watched, service_manager};
use holdfast_runtime::accounting::{self, Routed, Servers};
use holdfast_telemetry::logging::LogControl;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use start::Node;

const LOG_TARGET: &str = "holdfast::server";

/// Runs a node until a signal, a command or a failure stops it. `leash` is the connection to the parent
/// process, if there is one.
///
/// # Errors
/// The node could not start. The message is meant for the operator.
pub fn run(
    config: Config,
    source: ConfigSource,
    log: LogControl,
    leash: Option<Leash>,
) -> Result<ExitCode, StartError> {
    host::keep_files_private();
    let system = actix::System::new();
    system.block_on(async move {
        // Install the handlers before the node becomes visible from outside, because a stop signal may follow
        // at once.
        let mut signals = Signals::install();
        let (stop, stops) = mpsc::channel(4);
        let is_member = config.cluster.is_some();
        let file = source.file.clone().filter(|_| config.node.reload_on_change);
        let files = own_files(file.as_deref(), &config);
        let mut seen = Seen::now(files.clone());
        let changed = seen.until_changed(|| files.clone());
        let mut node = tokio::select! {
            node = Node::start(config, stop.clone(), leash) => node?,
            () = signals.stop() => return Ok(ExitCode::SUCCESS),
            () = promotion::restart_due() => return Ok(ExitCode::SUCCESS),
            () = changed => {
                tracing::warn!(target: LOG_TARGET, "the configuration changed while the node was starting; exiting so that the \
                                node can be restarted with the new configuration");
                return Ok(ExitCode::FAILURE);
            }
            never = startup_status::hold_up_nobody(is_member) => match never {},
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
        let hand_overs = tokio::spawn(handover::serve(shared.clone()));
        let servers = Servers::new(shared.config.clone(), shared.radius.clone());
        let courier = Routed::new(shared.common.clone(), servers);
        let accounting = tokio::spawn(accounting::keep(
            shared.common.clone(),
            process.checkpoint.clone(),
            Arc::new(courier),
        ));
        shared.radius.sign_on(&process.pulses);
        let health = HealthMonitor::start(process.sources(&shared), node.presence.clone())?;
        let mut watchers = watch(&node);
        watchers.push(tokio::spawn(end_freeze(process.sources(&shared), stop.clone())));
        watchers.extend(node.protecting.take());
        watchers.extend(coa::start(&shared, std::mem::take(&mut node.coa)));
        let all_members = AllMembers::start(backend.for_frequent_requests());
        watchers.push(tokio::spawn(all_members.clone().keep_reporting()));
        watchers.push(tokio::spawn(holdfast_operator::commands::netmasks::keep(all_members.clone())));
        watchers.push(tokio::spawn(holdfast_operator::cluster::finalization::keep(
            all_members.clone(),
        )));
        if let Some(web) = &front.web {
            web.hand_over(all_members);
        }
        let watched = Arc::new(Watched::new(shared.clone(), process.clone()));
        front.hand_over(watched.clone());
        let telling = tokio::spawn(service_manager::keep(watched));
        holdfast_io::process::service_manager::started();
        let why = wait(&backend, &mut signals, stops, &shared, (file, seen)).await;
        watchers.iter().for_each(JoinHandle::abort);
        drop(health);
        let code = node.stop(why).await;
        accounting.abort();
        hand_overs.abort();
        serving.abort();
        telling.abort();
        Ok(code)
    })
}

/// Starts the background tasks, which run until the node stops.
fn watch(node: &Node) -> Vec<JoinHandle<()>> {
    let (shared, process) = (&node.shared, &node.process);
    if let Some(text) = process.unsupervised() {
        tracing::warn!(target: LOG_TARGET, "{text}");
    }
    let common = || shared.common.clone();
    let folder = shared.config.load().node.data_dir.clone();
    let device = match (process.has_tun, shared.engine.gate.carries) {
        (true, _) => Device::Open,
        (false, false) => Device::Missing,
        (false, true) => Device::None,
    };
    vec![
        tokio::spawn(leader_commands::serve(shared.clone())),
        tokio::spawn(rolling_restart::come_back(shared.clone())),
        tokio::spawn(witness_role::follow(shared.clone())),
        tokio::spawn(local_diagnosis::serve(shared.clone())),
        tokio::spawn(local_diagnosis::sample_drops(shared.clone())),
        tokio::spawn(trace::serve(shared.clone())),
        tokio::spawn(trace::serve_packets(shared.clone())),
        tokio::spawn(history::look(common())),
        tokio::spawn(auto_membership::keep(shared.clone())),
        tokio::spawn(removed_members::keep(common())),
        tokio::spawn(certificate::keep(shared.config.clone())),
        tokio::spawn(process.checkpoint.clone().keep()),
        tokio::spawn(fitness::keep(shared.clone())),
        tokio::spawn(fitness::share_settings(common())),
        tokio::spawn(handover::leave_while_unfit(shared.clone())),
        tokio::spawn(reachability::keep(common(), process.outlook.clone(), device)),
        tokio::spawn(readiness::keep(process.sources(shared))),
        tokio::spawn(handover::failback::keep(shared.clone(), process.pulses.clone())),
        tokio::spawn(path_mtu::keep(common())),
        tokio::spawn(crate::aggregates::regroup_after_reloads(common())),
        tokio::spawn(holdfast_monitoring::watchers::trunks::keep(common())),
        tokio::spawn(holdfast_operator::cluster::trunks::report(shared.clone())),
        tokio::spawn(holdfast_operator::cluster::trunks::hand_over(shared.clone())),
        tokio::spawn(ipsec::keep(shared.clone())),
        tokio::spawn(disk_space::keep(
            process.space.clone(),
            folder,
            shared.metrics.clone(),
        )),
        tokio::spawn(version_check::look(common())),
    ]
}

async fn end_freeze(sources: readiness::Sources, stop: mpsc::Sender<Stop>) {
    if let Some(why) = frozen::keep(sources).await {
        // A node that is already stopping needs no second reason.
        let _ = stop.send(Stop::Broken(why)).await;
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
async fn wait(
    backend: &NodeBackend,
    signals: &mut Signals,
    mut stops: mpsc::Receiver<Stop>,
    shared: &Shared,
    (file, mut seen): (Option<PathBuf>, Seen),
) -> Stop {
    loop {
        let changed = seen.until_changed(|| own_files(file.as_deref(), &shared.config.load()));
        tokio::select! {
            _ = signals.terminate.recv() => return Stop::Keep,
            _ = signals.interrupt.recv() => return Stop::Keep,
            () = promotion::restart_due() => {
                LastHeard::save(&shared.config.load().node.data_dir, &shared.directory);
                return Stop::Keep;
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
            stop = stops.recv() => return stop.unwrap_or(Stop::Keep),
        }
    }
}

/// Returns the files to watch for changes: the configuration file and the files that it refers to. Returns
/// none if `file` is `None`.
fn own_files(file: Option<&Path>, config: &Config) -> Vec<PathBuf> {
    let with_named = |file| std::iter::once(file).chain(config.files());
    file.into_iter()
        .flat_map(with_named)
        .map(Path::to_owned)
        .collect()
}

/// How long a stopping node waits for its sessions to disconnect before it exits anyway.
const DISCONNECT_PATIENCE: Duration = Duration::from_secs(40);
