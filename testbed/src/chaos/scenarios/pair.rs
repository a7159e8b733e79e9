//! Scenarios for two nodes without a third voter (witness), and for `cluster promote`, which turns a
//! surviving node into a one-member cluster.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_host::command::run;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::excuses::Excuse;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::ChaosLab;

use super::restart::{self, CALL_RATE, undrain_node};
use super::steps::isolate;
use super::upgrade;

/// Longer than the 31 s after which a LAC gives up a tunnel.
const OUTAGE: Duration = Duration::from_secs(45);
/// Long enough for a node without a quorum to start acknowledging and discarding control messages
/// (ride-through).
const BRIEF: Duration = Duration::from_secs(8);

/// Kills the leader and promotes the follower. Once the former leader has rejoined, does the reverse.
pub(crate) fn promote_each(fixture: &mut ChaosFixture) -> Result<()> {
    let (leader, follower) = (fixture.leader()?, fixture.least_loaded_follower()?);
    promote_survivor(fixture, follower, OUTAGE)?;
    promote_survivor(fixture, leader, BRIEF)
}

/// The survivor is partitioned first, so it lacks the calls that the majority has answered since.
pub(crate) fn promote_one_of_three(fixture: &mut ChaosFixture) -> Result<()> {
    let survivor = fixture.least_loaded_follower()?;
    inject_and_clear_calls(fixture, BRIEF, |bed| isolate(bed, survivor))?;
    promote_survivor(fixture, survivor, OUTAGE)?;
    match fixture.bed.sum_counters(|name| name == "tunnels_caught_up_total")? {
        0 => Err(Error::Unmet("no tunnel had to catch up on the survivor".into())),
        _ => Ok(()),
    }
}

/// Node 2 is promoted while node 1 still runs behind a partition. When the partition heals, node 1 must exit
/// as obsolete despite its lower ID.
pub(crate) fn promote_one_in_partition(fixture: &mut ChaosFixture) -> Result<()> {
    lose_quorum(fixture, BRIEF, |bed| isolate(bed, 2))?;
    inject_and_clear_calls(fixture, OUTAGE, |bed| promote(bed, 2))?;
    fixture.measure_event(|bed| heal(bed, 1))?;
    add_again(fixture, 2, 1)?;
    fixture.restore()
}

/// Both nodes are promoted and answer calls. When the partition heals, node 2 must exit as obsolete, although
/// it was promoted later.
pub(crate) fn promote_both_in_partition(fixture: &mut ChaosFixture) -> Result<()> {
    inject_and_clear_calls(fixture, BRIEF, |bed| {
        isolate(bed, 2)?;
        promote(bed, 1)?;
        promote(bed, 2)?;
        bed.wait_routes()
    })?;
    inject_and_clear_calls(fixture, BRIEF, |bed| heal(bed, 2))?;
    // As a one-member cluster, node 2 could run alone. It must still refuse to serve when it restarts out of
    // node 1's reach.
    isolate(&mut fixture.bed, 2)?;
    start_obsolete(&mut fixture.bed, 2)?;
    let announcing = fixture.bed.router(1).nodes_for(&holdfast_lab::cluster::ANYCAST.to_string())?;
    if announcing != [1] {
        fixture.violation(format!("the LACs' router sends to the nodes {announcing:?}"));
    }
    fixture.bed.mesh.heal();
    fixture.expect_new_calls()?;
    add_again(fixture, 1, 2)?;
    fixture.restore()
}

/// Upgrades from the previous release as the package does. The promoted node must still be able to roll back.
pub(crate) fn upgrade(fixture: &mut ChaosFixture) -> Result<()> {
    let [old, new] = fixture.bed.programs()?;
    let version = upgrade::wait_table_version(&fixture.bed, |version| version > 1)?;
    fixture.bed.nodes.values_mut().for_each(|node| node.set_program(&new));
    restart::together(fixture)?;
    promote_survivor(fixture, 1, BRIEF)?;
    for (id, program) in [(1, &old), (2, &old), (2, &new), (1, &new)] {
        upgrade::replace_binary(fixture, id, program, version)?;
    }
    if version < COMMAND_VERSION {
        upgrade::finalize(fixture)?;
    }
    upgrade::wait_table_version(&fixture.bed, |found| found == COMMAND_VERSION).map(drop)
}

/// Restarts both nodes in turn, then follows the manual's procedure for a reboot: remove the node, stop it,
/// start it and add it again.
pub(crate) fn maintenance(fixture: &mut ChaosFixture) -> Result<()> {
    inject_and_clear_calls(fixture, BRIEF, |bed| restart::restart_all_in_turn(bed).map(drop))?;
    fixture.restore()?;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        retry(|| command(bed, 1, &["remove", "2"]))?;
        bed.node(2)?.terminate()
    })?;
    fixture.measure_event_under_load(CALL_RATE, |bed| start_and_add(bed, 1, 2))?;
    fixture.restore()
}

/// All other hosts lose power. After the promotion they return with their old data.
fn promote_survivor(fixture: &mut ChaosFixture, survivor: u8, outage: Duration) -> Result<()> {
    let lost: Vec<u8> = fixture.bed.nodes.keys().copied().filter(|id| *id != survivor).collect();
    lose_quorum(fixture, outage, |bed| lost.iter().try_for_each(|id| power_off(bed, *id)))?;
    let mut elapsed = Duration::ZERO;
    fixture.measure_event(|bed| {
        let start = Instant::now();
        promote(bed, survivor)?;
        elapsed = start.elapsed();
        Ok(())
    })?;
    fixture.note(format!(
        "node {survivor} was promoted after {} s; the command took {:.1} s",
        outage.as_secs(),
        elapsed.as_secs_f64()
    ));
    fixture.bed.heal()?;
    for id in lost {
        fixture.measure_event(|bed| start_obsolete(bed, id))?;
        add_again(fixture, survivor, id)?;
    }
    fixture.restore()
}

/// Injects a fault that leaves no majority.
fn lose_quorum(
    fixture: &mut ChaosFixture,
    time: Duration,
    action: impl FnOnce(&mut ChaosLab) -> Result<()>,
) -> Result<()> {
    fixture.begin_excuse(Excuse::NoQuorum)?;
    inject_and_clear_calls(fixture, time, action)?;
    fixture.end_excuse()
}

/// Injects a fault, and clears the new calls afterwards, because the node that carries on may not know them.
fn inject_and_clear_calls(
    fixture: &mut ChaosFixture,
    time: Duration,
    action: impl FnOnce(&mut ChaosLab) -> Result<()>,
) -> Result<()> {
    fixture.measure_event_for(time, action)?;
    fixture.hang_up_spare_calls()
}

fn power_off(bed: &mut ChaosLab, id: u8) -> Result<()> {
    isolate(bed, id)?;
    let node = bed.node(id)?;
    node.kill_speaker();
    node.kill()
}

fn heal(bed: &mut ChaosLab, loser: u8) -> Result<()> {
    let (_, printed) = bed.node(loser)?.log_since(usize::MAX);
    bed.mesh.heal();
    expect_obsolete(bed, loser, printed)
}

fn start_obsolete(bed: &mut ChaosLab, id: u8) -> Result<()> {
    let (_, printed) = bed.node(id)?.log_since(usize::MAX);
    bed.node(id)?.spawn()?;
    expect_obsolete(bed, id, printed)
}

fn expect_obsolete(bed: &mut ChaosLab, id: u8, printed: usize) -> Result<()> {
    match bed.node(id)?.wait_failed_exit(printed)? {
        log if log.contains("this node's data is obsolete") => Ok(()),
        log => Err(Error::Unmet(format!("node {id} has exited for another reason:\n{log}"))),
    }
}

fn add_again(fixture: &mut ChaosFixture, survivor: u8, id: u8) -> Result<()> {
    let file = config(&fixture.bed, id);
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.replace("\n[cluster]\n", "\n[cluster]\njoin = true\n"))?;
    fixture.measure_event_under_load(CALL_RATE, |bed| start_and_add(bed, survivor, id))?;
    Ok(fs::write(file, text)?)
}

fn start_and_add(bed: &mut ChaosLab, member: u8, id: u8) -> Result<()> {
    bed.node(id)?.spawn()?;
    retry(|| command(bed, member, &["add", &id.to_string()]))?;
    bed.node(id)?.wait_ready()?;
    undrain_node(bed, id)
}

fn promote(bed: &ChaosLab, id: u8) -> Result<()> {
    command(bed, id, &["promote", "--force"])?;
    Ok(())
}

fn command(bed: &ChaosLab, id: u8, arguments: &[&str]) -> holdfast_host::Result<String> {
    let program = bed.programs().map_or_else(|_| bed.program().to_owned(), |[_, new]| new);
    let mut command = bed.nodes[&id].namespace.command(program);
    run(command.arg("cluster").args(arguments).arg("--config").arg(config(bed, id)))
}

fn config(bed: &ChaosLab, id: u8) -> PathBuf {
    bed.directory().join(format!("node{id}/holdfast.toml"))
}
