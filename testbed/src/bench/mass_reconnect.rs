//! `bench --outage`: mass reconnect after an outage. All LACs open their tunnels and calls at once, and the
//! node's existing sessions must not be disturbed. The benchmark runs with a tenth of the sessions, then with
//! all of them on a new node, to check that the setup rate does not collapse under the full load.
//!
//! The node has the default admission limits and a durable log. The LACs run in several processes, because
//! one process would be slower than the node. All processes share the machine's cores, so only the ratio of
//! the two rates is meaningful.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator, SimulatorReport};
use holdfast_lab::node_api;
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};
use serde::Serialize;

use super::{BenchParams, start_node};
use crate::restart::Error;

const SESSIONS_PER_TUNNEL: u32 = 5;
/// Default, unless `--outage-lacs` is given.
const TUNNELS_PER_LAC: u32 = 20;
/// Processes that the LACs are spread over.
const SIMULATORS: u32 = 4;
/// Sessions that are up before the mass reconnect. 1 % of them ping at the fast interval.
const EXISTING_SESSIONS: u32 = 1_000;
const EXISTING_TUNNELS: u32 = 50;
const EXISTING_LACS: u16 = 10;
const SLOW_PING_MS: u64 = 1_000;
const FAST_PING: Duration = Duration::from_millis(10);
/// How long the existing sessions are up before the mass reconnect.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Timeout for all sessions to come up.
const SETUP_TIMEOUT: Duration = Duration::from_secs(300);
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the simulators are polled for progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Results with a tenth of the sessions and with all sessions.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct OutageResult {
    pub tenth: ReconnectResult,
    pub all: ReconnectResult,
    /// Setup rate of `all` divided by that of `tenth`.
    pub rate_ratio: f64,
}

/// Result of one mass reconnect.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ReconnectResult {
    pub sessions: u32,
    pub tunnels: u32,
    /// Each LAC has its own address.
    pub lacs: u32,
    /// From the first SCCRQ to the last IPCP open.
    pub seconds: f64,
    pub sessions_per_second: f64,
    /// Time from ICRQ to IPCP open, in the slowest simulator process.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub sessions_open: u64,
    pub sessions_silent: u64,
    pub sessions_failed: u64,
    /// Number of failed calls by reason, as reported by the LACs.
    pub failures: BTreeMap<String, u64>,
    /// Control messages that the LACs retransmitted.
    pub retransmitted: u64,
    /// The node's non-zero counters of drops, rejections, retransmissions and reached limits.
    pub troubles: BTreeMap<String, u64>,
    pub old: ExistingSessionsResult,
}

/// Results for the sessions that were up before the mass reconnect.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ExistingSessionsResult {
    pub sessions: u32,
    pub lost: u64,
    pub renegotiated: u64,
    pub silent: u64,
    pub control_channels_stuck: u64,
    pub pings_sent: u64,
    pub pings_answered: u64,
    /// Longest time without a ping reply among the sessions that ping every second. `longest_fast_gap_ms`
    /// covers those that ping every 10 ms.
    pub longest_gap_ms: f64,
    pub longest_fast_gap_ms: f64,
}

impl ExistingSessionsResult {
    fn is_undisturbed(&self) -> bool {
        self.lost == 0 && self.renegotiated == 0 && self.silent == 0 && self.control_channels_stuck == 0
    }
}

impl ReconnectResult {
    fn is_complete(&self) -> bool {
        let all_up = self.sessions_open == u64::from(self.sessions) && self.sessions_silent == 0;
        all_up && self.sessions_failed == 0 && self.old.is_undisturbed()
    }
}

impl OutageResult {
    /// Whether every session came up and no existing session was disturbed.
    pub(crate) fn is_complete(&self) -> bool {
        self.tenth.is_complete() && self.all.is_complete()
    }
}

impl fmt::Display for ReconnectResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "  {} sessions over {} tunnels from {} LACs: {:.0} sessions/s, last session up after {:.1} s; \
             setup time (ICRQ to IPCP open) p50 {:.0} ms, p99 {:.0} ms; {} open, {} unresponsive, {} failed, \
             {} control messages retransmitted",
            self.sessions,
            self.tunnels,
            self.lacs,
            self.sessions_per_second,
            self.seconds,
            self.p50_ms,
            self.p99_ms,
            self.sessions_open,
            self.sessions_silent,
            self.sessions_failed,
            self.retransmitted
        )?;
        for (reason, calls) in &self.failures {
            writeln!(f, "    {calls} failed: {reason}")?;
        }
        for (name, count) in &self.troubles {
            writeln!(f, "    {name} {count}")?;
        }
        let old = &self.old;
        writeln!(
            f,
            "    {} existing sessions: {} lost, {} renegotiated, {} unresponsive, {} control channels stuck; \
             {} of {} pings answered; longest gap {:.0} ms with one ping per second, {:.0} ms with one ping \
             every {} ms",
            old.sessions,
            old.lost,
            old.renegotiated,
            old.silent,
            old.control_channels_stuck,
            old.pings_answered,
            old.pings_sent,
            old.longest_gap_ms,
            old.longest_fast_gap_ms,
            FAST_PING.as_millis()
        )
    }
}

impl fmt::Display for OutageResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "mass reconnect after an outage")?;
        write!(f, "{}{}", self.tenth, self.all)?;
        write!(
            f,
            "  setup rate with all sessions, relative to one tenth of the sessions: {:.2}",
            self.rate_ratio
        )
    }
}

/// Reconnects a tenth of `sessions` and then all of them, each time on a new node. `lacs` is the number of
/// LACs in the full run; by default it follows from the number of tunnels.
pub(crate) fn outage(setting: &BenchParams, sessions: u32, lacs: Option<u32>) -> Result<OutageResult, Error> {
    let tenth = measure_reconnect(setting, (sessions / 10).max(1), lacs.map(|lacs| lacs.div_ceil(10)))?;
    let all = measure_reconnect(setting, sessions, lacs)?;
    let rate_ratio = all.sessions_per_second / tenth.sessions_per_second.max(f64::MIN_POSITIVE);
    Ok(OutageResult { tenth, all, rate_ratio })
}

fn measure_reconnect(
    setting: &BenchParams,
    sessions: u32,
    lacs: Option<u32>,
) -> Result<ReconnectResult, Error> {
    let tunnels = sessions.div_ceil(SESSIONS_PER_TUNNEL);
    let lacs = lacs.unwrap_or_else(|| tunnels.div_ceil(TUNNELS_PER_LAC)).max(1);
    let node = start_node(&setting.program, &Settings::with_default_admission())?;
    let mut old = dial_existing(setting, &node)?;
    let mut simulators = simulators(setting, &node, sessions, tunnels, lacs)?;
    sleep(SETTLE_TIME);
    old.request(&Command::Mark)?;
    for simulator in &mut simulators {
        // Each simulator dials only the sessions in its own plan.
        simulator.dial(sessions, None)?;
    }
    let reports = wait(&mut simulators)?;
    let mut silent = 0;
    for simulator in &mut simulators {
        silent += simulator.check(CHECK_TIMEOUT)?.sessions_silent();
    }
    let old = check_existing(&mut old)?;
    let troubles = node_api::error_counters(&node.status().map_err(std::io::Error::other)?);
    let longest = |metric: fn(&SimulatorReport) -> f64| reports.iter().map(metric).fold(0.0, f64::max);
    let sum = |metric: fn(&SimulatorReport) -> u64| reports.iter().map(metric).sum();
    let seconds = longest(|report| report.bring_up_ms) / 1000.0;
    let open = sum(|report| report.sessions_open);
    Ok(ReconnectResult {
        sessions,
        tunnels,
        lacs,
        seconds,
        sessions_per_second: open as f64 / seconds.max(f64::MIN_POSITIVE),
        p50_ms: longest(|report| report.setup_p50_ms),
        p99_ms: longest(|report| report.setup_p99_ms),
        sessions_open: open,
        sessions_silent: silent,
        sessions_failed: sum(|report| report.sessions_failed),
        failures: failures(&reports),
        retransmitted: sum(|report| report.retransmitted),
        troubles,
        old,
    })
}

/// Starts the sessions that are up and pinging before the mass reconnect.
fn dial_existing(setting: &BenchParams, node: &NodeUnderTest) -> Result<Simulator, Error> {
    let plan = LoadGeneratorConfig {
        lacs: EXISTING_LACS,
        source: Ipv4Addr::new(127, 8, 0, 1).into(),
        tunnels: EXISTING_TUNNELS,
        sessions: EXISTING_SESSIONS,
        ..plan(node)
    };
    let mut old = Simulator::spawn(Path::new(&setting.testbed), &plan)?;
    old.dial(EXISTING_SESSIONS, None)?;
    old.wait_until("the old sessions", SETUP_TIMEOUT, |report| {
        report.sessions_open == u64::from(EXISTING_SESSIONS)
    })?;
    old.request(&Command::Ping {
        interval_ms: SLOW_PING_MS,
        host: None,
        fast_sessions: EXISTING_SESSIONS / 100,
        fast_interval_us: u64::try_from(FAST_PING.as_micros()).unwrap_or(u64::MAX),
    })?;
    Ok(old)
}

fn check_existing(old: &mut Simulator) -> Result<ExistingSessionsResult, Error> {
    let report = old.report()?;
    let checked = old.check(CHECK_TIMEOUT)?;
    let since = report.since_mark.clone().unwrap_or_default();
    let longest = |gaps: &[f64]| gaps.iter().copied().fold(0.0, f64::max);
    Ok(ExistingSessionsResult {
        sessions: EXISTING_SESSIONS,
        lost: report.sessions_lost,
        renegotiated: report.sessions_renegotiated,
        silent: checked.sessions_silent(),
        control_channels_stuck: checked.control_channels_stuck(&report),
        pings_sent: report.pings_sent,
        pings_answered: report.pings_answered,
        longest_gap_ms: longest(&since.slow_gaps_ms),
        longest_fast_gap_ms: longest(&since.fast_gaps_ms),
    })
}

fn plan(node: &NodeUnderTest) -> LoadGeneratorConfig {
    LoadGeneratorConfig {
        target: node.daemon.address(),
        many_sources: true,
        user: USER.into(),
        password: USER.into(),
        ..LoadGeneratorConfig::default()
    }
}

/// Starts the LACs in several processes. Each LAC has its own address.
fn simulators(
    setting: &BenchParams,
    node: &NodeUnderTest,
    sessions: u32,
    tunnels: u32,
    lacs: u32,
) -> Result<Vec<Simulator>, Error> {
    let processes = SIMULATORS.min(lacs);
    let share = |all: u32, number: u32| all / processes + u32::from(number < all % processes);
    let start = |number: u32| {
        let plan = LoadGeneratorConfig {
            lacs: u16::try_from(share(lacs, number)).unwrap_or(u16::MAX),
            source: Ipv4Addr::from(0x7f10_0001 + (number << 16)).into(),
            tunnels: share(tunnels, number),
            sessions: share(sessions, number),
            seed: u64::from(number) + 1,
            ..plan(node)
        };
        Ok(Simulator::spawn(Path::new(&setting.testbed), &plan)?)
    };
    (0..processes).map(start).collect()
}

/// Waits until every call has come up or failed, and returns the simulators' reports.
fn wait(simulators: &mut [Simulator]) -> Result<Vec<SimulatorReport>, Error> {
    let deadline = Instant::now() + SETUP_TIMEOUT;
    loop {
        sleep(POLL_INTERVAL);
        let reports = simulators.iter_mut().map(Simulator::report).collect::<Result<Vec<_>, _>>()?;
        let over = |report: &SimulatorReport| report.sessions_pending == 0 && report.calls_to_place == 0;
        // Sessions that are not up by the deadline are missing from the total.
        if reports.iter().all(over) || Instant::now() >= deadline {
            return Ok(reports);
        }
    }
}

fn failures(reports: &[SimulatorReport]) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for (reason, calls) in reports.iter().flat_map(|report| &report.failures) {
        *all.entry(reason.clone()).or_default() += calls;
    }
    all
}
