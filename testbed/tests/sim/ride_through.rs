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
