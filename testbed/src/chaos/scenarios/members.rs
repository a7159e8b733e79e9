//! Scenarios that add, remove and replace cluster members.

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;

use super::restart::{CALL_RATE, undrain_node};
use super::steps::node_ids;

/// Adds two nodes, then removes them.
pub(crate) fn grow_and_shrink(fixture: &mut ChaosFixture) -> Result<()> {
    let new_ids = [next_id(fixture), next_id(fixture) + 1];
    for id in new_ids {
        join(fixture, id)?;
    }
    new_ids.into_iter().rev().try_for_each(|id| leave(fixture, id))
}

/// Kills a node permanently and replaces it with a new one.
pub(super) fn replace(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    let new_id = next_id(fixture);
    fixture.measure_event(|bed| bed.node(victim)?.kill())?;
    leave(fixture, victim)?;
    join(fixture, new_id)
}

fn next_id(fixture: &ChaosFixture) -> u8 {
    fixture.bed.nodes.keys().last().map_or(1, |last| last + 1)
}

/// Starts a new node, adds it as a Raft voter and moves some of the tunnel groups to it.
fn join(fixture: &mut ChaosFixture, id: u8) -> Result<()> {
    let mut members = node_ids(&fixture.bed);
    members.push(id);
    reload_with(fixture, &members)?;
    fixture.bed.start_joining_node(id, &members)?;
    let leader = fixture.leader()?;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        bed.node(leader)?.run_cli(&["cluster", "add", &id.to_string()])?;
        bed.node(id)?.wait_ready()
    })?;
    fixture.bed.set_members(&members)?;
    fixture.measure_event_under_load(CALL_RATE, |bed| undrain_node(bed, id))?;
    fixture.restore()
}

/// Removes a node, running or not, from the cluster and the lab.
fn leave(fixture: &mut ChaosFixture, id: u8) -> Result<()> {
    let leader = fixture.leader()?;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        bed.node(leader)?.run_cli(&["cluster", "remove", &id.to_string()])?;
        Ok(())
    })?;
    fixture.bed.remove_node(id)?;
    let members = node_ids(&fixture.bed);
    reload_with(fixture, &members)?;
    fixture.restore()
}

/// Reloads each node in turn with the new member list.
fn reload_with(fixture: &mut ChaosFixture, members: &[u8]) -> Result<()> {
    fixture.bed.set_members(members)?;
    for id in node_ids(&fixture.bed) {
        fixture.measure_event_under_load(CALL_RATE, |bed| {
            let report = bed.node(id)?.run_cli(&["reload"])?;
            let applied = report["applied"].as_array().into_iter().flatten();
            let mut texts = applied.filter_map(|text| text.as_str());
            texts
                .any(|text| text.starts_with("member "))
                .ok_or_else(|| Error::Unmet(format!("node {id} did not apply the new member list: {report}")))
        })?;
    }
    Ok(())
}
