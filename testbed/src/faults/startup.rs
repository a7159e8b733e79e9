//! Fault scenarios for start-up errors. The node must report the cause and the remedy.

use std::fs::File;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;

use holdfast_lab::node_config::Settings;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_undisturbed};

/// Another process has bound the L2TP port.
pub(crate) fn port_in_use(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let taken = UdpSocket::bind("127.0.0.1:0")?;
    let address = taken.local_addr()?;
    let settings = Settings { listen: Some(address), ..Settings::default() };
    let mut fixture = NodeFixture::new(setting, &settings)?;
    let output = fixture.expect_start_failure()?;
    ensure_contains(&output, &[&address.to_string(), "in use", "listen"])?;
    Ok(ScenarioOutcome::Held(output.trim().replace('\n', " ")))
}

/// Checks that core dumps are disabled, because the daemon's memory holds secrets.
pub(crate) fn without_core_dumps(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let pid = fixture.node().daemon.pid().unwrap_or_default();
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits"))?;
    let core = limits.lines().find(|line| line.starts_with("Max core file size"));
    let core: Vec<&str> = core.unwrap_or_default().split_whitespace().collect();
    ensure(matches!(core[..], [.., "0" | "1", "0" | "1", "bytes"]), || {
        format!("a core dump is possible: {core:?}")
    })?;
    Ok(ScenarioOutcome::Held("the kernel writes no core dump, nor pipes one".into()))
}

/// Starts a second node on the same data directory, then on the same port. Both must fail without disturbing
/// the first.
pub(crate) fn second_daemon(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut first = NodeFixture::start(setting, &Settings::default())?;
    let plan = first.plan(2, 20);
    let mut simulator = first.dial(&plan, 20)?;
    let data = first.node().data_dir().to_owned();
    let pid = first.node().daemon.pid().unwrap_or_default().to_string();
    let same_data = Settings { data_dir: Some(data.clone()), ..Settings::default() };
    let output = NodeFixture::new(setting, &same_data)?.expect_start_failure()?;
    ensure_contains(&output, &[&data.display().to_string(), "in use", &pid, "another directory"])?;
    let address = first.node().daemon.address();
    let same_port = Settings { listen: Some(address), ..Settings::default() };
    let other = NodeFixture::new(setting, &same_port)?.expect_start_failure()?;
    ensure_contains(&other, &[&address.to_string(), "in use"])?;
    ensure_undisturbed(&mut simulator, 20)?;
    Ok(ScenarioOutcome::Held(output.trim().replace('\n', " ")))
}

/// The process lacks the capability to create a TUN device, or on some hosts the permission to open the driver.
pub(crate) fn tun_denied(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let launcher: &[&str] = if nix::unistd::geteuid().is_root() {
        &["setpriv", "--bounding-set", "-net_admin", "--inh-caps", "-net_admin"]
    } else {
        &[]
    };
    let why = match File::options().read(true).write(true).open("/dev/net/tun") {
        Ok(_) => "CAP_NET_ADMIN",
        Err(error) if error.kind() == ErrorKind::NotFound => "/dev/net/tun is missing",
        Err(_) => "check its permissions",
    };
    without_tun(setting, launcher, why)
}

/// `/dev/net/tun` does not exist.
pub(crate) fn tun_missing(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let hide = ["unshare", "--mount", "sh", "-c", "mount -t tmpfs none /dev/net && exec \"$@\"", "hide"];
    if !Path::new("/dev/net/tun").exists() {
        return without_tun(setting, &[], "/dev/net/tun is missing");
    }
    if !nix::unistd::geteuid().is_root() {
        return Ok(ScenarioOutcome::Skipped("hiding /dev/net/tun needs root"));
    }
    without_tun(setting, &hide, "/dev/net/tun is missing")
}

/// Checks each TUN mode: with "always" the node refuses to start, with "auto" it logs one line and refuses
/// calls, and with "optional" it accepts calls.
fn without_tun(setting: &ScenarioRunOptions, launcher: &[&str], why: &str) -> Result<ScenarioOutcome, Error> {
    let settings = |tun| Settings {
        tun,
        launcher: launcher.iter().map(ToString::to_string).collect(),
        ..Settings::default()
    };
    let output = NodeFixture::new(setting, &settings("always"))?.expect_start_failure()?;
    ensure_contains(&output, &[why, "TUN", "always", "auto"])?;

    let mut fixture = NodeFixture::start(setting, &settings("auto"))?;
    let plan = fixture.plan(2, 20);
    let mut simulator = fixture.simulate(&plan)?;
    simulator.dial(20, None)?;
    let report =
        simulator.wait_until("the refusals", REACTION_TIMEOUT, |report| report.sessions_failed == 20)?;
    let reasons: Vec<_> = report.failures.keys().cloned().collect();
    ensure_contains(&reasons.join(", "), &["no route to the core"])?;
    let printed = fixture.printed()?;
    let lines: Vec<_> = printed.lines().filter(|line| line.contains("TUN")).collect();
    ensure(lines.len() == 1 && lines[0].contains(why), || {
        format!("expected one clear log line about the TUN device: {lines:#?}")
    })?;
    let warnings = fixture.status()?.warnings;
    ensure(warnings.iter().any(|warning| warning.contains(why)), || {
        format!("status warnings: {warnings:?}")
    })?;

    let mut fixture = NodeFixture::start(setting, &settings("optional"))?;
    let plan = fixture.plan(2, 20);
    ensure_undisturbed(&mut fixture.dial(&plan, 20)?, 20)?;
    Ok(ScenarioOutcome::Held(format!(
        "always: {}; auto: 20 calls refused: {}; optional: 20 sessions, pings answered",
        output.trim(),
        reasons.join(", ")
    )))
}
