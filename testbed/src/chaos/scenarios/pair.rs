//! Two nodes without a witness, and `cluster promote`.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_host::command::run;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::Stage;
use holdfast_lab::cluster::topology::Bed;

use super::restart::{self, CALL_RATE, order};
use super::upgrade;

/// Longer than the 31 s after which a LAC gives up a tunnel.
const OUTAGE: Duration = Duration::from_secs(45);
/// Long enough for ride-through to discard messages.
const BRIEF: Duration = Duration::from_secs(8);

/// The leader dies, and after its return the other node, so each is promoted once.
pub fn promote_each(stage: &mut Stage) -> Result<()> {
    let (leader, follower) = (stage.leader()?, stage.bystander()?);
    survive(stage, follower, OUTAGE)?;
    survive(stage, leader, BRIEF)
}

/// The survivor is partitioned first, so it lacks the calls that the majority has answered since.
pub fn promote_one_of_three(stage: &mut Stage) -> Result<()> {
    let survivor = stage.bystander()?;
    disturb(stage, BRIEF, |bed| partition(bed, survivor))?;
    survive(stage, survivor, OUTAGE)?;
    match stage.bed.counted(|name| name == "tunnels_caught_up_total")? {
        0 => Err(Error::Unmet(
            "the survivor lacked no message of any tunnel".into(),
        )),
        _ => Ok(()),
    }
}

/// Node 2 is promoted although node 1 runs. It must win despite its higher ID.
pub fn mistake_on_one_side(stage: &mut Stage) -> Result<()> {
    disturb(stage, BRIEF, |bed| partition(bed, 2))?;
    disturb(stage, OUTAGE, |bed| promote(bed, 2))?;
    expect_new_calls(stage)?;
    stage.event(|bed| heal(bed, 1))?;
    add_again(stage, 2, 1)?;
    stage.restore()
}

/// Both nodes are promoted and answer calls. Node 1 must win, although node 2 was promoted later.
pub fn mistake_on_both_sides(stage: &mut Stage) -> Result<()> {
    disturb(stage, BRIEF, |bed| {
        partition(bed, 2)?;
        promote(bed, 1)?;
        promote(bed, 2)?;
        bed.wait_routes()
    })?;
    disturb(stage, BRIEF, |bed| heal(bed, 2))?;
    // Node 2 needs no quorum, and must still not serve when it restarts out of node 1's reach.
    partition(&mut stage.bed, 2)?;
    start_obsolete(&mut stage.bed, 2)?;
    let announcing = stage
        .bed
        .router(1)
        .nodes_for(&holdfast_lab::cluster::ANYCAST.to_string())?;
    if announcing != [1] {
        stage.breach(format!("the LACs' router sends to the nodes {announcing:?}"));
    }
    stage.bed.mesh.heal();
    expect_new_calls(stage)?;
    add_again(stage, 1, 2)?;
    stage.restore()
}

/// Upgrades from the previous release as the package does. The promoted node must still be able to roll back.
pub fn upgrade(stage: &mut Stage) -> Result<()> {
    let [old, new] = stage.bed.programs()?;
    let version = upgrade::wait_raised(&stage.bed, |version| version > 1)?;
    stage
        .bed
        .nodes
        .values_mut()
        .for_each(|node| node.set_program(&new));
    restart::together(stage)?;
    survive(stage, 1, Duration::ZERO)?;
    for (id, program) in [(1, &old), (2, &old), (2, &new), (1, &new)] {
        upgrade::replace(stage, id, program, version)?;
    }
    upgrade::finalize(stage)?;
    upgrade::wait_raised(&stage.bed, |found| found > version).map(drop)
}

/// The manual's procedure for a reboot.
pub fn maintenance(stage: &mut Stage) -> Result<()> {
    disturb(stage, BRIEF, |bed| restart::all_in_turn(bed).map(drop))?;
    stage.restore()?;
    stage.event_under_load(CALL_RATE, |bed| {
        retry(|| command(bed, 1, &["remove", "2"]))?;
        bed.node(2)?.terminate()
    })?;
    expect_new_calls(stage)?;
    stage.event_under_load(CALL_RATE, |bed| start_and_add(bed, 1, 2))?;
    stage.restore()
}

/// All other hosts lose power. After the promotion they return with their old data.
fn survive(stage: &mut Stage, survivor: u8, outage: Duration) -> Result<()> {
    let lost: Vec<u8> = stage
        .bed
        .nodes
        .keys()
        .copied()
        .filter(|id| *id != survivor)
        .collect();
    disturb(stage, outage, |bed| {
        lost.iter().try_for_each(|id| power_off(bed, *id))
    })?;
    let mut took = Duration::ZERO;
    stage.event(|bed| {
        let begun = Instant::now();
        promote(bed, survivor)?;
        took = begun.elapsed();
        Ok(())
    })?;
    stage.note(format!(
        "node {survivor} was promoted after {} s; the command took {:.1} s",
        outage.as_secs(),
        took.as_secs_f64()
    ));
    expect_new_calls(stage)?;
    stage.bed.heal()?;
    for id in lost {
        stage.event(|bed| start_obsolete(bed, id))?;
        add_again(stage, survivor, id)?;
    }
    stage.restore()
}

/// Injects a fault during which a node in ride-through may discard calls. The simulated LACs have no call
/// timeout, so those calls are cleared afterwards.
fn disturb(stage: &mut Stage, time: Duration, action: impl FnOnce(&mut Bed) -> Result<()>) -> Result<()> {
    stage.event_for(time, action)?;
    stage.dismiss()
}

fn partition(bed: &mut Bed, id: u8) -> Result<()> {
    bed.mesh.mute(id);
    bed.mesh.deafen(id);
    Ok(())
}

fn power_off(bed: &mut Bed, id: u8) -> Result<()> {
    partition(bed, id)?;
    let node = bed.node(id)?;
    node.kill_speaker();
    node.kill()
}

fn heal(bed: &mut Bed, loser: u8) -> Result<()> {
    let (_, printed) = bed.node(loser)?.printed_since(usize::MAX);
    bed.mesh.heal();
    expect_obsolete(bed, loser, printed)
}

fn start_obsolete(bed: &mut Bed, id: u8) -> Result<()> {
    let (_, printed) = bed.node(id)?.printed_since(usize::MAX);
    bed.node(id)?.spawn()?;
    expect_obsolete(bed, id, printed)
}

fn expect_obsolete(bed: &mut Bed, id: u8, printed: usize) -> Result<()> {
    match bed.node(id)?.wait_refusal(printed)? {
        log if log.contains("this node's data is obsolete") => Ok(()),
        log => Err(Error::Unmet(format!(
            "node {id} has exited for another reason:\n{log}"
        ))),
    }
}

/// One call per tunnel must come up.
fn expect_new_calls(stage: &mut Stage) -> Result<()> {
    let before = stage.simulator.report()?.sessions_failed;
    stage.event(|_| Ok(()))?;
    match stage.simulator.report()?.sessions_failed - before {
        0 => {}
        failed => stage.breach(format!("{failed} new calls failed on the remaining node")),
    }
    Ok(())
}

fn add_again(stage: &mut Stage, survivor: u8, id: u8) -> Result<()> {
    let file = config(&stage.bed, id);
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.replace("\n[cluster]\n", "\n[cluster]\njoin = true\n"))?;
    stage.event_under_load(CALL_RATE, |bed| start_and_add(bed, survivor, id))?;
    Ok(fs::write(file, text)?)
}

fn start_and_add(bed: &mut Bed, member: u8, id: u8) -> Result<()> {
    bed.node(id)?.spawn()?;
    retry(|| command(bed, member, &["add", &id.to_string()]))?;
    bed.node(id)?.wait_ready()?;
    order(bed, "undrain", id, |groups| groups > 0)
}

fn promote(bed: &Bed, id: u8) -> Result<()> {
    command(bed, id, &["promote", "--force"])?;
    Ok(())
}

fn command(bed: &Bed, id: u8, arguments: &[&str]) -> holdfast_host::Result<String> {
    let program = bed
        .programs()
        .map_or_else(|_| bed.program().to_owned(), |[_, new]| new);
    let mut command = bed.nodes[&id].namespace.command(program);
    run(command
        .arg("cluster")
        .args(arguments)
        .arg("--config")
        .arg(config(bed, id)))
}

fn config(bed: &Bed, id: u8) -> PathBuf {
    bed.folder().join(format!("node{id}/holdfast.toml"))
}
