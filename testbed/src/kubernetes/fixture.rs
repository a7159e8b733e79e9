//! The test fixture of the Kubernetes scenarios: an installed chart with subscribers that measure each
//! operation.

use std::time::{Duration, Instant};

use holdfast_host::Result;
use holdfast_host::command::current_executable;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator};

use super::KubernetesAccessOptions;
use super::isp_network::{ANYCAST, CORE, IspNetwork, LAC, LACS};
use super::release::{HelmRelease, PASSWORD, SECRET};

const DIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of the liveness check after each operation.
const CHECK_TIMEOUT: Duration = Duration::from_secs(35);
/// Extra observation time after an operation, to catch delayed effects.
const OBSERVATION_TIME: Duration = Duration::from_secs(3);
const TUNNELS: u32 = 20;
const PING_MS: u64 = 20;

/// An installed chart with its network and subscribers.
#[derive(Debug)]
pub(crate) struct HelmChartFixture {
    simulator: Simulator,
    pub release: HelmRelease,
    pub destroy: Option<String>,
    /// Must be dropped after the simulator, which runs in its namespace.
    _outside: IspNetwork,
    /// Sessions lost and renegotiated before the current operation.
    before: (u64, u64),
    seen: Vec<OperationResult>,
}

/// The effect of one operation on the subscribers.
#[derive(Clone, Debug)]
pub struct OperationResult {
    pub what: String,
    /// Sessions that were lost or are unresponsive.
    pub lost: u64,
    pub renegotiated: u64,
    pub longest_gap_ms: f64,
    pub seconds: f64,
}

impl OperationResult {
    /// Whether no session was lost or renegotiated. A traffic gap is allowed.
    pub(crate) fn is_undisturbed(&self) -> bool {
        self.lost == 0 && self.renegotiated == 0
    }
}

impl HelmChartFixture {
    /// Installs the chart and has all subscribers dial in.
    pub(super) fn open(
        mut release: HelmRelease,
        access: &KubernetesAccessOptions,
        sessions: u32,
    ) -> Result<Self> {
        let nodes: Vec<_> = release.nodes.values().copied().collect();
        let outside = IspNetwork::build(&access.router, &nodes)?;
        let start = Instant::now();
        release.install(outside.router)?;
        release.settle(3)?;
        let plan = LoadGeneratorConfig {
            target: (ANYCAST, 1701).into(),
            lacs: LACS,
            source: LAC.into(),
            many_sources: true,
            tunnels: TUNNELS,
            sessions,
            user: "subscriber".to_owned(),
            password: PASSWORD.to_owned(),
            secret: Some(SECRET.to_owned()),
            ..LoadGeneratorConfig::default()
        };
        let mut simulator = Simulator::spawn_by(outside.lac.command(current_executable()), &plan)?;
        simulator.dial(sessions, Some(50))?;
        let all = u64::from(sessions);
        simulator.wait_until("all sessions up", DIAL_TIMEOUT, |report| report.sessions_open == all)?;
        simulator.ping_every(PING_MS, Some(CORE))?;
        let mut fixture = Self {
            simulator,
            release,
            destroy: access.destroy.clone(),
            _outside: outside,
            before: (0, 0),
            seen: Vec::new(),
        };
        println!("installed, and {sessions} subscribers are online: {} s", start.elapsed().as_secs());
        fixture.measure("nothing, for comparison", |_| {
            std::thread::sleep(OBSERVATION_TIME);
            Ok(())
        })?;
        Ok(fixture)
    }

    /// Runs an operation and records its effect on the subscribers.
    pub(crate) fn measure(&mut self, what: &str, action: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let start = Instant::now();
        self.simulator.request(&Command::Mark)?;
        action(self)?;
        let seconds = start.elapsed().as_secs_f64();
        std::thread::sleep(OBSERVATION_TIME);
        let report = self.simulator.report()?;
        let since = report.since_mark.clone().unwrap_or_default();
        let checked = self.simulator.check(CHECK_TIMEOUT)?;
        let (lost, renegotiated) = self.before;
        self.before = (report.sessions_lost, report.sessions_renegotiated);
        let seen = OperationResult {
            what: what.to_owned(),
            lost: report.sessions_lost - lost + checked.sessions_silent(),
            renegotiated: report.sessions_renegotiated - renegotiated,
            longest_gap_ms: since.slow_gaps_ms.iter().copied().fold(0.0, f64::max),
            seconds,
        };
        println!("  {seen:?}");
        self.seen.push(seen);
        Ok(())
    }

    /// Tears the fixture down and returns the results of all operations.
    pub(super) fn close(mut self) -> Vec<OperationResult> {
        std::mem::take(&mut self.seen)
    }
}
