//! With `[node] reload_on_change`, polls the configuration file and the files that it names for changes.
//!
//! Container platforms replace such files under a running process without notifying it.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before a rejected reload is retried. The cause may be outside the files, such as a filter that
/// sessions still use.
const RELOAD_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Identifies a version of a file: modification time (seconds, nanoseconds), size and inode. `None` if the
/// file does not exist.
type FileVersion = Option<(i64, i64, u64, u64)>;

/// Detects file changes by comparing the versions at the last load with those at the last poll.
#[derive(Debug, Default)]
pub struct FileWatcher {
    in_force: BTreeMap<PathBuf, FileVersion>,
    last: BTreeMap<PathBuf, FileVersion>,
    was_refused: bool,
}

impl FileWatcher {
    /// Records the current versions of `files`.
    pub fn now(files: Vec<PathBuf>) -> Self {
        let files = stat_files(files);
        Self { in_force: files.clone(), last: files, was_refused: false }
    }

    /// Records that the reload failed, so that it is retried.
    pub fn refused(&mut self) {
        self.was_refused = true;
    }

    /// Waits until one of `files` has changed and then stayed the same for one poll interval.
    pub async fn until_changed(&mut self, files: impl Fn() -> Vec<PathBuf>) {
        if std::mem::take(&mut self.was_refused) {
            sleep(RELOAD_RETRY_DELAY).await;
            return;
        }
        loop {
            sleep(POLL_INTERVAL).await;
            let files = files();
            let Ok(now) = tokio::task::spawn_blocking(move || stat_files(files)).await else {
                continue;
            };
            if self.is_changed_by(now) {
                return;
            }
        }
    }

    fn is_changed_by(&mut self, now: BTreeMap<PathBuf, FileVersion>) -> bool {
        // Require two equal polls, because a file may still be being written.
        let is_changed = self.in_force != now && self.last == now;
        self.last.clone_from(&now);
        if is_changed {
            self.in_force = now;
        }
        is_changed
    }
}

/// Reads the version of each file. Follows symbolic links, which container platforms use to swap a whole
/// directory atomically.
fn stat_files(files: Vec<PathBuf>) -> BTreeMap<PathBuf, FileVersion> {
    let state = |path: &PathBuf| {
        let found = fs::metadata(path).ok()?;
        Some((found.mtime(), found.mtime_nsec(), found.len(), found.ino()))
    };
    files
        .into_iter()
        .map(|path| {
            let state = state(&path);
            (path, state)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn swapped_directory_is_detected_once_it_is_stable() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |path: &str| dir.path().join(path);
        for (version, text) in [("v1", "old"), ("v2", "new")] {
            fs::create_dir(at(version)).expect("made");
            fs::write(at(version).join("holdfast.toml"), text).expect("written");
        }
        symlink("v1", at("data")).expect("linked");
        let files = || vec![at("data/holdfast.toml"), at("secret")];
        let mut seen = FileWatcher::now(files());
        assert!(!seen.is_changed_by(stat_files(files())));
        fs::remove_file(at("data")).expect("removed");
        symlink("v2", at("data")).expect("linked");
        assert!(!seen.is_changed_by(stat_files(files())), "the file may still be changing");
        assert!(seen.is_changed_by(stat_files(files())));
        assert!(!seen.is_changed_by(stat_files(files())), "the change was already seen");
        fs::write(at("secret"), "s").expect("written");
        assert!(!seen.is_changed_by(stat_files(files())));
        assert!(seen.is_changed_by(stat_files(files())));
    }
}
