//! Scenarios that add, remove and replace cluster members.

use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;

use super::restart::{CALL_RATE, move_groups};

/// Adds two nodes, then removes them.
pub fn grow_and_shrink(stage: &mut ChaosFixture) -> Result<()> {
    let newcomers = [next_id(stage), next_id(stage) + 1];
    for id in newcomers {
        join(stage, id)?;
    }
    newcomers.into_iter().rev().try_for_each(|id| leave(stage, id))
}

/// Kills a node permanently and replaces it with a new one.
pub fn replace(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    let newcomer = next_id(stage);
    stage.measure_event(|bed| bed.node(victim)?.kill())?;
    leave(stage, victim)?;
    join(stage, newcomer)
}

fn next_id(stage: &ChaosFixture) -> u8 {
    stage.bed.nodes.keys().last().map_or(1, |last| last + 1)
}

/// Starts a new node, adds it as a Raft voter and moves some of the tunnel groups to it.
fn join(stage: &mut ChaosFixture, id: u8) -> Result<()> {
    let mut members: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    members.push(id);
    reload_with(stage, &members)?;
    stage.bed.start_joining_node(id, &members)?;
    let leader = stage.leader()?;
    stage.measure_event_under_load(CALL_RATE, |bed| {
        bed.node(leader)?.run_cli(&["cluster", "add", &id.to_string()])?;
        bed.node(id)?.wait_ready()
    })?;
    stage.bed.set_members(&members)?;
    stage.measure_event_under_load(CALL_RATE, |bed| {
        move_groups(bed, "undrain", id, |groups| groups > 0)
    })?;
    stage.restore()
}

/// Removes a node, running or not, from the cluster and the lab.
fn leave(stage: &mut ChaosFixture, id: u8) -> Result<()> {
    let leader = stage.leader()?;
    stage.measure_event_under_load(CALL_RATE, |bed| {
        bed.node(leader)?
            .run_cli(&["cluster", "remove", &id.to_string()])?;
        Ok(())
    })?;
    stage.bed.remove_node(id)?;
    let members: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    reload_with(stage, &members)?;
    stage.restore()
}

/// Reloads each node in turn with the new member list.
fn reload_with(stage: &mut ChaosFixture, members: &[u8]) -> Result<()> {
    stage.bed.set_members(members)?;
    let nodes: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    for id in nodes {
        stage.measure_event_under_load(CALL_RATE, |bed| {
            let report = bed.node(id)?.run_cli(&["reload"])?;
            let applied = report["applied"].as_array().into_iter().flatten();
            let mut texts = applied.filter_map(|text| text.as_str());
            match texts.any(|text| text.starts_with("member ")) {
                true => Ok(()),
                false => Err(Error::Unmet(format!("node {id} took no members over: {report}"))),
            }
        })?;
    }
    Ok(())
}
