//! Scenarios in which a node is killed or hangs.

use std::process::Command;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::firewall::{self, BlockedTraffic};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::ChaosLab;
use nix::sys::signal::Signal;

use super::steps::node_ids;

const HANG_DURATION: Duration = Duration::from_secs(30);
/// The start of a line in the nodes' configuration, and its replacement with `--sabotage`.
const SESSION_LIMIT: &str = "\nmax_sessions = ";
const REFUSE_CALLS: &str = "\nmax_sessions = 1 # ";

pub(super) fn owner(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    kill(fixture, victim)
}

/// Gives the nodes the threads of a large host for one failover.
pub(crate) fn owner_with_many_threads(fixture: &mut ChaosFixture) -> Result<()> {
    // The simulated LACs are one thread among hundreds. With an equal share of a busy host, they would read their
    // acknowledgements so late that they give up their tunnels.
    renice_simulator(fixture, "-10")?;
    let result = change_shards(fixture, 1, 64)
        .and_then(|()| owner(fixture))
        .and_then(|()| change_shards(fixture, 64, 1));
    result.and(renice_simulator(fixture, "0"))
}

fn renice_simulator(fixture: &ChaosFixture, niceness: &str) -> Result<()> {
    let pid = fixture.simulator.pid().expect("the fixture's simulator is a process");
    run(Command::new("renice").args(["-n", niceness, "-p", &pid.to_string()]))?;
    Ok(())
}

/// Restarts the nodes one at a time with another number of packet threads.
fn change_shards(fixture: &mut ChaosFixture, from: usize, to: usize) -> Result<()> {
    for id in node_ids(&fixture.bed) {
        let node = fixture.bed.node(id)?;
        node.edit_configuration(|text| {
            text.replace(&format!("shards = {from}\n"), &format!("shards = {to}\n"))
        })?;
        node.terminate()?;
        fixture.restore()?;
        let status = fixture.bed.node(id)?.run_cli(&["status"])?;
        if status["shards"].as_array().map(Vec::len) != Some(to) {
            fixture.violation(format!("node {id} does not have {to} packet threads"));
        }
    }
    Ok(())
}

pub(super) fn leader(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.leader()?;
    kill(fixture, victim)
}

pub(crate) fn forwarder(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.least_loaded_follower()?;
    kill(fixture, victim)
}

pub(super) fn each(fixture: &mut ChaosFixture) -> Result<()> {
    node_ids(&fixture.bed).into_iter().try_for_each(|victim| kill(fixture, victim))
}

pub(crate) fn each_then_under_load(fixture: &mut ChaosFixture) -> Result<()> {
    each(fixture)?;
    let victim = fixture.leader()?;
    fixture.measure_event_under_load(20.0, |bed| bed.node(victim)?.kill())?;
    fixture.restore()
}

/// The whole host stops responding while its links stay up, so only timeouts can detect the failure.
pub(crate) fn machine(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    fixture.note(format!("node {victim}"));
    fixture.measure_event(|bed| {
        // Stopping the processes is not enough, because the fast path would keep forwarding.
        for router in [1, 2] {
            firewall::block(
                &bed.router(router).namespace,
                &format!("n{victim}"),
                BlockedTraffic::Everything,
            )?;
        }
        let node = bed.node(victim)?;
        node.signal_speaker(Signal::SIGSTOP)?;
        node.signal(Signal::SIGSTOP)
    })?;
    let node = fixture.bed.node(victim)?;
    node.kill_speaker();
    node.kill()?;
    fixture.restore()
}

/// Stops only the daemon. BIRD keeps running, so the supervising processes must withdraw the routes.
pub(crate) fn stop(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    fixture.note(format!("node {victim}"));
    fixture.measure_event_for(HANG_DURATION, |bed| bed.node(victim)?.signal(Signal::SIGSTOP))?;
    fixture.measure_event(|bed| bed.node(victim)?.signal(Signal::SIGCONT))?;
    fixture.restore()
}

fn kill(fixture: &mut ChaosFixture, victim: u8) -> Result<()> {
    fixture.note(format!("node {victim}"));
    let (standalone, sabotage) = (!fixture.is_cluster(), fixture.params.sabotage);
    fixture.measure_event(|bed: &mut ChaosLab| {
        let node = bed.node(victim)?;
        node.kill()?;
        if standalone {
            // A standalone node has no failover, so restart it.
            node.start()?;
        }
        if sabotage { reconfigure_running(bed, SESSION_LIMIT, REFUSE_CALLS) } else { Ok(()) }
    })?;
    if sabotage {
        reconfigure_running(&fixture.bed, REFUSE_CALLS, SESSION_LIMIT)?;
    }
    fixture.restore()
}

fn reconfigure_running(bed: &ChaosLab, old: &str, new: &str) -> Result<()> {
    let mut running = bed.nodes.values().filter(|node| node.pid().is_some());
    running.try_for_each(|node| node.reconfigure(|text| text.replace(old, new)))
}
