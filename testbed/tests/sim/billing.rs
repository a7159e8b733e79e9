//! Tests that the simulation detects planted billing bugs, and state left over after the last session.

use holdfast_testbed::sim::{Bug, Failure, Setup, run};

fn first_failure(bug: Bug) -> Failure {
    let failure = (1..=10).find_map(|seed| run(&Setup::of_seed(seed, None, 3, Some(bug))).failure);
    failure.unwrap_or_else(|| panic!("{bug:?} is not found within ten seeds"))
}

fn assert_found(bug: Bug, invariant: &str, words: &str) {
    let failure = first_failure(bug);
    assert!(
        failure.invariant == invariant && failure.what.contains(words),
        "{bug:?}: {failure:?}"
    );
}

#[test]
fn bytes_that_are_billed_twice_are_found() {
    assert_found(Bug::CountedTwice, "bills", "which has sent");
}

#[test]
fn counters_that_decrease_after_a_failover_are_found() {
    assert_found(Bug::BilledNotShared, "bills", "after a record with");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn lost_bytes_and_leftovers_are_found() {
        assert_found(Bug::CountersNotPassedOn, "bills", "bytes for");
        assert_found(Bug::RecordsKept, "leftovers", "record");
    }
}
