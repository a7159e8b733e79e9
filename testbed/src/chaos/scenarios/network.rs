//! Scenarios with network faults: partitions, inconsistent routers, ECMP rehashing and a lossy cluster
//! network. Also has the slow disk scenario.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::MemberStatus;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::load_generator::Impairment;

use super::restart::move_groups;

const PARTITION: Duration = Duration::from_secs(30);
/// Longer than any LAC waits for an answer.
const NO_ROUTE_DURATION: Duration = Duration::from_secs(90);
/// Shorter than a LAC's timeout, because no node can answer during this time.
const ALL_NO_ROUTE_DURATION: Duration = Duration::from_secs(8);
/// How long a node may take to report that it can reach the LACs again.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Duration of each fault in a scenario with two phases.
const PHASE_DURATION: Duration = Duration::from_secs(15);
/// Applied independently to each direction between the nodes.
const LOSSY_LINK: Impairment = Impairment {
    loss: 5.0,
    duplication: 5.0,
    reordering: 5.0,
    delay_ms: 20,
};

pub fn partition_owner(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    partition(stage, victim)
}

pub fn partition_leader(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.leader()?;
    partition(stage, victim)
}

/// Partitions a node from the other members. It still reaches the LACs and the core.
fn partition(stage: &mut ChaosFixture, victim: u8) -> Result<()> {
    stage.note(format!("node {victim}"));
    stage.measure_event_for(PARTITION, |bed| {
        bed.mesh.drop_from(victim);
        bed.mesh.drop_to(victim);
        Ok(())
    })?;
    stage.measure_event(|bed| {
        bed.mesh.heal();
        Ok(())
    })?;
    stage.restore()
}

pub fn one_way(stage: &mut ChaosFixture) -> Result<()> {
    for deaf in [true, false] {
        let victim = stage.owner()?;
        stage.measure_event_for(PHASE_DURATION, |bed| {
            if deaf {
                bed.mesh.drop_to(victim);
            } else {
                bed.mesh.drop_from(victim);
            }
            Ok(())
        })?;
        stage.measure_event(|bed| {
            bed.mesh.heal();
            Ok(())
        })?;
        stage.restore()?;
    }
    Ok(())
}

/// Blocks UDP between the leader and the other nodes. The leader must keep working over TCP.
pub fn without_udp(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.leader()?;
    stage.note(format!("node {victim}"));
    let before = groups_by_node(&stage.bed)?;
    stage.measure_event_for(PARTITION, |bed| {
        bed.mesh.block_udp(victim);
        Ok(())
    })?;
    let after = groups_by_node(&stage.bed)?;
    if after != before {
        stage.violation(format!(
            "TCP passes, and groups moved: {before:?}, then {after:?}"
        ));
    }
    let warnings = stage.bed.cluster_view()?.warnings;
    if !warnings
        .iter()
        .any(|warning| warning.starts_with("no UDP arrives"))
    {
        stage.violation(format!("cluster status lacks the expected warning: {warnings:?}"));
    }
    stage.measure_event(|bed| {
        bed.mesh.heal();
        Ok(())
    })?;
    stage.restore()
}

/// Each router loses its link to a different node.
pub fn routers_differ(stage: &mut ChaosFixture) -> Result<()> {
    let ids: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    let [first, second, ..] = ids[..] else {
        return Err(Error::Unmet("routers-differ needs two nodes".into()));
    };
    let set = |up| {
        move |bed: &mut ChaosLab| {
            bed.set_router_link(1, first, up)?;
            bed.set_router_link(2, second, up)
        }
    };
    stage.measure_event_for(PHASE_DURATION, set(false))?;
    stage.measure_event(set(true))?;
    stage.restore()
}

/// A node that cannot reach the LACs must give up its tunnels. Tests the owner of the most tunnel groups,
/// then the leader, then all nodes at once.
pub fn no_route_to_lacs(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    without_lac_route(stage, victim, NO_ROUTE_DURATION)?;
    let victim = stage.leader()?;
    without_lac_route(stage, victim, PHASE_DURATION)?;
    let before = groups_by_node(&stage.bed)?;
    let all: Vec<u8> = before.keys().copied().collect();
    stage.measure_event_for(ALL_NO_ROUTE_DURATION, set_lac_routes(&all, false))?;
    let view = stage.bed.cluster_view()?;
    if !view.nodes.iter().all(|member| member.no_way_to_lacs) {
        stage.violation(format!("all nodes are without a route to the LACs: {view:?}"));
    }
    stage.measure_event(set_lac_routes(&all, true))?;
    stage.restore()?;
    let after = groups_by_node(&stage.bed)?;
    if after != before {
        stage.violation(format!(
            "no node had a route to the LACs, and groups moved: {before:?}, then {after:?}"
        ));
    }
    Ok(())
}

/// Checks that a node without a route to the LACs loses its groups, and gets them back only after an undrain.
fn without_lac_route(stage: &mut ChaosFixture, victim: u8, time: Duration) -> Result<()> {
    stage.note(format!("node {victim}"));
    stage.measure_event_for(time, set_lac_routes(&[victim], false))?;
    let without = member(&stage.bed, victim)?;
    if !without.no_way_to_lacs || without.groups > 0 {
        stage.violation(format!("without a route to the LACs: {without:?}"));
    }
    stage.measure_event(set_lac_routes(&[victim], true))?;
    let deadline = Instant::now() + REACHABILITY_TIMEOUT;
    while member(&stage.bed, victim)?.no_way_to_lacs && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    let back = member(&stage.bed, victim)?;
    if back.no_way_to_lacs || back.groups > 0 {
        stage.violation(format!(
            "with its route restored, and without an operator command: {back:?}"
        ));
    }
    stage.restore()?;
    stage.measure_event(|bed| move_groups(bed, "undrain", victim, |groups| groups > 0))?;
    stage.restore()
}

/// Returns an action that removes or restores these nodes' routes to the LACs. The core stays reachable and
/// announces a default route.
fn set_lac_routes(nodes: &[u8], up: bool) -> impl FnOnce(&mut ChaosLab) -> Result<()> {
    move |bed: &mut ChaosLab| {
        bed.set_inter_router_link(up)?;
        nodes
            .iter()
            .try_for_each(|node| bed.set_router_link(1, *node, up))
    }
}

/// How many groups each node owns.
pub(super) fn groups_by_node(bed: &ChaosLab) -> Result<BTreeMap<u8, u32>> {
    let nodes = bed.cluster_view()?.nodes.into_iter();
    Ok(nodes.map(|member| (member.id, member.groups)).collect())
}

/// Returns a node's entry in the cluster status.
pub(super) fn member(bed: &ChaosLab, id: u8) -> Result<MemberStatus> {
    let found = bed
        .cluster_view()?
        .nodes
        .into_iter()
        .find(|member| member.id == id);
    found.ok_or_else(|| Error::Unmet(format!("cluster status does not name node {id}")))
}

/// A node returns, and the routers rehash half of all flows. No group may change its owner.
pub fn ecmp_return(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.least_loaded_follower()?;
    stage.bed.node(victim)?.terminate()?;
    stage.bed.wait_routes()?;
    let before = stage.bed.cluster_view()?;
    stage.measure_event(|bed| {
        bed.node(victim)?.start()?;
        bed.wait_routes()
    })?;
    let after = stage.bed.cluster_view()?;
    for member in &after.nodes {
        let had = before.nodes.iter().find(|other| other.id == member.id);
        if had.is_some_and(|had| had.groups != member.groups) {
            stage.violation(format!("ownership moved to or from node {}", member.id));
        }
    }
    stage.restore()
}

pub fn lossy(stage: &mut ChaosFixture) -> Result<()> {
    stage.measure_event_for(PHASE_DURATION, |bed| {
        bed.mesh.impair_all(LOSSY_LINK);
        Ok(())
    })?;
    let victim = stage.owner()?;
    stage.measure_event(|bed| bed.node(victim)?.kill())?;
    stage.restore()
}

pub fn slow_disk(stage: &mut ChaosFixture) -> Result<()> {
    for victim in [stage.leader()?, stage.least_loaded_follower()?] {
        stage.measure_event_for(PHASE_DURATION, |bed| {
            bed.node(victim)?.inject_fault(ProcessFault::SlowDisk)
        })?;
        stage.measure_event(|bed| bed.node(victim)?.clear_faults())?;
        stage.restore()?;
    }
    Ok(())
}
