//! Scenarios that drain or restart the nodes, one at a time or all at once.

use std::time::{Duration, Instant};

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::Node;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, POOL};
use holdfast_lab::error::expect_that;
use nix::sys::signal::Signal;
use rand::RngExt;

use super::steps::node_ids;

/// Calls per second.
pub(super) const CALL_RATE: f64 = 40.0;
/// Timeout for a drain or undrain.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum time for which all nodes are down. They must answer again before a LAC's last retransmission, which
/// RFC 2661 sends after 23 s.
const MAX_BLACKOUT: Duration = Duration::from_secs(15);

/// Restarts each node with SIGTERM while calls arrive.
pub(crate) fn rolling(fixture: &mut ChaosFixture) -> Result<()> {
    let nodes = node_ids(&fixture.bed);
    let standalone = !fixture.is_cluster();
    for id in nodes {
        fixture.measure_event_under_load(CALL_RATE, |bed| {
            let node = bed.node(id)?;
            node.terminate()?;
            if standalone { node.start() } else { Ok(()) }
        })?;
        if !standalone {
            fixture.measure_event_under_load(CALL_RATE, |bed| bed.node(id)?.start())?;
        }
        fixture.restore()?;
    }
    Ok(())
}

/// Requests a restart of all nodes at once, as an unattended upgrade would. They must restart one at a time
/// and get their tunnel groups back automatically.
pub(crate) fn together(fixture: &mut ChaosFixture) -> Result<()> {
    let mut away: Vec<(Instant, Instant)> = Vec::new();
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        away = restart_all_in_turn(bed)?;
        Ok(())
    })?;
    away.sort();
    if away.windows(2).any(|two| two[1].0 < two[0].1) {
        fixture.violation("two nodes were down at once".into());
    }
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        while bed.cluster_view()?.nodes.iter().any(|member| member.groups == 0) {
            if Instant::now() > deadline {
                return Err(Error::Unmet(format!(
                    "a node did not get its share back: {:?}",
                    bed.cluster_view()?
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    })?;
    fixture.restore()
}

/// Requests a restart of all nodes at once, and returns when each was down.
pub(super) fn restart_all_in_turn(bed: &mut ChaosLab) -> Result<Vec<(Instant, Instant)>> {
    std::thread::scope(|scope| {
        let nodes = bed.nodes.values_mut();
        let tasks: Vec<_> = nodes.map(|node| scope.spawn(|| restart_in_turn(node))).collect();
        tasks.into_iter().map(|task| task.join().expect("a restart does not panic")).collect()
    })
}

/// Restarts a node when its turn comes, and returns the start and end of its downtime.
fn restart_in_turn(node: &mut Node) -> Result<(Instant, Instant)> {
    node.run_cli(&["shutdown", "--in-turn"])?;
    let stopped_at = Instant::now();
    node.reap()?;
    node.start()?;
    Ok((stopped_at, Instant::now()))
}

/// Drains, restarts and undrains each node.
pub(super) fn drain(fixture: &mut ChaosFixture) -> Result<()> {
    for id in node_ids(&fixture.bed) {
        fixture.measure_event_under_load(CALL_RATE, |bed| drain_node(bed, id))?;
        let reason = fixture.bed.node(id)?.unready_reason()?;
        if !reason.contains("owns no tunnel groups") {
            fixture.violation(format!("node {id} is drained, but /ready reports: {reason:?}"));
        }
        fixture.measure_event_under_load(CALL_RATE, |bed| {
            bed.node(id)?.terminate()?;
            bed.node(id)?.start()
        })?;
        fixture.restore()?;
        fixture.measure_event_under_load(CALL_RATE, |bed| undrain_node(bed, id))?;
        fixture.restore()?;
        let reason = fixture.bed.node(id)?.unready_reason()?;
        if !reason.is_empty() {
            fixture.violation(format!("node {id} has its groups back, but /ready reports: {reason}"));
        }
    }
    Ok(())
}

pub(super) fn maintenance(fixture: &mut ChaosFixture) -> Result<()> {
    let id = fixture.owner()?;
    let is_routed = |bed: &ChaosLab| -> Result<bool> {
        Ok(bed.router(1).nodes_for(&ANYCAST.to_string())?.contains(&id) || bed.nodes_for(POOL)?.contains(&id))
    };
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        move_groups(bed, "maintenance", id, |groups| groups == 0)?;
        holdfast_host::wait::wait_until("the routers avoid the node", WAIT_TIMEOUT, || Ok(!is_routed(bed)?))
    })?;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        bed.node(id)?.kill()?;
        bed.node(id)?.spawn()?;
        // Long enough for it to catch up, and for BGP to come up.
        for _ in 0..100 {
            expect_that(!is_routed(bed)?, || "the restarted node has announced its routes".to_owned())?;
            std::thread::sleep(Duration::from_millis(150));
        }
        Ok(())
    })?;
    let reason = fixture.bed.node(id)?.unready_reason()?;
    expect_that(reason.contains("in maintenance") && !reason.contains("BIRD"), || reason.clone())?;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        bed.node(id)?.run_cli(&["cluster", "maintenance", &id.to_string(), "--end"]).map(drop)
    })?;
    fixture.restore()
}

pub(super) fn drain_node(bed: &mut ChaosLab, id: u8) -> Result<()> {
    move_groups(bed, "drain", id, |groups| groups == 0)
}

pub(super) fn undrain_node(bed: &mut ChaosLab, id: u8) -> Result<()> {
    move_groups(bed, "undrain", id, |groups| groups > 0)
}

/// Runs `cluster drain` or `cluster undrain`, and waits until the node's group count satisfies `wanted`.
/// Retries, because a node whose links have just recovered is refused groups for a few seconds.
fn move_groups(bed: &mut ChaosLab, order: &str, id: u8, wanted: impl Fn(u32) -> bool) -> Result<()> {
    let deadline = Instant::now() + HANDOVER_TIMEOUT;
    while let Err(error) = bed.node(id)?.run_cli(&["cluster", order, &id.to_string()]) {
        if Instant::now() > deadline {
            return Err(error);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    loop {
        let view = bed.cluster_view()?;
        let groups = view.nodes.iter().find(|member| member.id == id).map(|member| member.groups);
        if groups.is_some_and(&wanted) && view.groups_moved == 0 {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!(
                "{order} {id}: not done within {} s: {view:?}",
                HANDOVER_TIMEOUT.as_secs()
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Kills all nodes at once, so that only the Raft logs on disk survive.
pub(crate) fn power(fixture: &mut ChaosFixture) -> Result<()> {
    let downtime = MAX_BLACKOUT.mul_f64(fixture.rng.random_range(0.2..1.0));
    let sabotage = fixture.params.sabotage;
    fixture.note(format!("down for {:.1} s", downtime.as_secs_f64()));
    fixture.measure_event(|bed| {
        // Send all signals first, so that no node sees another one die.
        for node in bed.nodes.values() {
            node.signal(Signal::SIGKILL)?;
        }
        for node in bed.nodes.values_mut() {
            node.reap()?;
        }
        std::thread::sleep(downtime);
        if sabotage {
            bed.nodes.values().try_for_each(Node::lose_data)?;
        }
        for node in bed.nodes.values_mut() {
            node.spawn()?;
        }
        for node in bed.nodes.values_mut() {
            node.wait_ready()?;
        }
        Ok(())
    })?;
    fixture.restore()
}
