//! Scenarios with nodes that run but are impaired (CPU throttling, hung threads, stalled disks, blocked logs,
//! a wrong clock), and with high latency between members.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::sleep;
use std::time::Duration;

use holdfast_cluster::Timers;
use holdfast_host::wait;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::ParsedClusterStatus;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, POOL};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::degraded::expect_not_next_hop;
use super::network::{groups_by_node, member};
use super::steps::node_ids;

/// Longer than a LAC retransmits a control message.
const FAULT_DURATION: Duration = Duration::from_secs(45);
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
const REACTION_TIMEOUT: Duration = Duration::from_secs(300);

/// Throttles a follower, then the leader. Each must lose its tunnel groups and its traffic, and get them back
/// after recovering.
pub(super) fn throttled(fixture: &mut ChaosFixture) -> Result<()> {
    for choose in [ChaosFixture::least_loaded_follower, ChaosFixture::leader] {
        rebalance(fixture)?;
        let victim = choose(fixture)?;
        while_throttled(fixture, &[victim], THROTTLED, |fixture| {
            fixture.outage(&format!("node {victim} throttled"), FAULT_DURATION, |_| Ok(()))?;
            expect_out_of_service(fixture, victim, "stalls repeatedly")
        })?;
        fixture.hang_up_spare_calls()?;
        expect_groups_return(fixture, victim)?;
    }
    Ok(())
}

/// Short pauses as under a CPU quota, then pauses that each cause a failover.
pub(crate) fn other_pauses(fixture: &mut ChaosFixture) -> Result<()> {
    for cycle in [QUOTA, LONG_PAUSES] {
        rebalance(fixture)?;
        let victim = fixture.leader()?;
        let what = format!("node {victim} stopped for {} of every {} ms", cycle.0, cycle.0 + cycle.1);
        while_throttled(fixture, &[victim], cycle, |fixture| {
            fixture.outage(&what, FAULT_DURATION, |_| Ok(()))?;
            wait_for(fixture, "the node to give up its groups", |view| !owns(view, victim))
        })?;
        fixture.hang_up_spare_calls()?;
        expect_groups_return(fixture, victim)?;
    }
    Ok(())
}

/// Throttles all nodes. The cluster must lengthen its timers, and all nodes must stay announced.
pub(crate) fn all_throttled(fixture: &mut ChaosFixture) -> Result<()> {
    rebalance(fixture)?;
    let all = node_ids(&fixture.bed);
    while_throttled(fixture, &all, THROTTLED, |fixture| {
        wait_for(fixture, "long timers", |view| has_timeout(view, Timers::TIMEOUT_MAX))?;
        let before = groups_by_node(&fixture.bed)?;
        fixture.outage("all nodes throttled", FAULT_DURATION, |_| Ok(()))?;
        expect_announced(fixture)?;
        if groups_by_node(&fixture.bed)? != before {
            fixture.violation(format!("all nodes are slow, and groups moved from {before:?}"));
        }
        Ok(())
    })?;
    fixture.hang_up_spare_calls()?;
    recover(fixture)
}

/// Hangs the leader's control thread. The node keeps answering heartbeats.
pub(crate) fn hung_thread(fixture: &mut ChaosFixture) -> Result<()> {
    rebalance(fixture)?;
    let victim = fixture.leader()?;
    fixture.outage(&format!("node {victim} with a hung control thread"), HANG, |bed| {
        bed.node(victim)?.inject_fault(ProcessFault::HungControlThread)
    })?;
    expect_out_of_service(fixture, victim, "has a hung thread")?;
    fixture.measure_event(|bed| bed.node(victim)?.clear_faults())?;
    expect_groups_return(fixture, victim)
}

/// Blocks log output on all nodes. Every call is logged, so the fault takes effect at once.
pub(crate) fn blocked_log(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.outage("logs blocked", FAULT_DURATION, |bed| inject_on_all(bed, ProcessFault::BlockedLog))?;
    expect_announced(fixture)?;
    fixture.hang_up_spare_calls()?;
    fixture.restore()
}

/// Stalls the disks of all nodes. Nothing can be committed, but every node must keep forwarding.
pub(crate) fn stalled_disks(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.begin_excuse(Excuse::NoQuorum)?;
    fixture.outage("all disks stalled", DISK_STALL, |bed| inject_on_all(bed, ProcessFault::StalledDisk))?;
    expect_announced(fixture)?;
    for node in fixture.bed.nodes.values() {
        for command in [
            &["status"][..],
            &["cluster", "status"],
            &["sessions"],
            &["why", holdfast_lab::node_config::USER],
        ] {
            node.run_cli(command)?;
        }
    }
    super::ride_through::end(fixture)
}

/// Adds latency between the members. Calls and failover must work without any configuration change.
pub(crate) fn high_latency(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.outage("members 150 ms apart", DISK_STALL, |bed| {
        bed.mesh.set_round_trip(ROUND_TRIP);
        Ok(())
    })?;
    fixture.hang_up_spare_calls()?;
    let view = fixture.bed.cluster_view()?;
    let far = view.nodes.iter().filter(|member| member.round_trip_us >= Some(ROUND_TRIP.as_micros() as u64));
    if far.count() + 1 != view.nodes.len() || has_timeout(&view, Timers::TIMEOUT_MIN) {
        fixture.violation(format!("cluster status does not show the distance: {view:?}"));
    }
    fixture.note(format!("failure timeout {} ms", view.failure_timeout_ms));
    let victim = fixture.leader()?;
    fixture.measure_event(|bed| bed.node(victim)?.kill())?;
    recover(fixture)
}

/// Checks that a node warns when `holdfast anycast watch` is not running. The scenario `frozen` tests that
/// this process withdraws the routes of a frozen daemon.
pub(crate) fn without_watch_process(fixture: &mut ChaosFixture) -> Result<()> {
    let first = *fixture.bed.nodes.keys().next().expect("a cluster has nodes");
    for runs in [false, true] {
        fixture.measure_event(|bed| bed.node(first)?.set_watch(runs))?;
        let is_right = |view: &ParsedClusterStatus| warns(view, "no watch process") != runs;
        wait_for(fixture, "the warning about the watch process to change", is_right)?;
    }
    Ok(())
}

/// Starts a node whose clock makes its certificate not yet valid. It must exit with code 1, because systemd
/// restarts the daemon after any code but 0 and 2.
pub(crate) fn wrong_clock(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    fixture.measure_event(|bed| bed.node(victim)?.kill())?;
    let node = fixture.bed.node(victim)?;
    let (_, offset) = node.log_since(0);
    node.inject_fault(ProcessFault::ClockBehind)?;
    node.spawn()?;
    let (code, (printed, _)) = (node.wait_exit_code(), node.log_since(offset));
    if code != Some(1) || !printed.contains("is not valid yet") {
        fixture.violation(format!("with the clock a year behind, the exit code is {code:?}:\n{printed}"));
    }
    fixture.restore()
}

fn inject_on_all(bed: &ChaosLab, fault: ProcessFault) -> Result<()> {
    bed.nodes.values().try_for_each(|node| node.inject_fault(fault))
}

/// Stops and continues the daemons of these nodes, out of step with each other, while `play` runs.
fn while_throttled(
    fixture: &mut ChaosFixture,
    nodes: &[u8],
    (stopped, running): (u64, u64),
    play: impl FnOnce(&mut ChaosFixture) -> Result<()>,
) -> Result<()> {
    let pid =
        |node| fixture.bed.nodes[node].pid().ok_or_else(|| Error::Unmet(format!("node {node} does not run")));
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
        let result = play(fixture);
        is_over.store(true, Relaxed);
        result
    })
}

/// Rebalances the cluster, so that every node owns groups.
fn rebalance(fixture: &mut ChaosFixture) -> Result<()> {
    wait_for(fixture, "all nodes to be healthy", is_healthy)?;
    let node = fixture.bed.nodes.values().next().expect("a cluster has nodes");
    node.run_cli(&["cluster", "rebalance"]).map(drop)
}

/// Checks that the node owns no groups, is not the leader and gets no traffic, and that `cluster status`
/// gives the reason.
fn expect_out_of_service(fixture: &mut ChaosFixture, victim: u8, why: &str) -> Result<()> {
    let other = fixture.bed.nodes.values().find(|node| node.id != victim);
    let leader = other.expect("a cluster has other nodes").cluster_view()?.leader;
    if leader == victim || member(&fixture.bed, victim)?.groups > 0 {
        fixture.violation(format!(
            "node {victim} still leads or owns groups: {:?}",
            fixture.bed.cluster_view()?
        ));
    }
    expect_not_next_hop(fixture, 1, victim)?;
    expect_not_next_hop(fixture, 2, victim)?;
    wait_for(fixture, "a warning about the node", |view| warns(view, &format!("node {victim} {why}")))
}

fn expect_groups_return(fixture: &mut ChaosFixture, victim: u8) -> Result<()> {
    wait_for(fixture, "the node to take its groups back", |view| owns(view, victim))?;
    // Restart the node to reset its backoff, which would delay its recovery in the next scenario.
    fixture.bed.node(victim)?.terminate()?;
    recover(fixture)
}

/// Checks that both routers use all nodes.
pub(super) fn expect_announced(fixture: &mut ChaosFixture) -> Result<()> {
    for (router, prefix) in [(1, ANYCAST.to_string()), (2, POOL.to_owned())] {
        let nodes = fixture.bed.router(router).nodes_for(&prefix)?;
        if nodes.len() != fixture.bed.nodes.len() {
            fixture.violation(format!("router {router} sends only to the nodes {nodes:?}"));
        }
    }
    Ok(())
}

/// Waits until nothing of the fault is left that would change the next scenario.
pub(super) fn recover(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.restore()?;
    wait_for(fixture, "healthy nodes and the default timers", |view| {
        is_healthy(view) && has_timeout(view, Timers::TIMEOUT_MIN)
    })
}

fn owns(view: &ParsedClusterStatus, node: u8) -> bool {
    view.nodes.iter().any(|member| member.id == node && member.groups > 0)
}

fn is_healthy(view: &ParsedClusterStatus) -> bool {
    view.nodes.iter().all(|member| member.health == "well")
}

fn has_timeout(view: &ParsedClusterStatus, timeout: Duration) -> bool {
    Duration::from_millis(view.failure_timeout_ms) == timeout
}

fn warns(view: &ParsedClusterStatus, text: &str) -> bool {
    view.warnings.iter().any(|warning| warning.contains(text))
}

fn wait_for(
    fixture: &ChaosFixture,
    what: &str,
    condition: impl Fn(&ParsedClusterStatus) -> bool,
) -> Result<()> {
    wait::wait_until(what, REACTION_TIMEOUT, || Ok(fixture.bed.cluster_view().as_ref().is_ok_and(&condition)))
}
