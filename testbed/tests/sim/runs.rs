//! Tests that the simulation is deterministic, passes on correct code, and detects each planted bug.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_telemetry::metrics::Counter;
use holdfast_testbed::sim::*;

/// Virtual minutes with faults. Enough for each planted bug to show within its number of seeds.
const MINUTES: u64 = 3;

fn run_seed(seed: u64, bug: Option<Bug>) -> RunResult {
    run(&Setup::of_seed(seed, None, MINUTES, bug))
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
    let [first, second, other] = [1, 1, 2].map(|seed| run(&Setup::of_seed(seed, None, 1, None)));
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

/// Regression seeds: an isolated node got a new lease before its session actors were notified that their
/// group had moved.
#[test]
fn renewed_lease_does_not_revive_sessions_of_moved_groups() {
    for seed in [25_132, 41_422] {
        let run = run(&Setup {
            wayward: false,
            ..Setup::of_seed(seed, None, MINUTES, None)
        });
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }
}

/// Regression seeds: the node started while a router was down, and was the first to get its routes back.
#[test]
fn node_started_without_routes_does_not_get_all_groups() {
    for seed in [16, 44] {
        let run = run_seed(seed, None);
        assert!(run.failure.is_none(), "{:?}", run.failure);
    }
}

/// Regression seed: a node that started without a core route may get groups as soon as it has one.
#[test]
fn node_that_never_had_a_core_route_is_not_degraded() {
    let run = run_seed(446_352_972_896, None);
    assert!(run.failure.is_none(), "{:?}", run.failure);
}

/// Regression seed: three consecutive LCP echoes were each lost to a different fault.
#[test]
fn site_is_redialled_after_the_remote_echo_timeout() {
    let run = run_seed(420_038_323_557, None);
    assert!(run.failure.is_none(), "{:?}", run.failure);
}

/// With so short a log, a node that falls behind gets a snapshot before it loses its groups.
#[test]
fn snapshot_gives_a_running_owners_tunnels_a_new_generation() {
    let failure = |bug, seed| {
        let setup = Setup {
            bug,
            sick: true,
            wayward: false,
            snapshot_entries: 2,
            ..Setup::of_seed(seed, None, 1, None)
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
fn run_with_timing_fault(sickness: TimingFault, lasts: Duration) -> (World, bool) {
    let mut calm = Setup::of_seed(1, Some(3), 0, None);
    calm.reclaims = true;
    let mut world = World::new(Setup {
        fault_every: Duration::from_secs(1_000_000),
        sick: false,
        meddled: false,
        tight: false,
        pool: vec!["100.64.0.0/20".parse().expect("a prefix")],
        inside: NetworkConditions {
            loss: 0,
            ..calm.inside
        },
        outside: NetworkConditions {
            loss: 0,
            ..calm.outside
        },
        ..calm
    });
    let start = Duration::from_secs(20);
    while world.step(start).is_some() {}
    world.inject_timing_fault(sickness, lasts);
    let lac = world.add_lac();
    let mut online = std::collections::BTreeSet::new();
    while let Some(facts) = world.step(start + lasts - Duration::from_millis(1)) {
        for fact in facts {
            match fact {
                Fact::ClientDown { loss, .. } => assert_eq!(loss, LossReason::Wanted),
                Fact::ClientUp { lac: of, serial, .. } if of == lac => drop(online.insert(serial)),
                _ => {}
            }
        }
    }
    (world, online.len() >= calm.subscribers)
}

/// The number of nodes that own groups.
fn owners(world: &World) -> usize {
    let table = world.furthest_table().expect("a node runs");
    let owners = holdfast_protocol::Group::all().map(|group| table.ownership(group).owner);
    std::collections::BTreeSet::from_iter(owners).len()
}

#[test]
fn a_throttled_node_gives_up_its_groups_unless_all_are_throttled() {
    let cycle = ThrottleCycle {
        stopped: Duration::from_millis(180),
        running: Duration::from_millis(30),
    };
    for (nodes, expected) in [(vec![2], 2), (vec![1, 2, 3], 3)] {
        let (world, has_calls) =
            run_with_timing_fault(TimingFault::Throttled { nodes, cycle }, Duration::from_secs(60));
        assert_eq!((owners(&world), has_calls), (expected, true));
    }
}

#[test]
fn a_recovered_node_takes_its_groups_back() {
    let cycle = ThrottleCycle {
        stopped: Duration::from_millis(180),
        running: Duration::from_millis(30),
    };
    let nodes = vec![2];
    let (mut world, _) =
        run_with_timing_fault(TimingFault::Throttled { nodes, cycle }, Duration::from_secs(30));
    assert_eq!(owners(&world), 2);
    while world.step(Duration::from_secs(180)).is_some() {}
    assert_eq!(owners(&world), 3);
}

#[test]
fn members_150_ms_apart_set_up_calls() {
    let round_trip = Duration::from_millis(150);
    let (world, has_calls) =
        run_with_timing_fault(TimingFault::FarApart { round_trip }, Duration::from_secs(60));
    let timers = world.furthest_table().expect("a node runs").timers();
    assert_eq!(
        (owners(&world), has_calls, timers.timeout().as_millis()),
        (3, true, 800)
    );
}

#[test]
fn all_nodes_stay_announced_while_their_disks_stall() {
    let (world, has_calls) = run_with_timing_fault(TimingFault::StalledDisks, Duration::from_secs(15));
    assert_eq!((world.announcing(), has_calls), (vec![1, 2, 3], false));
}

/// All nodes allocate from the same slice and all subscribers dial at once, so the table rejects many
/// addresses. Only the rejected sessions may restart LCP.
#[test]
fn rejected_address_affects_only_its_own_session() {
    let mut refusals = 0;
    for seed in 1..=10 {
        let mut world = World::new(Setup {
            crowded: true,
            tight: false,
            lacs: 6,
            subscribers: 10,
            ..Setup::of_seed(seed, Some(3), 0, None)
        });
        world.end_faults();
        let mut sessions: BTreeMap<_, (u32, u32)> = BTreeMap::new();
        while let Some(facts) = world.step(Duration::from_secs(30)) {
            for fact in facts {
                match fact {
                    Fact::Begun { tunnel, session } => sessions.entry((tunnel, session)).or_default().0 += 1,
                    Fact::Refused { tunnel, session } => {
                        sessions.entry((tunnel, session)).or_default().1 += 1
                    }
                    _ => {}
                }
            }
        }
        for (session, (begun, refused)) in sessions {
            // A call is cleared after its third consecutive rejection.
            assert_eq!(begun, (1 + refused).min(3), "seed {seed}, session {session:?}");
            refusals += refused;
        }
    }
    assert!(refusals > 20, "the table had to refuse {refusals} addresses");
}

#[test]
fn output_before_acceptance_is_found_in_one_seed() {
    assert_eq!(found_by(Bug::OutputBeforeAcceptance, 1), "acknowledged");
}

#[test]
fn an_nr_that_is_not_replicated_is_found_in_one_seed() {
    assert_eq!(found_by(Bug::NrNotReplicated, 1), "acknowledged");
}

#[test]
fn a_configure_ack_before_acceptance_is_found_in_one_seed() {
    found_by(Bug::ConfigureAckEarly, 1);
}

#[test]
fn a_disk_that_does_not_sync_is_found_in_one_seed() {
    assert_eq!(found_by(Bug::FsyncSkipped, 1), "durable");
}

#[test]
fn an_unchecked_revision_is_found_in_one_seed() {
    assert_eq!(found_by(Bug::RevisionUnchecked, 1), "acknowledged");
}

#[test]
fn uncommitted_link_down_is_found_in_one_seed() {
    assert_eq!(found_by(Bug::LeavingOpenNotCommitted, 1), "negotiated");
}

#[test]
fn losing_unacknowledged_messages_is_found_in_two_seeds() {
    found_by(Bug::UnacknowledgedForgotten, 2);
}

#[test]
fn a_shared_trunk_is_found_in_ten_seeds() {
    assert_eq!(found_by(Bug::TrunkShared, 10), "trunk");
}

/// The invariant allows a gap of one second.
#[test]
fn unplugged_trunk_interrupts_a_pseudowire_for_under_a_second() {
    let run = run(&Setup {
        pseudowires: 2,
        fault_every: Duration::from_secs(100_000),
        inside: Default::default(),
        sick: false,
        wayward: false,
        reconfigured: false,
        ..Setup::of_seed(1, Some(3), MINUTES, None)
    });
    assert!(run.failure.is_none(), "{:?}", run.failure);
    assert!(run.metrics.get(Counter::TrunkHandovers) > 0);
}

#[test]
fn an_unchecked_epoch_is_found_in_ten_seeds() {
    found_by(Bug::EpochUnchecked, 10);
}

#[test]
fn a_block_that_is_leased_twice_is_found_in_three_seeds() {
    // A restarted node replays its log without this bug, so its table differs and another invariant may fail first.
    let mut failures = (1..=3).filter_map(|seed| run_seed(seed, Some(Bug::BlockLeasedTwice)).failure);
    assert!(failures.any(|failure| failure.invariant == "addresses"));
}

#[test]
fn removing_undelivered_accounting_is_found_in_one_seed() {
    assert_eq!(found_by(Bug::AccountingSettledUnseen, 1), "accounting");
}

#[test]
fn stops_that_differ_are_found_in_ten_seeds() {
    assert_eq!(found_by(Bug::StopsDiffer, 10), "accounting");
}

#[test]
fn an_accept_that_is_used_again_is_found_in_five_seeds() {
    assert_eq!(found_by(Bug::AcceptRemembered, 5), "judged");
}

#[test]
fn counters_lost_at_restart_are_found_in_one_seed() {
    assert_eq!(found_by(Bug::CountersForgotten, 1), "counters");
}

#[test]
fn unreported_route_loss_is_found_in_five_seeds() {
    assert_eq!(found_by(Bug::LostWayUnsaid, 5), "ways");
}

#[test]
fn unreported_uncertain_reachability_is_found_in_five_seeds() {
    assert_eq!(found_by(Bug::DoubtUnsaid, 5), "ways");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn membership_changes_violate_no_invariant() {
        let setup = |seed| Setup {
            reconfigured: true,
            ..Setup::of_seed(seed, None, MINUTES, None)
        };
        let runs: Vec<RunResult> = (1..=5).map(|seed| run(&setup(seed))).collect();
        let failed = runs.iter().find_map(|run| run.failure.as_ref());
        assert!(failed.is_none(), "{failed:?}");
        let orders: u64 = runs.iter().map(|run| run.orders).sum();
        assert!(orders > 10, "{orders} members were added or removed");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn a_former_owner_that_encrypts_is_found_in_ten_seeds() {
        found_by(Bug::FormerOwnerEncrypts, 10);
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn stale_owner_that_sends_is_found_in_twenty_seeds() {
        found_by(Bug::StaleOwnerSpeaks, 20);
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn degraded_node_that_announces_routes_is_found_in_five_seeds() {
        assert_eq!(found_by(Bug::AnnouncedRegardless, 5), "ways");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn sick_nodes_and_changing_timers_break_no_invariant() {
        for seed in 1..=4 {
            let run = run(&Setup {
                sick: true,
                wayward: false,
                ..Setup::of_seed(seed, None, MINUTES, None)
            });
            assert!(run.failure.is_none(), "seed {seed}: {:?}", run.failure);
        }
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn a_session_that_stays_dead_after_a_panic_is_found_in_five_seeds() {
        assert_eq!(found_by(Bug::PanicNotRecovered, 5), "engines");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn coa_not_forwarded_to_the_owner_is_found_in_one_seed() {
        assert_eq!(found_by(Bug::OrderNotForwarded, 1), "orders");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn a_reject_that_is_ignored_is_found_in_five_seeds() {
        assert_eq!(found_by(Bug::RejectIgnored, 5), "judged");
    }

    /// This bug shows only if a process restarts before the other nodes detect its failure.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn reused_incarnation_is_found_in_ten_seeds_with_short_crashes() {
        let hasty = |seed| Setup {
            hasty: true,
            ..Setup::of_seed(seed, None, MINUTES, Some(Bug::IncarnationKept))
        };
        let found = (1..=10).any(|seed| run(&hasty(seed)).failure.is_some());
        assert!(found);
    }

    /// The subscriber's address is refused together with the prefix, so the subscriber never comes online.
    #[test]
    #[ignore = "slow: run by test --long"]
    fn unchecked_prefix_conflict_is_found_in_three_seeds() {
        assert_eq!(found_by(Bug::PrefixConflictUnchecked, 3), "service");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn missing_keepalives_are_found_in_fifty_seeds() {
        assert_eq!(found_by(Bug::NeverAsks, 50), "half-dead");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn message_relayed_twice_is_found_in_forty_seeds() {
        assert_eq!(found_by(Bug::RelayedTwice, 40), "relayed");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn stale_session_that_blocks_a_redial_is_found_in_forty_seeds() {
        assert_eq!(found_by(Bug::RedialNotSettled, 40), "redial");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn an_ignored_refusal_is_found_in_forty_seeds() {
        found_by(Bug::RefusalIgnored, 40);
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn a_change_that_is_not_proposed_again_is_found_in_sixty_seeds() {
        found_by(Bug::NoResubmission, 60);
    }
}
