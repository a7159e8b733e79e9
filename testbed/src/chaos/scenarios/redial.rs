//! Scenarios in which thousands of tunnels close and redial through all nodes, while the previous tunnel IDs
//! may not be reused yet (hold-down).

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, SimulatorReport, UNANSWERED};

use super::sick::recover;
use super::steps::spawn_lacs;

/// Tunnels per wave. Three waves leave less than 10 % of the IDs free.
const TUNNELS: u32 = 20_000;
const STORM_TUNNELS: u32 = 30_000;
const WAVES: usize = 3;
const LACS: u16 = 1_000;
const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 4, 1);
/// Allows several dial attempts, each of which a LAC gives up after 31 s.
const DIAL_TIMEOUT: Duration = Duration::from_secs(300);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Checks that no tunnel is refused because of an ID in hold-down, and that existing sessions are
/// undisturbed.
pub(crate) fn waves(fixture: &mut ChaosFixture) -> Result<()> {
    for number in 1..=WAVES {
        let before = dropped_without_id(fixture)?;
        let redialled = wave(fixture, number, TUNNELS)?;
        let dropped = dropped_without_id(fixture)? - before;
        // LACs also give up on a host that is merely slow, and a retransmission makes up for a single drop.
        if redialled > 0 && dropped > 0 {
            fixture.violation(format!(
                "in wave {number}, {redialled} tunnels got no answer, and {dropped} SCCRQs found no free ID"
            ));
        }
    }
    recover(fixture)
}

/// Counts the SCCRQs that a node had no tunnel ID for, and the messages that it could not relay to another node.
fn dropped_without_id(fixture: &ChaosFixture) -> Result<u64> {
    let not_relayed = fixture.bed.sum_counters(|name| name == "relays_dropped_total")?;
    Ok(fixture.bed.sum_hits("tunnel_ids")? + not_relayed)
}

/// Dials one larger wave. The nodes must keep announcing their routes, and keep answering the HELLOs of the
/// established tunnels.
pub(crate) fn storm(fixture: &mut ChaosFixture) -> Result<()> {
    let log_ends = fixture.bed.log_ends();
    wave(fixture, 1, STORM_TUNNELS)?;
    for withdrawal in fixture.bed.withdrawals(log_ends) {
        fixture.violation(withdrawal);
    }
    recover(fixture)
}

/// Opens `tunnels` tunnels and closes them again. Returns how many were redialled because their LAC had given
/// up.
fn wave(fixture: &mut ChaosFixture, number: usize, tunnels: u32) -> Result<u64> {
    // Stop the fast pings: 20,000 per second would use the CPU time that the waves need.
    fixture.simulator.ping_every(1_000, None)?;
    fixture.bed.lac.ip("route replace local 10.10.4.0/22 dev lo")?;
    let plan = LoadGeneratorConfig {
        lacs: LACS,
        source: FIRST_LAC.into(),
        tunnels,
        sessions: tunnels,
        host_name: "wave%".into(),
        ..fixture.bed.plan()
    };
    let [relayed, failovers] = ["relays_sent_total", "takeovers_total"]
        .map(|counter| move |fixture: &ChaosFixture| fixture.bed.sum_counters(|name| name == counter));
    // Rebalance, so that waves are comparable even after a failover.
    let node = fixture.bed.nodes.values().next().expect("a cluster has nodes");
    node.run_cli(&["cluster", "rebalance"])?;
    let before = (relayed(fixture)?, failovers(fixture)?);
    // Each wave uses a new simulator with the same addresses. A reused one would still be busy with its
    // closed tunnels.
    let mut lacs = spawn_lacs(&fixture.bed, &plan)?;
    let start = Instant::now();
    // The number that connect before their LAC times out depends on the machine's speed, so redial the rest.
    let report = watch_until(fixture, "all tunnels are up", DIAL_TIMEOUT, || {
        lacs.dial(tunnels, None)?;
        let report = lacs.report()?;
        Ok((report.sessions_open >= u64::from(tunnels), report))
    })?;
    let redialled = report.failures.get(UNANSWERED).copied().unwrap_or(0);
    let elapsed = start.elapsed().as_secs_f64();
    // Count tunnels that the session table rejected or that were lost, and calls that failed.
    let refused = fixture.bed.sum_counters(|name| name == "tunnels_not_born_total")? + report.sessions_failed
        - redialled
        + report.tunnels_lost;
    if refused > 0 {
        fixture.violation(format!(
            "until wave {number} {refused} tunnels were refused or lost: {:?}",
            report.failures
        ));
    }
    lacs.request(&Command::Close)?;
    watch_until(fixture, "all tunnels are closed", CLOSE_TIMEOUT, || {
        let report = lacs.report()?;
        Ok((report.tunnels_open == 0, report))
    })?;
    fixture.note(format!(
        "wave {number}: {} of {tunnels} tunnels up in {elapsed:.0} s, {redialled} dialled again, {} messages retransmitted, {} relayed, {} failovers",
        report.sessions_open,
        report.retransmitted,
        relayed(fixture)? - before.0,
        failovers(fixture)? - before.1
    ));
    Ok(redialled)
}

/// Repeatedly measures the HELLO response time of the established tunnels, until `poll` returns true.
fn watch_until(
    fixture: &mut ChaosFixture,
    what: &str,
    limit: Duration,
    mut poll: impl FnMut() -> Result<(bool, SimulatorReport)>,
) -> Result<SimulatorReport> {
    let (deadline, mut longest) = (Instant::now() + limit, 0.0);
    loop {
        fixture.simulator.request(&Command::Mark)?;
        let gaps = fixture.observe(Duration::from_millis(500), limit)?.control_gaps_ms;
        longest = gaps.into_iter().flatten().fold(longest, f64::max);
        let (is_done, report) = poll()?;
        if is_done {
            fixture.note(format!("until {what}, a HELLO waited at most {longest:.0} ms"));
            return Ok(report);
        }
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!("timed out waiting until {what}: {report:?}")));
        }
    }
}
