//! Runs the simulation for one seed, from the first SCCRQ to the final checks.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use holdfast_telemetry::metrics::{Counter, Metrics};

use super::facts::ObservedEvent;
use super::obstacles::{ExcuseCounts, Scope};
use super::panics;
use super::setup::SimulationParams;
use super::world::World;
use crate::invariants::{Invariants, Violation};

/// New calls must succeed within this time after the fault phase.
const NEW_CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after the fault phase until all peers have detected all failures. Covers a LAC's HELLO interval plus
/// 31 s of retransmissions.
const QUIET_PERIOD: Duration = Duration::from_secs(120);
/// A closed tunnel stays in the table for 31 s, to acknowledge retransmissions.
const CLEANUP: Duration = Duration::from_secs(40);
/// Accounting records that are pending at the end of a run must be delivered within this time.
const ACCOUNTING_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of recent injected faults in a failure report.
const REPORTED_FAULTS: usize = 12;

/// Result of one simulation run.
#[derive(Debug)]
pub struct RunResult {
    pub seed: u64,
    /// Virtual time.
    pub time: Duration,
    pub steps: u64,
    /// Members that were added or removed.
    pub member_changes: u64,
    /// Hash of all packets sent.
    pub digest: u64,
    /// Metrics summed over all nodes.
    pub metrics: Arc<Metrics>,
    pub excuses: ExcuseCounts,
    /// The share of the fault phase in which the cluster as a whole had no excuse.
    pub unexcused: f64,
    pub failure: Option<InvariantFailure>,
}

/// An invariant violation.
#[derive(Debug)]
pub struct InvariantFailure {
    pub invariant: &'static str,
    pub at: Duration,
    pub what: String,
    /// The last faults injected before the violation.
    pub trail: Vec<String>,
}

/// Runs a seed.
pub fn run(setup: &SimulationParams) -> RunResult {
    let mut world = World::new(setup.clone());
    // Report a panic like any other violation. Afterwards the world is only read.
    let outcome = catch_unwind(AssertUnwindSafe(|| run_phases(&mut world, setup)));
    let violation = outcome.unwrap_or_else(|_| panics::check()).err();
    let failure = violation.map(|Violation { invariant, what }| InvariantFailure {
        invariant,
        at: world.now(),
        what,
        trail: world
            .fault_log
            .iter()
            .rev()
            .take(REPORTED_FAULTS)
            .rev()
            .map(|(at, what)| format!("{:.3} s {what}", at.as_secs_f64()))
            .collect(),
    });
    RunResult {
        seed: setup.seed,
        time: world.now(),
        steps: world.steps(),
        member_changes: world.membership_changes_done(),
        digest: world.digest(),
        metrics: world.metrics.clone(),
        excuses: world.obstacles.used(),
        unexcused: unexcused_share(&world),
        failure,
    }
}

fn unexcused_share(world: &World) -> f64 {
    const SAMPLES: u32 = 1_000;
    let times = (0..SAMPLES).map(|sample| world.setup.fault_phase * sample / SAMPLES);
    times.filter(|at| world.obstacles.find(&[Scope::Cluster], *at..*at).is_none()).count() as f64
        / f64::from(SAMPLES)
}

/// Prints all events except the very frequent ones.
fn print_facts(now: Duration, facts: &[ObservedEvent]) {
    for event in facts
        .iter()
        .filter(|event| !matches!(event, ObservedEvent::TableStep { .. } | ObservedEvent::Surveyed))
    {
        println!("{:.6} {event:?}", now.as_secs_f64());
    }
}

/// Prints the counters that have changed. They show why a node has dropped a packet.
fn print_counters(world: &World, printed: &mut [u64]) {
    for (counter, printed) in Counter::ALL.iter().zip(printed) {
        let value = world.metrics.get(*counter);
        if std::mem::replace(printed, value) != value {
            println!("{:.6} {counter:?} = {value}", world.now().as_secs_f64());
        }
    }
}

/// Prints each node's view of the cluster if it has changed.
fn print_views(world: &World, printed: &mut BTreeMap<u64, String>) {
    for machine in world.machines() {
        let view = machine.running().map_or_else(|| "not running".to_owned(), |process| process.describe());
        if printed.get(&machine.id()) != Some(&view) {
            println!("{:.6} View of node {}: {view}", world.now().as_secs_f64(), machine.id());
            printed.insert(machine.id(), view);
        }
    }
}

fn run_phases(world: &mut World, setup: &SimulationParams) -> Result<(), Violation> {
    let (mut invariants, mut counters) = (Invariants::default(), vec![0; Counter::ALL.len()]);
    let mut views = BTreeMap::new();
    let mut until = |world: &mut World, end| -> Result<(), Violation> {
        while let Some(facts) = world.step(end) {
            if setup.trace.as_ref().is_some_and(|trace| trace.contains(&world.now())) {
                print_facts(world.now(), &facts);
                print_counters(world, &mut counters);
                print_views(world, &mut views);
            }
            panics::check()?;
            invariants.check(world, &facts)?;
        }
        Ok(())
    };
    until(world, setup.fault_phase)?;
    world.end_faults();
    let fresh = world.add_lac();
    until(world, setup.fault_phase + NEW_CALL_TIMEOUT)?;
    // With a small pool, stale sessions may hold all addresses for longer than this.
    if !setup.small_pool {
        crate::invariants::service::new_calls(world, fresh)?;
    }
    until(world, setup.fault_phase + QUIET_PERIOD)?;
    // Some vendors' LACs take longer to notice a tunnel that the cluster has had to give up.
    let waiting = world
        .lacs()
        .iter()
        .filter(|lac| lac.waiting_since().is_some_and(|at| at + NEW_CALL_TIMEOUT < world.now()));
    let extra = waiting.map(|lac| lac.extra_retransmission_time()).max().unwrap_or_default();
    until(world, world.now() + extra)?;
    crate::invariants::service::all_online(world)?;
    crate::invariants::service::sites_up(world)?;
    // If a node without a quorum has discarded a CDN, that session stays in the table until it has failed to
    // answer the LCP echoes of the audit.
    if !world.discarded().is_empty() && crate::invariants::service::rows_match_subscribers(world).is_err() {
        until(world, world.now() + crate::invariants::AUDIT_DURATION)?;
    }
    crate::invariants::service::rows_match_subscribers(world)?;
    crate::invariants::service::no_pending_coa(world)?;
    crate::invariants::service::sessions_have_engines(world)?;
    if setup.billing {
        world.dismiss_lacs();
        until(world, world.now() + CLEANUP)?;
        crate::invariants::leftovers::check(world, &setup.pool)?;
    }
    // The audit can end a session just before the run ends. Its Stop needs time to reach the server.
    let deadline = world.now() + ACCOUNTING_TIMEOUT;
    while has_pending_records(world) && world.now() < deadline {
        until(world, world.now() + Duration::from_secs(1))?;
    }
    invariants.finish(world)
}

fn has_pending_records(world: &World) -> bool {
    let mut processes = world.machines().filter_map(|machine| machine.process());
    processes.any(|process| process.replica().table().outbox().next().is_some())
}
