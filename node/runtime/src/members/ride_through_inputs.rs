//! Collects the cluster state that decides on ride-through, in which a node without a quorum keeps tunnels
//! alive by acknowledging their control messages.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_lns::ride_through::decision::RideThroughInputs;

use super::Members;

impl Members {
    /// Returns the inputs of that decision, with only the cluster's fields set. It does not wait for the
    /// table's thread.
    pub fn observe(&self, me: NodeId) -> RideThroughInputs {
        let (group, connected) = (self.group(), self.peers.connected());
        // A connected node with a quorum would appear in `best_other`, unless it is a witness.
        let is_unknown =
            |node: &&NodeId| **node != me && (!connected.contains(node) || self.is_witness(**node));
        RideThroughInputs {
            lease_until: self.fresh_until(),
            failure_timeout: self.timing().timers.timeout(),
            forward_until: Duration::from_millis(self.forward_until_ms.load(Relaxed)),
            routes: **self.own_reach.load(),
            best_other: self.best_stand_in(),
            is_member_missing: group.all().iter().any(|node| !self.is_alive(*node)),
            is_majority_possible: group.voters.iter().filter(is_unknown).count() > group.voters.len() / 2,
            ..RideThroughInputs::default()
        }
    }
}
