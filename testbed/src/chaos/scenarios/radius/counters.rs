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
use holdfast_lab::load_generator::Command;
use holdfast_lab::radclient;

use super::{record_checks, subscriber_records, wait_until};
use crate::chaos::scenarios::restart::{drain_node, undrain_node};
use crate::chaos::scenarios::steps::{isolate, node_ids};

/// More than three of the intervals at which nodes report their counters to each other. The checks tolerate
/// the loss of one interval per failure.
const TRAFFIC_DURATION: Duration = Duration::from_secs(18);
/// This long after a node's return, the standing checks again expect Stops to include the traffic that it
/// counted.
const REJOIN_TIME: Duration = Duration::from_secs(12);
const IDLE_TIMEOUT_S: u32 = 8;

/// A node loses its disk after the first Interim-Updates, and a node with a new ID takes its place.
pub(crate) fn new_id(fixture: &mut ChaosFixture) -> Result<()> {
    let [victim, ..] = begin(fixture)?;
    wait_until(fixture, "Interim-Updates for half of the sessions", |fixture| {
        let records = open_session_records(fixture)?;
        let interims = records.iter().filter(|record| record["Acct-Status-Type"] == "Interim-Update");
        Ok(2 * interims.count() >= fixture.params.sessions as usize)
    })?;
    fixture.bed.node(victim)?.kill()?;
    fixture.expect_new_calls()?;
    let new = fixture.bed.replace_node(victim)?;
    end_on(fixture, new)
}

/// Each node in turn loses its disk and rejoins under its old ID, so that no original file is left.
pub(crate) fn automatic(fixture: &mut ChaosFixture) -> Result<()> {
    let nodes = begin(fixture)?;
    restart_all_with(fixture, "[cluster]\n", AUTOMATIC)?;
    for victim in nodes {
        sleep(TRAFFIC_DURATION);
        fixture.bed.node(victim)?.kill()?;
        fixture.expect_new_calls()?;
        fixture.bed.replace_disk(victim)?;
        fixture.restore()?;
    }
    end(fixture)?;
    restart_all_with(fixture, AUTOMATIC, "[cluster]\n")
}

/// A node shuts down cleanly, so no loss is tolerated, and restarts with truncated counter files.
pub(crate) fn truncated(fixture: &mut ChaosFixture) -> Result<()> {
    let [victim, ..] = begin(fixture)?;
    sleep(TRAFFIC_DURATION / 3);
    fixture.bed.node(victim)?.terminate()?;
    fixture.bed.truncate_counters(victim)?;
    restore_and_undrain(fixture, victim)?;
    sleep(REJOIN_TIME);
    end(fixture)
}

/// A node dies just before another one returns, which then sends Stops.
pub(crate) fn absent(fixture: &mut ChaosFixture) -> Result<()> {
    let [victim, absent, _] = begin(fixture)?;
    fixture.bed.node(absent)?.terminate()?;
    sleep(TRAFFIC_DURATION);
    fixture.bed.node(victim)?.kill()?;
    fixture.bed.node(absent)?.start()?;
    fixture.expect_new_calls()?;
    end_on(fixture, absent)
}

/// The only node that forwards has a full disk, and is then killed.
pub(crate) fn full_disk(fixture: &mut ChaosFixture) -> Result<()> {
    killed_with(fixture, ProcessFault::FullDisk)
}

/// Like [`full_disk`] with a stalled disk, which also stops the node's session table.
pub(crate) fn stalled_disk(fixture: &mut ChaosFixture) -> Result<()> {
    killed_with(fixture, ProcessFault::StalledDisk)
}

/// The only forwarding node is partitioned from the owners, and busy sessions must not time out. Afterwards,
/// idle sessions must time out although that node is dead.
pub(crate) fn idle(fixture: &mut ChaosFixture) -> Result<()> {
    let [victim, ..] = begin(fixture)?;
    forward_only_through(fixture, victim, |bed| isolate(bed, victim))?;
    fixture.restore()?;
    expect_all_online(fixture)?;
    fixture.simulator.ping_every(0, None)?;
    fixture.bed.node(victim)?.kill()?;
    fixture.ordered_disconnects += u64::from(fixture.params.sessions);
    fixture.expect_new_calls()?;
    wait_until(fixture, "the idle timeouts", |fixture| Ok(open_session_records(fixture)?.is_empty()))?;
    restore_and_undrain(fixture, victim)
}

/// Two nodes are upgraded, one of them with damaged counter files, and are rolled back. Half of the sessions
/// end before the rollback, the rest after it.
pub(crate) fn mixed(fixture: &mut ChaosFixture) -> Result<()> {
    let ([previous, new], [first, second, _]) = (fixture.bed.programs()?, begin(fixture)?);
    let switch = |fixture: &mut ChaosFixture, id, program: &Path, is_damaged| {
        sleep(TRAFFIC_DURATION / 3);
        fixture.bed.node(id)?.terminate()?;
        if is_damaged {
            fixture.bed.truncate_counters(id)?;
        }
        fixture.bed.node(id)?.set_program(program);
        restore_and_undrain(fixture, id)
    };
    switch(fixture, first, &new, false)?;
    switch(fixture, second, &new, true)?;
    switch(fixture, first, &previous, false)?;
    switch(fixture, first, &new, false)?;
    sleep(REJOIN_TIME);
    expect_all_online(fixture)?;
    hang_up_from(fixture, fixture.params.sessions / 2)?;
    switch(fixture, first, &previous, false)?;
    switch(fixture, second, &previous, false)?;
    sleep(REJOIN_TIME);
    hang_up_from(fixture, 0)
}

/// Stops the HELLOs and returns the first three nodes.
fn begin(fixture: &mut ChaosFixture) -> Result<[u8; 3]> {
    // Each HELLO adds a Raft log entry. These would slow down the restarts, and use up the log's reserved
    // space on a full disk.
    fixture.simulator.request(&Command::Probe { interval_ms: 0, repeat_ms: 0 })?;
    let nodes = node_ids(&fixture.bed);
    expect_that(nodes.len() >= 3, || "this scenario needs three nodes".into())?;
    Ok([nodes[0], nodes[1], nodes[2]])
}

fn end(fixture: &mut ChaosFixture) -> Result<()> {
    expect_all_online(fixture)?;
    hang_up_from(fixture, 0)?;
    fixture.restore()
}

/// Drains the other nodes in turn, so that this node sends most of the Stops.
fn end_on(fixture: &mut ChaosFixture, owner: u8) -> Result<()> {
    let others = Vec::from_iter(fixture.bed.nodes.keys().copied().filter(|id| *id != owner));
    undrain_node(&mut fixture.bed, owner)?;
    for id in &others {
        if fixture.bed.node(*id)?.pid().is_some() {
            drain_node(&mut fixture.bed, *id)?;
        }
    }
    end(fixture)?;
    others.into_iter().try_for_each(|id| restore_and_undrain(fixture, id))
}

fn killed_with(fixture: &mut ChaosFixture, fault: ProcessFault) -> Result<()> {
    let [victim, ..] = begin(fixture)?;
    forward_only_through(fixture, victim, |bed| bed.node(victim)?.inject_fault(fault))?;
    fixture.bed.node(victim)?.kill()?;
    fixture.expect_new_calls()?;
    // Otherwise the keeper process, which holds the counters across a restart, would hide that the node never
    // reported them to the other members.
    fixture.bed.truncate_counters(victim)?;
    restore_and_undrain(fixture, victim)?;
    end(fixture)
}

/// Sets a short idle timeout by CoA, then routes all traffic through a drained, faulty node for longer than
/// that timeout.
fn forward_only_through(
    fixture: &mut ChaosFixture,
    node: u8,
    fault: impl FnOnce(&mut ChaosLab) -> Result<()>,
) -> Result<()> {
    drain_node(&mut fixture.bed, node)?;
    for subscriber in 0..fixture.params.sessions {
        let change = format!("User-Name={},Idle-Timeout={IDLE_TIMEOUT_S}", name_of(subscriber));
        let target = (Ipv4Addr::new(10, 2, node, 2), COA_PORT).into();
        let reply = radclient::send_with_retries(&fixture.bed.core, target, "coa", &change, SECRET, 10)?;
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
    route(&fixture.bed, "add")?;
    let outcome = fault(&mut fixture.bed).map(|()| sleep(TRAFFIC_DURATION));
    route(&fixture.bed, "del").and(outcome)
}

fn restart_all_with(fixture: &mut ChaosFixture, old: &str, new: &str) -> Result<()> {
    for id in node_ids(&fixture.bed) {
        fixture.bed.node(id)?.terminate()?;
        fixture.bed.node(id)?.edit_configuration(|text| text.replace(old, new))?;
        restore_and_undrain(fixture, id)?;
    }
    Ok(())
}

fn restore_and_undrain(fixture: &mut ChaosFixture, node: u8) -> Result<()> {
    fixture.restore()?;
    fixture.bed.command_cluster("undrain", node)
}

fn expect_all_online(fixture: &mut ChaosFixture) -> Result<()> {
    let (report, all) = (fixture.simulator.report()?, fixture.params.sessions);
    if report.sessions_open != u64::from(all) {
        fixture.violation(format!(
            "only {} of {all} busy sessions are left: {:?}",
            report.sessions_open, report.losses
        ));
    }
    Ok(())
}

/// Ends the sessions from this number on, and waits for their Stops.
fn hang_up_from(fixture: &mut ChaosFixture, from: u32) -> Result<()> {
    fixture.hang_up_from(from)?;
    wait_until(fixture, "the Stops", |fixture| {
        Ok(record_checks::open(&open_session_records(fixture)?).len() <= from as usize)
    })
}

fn open_session_records(fixture: &ChaosFixture) -> Result<Vec<AccountingRecord>> {
    // Callers poll this, and reading all records is expensive.
    sleep(Duration::from_millis(200));
    let records = subscriber_records(fixture)?;
    let open = record_checks::open(&records);
    Ok(records.iter().filter(|record| open.contains(&record["Acct-Session-Id"].as_str())).cloned().collect())
}
