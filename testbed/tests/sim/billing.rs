//! Tests that the simulation detects planted billing bugs, and state left over after the last session.

use holdfast_testbed::sim::{Bug, InvariantFailure, SimulationParams, run};

fn first_failure(bug: Bug) -> InvariantFailure {
    let failure = (1..=10).find_map(|seed| run(&SimulationParams::of_seed(seed, None, 3, Some(bug))).failure);
    failure.unwrap_or_else(|| panic!("{bug:?} is not found within ten seeds"))
}

fn assert_found(bug: Bug, invariant: &str, words: &str) {
    let failure = first_failure(bug);
    assert!(failure.invariant == invariant && failure.what.contains(words), "{bug:?}: {failure:?}");
}

#[test]
fn simulation_detects_bytes_billed_twice() {
    assert_found(Bug::CountedTwice, "bills", "which has sent");
}

#[test]
fn simulation_detects_counters_that_decrease_after_a_failover() {
    assert_found(Bug::BilledNotShared, "bills", "after a record with");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_unbilled_bytes_and_leaked_accounting_records() {
        assert_found(Bug::CountersNotPassedOn, "bills", "bytes for");
        assert_found(Bug::RecordsKept, "leftovers", "record");
    }
}
