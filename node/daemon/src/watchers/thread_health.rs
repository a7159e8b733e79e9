//! The health monitor: derives the node's [`Health`] from the heartbeats of its threads, and passes the
//! node's readiness to the route announcer.
//!
//! The monitor has its own thread, which touches neither the disk nor the session table, so that it still
//! runs when those hang.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_cluster::liveness::{Health, Monitor};
use holdfast_io::anycast::AnycastService;
use holdfast_io::tasks::Task;
use holdfast_io::{HealthAssessment, ThreadProgressRegistry, clock};
use holdfast_lns::ride_through::decision::RideThroughDecider;
use holdfast_telemetry::metrics::Counter;

use super::announcement_damping::AnnouncementDamper;
use super::readiness::{ReadinessSources, ServiceProblem};
use super::ride_through_status;

/// The time between two checks. After the TUN link is restored, the route announcer waits for the next check.
const INTERVAL: Duration = Duration::from_millis(50);
/// A thread is considered hung only if its heartbeat is overdue in this many consecutive checks. After the
/// whole process was suspended, all heartbeats are briefly overdue.
const HUNG_CHECKS: u32 = 4;
/// How long the watch process may be absent before a warning, because it may start later than the daemon, or
/// restart.
const WATCH_GRACE: Duration = Duration::from_secs(10);

/// Returns a warning if a node with `[anycast]` has no watch process, which would withdraw the routes if the
/// daemon and its parent both froze.
pub fn missing_watch_warning(progress: &ThreadProgressRegistry) -> Option<String> {
    let text = "no watch process is running, so if the daemon and its parent process freeze together, the \
                routers keep sending traffic to this node and its sessions are lost; run \"systemctl start \
                holdfast-watch\", or run \"holdfast anycast watch\" next to BIRD";
    (progress.unwatched_for(clock::since_boot()) >= WATCH_GRACE).then(|| text.to_owned())
}

/// Handle of the monitor thread. After it is dropped, the monitor no longer changes the route announcements.
#[derive(Debug)]
pub struct HealthMonitor {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl HealthMonitor {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(sources: ReadinessSources, presence: Option<Arc<AnycastService>>) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let mut checks = HealthCheckState::default();
        let mut damper = AnnouncementDamper::default();
        let thread = Task::essential("health").spawn_thread(move || {
            loop {
                checks.run(&sources);
                if let Some(presence) = &presence {
                    let well =
                        sources.common.members.as_ref().and_then(|members| members.best_well_stand_in());
                    presence.set_standing(damper.update(clock::since_boot(), sources.facts(), well));
                }
                if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        })?;
        let thread = Some(thread);
        Ok(Self { stop, thread })
    }
}

impl Drop for HealthMonitor {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

#[derive(Debug, Default)]
struct HealthCheckState {
    monitor: Monitor,
    ride_through: RideThroughDecider,
    /// The number of consecutive checks that found a thread's heartbeat overdue.
    late: u32,
    is_unwatched: bool,
}

impl HealthCheckState {
    fn run(&mut self, ReadinessSources { common, pulses, .. }: &ReadinessSources) {
        let now = clock::since_boot();
        for pause in pulses.take_pauses() {
            if self.monitor.handle_pause(pause) {
                common.metrics.count(Counter::Stalls);
            }
        }
        let late = pulses.late(now);
        self.late = late.as_ref().map_or(0, |_| self.late.saturating_add(1));
        let health = self.monitor.check(now, self.late >= HUNG_CHECKS);
        let health = common.table.published().mass_redial.health_under_load(health);
        let before = pulses.condition().health;
        if health != before {
            log_change(before, health, late.map(|(thread, _)| thread));
        }
        // Withdrawing a node that pauses under a burst of calls would only pass its load to equally busy nodes.
        let is_busy =
            health != Health::Hung && !common.table.published().mass_redial.needed_timeout(now).is_zero();
        let is_indispensable = common
            .members
            .as_ref()
            .is_some_and(|members| members.is_indispensable() || (is_busy && !members.lacks_quorum()));
        pulses.set_condition(HealthAssessment { health, is_indispensable });
        ride_through_status::check(&mut self.ride_through, common, health);
        let warning = missing_watch_warning(pulses);
        if let Some(text) = warning.as_ref().filter(|_| !self.is_unwatched) {
            tracing::warn!("{text}");
        }
        self.is_unwatched = warning.is_some();
    }
}

fn log_change(before: Health, health: Health, thread: Option<String>) {
    match health {
        Health::Hung => tracing::error!(thread, "{}", ServiceProblem::Hung.text()),
        Health::Stalling => tracing::warn!("{}", ServiceProblem::Stalling.text()),
        Health::Unsteady | Health::Well if before.is_sick() => {
            tracing::info!("the threads of this node are making progress again");
        }
        Health::Unsteady | Health::Well => {}
    }
}
