//! The setup rate of a freshly started server.

use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{Command, Simulator, SimulatorReport};
use holdfast_lab::node_config::{Settings, USER};

use super::cases::BenchCase;
use super::cores::CpuCoreAssignment;
use super::cpu;
use super::fixture::{SETUP_RATE, lower_is_better, reading};
use super::results::MeasuredValue;
use super::run::BenchRunParams;
use super::server::{Server, ServerKind};
use super::sessions::{EstablishedSessions, SessionLayout};
use super::topology::{BenchTopology, FIRST_SUBSCRIBER, LACS};
use crate::bench::radius::MockRadiusServer;

/// Sessions set up per measurement.
const SESSIONS: u32 = 10_000;
/// Calls in progress at the same time.
const CONCURRENCY: u32 = 400;
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Measures a setup rate case. Returns `None` for any other case.
pub(super) fn setup(
    plan: &BenchRunParams,
    bed: &BenchTopology,
    cores: &CpuCoreAssignment,
    kind: ServerKind,
    cell: &BenchCase,
) -> Result<Option<Vec<MeasuredValue>>> {
    let BenchCase::Setup { tunnels, radius } = *cell else {
        return Ok(None);
    };
    let user = if radius { "line%@isp.example" } else { USER };
    // l2tpns starts the same RADIUS server itself.
    let radius = (radius && kind != ServerKind::L2tpns)
        .then(|| MockRadiusServer::start_in(&bed.server, FIRST_SUBSCRIBER));
    let radius = radius.transpose()?;
    let sections = radius.as_ref().map(MockRadiusServer::section).unwrap_or_default();
    let settings = Settings { shards: cores.server.len(), sections, ..Settings::default() };
    let baseline = plan.baseline.as_ref().filter(|_| kind == ServerKind::Baseline);
    let server = Server::start(kind, bed, cores, settings, baseline.unwrap_or(&plan.program))?;
    let layout = SessionLayout {
        is_v3: false,
        lacs: u16::try_from(tunnels).unwrap_or(LACS).min(LACS),
        tunnels,
        sessions: tunnels + SESSIONS,
        ipv6: false,
    };
    let mut sessions = EstablishedSessions::prepare_as(bed, layout, user)?;
    sessions.open_tunnels()?;
    let radius = match &server {
        Server::L2tpns(server) => Some(&server.radius),
        Server::Holdfast(_) => radius.as_ref(),
    };
    let readings = measure(&mut sessions.simulator, tunnels, &server, radius, cores)?;
    Ok(Some(readings))
}

/// Measures from the first ICRQ to the last accounting Start, or without RADIUS to the last open session.
/// `open` sessions exist already.
fn measure(
    simulator: &mut Simulator,
    open: u32,
    server: &Server,
    radius: Option<&MockRadiusServer>,
    cores: &CpuCoreAssignment,
) -> Result<Vec<MeasuredValue>> {
    let wait_for_starts = |count: u32| {
        let deadline = Instant::now() + SETUP_TIMEOUT;
        while let Some(starts) =
            radius.map(MockRadiusServer::starts).filter(|starts| *starts < count as usize)
        {
            expect_that(Instant::now() < deadline, || {
                format!("{starts} of {count} accounting Starts have arrived")
            })?;
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok::<_, Error>(Instant::now())
    };
    wait_for_starts(open)?;
    simulator.request(&Command::ResetMeasurements)?;
    let (ran, others) = (cpu::process_cpu_time(server.pid())?, cpu::CoreTicks::now(&cores.others)?);
    let start = Instant::now();
    simulator.dial(SESSIONS, Some(CONCURRENCY))?;
    let accounted = wait_for_starts(open + SESSIONS)?;
    let all_open = |report: &SimulatorReport| report.sessions_open == u64::from(open + SESSIONS);
    let report = simulator.wait_until("the end of the setup", SETUP_TIMEOUT, all_open)?;
    let ran = cpu::process_cpu_time(server.pid())?.saturating_sub(ran);
    let others = cpu::CoreTicks::now(&cores.others)?.busy_since(others);
    let silent = simulator.check(SETUP_TIMEOUT)?.sessions_silent();
    expect_that(silent == 0, || format!("{silent} sessions do not answer"))?;

    let note = match (server, radius) {
        (Server::Holdfast(_), None) => "local users, Raft log synced to disk",
        (Server::Holdfast(_), Some(_)) => "RADIUS on loopback, Raft log synced to disk",
        (Server::L2tpns(_), _) => "RADIUS on loopback, no state written to disk",
    };
    let rate = match radius {
        Some(_) => f64::from(SESSIONS) / (accounted - start).as_secs_f64(),
        None => report.setup_rate,
    };
    Ok(vec![
        MeasuredValue { note: Some(note.into()), ..reading(SETUP_RATE, rate) },
        reading(lower_is_better("cpu", "µs/session"), ran.as_micros() as f64 / f64::from(SESSIONS)),
        reading(lower_is_better("other-cores", "% busy"), others),
    ])
}
