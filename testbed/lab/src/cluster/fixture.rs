//! The test fixture of the chaos scenarios: a lab with established sessions, and methods that inject a fault
//! and measure its effect.
//!
//! The simulator is the load generator that plays the LACs and subscribers. The real client is xl2tpd and
//! pppd in a virtual machine. A group is a set of tunnels that one node owns.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_host::command::current_executable;
use holdfast_host::wait;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::error::{Error, Result};
use super::excuses::{Excuse, ExcuseLedger};
use super::new_calls::SETTLE_TIMEOUT;
use super::node::{ParsedClusterStatus, TunnelInfo};
use super::real_client::RealClient;
use super::scenario_result::{ClientDisturbance, ScenarioResult, ScenarioTimings};
use super::site_tunnels::RemoteLns;
use super::standing_checks::{InvariantChecks, forwarding};
use super::topology::{CORE, ChaosLab, FIRST_LAC};
use crate::image::Image;
use crate::load_generator::{
    Command, LacProfiles, LoadGeneratorConfig, OutageReport, ProtocolMilestone, SessionReport, Simulator,
    SimulatorReport,
};
use crate::node_config::USER;

/// How long the sessions may take to come up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of the final liveness check. Longer than a LAC's full retransmission cycle.
const CHECK_TIMEOUT: Duration = Duration::from_secs(35);
/// How long the protocol event at which a node is killed may take to occur.
const KILL_POINT_TIMEOUT: Duration = Duration::from_secs(35);
/// Duration of the baseline measurement before a fault.
const BASELINE_TIME: Duration = Duration::from_secs(1);
/// Minimum observation time after a fault.
const MIN_OBSERVATION_TIME: Duration = Duration::from_secs(3);
/// How long the cluster may take to settle after a fault.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Subscribers in addition to the permanent ones. They dial only during faults.
pub const SPARE_SUBSCRIBERS: u32 = 200;
/// Number of "fast" sessions, which ping every millisecond. The other, "slow" sessions ping every second.
const FAST_SESSIONS: u32 = 20;
pub const FAST_INTERVAL_MS: u64 = 1;
/// The fast ping interval in a lab with RADIUS, where [`InvariantChecks`] compares every captured ping with
/// the accounting.
const METERED_INTERVAL_MS: u64 = 10;
const SLOW_INTERVAL_MS: u64 = 1_000;
/// Maximum total rate of slow pings per second, which four cores can handle. With more sessions, the interval
/// grows.
const MAX_SLOW_RATE: u64 = 5_000;
/// Lowest expected setup rate in sessions per second. It scales the dial timeout.
const MIN_SETUP_RATE: u32 = 250;
/// Default of `--rounds`.
pub const ROUNDS: u32 = 6;
/// The default duration of the soak test, a long run of faults.
pub const SOAK_SECONDS: u64 = 3600;
/// The most tunnels that measure control gaps.
const GAP_TUNNELS_MAX: u32 = 20;
/// Interval between new HELLOs. `HELLO_REPEAT_MS` is the retransmission interval of the gap tunnels.
const HELLO_INTERVAL_MS: u64 = 10;
const HELLO_REPEAT_MS: u64 = 50;

/// Load and options of a chaos run.
#[derive(Clone, Copy, Debug)]
pub struct ScenarioParams {
    pub sessions: u32,
    pub tunnels: u32,
    pub seed: u64,
    /// Makes a power failure destroy the disks too, and the survivors of a kill refuse calls. The scenario must then
    /// fail, which proves that it detects this.
    pub sabotage: bool,
    /// Whether the simulated LACs require sequenced data messages.
    pub sequencing: bool,
}

impl ScenarioParams {
    /// Limits the sessions so that each can be checked individually, with enough tunnels that every node owns
    /// some.
    pub fn small(self) -> Self {
        Self { sessions: self.sessions.min(60), tunnels: self.tunnels.min(12), ..self }
    }

    /// Each gap tunnel takes one of the permanent subscribers, and each other tunnel should keep one.
    fn gap_tunnels(&self) -> u32 {
        self.sessions.saturating_sub(self.tunnels).min(self.tunnels).clamp(1, GAP_TUNNELS_MAX)
    }

    /// The permanent and the spare subscribers are followed by one for each tunnel, which tests new calls.
    pub(super) fn first_test_caller(&self) -> u32 {
        self.sessions + SPARE_SUBSCRIBERS.max(self.tunnels)
    }

    /// Returns the ping interval of all sessions except the fast ones.
    pub(crate) fn slow_interval(&self) -> Duration {
        let least = u64::from(self.sessions) * 1_000 / MAX_SLOW_RATE;
        Duration::from_millis(least.max(SLOW_INTERVAL_MS))
    }
}

/// A lab with its subscribers, on which scenarios run in sequence.
#[derive(Debug)]
pub struct ChaosFixture {
    /// The simulated LACs and subscribers. Must be dropped before the lab, because it runs in one of the
    /// lab's namespaces.
    pub simulator: Simulator,
    /// xl2tpd and pppd in a virtual machine. Must also be dropped before the lab.
    real: Option<RealClient>,
    /// The checks of billing, logins and cleanup. Present during a scenario with RADIUS.
    pub checks: Option<InvariantChecks>,
    image: Option<Image>,
    pub bed: ChaosLab,
    pub rng: StdRng,
    pub params: ScenarioParams,
    /// Number of failures in a randomized scenario.
    pub rounds: u32,
    /// For how long the soak causes faults.
    pub duration: Duration,
    /// The ping interval of the sessions that measure data gaps.
    pub fast_ping_ms: u64,
    /// The sessions that the scenario has told the cluster to end, for example by a Disconnect-Request.
    pub ordered_disconnects: u64,
    pub(super) excuses: ExcuseLedger,
    /// The simulator's counters at the start of the current scenario.
    before: SimulatorReport,
    /// Offset up to which each node's log has been checked.
    log_offsets: BTreeMap<u8, usize>,
    pub(super) times: ScenarioTimings,
    notes: Vec<String>,
    violations: Vec<String>,
    started: Instant,
}

impl ChaosFixture {
    /// Establishes the sessions.
    pub fn open(bed: ChaosLab, params: ScenarioParams, image: Option<Image>) -> Result<Self> {
        let plan = LoadGeneratorConfig {
            tunnels: params.tunnels,
            gap_tunnels: params.gap_tunnels(),
            profiles: Some(LacProfiles::Vendors),
            sessions: params.first_test_caller() + params.tunnels,
            sequencing: params.sequencing,
            outgoing: !params.sequencing,
            seed: params.seed,
            ..bed.plan()
        };
        let simulator = Simulator::spawn_by(bed.lac.command(current_executable()), &bed.with_version(plan))?;
        let mut fixture = Self {
            simulator,
            real: None,
            checks: None,
            image,
            bed,
            rng: StdRng::seed_from_u64(params.seed),
            params,
            rounds: ROUNDS,
            duration: Duration::from_secs(SOAK_SECONDS),
            fast_ping_ms: FAST_INTERVAL_MS,
            ordered_disconnects: 0,
            excuses: ExcuseLedger::default(),
            before: SimulatorReport::default(),
            log_offsets: BTreeMap::new(),
            times: ScenarioTimings::default(),
            notes: Vec::new(),
            violations: Vec::new(),
            started: Instant::now(),
        };
        fixture.establish()?;
        Ok(fixture)
    }

    /// Dials the permanent subscribers that are not online.
    fn establish(&mut self) -> Result<()> {
        let all = u64::from(self.params.sessions);
        let open = self.simulator.report()?.sessions_open;
        let missing = u32::try_from(all.saturating_sub(open)).unwrap_or(0);
        if missing > 0 {
            self.simulator.dial(missing, Some(100))?;
        }
        let timeout = DIAL_TIMEOUT + Duration::from_secs((missing / MIN_SETUP_RATE).into());
        self.simulator.wait_until("all sessions up", timeout, |report| {
            report.sessions_open == all && report.sessions_pending == 0
        })?;
        Ok(())
    }

    /// Prepares a scenario: connects all subscribers, starts pings and HELLOs, and resets the measurements.
    pub fn begin(&mut self) -> Result<()> {
        self.started = Instant::now();
        self.establish()?;
        self.connect_real_client()?;
        let has_radius = self.bed.radius().is_ok();
        self.checks = has_radius.then(|| InvariantChecks::begin(&self.bed)).transpose()?;
        self.simulator.request(&Command::Ping {
            interval_ms: self.params.slow_interval().as_millis() as u64,
            host: Some(CORE),
            fast_sessions: FAST_SESSIONS,
            fast_interval_us: 1_000 * if has_radius { METERED_INTERVAL_MS } else { self.fast_ping_ms },
        })?;
        self.simulator
            .request(&Command::Probe { interval_ms: HELLO_INTERVAL_MS, repeat_ms: HELLO_REPEAT_MS })?;
        self.before = self.simulator.report()?;
        (self.excuses, self.ordered_disconnects) = (ExcuseLedger::new(&self.before), 0);
        self.take_panics();
        self.times = ScenarioTimings::default();
        self.notes.clear();
        self.violations.clear();
        let far_end = self.bed.remote_lns.as_mut();
        let lost = far_end.map_or(Ok(0), RemoteLns::begin)?;
        if lost > 0 {
            self.violation(format!("{lost} site-to-site tunnels were lost since the previous scenario"));
        }
        Ok(())
    }

    /// Connects the real client, unless it is already connected or disabled.
    fn connect_real_client(&mut self) -> Result<()> {
        if let (None, Some(image)) = (&self.real, &self.image) {
            self.real = Some(RealClient::connect(
                image,
                &self.bed.lac,
                self.bed.directory(),
                USER,
                self.bed.client_options(),
            )?);
        }
        Ok(())
    }

    /// Replaces the real client with one that dials as `user`, with extra pppd options.
    pub fn redial_as(&mut self, user: &str, options: &[&str]) -> Result<&RealClient> {
        let image = self.image.clone().ok_or_else(|| Error::Unmet("this needs the real client".into()))?;
        self.redial_from(&image, user, options)
    }

    /// Like [`Self::redial_as`], with another image for the guest.
    pub fn redial_from(&mut self, image: &Image, user: &str, options: &[&str]) -> Result<&RealClient> {
        self.real = None;
        let options = [options, self.bed.client_options()].concat();
        let client = RealClient::connect(image, &self.bed.lac, self.bed.directory(), user, &options)?;
        Ok(self.real.insert(client))
    }

    pub fn real_client(&self) -> Result<&RealClient> {
        let no_client = || Error::Unmet("there is no real client".into());
        self.real.as_ref().ok_or_else(no_client)
    }

    /// Stops the real client. The next scenario connects a new one.
    pub fn stop_real_client(&mut self) {
        self.real = None;
    }

    /// Checks the real client, and stops it if it was disturbed.
    fn check_real_client(&mut self) -> Option<ClientDisturbance> {
        let disturbance = self.real.as_ref()?.expect_undisturbed().err();
        let Some(disturbance) = disturbance else {
            return Some(ClientDisturbance::Nothing);
        };
        self.note(format!("the real client: {disturbance}"));
        self.real = None;
        Some(ClientDisturbance::Something)
    }

    /// Runs `action`, places one call per tunnel right after it, and measures the effect on subscribers. All calls
    /// must come up.
    pub fn measure_event(&mut self, action: impl FnOnce(&mut ChaosLab) -> Result<()>) -> Result<()> {
        self.measure_baseline()?;
        self.simulator.request(&Command::Mark)?;
        action(&mut self.bed)?;
        self.simulator.dial(self.params.tunnels, None)?;
        self.observe(MIN_OBSERVATION_TIME, SETTLE_TIMEOUT)?;
        self.finish_calls()
    }

    /// Like [`Self::measure_event`] for a persistent fault. Observes for exactly `time`, and leaves the calls connected
    /// until the end of the next event.
    pub fn measure_event_for(
        &mut self,
        time: Duration,
        action: impl FnOnce(&mut ChaosLab) -> Result<()>,
    ) -> Result<()> {
        self.measure_baseline()?;
        self.simulator.request(&Command::Mark)?;
        action(&mut self.bed)?;
        self.simulator.dial(self.params.tunnels, None)?;
        self.observe(time, time)?;
        self.expect_new_calls()
    }

    /// Like [`Self::measure_event`], while `rate` calls per second arrive for a few seconds.
    pub fn measure_event_under_load(
        &mut self,
        rate: f64,
        action: impl FnOnce(&mut ChaosLab) -> Result<()>,
    ) -> Result<()> {
        self.measure_baseline()?;
        self.simulator.dial_paced(SPARE_SUBSCRIBERS, rate)?;
        std::thread::sleep(BASELINE_TIME);
        self.simulator.request(&Command::Mark)?;
        action(&mut self.bed)?;
        self.observe(MIN_OBSERVATION_TIME, SETTLE_TIMEOUT)?;
        self.finish_calls()
    }

    /// Like [`Self::measure_event`], but the simulator kills `node`, `delay` after the `count`th occurrence of
    /// `moment` on the node's tunnels. `provoke` starts the traffic that leads to it.
    pub fn measure_kill_at(
        &mut self,
        (moment, count, delay): (ProtocolMilestone, u64, Duration),
        node: u8,
        provoke: impl FnOnce(&mut Simulator) -> Result<()>,
    ) -> Result<()> {
        self.measure_baseline()?;
        let pid = self.bed.node(node)?.pid();
        let tunnels = self.ordinary_tunnels(node)?;
        self.simulator.request(&Command::Disarm)?;
        self.simulator.request(&Command::Watch { tunnels: Some(tunnels) })?;
        self.simulator.arm(moment, count, delay, pid)?;
        provoke(&mut self.simulator)?;
        if !self.bed.node(node)?.wait_gone(KILL_POINT_TIMEOUT) {
            self.simulator.request(&Command::Disarm)?;
            self.simulator.request(&Command::Mark)?;
            self.bed.node(node)?.kill()?;
            self.violation(format!(
                "missed the kill point: {moment:?} number {count} did not occur on node {node}"
            ));
        }
        self.simulator.request(&Command::Watch { tunnels: None })?;
        if !self.is_cluster() {
            // A standalone node has no failover, so restart it.
            self.bed.node(node)?.start()?;
        }
        self.observe(MIN_OBSERVATION_TIME, SETTLE_TIMEOUT)?;
        self.finish_calls()
    }

    /// Measures the data gaps without a fault, as a baseline.
    pub(crate) fn measure_baseline(&mut self) -> Result<()> {
        self.simulator.request(&Command::Mark)?;
        std::thread::sleep(BASELINE_TIME);
        if let Some(quiet) = self.simulator.report()?.since_mark {
            self.times.quiet.extend(quiet.fast_gaps_ms);
        }
        Ok(())
    }

    /// Waits between `least` and `most` until all tunnels have answered and no call is pending, then records
    /// the measurements.
    pub fn observe(&mut self, least: Duration, most: Duration) -> Result<OutageReport> {
        let start = Instant::now();
        let report = loop {
            let report = self.simulator.report()?;
            let answered = report
                .since_mark
                .as_ref()
                .is_some_and(|since| since.control_gaps_ms.iter().all(Option::is_some));
            let settled = answered && report.sessions_pending == 0;
            if start.elapsed() >= most || settled && start.elapsed() >= least {
                break report;
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let since = report.since_mark.unwrap_or_default();
        self.times.add(&since);
        // Even a node without a quorum or RADIUS must answer HELLOs.
        if self.excuses.current() != Some(Excuse::NoPathToLacs) {
            self.times.unanswered += since.control_gaps_ms.iter().filter(|gap| gap.is_none()).count() as u64;
        }
        Ok(since)
    }

    /// Adds a remark to the scenario's result.
    pub fn note(&mut self, what: String) {
        self.notes.push(what);
    }

    /// Records a violation, which fails the scenario.
    pub fn violation(&mut self, what: String) {
        self.violations.push(what);
    }

    /// Every running node must forward what its rows imply. Returns a summary of what has been compared.
    pub fn check_forwarding(&mut self) -> String {
        let checked = forwarding::check(&self.bed);
        self.violations.extend(checked.violations);
        checked.summary
    }

    /// Sleeps for a random time of up to `longest`.
    pub fn sleep(&mut self, longest: Duration) {
        std::thread::sleep(longest.mul_f64(self.rng.random()));
    }

    /// Whether the lab has more than one node.
    pub fn is_cluster(&self) -> bool {
        self.bed.nodes.len() > 1
    }

    /// The node that owns most groups.
    pub fn owner(&self) -> Result<u8> {
        if !self.is_cluster() {
            return Ok(1);
        }
        let view = self.bed.cluster_view()?;
        let most = view.nodes.iter().max_by_key(|member| member.groups);
        most.map(|member| member.id).ok_or_else(|| Error::Unmet("cluster status names no node".into()))
    }

    /// The node that owns the most tunnels on which new calls are placed.
    pub fn busiest(&mut self) -> Result<u8> {
        self.busiest_among(|_| true)
    }

    pub fn busiest_among(&mut self, is_eligible: impl Fn(u8) -> bool) -> Result<u8> {
        let mut most = (0, 0);
        for node in Vec::from_iter(self.bed.nodes.keys().copied().filter(|node| is_eligible(*node))) {
            most = most.max((self.ordinary_tunnels(node)?.len(), node));
        }
        Ok(most.1)
    }

    /// The LAC's index and tunnel ID for each simulated tunnel that `node` owns, except the gap tunnels.
    fn ordinary_tunnels(&mut self, node: u8) -> Result<Vec<(u16, u16)>> {
        let calls = self
            .simulator
            .sessions()?
            .into_iter()
            .skip(self.params.gap_tunnels() as usize)
            .filter_map(|session| session.ids);
        let used: BTreeSet<_> = calls.map(|ids| (ids.lac, ids.tunnel)).collect();
        Ok(self
            .bed
            .node(node)?
            .tunnels()?
            .iter()
            .filter_map(lac_and_id)
            .filter(|it| used.contains(it))
            .collect())
    }

    /// Draws the number of a protocol event that [`Self::busiest`] is sure to reach with `calls` new calls. Half of
    /// its share allows for outgoing calls, which lack some events, and for an uneven spread.
    pub fn draw_kill_point(&mut self, calls: u32) -> u64 {
        let share = u64::from(calls) / self.bed.nodes.len() as u64;
        self.rng.random_range(1..=(share / 2).max(1))
    }

    /// The Raft leader.
    pub fn leader(&self) -> Result<u8> {
        if !self.is_cluster() {
            return Ok(1);
        }
        match self.bed.cluster_view()?.leader {
            0 => Err(Error::Unmet("there is no leader".into())),
            leader => Ok(leader),
        }
    }

    /// Returns the follower that owns the fewest groups.
    pub fn least_loaded_follower(&self) -> Result<u8> {
        if !self.is_cluster() {
            return Ok(1);
        }
        let view = self.bed.cluster_view()?;
        let others = view.nodes.iter().filter(|member| member.id != view.leader);
        others
            .min_by_key(|member| member.groups)
            .map(|member| member.id)
            .ok_or_else(|| Error::Unmet("all lead".into()))
    }

    /// Clears all faults, starts stopped nodes, and waits until the routes are back and every node has caught
    /// up.
    pub fn restore(&mut self) -> Result<()> {
        self.bed.heal()?;
        for node in self.bed.nodes.values_mut() {
            if node.pid().is_none() {
                node.spawn()?;
            }
        }
        for node in self.bed.nodes.values_mut() {
            node.wait_ready()?;
        }
        self.bed.wait_routes()?;
        self.wait_settled()
    }

    /// Waits until the cluster is settled; see [`ParsedClusterStatus::is_settled`].
    pub fn wait_settled(&self) -> Result<()> {
        let whole = |view: ParsedClusterStatus| view.nodes.len() == self.bed.nodes.len() && view.is_settled();
        wait::wait_until("the cluster agrees", CONVERGENCE_TIMEOUT, || {
            Ok(!self.is_cluster() || self.bed.cluster_view().is_ok_and(whole))
        })
    }

    /// Checks all sessions, tunnels and logs, and returns the scenario's result.
    pub fn finish(&mut self, scenario: &str, outcome: Result<()>) -> Result<ScenarioResult> {
        if let Err(error) = outcome {
            self.violation(error.to_string());
        }
        for panic in self.take_panics() {
            self.violation(panic);
        }
        self.simulator.request(&Command::Disarm)?;
        self.hang_up_spare_calls()?;
        self.simulator.request(&Command::Probe { interval_ms: 0, repeat_ms: 0 })?;
        let checked = self.simulator.check(CHECK_TIMEOUT)?;
        let real_client = self.check_real_client();
        let far_end = self.bed.remote_lns.as_ref();
        let lines = far_end.map_or(Ok((0, 0)), RemoteLns::disturbed)?;
        let report = self.simulator.report()?;
        let sessions = self.simulator.sessions()?;
        self.finish_checks();
        self.excuses.change(&report, None);
        let before = &self.before;
        let mut stuck_since = report.clone();
        stuck_since.control_channels_stuck -= before.control_channels_stuck;
        let mut verdict = ScenarioResult {
            scenario: scenario.into(),
            seed: self.params.seed,
            nodes: self.bed.nodes.len(),
            sessions: report.since_mark.as_ref().map_or(0, |since| since.sessions_before),
            sessions_lost: (report.sessions_lost - before.sessions_lost)
                .saturating_sub(self.ordered_disconnects),
            tunnels_lost: report.tunnels_lost - before.tunnels_lost,
            sessions_renegotiated: report.sessions_renegotiated - before.sessions_renegotiated,
            control_channels_stuck: checked.control_channels_stuck(&stuck_since),
            addresses_duplicated: report.addresses_duplicated - before.addresses_duplicated,
            data_numbers_wrong: report.data_numbers_wrong() - before.data_numbers_wrong(),
            sessions_silent: checked.sessions_silent(),
            lines_lost: lines.0,
            lines_renegotiated: lines.1,
            real_client,
            calls_failed: self.excuses.unexcused_calls,
            excused: std::mem::take(&mut self.excuses.used),
            losses: difference(&report.losses, &before.losses),
            failures: difference(&report.failures, &before.failures),
            notes: std::mem::take(&mut self.notes),
            broken: std::mem::take(&mut self.violations),
            seconds: self.started.elapsed().as_secs_f64(),
            ..ScenarioResult::default()
        };
        verdict.set_times(&self.times);
        if !verdict.passed() {
            self.bed.save_radius_logs()?;
            verdict.evidence = Some(self.save_evidence(scenario, &sessions)?);
        }
        Ok(verdict)
    }

    /// Completes the [`InvariantChecks`], if any. This ends all sessions of the simulated LACs.
    fn finish_checks(&mut self) {
        let Some(mut checks) = self.checks.take() else {
            return;
        };
        match checks.finish(&self.bed, &mut self.simulator) {
            Ok(violations) => self.violations.extend(violations),
            Err(error) => self.violation(format!("the standing checks could not finish: {error}")),
        }
        self.note(checks.summary());
        let panics = self.take_panics();
        self.violations.extend(panics);
    }

    /// Returns the panics that the nodes have logged since the last call.
    pub fn take_panics(&mut self) -> Vec<String> {
        let mut panics = Vec::new();
        for (id, node) in &self.bed.nodes {
            let (text, end) = node.log_since(self.log_offsets.get(id).copied().unwrap_or(0));
            self.log_offsets.insert(*id, end);
            let lines = text.lines().filter(|line| line.contains("panicked at"));
            panics.extend(lines.map(|line| format!("node {id}: {line}")));
        }
        panics
    }

    /// Saves logs, configurations and the simulator's events and sessions to a persistent directory.
    fn save_evidence(&mut self, scenario: &str, sessions: &[SessionReport]) -> Result<PathBuf> {
        let name = format!("holdfast-chaos-{scenario}-{}", self.params.seed);
        let to = std::env::temp_dir().join(name);
        copy_dir(self.bed.directory(), &to)?;
        let events: Vec<_> =
            self.simulator.take_events().iter().map(|event| format!("{event:?}\n")).collect();
        fs::write(to.join("events"), events.concat())?;
        let lines: Vec<_> = sessions.iter().map(|session| format!("{session:?}\n")).collect();
        fs::write(to.join("sessions"), lines.concat())?;
        Ok(to)
    }
}

/// Returns the index of a tunnel's LAC and that LAC's tunnel ID.
fn lac_and_id(tunnel: &TunnelInfo) -> Option<(u16, u16)> {
    // A peer that uses L2TPv3 over IP has no port.
    let peer: Ipv4Addr = tunnel.peer.split(':').next()?.parse().ok()?;
    let number = u32::from(peer).checked_sub(u32::from(FIRST_LAC))?;
    // In L2TPv3, the simulator's tunnel ID is the upper 16 bits.
    let id = u16::try_from(tunnel.peer_tunnel_id).unwrap_or((tunnel.peer_tunnel_id >> 16) as u16);
    Some((u16::try_from(number).ok()?, id))
}

fn difference(now: &BTreeMap<String, u64>, before: &BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    let since = now.iter().map(|(reason, count)| (reason.clone(), count - before.get(reason).unwrap_or(&0)));
    since.filter(|(_, count)| *count > 0).collect()
}

/// Copies the regular files of a directory recursively.
fn copy_dir(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let target = to.join(entry.file_name());
        if kind.is_dir() {
            copy_dir(&entry.path(), &target)?;
        } else if kind.is_file() {
            // Temporary files may disappear during the copy.
            let _ = fs::copy(entry.path(), target);
        }
    }
    Ok(())
}
