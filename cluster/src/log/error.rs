//! Errors of the Raft log and the data directory, with remedies for the operator.

use std::io;
use std::path::{Path, PathBuf};

use crate::table::RestoreError;

/// An error of the Raft log. None can be retried, because the contents of the disk are then unknown.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A file operation failed.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The data directory is not writable.
    #[error(
        "cannot write to the data directory {path}: {source}; give Holdfast's user write access, or set \
         [node] data_dir to another directory"
    )]
    NotWritable {
        /// The data directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Another process has locked the data directory.
    #[error(
        "the data directory {path} is in use by process {pid}; stop that process first, or set [node] \
         data_dir to another directory"
    )]
    Locked {
        /// The data directory.
        path: PathBuf,
        /// The process ID from the lock file, or `?` if unknown.
        pid: String,
    },
    /// A newer Holdfast release wrote the file.
    #[error(
        "{path} has format version {found}, but this Holdfast supports versions up to {known}; run the \
         Holdfast version that wrote the file"
    )]
    NewerVersion {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        found: u32,
        /// The newest version that this binary supports.
        known: u32,
    },
    /// The data directory belongs to another node.
    #[error(
        "the data directory {path} belongs to node {found}, but the configuration is for node {expected}, \
         and a node must not use another node's data. Remedy: set [node] data_dir to the directory of node \
         {expected} or, if this host is node {found}, correct [node] id"
    )]
    OtherNode {
        /// The data directory.
        path: PathBuf,
        /// The node ID stored in the directory.
        found: u64,
        /// The configured node ID.
        expected: u64,
    },
    /// Data that had been synced is corrupt or missing.
    #[error(
        "{path} is damaged at offset {offset}: {what}. The damaged data was committed, so Holdfast does not \
         start without it. Remedy for a standalone node: do not restore an old copy; move the data \
         directory away and start with an empty one (all sessions are lost, and subscribers must reconnect). \
         Remedy in a cluster (no session is lost): move the directory away and start the node, which then \
         prints how to rejoin as a new member"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset of the damage.
        offset: u64,
        /// A description of the damage.
        what: String,
    },
    /// The disk is full and the preallocated spare segments are used up.
    #[error(
        "no space for the log in {path}, and the reserved space is used up; free some space on that file \
         system and restart the node"
    )]
    Full {
        /// The directory or file that could not be written.
        path: PathBuf,
    },
    /// A record exceeds the log's size limit.
    #[error("a record of {octets} bytes exceeds the size limit of the Raft log")]
    RecordTooLarge {
        /// The record's size in bytes.
        octets: usize,
    },
}

impl LogError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::Full { path: path.to_path_buf() }
            }
            _ => Self::Io { action, path: path.to_path_buf(), source },
        }
    }

    pub(crate) fn damaged(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_path_buf(), offset, what: what.into() }
    }

    pub(crate) fn from_restore(path: &Path, error: RestoreError) -> Self {
        match error {
            RestoreError::Version { found } => {
                let known = crate::limits::SNAPSHOT_VERSION;
                Self::NewerVersion { path: path.to_path_buf(), found, known }
            }
            other => Self::damaged(path, 0, other.to_string()),
        }
    }
}
