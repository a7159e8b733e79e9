//! Fault scenarios with redialling: waves of tunnels that leave more and more IDs in hold-down (released, but
//! not yet reusable), and a subscriber that redials endlessly.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_lab::load_generator::{Command, LoadGeneratorConfig};
use holdfast_lab::node_config::Settings;
use holdfast_lns::admission::redial_throttle::{LOGIN_BURST, LOGIN_INTERVAL};

use super::error::{ScenarioOutcome, ensure};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_undisturbed};
use super::{Error, ScenarioRunOptions};

/// Tunnels per wave. Three waves leave less than 10 % of the IDs free.
const TUNNELS: u32 = 20_000;
const WAVES: usize = 3;
/// Limits concurrent set-ups, because this test is about IDs, not overload. If all tunnels started at once,
/// their retransmissions would come in bursts too, and a node that is short of CPU time would drop some
/// SCCRQs of each burst (`setup_full`). `bench --outage` measures that case.
const CONCURRENCY: u32 = 1_000;
const LACS: u16 = 1_000;
const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(127, 10, 0, 1);
/// A closed tunnel keeps answering its LAC for half a minute before it is removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than the 31 s after which a LAC gives up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the misconfigured CPE keeps redialling.
const REDIAL_DURATION: Duration = Duration::from_secs(20);
/// Subscribers that log in through the same LAC in the meantime.
const OTHER_SUBSCRIBERS: u32 = 50;

/// A CPE with a wrong user name redials as soon as it is rejected. Its logins must be throttled, and other
/// subscribers must still get in.
pub(crate) fn endless(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let others = fixture.plan(5, OTHER_SUBSCRIBERS);
    let plan = LoadGeneratorConfig { user: "mistyped".into(), ..fixture.plan(1, 1) };
    let mut broken = fixture.simulate(&plan)?;
    let mut neighbours = fixture.simulate(&others)?;
    let (start, mut calls) = (Instant::now(), 0);
    while start.elapsed() < REDIAL_DURATION {
        calls += 1;
        broken.dial(1, None)?;
        broken
            .wait_until("the CPE is refused", REACTION_TIMEOUT, |report| report.sessions_failed == calls)?;
        if calls == u64::from(LOGIN_BURST) {
            neighbours.dial(OTHER_SUBSCRIBERS, None)?;
        }
    }
    let intervals = start.elapsed().as_secs() / LOGIN_INTERVAL.as_secs();
    let most = u64::from(LOGIN_BURST) + intervals + 1;
    let (rejected, held) = (fixture.counter("auth_rejected_total")?, fixture.counter("redials_held_total")?);
    ensure(rejected <= most, || {
        format!("the CPE caused {rejected} authentication attempts; at most {most} are allowed")
    })?;
    ensure(held == calls - u64::from(LOGIN_BURST), || {
        format!("{held} of the CPE's {calls} calls were delayed, or calls of other subscribers were")
    })?;
    ensure_undisturbed(&mut neighbours, OTHER_SUBSCRIBERS)?;
    Ok(ScenarioOutcome::Held(format!(
        "a CPE with a wrong user name caused {rejected} authentication attempts in {} s, and \
         {OTHER_SUBSCRIBERS} other subscribers logged in",
        start.elapsed().as_secs()
    )))
}

/// Checks that no new tunnel is assigned an ID in hold-down, which would make its LAC retry.
pub(crate) fn waves(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let mut plan = fixture.plan(TUNNELS, TUNNELS);
    (plan.lacs, plan.source, plan.many_sources) = (LACS, FIRST_LAC.into(), true);
    plan.ping_interval_ms = 0;
    let mut lacs = fixture.simulate(&plan)?;
    let (mut repeated, mut sent_again) = (Vec::new(), 0);
    for wave in 1..=WAVES {
        lacs.dial(TUNNELS, Some(CONCURRENCY))?;
        let report = lacs.wait_until("all tunnels are up", DIAL_TIMEOUT, |report| {
            report.sessions_open == u64::from(TUNNELS)
        })?;
        repeated.push(report.retransmitted - sent_again);
        let refused = fixture.counter("tunnels_not_born_total")?;
        ensure(refused + report.tunnels_failed == 0, || {
            format!(
                "by wave {wave}, {refused} new tunnels had an ID in use, and {} LACs gave up",
                report.tunnels_failed
            )
        })?;
        lacs.request(&Command::Close)?;
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        while wave < WAVES && fixture.status()?.tunnels.iter().any(|state| state.count > 0) {
            ensure(Instant::now() < deadline, || "closed tunnels stay in the table".to_owned())?;
            std::thread::sleep(Duration::from_millis(200));
        }
        sent_again = lacs.report()?.retransmitted;
    }
    Ok(ScenarioOutcome::Held(format!(
        "{TUNNELS} tunnels of {LACS} LACs connected {WAVES} times while the previous IDs were in hold-down; \
         the table refused none, and the LACs retransmitted {repeated:?} messages"
    )))
}
