//! Soak test: episodes of overlapping faults for an hour, while sessions come and go. The background checks
//! of billing and logins are evaluated after each episode, and the test continues after a violation.

mod mass_redial;
mod reload;
mod schedule;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use holdfast_host::Error;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::radius_relay::BlockedPorts;
use holdfast_lab::cluster::topology::{CORE, ChaosLab, LAST_NODE};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{Command, Event, HangUpMethod, Impairment, SessionState};
use nix::sys::signal::Signal;
use rand::RngExt;

use self::mass_redial::RedialledCarrier;
use self::schedule::{Fault, ScheduledFault};
use super::steps::{isolate, node_ids};

pub(crate) const NAME: &str = "soak";

const PING_INTERVAL_MS: u64 = 250;
const HELLO_INTERVAL_MS: u64 = 500;
/// Interval between two hang-ups.
const CHURN_INTERVAL: Duration = Duration::from_secs(3);
/// Pause between two episodes of faults.
const EPISODE_PAUSE: Duration = Duration::from_secs(20);
/// Every Nth episode begins with a mass redial. N shares no factor with the cycles of the faults, so it meets them all.
const MASS_REDIAL_EVERY: usize = 5;
const MESH_LOSS_PERCENT: f64 = 3.0;
/// The time for a signal to take effect, after which the state of the lab shows the fault.
const SIGNAL_DELAY: Duration = Duration::from_millis(100);

pub(crate) fn run(fixture: &mut ChaosFixture) -> Result<()> {
    let (seed, members) = (fixture.params.seed, fixture.bed.nodes.len());
    expect_that(members >= 3, || "the soak needs at least three nodes".into())?;
    fixture.simulator.ping_every(PING_INTERVAL_MS, Some(CORE))?;
    fixture.simulator.request(&Command::Probe { interval_ms: HELLO_INTERVAL_MS, repeat_ms: 0 })?;
    log(fixture, &format!("soak for {:?} with seed {seed}", fixture.duration))?;
    let end = Instant::now() + fixture.duration;
    churn(fixture, EPISODE_PAUSE)?;
    let mut carrier = RedialledCarrier::start(&fixture.bed, seed)?;
    for (number, steps) in schedule::episodes(seed, members).take_while(|_| Instant::now() < end).enumerate()
    {
        fixture.simulator.request(&Command::Mark)?;
        report_error(fixture, reload::rename_lac(&fixture.bed, &format!("carrier-{number}")))?;
        let has_redial = number % MASS_REDIAL_EVERY == 1;
        if has_redial {
            log(fixture, &format!("{} more lines dial at once", mass_redial::LINES))?;
            carrier.dial_all()?;
        }
        let outcome = episode(fixture, &steps);
        if report_error(fixture, outcome)? {
            // Continue even if not all routes are back, but stop if the cluster stays incomplete.
            restore(fixture).or_else(|_| fixture.wait_settled())?;
        }
        fixture.end_excuse()?;
        fixture.expect_new_calls()?;
        if has_redial {
            report_error(fixture, carrier.finish())?;
        }
        churn(fixture, EPISODE_PAUSE)?;
        let outcome = review(fixture);
        report_error(fixture, outcome)?;
    }
    if let Some(checks) = &mut fixture.checks {
        checks.waits_for_closed_tunnels = true;
    }
    Ok(())
}

fn episode(fixture: &mut ChaosFixture, steps: &[ScheduledFault]) -> Result<()> {
    let (members, mut lost) = (node_ids(&fixture.bed), None);
    let mut unwritable = BTreeSet::new();
    for step in steps {
        let node = members[step.member];
        let fault = match step.fault {
            Fault::Replacement if members.contains(&LAST_NODE) => Fault::Kill,
            fault => fault,
        };
        lost = lost.or((fault == Fault::Replacement).then_some(node));
        match fault {
            Fault::NoRadius | Fault::LossyMesh => log(fixture, &format!("all nodes: {fault:?}"))?,
            _ => log(fixture, &format!("node {node}: {fault:?}"))?,
        }
        inject(&mut fixture.bed, fault, node)?;
        unwritable.extend(matches!(fault, Fault::StalledDisk | Fault::FullDisk).then_some(node));
        std::thread::sleep(SIGNAL_DELAY);
        if let Some(excuse) = excuse(&fixture.bed, &unwritable) {
            fixture.begin_excuse(excuse)?;
        }
        churn(fixture, step.pause)?;
    }
    fixture.expect_new_calls()?;
    log(fixture, "the faults end")?;
    if let Some(lost) = lost {
        let new = replace(&mut fixture.bed, lost)?;
        log(fixture, &format!("node {new} has replaced node {lost}"))?;
    }
    restore(fixture)?;
    // Otherwise the nodes that have failed would own no tunnels in the next episode.
    let node = fixture.bed.nodes.values().next().expect("a cluster has nodes");
    retry(|| node.run_cli(&["cluster", "rebalance"]).map_err(Error::unmet))?;
    Ok(())
}

/// The reason why the present faults allow no new call, if there is one.
fn excuse(bed: &ChaosLab, unwritable: &BTreeSet<u8>) -> Option<Excuse> {
    let mut state = bed.faults.sample(bed.mesh.watch_partitions()(), false);
    // A disk that is merely slow excuses nothing.
    state.faulty.clone_from(unwritable);
    let is_radius_down = std::mem::take(&mut state.is_radius_down);
    match state.must_accept_logins() {
        true => is_radius_down.then_some(Excuse::NoPathToRadius),
        false => Some(Excuse::NoQuorum),
    }
}

fn inject(bed: &mut ChaosLab, fault: Fault, node: u8) -> Result<()> {
    match fault {
        Fault::Replacement | Fault::Kill => bed.node(node)?.kill()?,
        Fault::Shutdown => bed.node(node)?.terminate()?,
        Fault::Freeze => bed.node(node)?.freeze()?,
        Fault::Partition => isolate(bed, node)?,
        Fault::OutboundPartition => bed.mesh.drop_from(node),
        Fault::InboundPartition => bed.mesh.drop_to(node),
        Fault::StalledDisk => bed.node(node)?.inject_fault(ProcessFault::StalledDisk)?,
        Fault::FullDisk => bed.node(node)?.inject_fault(ProcessFault::FullDisk)?,
        Fault::SlowDisk => bed.node(node)?.inject_fault(ProcessFault::SlowDisk)?,
        Fault::LacLinkDown => bed.set_router_link(1, node, false)?,
        Fault::NoRadiusForNode => bed.relay()?.drop_replies(node, BlockedPorts::Both),
        Fault::NoRadius => set_radius_down(bed, true)?,
        Fault::LossyMesh => {
            bed.mesh.impair_connected(Impairment { loss: MESH_LOSS_PERCENT, ..Impairment::default() })
        }
    }
    Ok(())
}

fn set_radius_down(bed: &ChaosLab, is_down: bool) -> Result<()> {
    bed.faults.set_radius_down(is_down);
    Ok(bed.radius()?.signal(if is_down { Signal::SIGSTOP } else { Signal::SIGCONT })?)
}

/// Replaces a lost node, after restoring the quorum of the other members.
fn replace(bed: &mut ChaosLab, lost: u8) -> Result<u8> {
    bed.heal()?;
    for node in bed.nodes.values_mut().filter(|node| node.id != lost && node.pid().is_none()) {
        node.spawn()?;
    }
    bed.replace_node(lost)
}

fn restore(fixture: &mut ChaosFixture) -> Result<()> {
    set_radius_down(&fixture.bed, false)?;
    fixture.restore()
}

/// Random subscribers hang up and redial. The first half stays online throughout.
fn churn(fixture: &mut ChaosFixture, time: Duration) -> Result<()> {
    let (end, all) = (Instant::now() + time, fixture.params.sessions);
    while let Some(left) = end.checked_duration_since(Instant::now()) {
        let subscriber = fixture.rng.random_range(all / 2..all);
        if fixture.simulator.sessions()?[subscriber as usize].state == SessionState::Open {
            hang_up(fixture, subscriber)?;
        }
        std::thread::sleep(left.min(CHURN_INTERVAL));
        let report = fixture.simulator.report()?;
        fixture
            .simulator
            .dial(all.saturating_sub((report.sessions_open + report.sessions_pending) as u32), None)?;
    }
    Ok(())
}

fn hang_up(fixture: &mut ChaosFixture, subscriber: u32) -> Result<()> {
    fixture.simulator.request(&Command::HangUp {
        from: subscriber,
        sessions: Some(1),
        by: HangUpMethod::Disconnect,
    })?;
    Ok(())
}

fn review(fixture: &mut ChaosFixture) -> Result<()> {
    let checks = fixture.checks.as_mut().expect("the soak has RADIUS");
    let (mut violations, summary) = (checks.review(&fixture.bed)?, checks.summary());
    violations.extend(fixture.take_panics());
    let mut disturbed = fixture.simulator.take_events();
    disturbed.retain(|event| matches!(event, Event::Lost { .. } | Event::Renegotiated { .. }));
    violations.extend(
        disturbed.first().map(|first| format!("{} sessions disturbed, first {first:?}", disturbed.len())),
    );
    violations.iter().try_for_each(|what| report(fixture, what))?;
    log(fixture, &summary)
}

/// Reports an error as a violation. Returns whether there was one.
fn report_error(fixture: &mut ChaosFixture, outcome: Result<()>) -> Result<bool> {
    outcome.err().map_or(Ok(false), |error| report(fixture, &error.to_string()).map(|()| true))
}

fn report(fixture: &mut ChaosFixture, violation: &str) -> Result<()> {
    fixture.violation(format!("{}: {violation}", time(fixture)?));
    log(fixture, &format!("VIOLATION {violation}"))
}

fn log(fixture: &ChaosFixture, text: &str) -> Result<()> {
    println!("{}  {text}", time(fixture)?);
    Ok(())
}

/// Formats the time as UTC, to match the nodes' logs, and as seconds since the lab started, to match the
/// checks.
fn time(fixture: &ChaosFixture) -> Result<String> {
    let (unix, lab) =
        (holdfast_io::clock::unix().as_secs(), fixture.bed.recorder()?.origin.elapsed().as_secs());
    Ok(format!("{:02}:{:02}:{:02} {lab:>4}s", unix / 3600 % 24, unix / 60 % 60, unix % 60))
}
