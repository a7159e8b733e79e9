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
pub fn kills(stage: &mut ChaosFixture) -> Result<()> {
    kill_before_reply(stage, ReplyKind::Access, "between Access-Request and Accept")?;
    kill_after_accept(stage)?;
    kill_after_authentication(stage)?;
    kill_before_reply(stage, ReplyKind::Start, "right after Start")?;
    kill_before_reply(stage, ReplyKind::Interim, "during an Interim-Update")?;
    stage.expect_no_failures()?;
    // End most sessions. Their Stops must cover the interim totals, and online sessions must have no Stop.
    stage.simulator.request(&Command::HangUp {
        from: 0,
        sessions: Some(stage.setting.sessions / 4 * 3),
        by: HangUpMethod::Terminate,
    })?;
    check_accounting(stage, "after the end of most sessions")?;
    let records = subscriber_records(stage)?;
    let counts = ["Start", "Interim-Update", "Stop"].map(|status| {
        let of_it = records
            .iter()
            .filter(|record| record["Acct-Status-Type"] == status);
        of_it.count()
    });
    stage.note(format!(
        "{} Starts, {} interims, {} Stops, copies included",
        counts[0], counts[1], counts[2]
    ));
    Ok(())
}

/// Holds the server's replies back until the owner has been killed.
fn kill_before_reply(stage: &mut ChaosFixture, held: ReplyKind, when: &str) -> Result<()> {
    let victim = hold_replies(stage, held, when)?;
    let found = stage.measure_event(|bed| {
        bed.node(victim)?.kill()?;
        bed.relay()?.release();
        Ok(())
    });
    finish(stage, found, when)
}

/// Releases all Access-Accepts at once, and kills the owner before it has processed them all.
fn kill_after_accept(stage: &mut ChaosFixture) -> Result<()> {
    let when = "between Accept and IPCP";
    let victim = hold_replies(stage, ReplyKind::Access, when)?;
    let delay = MAX_KILL_DELAY.mul_f64(stage.rng.random());
    let found = stage.measure_event(|bed| {
        bed.relay()?.release();
        std::thread::sleep(delay);
        bed.node(victim)?.kill()
    });
    finish(stage, found, when)
}

/// Kills the owner as soon as a client receives its authentication success.
fn kill_after_authentication(stage: &mut ChaosFixture) -> Result<()> {
    let count = stage.rng.random_range(1..=u64::from(CALLS_PER_ROUND / 10));
    let victim = owner_of_most_tunnels(stage)?;
    let found = stage.measure_kill_at(
        (ProtocolMilestone::Authenticated, count, Duration::ZERO),
        victim,
        |simulator| Ok(simulator.dial(CALLS_PER_ROUND, None)?),
    );
    finish(stage, found, "as a client is accepted")
}

/// Starts holding replies of one kind, waits until some are held for the busiest node, and returns that node.
fn hold_replies(stage: &mut ChaosFixture, held: ReplyKind, when: &str) -> Result<u8> {
    let victim = owner_of_most_tunnels(stage)?;
    stage.bed.relay()?.hold(held);
    if held != ReplyKind::Interim {
        stage.simulator.dial(CALLS_PER_ROUND, None)?;
    }
    let asked = wait_until(stage, &format!("{when}: requests of node {victim}"), |stage| {
        Ok(!stage.bed.relay()?.held_users(victim).is_empty())
    });
    if asked.is_err() {
        stage.bed.relay()?.release();
        // Replies that stay held would fail all later logins, and the cluster would be blamed.
    }
    asked?;
    std::thread::sleep(COLLECT_TIME);
    let users = stage.bed.relay()?.held_users(victim);
    stage.note(format!(
        "{when}: node {victim}, with answers for {} users under way",
        users.len()
    ));
    Ok(victim)
}

fn finish(stage: &mut ChaosFixture, found: Result<()>, when: &str) -> Result<()> {
    stage.bed.relay()?.release();
    found.map_err(|error| Error::Unmet(format!("{when}: {error}")))?;
    stage.restore()?;
    check_accounting(stage, when)
}

/// Returns the node with the most tunnels, which gets most of the new calls.
fn owner_of_most_tunnels(stage: &ChaosFixture) -> Result<u8> {
    let mut most = (0, 0);
    for (id, node) in &stage.bed.nodes {
        most = most.max((node.tunnels()?.len(), *id));
    }
    Ok(most.1)
}
