//! Locks the data directory, so that only one process uses it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

use super::error::LogError;

/// The file that a process locks to claim a data directory. It contains that process's ID.
pub const LOCK_FILE: &str = "lock";

/// Creates the directory if necessary, and locks it exclusively.
pub(super) fn lock(dir: &Path) -> Result<File, LogError> {
    let not_writable = |source| LogError::NotWritable { path: dir.to_path_buf(), source };
    create_durably(dir).map_err(not_writable)?;
    let path = dir.join(LOCK_FILE);
    let mut options = OpenOptions::new();
    let opened = options.read(true).write(true).create(true).truncate(false).open(&path);
    let mut file = opened.map_err(not_writable)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            let read = file.read_to_string(&mut pid).is_ok();
            let known = read && !pid.trim().is_empty();
            let pid = if known { pid.trim().to_owned() } else { "?".to_owned() };
            return Err(LogError::Locked { path: dir.to_path_buf(), pid });
        }
        Err(TryLockError::Error(error)) => return Err(LogError::io("lock", &path)(error)),
    }
    match file.set_len(0).and_then(|()| write!(file, "{}", std::process::id())) {
        // The ID only improves an error message, and the log has its own reserve for a full disk.
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => Ok(file),
        written => written.map(|()| file).map_err(not_writable),
    }
}

/// Creates a directory and its parents. Without the syncs, a power cut could remove it with the whole log.
fn create_durably(dir: &Path) -> io::Result<()> {
    let missing =
        Vec::from_iter(dir.ancestors().take_while(|dir| dir.file_name().is_some() && !dir.exists()));
    std::fs::create_dir_all(dir)?;
    // A parent that this process may write but not read cannot be synced.
    let mut parents = missing.into_iter().filter_map(|created| File::open(created.join("..")).ok());
    parents.try_for_each(|parent| parent.sync_all())
}
