//! Scenario that kills the owner in the middle of RADIUS authentication and accounting exchanges.

use std::time::Duration;

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::radius_relay::ReplyKind;
use holdfast_lab::load_generator::{Command, HangUpMethod, ProtocolMilestone};
use rand::RngExt;

use super::{check_accounting, subscriber_records, wait_until};

const CALLS_PER_ROUND: u32 = 60;
/// How long to wait for the remaining in-flight requests to reach the test's RADIUS relay, which holds the
/// replies back.
const COLLECT_TIME: Duration = Duration::from_millis(500);
/// Maximum delay between releasing all replies and the kill. The node needs about this long to process them.
const MAX_KILL_DELAY: Duration = Duration::from_millis(10);

/// Kills the owner at each stage of an exchange, and checks the accounting records each time.
pub(crate) fn kills(fixture: &mut ChaosFixture) -> Result<()> {
    kill_before_reply(fixture, ReplyKind::Access, "between Access-Request and Accept")?;
    kill_after_accept(fixture)?;
    kill_after_authentication(fixture)?;
    kill_before_reply(fixture, ReplyKind::Start, "right after Start")?;
    kill_before_reply(fixture, ReplyKind::Interim, "during an Interim-Update")?;
    // End most sessions. Their Stops must cover the interim totals, and online sessions must have no Stop.
    fixture.simulator.request(&Command::HangUp {
        from: 0,
        sessions: Some(fixture.params.sessions / 4 * 3),
        by: HangUpMethod::Terminate,
    })?;
    check_accounting(fixture, "after the end of most sessions")?;
    let records = subscriber_records(fixture)?;
    let counts = ["Start", "Interim-Update", "Stop"].map(|status| {
        let history = records.iter().filter(|record| record["Acct-Status-Type"] == status);
        history.count()
    });
    fixture
        .note(format!("{} Starts, {} interims, {} Stops, copies included", counts[0], counts[1], counts[2]));
    Ok(())
}

/// Holds the server's replies back until the owner has been killed.
fn kill_before_reply(fixture: &mut ChaosFixture, held: ReplyKind, when: &str) -> Result<()> {
    let victim = hold_replies(fixture, held, when)?;
    let found = fixture.measure_event(|bed| {
        bed.node(victim)?.kill()?;
        bed.relay()?.release();
        Ok(())
    });
    finish(fixture, found, when)
}

/// Releases all Access-Accepts at once, and kills the owner before it has processed them all.
fn kill_after_accept(fixture: &mut ChaosFixture) -> Result<()> {
    let when = "between Accept and IPCP";
    let victim = hold_replies(fixture, ReplyKind::Access, when)?;
    let delay = MAX_KILL_DELAY.mul_f64(fixture.rng.random());
    let found = fixture.measure_event(|bed| {
        bed.relay()?.release();
        std::thread::sleep(delay);
        bed.node(victim)?.kill()
    });
    finish(fixture, found, when)
}

/// Kills the owner as soon as a client receives its authentication success.
fn kill_after_authentication(fixture: &mut ChaosFixture) -> Result<()> {
    let count = fixture.draw_kill_point(CALLS_PER_ROUND);
    let victim = fixture.busiest()?;
    let found = fixture.measure_kill_at(
        (ProtocolMilestone::Authenticated, count, Duration::ZERO),
        victim,
        |simulator| Ok(simulator.dial(CALLS_PER_ROUND, None)?),
    );
    finish(fixture, found, "as a client is accepted")
}

/// Starts holding replies of one kind, waits until some are held for the busiest node, and returns that node.
fn hold_replies(fixture: &mut ChaosFixture, held: ReplyKind, when: &str) -> Result<u8> {
    let victim = fixture.busiest()?;
    fixture.bed.relay()?.hold(held);
    if held != ReplyKind::Interim {
        fixture.simulator.dial(CALLS_PER_ROUND, None)?;
    }
    let waited = wait_until(fixture, &format!("{when}: requests of node {victim}"), |fixture| {
        Ok(!fixture.bed.relay()?.held_users(victim).is_empty())
    });
    if waited.is_err() {
        fixture.bed.relay()?.release();
        // Replies that stay held would fail all later logins, and the cluster would be blamed.
    }
    waited?;
    std::thread::sleep(COLLECT_TIME);
    let users = fixture.bed.relay()?.held_users(victim);
    fixture.note(format!("{when}: node {victim}, with replies for {} users in flight", users.len()));
    Ok(victim)
}

fn finish(fixture: &mut ChaosFixture, found: Result<()>, when: &str) -> Result<()> {
    fixture.bed.relay()?.release();
    found.map_err(|error| Error::Unmet(format!("{when}: {error}")))?;
    fixture.restore()?;
    check_accounting(fixture, when)
}
