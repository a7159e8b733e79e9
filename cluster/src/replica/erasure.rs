//! Log compaction on request, to erase personal data. Afterwards, the log's files contain only data that is
//! still in the table.
//!
//! An ordinary snapshot is not enough. It leaves the active segment in place, and a quiet node needs days to
//! fill one.

use std::time::Duration;

use super::{Replica, ReplicaError};

/// Ticks before a snapshot that failed is tried again: 10 s.
const RETRY_TICKS: u32 = 1_000;

/// The progress of a requested compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Compaction {
    #[default]
    Idle,
    Requested,
    /// The segments to delete hold entries up to `through`. The snapshot starts after at least `wait` more
    /// ticks.
    Sealed {
        through: u64,
        wait: u32,
    },
    Writing {
        through: u64,
    },
}

impl Compaction {
    pub(super) fn tick(&mut self) {
        if let Self::Sealed { wait, .. } = self {
            *wait = wait.saturating_sub(1);
        }
    }

    /// Handles the result of a snapshot.
    pub(super) fn snapshot_ended(&mut self, is_written: bool) {
        if let Self::Writing { through } = *self {
            *self = match is_written {
                true => Self::Idle,
                false => Self::Sealed { through, wait: RETRY_TICKS },
            };
        }
    }
}

impl Replica {
    /// Starts to replace this node's log and snapshot with a new snapshot. The compaction completes over the
    /// following calls of [`Self::advance`], and waits while the disk is full or there is no quorum.
    ///
    /// The table stores the last user of each free address. This node first drops the names for which
    /// `erases(name, time since the release)` is true from its own copy. Names that still affect address
    /// assignment are kept, so members need not erase the same ones.
    pub fn compact(&mut self, erases: impl Fn(&[u8], Duration) -> bool) {
        self.table.erase_last_users(erases);
        self.compaction = Compaction::Requested;
    }

    /// Makes the commit index durable, so that a restart does not report the effects of applied entries
    /// again. Returns whether that succeeded.
    pub fn sync_log(&mut self) -> bool {
        if self.sync_error.is_none() {
            self.sync_error = crate::log::sync_commit_index(self.consensus.log_mut()).err();
        }
        self.sync_error.is_none()
    }

    /// Whether [`Self::compact`] has yet to complete.
    pub fn is_compacting(&self) -> bool {
        self.compaction != Compaction::Idle
    }

    pub(super) fn advance_compaction(&mut self) -> Result<(), ReplicaError> {
        let log = self.consensus.log_mut();
        // Wait while the disk is full: starting a new segment uses up a spare one, which is then needed to
        // keep established sessions running.
        if self.compaction == Compaction::Idle || log.is_writing_snapshot() || log.reserve_in_use() {
            return Ok(());
        }
        let applied = self.table.applied();
        match self.compaction {
            Compaction::Requested => {
                let through = log.seal()?;
                self.compaction = Compaction::Sealed { through, wait: 0 };
            }
            // A snapshot file is named after its index, so the new one needs a higher index than the old one.
            // The leader's next tick provides that.
            Compaction::Sealed { through, wait: 0 }
                if applied >= through && applied > log.snapshot().index =>
            {
                self.consensus.begin_snapshot(self.table.image())?;
                self.compaction = Compaction::Writing { through };
            }
            // A snapshot from the leader has superseded the local one, and has replaced the whole log.
            Compaction::Writing { through } if log.snapshot().index >= through => {
                self.compaction = Compaction::Idle
            }
            Compaction::Idle | Compaction::Sealed { .. } | Compaction::Writing { .. } => {}
        }
        Ok(())
    }
}
