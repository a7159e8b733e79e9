//! Test fixture for RADIUS: a node that uses RADIUS servers, and simulated subscribers.

use std::path::Path;
use std::time::Duration;

use holdfast_api::StatusReport;
use holdfast_host::{Error, Result, wait};
use holdfast_lab::daemon::Daemon;
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::load_generator::{
    AllowedAuthMethods, LoadGeneratorConfig, SessionReport, SessionState, Simulator,
};
use holdfast_lab::node_config::{NodeUnderTest, Settings};

/// How long a call may take to come up or to fail.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a log line, which may be written after the subscriber has received the result.
const LOG_TIMEOUT: Duration = Duration::from_secs(30);

/// A running node, with methods to dial it and to inspect it.
pub(super) struct RadiusFixture {
    pub(super) node: NodeUnderTest,
}

/// Returns a `[[radius]]` section for a server on loopback.
pub(super) fn server(auth_port: u16, acct_port: u16, secret: &str, more: &str) -> String {
    format!(
        "[[radius]]\naddress = \"127.0.0.1\"\nauth_port = {auth_port}\nacct_port = {acct_port}\nsecret = \"{secret}\"\n{more}\n"
    )
}

/// Returns the sections for CoA requests from loopback.
pub(super) fn coa_sections(port: u16, secret: &str) -> String {
    format!(
        "[coa]\nlisten = [\"127.0.0.1:{port}\"]\n[[coa_client]]\naddress = \"127.0.0.1\"\nsecret = \"{secret}\"\n"
    )
}

impl RadiusFixture {
    /// Starts a node that uses this FreeRADIUS. `more` follows its `[[radius]]` section.
    pub(super) fn for_freeradius(program: &Path, radius: &FreeRadius, more: &str) -> Result<Self> {
        Self::open(program, &(server(radius.auth_port, radius.acct_port, SECRET, "") + more))
    }

    /// Starts a node with `sections` appended to its configuration.
    pub(super) fn open(program: &Path, sections: &str) -> Result<Self> {
        Self::open_with_pool(program, "100.64.0.0/24", sections)
    }

    /// Like [`Self::open`], with the given pool.
    pub(super) fn open_with_pool(program: &Path, pool: &'static str, sections: &str) -> Result<Self> {
        Self::start(program, Settings { pool, sections: sections.to_owned(), ..Settings::default() }, |_| {})
    }

    /// Like [`Self::open_with_pool`], with fault injection enabled.
    pub(super) fn open_for_faults(program: &Path, pool: &'static str, sections: &str) -> Result<Self> {
        let settings = Settings { pool, sections: sections.to_owned(), ..Settings::default() };
        Self::start(program, settings, |daemon| daemon.set_environment("HOLDFAST_FAULT_INJECTION", "1"))
    }

    pub(super) fn start(
        program: &Path,
        settings: Settings,
        prepare: impl FnOnce(&mut Daemon),
    ) -> Result<Self> {
        let settings = Settings { shards: 1, ..settings };
        let mut node = NodeUnderTest::with(program, &settings).map_err(|error| Error::io("node", error))?;
        prepare(&mut node.daemon);
        node.daemon.start()?;
        Ok(Self { node })
    }

    /// Starts a simulator with one LAC and `count` idle subscribers.
    pub(super) fn subscribers(
        &self,
        count: u32,
        user: &str,
        password: &str,
        authentication: AllowedAuthMethods,
    ) -> Result<Simulator> {
        let plan = LoadGeneratorConfig {
            target: self.node.daemon.address(),
            sessions: count,
            user: user.into(),
            password: password.into(),
            authentication,
            ..LoadGeneratorConfig::default()
        };
        Simulator::start_thread(&plan).map_err(Error::unmet)
    }

    /// Places one call, and returns its status when it is up or has failed.
    pub(super) fn dial(
        &self,
        user: &str,
        password: &str,
        authentication: AllowedAuthMethods,
    ) -> Result<(Simulator, SessionReport)> {
        let mut simulator = self.subscribers(1, user, password, authentication)?;
        let session = dial(&mut simulator)?;
        Ok((simulator, session))
    }

    /// Dials with PAP and expects the login to succeed.
    pub(super) fn expect_up(&self, user: &str) -> Result<(Simulator, SessionReport)> {
        let (simulator, session) = self.dial(user, "secret", AllowedAuthMethods::Pap)?;
        self.expect(session.state == SessionState::Open, || format!("{user} is up: {session:?}"))?;
        Ok((simulator, session))
    }

    /// Dials with PAP and expects a rejection whose reason contains `words`.
    pub(super) fn expect_refused(&self, user: &str, words: &str) -> Result<()> {
        let (_, session) = self.dial(user, "secret", AllowedAuthMethods::Pap)?;
        let reason = session.reason.clone().unwrap_or_default();
        self.expect(session.state != SessionState::Open && reason.contains(words), || {
            format!("{user} is refused with \"{words}\": {session:?}")
        })
    }

    /// A counter of the node.
    pub(super) fn counter(&self, name: &str) -> Result<u64> {
        let status = self.status()?;
        let row = status.counters.iter().find(|row| row.name == name);
        row.map(|row| row.value).ok_or_else(|| Error::unmet(format!("no counter {name}")))
    }

    pub(super) fn status(&self) -> Result<StatusReport> {
        self.node.status()
    }

    /// Waits for a line in the node's log that contains all `parts`.
    pub(super) fn expect_logged(&self, parts: &[&str]) -> Result<()> {
        wait::wait_until(&format!("a line of the log with {parts:?}"), LOG_TIMEOUT, || {
            let printed = self.node.daemon.printed().map_err(|error| Error::io("log", error))?;
            Ok(printed.lines().any(|line| parts.iter().all(|part| line.contains(part))))
        })
    }

    /// Fails unless `holds` is true. The error includes the end of the node's log.
    pub(super) fn expect(&self, holds: bool, what: impl FnOnce() -> String) -> Result<()> {
        expect_that(holds, || format!("{}\nthe node's log:\n{}", what(), self.node.daemon.tail()))
    }
}

/// Dials the first idle subscriber, and returns its status when the call is up or has failed.
pub(super) fn dial(simulator: &mut Simulator) -> Result<SessionReport> {
    let before = simulator.report()?.sessions_asked;
    simulator.dial(1, None)?;
    simulator.wait_until("the end of the call's set-up", SETUP_TIMEOUT, |report| {
        report.sessions_asked > before && report.sessions_pending == 0
    })?;
    let sessions = simulator.sessions()?;
    let mut dialled = sessions.into_iter().rev();
    dialled
        .find(|session| session.state != SessionState::Idle)
        .ok_or_else(|| Error::unmet("no call was placed"))
}
