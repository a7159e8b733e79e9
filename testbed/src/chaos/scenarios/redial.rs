//! Tunnels by the thousand that end and dial again by way of all nodes, while the ids of those before rest.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use holdfast_host::command::own_program;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::stage::Stage;
use holdfast_lab::load_generator::{Command, Plan, Report, Simulator, UNANSWERED};

use super::sick::recover;

/// Three waves of them leave less than every tenth id free.
const TUNNELS: u32 = 20_000;
const STORM_TUNNELS: u32 = 30_000;
const WAVES: usize = 3;
const LACS: u16 = 1_000;
const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 4, 1);
/// A LAC gives up after 31 s.
const DIALLED: Duration = Duration::from_secs(300);
const CLOSED: Duration = Duration::from_secs(60);

/// No LAC is given an id that still rests, so none is refused, and the sessions that are there notice nothing.
pub fn waves(stage: &mut Stage) -> Result<()> {
    for number in 1..=WAVES {
        // A node without a free ID does not answer.
        if let redialled @ 1.. = wave(stage, number, TUNNELS)? {
            stage.breach(format!("in wave {number}, {redialled} tunnels got no answer"));
        }
    }
    recover(stage)
}

/// The nodes stay announced, and keep answering the HELLOs of the established tunnels.
pub fn storm(stage: &mut Stage) -> Result<()> {
    let log_ends = stage.bed.log_ends();
    wave(stage, 1, STORM_TUNNELS)?;
    for withdrawal in stage.bed.withdrawals(log_ends) {
        stage.breach(withdrawal);
    }
    recover(stage)
}

/// Returns how many tunnels were dialled again because their LAC had given up.
fn wave(stage: &mut Stage, number: usize, tunnels: u32) -> Result<u64> {
    // Their 20,000 pings a second would take the processors that the waves need.
    stage.simulator.ask(&Command::Ping {
        interval_ms: 1_000,
        host: None,
        fast_sessions: 0,
        fast_interval_us: 0,
    })?;
    stage.bed.lac.ip("route replace local 10.10.4.0/22 dev lo")?;
    let plan = Plan {
        lacs: LACS,
        source: FIRST_LAC.into(),
        tunnels,
        sessions: tunnels,
        host_name: "wave%".into(),
        ..stage.bed.plan()
    };
    let [relayed, takeovers] = ["relays_sent_total", "takeovers_total"]
        .map(|counter| move |stage: &Stage| stage.bed.counted(|name| name == counter));
    // Each node has its share, also after a failover; else waves would not compare.
    let node = stage.bed.nodes.values().next().expect("there are three");
    node.ask(&["cluster", "rebalance"])?;
    let before = (relayed(stage)?, takeovers(stage)?);
    // Each time others with the same addresses: one process would be busy with the tunnels that it has closed.
    let mut lacs = Simulator::spawn_by(stage.bed.lac.command(own_program()), &plan)?;
    let begun = Instant::now();
    // How many get in before their LAC gives up depends on the machine's speed, so the others dial again.
    let report = watch_until(stage, "all tunnels are up", DIALLED, || {
        lacs.dial(tunnels, None)?;
        let report = lacs.report()?;
        Ok((report.sessions_open >= u64::from(tunnels), report))
    })?;
    let redialled = report.failures.get(UNANSWERED).copied().unwrap_or(0);
    let took = begun.elapsed().as_secs_f64();
    // Tunnels that the table did not take, and calls that did not come up.
    let refused = stage.bed.counted(|name| name == "tunnels_not_born_total")? + report.sessions_failed
        - redialled
        + report.tunnels_lost;
    if refused > 0 {
        stage.breach(format!(
            "until wave {number} {refused} tunnels were refused or lost: {:?}",
            report.failures
        ));
    }
    lacs.ask(&Command::Close)?;
    watch_until(stage, "all tunnels are closed", CLOSED, || {
        let report = lacs.report()?;
        Ok((report.tunnels_open == 0, report))
    })?;
    stage.note(format!(
        "wave {number}: {} of {tunnels} tunnels up in {took:.0} s, {redialled} dialled again, {} messages retransmitted, {} relayed, {} failovers",
        report.sessions_open,
        report.retransmitted,
        relayed(stage)? - before.0,
        takeovers(stage)? - before.1
    ));
    Ok(redialled)
}

/// Measures again and again how long the HELLOs of the established tunnels wait, until `poll` says that the wave is done.
fn watch_until(
    stage: &mut Stage,
    what: &str,
    limit: Duration,
    mut poll: impl FnMut() -> Result<(bool, Report)>,
) -> Result<Report> {
    let (deadline, mut longest) = (Instant::now() + limit, 0.0);
    loop {
        stage.simulator.ask(&Command::Mark)?;
        let gaps = stage.observe(Duration::from_millis(500), limit)?.control_gaps_ms;
        longest = gaps.into_iter().flatten().fold(longest, f64::max);
        let (is_done, report) = poll()?;
        if is_done {
            stage.note(format!("until {what}, a HELLO waited at most {longest:.0} ms"));
            return Ok(report);
        }
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!(
                "timed out waiting until {what}: {report:?}"
            )));
        }
    }
}
