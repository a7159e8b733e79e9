//! Fault scenarios with a full or read-only disk.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_api::StatusReport;
use holdfast_lab::cleanup;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::Settings;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_new_calls, ensure_undisturbed};
use super::private_mount::{SmallDisk, in_mount_namespace};

const SESSIONS: u32 = 200;
const TUNNELS: u32 = 10;
/// Calls that are repeatedly set up and cleared to fill the Raft log.
const CHURN: u32 = 600;
/// Enough for the log's first segment, its four spare segments and a little more.
const DISK_MIB: u32 = 90;
/// How long the log may take to fill its segment.
const FILL_TIMEOUT: Duration = Duration::from_secs(60);

/// Fills the disk under load, restarts the node on the full disk, and then frees space.
pub(crate) fn full(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    in_mount_namespace(|| {
        let dir = cleanup::temporary_dir("holdfast-testbed-disk-")?;
        let _disk = SmallDisk::mount(dir.path(), DISK_MIB)?;
        let settings = Settings { data_dir: Some(dir.path().join("data")), ..Settings::default() };
        let mut fixture = NodeFixture::start(setting, &settings)?;
        let plan = fixture.plan(TUNNELS, SESSIONS + 20);
        let mut simulator = fixture.dial(&plan, SESSIONS)?;
        let filler = dir.path().join("ballast");
        fill(&filler)?;
        churn(&mut fixture)?;
        ensure_undisturbed(&mut simulator, SESSIONS)?;
        let refusals = refused_calls(&mut simulator, 20)?;
        new_tunnel_refused(&mut fixture)?;
        fixture.expect_printed(&["disk", "full", "new calls are refused"])?;

        fixture.restart()?;
        ensure_undisturbed(&mut simulator, SESSIONS)?;
        fs::remove_file(&filler)?;
        fixture.wait("calls again after space was freed", |status| !reports_disk_full(status))?;
        ensure_new_calls(&mut simulator, "calls after space was freed", 20, SESSIONS + 20)?;
        Ok(ScenarioOutcome::Held(format!(
            "{SESSIONS} sessions stayed up, also across a restart; new calls refused by {refusals}, and \
             accepted again after space was freed"
        )))
    })
}

/// Whether the status reports a full disk, so that the Raft log is using its reserved space. Low disk space
/// is a different warning.
fn reports_disk_full(status: &StatusReport) -> bool {
    let on_reserve = "is full: new calls are refused";
    status.warnings.iter().any(|warning| warning.contains(on_reserve))
}

/// Writes until nothing more fits.
fn fill(filler: &Path) -> Result<(), Error> {
    let mut file = File::create(filler)?;
    for octets in [1 << 20, 1 << 12, 1] {
        let chunk = vec![0; octets];
        loop {
            match file.write(&chunk) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::StorageFull => break,
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

/// Sets up and clears calls until the log needs its reserve.
fn churn(fixture: &mut NodeFixture) -> Result<(), Error> {
    let plan = LoadGeneratorConfig { ping_interval_ms: 0, ..fixture.plan(TUNNELS, CHURN) };
    let mut simulator = fixture.simulate(&plan)?;
    let deadline = Instant::now() + FILL_TIMEOUT;
    loop {
        simulator.dial(CHURN, Some(200))?;
        simulator
            .wait_until("calls up or refused", REACTION_TIMEOUT, |report| report.sessions_pending == 0)?;
        if reports_disk_full(&fixture.status()?) {
            return Ok(());
        }
        simulator.request(&Command::HangUp { from: 0, sessions: None, by: Default::default() })?;
        simulator.check(REACTION_TIMEOUT)?;
        ensure(Instant::now() < deadline, || "the full disk is not noticed".into())?;
    }
}

/// Checks that new calls in existing tunnels get a CDN for lack of resources. Returns the reason.
fn refused_calls(simulator: &mut Simulator, calls: u32) -> Result<String, Error> {
    let before = simulator.report()?.sessions_failed;
    simulator.dial(calls, None)?;
    let report = simulator.wait_until("the refusals", REACTION_TIMEOUT, |report| {
        report.sessions_failed == before + u64::from(calls)
    })?;
    let reason = report.failures.keys().next().cloned().unwrap_or_default();
    ensure_contains(&reason, &["CDN 2/4", "disk full"])?;
    Ok(reason)
}

/// Checks that a new tunnel is refused with a StopCCN.
fn new_tunnel_refused(fixture: &mut NodeFixture) -> Result<(), Error> {
    let plan = fixture.plan(1, 1);
    let mut simulator = fixture.simulate(&plan)?;
    simulator.dial(1, None)?;
    let report =
        simulator.wait_until("the refusal", REACTION_TIMEOUT, |report| report.sessions_failed == 1)?;
    let reason = report.failures.keys().next().cloned().unwrap_or_default();
    ensure_contains(&reason, &["StopCCN", "disk full"])
}

/// The node must refuse to start on a read-only data directory, and restore its sessions once that is
/// writable again.
pub(crate) fn read_only(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    in_mount_namespace(|| {
        let dir = cleanup::temporary_dir("holdfast-testbed-disk-")?;
        let disk = SmallDisk::mount(dir.path(), DISK_MIB)?;
        let data = dir.path().join("data");
        let settings = Settings { data_dir: Some(data.clone()), ..Settings::default() };
        let mut fixture = NodeFixture::start(setting, &settings)?;
        let plan = fixture.plan(TUNNELS, SESSIONS);
        let mut simulator = fixture.dial(&plan, SESSIONS)?;
        fixture.node().daemon.kill()?;
        disk.set_read_only(true)?;
        let output = fixture.expect_start_failure()?;
        ensure_contains(
            &output,
            &[&data.display().to_string(), "Read-only file system", "another directory"],
        )?;
        disk.set_read_only(false)?;
        fixture.node().daemon.start()?;
        ensure_undisturbed(&mut simulator, SESSIONS)?;
        Ok(ScenarioOutcome::Held(output.trim().replace('\n', " ")))
    })
}
