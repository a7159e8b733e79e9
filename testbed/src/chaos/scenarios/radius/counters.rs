//! Scenarios for traffic counters with lost disks, damaged files and absent members. The standing checks,
//! which run alongside every scenario, compare each accounting Stop with the forwarded traffic. A scenario
//! therefore only has to put more traffic at risk than those checks tolerate losing.

use std::net::Ipv4Addr;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use holdfast_lab::cluster::disks::AUTOMATIC;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::features::radius::{COA_PORT, name_of};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::process_faults::ProcessFault;
use holdfast_lab::cluster::topology::{ChaosLab, POOL};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{AccountingRecord, SECRET};
use holdfast_lab::load_generator::{Command, HangUpMethod};
use holdfast_lab::radclient;

use super::{record_checks, subscriber_records, wait_until};
use crate::chaos::scenarios::restart::move_groups;

/// More than three of the intervals at which nodes report their counters to each other. The checks tolerate
/// the loss of one interval per failure.
const TRAFFIC_DURATION: Duration = Duration::from_secs(18);
/// This long after a node's return, the standing checks again expect Stops to include the traffic that it
/// counted.
const REJOIN_TIME: Duration = Duration::from_secs(12);
const IDLE_TIMEOUT_S: u32 = 8;

/// A node loses its disk after the first Interim-Updates, and a node with a new ID takes its place.
pub fn new_id(stage: &mut ChaosFixture) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    wait_until(stage, "Interim-Updates for half of the sessions", |stage| {
        let records = open_session_records(stage)?;
        let interims = records
            .iter()
            .filter(|record| record["Acct-Status-Type"] == "Interim-Update");
        Ok(2 * interims.count() >= stage.setting.sessions as usize)
    })?;
    stage.bed.node(victim)?.kill()?;
    let new = stage.bed.replace_node(victim)?;
    end_on(stage, new)
}

/// Each node in turn loses its disk and rejoins under its old ID, so that no original file is left.
pub fn automatic(stage: &mut ChaosFixture) -> Result<()> {
    let nodes = begin(stage)?;
    restart_all_with(stage, "[cluster]\n", AUTOMATIC)?;
    for victim in nodes {
        sleep(TRAFFIC_DURATION);
        stage.bed.node(victim)?.kill()?;
        stage.bed.replace_disk(victim)?;
        stage.restore()?;
    }
    end(stage)?;
    restart_all_with(stage, AUTOMATIC, "[cluster]\n")
}

/// A node shuts down cleanly, so no loss is tolerated, and restarts with truncated counter files.
pub fn truncated(stage: &mut ChaosFixture) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    sleep(TRAFFIC_DURATION / 3);
    stage.bed.node(victim)?.terminate()?;
    stage.bed.truncate_counters(victim)?;
    restore_and_undrain(stage, victim)?;
    sleep(REJOIN_TIME);
    end(stage)
}

/// A node dies just before another one returns, which then sends Stops.
pub fn absent(stage: &mut ChaosFixture) -> Result<()> {
    let [victim, absent, _] = begin(stage)?;
    stage.bed.node(absent)?.terminate()?;
    sleep(TRAFFIC_DURATION);
    stage.bed.node(victim)?.kill()?;
    stage.bed.node(absent)?.start()?;
    end_on(stage, absent)
}

/// The only node that forwards has a full disk, and is then killed.
pub fn full_disk(stage: &mut ChaosFixture) -> Result<()> {
    killed_with(stage, ProcessFault::FullDisk)
}

/// Like [`full_disk`] with a stalled disk, which also stops the node's session table.
pub fn stalled_disk(stage: &mut ChaosFixture) -> Result<()> {
    killed_with(stage, ProcessFault::StalledDisk)
}

/// The only forwarding node is partitioned from the owners, and busy sessions must not time out. Afterwards,
/// idle sessions must time out although that node is dead.
pub fn idle(stage: &mut ChaosFixture) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    forward_only_through(stage, victim, |bed| {
        bed.mesh.drop_from(victim);
        bed.mesh.drop_to(victim);
        Ok(())
    })?;
    stage.restore()?;
    expect_all_online(stage)?;
    stage.simulator.request(&Command::Ping {
        interval_ms: 0,
        host: None,
        fast_sessions: 0,
        fast_interval_us: 0,
    })?;
    stage.bed.node(victim)?.kill()?;
    wait_until(stage, "the idle timeouts", |stage| {
        Ok(open_session_records(stage)?.is_empty())
    })?;
    restore_and_undrain(stage, victim)
}

/// Two nodes are upgraded, one of them with damaged counter files, and are rolled back. Half of the sessions
/// end before the rollback, the rest after it.
pub fn mixed(stage: &mut ChaosFixture) -> Result<()> {
    let ([previous, new], [first, second, _]) = (stage.bed.programs()?, begin(stage)?);
    let switch = |stage: &mut ChaosFixture, id, program: &Path, is_damaged| {
        sleep(TRAFFIC_DURATION / 3);
        stage.bed.node(id)?.terminate()?;
        if is_damaged {
            stage.bed.truncate_counters(id)?;
        }
        stage.bed.node(id)?.set_program(program);
        restore_and_undrain(stage, id)
    };
    switch(stage, first, &new, false)?;
    switch(stage, second, &new, true)?;
    switch(stage, first, &previous, false)?;
    switch(stage, first, &new, false)?;
    sleep(REJOIN_TIME);
    expect_all_online(stage)?;
    hang_up_from(stage, stage.setting.sessions / 2)?;
    switch(stage, first, &previous, false)?;
    switch(stage, second, &previous, false)?;
    sleep(REJOIN_TIME);
    hang_up_from(stage, 0)
}

/// Stops the HELLOs and returns the first three nodes.
fn begin(stage: &mut ChaosFixture) -> Result<[u8; 3]> {
    // Each HELLO adds a Raft log entry. These would slow down the restarts, and use up the log's reserved
    // space on a full disk.
    stage.simulator.request(&Command::Probe {
        interval_ms: 0,
        repeat_ms: 0,
    })?;
    let nodes: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    expect_that(nodes.len() >= 3, || "this scenario needs three nodes".into())?;
    Ok([nodes[0], nodes[1], nodes[2]])
}

fn end(stage: &mut ChaosFixture) -> Result<()> {
    expect_all_online(stage)?;
    hang_up_from(stage, 0)?;
    stage.restore()
}

/// Drains the other nodes in turn, so that this node sends most of the Stops.
fn end_on(stage: &mut ChaosFixture, owner: u8) -> Result<()> {
    let others = Vec::from_iter(stage.bed.nodes.keys().copied().filter(|id| *id != owner));
    move_groups(&mut stage.bed, "undrain", owner, |groups| groups > 0)?;
    for id in &others {
        if stage.bed.node(*id)?.pid().is_some() {
            move_groups(&mut stage.bed, "drain", *id, |groups| groups == 0)?;
        }
    }
    end(stage)?;
    others
        .into_iter()
        .try_for_each(|id| restore_and_undrain(stage, id))
}

fn killed_with(stage: &mut ChaosFixture, ailment: ProcessFault) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    forward_only_through(stage, victim, |bed| bed.node(victim)?.inject_fault(ailment))?;
    stage.bed.node(victim)?.kill()?;
    // Otherwise the keeper process, which holds the counters across a restart, would hide that the node never
    // reported them to the other members.
    stage.bed.truncate_counters(victim)?;
    restore_and_undrain(stage, victim)?;
    end(stage)
}

/// Sets a short idle timeout by CoA, then routes all traffic through a drained, faulty node for longer than
/// that timeout.
fn forward_only_through(
    stage: &mut ChaosFixture,
    node: u8,
    fault: impl FnOnce(&mut ChaosLab) -> Result<()>,
) -> Result<()> {
    move_groups(&mut stage.bed, "drain", node, |groups| groups == 0)?;
    for subscriber in 0..stage.setting.sessions {
        let change = format!("User-Name={},Idle-Timeout={IDLE_TIMEOUT_S}", name_of(subscriber));
        let target = (Ipv4Addr::new(10, 2, node, 2), COA_PORT).into();
        let reply = radclient::send_with_retries(&stage.bed.core, target, "coa", &change, SECRET, 10)?;
        expect_that(reply.contains("Received CoA-ACK"), || reply.clone())?;
    }
    let route = |bed: &ChaosLab, verb| -> Result<()> {
        // Use a separate routing table, because the nodes announce routes that are more specific than the
        // pool.
        let router = &bed.router(2).namespace;
        router.ip(&format!("route {verb} {POOL} via 10.2.{node}.2 table 100"))?;
        router.ip(&format!("rule {verb} iif core lookup 100"))?;
        bed.route_lacs_to(verb, node)
    };
    route(&stage.bed, "add")?;
    let outcome = fault(&mut stage.bed).map(|()| sleep(TRAFFIC_DURATION));
    route(&stage.bed, "del").and(outcome)
}

fn restart_all_with(stage: &mut ChaosFixture, old: &str, new: &str) -> Result<()> {
    for id in Vec::from_iter(stage.bed.nodes.keys().copied()) {
        stage.bed.node(id)?.terminate()?;
        stage
            .bed
            .node(id)?
            .edit_configuration(|text| text.replace(old, new))?;
        restore_and_undrain(stage, id)?;
    }
    Ok(())
}

fn restore_and_undrain(stage: &mut ChaosFixture, node: u8) -> Result<()> {
    stage.restore()?;
    stage.bed.command_cluster("undrain", node)
}

fn expect_all_online(stage: &mut ChaosFixture) -> Result<()> {
    let (report, all) = (stage.simulator.report()?, stage.setting.sessions);
    if report.sessions_open != u64::from(all) {
        stage.violation(format!(
            "only {} of {all} busy sessions are left: {:?}",
            report.sessions_open, report.losses
        ));
    }
    Ok(())
}

/// Ends the sessions from this number on, and waits for their Stops.
fn hang_up_from(stage: &mut ChaosFixture, from: u32) -> Result<()> {
    stage.simulator.request(&Command::HangUp {
        from,
        sessions: None,
        by: HangUpMethod::Disconnect,
    })?;
    wait_until(stage, "the Stops", |stage| {
        Ok(record_checks::open(&open_session_records(stage)?).len() <= from as usize)
    })
}

fn open_session_records(stage: &ChaosFixture) -> Result<Vec<AccountingRecord>> {
    // Callers poll this, and reading all records is expensive.
    sleep(Duration::from_millis(200));
    let records = subscriber_records(stage)?;
    let open = record_checks::open(&records);
    Ok(records
        .iter()
        .filter(|record| open.contains(&record["Acct-Session-Id"].as_str()))
        .cloned()
        .collect())
}
