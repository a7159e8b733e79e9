//! Scenarios with a degraded node: one that has lost its link to the core or the LACs, or is frozen with
//! SIGSTOP. The routers have no direct link, so they cannot route around the failure.

use std::time::Duration;

use holdfast_host::wait;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{ANYCAST, ChaosLab, POOL};

use super::super::new_lacs::NewLacBatch;
use super::network::{expect_same_groups, groups_by_node, member};
use super::restart::undrain_node;

/// How long a link is down or a process is frozen.
const FAULT_DURATION: Duration = Duration::from_secs(30);
/// How long a restarting router is down for all nodes.
const ROUTER_DOWNTIME: Duration = Duration::from_secs(8);
/// Longer than the timeout of RFC 2661, so a node that cannot reach the LACs would lose tunnels within this time.
const BEYOND_LAC_TIMEOUT: Duration = Duration::from_secs(40);
/// Delay so that the link fails while new LACs are dialling.
const LINK_DOWN_DELAY: Duration = Duration::from_secs(1);
/// How long a node may take to report that its reachability is restored.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(20);

/// The node that owns the most groups (sets of tunnels that move together) loses its link to the core. Then
/// all nodes do, because the core router restarts.
pub(crate) fn core_link(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    let what = format!("node {victim} without its link to the core");
    fixture.outage(&what, FAULT_DURATION, |bed| bed.set_router_link(2, victim, false))?;
    let cut = member(&fixture.bed, victim)?;
    if !cut.no_way_to_core || cut.no_way_to_lacs || cut.groups > 0 {
        fixture.violation(format!("without a route to the core: {cut:?}"));
    }
    let output = fixture.bed.node(victim)?.unready_reason()?;
    if !output.contains("no route to the core") {
        fixture.violation(format!("without a route to the core, /ready returns: {output:?}"));
    }
    expect_not_next_hop(fixture, 1, victim)?;
    fixture.measure_event(|bed| bed.set_router_link(2, victim, true))?;
    undrain_when_reachable(fixture, victim)?;
    without_core_router(fixture)
}

/// When all nodes lose the core, no group may move, and the LAC router must keep using all nodes.
fn without_core_router(fixture: &mut ChaosFixture) -> Result<()> {
    let before = groups_by_node(&fixture.bed)?;
    fixture.measure_event_for(ROUTER_DOWNTIME, |bed| bed.kill_router(2))?;
    let view = fixture.bed.cluster_view()?;
    if !view.nodes.iter().all(|member| member.no_way_to_core) {
        fixture.violation(format!("all nodes are without a route to the core: {view:?}"));
    }
    expect_why_blames_provider(fixture)?;
    let announcing = fixture.bed.router(1).nodes_for(&ANYCAST.to_string())?;
    if announcing.len() < before.len() {
        fixture.violation(format!(
            "no node has a route to the core, and only {announcing:?} announce the address"
        ));
    }
    fixture.measure_event(|bed| bed.resume_router(2))?;
    fixture.restore()?;
    expect_same_groups(fixture, &before, "no node had a route to the core")
}

/// Checks that `holdfast why` on every node blames the provider's network, not the subscriber.
fn expect_why_blames_provider(fixture: &mut ChaosFixture) -> Result<()> {
    let sessions = fixture.bed.node(1)?.sessions()?;
    let address = sessions.iter().find_map(|session| session.address.clone());
    let address = address.ok_or_else(|| Error::Unmet("no subscriber is online".to_owned()))?;
    for node in 1..=3 {
        let output = fixture.bed.node(node)?.run_cli(&["why", &address.to_string()])?;
        let (fault, notes) = (&output["fault"], output["notes"].to_string());
        if fault != "the provider's network (LNS, RADIUS, address pools)"
            || !notes.contains("no route to the core")
        {
            fixture.violation(format!(
                "without a route to the core, node {node} reports for {address}: {fault}, {notes}"
            ));
        }
    }
    Ok(())
}

/// The owner of the most groups, and then the leader, lose the link to the LACs and restart. The core's
/// default route makes that failure hard to detect for the new process.
pub(crate) fn lac_link_restart(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    restarted_without_lacs(fixture, victim, 0)?;
    let victim = fixture.leader()?;
    restarted_without_lacs(fixture, victim, 1)
}

fn restarted_without_lacs(fixture: &mut ChaosFixture, victim: u8, batch: u8) -> Result<()> {
    let new_lacs = NewLacBatch::dial(&fixture.bed, batch)?;
    std::thread::sleep(LINK_DOWN_DELAY);
    fixture.measure_event(|bed| bed.set_router_link(1, victim, false))?;
    fixture.measure_event(|bed| {
        bed.node(victim)?.kill()?;
        bed.node(victim)?.start()
    })?;
    expect_degraded_without_groups(fixture, victim, "restarted without a route to the LACs")?;
    let id = victim.to_string();
    let answer = fixture.bed.node(victim)?.run_cli(&["cluster", "undrain", &id]);
    let answer = match answer {
        Ok(view) => format!("{} are to move", view["groups_moved"]),
        Err(error) => last_line(&error),
    };
    fixture.note(format!("told to take groups: {answer}"));
    let what = format!("node {victim} without its link to the LACs");
    fixture.outage(&what, BEYOND_LAC_TIMEOUT, |_| Ok(()))?;
    expect_degraded_without_groups(fixture, victim, "told to take groups without a route to the LACs")?;
    fixture.measure_event(|bed| bed.set_router_link(1, victim, true))?;
    let noticed = new_lacs.check_and_close()?;
    fixture.note(format!("{} new LACs have a session", noticed.up));
    noticed.wrong.into_iter().for_each(|wrong| fixture.violation(wrong));
    undrain_when_reachable(fixture, victim)
}

/// Returns the last line of a failed command's output, which has the reason.
fn last_line(error: &Error) -> String {
    let text = error.to_string();
    text.trim_end().lines().next_back().unwrap_or_default().to_owned()
}

fn expect_degraded_without_groups(fixture: &mut ChaosFixture, victim: u8, when: &str) -> Result<()> {
    let member = member(&fixture.bed, victim)?;
    if !member.no_way_to_lacs || member.groups > 0 {
        fixture.violation(format!("{when}: {member:?}"));
    }
    Ok(())
}

/// The daemon and its parent process are frozen, as in a paused container, while BIRD keeps running.
pub(super) fn frozen(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    let what = format!("node {victim} frozen");
    fixture.outage(&what, FAULT_DURATION, |bed| bed.node(victim)?.freeze())?;
    expect_not_next_hop(fixture, 1, victim)?;
    expect_not_next_hop(fixture, 2, victim)?;
    fixture.measure_event(|bed| bed.node(victim)?.thaw())?;
    fixture.restore()
}

/// Checks that `router` no longer uses `victim` as a next hop.
pub(super) fn expect_not_next_hop(fixture: &mut ChaosFixture, router: u8, victim: u8) -> Result<()> {
    let prefix = if router == 1 { ANYCAST.to_string() } else { POOL.into() };
    if fixture.bed.router(router).nodes_for(&prefix)?.contains(&victim) {
        fixture.violation(format!("router {router} still sends to node {victim}"));
    }
    Ok(())
}

/// Waits until the node reaches both the LACs and the core again, then gives it tunnel groups back with
/// `cluster undrain`.
pub(super) fn undrain_when_reachable(fixture: &mut ChaosFixture, victim: u8) -> Result<()> {
    wait_reachable(&fixture.bed, victim)?;
    fixture.restore()?;
    fixture.measure_event(|bed| undrain_node(bed, victim))?;
    fixture.restore()
}

fn wait_reachable(bed: &ChaosLab, victim: u8) -> Result<()> {
    wait::wait_for(
        "the node notices that its links are back",
        REACHABILITY_TIMEOUT,
        || member(bed, victim),
        |it| !it.no_way_to_lacs && !it.no_way_to_core,
    )
    .map(drop)
}
