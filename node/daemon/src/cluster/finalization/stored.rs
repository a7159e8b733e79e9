//! Persists the finalization countdown in the file `finalization` in the data directory. The file exists only
//! while a finalization is pending.
//!
//! The state cannot be in the session table, which must keep the previous release's format. That release
//! ignores the file.

use std::path::Path;
use std::{fs, io};

use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_io::atomic_file;
use serde::{Deserialize, Serialize};

use super::countdown::FinalizationCountdown;

const FILE: &str = "finalization";

/// The content of the file, as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredCountdown {
    /// The table version that the finalization leads to.
    target_version: u32,
    /// The incarnation of the process that wrote the file: a number that rises with each start of this node.
    pub incarnation: u64,
    /// Whether this release created the session table.
    pub is_founder: bool,
    pub countdown: FinalizationCountdown,
}

impl StoredCountdown {
    /// Reads the file. `incarnation` is this node's latest one in the session table. If the file has an
    /// earlier one, another release has run since, and the count starts again, as it does without a valid
    /// file.
    pub(super) fn read(directory: &Path, incarnation: u64) -> Self {
        let valid = Self::of_this_release(directory).filter(|saved| saved.incarnation >= incarnation);
        valid.unwrap_or(Self {
            target_version: COMMAND_VERSION,
            incarnation,
            is_founder: false,
            countdown: FinalizationCountdown::default(),
        })
    }

    /// Reads the file, unless it is missing, damaged or left from an earlier upgrade.
    pub(crate) fn of_this_release(directory: &Path) -> Option<Self> {
        let stored: Self = serde_json::from_slice(&fs::read(directory.join(FILE)).ok()?).ok()?;
        (stored.target_version == COMMAND_VERSION).then_some(stored)
    }

    /// Replaces the file atomically. A failure can only delay the finalization, so it is just logged.
    pub(super) fn write(&self, directory: &Path) {
        let file = directory.join(FILE);
        if let Err(error) = self.replace(&file) {
            holdfast_telemetry::throttled!(warn, file = %file.display(), %error, "cannot store the countdown of auto_finalize; a restart will lengthen it");
        }
    }

    /// Removes the file. A failure is harmless, because the next upgrade has another target version.
    pub(super) fn remove(directory: &Path) {
        let _ = fs::remove_file(directory.join(FILE));
    }

    fn replace(&self, path: &Path) -> io::Result<()> {
        atomic_file::replace(path, &serde_json::to_vec(self)?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn saved_countdown_is_ignored_if_damaged_or_another_release_has_run() {
        let directory = tempfile::tempdir().expect("a directory");
        let read = |incarnation| StoredCountdown::read(directory.path(), incarnation);
        let stored = StoredCountdown { is_founder: true, ..read(4) };
        stored.write(directory.path());
        assert_eq!(read(4), stored);
        assert!(!read(5).is_founder);
        StoredCountdown { target_version: COMMAND_VERSION - 1, ..stored }.write(directory.path());
        assert!(!read(4).is_founder);
        fs::write(directory.path().join(FILE), b"{\xff").expect("written");
        assert!(!read(4).is_founder);
    }

    #[test]
    fn file_of_commit_e2275a6_is_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let text = r#"{"target_version":16,"incarnation":2,"is_founder":false,
            "countdown":{"delay":{"secs":604800,"nanos":0},"counted":{"secs":10,"nanos":442230874}}}"#;
        // A countdown to another table version is ignored.
        let text = text.replace(":16,", &format!(":{COMMAND_VERSION},"));
        fs::write(dir.path().join("finalization"), text).expect("written");
        let stored = StoredCountdown::read(dir.path(), 1);
        assert_eq!((stored.incarnation, stored.is_founder), (2, false));
        let (week, counted) = (Duration::from_secs(604_800), Duration::new(10, 442_230_874));
        assert_eq!(stored.countdown.remaining(Some(week)), Some(week - counted));
    }
}
