//! Tests that the simulation is deterministic, passes on correct code, and detects each planted bug.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_telemetry::metrics::Counter;
use holdfast_testbed::sim::*;

/// Virtual minutes with faults. Enough for each planted bug to show within its number of seeds.
const MINUTES: u64 = 3;

fn run_seed(seed: u64, bug: Option<Bug>) -> RunResult {
    run(&SimulationParams::of_seed(seed, None, MINUTES, bug))
}

/// Returns the invariant that detects a planted bug within `seeds` seeds.
fn found_by(bug: Bug, seeds: u64) -> &'static str {
    let failure = (1..=seeds).find_map(|seed| run_seed(seed, Some(bug)).failure);
    match failure {
        Some(failure) => failure.invariant,
        None => panic!("{bug:?} is not found within {seeds} seeds"),
    }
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
    let found = (1..=10).find_map(|seed| Some((seed, failure(Some(Bug::LifeReused), seed)?)));
    let (seed, planted) = found.expect("a generation is used twice within ten seeds");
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
                    ObservedEvent::Refused { tunnel, session } => {
                        sessions.entry((tunnel, session)).or_default().1 += 1
                    }
                    _ => {}
                }
            }
        }
        for (session, (started, refused)) in sessions {
            // A call is cleared after its third consecutive rejection.
            assert_eq!(started, (1 + refused).min(3), "seed {seed}, session {session:?}");
            refusals += refused;
        }
    }
    assert!(refusals > 20, "the table had to refuse {refusals} addresses");
}

#[test]
fn simulation_detects_packets_sent_before_the_commit() {
    assert_eq!(found_by(Bug::OutputBeforeAcceptance, 1), "acknowledged");
}

#[test]
fn simulation_detects_an_unreplicated_nr() {
    assert_eq!(found_by(Bug::NrNotReplicated, 1), "acknowledged");
}

#[test]
fn simulation_detects_a_configure_ack_sent_before_the_commit() {
    found_by(Bug::ConfigureAckEarly, 1);
}

#[test]
fn simulation_detects_a_skipped_fsync() {
    assert_eq!(found_by(Bug::FsyncSkipped, 1), "durable");
}

#[test]
fn simulation_detects_a_change_accepted_with_the_wrong_revision() {
    assert_eq!(found_by(Bug::RevisionUnchecked, 1), "acknowledged");
}

#[test]
fn simulation_detects_a_link_going_down_before_the_commit() {
    assert_eq!(found_by(Bug::LeavingOpenNotCommitted, 1), "negotiated");
}

#[test]
fn simulation_detects_unacknowledged_messages_lost_in_a_failover() {
    found_by(Bug::UnacknowledgedForgotten, 2);
}

#[test]
fn simulation_detects_two_nodes_bridging_the_same_pseudowire() {
    assert_eq!(found_by(Bug::TrunkShared, 10), "trunk");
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

#[test]
fn simulation_detects_changes_accepted_from_a_former_tunnel_owner() {
    found_by(Bug::EpochUnchecked, 10);
}

#[test]
fn simulation_detects_nodes_allocating_from_the_same_address_block() {
    // A restarted node replays its log without this bug, so its table differs and another invariant may fail first.
    let mut failures = (1..=3).filter_map(|seed| run_seed(seed, Some(Bug::BlockLeasedTwice)).failure);
    assert!(failures.any(|failure| failure.invariant == "addresses"));
}

#[test]
fn simulation_detects_accounting_records_removed_before_delivery() {
    assert_eq!(found_by(Bug::AccountingSettledUnseen, 1), "accounting");
}

#[test]
fn simulation_detects_accounting_stops_with_inconsistent_counters() {
    assert_eq!(found_by(Bug::StopsDiffer, 10), "accounting");
}

#[test]
fn simulation_detects_a_reused_access_accept() {
    assert_eq!(found_by(Bug::AcceptRemembered, 5), "radius-authorization");
}

#[test]
fn simulation_detects_traffic_counters_lost_at_restart() {
    assert_eq!(found_by(Bug::CountersForgotten, 1), "counters");
}

#[test]
fn simulation_detects_an_unreported_route_loss() {
    assert_eq!(found_by(Bug::LostWayUnsaid, 5), "reachability");
}

#[test]
fn simulation_detects_a_node_not_reporting_uncertain_reachability() {
    assert_eq!(found_by(Bug::DoubtUnsaid, 5), "reachability");
}

mod long {
    use super::*;

    /// Regression seeds: the node started while a router was down, and was the first to get its routes back.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn node_started_without_routes_does_not_get_all_tunnel_groups() {
        for seed in [16, 44] {
            let run = run_seed(seed, None);
            assert!(run.failure.is_none(), "{:?}", run.failure);
        }
    }

    /// Regression seed: a node that started without a route to the core may be given tunnel groups as soon as it
    /// has that route.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn node_that_never_had_a_core_route_is_not_degraded() {
        let run = run_seed(446_352_972_896, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seeds: a node that had been isolated regained the leader's permission to send (its lease)
    /// before its session actors learned that their tunnels had moved to another node.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn rejoining_node_does_not_revive_sessions_moved_to_another_node() {
        for seed in [25_132, 41_422] {
            let run = run(&SimulationParams {
                link_faults: false,
                ..SimulationParams::of_seed(seed, None, MINUTES, None)
            });
            assert!(run.failure.is_none(), "{:?}", run.failure);
        }
    }

    /// Regression seed: the leader's clock jumped while it waited for the lease of a degraded member to expire.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn a_clock_jump_does_not_put_two_nodes_on_one_vlan() {
        let run = run_seed(648_028_541_801, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seed: after a disk stall, one log entry opened and removed a customer's second line.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn shared_address_stays_in_use_after_a_short_lived_line() {
        let run = run_seed(866_365_599_017, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seed: packet loss between the nodes caused an election with a split vote.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn pseudowires_resume_after_an_election_on_a_lossy_network() {
        let run = run_seed(866_365_599_007, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seed: a shard restored its tunnels before it had read the node's ride-through state.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn shard_that_starts_during_a_ride_through_sends_nothing() {
        let run = run_seed(811_410_795_824, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seed: after a ride-through, two panics left each actor only two copies of a remote LNS's HELLO.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn site_reconnects_after_panics_have_interrupted_a_skip() {
        let run = run_seed(937_411_823_391, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seed: a node lost power right after the removal of a member, and another node then lost its disk.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn node_remembers_the_removal_of_a_member_after_a_power_loss() {
        let run = run_seed(700_970, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

    /// Regression seed: three consecutive LCP echoes were each lost to a different fault.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn remote_site_is_redialled_after_its_lcp_echoes_time_out() {
        let run = run_seed(420_038_323_557, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }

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
    fn simulation_detects_a_former_owner_still_using_mppe_keys() {
        found_by(Bug::FormerOwnerEncrypts, 10);
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_ppp_frames_sent_by_an_out_of_sync_node() {
        found_by(Bug::StaleOwnerSpeaks, 20);
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_routes_announced_by_a_node_cut_off_from_the_core() {
        assert_eq!(found_by(Bug::AnnouncedRegardless, 5), "reachability");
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

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_a_session_not_restored_after_a_panic() {
        assert_eq!(found_by(Bug::PanicNotRecovered, 5), "engines");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_a_coa_not_forwarded_to_the_session_owner() {
        assert_eq!(found_by(Bug::OrderNotForwarded, 1), "orders");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_an_ignored_access_reject() {
        assert_eq!(found_by(Bug::RejectIgnored, 5), "radius-authorization");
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

    /// The subscriber's address is refused together with the prefix, so the subscriber never comes online.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_overlapping_ipv6_prefix_assignments() {
        assert_eq!(found_by(Bug::PrefixConflictUnchecked, 3), "service");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_missing_hello_keepalives() {
        assert_eq!(found_by(Bug::NeverAsks, 50), "one-sided-sessions");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_a_message_relayed_twice_between_nodes() {
        assert_eq!(found_by(Bug::RelayedTwice, 40), "relayed");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_a_stale_session_blocking_a_redial() {
        assert_eq!(found_by(Bug::RedialNotSettled, 40), "redial");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_a_rejected_change_treated_as_committed() {
        found_by(Bug::RefusalIgnored, 40);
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
