//! Cluster generations, which separate a recovered cluster from the members that it has lost.
//!
//! Recovery without a quorum starts a new generation. Nothing can prevent the lost majority from coming back
//! and electing its own leader. However, any of those nodes exits as soon as it contacts a member of the
//! newer generation, and all nodes drop messages from other generations.

use prost::Message;

use crate::log::{LogError, LogStore};
use crate::snapshot::TableSnapshot;

/// The cluster generation that a node belongs to, as reported in its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// See [`crate::Table::recovery_id`]. A higher generation supersedes a lower one.
    pub recovery_id: u64,
    /// The node has an empty log and waits for a cluster to add it, so it is compatible with any generation.
    pub fresh: bool,
}

impl Lineage {
    /// Reads the generation from a log, before a replica is opened on it. `joins` means that a node with an
    /// empty log joins a cluster instead of creating one.
    pub fn of(log: &dyn LogStore, joins: bool) -> Result<Self, LogError> {
        let mut recovery_id = 0;
        // Only the snapshot's first chunk contains the generation.
        log.read_snapshot(&mut |part| {
            recovery_id = recovery_id.max(TableSnapshot::decode(part)?.recovery_id);
            Ok(())
        })?;
        Ok(Self { recovery_id, fresh: joins && is_fresh(log) })
    }

    /// Returns whether the two nodes can belong to the same cluster.
    pub fn goes_with(self, other: Self) -> bool {
        self.fresh || other.fresh || self.recovery_id == other.recovery_id
    }

    /// Returns whether `other` belongs to a newer generation, which was recovered without this node.
    pub fn is_superseded_by(self, other: Self) -> bool {
        !self.goes_with(other) && self.recovery_id < other.recovery_id
    }
}

/// Returns whether a log has neither entries nor initial members.
pub fn is_fresh(log: &dyn LogStore) -> bool {
    log.last_index() == 0 && log.snapshot().members.voters.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_cluster_generation_supersedes_only_nodes_with_older_data() {
        let of = |recovery_id, fresh| Lineage { recovery_id, fresh };
        assert!(of(0, false).is_superseded_by(of(7, false)));
        assert!(!of(7, false).is_superseded_by(of(0, false)));
        assert!(!of(7, false).goes_with(of(0, false)));
        assert!(of(7, false).goes_with(of(7, false)));
        for other in [0, 7] {
            assert!(of(0, true).goes_with(of(other, false)) && of(other, false).goes_with(of(0, true)));
            assert!(!of(0, true).is_superseded_by(of(other, false)));
        }
    }
}
