//! Scenario with an SQL-backed FreeRADIUS. SQL accounting, Simultaneous-Use and `sqlippool` identify a
//! session by its NAS. After a failover, another node ends the sessions that the dead node started, and the
//! database must still match them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::features::radius::{SUBSCRIBERS, leases};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::FIRST_LAC;
use holdfast_lab::load_generator::{
    Command, HangUpMethod, LoadGeneratorConfig, SessionReport, SessionState, Simulator,
};

use super::POLL_INTERVAL;
use crate::chaos::scenarios::steps::{node_ids, spawn_lacs};

/// User name pattern, with a number for the `%`. Each of these users may have one session.
const USER: &str = "q%";
const TUNNELS: u32 = 8;
/// Address of this scenario's LAC, above those of the default LACs.
const LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 1, 100);
const TIMEOUT: Duration = Duration::from_secs(30);
/// A released lease becomes available in the next second.
const LEASE_RELEASE_DELAY: Duration = Duration::from_secs(2);

/// Kills each node in turn. After each kill, all subscribers hang up and log in again.
pub(crate) fn failovers(fixture: &mut ChaosFixture) -> Result<()> {
    assert!(LAC > FIRST_LAC);
    let mut lines = subscribers(fixture, LAC, SUBSCRIBERS.into(), USER)?;
    expect_all_log_in(fixture, &mut lines, "at first")?;
    // Verify that Simultaneous-Use is enforced, or the rest would prove nothing.
    let mut twice = subscribers(fixture, Ipv4Addr::from(u32::from(LAC) + 50), 1, "q0")?;
    let second = dial(&mut twice)?;
    let reason = second[0].reason.clone().unwrap_or_default();
    if second[0].state == SessionState::Open || !reason.contains("already logged in") {
        return Err(Error::Unmet(format!("a second session of q0 is refused: {second:?}")));
    }
    for node in node_ids(&fixture.bed) {
        let stops = stops(fixture)?;
        fixture.measure_event(|bed| bed.node(node)?.kill())?;
        lines.request(&Command::HangUp { from: 0, sessions: None, by: HangUpMethod::Terminate })?;
        let deadline = Instant::now() + TIMEOUT;
        while self::stops(fixture)? < stops + usize::from(SUBSCRIBERS) {
            if Instant::now() > deadline {
                return Err(Error::Unmet(format!(
                    "the Stops of all sessions that were online when node {node} died"
                )));
            }
            std::thread::sleep(POLL_INTERVAL * 10);
        }
        // Restart the killed node first. While it is unreachable it might still forward for the released
        // addresses, so no other user may get them.
        fixture.restore()?;
        std::thread::sleep(LEASE_RELEASE_DELAY);
        expect_all_log_in(fixture, &mut lines, &format!("after node {node} was killed"))?;
    }
    // Both the stale sessions, which still count for Simultaneous-Use, and the new calls are spread over all
    // nodes.
    lines.request(&Command::HangUp { from: 0, sessions: None, by: HangUpMethod::PowerLoss })?;
    expect_all_log_in(fixture, &mut lines, "after a loss of power")?;
    Ok(())
}

fn subscribers(fixture: &ChaosFixture, source: Ipv4Addr, sessions: u32, user: &str) -> Result<Simulator> {
    let plan = LoadGeneratorConfig {
        lacs: 1,
        source: source.into(),
        tunnels: TUNNELS.min(sessions),
        sessions,
        user: user.into(),
        seed: fixture.params.seed,
        ..fixture.bed.plan()
    };
    spawn_lacs(&fixture.bed, &plan)
}

/// Dials all subscribers and returns their resulting states.
fn dial(lines: &mut Simulator) -> Result<Vec<SessionReport>> {
    let sessions = lines.sessions()?.len();
    lines.dial(u32::try_from(sessions).unwrap_or(u32::MAX), None)?;
    lines.wait_until("the calls", TIMEOUT, |report| {
        report.sessions_asked > 0 && report.sessions_pending == 0
    })?;
    Ok(lines.sessions()?)
}

/// Dials all subscribers and checks that each logs in and gets a distinct lease.
fn expect_all_log_in(fixture: &mut ChaosFixture, lines: &mut Simulator, when: &str) -> Result<()> {
    let sessions = dial(lines)?;
    let refused = sessions.iter().filter(|session| session.state != SessionState::Open);
    let refused: Vec<_> = refused.collect();
    if let Some(first) = refused.first() {
        fixture.violation(format!("{when}: {} of {SUBSCRIBERS} cannot log in: {first:?}", refused.len()));
    }
    let has: BTreeSet<_> = sessions.iter().filter_map(|session| session.address).collect();
    let are_leases = has.iter().all(|address| leases().contains(address));
    if refused.is_empty() && !(are_leases && has.len() == sessions.len()) {
        fixture.violation(format!("{when}: not every subscriber has a unique lease: {has:?}"));
    }
    Ok(())
}

/// Counts the Stops of this scenario's users, ignoring retransmissions.
fn stops(fixture: &ChaosFixture) -> Result<usize> {
    let records = fixture.bed.radius()?.accounting();
    let stops = records.iter().filter(|record| {
        record["Acct-Status-Type"] == "Stop"
            && record.get("User-Name").is_some_and(|user| user.starts_with('q'))
    });
    let ids: BTreeSet<_> = stops.filter_map(|record| record.get("Acct-Session-Id")).collect();
    Ok(ids.len())
}
