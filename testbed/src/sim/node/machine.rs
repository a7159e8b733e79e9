//! A node's machine: its disk, its clock, and the process that runs on it, or is stopped, or is dead.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast::config::Config;
use holdfast::dataplane::ethernet::Vlan;
use holdfast::metrics::Metrics;
use holdfast_cluster::log::SimulatedDisk;

use super::counters::Files;
use super::process::{Installation, Out, Process};
use super::ways::Routes;
use super::wire::Wire;
use crate::sim::dice::Dice;
use crate::sim::setup::Setup;

/// After a longer stop, a node drops the PPP frames and SCCRQs that have queued up, and after a still longer one all control messages.
const SETUP_LIFE: Duration = Duration::from_secs(1);
const CONTROL_LIFE: Duration = Duration::from_secs(10);
/// After a longer stop, the datagrams of other nodes are lost.
const STALE: Duration = Duration::from_millis(200);

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// kill -9: what was written stays.
    Killed,
    /// What was not synced is lost.
    PowerLoss,
}

/// Something that reaches a process.
#[derive(Debug)]
pub enum Arrival {
    Datagram { from: SocketAddr, octets: Vec<u8> },
    Wire { from: u64, wire: Wire },
    Resume { boot: u64 },
    Tick { boot: u64 },
}

/// See the module.
#[derive(Debug)]
pub struct Machine {
    id: u64,
    installed: Installation,
    process: Option<Process>,
    boots: u64,
    /// Stopped since then, and what has arrived.
    stopped: Option<Duration>,
    /// When its process started, and since when it has run without a pause.
    started: Duration,
    steady_since: Duration,
    backlog: VecDeque<Arrival>,
    routes: Routes,
    /// The clock shows `shown` at `at` and runs `rate` millionths too fast.
    at: Duration,
    shown: Duration,
    rate: i64,
    /// What the wall clock shows when the other one shows nothing: it may be set at any time.
    epoch: Duration,
    /// `[cluster] failure_timeout`.
    shortest_timeout: Duration,
    /// No sync returns before this time.
    disk_stalled_until: Duration,
    /// Taken out of service, for good.
    retired: bool,
    dice: Dice,
}

impl Machine {
    pub fn new(id: u64, setup: &Setup, mut config: Arc<Config>, metrics: Arc<Metrics>) -> Self {
        let mut dice = Dice::new(setup.seed, 0x1000 + id);
        Arc::make_mut(&mut config).node.id = holdfast_cluster::NodeId::new(id);
        let disk = SimulatedDisk::new(setup.snapshot_entries);
        disk.set_sync_time(dice.between(Duration::from_micros(50), Duration::from_micros(1500)));
        Self {
            id,
            installed: Installation {
                config,
                metrics,
                disk,
                files: Files::default(),
            },
            process: None,
            boots: 0,
            stopped: None,
            started: Duration::ZERO,
            steady_since: Duration::ZERO,
            backlog: VecDeque::new(),
            routes: Routes::default(),
            at: Duration::ZERO,
            shown: dice.between(Duration::from_secs(10), Duration::from_secs(100_000)),
            // Half a per mille is worse than any real clock.
            rate: dice.below(1001) as i64 - 500,
            epoch: Duration::from_secs(1_800_000_000),
            shortest_timeout: Duration::ZERO,
            disk_stalled_until: Duration::ZERO,
            retired: false,
            dice,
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
        self.process.as_ref().filter(|_| self.stopped.is_none())
    }

    pub fn process(&self) -> Option<&Process> {
        self.process.as_ref()
    }

    pub fn is_dead(&self) -> bool {
        self.process.is_none()
    }

    pub fn is_retired(&self) -> bool {
        self.retired
    }

    /// It is never started again, by an operator's will or because its disk is lost.
    pub fn retire(&mut self) {
        self.retired = true;
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.is_some()
    }

    /// When the present process started.
    pub fn started(&self) -> Duration {
        self.started
    }

    /// Since when its process has run without a pause; `None` if there is none, or if it is stopped.
    pub fn steady_since(&self) -> Option<Duration> {
        self.running().map(|_| self.steady_since)
    }

    fn clock(&self, now: Duration) -> Duration {
        let passed = now.saturating_sub(self.at);
        let nanos = passed.as_nanos() as i128;
        let shown = nanos + nanos * i128::from(self.rate) / 1_000_000;
        self.shown + Duration::from_nanos(shown as u64)
    }

    /// Whether its process would use this VLAN of the trunk now, if it ran.
    pub fn uses_vlan(&self, vlan: Vlan, now: Duration) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.uses_vlan(vlan, self.clock(now)))
    }

    /// The kernel's routes change.
    pub fn set_routes(&mut self, routes: Routes) {
        self.routes = routes;
    }

    /// The configuration is reloaded with this `[cluster] failure_timeout`.
    pub fn set_shortest_timeout(&mut self, timeout: Duration) {
        self.shortest_timeout = timeout;
    }

    /// No sync returns before this time.
    pub fn stall_disk(&mut self, until: Duration) {
        self.disk_stalled_until = until;
    }

    /// The clock jumps ahead, as after a suspension.
    pub fn jump(&mut self, now: Duration, ahead: Duration) {
        self.shown = self.clock(now) + ahead;
        self.at = now;
        self.steady_since = now;
    }

    /// The wall clock is set, ahead or back.
    pub fn set_wall_clock(&mut self, epoch: Duration) {
        self.epoch = epoch;
    }

    /// Starts a process; its number, for its ticks.
    pub fn start(&mut self, now: Duration, setup: &Setup) -> u64 {
        self.boots += 1;
        (self.started, self.steady_since) = (now, now);
        let dice = Dice::new(self.dice.seed(), self.boots);
        self.installed.disk.begin_turn(now);
        let clock = self.clock(now);
        self.process = Some(Process::start(
            clock,
            (self.id, self.boots),
            setup,
            &self.installed,
            dice,
        ));
        self.boots
    }

    pub fn die(&mut self, now: Duration, death: Death) {
        self.process = None;
        self.stopped = None;
        self.backlog.clear();
        if death == Death::PowerLoss {
            let dice = &mut self.dice;
            self.installed.disk.lose_power(now, |most| dice.index(most + 1));
        }
    }

    pub fn stop(&mut self, now: Duration) {
        if self.process.is_some() && self.stopped.is_none() {
            self.stopped = Some(now);
        }
    }

    /// It runs again and finds what has arrived; what a LAC sent may be too old, and what the others said is in its sockets still.
    pub fn resume(&mut self, now: Duration) -> Vec<Out> {
        let Some(since) = self.stopped.take() else {
            return Vec::new();
        };
        self.steady_since = now;
        let stopped = now.saturating_sub(since);
        let mut out = Vec::new();
        for arrival in std::mem::take(&mut self.backlog) {
            let thrown_away = match &arrival {
                Arrival::Datagram { octets, .. } => match octets[..] {
                    // A control message with a tunnel ID.
                    [0x80..=0xff, _, _, _, high, low, ..] if [high, low] != [0, 0] => stopped >= CONTROL_LIFE,
                    _ => stopped >= SETUP_LIFE,
                },
                Arrival::Wire { wire, .. } => stopped > STALE && !wire.is_stream(),
                Arrival::Resume { .. } | Arrival::Tick { .. } => false,
            };
            if !thrown_away {
                out.extend(self.handle(now, arrival));
            }
        }
        out
    }

    /// An operator's order to the process, if it runs.
    pub fn order<R>(
        &mut self,
        now: Duration,
        order: impl FnOnce(&mut Process) -> R,
    ) -> Option<(R, Vec<Out>)> {
        let clock = self.clock(now);
        let process = self.process.as_mut().filter(|_| self.stopped.is_none())?;
        process.set_time(now, clock, self.epoch + clock);
        let result = order(process);
        Some((result, process.take_out()))
    }

    /// Lets the process handle something. Nothing comes of it while it is stopped or dead.
    pub fn handle(&mut self, now: Duration, arrival: Arrival) -> Vec<Out> {
        let clock = self.clock(now);
        let Some(process) = &mut self.process else {
            return Vec::new();
        };
        if let Arrival::Resume { boot } | Arrival::Tick { boot } = arrival
            && boot != process.boot()
        {
            return Vec::new();
        }
        if self.stopped.is_some() {
            // However long it sleeps, one tick wakes it.
            let first_tick = || {
                !self
                    .backlog
                    .iter()
                    .any(|earlier| matches!(earlier, Arrival::Tick { .. }))
            };
            if !matches!(arrival, Arrival::Tick { .. }) || first_tick() {
                self.backlog.push_back(arrival);
            }
            return Vec::new();
        }
        process.set_time(now, clock, self.epoch + clock);
        process.set_shortest_timeout(self.shortest_timeout);
        process.disk_stalled_until = self.disk_stalled_until;
        match arrival {
            Arrival::Datagram { from, octets } => process.on_datagram(from, octets),
            Arrival::Wire { from, wire } => process.on_wire(from, wire),
            Arrival::Resume { .. } => process.on_resume(),
            Arrival::Tick { .. } => process.on_tick(self.routes),
        }
        process.take_out()
    }
}
