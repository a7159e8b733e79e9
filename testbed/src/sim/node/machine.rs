//! A simulated host: its disk, its clock, and a process that is running, paused or dead.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::log::SimulatedDisk;
use holdfast_config::Config;
use holdfast_dataplane::ethernet::Vlan;
use holdfast_io::BacklogFilter;
use holdfast_members::peers::StreamPauseTracker;
use holdfast_telemetry::metrics::Metrics;

use super::counters::SimulatedCounterFiles;
use super::process::{PersistentNodeState, Process, ProcessOutput};
use super::reachability::SimulatedRoutingState;
use super::wire::NodeMessage;
use crate::sim::rng::SimRng;
use crate::sim::setup::SimulationParams;

/// After a longer pause, queued datagrams from other nodes are dropped.
const PEER_DATAGRAM_MAX_AGE: Duration = Duration::from_millis(200);

/// Until a process has run for this long, it cannot tell a dead member from one that is starting too.
const START_MAX: Duration = Duration::from_secs(3);

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// SIGKILL: all written data survives.
    Killed,
    /// Data that was not synced is lost.
    PowerLoss,
}

/// An input for a process.
#[derive(Debug)]
pub enum ProcessInput {
    Datagram { from: SocketAddr, octets: Vec<u8> },
    Wire { from: u64, wire: NodeMessage },
    Resume { boot: u64 },
    Tick { boot: u64 },
}

/// The simulated host of one node.
#[derive(Debug)]
pub struct Machine {
    id: u64,
    installed: PersistentNodeState,
    process: Option<Process>,
    boots: u64,
    /// When the process was paused. Its inputs queue up in `backlog`.
    paused_at: Option<Duration>,
    /// When its process started, and since when it has run without a pause.
    started: Duration,
    steady_since: Duration,
    /// When its process has run for [`START_MAX`], not counting pauses.
    start_ends: Duration,
    backlog: VecDeque<ProcessInput>,
    routes: SimulatedRoutingState,
    /// The local clock read `local_time` at simulation time `at`, and drifts by `drift_ppm` ppm.
    at: Duration,
    local_time: Duration,
    drift_ppm: i64,
    /// Offset of the wall clock from the monotonic clock. It may change at any time.
    epoch: Duration,
    /// `[cluster] failure_timeout`.
    shortest_timeout: Duration,
    /// No sync returns before this time.
    disk_stalled_until: Duration,
    /// Permanently out of service.
    retired: bool,
    rng: SimRng,
}

impl Machine {
    pub fn new(id: u64, setup: &SimulationParams, mut config: Arc<Config>, metrics: Arc<Metrics>) -> Self {
        let mut rng = SimRng::new(setup.seed, 0x1000 + id);
        Arc::make_mut(&mut config).node.id = holdfast_cluster::NodeId::new(id);
        let disk = SimulatedDisk::new(setup.snapshot_entries);
        disk.set_sync_time(rng.between(Duration::from_micros(50), Duration::from_micros(1500)));
        Self {
            id,
            installed: PersistentNodeState { config, metrics, disk, files: SimulatedCounterFiles::default() },
            process: None,
            boots: 0,
            paused_at: None,
            started: Duration::ZERO,
            steady_since: Duration::ZERO,
            start_ends: Duration::ZERO,
            backlog: VecDeque::new(),
            routes: SimulatedRoutingState::default(),
            at: Duration::ZERO,
            local_time: rng.between(Duration::from_secs(10), Duration::from_secs(100_000)),
            // A drift of 500 ppm is worse than any real clock.
            drift_ppm: rng.below(1001) as i64 - 500,
            epoch: Duration::from_secs(1_800_000_000),
            shortest_timeout: Duration::ZERO,
            disk_stalled_until: Duration::ZERO,
            retired: false,
            rng,
        }
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn disk(&self) -> &SimulatedDisk {
        &self.installed.disk
    }

    /// The process, if there is one and it is not stopped.
    pub fn running(&self) -> Option<&Process> {
        self.process.as_ref().filter(|_| self.paused_at.is_none())
    }

    pub fn process(&self) -> Option<&Process> {
        self.process.as_ref()
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.process.is_none()
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired
    }

    /// Marks the node as never restarting, because an operator removed it or its disk is lost.
    pub fn retire(&mut self) {
        self.retired = true;
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.paused_at.is_some()
    }

    /// When the present process started.
    pub fn started(&self) -> Duration {
        self.started
    }

    /// From when on its process knows which members are dead.
    pub(crate) fn start_ends(&self) -> Duration {
        self.start_ends
    }

    /// Since when its process has run without a pause; `None` if there is none, or if it is stopped.
    pub(crate) fn steady_since(&self) -> Option<Duration> {
        self.running().map(|_| self.steady_since)
    }

    fn clock(&self, now: Duration) -> Duration {
        let passed = now.saturating_sub(self.at);
        let nanos = passed.as_nanos() as i64;
        let shown = nanos + nanos * self.drift_ppm / 1_000_000;
        self.local_time + Duration::from_nanos(shown as u64)
    }

    /// Whether its process holds this pseudowire VLAN now. A paused process counts if it would use the VLAN
    /// on resuming.
    pub(crate) fn uses_vlan(&self, vlan: Vlan, now: Duration) -> bool {
        self.process.as_ref().is_some_and(|process| process.uses_vlan(vlan, self.clock(now)))
    }

    /// A new process or member has connected. The silence before that is no pause of its stream.
    pub(crate) fn accept_connection(&mut self, now: Duration, from: u64) {
        let pauses = StreamPauseTracker::new(self.clock(now));
        if let Some(process) = self.process.as_mut().filter(|_| self.paused_at.is_none()) {
            process.pauses.insert(from, pauses);
        }
    }

    /// Sets the kernel's routes.
    pub(crate) fn set_routes(&mut self, routes: SimulatedRoutingState) {
        self.routes = routes;
    }

    /// The configuration is reloaded with this `[cluster] failure_timeout`.
    pub(crate) fn set_shortest_timeout(&mut self, timeout: Duration) {
        self.shortest_timeout = timeout;
    }

    /// Blocks all disk syncs until `until`.
    pub(crate) fn stall_disk(&mut self, now: Duration, until: Duration) {
        // The failure detector runs on the thread that syncs, so a stalled disk is a pause for it.
        if now < self.start_ends {
            self.start_ends += until.saturating_sub(now.max(self.disk_stalled_until));
        }
        self.disk_stalled_until = until;
    }

    /// Whether the process runs and its disk completes syncs.
    pub fn works(&self, now: Duration) -> bool {
        self.running().is_some() && self.disk_stalled_until <= now
    }

    /// Moves the clock forward, as after a suspend.
    pub(crate) fn jump(&mut self, now: Duration, ahead: Duration) {
        self.local_time = self.clock(now) + ahead;
        self.at = now;
        self.steady_since = now;
    }

    /// Steps the wall clock forward or backward.
    pub(crate) fn set_wall_clock(&mut self, epoch: Duration) {
        self.epoch = epoch;
    }

    /// Starts a process. Returns its boot number, which identifies its ticks.
    pub fn start(&mut self, now: Duration, setup: &SimulationParams) -> u64 {
        self.boots += 1;
        (self.started, self.steady_since, self.start_ends) =
            (now, now, now.max(self.disk_stalled_until) + START_MAX);
        let rng = SimRng::new(self.rng.seed(), self.boots);
        self.installed.disk.begin_turn(now);
        let clock = self.clock(now);
        self.process = Some(Process::start(clock, (self.id, self.boots), setup, &self.installed, rng));
        self.boots
    }

    pub(crate) fn die(&mut self, now: Duration, death: CrashKind) {
        self.process = None;
        self.paused_at = None;
        self.backlog.clear();
        if death == CrashKind::PowerLoss {
            let rng = &mut self.rng;
            self.installed.disk.lose_power(now, |most| rng.index(most + 1));
        }
    }

    pub(crate) fn stop(&mut self, now: Duration) {
        if self.process.is_some() && self.paused_at.is_none() {
            self.paused_at = Some(now);
        }
    }

    /// Resumes a paused process and delivers its backlog. Datagrams are dropped if the pause was too long;
    /// stream data is always delivered.
    pub fn resume(&mut self, now: Duration) -> Vec<ProcessOutput> {
        let Some(since) = self.paused_at.take() else {
            return Vec::new();
        };
        self.steady_since = now;
        let stopped = now.saturating_sub(since);
        if since < self.start_ends {
            self.start_ends += stopped;
        }
        let mut out = Vec::new();
        for arrival in std::mem::take(&mut self.backlog) {
            let discarded = match &arrival {
                ProcessInput::Datagram { octets, .. } => match octets[..] {
                    // A control message with a tunnel ID.
                    [0x80..=0xff, _, _, _, high, low, ..] if [high, low] != [0, 0] => {
                        BacklogFilter::for_stall(stopped) < BacklogFilter::Established
                    }
                    _ => BacklogFilter::for_stall(stopped) < BacklogFilter::AllControl,
                },
                ProcessInput::Wire { wire, .. } => stopped > PEER_DATAGRAM_MAX_AGE && !wire.is_stream(),
                ProcessInput::Resume { .. } | ProcessInput::Tick { .. } => false,
            };
            if !discarded {
                out.extend(self.handle(now, arrival));
            }
        }
        out
    }

    /// Runs an operator's command on the process, unless it is paused or dead.
    pub(crate) fn run_command<R>(
        &mut self,
        now: Duration,
        order: impl FnOnce(&mut Process) -> R,
    ) -> Option<(R, Vec<ProcessOutput>)> {
        let clock = self.clock(now);
        let process = self.process.as_mut().filter(|_| self.paused_at.is_none())?;
        process.set_time(now, clock, self.epoch + clock);
        let result = order(process);
        Some((result, process.take_out()))
    }

    /// Delivers an input and returns the outputs. A paused process queues the input, and a dead one drops it.
    pub fn handle(&mut self, now: Duration, arrival: ProcessInput) -> Vec<ProcessOutput> {
        let clock = self.clock(now);
        let Some(process) = &mut self.process else {
            return Vec::new();
        };
        if let ProcessInput::Resume { boot } | ProcessInput::Tick { boot } = arrival
            && boot != process.boot()
        {
            return Vec::new();
        }
        if self.paused_at.is_some() {
            // Queue at most one tick, however long the pause is.
            let first_tick =
                || !self.backlog.iter().any(|earlier| matches!(earlier, ProcessInput::Tick { .. }));
            if !matches!(arrival, ProcessInput::Tick { .. }) || first_tick() {
                self.backlog.push_back(arrival);
            }
            return Vec::new();
        }
        process.set_time(now, clock, self.epoch + clock);
        process.shortest_timeout = self.shortest_timeout;
        process.disk_stalled_until = self.disk_stalled_until;
        match arrival {
            ProcessInput::Datagram { from, octets } => process.on_datagram(from, octets),
            ProcessInput::Wire { from, wire } => process.on_wire(from, wire),
            ProcessInput::Resume { .. } => process.on_resume(),
            ProcessInput::Tick { .. } => process.on_tick(self.routes),
        }
        process.take_out()
    }
}
