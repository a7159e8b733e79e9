//! Scenarios with network faults: partitions, inconsistent routers, ECMP rehashing and a lossy cluster
//! network. Also has the slow disk scenario.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::MemberStatus;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::load_generator::Impairment;

use super::restart::undrain_node;
use super::steps::{isolate, node_ids};

const PARTITION: Duration = Duration::from_secs(30);
/// Longer than most LACs wait for an answer.
const NO_ROUTE_DURATION: Duration = Duration::from_secs(90);
/// Ends well before a LAC's last retransmission, because no node can answer during this time.
const ALL_NO_ROUTE_DURATION: Duration = Duration::from_secs(8);
/// How long a node may take to report that it can reach the LACs again.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Duration of each fault in a scenario with two phases.
const PHASE_DURATION: Duration = Duration::from_secs(15);
/// Applied independently to each direction between the nodes.
const LOSSY_LINK: Impairment = Impairment { loss: 5.0, duplication: 5.0, reordering: 5.0, delay_ms: 20 };

pub(crate) fn partition_owner(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    partition(fixture, victim)
}

pub(crate) fn partition_leader(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.leader()?;
    partition(fixture, victim)
}

fn partition(fixture: &mut ChaosFixture, victim: u8) -> Result<()> {
    fixture.note(format!("node {victim}"));
    fixture.measure_event_for(PARTITION, |bed| isolate(bed, victim))?;
    heal(fixture)
}

/// Ends all faults between the nodes, which is an event of its own.
fn heal(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.measure_event(|bed| {
        bed.mesh.heal();
        Ok(())
    })?;
    fixture.restore()
}

pub(crate) fn one_way(fixture: &mut ChaosFixture) -> Result<()> {
    for inbound in [true, false] {
        let victim = fixture.owner()?;
        fixture.measure_event_for(PHASE_DURATION, |bed| {
            if inbound {
                bed.mesh.drop_to(victim);
            } else {
                bed.mesh.drop_from(victim);
            }
            Ok(())
        })?;
        heal(fixture)?;
    }
    Ok(())
}

/// Blocks UDP between the leader and the other nodes. The leader must keep working over TCP.
pub(crate) fn without_udp(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.leader()?;
    fixture.note(format!("node {victim}"));
    let before = groups_by_node(&fixture.bed)?;
    fixture.measure_event_for(PARTITION, |bed| {
        bed.mesh.block_udp(victim);
        Ok(())
    })?;
    expect_same_groups(fixture, &before, "TCP passes")?;
    let warnings = fixture.bed.cluster_view()?.warnings;
    if !warnings.iter().any(|warning| warning.starts_with("no UDP arrives")) {
        fixture.violation(format!("cluster status lacks the expected warning: {warnings:?}"));
    }
    heal(fixture)
}

/// A node's heartbeats depend on a TCP connection that loses packets.
pub(crate) fn lossy_without_udp(fixture: &mut ChaosFixture) -> Result<()> {
    for is_leader in [true, false] {
        let victim = if is_leader { fixture.leader()? } else { fixture.least_loaded_follower()? };
        fixture.note(format!("node {victim}"));
        fixture.measure_event_for(PHASE_DURATION, |bed| {
            bed.mesh.block_udp(victim);
            bed.mesh.impair_all(Impairment { loss: LOSSY_LINK.loss, ..Impairment::default() });
            Ok(())
        })?;
        heal(fixture)?;
    }
    Ok(())
}

/// Each router loses its link to a different node.
pub(crate) fn routers_differ(fixture: &mut ChaosFixture) -> Result<()> {
    let ids = node_ids(&fixture.bed);
    let [first, second, ..] = ids[..] else {
        return Err(Error::Unmet("routers-differ needs two nodes".into()));
    };
    let set = |up| {
        move |bed: &mut ChaosLab| {
            bed.set_router_link(1, first, up)?;
            bed.set_router_link(2, second, up)
        }
    };
    fixture.measure_event_for(PHASE_DURATION, set(false))?;
    fixture.measure_event(set(true))?;
    fixture.restore()
}

/// A node that cannot reach the LACs must give up its tunnels. Tests the owner of the most tunnel groups,
/// then the leader, then all nodes at once.
pub(crate) fn no_route_to_lacs(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    without_lac_route(fixture, victim, NO_ROUTE_DURATION)?;
    let victim = fixture.leader()?;
    without_lac_route(fixture, victim, PHASE_DURATION)?;
    let before = groups_by_node(&fixture.bed)?;
    let all: Vec<u8> = before.keys().copied().collect();
    fixture.begin_excuse(Excuse::NoPathToLacs)?;
    fixture.measure_event_for(ALL_NO_ROUTE_DURATION, set_lac_routes(&all, false))?;
    fixture.end_excuse()?;
    let view = fixture.bed.cluster_view()?;
    if !view.nodes.iter().all(|member| member.no_way_to_lacs) {
        fixture.violation(format!("all nodes are without a route to the LACs: {view:?}"));
    }
    fixture.measure_event(set_lac_routes(&all, true))?;
    fixture.restore()?;
    expect_same_groups(fixture, &before, "no node had a route to the LACs")
}

/// Checks that a node without a route to the LACs loses its groups, and gets them back only after an undrain.
fn without_lac_route(fixture: &mut ChaosFixture, victim: u8, time: Duration) -> Result<()> {
    fixture.note(format!("node {victim}"));
    fixture.measure_event_for(time, set_lac_routes(&[victim], false))?;
    let without = member(&fixture.bed, victim)?;
    if !without.no_way_to_lacs || without.groups > 0 {
        fixture.violation(format!("without a route to the LACs: {without:?}"));
    }
    fixture.measure_event(set_lac_routes(&[victim], true))?;
    let deadline = Instant::now() + REACHABILITY_TIMEOUT;
    while member(&fixture.bed, victim)?.no_way_to_lacs && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    let back = member(&fixture.bed, victim)?;
    if back.no_way_to_lacs || back.groups > 0 {
        fixture.violation(format!("with its route restored, and without an operator command: {back:?}"));
    }
    fixture.restore()?;
    fixture.measure_event(|bed| undrain_node(bed, victim))?;
    fixture.restore()
}

/// Returns an action that removes or restores these nodes' routes to the LACs. The core stays reachable and
/// announces a default route.
fn set_lac_routes(nodes: &[u8], up: bool) -> impl FnOnce(&mut ChaosLab) -> Result<()> {
    move |bed: &mut ChaosLab| {
        bed.set_inter_router_link(up)?;
        nodes.iter().try_for_each(|node| bed.set_router_link(1, *node, up))
    }
}

/// How many groups each node owns.
pub(super) fn groups_by_node(bed: &ChaosLab) -> Result<BTreeMap<u8, u32>> {
    let nodes = bed.cluster_view()?.nodes.into_iter();
    Ok(nodes.map(|member| (member.id, member.groups)).collect())
}

/// Reports a violation if groups have moved although `why_not` was the case.
pub(super) fn expect_same_groups(
    fixture: &mut ChaosFixture,
    before: &BTreeMap<u8, u32>,
    why_not: &str,
) -> Result<()> {
    let after = groups_by_node(&fixture.bed)?;
    if after != *before {
        fixture.violation(format!("{why_not}, and groups moved: {before:?}, then {after:?}"));
    }
    Ok(())
}

/// Returns a node's entry in the cluster status.
pub(super) fn member(bed: &ChaosLab, id: u8) -> Result<MemberStatus> {
    let found = bed.cluster_view()?.nodes.into_iter().find(|member| member.id == id);
    found.ok_or_else(|| Error::Unmet(format!("cluster status does not name node {id}")))
}

/// A node returns, and the routers rehash half of all flows. No group may change its owner.
pub(crate) fn ecmp_return(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.least_loaded_follower()?;
    fixture.bed.node(victim)?.terminate()?;
    fixture.bed.wait_routes()?;
    let before = fixture.bed.cluster_view()?;
    fixture.measure_event(|bed| {
        bed.node(victim)?.start()?;
        bed.wait_routes()
    })?;
    let after = fixture.bed.cluster_view()?;
    for member in &after.nodes {
        let previous = before.nodes.iter().find(|other| other.id == member.id);
        if previous.is_some_and(|previous| previous.groups != member.groups) {
            fixture.violation(format!("ownership moved to or from node {}", member.id));
        }
    }
    fixture.restore()
}

pub(crate) fn lossy(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.measure_event_for(PHASE_DURATION, |bed| {
        bed.mesh.impair_all(LOSSY_LINK);
        Ok(())
    })?;
    let victim = fixture.owner()?;
    fixture.measure_event(|bed| bed.node(victim)?.kill())?;
    fixture.restore()
}

pub(crate) fn slow_disk(fixture: &mut ChaosFixture) -> Result<()> {
    for victim in [fixture.leader()?, fixture.least_loaded_follower()?] {
        fixture.measure_event_for(PHASE_DURATION, |bed| {
            bed.node(victim)?.inject_fault(ProcessFault::SlowDisk)
        })?;
        fixture.measure_event(|bed| bed.node(victim)?.clear_faults())?;
        fixture.restore()?;
    }
    Ok(())
}
