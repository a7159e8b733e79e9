//! Scenarios with a degraded node: one that has lost its link to the core or the LACs, or is frozen with
//! SIGSTOP. The routers have no direct link, so they cannot route around the failure.

use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, POOL};

use super::super::new_lacs::NewLacBatch;
use super::network::{groups_by_node, member};
use super::restart::move_groups;

/// How long a link is down or a process is frozen.
const FAULT_DURATION: Duration = Duration::from_secs(30);
/// How long a restarting router is down for all nodes.
const ROUTER_DOWNTIME: Duration = Duration::from_secs(8);
/// Longer than any LAC's timeout, so a tunnel on a node that cannot reach its LAC is lost within this time.
const BEYOND_LAC_TIMEOUT: Duration = Duration::from_secs(40);
/// Delay so that the link fails while new LACs are dialling.
const LINK_DOWN_DELAY: Duration = Duration::from_secs(1);
/// How long a node may take to report that its reachability is restored.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The node that owns the most groups (sets of tunnels that move together) loses its link to the core. Then
/// all nodes do, because the core router restarts.
pub fn core_link(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    let what = format!("node {victim} without its link to the core");
    stage.outage(&what, FAULT_DURATION, |bed| bed.set_router_link(2, victim, false))?;
    let cut = member(&stage.bed, victim)?;
    if !cut.no_way_to_core || cut.no_way_to_lacs || cut.groups > 0 {
        stage.violation(format!("without a route to the core: {cut:?}"));
    }
    let said = stage.bed.node(victim)?.unready_reason()?;
    if !said.contains("no route to the core") {
        stage.violation(format!("without a route to the core, /ready returns: {said:?}"));
    }
    expect_not_next_hop(stage, 1, victim)?;
    stage.measure_event(|bed| bed.set_router_link(2, victim, true))?;
    undrain_when_reachable(stage, victim)?;
    without_core_router(stage)
}

/// When all nodes lose the core, no group may move, and the LAC router must keep using all nodes.
fn without_core_router(stage: &mut ChaosFixture) -> Result<()> {
    let before = groups_by_node(&stage.bed)?;
    stage.measure_event_for(ROUTER_DOWNTIME, |bed| bed.kill_router(2))?;
    let view = stage.bed.cluster_view()?;
    if !view.nodes.iter().all(|member| member.no_way_to_core) {
        stage.violation(format!("all nodes are without a route to the core: {view:?}"));
    }
    expect_why_blames_provider(stage)?;
    let announcing = stage.bed.router(1).nodes_for(&ANYCAST.to_string())?;
    if announcing.len() < before.len() {
        stage.violation(format!(
            "no node has a route to the core, and only {announcing:?} announce the address"
        ));
    }
    stage.measure_event(|bed| bed.resume_router(2))?;
    stage.restore()?;
    let after = groups_by_node(&stage.bed)?;
    if after != before {
        stage.violation(format!(
            "no node had a route to the core, and groups moved: {before:?}, then {after:?}"
        ));
    }
    Ok(())
}

/// Checks that `holdfast why` on every node blames the provider's network, not the subscriber.
fn expect_why_blames_provider(stage: &mut ChaosFixture) -> Result<()> {
    let sessions = stage.bed.node(1)?.sessions()?;
    let address = sessions.iter().find_map(|session| session.address.clone());
    let address = address.ok_or_else(|| Error::Unmet("no subscriber is online".to_owned()))?;
    for node in 1..=3 {
        let said = stage.bed.node(node)?.run_cli(&["why", &address.to_string()])?;
        let (fault, notes) = (&said["fault"], said["notes"].to_string());
        if fault != "the provider's network (LNS, RADIUS, address pools)"
            || !notes.contains("no route to the core")
        {
            stage.violation(format!(
                "without a route to the core, node {node} reports for {address}: {fault}, {notes}"
            ));
        }
    }
    Ok(())
}

/// The owner of the most groups, and then the leader, lose the link to the LACs and restart. The core's
/// default route makes that failure hard to detect for the new process.
pub fn lac_link_restart(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    restarted_without_lacs(stage, victim, 0)?;
    let victim = stage.leader()?;
    restarted_without_lacs(stage, victim, 1)
}

fn restarted_without_lacs(stage: &mut ChaosFixture, victim: u8, batch: u8) -> Result<()> {
    let newcomers = NewLacBatch::dial(&stage.bed, batch)?;
    std::thread::sleep(LINK_DOWN_DELAY);
    stage.measure_event(|bed| bed.set_router_link(1, victim, false))?;
    stage.measure_event(|bed| {
        bed.node(victim)?.kill()?;
        bed.node(victim)?.start()
    })?;
    expect_degraded_without_groups(stage, victim, "restarted without a route to the LACs")?;
    let id = victim.to_string();
    let answer = stage.bed.node(victim)?.run_cli(&["cluster", "undrain", &id]);
    let answer = match answer {
        Ok(view) => format!("{} are to move", view["groups_moved"]),
        Err(error) => last_line(&error),
    };
    stage.note(format!("told to take groups: {answer}"));
    let what = format!("node {victim} without its link to the LACs");
    stage.outage(&what, BEYOND_LAC_TIMEOUT, |_| Ok(()))?;
    expect_degraded_without_groups(stage, victim, "told to take groups without a route to the LACs")?;
    stage.measure_event(|bed| bed.set_router_link(1, victim, true))?;
    let noticed = newcomers.check_and_close()?;
    stage.note(format!("{} new LACs have a session", noticed.up));
    noticed.wrong.into_iter().for_each(|wrong| stage.violation(wrong));
    undrain_when_reachable(stage, victim)
}

/// Returns the last line of a failed command's output, which has the reason.
fn last_line(error: &Error) -> String {
    let text = error.to_string();
    text.trim_end().lines().next_back().unwrap_or_default().to_owned()
}

fn expect_degraded_without_groups(stage: &mut ChaosFixture, victim: u8, when: &str) -> Result<()> {
    let member = member(&stage.bed, victim)?;
    if !member.no_way_to_lacs || member.groups > 0 {
        stage.violation(format!("{when}: {member:?}"));
    }
    Ok(())
}

/// The daemon and its parent process are frozen, as in a paused container, while BIRD keeps running.
pub fn frozen(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    let what = format!("node {victim} frozen");
    stage.outage(&what, FAULT_DURATION, |bed| bed.node(victim)?.freeze())?;
    expect_not_next_hop(stage, 1, victim)?;
    expect_not_next_hop(stage, 2, victim)?;
    stage.measure_event(|bed| bed.node(victim)?.thaw())?;
    stage.restore()
}

/// Checks that `router` no longer uses `victim` as a next hop.
pub(super) fn expect_not_next_hop(stage: &mut ChaosFixture, router: u8, victim: u8) -> Result<()> {
    let prefix = if router == 1 {
        ANYCAST.to_string()
    } else {
        POOL.into()
    };
    if stage.bed.router(router).nodes_for(&prefix)?.contains(&victim) {
        stage.violation(format!("router {router} still sends to node {victim}"));
    }
    Ok(())
}

/// Waits until the node reaches both the LACs and the core again, then gives it tunnel groups back with
/// `cluster undrain`.
pub(super) fn undrain_when_reachable(stage: &mut ChaosFixture, victim: u8) -> Result<()> {
    wait_reachable(&stage.bed, victim)?;
    stage.restore()?;
    stage.measure_event(|bed| move_groups(bed, "undrain", victim, |groups| groups > 0))?;
    stage.restore()
}

fn wait_reachable(bed: &ChaosLab, victim: u8) -> Result<()> {
    let deadline = Instant::now() + REACHABILITY_TIMEOUT;
    loop {
        let member = member(bed, victim)?;
        if !member.no_way_to_lacs && !member.no_way_to_core {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!(
                "its links are back, and {} s later: {member:?}",
                REACHABILITY_TIMEOUT.as_secs()
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
