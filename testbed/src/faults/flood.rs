//! Fault scenarios with floods of half-open tunnels (S-9): thousands of SCCRQs that are never followed by an
//! SCCCN.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_lab::load_generator::LoadGeneratorConfig;
use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;
use holdfast_protocol::TunnelId;

use super::error::{Error, ScenarioOutcome, ensure};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_new_calls, ensure_undisturbed};
use super::{ScenarioRunOptions, datagrams};
use crate::bench::BackgroundThreads;

const SESSIONS: u32 = 200;
const TUNNELS: u32 = 10;
/// Calls that come in during the flood.
const CALLS: u32 = 50;
/// SCCRQs per second, far above the node's limits.
const RATE: u64 = 10_000;
/// A LAC retransmits after 1, 2 and 4 s. It must be admitted by the second retransmission.
const MAX_RETRANSMISSIONS: u64 = 2;
/// How long the flood runs before the legitimate calls start.
const FLOOD_TIME: Duration = Duration::from_millis(500);
/// Slightly longer than the lifetime of a half-open tunnel.
const HALF_OPEN: Duration = Duration::from_secs(14);

/// A thread that sends SCCRQs until this is dropped.
struct SccrqFlood {
    sent: Arc<AtomicU64>,
    thread: BackgroundThreads,
}

impl SccrqFlood {
    /// Starts the flood, round-robin from one socket per loopback address in `sources`.
    fn start(target: SocketAddr, sources: impl Iterator<Item = Ipv4Addr>) -> Result<Self, Error> {
        let sockets: Vec<_> = sources.map(|source| UdpSocket::bind((source, 0))).collect::<Result<_, _>>()?;
        let (sent, mut thread) = (Arc::new(AtomicU64::new(0)), BackgroundThreads::default());
        let count = sent.clone();
        thread.spawn(move |stopped| {
            let pairs = (1..=u16::MAX).cycle().zip(sockets.iter().cycle());
            for (number, socket) in pairs {
                if stopped.load(Relaxed) {
                    return;
                }
                let assigned = TunnelId::new(number).expect("from 1 on");
                // A full buffer just drops the datagram.
                let _ = socket.send_to(&datagrams::sccrq(assigned), target);
                if count.fetch_add(1, Relaxed) % (RATE / 100) == 0 {
                    std::thread::sleep(Duration::from_millis(10));
                }
            }
        });
        Ok(Self { sent, thread })
    }

    /// Stops the flood and returns the number of SCCRQs sent.
    fn stop(self) -> u64 {
        drop(self.thread);
        self.sent.load(Relaxed)
    }
}

/// One source floods; another one opens new tunnels.
pub(crate) fn one_source(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::with_default_admission())?;
    let plan = fixture.plan(TUNNELS, SESSIONS + CALLS);
    let mut established = fixture.dial(&plan, SESSIONS)?;
    let flood = SccrqFlood::start(plan.target, [Ipv4Addr::new(127, 0, 0, 2)].into_iter())?;
    std::thread::sleep(FLOOD_TIME);
    let new_lac =
        LoadGeneratorConfig { source: Ipv4Addr::new(127, 0, 0, 3).into(), ..fixture.plan(5, CALLS) };
    let mut new_lacs = fixture.dial(&new_lac, CALLS)?;
    ensure_new_calls(&mut established, "calls in old tunnels", CALLS, SESSIONS + CALLS)?;
    let sent = flood.stop();
    ensure_undisturbed(&mut new_lacs, CALLS)?;
    let (p99, dropped) = (new_lacs.report()?.setup_p99_ms, dropped(&fixture)?);
    Ok(ScenarioOutcome::Held(format!(
        "{sent} SCCRQs, {dropped} dropped or waiting; {SESSIONS} sessions undisturbed, {CALLS} new calls on 5 new tunnels (p99 {p99:.0} ms)"
    )))
}

/// 100 sources flood, which reaches the global half-open limit. Calls must succeed on existing tunnels, and
/// new tunnels once the half-open ones have expired.
pub(crate) fn many_sources(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut settings = Settings::with_default_admission();
    // A busy machine opens tunnels so slowly that they would time out before the default cap is reached.
    settings.half_open.0 = 200;
    let mut fixture = NodeFixture::start(setting, &settings)?;
    let plan = fixture.plan(TUNNELS, SESSIONS + CALLS);
    let mut established = fixture.dial(&plan, SESSIONS)?;
    let sources = (1..=100).map(|last| Ipv4Addr::new(127, 0, 2, last));
    let flood = SccrqFlood::start(plan.target, sources)?;
    fixture.wait("the cap of half-open tunnels", |status| {
        status.limits.iter().any(|limit| limit.name == "half_open" && limit.hits > 0)
    })?;
    std::thread::sleep(FLOOD_TIME);
    let new_lac =
        LoadGeneratorConfig { source: Ipv4Addr::new(127, 0, 0, 3).into(), ..fixture.plan(1, CALLS) };
    let mut new_lacs = fixture.simulate(&new_lac)?;
    new_lacs.dial(CALLS, None)?;
    ensure_new_calls(&mut established, "calls in old tunnels", CALLS, SESSIONS + CALLS)?;
    let sent = flood.stop();
    new_lacs.wait_until("a new tunnel after the flood", HALF_OPEN + REACTION_TIMEOUT, |report| {
        report.sessions_open == u64::from(CALLS)
    })?;
    ensure_undisturbed(&mut new_lacs, CALLS)?;
    ensure_undisturbed(&mut established, SESSIONS + CALLS)?;
    let dropped = dropped(&fixture)?;
    Ok(ScenarioOutcome::Held(format!(
        "{sent} SCCRQs from 100 sources, {dropped} dropped or waiting; {SESSIONS} sessions undisturbed, \
         {CALLS} calls during it, {CALLS} on a new tunnel afterwards"
    )))
}

/// The flood spoofs the address of a LAC, which must still be able to open a tunnel.
pub(crate) fn forged_lac(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::with_default_admission())?;
    let lac = LoadGeneratorConfig { source: Ipv4Addr::new(127, 0, 0, 2).into(), ..fixture.plan(1, CALLS) };
    let flood = SccrqFlood::start(lac.target, [Ipv4Addr::new(127, 0, 0, 2)].into_iter())?;
    // Wait until the first half-open tunnels have been evicted and replaced.
    fixture.wait("eviction of half-open tunnels", |status| {
        node_api::counter(status, "half_open_gave_way_total") > 0
    })?;
    std::thread::sleep(FLOOD_TIME);
    let mut calls = fixture.simulate(&lac)?;
    calls.dial(CALLS, None)?;
    let report =
        calls.wait_until("the tunnel of the LAC whose address is forged", REACTION_TIMEOUT, |report| {
            report.sessions_open == u64::from(CALLS)
        })?;
    ensure(report.retransmitted <= MAX_RETRANSMISSIONS, || {
        format!("the LAC had to retransmit {} messages", report.retransmitted)
    })?;
    ensure_undisturbed(&mut calls, CALLS)?;
    let evicted = fixture.counter("half_open_gave_way_total")?;
    let sent = flood.stop();
    Ok(ScenarioOutcome::Held(format!(
        "{sent} SCCRQs with the address of a LAC, {evicted} half-open tunnels evicted; the LAC had its \
         tunnel and {CALLS} calls after {:.1} s and {} retransmissions",
        report.bring_up_ms / 1_000.0,
        report.retransmitted
    )))
}

/// Returns the number of SCCRQs that admission control dropped or queued.
fn dropped(fixture: &NodeFixture) -> Result<u64, Error> {
    let status = fixture.status()?;
    let dropped = ["sccrq_rate_dropped_total", "sccrq_half_open_dropped_total", "sccrq_waited_total"]
        .map(|name| node_api::counter(&status, name))
        .iter()
        .sum();
    ensure(dropped > 1000, || format!("only {dropped} SCCRQs were dropped or waited"))?;
    Ok(dropped)
}
