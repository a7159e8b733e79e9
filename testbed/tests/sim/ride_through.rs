//! Runs with long losses of the quorum.

use holdfast_telemetry::metrics::Counter;
use holdfast_testbed::sim::{Bug, RunResult, Setup, run};

fn run_outages(seed: u64, bug: Option<Bug>) -> RunResult {
    run(&Setup::of_seed(seed, None, 3, bug).with_outages())
}

#[test]
fn tunnels_survive_and_are_resynchronized() {
    // In most runs, a redial or a keepalive ends a lost session first. Seed 6 has one that only the audit finds.
    let runs = [1, 6].map(|seed| run_outages(seed, None));
    for run in &runs {
        assert!(run.failure.is_none(), "seed {}: {:?}", run.seed, run.failure);
    }
    for counter in [
        Counter::RideThroughDiscarded,
        Counter::TunnelsResynchronized,
        Counter::SessionsAuditCleared,
    ] {
        assert!(runs.iter().any(|run| run.metrics.get(counter) > 0), "{counter:?}");
    }
}

#[test]
fn survivor_that_missed_a_failover_keeps_a_strict_lac_connected() {
    let failure = run_outages(319, None).failure;
    assert!(failure.is_none(), "{failure:?}");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn each_planted_bug_is_found_in_thirty_seeds() {
        for (bug, invariant) in [
            (Bug::NsOnlyFromRow, "kept"),
            (Bug::TunnelsNotPaused, "ride-through"),
            (Bug::SkipOnFirstCopy, "ride-through"),
            (Bug::NoAudit, "half-dead"),
        ] {
            let failure = (1..=30).find_map(|seed| run_outages(seed, Some(bug)).failure);
            assert_eq!(
                failure.map(|failure| failure.invariant),
                Some(invariant),
                "{bug:?}"
            );
        }
    }
}
