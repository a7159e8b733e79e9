//! Scenario that kills the owner in the middle of RADIUS authentication and accounting exchanges.

use std::time::Duration;

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::Stage;
use holdfast_lab::cluster::radius_relay::Held;
use holdfast_lab::load_generator::{Command, HangUp, Moment};
use rand::RngExt;

use super::{judge, of_subscribers, until};

const FEW: u32 = 60;
/// Wait for the remaining in-flight requests to reach the relay.
const GATHER: Duration = Duration::from_millis(500);
/// Maximum delay between releasing all replies and the kill. The node needs about this long to process them.
const ANSWERED: Duration = Duration::from_millis(10);

/// Kills the owner at each stage of an exchange, and checks the accounting records each time.
pub fn kills(stage: &mut Stage) -> Result<()> {
    unanswered(stage, Held::Access, "between Access-Request and Accept")?;
    accepted(stage)?;
    authenticated(stage)?;
    unanswered(stage, Held::Start, "right after Start")?;
    unanswered(stage, Held::Interim, "amid an interim")?;
    stage.expect_no_failures()?;
    // End most sessions. Their Stops must cover the interim totals, and online sessions must have no Stop.
    stage.simulator.ask(&Command::HangUp {
        from: 0,
        sessions: Some(stage.setting.sessions / 4 * 3),
        by: HangUp::Terminate,
    })?;
    judge(stage, "after the end of most sessions")?;
    let records = of_subscribers(stage)?;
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
fn unanswered(stage: &mut Stage, held: Held, when: &str) -> Result<()> {
    let victim = ask(stage, held, when)?;
    let found = stage.event(|bed| {
        bed.node(victim)?.kill()?;
        bed.relay()?.release();
        Ok(())
    });
    finish(stage, found, when)
}

/// Releases all Access-Accepts at once, and kills the owner before it has processed them all.
fn accepted(stage: &mut Stage) -> Result<()> {
    let when = "between Accept and IPCP";
    let victim = ask(stage, Held::Access, when)?;
    let delay = ANSWERED.mul_f64(stage.rng.random());
    let found = stage.event(|bed| {
        bed.relay()?.release();
        std::thread::sleep(delay);
        bed.node(victim)?.kill()
    });
    finish(stage, found, when)
}

/// Kills the owner as soon as a client receives its authentication success.
fn authenticated(stage: &mut Stage) -> Result<()> {
    let count = stage.rng.random_range(1..=u64::from(FEW / 10));
    let victim = owner_of_most_tunnels(stage)?;
    let found = stage.event_at(
        (Moment::Authenticated, count, Duration::ZERO),
        victim,
        |simulator| Ok(simulator.dial(FEW, None)?),
    );
    finish(stage, found, "as a client is let in")
}

/// Starts holding replies of one kind, waits until some are held for the busiest node, and returns that node.
fn ask(stage: &mut Stage, held: Held, when: &str) -> Result<u8> {
    let victim = owner_of_most_tunnels(stage)?;
    stage.bed.relay()?.hold(held);
    if held != Held::Interim {
        stage.simulator.dial(FEW, None)?;
    }
    let asked = until(stage, &format!("{when}: requests of node {victim}"), |stage| {
        Ok(!stage.bed.relay()?.waiting_for(victim).is_empty())
    });
    if asked.is_err() {
        stage.bed.relay()?.release();
        // Otherwise all later logins would fail, and the cluster would be blamed.
    }
    asked?;
    std::thread::sleep(GATHER);
    let users = stage.bed.relay()?.waiting_for(victim);
    stage.note(format!(
        "{when}: node {victim}, with answers for {} users under way",
        users.len()
    ));
    Ok(victim)
}

fn finish(stage: &mut Stage, found: Result<()>, when: &str) -> Result<()> {
    stage.bed.relay()?.release();
    found.map_err(|error| Error::Unmet(format!("{when}: {error}")))?;
    stage.restore()?;
    judge(stage, when)
}

/// Returns the node with the most tunnels, which gets most of the new calls.
fn owner_of_most_tunnels(stage: &Stage) -> Result<u8> {
    let mut most = (0, 0);
    for (id, node) in &stage.bed.nodes {
        most = most.max((node.tunnels()?.len(), *id));
    }
    Ok(most.1)
}
