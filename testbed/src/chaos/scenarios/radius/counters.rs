//! Scenarios for traffic counters with lost disks, damaged files and absent members. The standing checks
//! compare each Stop with the forwarded traffic, so a scenario only has to put more traffic at risk than
//! those checks tolerate losing.

use std::net::Ipv4Addr;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use holdfast_lab::cluster::disks::AUTOMATIC;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::features::radius::{COA_PORT, name_of};
use holdfast_lab::cluster::fixture::Stage;
use holdfast_lab::cluster::process_faults::Ailment;
use holdfast_lab::cluster::topology::{Bed, POOL};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{Record, SECRET};
use holdfast_lab::load_generator::{Command, HangUp};
use holdfast_lab::radclient;

use super::{of_subscribers, record_checks, until};
use crate::chaos::scenarios::restart::order;

/// More than three reporting intervals. The checks tolerate the loss of one interval per failure.
const TRAFFIC: Duration = Duration::from_secs(18);
/// This long after a node's return, the standing checks require its counters again.
const BACK: Duration = Duration::from_secs(12);
const IDLE_TIMEOUT_S: u32 = 8;

/// A node loses its disk after the first Interim-Updates, and a node with a new ID takes its place.
pub fn new_id(stage: &mut Stage) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    until(stage, "Interim-Updates for half of the sessions", |stage| {
        let records = of_open_sessions(stage)?;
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
pub fn automatic(stage: &mut Stage) -> Result<()> {
    let nodes = begin(stage)?;
    restart_all_with(stage, "[cluster]\n", AUTOMATIC)?;
    for victim in nodes {
        sleep(TRAFFIC);
        stage.bed.node(victim)?.kill()?;
        stage.bed.replace_disk(victim)?;
        stage.restore()?;
    }
    end(stage)?;
    restart_all_with(stage, AUTOMATIC, "[cluster]\n")
}

/// A node shuts down cleanly, so no loss is tolerated, and restarts with truncated counter files.
pub fn truncated(stage: &mut Stage) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    sleep(TRAFFIC / 3);
    stage.bed.node(victim)?.terminate()?;
    stage.bed.truncate_counters(victim)?;
    bring_back(stage, victim)?;
    sleep(BACK);
    end(stage)
}

/// A node dies just before another one returns, which then sends Stops.
pub fn absent(stage: &mut Stage) -> Result<()> {
    let [victim, absent, _] = begin(stage)?;
    stage.bed.node(absent)?.terminate()?;
    sleep(TRAFFIC);
    stage.bed.node(victim)?.kill()?;
    stage.bed.node(absent)?.start()?;
    end_on(stage, absent)
}

/// The only node that forwards has a full disk, and is then killed.
pub fn full_disk(stage: &mut Stage) -> Result<()> {
    killed_with(stage, Ailment::FullDisk)
}

/// Like [`full_disk`] with a stalled disk, which also stops the node's session table.
pub fn stalled_disk(stage: &mut Stage) -> Result<()> {
    killed_with(stage, Ailment::StalledDisk)
}

/// The only forwarding node is partitioned from the owners, and busy sessions must not time out. Afterwards,
/// idle sessions must time out although that node is dead.
pub fn idle(stage: &mut Stage) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    forward_only_through(stage, victim, |bed| {
        bed.mesh.mute(victim);
        bed.mesh.deafen(victim);
        Ok(())
    })?;
    stage.restore()?;
    expect_all_online(stage)?;
    stage.simulator.ask(&Command::Ping {
        interval_ms: 0,
        host: None,
        fast_sessions: 0,
        fast_interval_us: 0,
    })?;
    stage.bed.node(victim)?.kill()?;
    until(stage, "the idle timeouts", |stage| {
        Ok(of_open_sessions(stage)?.is_empty())
    })?;
    bring_back(stage, victim)
}

/// Two nodes are upgraded, one of them with damaged files, and are rolled back. Sessions end in both states.
pub fn mixed(stage: &mut Stage) -> Result<()> {
    let ([previous, new], [first, second, _]) = (stage.bed.programs()?, begin(stage)?);
    let switch = |stage: &mut Stage, id, program: &Path, is_damaged| {
        sleep(TRAFFIC / 3);
        stage.bed.node(id)?.terminate()?;
        if is_damaged {
            stage.bed.truncate_counters(id)?;
        }
        stage.bed.node(id)?.set_program(program);
        bring_back(stage, id)
    };
    switch(stage, first, &new, false)?;
    switch(stage, second, &new, true)?;
    switch(stage, first, &previous, false)?;
    switch(stage, first, &new, false)?;
    sleep(BACK);
    expect_all_online(stage)?;
    hang_up_from(stage, stage.setting.sessions / 2)?;
    switch(stage, first, &previous, false)?;
    switch(stage, second, &previous, false)?;
    sleep(BACK);
    hang_up_from(stage, 0)
}

/// Stops the HELLOs and returns the first three nodes.
fn begin(stage: &mut Stage) -> Result<[u8; 3]> {
    // Each HELLO is a log entry. They would slow down the restarts, and use up the log's reserve on a full disk.
    stage.simulator.ask(&Command::Probe {
        interval_ms: 0,
        repeat_ms: 0,
    })?;
    let nodes: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    expect_that(nodes.len() >= 3, || "this scenario needs three nodes".into())?;
    Ok([nodes[0], nodes[1], nodes[2]])
}

fn end(stage: &mut Stage) -> Result<()> {
    expect_all_online(stage)?;
    hang_up_from(stage, 0)?;
    stage.restore()
}

/// Drains the other nodes in turn, so that this node sends most of the Stops.
fn end_on(stage: &mut Stage, owner: u8) -> Result<()> {
    let others = Vec::from_iter(stage.bed.nodes.keys().copied().filter(|id| *id != owner));
    order(&mut stage.bed, "undrain", owner, |groups| groups > 0)?;
    for id in &others {
        if stage.bed.node(*id)?.pid().is_some() {
            order(&mut stage.bed, "drain", *id, |groups| groups == 0)?;
        }
    }
    end(stage)?;
    others.into_iter().try_for_each(|id| bring_back(stage, id))
}

fn killed_with(stage: &mut Stage, ailment: Ailment) -> Result<()> {
    let [victim, ..] = begin(stage)?;
    forward_only_through(stage, victim, |bed| bed.node(victim)?.inflict(ailment))?;
    stage.bed.node(victim)?.kill()?;
    // Without this, the keeper would make up for the missing reports.
    stage.bed.truncate_counters(victim)?;
    bring_back(stage, victim)?;
    end(stage)
}

/// Sets a short idle timeout by CoA, then routes all traffic through a drained, faulty node for longer than
/// that timeout.
fn forward_only_through(
    stage: &mut Stage,
    node: u8,
    fault: impl FnOnce(&mut Bed) -> Result<()>,
) -> Result<()> {
    order(&mut stage.bed, "drain", node, |groups| groups == 0)?;
    for subscriber in 0..stage.setting.sessions {
        let change = format!("User-Name={},Idle-Timeout={IDLE_TIMEOUT_S}", name_of(subscriber));
        let target = (Ipv4Addr::new(10, 2, node, 2), COA_PORT).into();
        let reply = radclient::repeat(&stage.bed.core, target, "coa", &change, SECRET, 10)?;
        expect_that(reply.contains("Received CoA-ACK"), || reply.clone())?;
    }
    let route = |bed: &Bed, verb| -> Result<()> {
        // Use a separate routing table, because the nodes announce routes that are more specific than the
        // pool.
        let router = &bed.router(2).namespace;
        router.ip(&format!("route {verb} {POOL} via 10.2.{node}.2 table 100"))?;
        router.ip(&format!("rule {verb} iif core lookup 100"))?;
        bed.route_lacs_to(verb, node)
    };
    route(&stage.bed, "add")?;
    let outcome = fault(&mut stage.bed).map(|()| sleep(TRAFFIC));
    route(&stage.bed, "del").and(outcome)
}

fn restart_all_with(stage: &mut Stage, old: &str, new: &str) -> Result<()> {
    for id in Vec::from_iter(stage.bed.nodes.keys().copied()) {
        stage.bed.node(id)?.terminate()?;
        stage
            .bed
            .node(id)?
            .edit_configuration(|text| text.replace(old, new))?;
        bring_back(stage, id)?;
    }
    Ok(())
}

fn bring_back(stage: &mut Stage, node: u8) -> Result<()> {
    stage.restore()?;
    stage.bed.command_cluster("undrain", node)
}

fn expect_all_online(stage: &mut Stage) -> Result<()> {
    let (report, all) = (stage.simulator.report()?, stage.setting.sessions);
    if report.sessions_open != u64::from(all) {
        stage.breach(format!(
            "only {} of {all} busy sessions are left: {:?}",
            report.sessions_open, report.losses
        ));
    }
    Ok(())
}

/// Ends the sessions from this number on, and waits for their Stops.
fn hang_up_from(stage: &mut Stage, from: u32) -> Result<()> {
    stage.simulator.ask(&Command::HangUp {
        from,
        sessions: None,
        by: HangUp::Disconnect,
    })?;
    until(stage, "the Stops", |stage| {
        Ok(record_checks::open(&of_open_sessions(stage)?).len() <= from as usize)
    })
}

fn of_open_sessions(stage: &Stage) -> Result<Vec<Record>> {
    // Callers poll this, and reading all records is expensive.
    sleep(Duration::from_millis(200));
    let records = of_subscribers(stage)?;
    let open = record_checks::open(&records);
    Ok(records
        .iter()
        .filter(|record| open.contains(&record["Acct-Session-Id"].as_str()))
        .cloned()
        .collect())
}
