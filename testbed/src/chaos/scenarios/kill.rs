//! Scenarios in which a node is killed or hangs.

use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::firewall::{self, BlockedTraffic};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::ChaosLab;
use nix::sys::signal::Signal;

const HANG_DURATION: Duration = Duration::from_secs(30);

pub fn owner(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    kill(stage, victim)
}

pub fn leader(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.leader()?;
    kill(stage, victim)
}

pub fn forwarder(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.least_loaded_follower()?;
    kill(stage, victim)
}

pub fn each(stage: &mut ChaosFixture) -> Result<()> {
    let nodes: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    nodes.into_iter().try_for_each(|victim| kill(stage, victim))
}

pub fn each_then_under_load(stage: &mut ChaosFixture) -> Result<()> {
    each(stage)?;
    let victim = stage.leader()?;
    stage.measure_event_under_load(20.0, |bed| bed.node(victim)?.kill())?;
    stage.restore()
}

/// The whole host stops responding while its links stay up, so only timeouts can detect the failure.
pub fn machine(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    stage.note(format!("node {victim}"));
    stage.measure_event(|bed| {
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
    let node = stage.bed.node(victim)?;
    node.kill_speaker();
    node.kill()?;
    stage.restore()
}

/// Stops only the daemon. BIRD keeps running, so the supervising processes must withdraw the routes.
pub fn stop(stage: &mut ChaosFixture) -> Result<()> {
    let victim = stage.owner()?;
    stage.note(format!("node {victim}"));
    stage.measure_event_for(HANG_DURATION, |bed| bed.node(victim)?.signal(Signal::SIGSTOP))?;
    stage.measure_event(|bed| bed.node(victim)?.signal(Signal::SIGCONT))?;
    stage.restore()
}

fn kill(stage: &mut ChaosFixture, victim: u8) -> Result<()> {
    stage.note(format!("node {victim}"));
    let alone = !stage.is_cluster();
    stage.measure_event(|bed: &mut ChaosLab| {
        let node = bed.node(victim)?;
        node.kill()?;
        // A standalone node has no failover, so restart it.
        if alone { node.start() } else { Ok(()) }
    })?;
    stage.restore()
}
