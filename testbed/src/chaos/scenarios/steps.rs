//! Steps that several scenarios share.

use holdfast_host::command::current_executable;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::load_generator::{LoadGeneratorConfig, Simulator};

/// A copy of the nodes' IDs, for loops that change the lab.
pub(super) fn node_ids(bed: &ChaosLab) -> Vec<u8> {
    bed.nodes.keys().copied().collect()
}

/// Partitions a node from the other members. It still reaches the LACs and the core.
pub(super) fn isolate(bed: &mut ChaosLab, id: u8) -> Result<()> {
    bed.mesh.drop_from(id);
    bed.mesh.drop_to(id);
    Ok(())
}

/// Changes each node's configuration, and reloads it.
pub(super) fn reconfigure_all(bed: &ChaosLab, change: impl Fn(String) -> String) -> Result<()> {
    bed.nodes.values().try_for_each(|node| node.reconfigure(&change))
}

/// Starts further LACs in the LAC namespace, without dialling.
pub(super) fn spawn_lacs(bed: &ChaosLab, plan: &LoadGeneratorConfig) -> Result<Simulator> {
    Ok(Simulator::spawn_by(bed.lac.command(current_executable()), plan)?)
}
