//! Fault scenarios with actor panics. The node must restore a panicked actor from its record in the session
//! table, and close a session or tunnel that keeps panicking.

use std::time::Duration;

use holdfast_api::InjectedFault;
use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_new_calls, ensure_undisturbed};

const SESSIONS: u32 = 1000;
const TUNNELS: u32 = 20;
const PANICS: u64 = 20;
/// More panics than an actor may have within a minute.
const PANIC_LOOP_COUNT: u64 = 40;
/// The data path does not depend on actors. One ping per session may be lost, and one may be in flight.
const UNANSWERED_PINGS_MAX: u32 = 2;

/// Injects `count` panics one at a time, waiting for the restart counter `counter` after each.
fn inject(fixture: &NodeFixture, target: InjectedFault, counter: &str, count: u64) -> Result<(), Error> {
    let before = fixture.counter(counter)?;
    for done in 1..=count {
        // An actor that is waiting to be restored cannot panic, so repeat the injection.
        let deadline = std::time::Instant::now() + REACTION_TIMEOUT;
        while fixture.counter(counter)? < before + done {
            node_api::inject(&fixture.socket(), target)?;
            std::thread::sleep(Duration::from_millis(20));
            ensure(std::time::Instant::now() < deadline, || {
                format!("panic {done} of {target:?} was never contained: {counter} did not rise")
            })?;
        }
    }
    Ok(())
}

/// 20 panics each in one session, one tunnel and one shard of a node with 1,000 sessions.
pub(crate) fn twenty_each(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start_for_injection(setting, &Settings::default())?;
    let plan = fixture.plan(TUNNELS, SESSIONS + 20);
    let mut simulator = fixture.dial(&plan, SESSIONS)?;
    let victim = node_api::sessions(&fixture.socket())?.swap_remove(SESSIONS as usize / 2);
    let tunnel = node_api::tunnels(&fixture.socket())?.swap_remove(TUNNELS as usize / 2);

    inject(&fixture, node_api::session_panic(&victim), "session_actor_restarts_total", PANICS)?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;
    inject(&fixture, node_api::tunnel_panic(tunnel.tunnel_id), "tunnel_actor_restarts_total", PANICS)?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;
    inject(&fixture, InjectedFault::ShardPanic(0), "arbiter_restarts_total", PANICS)?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;

    ensure_new_calls(&mut simulator, "new calls after the panics", 20, SESSIONS + 20)?;
    let status = fixture.status()?;
    let loops = node_api::counter(&status, "panic_loops_total");
    ensure(loops == 0, || format!("{loops} actors were given up"))?;
    let deadline = std::time::Instant::now() + REACTION_TIMEOUT;
    while let Some(session) = simulator
        .sessions()?
        .iter()
        .find(|session| session.pings_sent > session.pings_answered + UNANSWERED_PINGS_MAX)
    {
        ensure(std::time::Instant::now() < deadline, || format!("pings were lost: {session:?}"))?;
        std::thread::sleep(Duration::from_millis(200));
    }
    let gap = simulator.report()?.longest_gap_ms;
    Ok(ScenarioOutcome::Held(format!(
        "{SESSIONS} sessions were unaffected by {} panics; longest gap {:.1} s",
        3 * PANICS,
        gap as f64 / 1000.0
    )))
}

/// Makes a session and a tunnel panic repeatedly. The node must close only those.
pub(crate) fn panic_loop(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start_for_injection(setting, &Settings::default())?;
    let plan = fixture.plan(10, 100);
    let mut simulator = fixture.dial(&plan, 100)?;
    let victim = node_api::sessions(&fixture.socket())?.swap_remove(0);
    inject_until_closed(&fixture, node_api::session_panic(&victim), 1)?;
    let report =
        simulator.wait_until("the session's end", REACTION_TIMEOUT, |report| report.sessions_lost == 1)?;
    let reason = report.losses.keys().next().cloned().unwrap_or_default();
    ensure_contains(&reason, &["LCP Terminate-Request"])?;

    let tunnel = node_api::tunnels(&fixture.socket())?
        .into_iter()
        .find(|tunnel| tunnel.tunnel_id != victim.tunnel_id)
        .expect("one of ten tunnels");
    inject_until_closed(&fixture, node_api::tunnel_panic(tunnel.tunnel_id), 2)?;
    let lost = u64::from(1 + tunnel.sessions);
    let report =
        simulator.wait_until("the tunnel's end", REACTION_TIMEOUT, |report| report.sessions_lost == lost)?;
    ensure(report.sessions_renegotiated == 0, || "others were renegotiated".into())?;
    let checked = simulator.check(REACTION_TIMEOUT)?;
    ensure(checked.sessions_silent() == 0, || {
        format!("{} other sessions are unresponsive", checked.sessions_silent())
    })?;
    Ok(ScenarioOutcome::Held(format!(
        "the session ended by LCP and a CDN, the tunnel by StopCCN, {} other sessions stayed",
        report.sessions_open
    )))
}

/// Injects panics until the node has detected `loops` panic loops.
fn inject_until_closed(fixture: &NodeFixture, target: InjectedFault, loops: u64) -> Result<(), Error> {
    for _ in 0..PANIC_LOOP_COUNT * 10 {
        if fixture.counter("panic_loops_total")? >= loops {
            return Ok(());
        }
        // The actor may be gone before the counter is read.
        let _ = node_api::inject(&fixture.socket(), target);
        std::thread::sleep(Duration::from_millis(10));
    }
    Err(Error::Violation(format!("{target:?} keeps panicking and is not closed")))
}
