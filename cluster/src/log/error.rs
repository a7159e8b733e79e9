//! What can go wrong with the data folder, in words for whoever has to mend it.

use std::io;
use std::path::{Path, PathBuf};

use crate::table::RestoreError;

/// An error of the log. None of them can be retried: what the disk holds is no longer known.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk refused.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// What was tried.
        action: &'static str,
        /// On what.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// The data folder cannot be written.
    #[error(
        "cannot write to the data directory {path}: {source}; give Holdfast's user write access, or set \
         [node] data_dir to another directory"
    )]
    NotWritable {
        /// The folder.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// Another process has the folder.
    #[error(
        "the data directory {path} is in use by process {pid}; stop that process first, or set [node] \
         data_dir to another directory"
    )]
    Locked {
        /// The folder.
        path: PathBuf,
        /// As the lock file says; `?` where it does not.
        pid: String,
    },
    /// Written by a newer Holdfast.
    #[error(
        "{path} has format version {found}, but this Holdfast supports versions up to {known}; run the \
         Holdfast version that wrote the file"
    )]
    NewerVersion {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// Ours.
        known: u32,
    },
    /// The folder belongs to another node.
    #[error(
        "the data directory {path} belongs to node {found}, but the configuration is for node {expected}, \
         and a node must not use another node's data. Remedy: set [node] data_dir to the directory of node \
         {expected} or, if this host is node {found}, correct [node] id"
    )]
    OtherNode {
        /// The folder.
        path: PathBuf,
        /// Whose it is.
        found: u64,
        /// Who we are.
        expected: u64,
    },
    /// Something that was durably committed is gone.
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
        /// Where in it, in octets.
        offset: u64,
        /// What is wrong there.
        what: String,
    },
    /// The disk is full and the reserve is used up.
    #[error(
        "no space for the log in {path}, and the reserved space is used up; free some space on that file \
         system and restart the node"
    )]
    Full {
        /// The folder.
        path: PathBuf,
    },
    /// A record is larger than the log takes.
    #[error("a record of {octets} bytes exceeds the size limit of the Raft log")]
    RecordTooLarge {
        /// Its size.
        octets: usize,
    },
}

impl LogError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full {
                path: path.to_path_buf(),
            },
            _ => Self::Io {
                action,
                path: path.to_path_buf(),
                source,
            },
        }
    }

    pub(crate) fn damaged(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_path_buf(),
            offset,
            what: what.into(),
        }
    }

    pub(crate) fn from_restore(path: &Path, error: RestoreError) -> Self {
        match error {
            RestoreError::Version { found } => {
                let known = crate::limits::SNAPSHOT_VERSION;
                Self::NewerVersion {
                    path: path.to_path_buf(),
                    found,
                    known,
                }
            }
            other => Self::damaged(path, 0, other.to_string()),
        }
    }
}
