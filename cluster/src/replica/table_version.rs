//! Raises the table version when every member supports a newer one, up to a ceiling.
//!
//! The ceiling lets an upgrade be rolled back. It applies only to this automatic step. A caller can exceed it
//! by proposing a [`Raise`] directly, after checking that every member supports that version.

use super::Replica;
use crate::commands::Raise;
use crate::limits::{FIRST_VERSION, MINIMUM_VERSION};

/// How far a leader raises the table version automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VersionCeiling {
    /// As far as all members allow.
    #[default]
    Unlimited,
    /// Up to this version.
    At(u32),
    /// A new table is first raised as far as all members allow, and later only up to this version. If one of
    /// the first members runs an older release, its later upgrade can thus be rolled back like any other.
    AfterFirstRaise(u32),
}

impl Replica {
    /// Sets the ceiling that applies while this replica is the leader. Call it before the first tick or
    /// proposal.
    pub fn set_version_ceiling(&mut self, ceiling: VersionCeiling) {
        self.ceiling = ceiling;
    }

    /// Proposes a higher table version if possible. Runs when this replica becomes the leader, and then once
    /// a second.
    pub(super) fn raise_version(&mut self) {
        let current = self.table.version();
        let ceiling = match self.ceiling {
            VersionCeiling::Unlimited => u32::MAX,
            VersionCeiling::AfterFirstRaise(_) if current == FIRST_VERSION => u32::MAX,
            VersionCeiling::At(version) | VersionCeiling::AfterFirstRaise(version) => version,
        };
        // A cluster with an outdated member is left as it is, so that its upgrade can be abandoned.
        let common = self.consensus.common_version().filter(|common| *common >= MINIMUM_VERSION);
        if let Some(version) = common.map(|common| common.min(ceiling))
            && version > current
        {
            // If the queue is full, the next call tries again.
            let _ = self.batcher.push(None, Raise { version }.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::NodeId;
    use crate::limits::{COMMAND_VERSION, MAINTENANCE_TICKS};
    use crate::log::MemoryLog;
    use crate::replica::ReplicaConfig;

    /// The version of a new table after a second under each of these ceilings.
    fn versions<const N: usize>(ceilings: [VersionCeiling; N]) -> [u32; N] {
        let config = ReplicaConfig::single(NodeId::new(1), 1);
        let (mut replica, _) = Replica::open(config, MemoryLog::new()).expect("opens");
        ceilings.map(|ceiling| {
            replica.set_version_ceiling(ceiling);
            for _ in 0..=MAINTENANCE_TICKS {
                replica.tick(Duration::ZERO, Duration::ZERO).expect("ticks");
                replica.advance().expect("advances");
            }
            replica.table().version()
        })
    }

    #[test]
    fn version_limit_applies_to_existing_tables_but_not_to_new_ones() {
        use VersionCeiling::{AfterFirstRaise, At, Unlimited};
        assert_eq!(versions([At(5), AfterFirstRaise(9), At(7), Unlimited]), [5, 9, 9, COMMAND_VERSION]);
        assert_eq!(versions([AfterFirstRaise(9)]), [COMMAND_VERSION]);
    }
}
