//! Stops a node, either at once while keeping its sessions, or after ending every session cleanly.

use std::process::ExitCode;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_accounting::shutdown;
use holdfast_daemon::StopReason;
use holdfast_daemon::cluster::{add_and_remove, handover};
use holdfast_daemon::recovery::obsolete_data_dir;
use holdfast_daemon::watchers::thread_health::HealthMonitor;
use holdfast_io::tasks::Phase;
use holdfast_lns::terminate_cause;
use holdfast_monitoring::timeline::StopCause;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_table::messages::TunnelCommand;
use tokio::time::Instant;

use super::start::RunningNode;

/// How often to check whether all tunnels have closed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often the close command is repeated. A tunnel that is being restored or was just accepted misses the
/// first command.
const CLOSE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stopping node waits for its sessions to disconnect before it exits anyway.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(40);

impl RunningNode {
    /// Stops all parts of the node, and returns the exit code of the process.
    pub(super) async fn stop(mut self, why: StopReason, health: HealthMonitor) -> ExitCode {
        self.tasks.end(Phase::Serving);
        drop(health);
        self.stop_recorder.record(match why {
            StopReason::Keep => StopCause::KeepingSessions,
            StopReason::Disconnect => StopCause::Disconnecting,
            StopReason::Broken(_) => StopCause::Failure,
        });
        let (keep, disconnects) = (matches!(why, StopReason::Keep), matches!(why, StopReason::Disconnect));
        // If the cluster takes over the sessions, LACs must not notice that this node is stopping.
        if !keep || self.shared.members.is_none() {
            self.shared.engine.gate.closing.store(true, Relaxed);
        }
        if let Some(members) = &self.shared.members {
            members.announce_stop();
        }
        let fd_sync = self.process.deposit.clone();
        let has_sessions = !disconnects && self.shared.directory.sessions() > 0;
        let is_obsolete = || obsolete_data_dir::is_marked(&self.shared.config.load().node.data_dir);
        let lingers = has_sessions && fd_sync.as_ref().is_some_and(|one| one.stands_in()) && !is_obsolete();
        // Withdraw the routes first, while the node still serves the packets that routers send meanwhile.
        match self.presence.clone() {
            Some(presence) if lingers => presence.leave_standing(),
            Some(presence) => drop(tokio::task::spawn_blocking(move || presence.withdraw()).await),
            None => {}
        }
        let failure = self.shared.table.published().table_failure();
        if let Some(members) = self.shared.members.as_ref().filter(|_| keep && failure.is_none()) {
            handover::hand_over_all_groups(&self.shared, members).await;
            self.shared.engine.gate.closing.store(true, Relaxed);
        }
        let code = match why {
            StopReason::Keep => {
                tracing::info!(
                    sessions = self.shared.directory.sessions(),
                    "stopping; the sessions are kept for the next start"
                );
                ExitCode::SUCCESS
            }
            StopReason::Disconnect => {
                self.disconnect_all().await;
                let radius = &self.shared.radius;
                shutdown::flush_at_shutdown(&self.shared, radius, DISCONNECT_TIMEOUT).await;
                ExitCode::SUCCESS
            }
            StopReason::Broken(why) if failure.is_none() && holdfast_io::tasks::has_fatal_failure() => {
                tracing::error!("{why}; the node is exiting, and the sessions are kept");
                ExitCode::FAILURE
            }
            StopReason::Broken(why) => {
                let remedy = failure.cloned().unwrap_or_default().remedy();
                tracing::error!(
                    "the session table cannot go on: {why}; the node is exiting, and sessions are kept as \
                     last written to disk. {remedy}"
                );
                ExitCode::FAILURE
            }
        };
        self.process.checkpoint.write().await;
        self.shards.stop().await;
        // When the whole cluster disconnects, a new leader would send a second Accounting-Off.
        if self.shared.members.as_ref().is_some_and(|members| !disconnects || members.could_take_over()) {
            // Transfer the leadership, so that no election is needed.
            if let Some(leader) = add_and_remove::transfer_leadership(&self.shared).await {
                tracing::info!(leader = leader.get(), "transferred the leadership");
            }
        }
        self.shared.table.stop();
        if let Some(thread) = self.table_thread.take() {
            // A panic of that thread has been reported already.
            let _ = tokio::task::spawn_blocking(move || thread.join()).await;
        }
        let process = self.process.clone();
        let _ = tokio::task::spawn_blocking(move || {
            process.history.stop();
            process.quality.stop();
        })
        .await;
        let dataplane = self.shared.dataplane.clone();
        let _ = tokio::task::spawn_blocking(move || dataplane.shutdown()).await;
        if let Some(fd_sync) = fd_sync.filter(|_| !lingers) {
            let _ = tokio::task::spawn_blocking(move || fd_sync.end()).await;
        }
        self.tasks.end(Phase::Stopping);
        code
    }

    /// Sends StopCCN on every tunnel of this node, which clears its sessions. Then waits until the LACs have
    /// acknowledged or timed out.
    async fn disconnect_all(&self) {
        let sessions = self.own_sessions();
        tracing::info!(sessions, "disconnecting all sessions of this node");
        let deadline = Instant::now() + DISCONNECT_TIMEOUT;
        let mut close = Instant::now();
        while Instant::now() < deadline {
            if Instant::now() >= close {
                close += CLOSE_RETRY_INTERVAL;
                self.close_tunnels();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.is_disconnect_complete() {
                return;
            }
        }
        tracing::warn!("some LACs did not acknowledge the StopCCN for their tunnels");
    }

    /// Sends StopCCN on each of this node's tunnels that is not closing yet.
    fn close_tunnels(&self) {
        let published = self.shared.table.published();
        let live = self.shared.directory.live_tunnels();
        for tunnel in live.into_iter().filter(|tunnel| published.owns(*tunnel)) {
            let result = ResultCode::new(stop_result::SHUTTING_DOWN);
            let command = TunnelCommand::Close(result, terminate_cause::NAS_REBOOT);
            self.shared.engine.command_tunnel(tunnel, command);
        }
    }

    /// Whether this node has no sessions left, and the LACs have acknowledged every StopCCN.
    fn is_disconnect_complete(&self) -> bool {
        let published = self.shared.table.published();
        self.own_sessions() == 0 && self.shared.directory.all_quiet(|tunnel| published.owns(tunnel))
    }

    /// Counts the sessions that this node owns. The sessions of other members are not disconnected.
    fn own_sessions(&self) -> usize {
        let published = self.shared.table.published();
        let sessions = self.shared.directory.all_sessions();
        sessions.iter().filter(|(tunnel, _)| published.owns(*tunnel)).count()
    }
}
