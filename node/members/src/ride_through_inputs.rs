//! Collects the cluster state that decides on ride-through, in which a node without a quorum keeps tunnels
//! alive by acknowledging their control messages.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_cluster::{NodeId, replica};
use holdfast_lns::ride_through::decision::RideThroughInputs;

use super::Members;

impl Members {
    /// Returns the inputs of that decision, with only the cluster's fields set. It does not wait for the
    /// table's thread.
    pub fn observe(&self, me: NodeId) -> RideThroughInputs {
        let (connected, witnesses) = (self.peers.connected(), self.witnesses.load());
        // A removed node has no lease either, but the routers send it nothing that it could keep alive.
        let forward_until_ms = if self.is_removed(me) { 0 } else { self.forward_until_ms.load(Relaxed) };
        RideThroughInputs {
            lease_until: self.fresh_until(),
            failure_timeout: self.timing().timers.timeout(),
            forward_until: Duration::from_millis(forward_until_ms),
            routes: **self.own_reach.load(),
            best_other: self.best_stand_in(),
            ..of_members(me, &self.group(), &witnesses, &connected, |node| self.is_alive(node))
        }
    }
}

/// Returns the inputs that depend on which members this node reaches. The other fields have their defaults.
pub fn of_members(
    me: NodeId,
    group: &replica::Members,
    witnesses: &BTreeSet<NodeId>,
    connected: &[NodeId],
    is_alive: impl Fn(NodeId) -> bool,
) -> RideThroughInputs {
    // A connected node with a quorum would appear in `best_other`, unless it is a witness.
    let is_unknown = |node: &&NodeId| **node != me && (!connected.contains(node) || witnesses.contains(node));
    RideThroughInputs {
        is_member_missing: !group.all().into_iter().all(is_alive),
        is_majority_possible: group.voters.iter().filter(is_unknown).count() > group.voters.len() / 2,
        ..RideThroughInputs::default()
    }
}
