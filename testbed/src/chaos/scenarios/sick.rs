//! Scenarios with sick nodes (CPU throttling, hung threads, stalled disks, blocked logs, a wrong clock), and
//! with high latency between members.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_cluster::Timers;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::Stage;
use holdfast_lab::cluster::node::View;
use holdfast_lab::cluster::process_faults::Ailment;
use holdfast_lab::cluster::topology::{ANYCAST, Bed, POOL};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::degraded::expect_avoided;
use super::network::{member, owned};

/// Longer than a LAC retransmits a control message.
const SICK: Duration = Duration::from_secs(45);
const DISK_STALL: Duration = Duration::from_secs(15);
/// Shorter than the time after which a hung thread gets the daemon restarted.
const HANG: Duration = Duration::from_secs(12);
/// Throttling patterns, as milliseconds stopped and running. `THROTTLED` is just below the failure timeout,
/// `QUOTA` resembles a cgroup CPU quota, and `LONG_PAUSES` is far above the timeout.
const THROTTLED: (u64, u64) = (250, 30);
const QUOTA: (u64, u64) = (90, 10);
const LONG_PAUSES: (u64, u64) = (2_000, 4_000);
const ROUND_TRIP: Duration = Duration::from_millis(150);
/// The cluster may take this long to react or to recover.
const PATIENCE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(200);

/// Throttles a follower, then the leader. Each must lose its groups and its traffic, and get them back after
/// recovering.
pub fn throttled(stage: &mut Stage) -> Result<()> {
    for choose in [Stage::bystander, Stage::leader] {
        share_out(stage)?;
        let victim = choose(stage)?;
        while_throttled(stage, &[victim], THROTTLED, |stage| {
            stage.outage(&format!("node {victim} throttled"), SICK, |_| Ok(()))?;
            expect_relieved(stage, victim, "stalls repeatedly")
        })?;
        stage.conclude()?;
        expect_comeback(stage, victim)?;
    }
    Ok(())
}

/// Short pauses as under a CPU quota, then pauses that each cause a failover.
pub fn other_pauses(stage: &mut Stage) -> Result<()> {
    for cycle in [QUOTA, LONG_PAUSES] {
        share_out(stage)?;
        let victim = stage.leader()?;
        let what = format!(
            "node {victim} stopped for {} of every {} ms",
            cycle.0,
            cycle.0 + cycle.1
        );
        while_throttled(stage, &[victim], cycle, |stage| {
            stage.outage(&what, SICK, |_| Ok(()))?;
            wait_for(stage, "the node to give up its groups", |view| {
                !owns(view, victim)
            })
        })?;
        stage.conclude()?;
        expect_comeback(stage, victim)?;
    }
    Ok(())
}

/// Throttles all nodes. The cluster must lengthen its timers, and all nodes must stay announced.
pub fn all_throttled(stage: &mut Stage) -> Result<()> {
    share_out(stage)?;
    let all: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    while_throttled(stage, &all, THROTTLED, |stage| {
        wait_for(stage, "long timers", |view| {
            has_timeout(view, Timers::TIMEOUT_MAX)
        })?;
        let before = owned(&stage.bed)?;
        stage.outage("all nodes throttled", SICK, |_| Ok(()))?;
        expect_announced(stage)?;
        if owned(&stage.bed)? != before {
            stage.breach(format!("all nodes are slow, and groups moved from {before:?}"));
        }
        Ok(())
    })?;
    stage.conclude()?;
    recover(stage)
}

/// Hangs the leader's control thread. The node keeps answering heartbeats.
pub fn hung_thread(stage: &mut Stage) -> Result<()> {
    share_out(stage)?;
    let victim = stage.leader()?;
    stage.outage(
        &format!("node {victim} with a hung control thread"),
        HANG,
        |bed| bed.node(victim)?.inflict(Ailment::HungControlThread),
    )?;
    expect_relieved(stage, victim, "has a hung thread")?;
    stage.event(|bed| bed.node(victim)?.cure())?;
    expect_comeback(stage, victim)
}

/// Blocks log output on all nodes. Every call is logged, so the fault takes effect at once.
pub fn blocked_log(stage: &mut Stage) -> Result<()> {
    stage.outage("logs blocked", SICK, |bed| {
        inflict_on_all(bed, Ailment::BlockedLog)
    })?;
    expect_announced(stage)?;
    stage.conclude()?;
    stage.expect_no_failures()?;
    stage.restore()
}

/// Nothing can be committed, and every node keeps forwarding.
pub fn stalled_disks(stage: &mut Stage) -> Result<()> {
    stage.outage("all disks stalled", DISK_STALL, |bed| {
        inflict_on_all(bed, Ailment::StalledDisk)
    })?;
    expect_announced(stage)?;
    for node in stage.bed.nodes.values() {
        for command in [
            &["status"][..],
            &["cluster", "status"],
            &["sessions"],
            &["why", holdfast_lab::node_config::USER],
        ] {
            node.ask(command)?;
        }
    }
    super::ride_through::end(stage)
}

/// Adds latency between the members. Calls and failover must work without any configuration change.
pub fn far_apart(stage: &mut Stage) -> Result<()> {
    stage.outage("members 150 ms apart", DISK_STALL, |bed| {
        bed.mesh.set_round_trip(ROUND_TRIP);
        Ok(())
    })?;
    stage.conclude()?;
    stage.expect_no_failures()?;
    let view = stage.bed.view()?;
    let far = view
        .nodes
        .iter()
        .filter(|member| member.round_trip_us >= Some(ROUND_TRIP.as_micros() as u64));
    if far.count() + 1 != view.nodes.len() || has_timeout(&view, Timers::TIMEOUT_MIN) {
        stage.breach(format!("cluster status does not show the distance: {view:?}"));
    }
    stage.note(format!("failure timeout {} ms", view.failure_timeout_ms));
    let victim = stage.leader()?;
    stage.event(|bed| bed.node(victim)?.kill())?;
    recover(stage)
}

/// Checks that a node warns when its watch process is missing. The scenario `frozen` tests that process's
/// function.
pub fn unwatched(stage: &mut Stage) -> Result<()> {
    let first = *stage.bed.nodes.keys().next().expect("a bed has nodes");
    for runs in [false, true] {
        stage.event(|bed| bed.node(first)?.set_watch(runs))?;
        let is_right = |view: &View| warns(view, "no watch process") != runs;
        wait_for(stage, "the warning about the watch process to change", is_right)?;
    }
    Ok(())
}

/// Starts a node whose clock makes its certificate not yet valid. It must exit with code 1, because systemd
/// restarts the daemon after any code but 0 and 2.
pub fn wrong_clock(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    stage.event(|bed| bed.node(victim)?.kill())?;
    let node = stage.bed.node(victim)?;
    let (_, offset) = node.printed_since(0);
    node.inflict(Ailment::ClockBehind)?;
    node.spawn()?;
    let (code, (printed, _)) = (node.wait_exit_code(), node.printed_since(offset));
    if code != Some(1) || !printed.contains("is not valid yet") {
        stage.breach(format!(
            "with the clock a year behind, the exit code is {code:?}:\n{printed}"
        ));
    }
    stage.restore()
}

fn inflict_on_all(bed: &Bed, ailment: Ailment) -> Result<()> {
    bed.nodes.values().try_for_each(|node| node.inflict(ailment))
}

/// Stops and continues the daemons of these nodes, out of step with each other, while `play` runs.
fn while_throttled(
    stage: &mut Stage,
    nodes: &[u8],
    (stopped, running): (u64, u64),
    play: impl FnOnce(&mut Stage) -> Result<()>,
) -> Result<()> {
    let pid = |node| {
        stage.bed.nodes[node]
            .pid()
            .ok_or_else(|| Error::Unmet(format!("node {node} does not run")))
    };
    let pids: Vec<u32> = nodes.iter().map(pid).collect::<Result<_>>()?;
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (pid, rank) in pids.into_iter().zip(0..) {
            let pid = Pid::from_raw(pid.cast_signed());
            scope.spawn(move || {
                sleep(Duration::from_millis(stopped / 3 * rank));
                while !is_over.load(Relaxed) && kill(pid, Signal::SIGSTOP).is_ok() {
                    sleep(Duration::from_millis(stopped));
                    let _ = kill(pid, Signal::SIGCONT);
                    sleep(Duration::from_millis(running));
                }
            });
        }
        let played = play(stage);
        is_over.store(true, Relaxed);
        played
    })
}

/// Rebalances the cluster, so that every node owns groups.
fn share_out(stage: &mut Stage) -> Result<()> {
    wait_for(stage, "all nodes to be healthy", is_healthy)?;
    let node = stage.bed.nodes.values().next().expect("a bed has nodes");
    node.ask(&["cluster", "rebalance"]).map(drop)
}

/// Checks that the node owns no groups, is not the leader and gets no traffic, and that `cluster status`
/// gives the reason.
fn expect_relieved(stage: &mut Stage, victim: u8, why: &str) -> Result<()> {
    let other = stage.bed.nodes.values().find(|node| node.id != victim);
    let leader = other.expect("a cluster has other nodes").view()?.leader;
    if leader == victim || member(&stage.bed, victim)?.groups > 0 {
        stage.breach(format!(
            "node {victim} still leads or owns groups: {:?}",
            stage.bed.view()?
        ));
    }
    expect_avoided(stage, 1, victim)?;
    expect_avoided(stage, 2, victim)?;
    wait_for(stage, "a warning about the node", |view| {
        warns(view, &format!("node {victim} {why}"))
    })
}

fn expect_comeback(stage: &mut Stage, victim: u8) -> Result<()> {
    wait_for(stage, "the node to take its groups back", |view| {
        owns(view, victim)
    })?;
    // Restart the node to reset its backoff, which would delay its recovery in the next scenario.
    stage.bed.node(victim)?.terminate()?;
    recover(stage)
}

/// Checks that both routers use all nodes.
pub(super) fn expect_announced(stage: &mut Stage) -> Result<()> {
    for (router, prefix) in [(1, ANYCAST.to_string()), (2, POOL.to_owned())] {
        let nodes = stage.bed.router(router).nodes_for(&prefix)?;
        if nodes.len() != stage.bed.nodes.len() {
            stage.breach(format!("router {router} sends only to the nodes {nodes:?}"));
        }
    }
    Ok(())
}

/// Waits until nothing of the fault is left that would change the next scenario.
pub(super) fn recover(stage: &mut Stage) -> Result<()> {
    stage.restore()?;
    wait_for(stage, "healthy nodes and the default timers", |view| {
        is_healthy(view) && has_timeout(view, Timers::TIMEOUT_MIN)
    })
}

fn owns(view: &View, node: u8) -> bool {
    view.nodes
        .iter()
        .any(|member| member.id == node && member.groups > 0)
}

fn is_healthy(view: &View) -> bool {
    view.nodes.iter().all(|member| member.health == "well")
}

fn has_timeout(view: &View, timeout: Duration) -> bool {
    Duration::from_millis(view.failure_timeout_ms) == timeout
}

fn warns(view: &View, text: &str) -> bool {
    view.warnings.iter().any(|warning| warning.contains(text))
}

fn wait_for(stage: &Stage, what: &str, is_so: impl Fn(&View) -> bool) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let view = stage.bed.view();
        if view.as_ref().is_ok_and(&is_so) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!("timed out waiting for {what}: {view:?}")));
        }
        sleep(POLL);
    }
}
