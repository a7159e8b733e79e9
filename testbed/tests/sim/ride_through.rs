//! Simulation runs with long losses of the quorum, during which nodes keep tunnels alive by acknowledging and
//! discarding control messages (ride-through).

use holdfast_telemetry::metrics::Counter;
use holdfast_testbed::sim::{Bug, RunResult, SimulationParams, run};

fn run_outages(seed: u64, bug: Option<Bug>) -> RunResult {
    run(&SimulationParams::of_seed(seed, None, 3, bug).with_outages())
}

#[test]
fn tunnels_survive_a_long_quorum_loss_and_are_resynchronized() {
    // A session whose CDN was discarded is usually ended by a redial or a keepalive. Seed 6 has one that only
    // the audit finds, which probes sessions with LCP echoes after the outage.
    let runs = [1, 6].map(|seed| run_outages(seed, None));
    for run in &runs {
        assert!(run.failure.is_none(), "seed {}: {:?}", run.seed, run.failure);
    }
    for counter in
        [Counter::RideThroughDiscarded, Counter::TunnelsResynchronized, Counter::SessionsAuditCleared]
    {
        assert!(runs.iter().any(|run| run.metrics.get(counter) > 0), "{counter:?}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow: run by test --long"]
    fn node_with_outdated_state_keeps_a_lac_connected_during_quorum_loss() {
        let failure = run_outages(319, None).failure;
        assert!(failure.is_none(), "{failure:?}");
    }

    #[test]
    #[ignore = "slow: run by test --long"]
    fn simulation_detects_every_injected_quorum_loss_bug() {
        for (bug, invariant) in [
            (Bug::NsOnlyFromRow, "session-survival"),
            (Bug::TunnelsNotPaused, "ride-through"),
            (Bug::SkipOnFirstCopy, "ride-through"),
            (Bug::NoAudit, "one-sided-sessions"),
        ] {
            let failure = (1..=30).find_map(|seed| run_outages(seed, Some(bug)).failure);
            assert_eq!(failure.map(|failure| failure.invariant), Some(invariant), "{bug:?}");
        }
    }
}
