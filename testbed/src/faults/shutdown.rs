//! Fault scenarios for shutdown: SIGTERM keeps the sessions, and `shutdown --disconnect` ends them.

use std::path::Path;
use std::process::Command as Process;
use std::time::Duration;

use holdfast_lab::load_generator::Command;
use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_undisturbed};

const SESSIONS: u32 = 1000;
const TUNNELS: u32 = 20;
const ROUNDS: u32 = 5;
/// Calls that arrive in each round, and how fast.
const CALLS: u32 = 40;
const CALL_RATE: f64 = 40.0;
/// How long the calls of the last rounds may take to come up or fail.
const SETTLE: Duration = Duration::from_secs(70);

/// SIGTERM at random moments while calls arrive.
pub(crate) fn sigterm_storm(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut random = StdRng::seed_from_u64(setting.seed);
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let plan = fixture.plan(TUNNELS, SESSIONS + ROUNDS * CALLS);
    let mut simulator = fixture.dial(&plan, SESSIONS)?;
    let mut slowest = Duration::ZERO;
    for _ in 0..ROUNDS {
        simulator.dial_paced(CALLS, CALL_RATE)?;
        std::thread::sleep(Duration::from_millis(random.random_range(0..1500)));
        let start = std::time::Instant::now();
        let status = fixture.node().daemon.terminate()?;
        slowest = slowest.max(start.elapsed());
        ensure(status.success(), || format!("SIGTERM ended the node with {status}"))?;
        std::thread::sleep(Duration::from_millis(random.random_range(0..500)));
        fixture.node().daemon.start()?;
    }
    let report =
        simulator.wait_until("call setup to finish", SETTLE, |report| report.sessions_pending == 0)?;
    let open = u32::try_from(report.sessions_open).unwrap_or(u32::MAX);
    ensure(open >= SESSIONS, || format!("only {open} sessions are open: {:?}", report.losses))?;
    ensure_undisturbed(&mut simulator, open)?;
    Ok(ScenarioOutcome::Held(format!(
        "{ROUNDS} times, {SESSIONS} sessions lost nothing, {} calls failed meanwhile; slowest stop {:.2} s",
        report.sessions_failed,
        slowest.as_secs_f64()
    )))
}

/// The reason that the simulator reports for a session which the node ended with an LCP Terminate-Request.
/// Without that request, a real CPE would redial only after its keepalive had failed.
const LCP_TERMINATED: &str = "LCP Terminate-Request";

/// Runs a `holdfast` command, which must succeed and print `expected`.
fn expect_command(
    setting: &ScenarioRunOptions,
    socket: &Path,
    order: &[&str],
    expected: &str,
) -> Result<(), Error> {
    let output = Process::new(&setting.program).args(order).arg("--socket").arg(socket).output()?;
    ensure(output.status.success(), || {
        format!("{order:?} failed: {}", String::from_utf8_lossy(&output.stderr))
    })?;
    ensure_contains(&String::from_utf8_lossy(&output.stdout), &[expected])
}

/// Checks that `holdfast disconnect TUNNEL` and `holdfast shutdown --disconnect` notify every subscriber and
/// leave no session behind.
pub(super) fn disconnect(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let plan = fixture.plan(TUNNELS, SESSIONS);
    let mut simulator = fixture.dial(&plan, SESSIONS)?;
    let socket = fixture.socket();
    let tunnels = node_api::tunnels(&socket)?;
    let first = tunnels.first().ok_or_else(|| Error::Violation("there is no tunnel".into()))?;
    let (id, session_count) = (first.tunnel_id.to_string(), u64::from(first.sessions));
    expect_command(setting, &socket, &["disconnect", &id], &format!("{session_count} sessions"))?;
    simulator.wait_until("the tunnel's subscribers are notified", REACTION_TIMEOUT, |report| {
        report.losses.get(LCP_TERMINATED) == Some(&session_count)
    })?;
    let rest = u64::from(SESSIONS) - session_count;
    expect_command(
        setting,
        &socket,
        &["shutdown", "--disconnect"],
        &format!("{rest} sessions disconnected"),
    )?;
    let ended = fixture.node().daemon.wait_end(REACTION_TIMEOUT);
    ensure(ended.is_some_and(|status| status.success()), || format!("the node ended with {ended:?}"))?;
    let all = u64::from(SESSIONS);
    let report = simulator
        .wait_until("all LACs are notified", REACTION_TIMEOUT, |report| report.sessions_lost == all)?;
    ensure(report.losses.get(LCP_TERMINATED) == Some(&all), || {
        format!("sessions ended otherwise: {:?}", report.losses)
    })?;
    ensure(report.control_channels_stuck == 0, || "a control channel is stuck".into())?;

    fixture.node().daemon.start()?;
    fixture.status()?;
    let left = node_api::sessions(&socket)?;
    ensure(left.is_empty(), || format!("{} sessions are left in the data directory", left.len()))?;
    simulator.request(&Command::ResetMeasurements)?;
    simulator.dial(SESSIONS, Some(200))?;
    simulator
        .wait_until("all sessions up again", Duration::from_secs(30), |report| report.sessions_open == all)?;
    Ok(ScenarioOutcome::Held(format!(
        "{SESSIONS} subscribers notified by LCP, no session left in the data directory; all redialled"
    )))
}
