//! `bench --setup`: the maximum session setup rate, and the time from ICRQ to IPCP open.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use holdfast_lab::load_generator::{Simulator, SimulatorReport};
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use serde::Serialize;

use super::radius::MockRadiusServer;
use super::{BenchParams, hang_up_all, open_tunnels, start_node, start_simulator};
use crate::restart::Error;

/// Timeout for all sessions to come up.
const SETUP_TIMEOUT: Duration = Duration::from_secs(180);
pub(super) const STOPS_SENT_AFTER: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Result of one setup measurement.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SessionSetupResult {
    pub sessions: u32,
    pub tunnels: u32,
    pub concurrency: u32,
    /// Measured from the first ICRQ to the last IPCP open.
    pub sessions_per_second: f64,
    /// Time from ICRQ to IPCP open.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub sessions_open: u64,
    /// Open sessions that did not answer a ping and an LCP echo afterwards.
    pub sessions_silent: u64,
    pub sessions_failed: u64,
    /// Number of failed calls by reason, as reported by the LACs.
    pub failures: BTreeMap<String, u64>,
    /// Control messages that the LACs retransmitted.
    pub retransmitted: u64,
}

impl SessionSetupResult {
    /// Whether every session came up and responds.
    pub(crate) fn is_complete(&self) -> bool {
        self.sessions_open == u64::from(self.sessions) && self.sessions_silent == 0
    }
}

impl fmt::Display for SessionSetupResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "setup of {} sessions over {} tunnels, {} at a time: {:.0} sessions/s; setup time (ICRQ to IPCP \
             open) p50 {:.1} ms, p99 {:.1} ms; {} open, {} unresponsive, {} failed, {} control messages \
             retransmitted",
            self.sessions,
            self.tunnels,
            self.concurrency,
            self.sessions_per_second,
            self.p50_ms,
            self.p99_ms,
            self.sessions_open,
            self.sessions_silent,
            self.sessions_failed,
            self.retransmitted
        )?;
        for (reason, calls) in &self.failures {
            write!(f, "\n    {calls} failed: {reason}")?;
        }
        Ok(())
    }
}

/// Measures the setup of `setting.sessions` sessions on a new node, optionally with RADIUS.
pub fn setup(setting: &BenchParams, with_radius: bool) -> Result<SessionSetupResult, Error> {
    let radius =
        if with_radius { Some(MockRadiusServer::start().map_err(std::io::Error::other)?) } else { None };
    let settings = Settings {
        sections: radius.as_ref().map(MockRadiusServer::section).unwrap_or_default(),
        ..Settings::default()
    };
    let node = start_node(&setting.program, &settings)?;
    measure_on_node(setting, &node)
}

/// Measures session setup on a running node with a new simulator, then ends the sessions.
pub(super) fn measure_on_node(
    setting: &BenchParams,
    node: &NodeUnderTest,
) -> Result<SessionSetupResult, Error> {
    let mut simulator = start_simulator(setting, node, setting.sessions.max(setting.tunnels))?;
    open_tunnels(&mut simulator, setting.tunnels)?;
    // The measured logins have the same user, and would wait for the Stops of the calls that opened the tunnels.
    std::thread::sleep(STOPS_SENT_AFTER);
    let result = measure(&mut simulator, setting)?;
    hang_up_all(&mut simulator)?;
    Ok(result)
}

/// Measures session setup with a simulator that has open tunnels and no calls.
pub(super) fn measure(simulator: &mut Simulator, setting: &BenchParams) -> Result<SessionSetupResult, Error> {
    let before = simulator.report()?;
    simulator.dial(setting.sessions, Some(setting.concurrency))?;
    let all = u64::from(setting.sessions);
    let report = simulator
        .wait_until("call setup to finish", SETUP_TIMEOUT, |report| is_over(report, &before, all))?;
    let checked = simulator.check(CHECK_TIMEOUT)?;
    Ok(SessionSetupResult {
        sessions: setting.sessions,
        tunnels: setting.tunnels,
        concurrency: setting.concurrency,
        sessions_per_second: report.setup_rate,
        p50_ms: report.setup_p50_ms,
        p99_ms: report.setup_p99_ms,
        sessions_open: report.sessions_open,
        sessions_silent: checked.sessions_silent(),
        sessions_failed: report.sessions_failed - before.sessions_failed,
        failures: failures_since(&before, &report),
        retransmitted: report.retransmitted - before.retransmitted,
    })
}

fn failures_since(before: &SimulatorReport, report: &SimulatorReport) -> BTreeMap<String, u64> {
    let since = |(reason, calls): (&String, &u64)| {
        let earlier = before.failures.get(reason).copied().unwrap_or_default();
        (*calls > earlier).then(|| (reason.clone(), calls - earlier))
    };
    report.failures.iter().filter_map(since).collect()
}

fn is_over(report: &SimulatorReport, before: &SimulatorReport, all: u64) -> bool {
    report.sessions_asked == before.sessions_asked + all && report.sessions_pending == 0
}
