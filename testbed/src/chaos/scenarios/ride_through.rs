//! Scenarios for ride-through, in which a node without a quorum keeps tunnels alive by acknowledging and
//! discarding their control messages.
//!
//! The quorum is lost for longer than a LAC waits for an acknowledgement, while the LACs keep placing and
//! clearing calls.

use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::Node;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, POOL};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{Command, HangUpMethod};

use super::radius;

/// Longer than the 31 seconds after which a LAC gives up.
const SHORT: Duration = Duration::from_secs(40);
/// Interval between two rounds of calls.
const ROUND: Duration = Duration::from_secs(2);
/// Allows for the audit after an outage, which uses LCP echoes to find the calls that were cleared meanwhile.
/// With the default keepalives it takes three minutes.
const TIMEOUT: Duration = Duration::from_secs(260);
const POLL: Duration = Duration::from_millis(200);
const FAST_AUDIT: &str = "\n[ppp]\necho_interval = \"2s\"\n";
const SHORT_ISOLATION: &str = "[cluster]\nisolation_limit = 60\n";

/// A majority is dead for 40 seconds.
pub fn short(stage: &mut ChaosFixture) -> Result<()> {
    reconfigure(stage, |text| text + FAST_AUDIT)?;
    outage_with_accounting(stage, SHORT, kill_majority)?;
    reconfigure(stage, |text| text.replace(FAST_AUDIT, ""))
}

/// A majority is dead for five minutes, with the default settings. xl2tpd sends a HELLO every minute.
pub fn long(stage: &mut ChaosFixture) -> Result<()> {
    outage_with_accounting(stage, Duration::from_secs(300), kill_majority)
}

/// No node can write to its disk, and the leader does not change.
pub fn stalled_disks(stage: &mut ChaosFixture) -> Result<()> {
    outage_with_accounting(stage, Duration::from_secs(120), |bed| {
        bed.nodes
            .values()
            .try_for_each(|node| node.inject_fault(ProcessFault::StalledDisk))
    })
}

/// A majority is dead for 40 seconds, in a lab without RADIUS.
pub fn without_accounting(stage: &mut ChaosFixture) -> Result<()> {
    begin(stage, kill_majority)?;
    churn(stage, SHORT)?;
    end(stage)
}

/// The LACs' router alternates between a partitioned node and the working majority. The core router keeps
/// sending to the majority.
pub fn flapping(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    stage.simulator.request(&Command::Mark)?;
    stage.bed.mesh.drop_from(victim);
    stage.bed.mesh.drop_to(victim);
    wait_for_problem(stage, victim, "riding_through")?;
    for verb in ["add", "del"].repeat(5) {
        stage.bed.route_lacs_to(verb, victim)?;
        churn(stage, 2 * ROUND)?;
    }
    let problem = wait_for_problem(stage, victim, "no_ride_through")?;
    expect_that(problem.contains("no traffic from the core"), || problem.clone())?;
    end(stage)?;
    wait_for_stops(stage)
}

/// When `isolation_limit` expires, the surviving node stops acknowledging and withdraws its routes. The
/// quorum returns before the LACs have given up.
pub fn isolation_limit(stage: &mut ChaosFixture) -> Result<()> {
    restart_with(stage, "[cluster]\n", SHORT_ISOLATION)?;
    let survivor = begin(stage, kill_majority)?;
    churn(stage, SHORT)?;
    wait_for_problem(stage, survivor, "no_ride_through")?;
    wait_for(stage, "the survivor to withdraw", |stage| {
        let from_lacs = stage.bed.router(1).nodes_for(&ANYCAST.to_string())?;
        Ok(from_lacs.is_empty() && stage.bed.nodes_for(POOL)?.is_empty())
    })?;
    stage.bed.route_lacs_to("add", survivor)?;
    let checked = stage.simulator.check(ROUND)?;
    stage.bed.route_lacs_to("del", survivor)?;
    expect_that(checked.tunnels_answered + checked.pings_answered == 0, || {
        format!("the isolated node still serves: {checked:?}")
    })?;
    stage.hang_up_spare_calls()?;
    // These LACs retransmit at a steady pace, so before they give up, each tunnel's owner gets the three
    // copies of a message that it needs to resynchronize.
    stage.measure_event(restart)?;
    stage.restore()?;
    restart_with(stage, SHORT_ISOLATION, "[cluster]\n")
}

/// Two subscribers of each tunnel hang up in the middle of the outage, and only one of them redials afterwards.
fn outage_with_accounting(
    stage: &mut ChaosFixture,
    lasts: Duration,
    fault: fn(&mut ChaosLab) -> Result<()>,
) -> Result<()> {
    let leaving = stage.setting.sessions..stage.setting.sessions + 2 * stage.setting.tunnels;
    stage.simulator.dial(leaving.len() as u32, None)?;
    wait_for(stage, "the calls", |stage| {
        Ok(stage.simulator.report()?.sessions_open == u64::from(leaving.end))
    })?;
    radius::check_accounting(stage, "before the outage")?;
    let calls = radius::open_sessions_of(stage, leaving.clone())?;
    let begun = Instant::now();
    begin(stage, fault)?;
    let riding_s = unix_s();
    churn_from(
        stage,
        leaving.end,
        (lasts / 2).saturating_sub(begun.elapsed()).max(3 * ROUND),
    )?;
    let cleared_s = unix_s();
    churn(stage, lasts / 2)?;
    let returned_s = unix_s();
    end(stage)?;
    wait_for_stops(stage)?;
    let ends = radius::billed_ends(stage, &calls)?;
    let offsets: Vec<i64> = ends.iter().map(|end| end - cleared_s).collect();
    stage.note(format!("the bills end {offsets:?} s after the hang-up"));
    let are_right =
        ends.len() == leaving.len() && ends.iter().all(|end| (riding_s..returned_s).contains(end));
    Ok(expect_that(are_right, || {
        format!("the bills end at {ends:?}, and not between {riding_s} and {returned_s}")
    })?)
}

fn kill_majority(bed: &mut ChaosLab) -> Result<()> {
    let count = bed.nodes.len() / 2 + 1;
    bed.nodes.values_mut().take(count).try_for_each(Node::kill)
}

fn restart(bed: &mut ChaosLab) -> Result<()> {
    bed.heal()?;
    bed.nodes
        .values_mut()
        .filter(|node| node.pid().is_none())
        .try_for_each(Node::spawn)
}

/// Causes the outage, and checks a survivor's status, `why` output and metrics. Returns that survivor.
fn begin(stage: &mut ChaosFixture, fault: fn(&mut ChaosLab) -> Result<()>) -> Result<u8> {
    stage.simulator.request(&Command::Mark)?;
    fault(&mut stage.bed)?;
    let survivor = *stage.bed.nodes.keys().last().expect("a cluster has nodes");
    wait_for_problem(stage, survivor, "riding_through")?;
    let address = stage.simulator.sessions()?[0]
        .address
        .map(|address| address.to_string());
    let node = stage.bed.node(survivor)?;
    let why = node
        .run_cli(&["why", &address.unwrap_or_default()])
        .map_or_else(|error| error.to_string(), |why| why.to_string());
    expect_that(why.contains("riding through"), || {
        format!("why does not mention the outage: {why}")
    })?;
    let (_, metrics) = node
        .namespace
        .enter(|| holdfast_lab::http::get(([127, 0, 0, 1], 9701).into(), "/metrics"))??;
    let remaining = metrics
        .lines()
        .find_map(|line| line.strip_prefix("holdfast_ride_through_remaining_seconds "));
    expect_that(remaining.is_some_and(|seconds| seconds != "0"), || {
        format!("the metric is {remaining:?}")
    })?;
    Ok(survivor)
}

/// Ends the outage. A call on each tunnel must then succeed, with the retransmission timers of RFC 2661.
pub(super) fn end(stage: &mut ChaosFixture) -> Result<()> {
    let gaps = stage
        .simulator
        .report()?
        .since_mark
        .unwrap_or_default()
        .fast_gaps_ms;
    stage.note(format!(
        "longest data gap in the outage {:.0} ms",
        gaps.into_iter().fold(0.0, f64::max)
    ));
    stage.hang_up_spare_calls()?;
    stage.simulator.request(&Command::Probe {
        interval_ms: 100,
        repeat_ms: 0,
    })?;
    restart(&mut stage.bed)?;
    // A call that a survivor still discards would wait for ever, because these LACs have no call timeout.
    wait_for(stage, "the quorum", |stage| {
        let rides = |node| problem(node, "riding_through").is_ok_and(|text| text.is_some());
        Ok(!stage.bed.nodes.values().rev().any(rides))
    })?;
    stage.simulator.request(&Command::Mark)?;
    stage.simulator.dial(stage.setting.tunnels, None)?;
    stage.observe(ROUND, SHORT)?;
    stage.finish_calls()?;
    stage.restore()?;
    let skips = stage
        .bed
        .sum_counters(|name| name == "tunnels_resynchronized_total")?;
    stage.note(format!("{skips} resynchronizations"));
    let calls = stage
        .simulator
        .report()?
        .since_mark
        .unwrap_or_default()
        .new_calls_ms;
    let opened = calls.iter().flatten().count();
    Ok(expect_that(
        opened == stage.setting.tunnels as usize && skips > 0,
        || format!("after {skips} resynchronizations, the new calls took {calls:?} ms"),
    )?)
}

fn churn(stage: &mut ChaosFixture, time: Duration) -> Result<()> {
    churn_from(stage, stage.setting.sessions, time)
}

/// In each round, the subscribers from this number on hang up, and one for each tunnel dials.
fn churn_from(stage: &mut ChaosFixture, first: u32, time: Duration) -> Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        hang_up(stage, first)?;
        stage.simulator.dial(stage.setting.tunnels, None)?;
        sleep(ROUND);
    }
    Ok(())
}

fn hang_up(stage: &mut ChaosFixture, from: u32) -> Result<()> {
    stage.simulator.request(&Command::HangUp {
        from,
        sessions: None,
        by: HangUpMethod::Disconnect,
    })?;
    Ok(())
}

fn wait_for_stops(stage: &mut ChaosFixture) -> Result<()> {
    wait_for(stage, "the Stops of the cleared calls", |stage| {
        sleep(ROUND / 2);
        Ok(radius::differences(stage)?.is_empty())
    })?;
    radius::check_accounting(stage, "after the outage")
}

fn reconfigure(stage: &ChaosFixture, change: impl Fn(String) -> String) -> Result<()> {
    stage
        .bed
        .nodes
        .values()
        .try_for_each(|node| node.reconfigure(&change))
}

/// Replaces a text in every configuration, and restarts all nodes.
fn restart_with(stage: &mut ChaosFixture, old: &str, new: &str) -> Result<()> {
    for node in stage.bed.nodes.values_mut() {
        node.kill()?;
        node.edit_configuration(|text| text.replace(old, new))?;
    }
    stage.restore()
}

/// The text of a node's problem with this code.
fn problem(node: &Node, code: &str) -> Result<Option<String>> {
    let status = node.run_cli(&["status"])?;
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    Ok(conditions
        .find(|condition| condition["code"] == code)
        .map(|condition| condition["text"].to_string()))
}

fn wait_for_problem(stage: &mut ChaosFixture, node: u8, code: &str) -> Result<String> {
    let mut text = None;
    wait_for(stage, code, |stage| {
        text = problem(stage.bed.node(node)?, code)?;
        Ok(text.is_some())
    })?;
    Ok(text.unwrap_or_default())
}

fn wait_for(
    stage: &mut ChaosFixture,
    what: &str,
    mut holds: impl FnMut(&mut ChaosFixture) -> Result<bool>,
) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !holds(stage)? {
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!("timed out waiting for {what}")));
        }
        sleep(POLL);
    }
    Ok(())
}

fn unix_s() -> i64 {
    holdfast_io::clock::unix().as_secs() as i64
}
