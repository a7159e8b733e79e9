//! Storage for the Raft log and its snapshots.
//!
//! [`DiskLog`] keeps both in one directory. [`MemoryLog`] and [`SimulatedLog`] are for simulation. Once
//! `sync` has returned, the data survives a power failure. If synced data is nevertheless missing, the store
//! reports that and refuses to open.
//!
//! Every storage error is fatal. After a failed write or fdatasync, the contents of the disk are unknown, so
//! the process must restart and recover from the files.

mod data_dir_lock;
mod disk;
mod disk_log;
mod entry_index;
mod error;
mod frame;
mod memory;
mod segment;
mod simulated;
mod snapshot_file;
mod spare_segments;
mod startup_replay;

#[cfg(test)]
mod full_disk_tests;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::PathBuf;

use raft::eraftpb::{ConfState, Entry, HardState};

pub use data_dir_lock::LOCK_FILE;
pub use disk::{Disk, DiskFile};
pub use disk_log::{DiskLog, DiskLogOptions};
pub use error::LogError;
pub use memory::MemoryLog;
pub use simulated::SimulatedDisk;

use crate::table::TableImage;

/// The log position and membership that a snapshot covers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotMeta {
    /// The last log index in the snapshot, or 0 if there is no snapshot.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The cluster members at that index.
    pub members: ConfState,
}

/// A summary of what was found when a store was opened, for logging.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The index of the snapshot, or 0 if there is none.
    pub snapshot: u64,
    /// The number of entries after the snapshot.
    pub entries: u64,
    /// A torn write that was discarded. It had not been synced, so it was never acknowledged.
    pub cut: Option<Cut>,
}

/// A torn (incomplete) write that was discarded at the end of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The segment file.
    pub path: PathBuf,
    /// The file offset of the write.
    pub offset: u64,
    /// The length of the write in bytes.
    pub octets: u64,
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot at index {}, {} entries after it", self.snapshot, self.entries)?;
        if let Some(Cut { path, offset, octets }) = &self.cut {
            let path = path.display();
            write!(
                f,
                "; discarded {octets} bytes of an incomplete, unsynced write in {path} at offset {offset}"
            )?;
        }
        Ok(())
    }
}

/// The storage used by the log, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSizes {
    /// The size of the entries after the snapshot.
    pub log: u64,
    /// The size of the newest snapshot.
    pub snapshot: u64,
}

/// Storage for the Raft log and its snapshots.
///
/// As in Raft, the first entry has index 1. Entries up to the snapshot's index may have been deleted.
pub trait LogStore: fmt::Debug + Send {
    /// Initializes an empty store with the node's ID and the initial members. For an existing store, checks
    /// that it belongs to this node.
    fn bootstrap(&mut self, node_id: u64, members: &ConfState) -> Result<(), LogError>;

    /// Returns what was found when the store was opened.
    fn recovery(&self) -> &Recovery;

    /// Returns Raft's persistent state: term, vote and commit index.
    fn hard_state(&self) -> HardState;

    /// Returns the metadata of the newest snapshot. Without a snapshot, it has index 0 and the initial
    /// members.
    fn snapshot(&self) -> &SnapshotMeta;

    /// Returns the index of the last entry, or of the snapshot if there are no entries.
    fn last_index(&self) -> u64;

    /// Returns the term of an entry or of the snapshot, or `None` if the index is not stored.
    fn term(&self, index: u64) -> Option<u64>;

    /// Returns the entries in `low..high`, which must be stored. The result is limited to `octets_max` bytes,
    /// but has at least one entry.
    fn entries(&self, low: u64, high: u64, octets_max: u64) -> Result<Vec<Entry>, LogError>;

    /// Appends entries. The first index must be at most `last_index() + 1`. Stored entries from that index on
    /// are dropped.
    fn append(&mut self, entries: &[Entry]) -> Result<(), LogError>;

    /// Stores the hard state. A change of only the commit index need not be made durable.
    fn set_hard_state(&mut self, hard_state: &HardState) -> Result<(), LogError>;

    /// Makes all earlier writes durable.
    fn sync(&mut self) -> Result<(), LogError>;

    /// Calls `part` for each chunk of the newest snapshot.
    fn read_snapshot(
        &self,
        part: &mut dyn FnMut(&[u8]) -> Result<(), crate::table::RestoreError>,
    ) -> Result<(), LogError>;

    /// Returns whether a snapshot is due: the log is more than twice the size of the last snapshot, and none
    /// is being written.
    fn wants_snapshot(&self) -> bool;

    /// Starts to write a snapshot in the background.
    fn begin_snapshot(&mut self, meta: SnapshotMeta, image: TableImage) -> Result<(), LogError>;

    /// Polls the background snapshot. On success, deletes the entries that it covers and returns its index.
    /// On failure, returns the reason, and the log remains usable.
    fn finish_snapshot(&mut self) -> Result<Option<Result<u64, String>>, LogError>;

    /// Returns whether a snapshot was started and [`Self::finish_snapshot`] has not collected its result yet.
    fn is_writing_snapshot(&self) -> bool {
        false
    }

    /// Starts a new file for later entries. Returns the log index that a snapshot must cover before all
    /// earlier files can be deleted.
    fn seal(&mut self) -> Result<u64, LogError> {
        Ok(self.last_index())
    }

    /// Replaces the whole log with a snapshot received from the leader.
    fn install_snapshot(&mut self, meta: SnapshotMeta, image: TableImage) -> Result<(), LogError>;

    /// Performs periodic maintenance. Call this once per second.
    fn maintain(&mut self) -> Result<(), LogError>;

    /// Returns whether the disk is full and the log is using its spare segments. New calls must then be
    /// refused.
    fn reserve_in_use(&self) -> bool;

    /// Returns the sizes of the log and the snapshot.
    fn sizes(&self) -> LogSizes;
}

/// Makes the commit index durable, which is otherwise written only with the next entry.
pub(crate) fn sync_commit_index(log: &mut dyn LogStore) -> Result<(), LogError> {
    log.append(&[])?;
    log.sync()
}
