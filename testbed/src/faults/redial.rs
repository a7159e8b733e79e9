//! Fault scenarios with redialling: waves of tunnels that leave more and more IDs in hold-down, and a
//! subscriber that redials endlessly.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_lab::load_generator::{Command, Plan};
use holdfast_lab::node_config::Settings;
use holdfast_lns::admission::login_throttle::{CALL_INTERVAL, CALLS_AT_ONCE};

use super::error::{Outcome, ensure};
use super::fixture::{PATIENCE, Site, ensure_undisturbed};
use super::{Error, Setting};

/// Tunnels per wave. Three waves leave less than 10 % of the IDs free.
const TUNNELS: u32 = 20_000;
const WAVES: usize = 3;
/// This test is about IDs. If all tunnels start in the same instant, their retransmissions come in bursts too, and a node that is
/// short of CPU time drops some SCCRQs in each of them (`setup_full`). `bench --outage` measures that case.
const AT_ONCE: u32 = 1_000;
const LACS: u16 = 1_000;
const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(127, 10, 0, 1);
/// A closed tunnel keeps answering its LAC for half a minute before it is removed.
const LAST_TRACE: Duration = Duration::from_secs(60);
/// Longer than the 31 s after which a LAC gives up.
const DIALLED: Duration = Duration::from_secs(60);

/// How long the misconfigured CPE keeps redialling.
const ENDLESS: Duration = Duration::from_secs(20);
/// Subscribers that log in through the same LAC in the meantime.
const OTHERS: u32 = 50;

/// A CPE with a wrong user name redials as soon as it is rejected. Its logins must be throttled, and other
/// subscribers must still get in.
pub fn endless(setting: &Setting) -> Result<Outcome, Error> {
    let mut site = Site::start(setting, &Settings::default())?;
    let others = site.plan(5, OTHERS);
    let plan = Plan {
        user: "mistyped".into(),
        ..site.plan(1, 1)
    };
    let mut broken = site.simulate(&plan)?;
    let mut neighbours = site.simulate(&others)?;
    let (begun, mut calls) = (Instant::now(), 0);
    while begun.elapsed() < ENDLESS {
        calls += 1;
        broken.dial(1, None)?;
        broken.wait_until("he is refused", PATIENCE, |report| {
            report.sessions_failed == calls
        })?;
        if calls == u64::from(CALLS_AT_ONCE) {
            neighbours.dial(OTHERS, None)?;
        }
    }
    let intervals = begun.elapsed().as_secs() / CALL_INTERVAL.as_secs();
    let most = u64::from(CALLS_AT_ONCE) + intervals + 1;
    let (judged, held) = (
        site.counter("auth_rejected_total")?,
        site.counter("redials_held_total")?,
    );
    ensure(judged <= most, || {
        format!("he was judged {judged} times; {most} are allowed")
    })?;
    ensure(held == calls - u64::from(CALLS_AT_ONCE), || {
        format!("of his {calls} calls {held} waited, or calls of others did")
    })?;
    ensure_undisturbed(&mut neighbours, OTHERS)?;
    Ok(Outcome::Held(format!(
        "a router with a wrong name was judged {judged} times in {} s, and {OTHERS} neighbours came in",
        begun.elapsed().as_secs()
    )))
}

/// Checks that no new tunnel is assigned an ID in hold-down, which would make its LAC retry.
pub fn waves(setting: &Setting) -> Result<Outcome, Error> {
    let mut site = Site::start(setting, &Settings::default())?;
    let mut plan = site.plan(TUNNELS, TUNNELS);
    (plan.lacs, plan.source, plan.many_sources) = (LACS, FIRST_LAC.into(), true);
    plan.ping_interval_ms = 0;
    let mut lacs = site.simulate(&plan)?;
    let (mut repeated, mut sent_again) = (Vec::new(), 0);
    for wave in 1..=WAVES {
        lacs.dial(TUNNELS, Some(AT_ONCE))?;
        let report = lacs.wait_until("all tunnels are up", DIALLED, |report| {
            report.sessions_open == u64::from(TUNNELS)
        })?;
        repeated.push(report.retransmitted - sent_again);
        let refused = site.counter("tunnels_not_born_total")?;
        ensure(refused + report.tunnels_failed == 0, || {
            format!(
                "until wave {wave} {refused} new tunnels had an id that was not free, and {} LACs gave up",
                report.tunnels_failed
            )
        })?;
        lacs.ask(&Command::Close)?;
        let deadline = Instant::now() + LAST_TRACE;
        while wave < WAVES && site.status()?.tunnels.iter().any(|state| state.count > 0) {
            ensure(Instant::now() < deadline, || {
                "closed tunnels stay in the table".to_owned()
            })?;
            std::thread::sleep(Duration::from_millis(200));
        }
        sent_again = lacs.report()?.retransmitted;
    }
    Ok(Outcome::Held(format!(
        "{TUNNELS} tunnels of {LACS} LACs came {WAVES} times while the ids of those before rested; the table refused none, and the LACs \
         repeated {repeated:?} messages"
    )))
}
