//! Scenarios in which a node is killed or hangs.

use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::firewall::{self, Dropped};
use holdfast_lab::cluster::fixture::Stage;
use holdfast_lab::cluster::topology::Bed;
use nix::sys::signal::Signal;

const HANG: Duration = Duration::from_secs(30);

pub fn owner(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    kill(stage, victim)
}

pub fn leader(stage: &mut Stage) -> Result<()> {
    let victim = stage.leader()?;
    kill(stage, victim)
}

pub fn forwarder(stage: &mut Stage) -> Result<()> {
    let victim = stage.bystander()?;
    kill(stage, victim)
}

pub fn each(stage: &mut Stage) -> Result<()> {
    let nodes: Vec<u8> = stage.bed.nodes.keys().copied().collect();
    nodes.into_iter().try_for_each(|victim| kill(stage, victim))
}

pub fn each_then_under_load(stage: &mut Stage) -> Result<()> {
    each(stage)?;
    let victim = stage.leader()?;
    stage.event_under_load(20.0, |bed| bed.node(victim)?.kill())?;
    stage.restore()
}

/// The whole host stops responding while its links stay up, so only timeouts can detect the failure.
pub fn machine(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    stage.note(format!("node {victim}"));
    stage.event(|bed| {
        // Stopping the processes is not enough, because the fast path would keep forwarding.
        for router in [1, 2] {
            firewall::build(
                &bed.router(router).namespace,
                &format!("n{victim}"),
                Dropped::Everything,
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
pub fn stop(stage: &mut Stage) -> Result<()> {
    let victim = stage.owner()?;
    stage.note(format!("node {victim}"));
    stage.event_for(HANG, |bed| bed.node(victim)?.signal(Signal::SIGSTOP))?;
    stage.event(|bed| bed.node(victim)?.signal(Signal::SIGCONT))?;
    stage.restore()
}

fn kill(stage: &mut Stage, victim: u8) -> Result<()> {
    stage.note(format!("node {victim}"));
    let alone = !stage.is_cluster();
    stage.event(|bed: &mut Bed| {
        let node = bed.node(victim)?;
        node.kill()?;
        // A standalone node has no failover, so restart it.
        if alone { node.start() } else { Ok(()) }
    })?;
    stage.restore()
}
