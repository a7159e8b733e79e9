//! Test fixture for restart scenarios: a node and a simulator with established sessions.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_lab::daemon;
use holdfast_lab::load_generator::{self, Command, LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::{NodeUnderTest, USER};
use holdfast_lab::stats::DurationSamples;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::scenario_result::RestartResult;

/// How long the first sessions may take to come up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for calls to come up or fail once the node stays up. Longer than the PPP client's retries.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(100);
/// Timeout of the liveness check. Longer than a LAC's full retransmission cycle.
const CHECK_TIMEOUT: Duration = Duration::from_secs(35);
/// Kills pause while a message has been unacknowledged for this many milliseconds. A LAC gives up after 31 s,
/// and must not do so merely because the kills are frequent.
const MAX_UNACKNOWLEDGED_MS: u64 = 2_000;
/// Number of simulated LACs.
const LACS: u16 = 4;

/// Parameters of a restart scenario.
#[derive(Clone, Debug)]
pub(crate) struct RestartParams {
    /// The `holdfast` program.
    pub program: PathBuf,
    /// The `holdfast-testbed` binary, to run the simulator as a process. If `None`, the simulator is a
    /// thread.
    pub testbed: Option<PathBuf>,
    pub seed: u64,
    /// Number of kills.
    pub rounds: u32,
    /// Sessions established before the first kill.
    pub sessions: u32,
    pub tunnels: u32,
    /// The node's data are removed before each start, to prove that the scenario finds lost sessions.
    pub sabotage: bool,
}

/// An error that aborted a scenario.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Daemon(#[from] daemon::Error),
    #[error(transparent)]
    Simulator(#[from] load_generator::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The node, the simulator and the statistics of a running scenario.
#[derive(Debug)]
pub(crate) struct RestartFixture {
    node: NodeUnderTest,
    pub simulator: Simulator,
    pub rng: StdRng,
    kills: u32,
    missed: u32,
    starts: DurationSamples,
    sabotage: bool,
}

impl RestartFixture {
    /// Starts the node and establishes the sessions; `extra` more subscribers stay idle.
    pub(super) fn open(setting: &RestartParams, extra: u32) -> Result<Self, Error> {
        let mut node = NodeUnderTest::new(&setting.program)?;
        node.daemon.start()?;
        let plan = LoadGeneratorConfig {
            target: node.daemon.address(),
            lacs: LACS,
            tunnels: setting.tunnels,
            sessions: setting.sessions + extra,
            user: USER.into(),
            password: USER.into(),
            ping_interval_ms: 1000,
            seed: setting.seed,
            ..LoadGeneratorConfig::default()
        };
        let mut simulator = match &setting.testbed {
            Some(testbed) => Simulator::spawn(testbed, &plan)?,
            None => Simulator::start_thread(&plan)?,
        };
        simulator.dial(setting.sessions, Some(200))?;
        let all = u64::from(setting.sessions);
        simulator.wait_until("all sessions up", DIAL_TIMEOUT, |report| report.sessions_open == all)?;
        let rng = StdRng::seed_from_u64(setting.seed);
        Ok(Self {
            node,
            simulator,
            rng,
            kills: 0,
            missed: 0,
            starts: DurationSamples::default(),
            sabotage: setting.sabotage,
        })
    }

    /// Returns the node's PID.
    pub(super) fn pid(&self) -> u32 {
        self.node.daemon.pid().expect("a scenario queries the node only while it runs")
    }

    pub(super) fn kill(&mut self) -> Result<(), Error> {
        self.node.daemon.kill()?;
        self.kills += 1;
        Ok(())
    }

    /// Waits for the simulator's trigger to kill the node. On timeout, counts a missed trigger and kills the
    /// node directly.
    pub(crate) fn await_kill(&mut self, within: Duration) -> Result<(), Error> {
        if self.node.daemon.wait_gone(within) {
            self.kills += 1;
            return Ok(());
        }
        self.missed += 1;
        self.simulator.request(&Command::Disarm)?;
        self.kill()
    }

    /// Starts the node again and waits until it listens.
    pub(super) fn start(&mut self) -> Result<(), Error> {
        self.prepare()?;
        let start = Instant::now();
        self.node.daemon.start()?;
        self.starts.record(start.elapsed());
        Ok(())
    }

    /// Restarts the node without waiting, so that the next kill may hit its startup.
    pub(super) fn spawn(&mut self) -> Result<(), Error> {
        self.prepare()?;
        Ok(self.node.daemon.spawn()?)
    }

    /// Deletes the node's data if `sabotage` is set.
    fn prepare(&self) -> Result<(), Error> {
        if self.sabotage {
            std::fs::remove_dir_all(self.node.data_dir())?;
        }
        Ok(())
    }

    /// Waits for a random time up to `longest`.
    pub(crate) fn sleep(&mut self, longest: Duration) {
        std::thread::sleep(longest.mul_f64(self.rng.random()));
    }

    /// Waits until the node has acknowledged overdue messages, so that no LAC times out.
    pub(crate) fn wait_for_acknowledgements(&mut self) -> Result<(), Error> {
        self.simulator.wait_until("an acknowledgement", CHECK_TIMEOUT, |report| {
            report.longest_unacknowledged_ms < MAX_UNACKNOWLEDGED_MS
        })?;
        Ok(())
    }

    /// Waits until no call setup is in progress. Returns `false` on timeout.
    pub(crate) fn wait_for_setups(&mut self) -> Result<bool, Error> {
        match self
            .simulator
            .wait_until("call setup to finish", SETTLE_TIMEOUT, |report| report.sessions_pending == 0)
        {
            Ok(_) => Ok(true),
            Err(load_generator::Error::Timeout { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Runs a liveness check and returns the result. Preserves the node's directory on failure.
    pub(super) fn finish(mut self, scenario: &str, setting: &RestartParams) -> Result<RestartResult, Error> {
        self.wait_for_setups()?;
        let checked = self.simulator.check(CHECK_TIMEOUT)?;
        let report = self.simulator.report()?;
        let stuck = checked.control_channels_stuck(&report);
        let mut verdict = RestartResult {
            scenario: scenario.into(),
            seed: setting.seed,
            kills: self.kills,
            moments_missed: self.missed,
            sessions_established: report.sessions_established,
            sessions_open: report.sessions_open,
            sessions_lost: report.sessions_lost,
            losses: report.losses,
            sessions_renegotiated: report.sessions_renegotiated,
            sessions_silent: checked.sessions_silent(),
            control_channels_stuck: stuck,
            addresses_duplicated: report.addresses_duplicated,
            calls_pending: report.sessions_pending,
            calls_failed: report.sessions_failed,
            failures: report.failures,
            longest_gap_ms: report.longest_gap_ms,
            start_p50_ms: self.starts.percentile_ms(50.0),
            start_p99_ms: self.starts.percentile_ms(99.0),
            evidence: None,
        };
        if !verdict.passed() {
            verdict.evidence = Some(self.node.preserve_files()?);
        }
        Ok(verdict)
    }
}
