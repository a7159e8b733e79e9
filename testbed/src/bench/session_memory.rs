//! `bench --hold`: memory per session, and whether a node is slower after it has held and released many
//! sessions.

use std::fmt;
use std::time::Duration;

use holdfast_lab::daemon::MemoryUsage;
use holdfast_lab::load_generator::Simulator;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use serde::Serialize;

use super::forwarding::cpu::CpuTime;
use super::results::MinMedianMax;
use super::setup::{self, SessionSetupResult};
use super::{BenchParams, hang_up_all, open_tunnels, start_node, start_simulator};
use crate::restart::Error;

/// Number of sessions at the first memory measurement.
pub(super) const BASELINE_SESSIONS: u32 = 10_000;
/// Timeout for all sessions to come up.
const SETUP_TIMEOUT: Duration = Duration::from_secs(600);
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// Wait before measuring memory, so that log compaction and the allocator settle.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Number of comparisons between the used node and a new node. One is not enough: on a shared machine, the
/// setup rate of the same node varies by 20 % between runs.
const ROUNDS: usize = 6;

/// Result of `bench --hold`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SessionMemoryResult {
    pub sessions: u32,
    pub tunnels: u32,
    pub few: u32,
    pub memory_at_few: MemoryUsage,
    pub memory_at_all: MemoryUsage,
    /// Growth of the proportional set size from `memory_at_few` to `memory_at_all`, in bytes per session.
    pub bytes_per_session: f64,
    pub held_seconds: u64,
    /// CPU use in percent of one core while all sessions are idle, with only HELLOs and LCP echoes.
    pub cpu_percent_held: f64,
    pub sessions_open: u64,
    pub sessions_lost: u64,
    pub sessions_silent: u64,
    pub control_channels_stuck: u64,
    pub memory_after_release: MemoryUsage,
    pub rounds: Vec<SetupRateComparison>,
    /// Setup rate of the used node divided by that of a new node, over all rounds.
    pub rate_ratio: MinMedianMax,
}

/// Two consecutive setup measurements: on the node that has held and released all sessions, and on a new
/// node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SetupRateComparison {
    pub after_release: SessionSetupResult,
    pub fresh: SessionSetupResult,
}

impl SetupRateComparison {
    fn is_complete(&self) -> bool {
        self.after_release.is_complete() && self.fresh.is_complete()
    }

    fn rate_ratio(&self) -> f64 {
        self.after_release.sessions_per_second / self.fresh.sessions_per_second
    }
}

impl SessionMemoryResult {
    /// Whether every session came up, stayed and answered.
    pub(crate) fn is_complete(&self) -> bool {
        let all = u64::from(self.sessions);
        let stayed = self.sessions_open == all && self.sessions_lost == 0 && self.sessions_silent == 0;
        stayed && self.rounds.iter().all(SetupRateComparison::is_complete)
    }
}

impl fmt::Display for SessionMemoryResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mebibytes = |octets: u64| octets as f64 / f64::from(1 << 20);
        writeln!(
            f,
            "hold: {} sessions over {} tunnels for {} s: {} open, {} lost, {} unresponsive, \
             {} control channels stuck",
            self.sessions,
            self.tunnels,
            self.held_seconds,
            self.sessions_open,
            self.sessions_lost,
            self.sessions_silent,
            self.control_channels_stuck
        )?;
        for (sessions, memory) in [
            (self.few, self.memory_at_few),
            (self.sessions, self.memory_at_all),
            (0, self.memory_after_release),
        ] {
            let (pss, rss) = (mebibytes(memory.pss), mebibytes(memory.rss));
            writeln!(f, "  {sessions:>7} sessions: {pss:.1} MiB (PSS), {rss:.1} MiB (RSS)")?;
        }
        writeln!(f, "  memory per session: {:.0} bytes", self.bytes_per_session)?;
        writeln!(f, "  CPU with idle sessions: {:.1} % of one core", self.cpu_percent_held)?;
        for round in &self.rounds {
            writeln!(f, "  after releasing all sessions: {}", round.after_release)?;
            writeln!(f, "  on a newly started node:      {}", round.fresh)?;
        }
        let MinMedianMax { minimum, median, maximum } = self.rate_ratio;
        write!(
            f,
            "  setup rate after releasing all sessions, relative to a newly started node: median {median:.2} \
             (range {minimum:.2} to {maximum:.2}) over {} rounds",
            self.rounds.len()
        )
    }
}

/// Holds `sessions` sessions for `time`, releases them, and compares the node with a fresh one.
pub fn hold(setting: &BenchParams, sessions: u32, time: Duration) -> Result<SessionMemoryResult, Error> {
    let few = BASELINE_SESSIONS.min(sessions);
    let node = start_node(&setting.program, &Settings::default())?;
    let mut simulator = start_simulator(setting, &node, sessions.max(setting.sessions))?;
    open_tunnels(&mut simulator, setting.tunnels)?;
    dial_up_to(&mut simulator, setting, few)?;
    let memory_at_few = node.daemon.memory()?;
    dial_up_to(&mut simulator, setting, sessions)?;
    let memory_at_all = node.daemon.memory()?;
    let used = node_cpu_seconds(&node)?;
    std::thread::sleep(time);
    let cpu_seconds = self::node_cpu_seconds(&node)? - used;
    let checked = simulator.check(CHECK_TIMEOUT)?;
    let report = simulator.report()?;

    hang_up_all(&mut simulator)?;
    std::thread::sleep(SETTLE_TIME);
    let memory_after_release = node.daemon.memory()?;
    // Replace the used simulator too, so that only the nodes differ in the comparison.
    drop(simulator);
    let rounds = compare(setting, &node)?;

    let ratios = Vec::from_iter(rounds.iter().map(SetupRateComparison::rate_ratio));
    let growth = memory_at_all.pss as f64 - memory_at_few.pss as f64;
    Ok(SessionMemoryResult {
        sessions,
        tunnels: setting.tunnels,
        few,
        memory_at_few,
        memory_at_all,
        bytes_per_session: growth / f64::from((sessions - few).max(1)),
        held_seconds: time.as_secs(),
        cpu_percent_held: 100.0 * cpu_seconds / time.as_secs_f64().max(1.0),
        sessions_open: report.sessions_open,
        sessions_lost: report.sessions_lost,
        sessions_silent: checked.sessions_silent(),
        control_channels_stuck: checked.control_channels_stuck(&report),
        memory_after_release,
        rate_ratio: MinMedianMax::of(&ratios).expect("there are rounds"),
        rounds,
    })
}

/// Returns the node's CPU time in seconds.
fn node_cpu_seconds(node: &NodeUnderTest) -> Result<f64, Error> {
    let pid = node.daemon.pid().unwrap_or_default();
    let used = CpuTime::now(pid).map_err(std::io::Error::other)?;
    Ok(used.user + used.system)
}

/// Measures the setup rate on `released` and on a new node, in alternating order.
fn compare(setting: &BenchParams, released: &NodeUnderTest) -> Result<Vec<SetupRateComparison>, Error> {
    let round = |number: usize| {
        let early = if number.is_multiple_of(2) { None } else { Some(setup::setup(setting, false)?) };
        let after_release = setup::measure_on_node(setting, released)?;
        let fresh = early.map_or_else(|| setup::setup(setting, false), Ok)?;
        Ok(SetupRateComparison { after_release, fresh })
    };
    (0..ROUNDS).map(round).collect()
}

/// Dials until `total` sessions are open, then waits for the node to settle.
pub(super) fn dial_up_to(simulator: &mut Simulator, setting: &BenchParams, total: u32) -> Result<(), Error> {
    let open = simulator.report()?.sessions_open;
    let missing = total.saturating_sub(u32::try_from(open).unwrap_or(u32::MAX));
    simulator.dial(missing, Some(setting.concurrency))?;
    simulator
        .wait_until("all sessions up", SETUP_TIMEOUT, |report| report.sessions_open == u64::from(total))?;
    std::thread::sleep(SETTLE_TIME);
    Ok(())
}
