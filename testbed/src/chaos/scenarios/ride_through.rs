//! Scenarios for ride-through, in which a node without a quorum keeps tunnels alive by acknowledging and
//! discarding their control messages.
//!
//! The quorum is lost for longer than a LAC waits for an acknowledgement, while the LACs keep placing and
//! clearing calls.

use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_host::wait;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::Node;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, POOL};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::Command;

use super::radius;
use super::steps::{isolate, reconfigure_all};

/// Longer than the 31 seconds after which a LAC gives up.
const SHORT: Duration = Duration::from_secs(40);
/// Interval between two rounds of calls.
const ROUND: Duration = Duration::from_secs(2);
/// Allows for the audit after an outage, which uses LCP echoes to find the calls that were cleared meanwhile.
/// With the default keepalives it takes three minutes.
const TIMEOUT: Duration = Duration::from_secs(260);
const FAST_AUDIT: &str = "\n[ppp]\necho_interval = \"2s\"\n";
const SHORT_ISOLATION: &str = "[cluster]\nisolation_limit = 60\n";

/// A majority is dead for 40 seconds.
pub(super) fn short(fixture: &mut ChaosFixture) -> Result<()> {
    reconfigure_all(&fixture.bed, |text| text + FAST_AUDIT)?;
    outage_with_accounting(fixture, SHORT, kill_majority)?;
    reconfigure_all(&fixture.bed, |text| text.replace(FAST_AUDIT, ""))
}

/// A majority is dead for five minutes, with the default settings. xl2tpd sends a HELLO every minute.
pub(super) fn long(fixture: &mut ChaosFixture) -> Result<()> {
    outage_with_accounting(fixture, Duration::from_secs(300), kill_majority)
}

/// No node can write to its disk, and the leader does not change.
pub(crate) fn stalled_disks(fixture: &mut ChaosFixture) -> Result<()> {
    outage_with_accounting(fixture, Duration::from_secs(120), |bed| {
        bed.nodes.values().try_for_each(|node| node.inject_fault(ProcessFault::StalledDisk))
    })
}

/// A majority is dead for 40 seconds, in a lab without RADIUS.
pub(crate) fn without_accounting(fixture: &mut ChaosFixture) -> Result<()> {
    begin(fixture, kill_majority)?;
    churn(fixture, SHORT)?;
    end(fixture)
}

/// The LACs' router alternates between a partitioned node and the working majority. The core router keeps
/// sending to the majority.
pub(crate) fn flapping(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    fixture.simulator.request(&Command::Mark)?;
    isolate(&mut fixture.bed, victim)?;
    wait_for_problem(fixture, victim, "riding_through")?;
    fixture.expect_new_calls()?;
    fixture.begin_excuse(Excuse::NoQuorum)?;
    for verb in ["add", "del"].repeat(5) {
        fixture.bed.route_lacs_to(verb, victim)?;
        churn(fixture, 2 * ROUND)?;
    }
    let problem = wait_for_problem(fixture, victim, "no_ride_through")?;
    expect_that(problem.contains("no traffic from the core"), || problem.clone())?;
    end(fixture)?;
    wait_for_stops(fixture)
}

/// When `isolation_limit` expires, the surviving node stops acknowledging and withdraws its routes. The
/// quorum returns before the LACs have given up.
pub(crate) fn isolation_limit(fixture: &mut ChaosFixture) -> Result<()> {
    restart_with(fixture, "[cluster]\n", SHORT_ISOLATION)?;
    let survivor = begin(fixture, kill_majority)?;
    churn(fixture, SHORT - ROUND)?;
    let service = fixture.bed.node(survivor)?.run_cli(&["status"])?["service"].take();
    let checked = fixture.simulator.check(ROUND)?;
    expect_that(
        service == "established" && checked.pings_answered >= fixture.params.sessions.into(),
        || format!("the survivor does not serve, or does not say so: {service}, {checked:?}"),
    )?;
    wait_for_problem(fixture, survivor, "no_ride_through")?;
    wait_for(fixture, "the survivor to withdraw", |fixture| {
        let from_lacs = fixture.bed.router(1).nodes_for(&ANYCAST.to_string())?;
        Ok(from_lacs.is_empty() && fixture.bed.nodes_for(POOL)?.is_empty())
    })?;
    fixture.bed.route_lacs_to("add", survivor)?;
    let checked = fixture.simulator.check(ROUND)?;
    fixture.bed.route_lacs_to("del", survivor)?;
    let service = fixture.bed.node(survivor)?.run_cli(&["status"])?["service"].take();
    expect_that(checked.tunnels_answered + checked.pings_answered == 0 && service == "nobody", || {
        format!("the isolated node still serves, or says so: {service}, {checked:?}")
    })?;
    fixture.hang_up_spare_calls()?;
    fixture.end_excuse()?;
    fixture.measure_event(restart)?;
    fixture.restore()?;
    restart_with(fixture, SHORT_ISOLATION, "[cluster]\n")
}

/// Two subscribers of each tunnel hang up in the middle of the outage, and only one of them redials afterwards.
fn outage_with_accounting(
    fixture: &mut ChaosFixture,
    duration: Duration,
    fault: fn(&mut ChaosLab) -> Result<()>,
) -> Result<()> {
    let leaving = fixture.params.sessions..fixture.params.sessions + 2 * fixture.params.tunnels;
    fixture.simulator.dial(leaving.len() as u32, None)?;
    wait_for(fixture, "the calls", |fixture| {
        Ok(fixture.simulator.report()?.sessions_open == u64::from(leaving.end))
    })?;
    radius::check_accounting(fixture, "before the outage")?;
    let calls = radius::open_sessions_of(fixture, leaving.clone())?;
    let start = Instant::now();
    begin(fixture, fault)?;
    let riding_s = unix_s();
    churn_from(fixture, leaving.end, (duration / 2).saturating_sub(start.elapsed()).max(3 * ROUND))?;
    let cleared_s = unix_s();
    churn(fixture, duration / 2)?;
    let returned_s = unix_s();
    end(fixture)?;
    wait_for_stops(fixture)?;
    let ends = radius::billed_ends(fixture, &calls)?;
    let offsets: Vec<i64> = ends.iter().map(|end| end - cleared_s).collect();
    fixture.note(format!("the bills end {offsets:?} s after the hang-up"));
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
    bed.nodes.values_mut().filter(|node| node.pid().is_none()).try_for_each(Node::spawn)
}

/// Causes the outage, and checks a survivor's status, `why` output and metrics. Returns that survivor.
fn begin(fixture: &mut ChaosFixture, fault: fn(&mut ChaosLab) -> Result<()>) -> Result<u8> {
    fixture.simulator.request(&Command::Mark)?;
    fixture.begin_excuse(Excuse::NoQuorum)?;
    fault(&mut fixture.bed)?;
    let survivor = *fixture.bed.nodes.keys().last().expect("a cluster has nodes");
    let text = wait_for_problem(fixture, survivor, "riding_through")?;
    expect_that(text.contains("last had") && !text.contains("had 0 "), || {
        format!("the problem does not count the sessions: {text}")
    })?;
    let address = fixture.simulator.sessions()?[0].address.map(|address| address.to_string());
    let node = fixture.bed.node(survivor)?;
    let why = node
        .run_cli(&["why", &address.unwrap_or_default()])
        .map_or_else(|error| error.to_string(), |why| why.to_string());
    expect_that(why.contains("riding through"), || format!("why does not mention the outage: {why}"))?;
    let (_, metrics) =
        node.namespace.enter(|| holdfast_lab::http::get(([127, 0, 0, 1], 9701).into(), "/metrics"))??;
    let remaining =
        metrics.lines().find_map(|line| line.strip_prefix("holdfast_ride_through_remaining_seconds "));
    expect_that(remaining.is_some_and(|seconds| seconds != "0"), || format!("the metric is {remaining:?}"))?;
    Ok(survivor)
}

/// Ends the outage. A call on each tunnel must then succeed.
pub(super) fn end(fixture: &mut ChaosFixture) -> Result<()> {
    let gaps = fixture.simulator.report()?.since_mark.unwrap_or_default().fast_gaps_ms;
    fixture.note(format!("longest data gap in the outage {:.0} ms", gaps.into_iter().fold(0.0, f64::max)));
    fixture.hang_up_spare_calls()?;
    fixture.end_excuse()?;
    restart(&mut fixture.bed)?;
    // A call that a survivor still discards would wait for ever, because these LACs have no call timeout.
    wait_for(fixture, "the quorum", |fixture| {
        let rides = |node| problem(node, "riding_through").is_ok_and(|text| text.is_some());
        Ok(!fixture.bed.nodes.values().rev().any(rides))
    })?;
    fixture.simulator.request(&Command::Mark)?;
    fixture.simulator.dial(fixture.params.tunnels, None)?;
    fixture.observe(ROUND, SHORT)?;
    fixture.finish_calls()?;
    fixture.restore()?;
    let skips = fixture.bed.sum_counters(|name| name == "tunnels_resynchronized_total")?;
    fixture.note(format!("{skips} resynchronizations"));
    Ok(expect_that(skips > 0, || "no tunnel had to resynchronize".to_owned())?)
}

fn churn(fixture: &mut ChaosFixture, time: Duration) -> Result<()> {
    churn_from(fixture, fixture.params.sessions, time)
}

/// In each round, the subscribers from this number on hang up, and one for each tunnel dials.
fn churn_from(fixture: &mut ChaosFixture, first: u32, time: Duration) -> Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        fixture.hang_up_from(first)?;
        fixture.simulator.dial(fixture.params.tunnels, None)?;
        sleep(ROUND);
    }
    Ok(())
}

fn wait_for_stops(fixture: &mut ChaosFixture) -> Result<()> {
    wait_for(fixture, "the Stops of the cleared calls", |fixture| {
        sleep(ROUND / 2);
        Ok(radius::differences(fixture)?.is_empty())
    })?;
    radius::check_accounting(fixture, "after the outage")
}

/// Replaces a text in every configuration, and restarts all nodes.
fn restart_with(fixture: &mut ChaosFixture, old: &str, new: &str) -> Result<()> {
    for node in fixture.bed.nodes.values_mut() {
        node.kill()?;
        node.edit_configuration(|text| text.replace(old, new))?;
    }
    fixture.restore()
}

/// The text of a node's problem with this code.
fn problem(node: &Node, code: &str) -> Result<Option<String>> {
    let status = node.run_cli(&["status"])?;
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    Ok(conditions.find(|condition| condition["code"] == code).map(|condition| condition["text"].to_string()))
}

fn wait_for_problem(fixture: &mut ChaosFixture, node: u8, code: &str) -> Result<String> {
    let mut text = None;
    wait_for(fixture, code, |fixture| {
        text = problem(fixture.bed.node(node)?, code)?;
        Ok(text.is_some())
    })?;
    Ok(text.unwrap_or_default())
}

fn wait_for(
    fixture: &mut ChaosFixture,
    what: &str,
    mut holds: impl FnMut(&mut ChaosFixture) -> Result<bool>,
) -> Result<()> {
    wait::wait_until(what, TIMEOUT, || holds(fixture))
}

fn unix_s() -> i64 {
    holdfast_io::clock::unix().as_secs() as i64
}
