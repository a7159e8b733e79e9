//! The test fixture of the fault scenarios: one node with simulated subscribers.

use std::path::PathBuf;
use std::time::Duration;

use holdfast_api::StatusReport;
use holdfast_host::process::poll;
use holdfast_host::wait;
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator};
use holdfast_lab::node_api;
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};

use super::ScenarioRunOptions;
use super::error::{Error, ensure, ensure_contains};

/// How long the first sessions may take to come up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for all tunnels and sessions to answer the liveness check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the node may take to react.
pub(crate) const REACTION_TIMEOUT: Duration = Duration::from_secs(15);

/// A node under test, with methods to dial in and to query it.
#[derive(Debug)]
pub(crate) struct NodeFixture {
    /// `None` only during `drop`.
    node: Option<NodeUnderTest>,
    setting: ScenarioRunOptions,
}

impl NodeFixture {
    /// Writes the configuration; starts nothing yet.
    pub(super) fn new(setting: &ScenarioRunOptions, settings: &Settings) -> Result<Self, Error> {
        let node = NodeUnderTest::with(&setting.program, settings)?;
        Ok(Self { node: Some(node), setting: setting.clone() })
    }

    /// As [`Self::new`], and starts the node.
    pub(super) fn start(setting: &ScenarioRunOptions, settings: &Settings) -> Result<Self, Error> {
        let mut fixture = Self::new(setting, settings)?;
        fixture.node().daemon.start()?;
        Ok(fixture)
    }

    /// As [`Self::start`], with fault injection enabled.
    pub(super) fn start_for_injection(
        setting: &ScenarioRunOptions,
        settings: &Settings,
    ) -> Result<Self, Error> {
        let mut fixture = Self::new(setting, settings)?;
        fixture.node().daemon.set_environment("HOLDFAST_FAULT_INJECTION", "1");
        fixture.node().daemon.start()?;
        fixture.status()?;
        Ok(fixture)
    }

    pub(super) fn node(&mut self) -> &mut NodeUnderTest {
        self.node.as_mut().expect("set until the fixture is dropped")
    }

    /// Kills the node with SIGKILL and starts it again.
    pub(super) fn restart(&mut self) -> Result<(), Error> {
        self.node().daemon.kill()?;
        Ok(self.node().daemon.start()?)
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.node.as_ref().expect("set until the fixture is dropped").socket()
    }

    /// Returns a simulator plan for this node, with one LAC and one ping per second.
    pub(super) fn plan(&mut self, tunnels: u32, sessions: u32) -> LoadGeneratorConfig {
        LoadGeneratorConfig {
            target: self.node().daemon.address(),
            tunnels,
            sessions,
            user: USER.into(),
            password: USER.into(),
            ping_interval_ms: 1000,
            seed: self.setting.seed,
            ..LoadGeneratorConfig::default()
        }
    }

    /// Starts a simulator without dialling.
    pub(crate) fn simulate(&self, plan: &LoadGeneratorConfig) -> Result<Simulator, Error> {
        Ok(Simulator::spawn(&self.setting.testbed, plan)?)
    }

    /// As [`Self::simulate`], and establishes the first `sessions` sessions.
    pub(super) fn dial(&self, plan: &LoadGeneratorConfig, sessions: u32) -> Result<Simulator, Error> {
        let mut simulator = self.simulate(plan)?;
        simulator.dial(sessions, Some(200))?;
        simulator.wait_until("all sessions up", DIAL_TIMEOUT, |report| {
            report.sessions_open == u64::from(sessions)
        })?;
        Ok(simulator)
    }

    /// Returns the node's status, waiting for the control socket if necessary.
    pub(super) fn status(&self) -> Result<StatusReport, Error> {
        // The node binds its L2TP port before its control socket.
        let status = || Ok::<_, Error>(node_api::status(&self.socket()));
        Ok(wait::wait_for("the node answers", REACTION_TIMEOUT, status, Result::is_ok)??)
    }

    /// The counter, summed over its labels.
    pub(super) fn counter(&self, name: &str) -> Result<u64, Error> {
        Ok(node_api::counter(&self.status()?, name))
    }

    /// Waits until the node's status satisfies `done`.
    pub(super) fn wait(
        &self,
        what: &str,
        done: impl Fn(&StatusReport) -> bool,
    ) -> Result<StatusReport, Error> {
        wait::wait_for(what, REACTION_TIMEOUT, || self.status(), done)
    }

    /// Everything that the node has printed.
    pub(crate) fn printed(&mut self) -> Result<String, Error> {
        Ok(self.node().daemon.printed()?)
    }

    /// Waits until the node has printed all of `wanted`. A thread writes the log, so a line can come after the reply.
    pub(crate) fn expect_printed(&mut self, wanted: &[&str]) -> Result<(), Error> {
        poll(REACTION_TIMEOUT, || ensure_contains(&self.printed().ok()?, wanted).ok());
        ensure_contains(&self.printed()?, wanted)
    }

    /// Starts a node that must exit with an error, and returns its output.
    pub(crate) fn expect_start_failure(&mut self) -> Result<String, Error> {
        let before = self.printed().unwrap_or_default().len();
        let daemon = &mut self.node().daemon;
        daemon.spawn()?;
        let Some(status) = daemon.wait_end(REACTION_TIMEOUT) else {
            daemon.kill()?;
            return Err(Error::Violation("the node started although it should have failed".into()));
        };
        let output = self.printed()?.split_off(before);
        ensure(status.code().is_some_and(|code| code != 0), || {
            format!("the node exited with {status}; output:\n{output}")
        })?;
        Ok(output)
    }
}

impl Drop for NodeFixture {
    fn drop(&mut self) {
        let kept = self.node.take().filter(|_| self.setting.keep).map(NodeUnderTest::preserve_files);
        if let Some(Ok(dir)) = kept {
            println!("     data and log are kept in {}", dir.display());
        }
    }
}

/// Places `calls` new calls. They must come up, so that `open` undisturbed sessions are up in total.
pub(crate) fn ensure_new_calls(
    simulator: &mut Simulator,
    what: &str,
    calls: u32,
    open: u32,
) -> Result<(), Error> {
    simulator.dial(calls, None)?;
    simulator.wait_until(what, REACTION_TIMEOUT, |report| report.sessions_open == u64::from(open))?;
    ensure_undisturbed(simulator, open)
}

/// Checks that exactly `open` sessions are up and responsive, and that none was lost or renegotiated.
pub(crate) fn ensure_undisturbed(simulator: &mut Simulator, open: u32) -> Result<(), Error> {
    let checked = simulator.check(CHECK_TIMEOUT)?;
    let report = simulator.report()?;
    let found = [
        (report.sessions_lost, "sessions lost"),
        (report.sessions_renegotiated, "sessions renegotiated"),
        (checked.sessions_silent(), "sessions silent"),
        (checked.control_channels_stuck(&report), "control channels stuck"),
        (report.addresses_duplicated, "addresses assigned twice"),
        (u64::from(open).abs_diff(report.sessions_open), "missing or extra sessions"),
    ];
    let found: Vec<_> = found
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    ensure(found.is_empty(), || {
        format!("{}; losses {:?}, failures {:?}", found.join(", "), report.losses, report.failures)
    })
}
