//! Scenarios with a degraded node: one that has lost its link to the core or the LACs, or is frozen. The
//! routers have no direct link, so they cannot route around the failure.

use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::Stage;
use holdfast_lab::cluster::topology::{ANYCAST, Bed, POOL};

use super::super::new_lacs::Newcomers;
use super::network::{member, owned};
use super::restart::order;

/// How long a link is down or a process is frozen.
const AWAY: Duration = Duration::from_secs(30);
/// How long a restarting router is down for all nodes.
const ROUTER_AWAY: Duration = Duration::from_secs(8);
/// Longer than any LAC's timeout, so a tunnel on a node that cannot reach its LAC is lost within this time.
const LONGEST_WAIT: Duration = Duration::from_secs(40);
/// Delay so that the link fails while new LACs are dialling.
const BEFORE_CUT: Duration = Duration::from_secs(1);
/// How long a node may take to report that its reachability is restored.
const WAY_BACK_LIMIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);

/// The owner of the most groups loses its link to the core. Then all nodes do, because the core router
/// restarts.
pub fn core_link(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    let what = format!("node {victim} without its link to the core");
    stage.outage(&what, AWAY, |bed| bed.set_router_link(2, victim, false))?;
    let cut = member(&stage.bed, victim)?;
    if !cut.no_way_to_core || cut.no_way_to_lacs || cut.groups > 0 {
        stage.breach(format!("without a way to the core: {cut:?}"));
    }
    let said = stage.bed.node(victim)?.unready()?;
    if !said.contains("no route to the core") {
        stage.breach(format!("without a way to the core /ready says: {said:?}"));
    }
    expect_avoided(stage, 1, victim)?;
    stage.event(|bed| bed.set_router_link(2, victim, true))?;
    give_back(stage, victim)?;
    without_core_router(stage)
}

/// When all nodes lose the core, no group may move, and the LAC router must keep using all nodes.
fn without_core_router(stage: &mut Stage) -> Result<()> {
    let before = owned(&stage.bed)?;
    stage.event_for(ROUTER_AWAY, |bed| bed.kill_router(2))?;
    let view = stage.bed.view()?;
    if !view.nodes.iter().all(|member| member.no_way_to_core) {
        stage.breach(format!("all nodes are without a way to the core: {view:?}"));
    }
    support_knows(stage)?;
    let announcing = stage.bed.router(1).nodes_for(&ANYCAST.to_string())?;
    if announcing.len() < before.len() {
        stage.breach(format!(
            "no node has a way to the core, and only {announcing:?} announce the address"
        ));
    }
    stage.event(|bed| bed.resume_router(2))?;
    stage.restore()?;
    let after = owned(&stage.bed)?;
    if after != before {
        stage.breach(format!(
            "no node had a way to the core, and groups moved: {before:?}, then {after:?}"
        ));
    }
    Ok(())
}

/// Checks that `holdfast why` on every node blames the provider's network, not the subscriber.
fn support_knows(stage: &mut Stage) -> Result<()> {
    let sessions = stage.bed.node(1)?.sessions()?;
    let address = sessions.iter().find_map(|session| session.address.clone());
    let address = address.ok_or_else(|| Error::Unmet("nobody is online".to_owned()))?;
    for node in 1..=3 {
        let said = stage.bed.node(node)?.ask(&["why", &address.to_string()])?;
        let (fault, notes) = (&said["fault"], said["notes"].to_string());
        if fault != "the provider's network (LNS, RADIUS, address pools)"
            || !notes.contains("no route to the core")
        {
            stage.breach(format!(
                "without a way to the core node {node} says of {address}: {fault}, {notes}"
            ));
        }
    }
    Ok(())
}

/// The owner of the most groups, and then the leader, lose the link to the LACs and restart. The core's
/// default route makes that failure hard to detect for the new process.
pub fn lac_link_restart(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    restarted_without_lacs(stage, victim, 0)?;
    let victim = stage.leader()?;
    restarted_without_lacs(stage, victim, 1)
}

fn restarted_without_lacs(stage: &mut Stage, victim: u8, batch: u8) -> Result<()> {
    let newcomers = Newcomers::dial(&stage.bed, batch)?;
    std::thread::sleep(BEFORE_CUT);
    stage.event(|bed| bed.set_router_link(1, victim, false))?;
    stage.event(|bed| {
        bed.node(victim)?.kill()?;
        bed.node(victim)?.start()
    })?;
    expect_left_out(stage, victim, "restarted without a way to the LACs")?;
    let id = victim.to_string();
    let answer = stage.bed.node(victim)?.ask(&["cluster", "undrain", &id]);
    let answer = match answer {
        Ok(view) => format!("{} are to move", view["groups_moved"]),
        Err(error) => last_line(&error),
    };
    stage.note(format!("told to take groups: {answer}"));
    let what = format!("node {victim} without its link to the LACs");
    stage.outage(&what, LONGEST_WAIT, |_| Ok(()))?;
    expect_left_out(stage, victim, "told to take groups without a way to the LACs")?;
    stage.event(|bed| bed.set_router_link(1, victim, true))?;
    let noticed = newcomers.dismiss()?;
    stage.note(format!("{} new LACs have a session", noticed.up));
    noticed.wrong.into_iter().for_each(|wrong| stage.breach(wrong));
    give_back(stage, victim)
}

/// Returns the last line of a failed command's output, which has the reason.
fn last_line(error: &Error) -> String {
    let text = error.to_string();
    text.trim_end().lines().next_back().unwrap_or_default().to_owned()
}

fn expect_left_out(stage: &mut Stage, victim: u8, when: &str) -> Result<()> {
    let member = member(&stage.bed, victim)?;
    if !member.no_way_to_lacs || member.groups > 0 {
        stage.breach(format!("{when}: {member:?}"));
    }
    Ok(())
}

/// The daemon and its parent process are frozen, as in a paused container, while BIRD keeps running.
pub fn frozen(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    let what = format!("node {victim} frozen");
    stage.outage(&what, AWAY, |bed| bed.node(victim)?.freeze())?;
    expect_avoided(stage, 1, victim)?;
    expect_avoided(stage, 2, victim)?;
    stage.event(|bed| bed.node(victim)?.thaw())?;
    stage.restore()
}

/// Checks that `router` no longer uses `victim` as a next hop.
pub(super) fn expect_avoided(stage: &mut Stage, router: u8, victim: u8) -> Result<()> {
    let prefix = if router == 1 {
        ANYCAST.to_string()
    } else {
        POOL.into()
    };
    if stage.bed.router(router).nodes_for(&prefix)?.contains(&victim) {
        stage.breach(format!("router {router} still sends to node {victim}"));
    }
    Ok(())
}

/// Waits until the node reaches both the LACs and the core again, then undrains it.
pub(super) fn give_back(stage: &mut Stage, victim: u8) -> Result<()> {
    wait_ways(&stage.bed, victim)?;
    stage.restore()?;
    stage.event(|bed| order(bed, "undrain", victim, |groups| groups > 0))?;
    stage.restore()
}

fn wait_ways(bed: &Bed, victim: u8) -> Result<()> {
    let deadline = Instant::now() + WAY_BACK_LIMIT;
    loop {
        let member = member(bed, victim)?;
        if !member.no_way_to_lacs && !member.no_way_to_core {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::Unmet(format!(
                "its links are back, and {} s later: {member:?}",
                WAY_BACK_LIMIT.as_secs()
            )));
        }
        std::thread::sleep(POLL);
    }
}
