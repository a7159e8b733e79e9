//! Final check: after the LACs have disconnected, no member has one of their tunnels, a subscriber's address
//! or a pending accounting record.

use holdfast_cluster::{NodeId, Table};
use holdfast_lns::rows::session_kind::SessionKind;

use super::Violation;
use crate::sim::{Machine, World};

/// # Errors
/// The first leaked resource.
pub(crate) fn check(world: &World, pool: &[ipnet::Ipv4Net]) -> Result<(), Violation> {
    let members = world.members();
    let left = |machine: &Machine| {
        let process = machine.process().filter(|_| members.contains(NodeId::new(machine.id())))?;
        let what = leftover(world, process.replica().table(), pool)?;
        Some(format!("all LACs have left, but node {} still has {what}", machine.id()))
    };
    world.machines().find_map(left).map_or(Ok(()), |what| Err(Violation { invariant: "leftovers", what }))
}

fn leftover(world: &World, table: &Table, pool: &[ipnet::Ipv4Net]) -> Option<String> {
    for (id, tunnel) in table.tunnels() {
        let is_of_lac = world
            .lacs()
            .iter()
            .any(|lac| Some(lac.address) == tunnel.row().peer.as_ref().and_then(|peer| peer.to_std()));
        let is_switched =
            |(_, row): (_, &std::sync::Arc<_>)| matches!(SessionKind::of(row), SessionKind::Switched(_));
        if is_of_lac || tunnel.sessions().any(is_switched) {
            return Some(format!("tunnel {id} with {} sessions", tunnel.session_count()));
        }
    }
    let held =
        pool.iter().flat_map(ipnet::Ipv4Net::hosts).find(|address| table.holder((*address).into()).is_some());
    let record = table.outbox().next().map(|pending| format!("record {}", pending.sequence));
    held.map(|address| format!("the address {address}")).or(record)
}
