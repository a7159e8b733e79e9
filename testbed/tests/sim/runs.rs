//! Tests that the simulation is deterministic, and passes on correct code.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_telemetry::metrics::Counter;
use holdfast_testbed::sim::*;

/// Virtual minutes with faults.
const MINUTES: u64 = 3;

fn run_seed(seed: u64, bug: Option<Bug>) -> RunResult {
    run(&SimulationParams::of_seed(seed, None, MINUTES, bug))
}

#[test]
fn same_seed_produces_identical_traffic() {
    let [first, second, other] = [1, 1, 2].map(|seed| run(&SimulationParams::of_seed(seed, None, 1, None)));
    assert_eq!((first.steps, first.digest), (second.steps, second.digest));
    assert_ne!(first.digest, other.digest);
}

#[test]
fn runs_without_planted_bugs_violate_no_invariant() {
    let runs: Vec<RunResult> = (1..=5).map(|seed| run_seed(seed, None)).collect();
    for run in &runs {
        assert!(run.failure.is_none(), "seed {}: {:?}", run.seed, run.failure);
    }
    // Clean runs prove something only about the code that they reach.
    let mut missed = vec![
        Counter::RedialsSettled,
        Counter::CoaDone,
        Counter::PrefixExhausted,
        Counter::RouterAdvertisements,
        Counter::PppEarly,
        Counter::RelaysReplayed,
        Counter::SessionsPassedOn,
        Counter::SitesDialled,
        Counter::OutgoingCallsReceived,
        Counter::MppeOpened,
        Counter::SessionActorRestarts,
        Counter::TunnelActorRestarts,
        Counter::ArbiterRestarts,
    ];
    missed.retain(|counter| runs.iter().all(|run| run.metrics.get(*counter) == 0));
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
fn tunnels_survive_a_long_quorum_loss_and_are_resynchronized() {
    let run = run(&SimulationParams::of_seed(6, None, MINUTES, None).with_outages());
    assert!(run.failure.is_none(), "{:?}", run.failure);
    assert!(
        run.metrics.get(Counter::RideThroughDiscarded) > 0
            && run.metrics.get(Counter::TunnelsResynchronized) > 0
    );
}

/// Every subscriber must be online in the end, which the lines of a customer can only be if they share their address.
#[test]
fn backup_lines_share_an_address_through_faults() {
    let setup = SimulationParams::of_seed(6, Some(3), 1, None);
    let result = run(&SimulationParams { backup_lines: true, lacs: 3, ..setup });
    assert!(result.failure.is_none(), "{:?}", result.failure);
}

/// With a Raft log of two entries, a node that falls behind gets a snapshot while it still owns tunnels. Each
/// restored tunnel actor must get a new generation (fencing token).
#[test]
fn tunnels_restored_from_a_snapshot_never_reuse_a_generation_number() {
    let failure = |bug, seed| {
        let setup = SimulationParams {
            bug,
            timing_faults: true,
            link_faults: false,
            snapshot_entries: 2,
            ..SimulationParams::of_seed(seed, None, 1, None)
        };
        run(&setup).failure
    };
    // About one seed in eight finds the bug, and any change of the code alters which.
    let found = (15..=65).find_map(|seed| Some((seed, failure(Some(Bug::GenerationReused), seed)?)));
    let (seed, planted) = found.expect("one of the seeds uses a generation twice");
    assert!(planted.what.contains("the same generation"), "{planted:?}");
    let fixed = failure(None, seed);
    assert!(fixed.is_none(), "seed {seed}: {fixed:?}");
}

/// Runs three nodes with only this fault, until just before it ends. A new LAC dials meanwhile, and no
/// session may be lost. Returns the world, and whether all of the new LAC's calls came up.
fn run_with_timing_fault(fault: TimingFault, duration: Duration) -> (World, bool) {
    let mut params = SimulationParams::of_seed(1, Some(3), 0, None);
    params.reclaims = true;
    let mut world = World::new(SimulationParams {
        fault_every: Duration::from_secs(1_000_000),
        timing_faults: false,
        panics_and_coa: false,
        small_pool: false,
        pool: vec!["100.64.0.0/20".parse().expect("a prefix")],
        inside: NetworkConditions { loss: 0, ..params.inside },
        outside: NetworkConditions { loss: 0, ..params.outside },
        ..params
    });
    let start = Duration::from_secs(20);
    while world.step(start).is_some() {}
    world.inject_timing_fault(fault, duration);
    let lac = world.add_lac();
    let mut online = std::collections::BTreeSet::new();
    while let Some(facts) = world.step(start + duration - Duration::from_millis(1)) {
        for event in facts {
            match event {
                ObservedEvent::ClientDown { loss, .. } => assert_eq!(loss, LossReason::Intended),
                ObservedEvent::ClientUp { lac: of, serial, .. } if of == lac => drop(online.insert(serial)),
                _ => {}
            }
        }
    }
    (world, online.len() >= params.subscribers)
}

/// The number of nodes that own groups.
fn owners(world: &World) -> usize {
    let table = world.furthest_table().expect("a node runs");
    let owners = holdfast_protocol::Group::all().map(|group| table.ownership(group).owner);
    std::collections::BTreeSet::from_iter(owners).len()
}

#[test]
fn cpu_throttled_node_hands_over_its_tunnels_unless_all_are_throttled() {
    let cycle = ThrottleCycle { stopped: Duration::from_millis(180), running: Duration::from_millis(30) };
    for (nodes, expected) in [(vec![2], 2), (vec![1, 2, 3], 3)] {
        let (world, has_calls) =
            run_with_timing_fault(TimingFault::Throttled { nodes, cycle }, Duration::from_secs(60));
        assert_eq!((owners(&world), has_calls), (expected, true));
    }
}

#[test]
fn recovered_node_takes_its_tunnel_groups_back() {
    let cycle = ThrottleCycle { stopped: Duration::from_millis(180), running: Duration::from_millis(30) };
    let nodes = vec![2];
    let (mut world, _) =
        run_with_timing_fault(TimingFault::Throttled { nodes, cycle }, Duration::from_secs(30));
    assert_eq!(owners(&world), 2);
    while world.step(Duration::from_secs(180)).is_some() {}
    assert_eq!(owners(&world), 3);
}

#[test]
fn calls_connect_with_150_ms_latency_between_nodes() {
    let round_trip = Duration::from_millis(150);
    let (world, has_calls) =
        run_with_timing_fault(TimingFault::HighLatency { round_trip }, Duration::from_secs(60));
    let timers = world.furthest_table().expect("a node runs").timers();
    assert_eq!((owners(&world), has_calls, timers.timeout().as_millis()), (3, true, 800));
}

#[test]
fn all_nodes_keep_announcing_routes_while_their_disks_stall() {
    let (world, has_calls) = run_with_timing_fault(TimingFault::StalledDisks, Duration::from_secs(15));
    assert_eq!((world.announcing(), has_calls), (vec![1, 2, 3], false));
}

/// All nodes allocate from the same block of the pool and all subscribers dial at once, so the session table
/// rejects many addresses. Only the rejected sessions may restart LCP.
#[test]
fn rejected_address_affects_only_its_own_session() {
    let mut refusals = 0;
    for seed in 1..=10 {
        let mut world = World::new(SimulationParams {
            shared_block: true,
            small_pool: false,
            lacs: 6,
            subscribers: 10,
            ..SimulationParams::of_seed(seed, Some(3), 0, None)
        });
        world.end_faults();
        let mut sessions: BTreeMap<_, (u32, u32)> = BTreeMap::new();
        while let Some(facts) = world.step(Duration::from_secs(30)) {
            for event in facts {
                match event {
                    ObservedEvent::PppStarted { tunnel, session } => {
                        sessions.entry((tunnel, session)).or_default().0 += 1
                    }
                    ObservedEvent::Refused { tunnel, session, .. } => {
                        sessions.entry((tunnel, session)).or_default().1 += 1
                    }
                    _ => {}
                }
            }
        }
        for (session, (started, refused)) in sessions {
            assert_eq!(started, 1 + refused, "seed {seed}, session {session:?}");
            refusals += refused;
        }
    }
    assert!(refusals > 20, "the table had to refuse {refusals} addresses");
}

/// The invariant allows a gap of one second.
#[test]
fn unplugged_trunk_interrupts_a_pseudowire_for_under_a_second() {
    let run = run(&SimulationParams {
        pseudowires: 2,
        fault_every: Duration::from_secs(100_000),
        inside: Default::default(),
        timing_faults: false,
        link_faults: false,
        reconfigured: false,
        ..SimulationParams::of_seed(1, Some(3), MINUTES, None)
    });
    assert!(run.failure.is_none(), "{:?}", run.failure);
    assert!(run.metrics.get(Counter::TrunkHandovers) > 0);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn membership_changes_violate_no_invariant() {
        let setup = |seed| SimulationParams {
            reconfigured: true,
            ..SimulationParams::of_seed(seed, None, MINUTES, None)
        };
        let runs: Vec<RunResult> = (1..=5).map(|seed| run(&setup(seed))).collect();
        let failed = runs.iter().find_map(|run| run.failure.as_ref());
        assert!(failed.is_none(), "{failed:?}");
        let changes: u64 = runs.iter().map(|run| run.member_changes).sum();
        assert!(changes > 10, "{changes} members were added or removed");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn slow_nodes_and_changing_timers_violate_no_invariant() {
        for seed in 1..=4 {
            let run = run(&SimulationParams {
                timing_faults: true,
                link_faults: false,
                ..SimulationParams::of_seed(seed, None, MINUTES, None)
            });
            assert!(run.failure.is_none(), "seed {seed}: {:?}", run.failure);
        }
    }

    /// This bug shows only if a process restarts before the other nodes detect its failure.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_an_incarnation_number_reused_after_a_restart() {
        let brief_crashes = |seed| SimulationParams {
            brief_crashes: true,
            ..SimulationParams::of_seed(seed, None, MINUTES, Some(Bug::IncarnationKept))
        };
        let found = (1..=10).any(|seed| run(&brief_crashes(seed)).failure.is_some());
        assert!(found);
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_a_lost_proposal_that_is_never_retried() {
        let failure = |bug, seed| {
            let setup = SimulationParams::of_seed(seed, None, 1, Some(Bug::NoResubmission));
            run(&SimulationParams { bug, ..setup }).failure
        };
        let seed = (1..=10).find(|seed| failure(Some(Bug::NoResubmission), *seed).is_some());
        let fixed = failure(None, seed.expect("the bug is found within ten seeds"));
        assert!(fixed.is_none(), "seed {seed:?}: {fixed:?}");
    }
}
