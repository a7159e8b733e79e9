//! Locks the data directory, so that only one process uses it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Write};
use std::path::Path;

use super::error::LogError;

/// The file that a process locks to claim a data directory. It contains that process's ID.
pub const LOCK_FILE: &str = "lock";

/// Creates the directory if necessary, and locks it exclusively.
pub(super) fn lock(dir: &Path) -> Result<File, LogError> {
    let not_writable = |source| LogError::NotWritable { path: dir.to_path_buf(), source };
    std::fs::create_dir_all(dir).map_err(not_writable)?;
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
    let written = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
    written.map_err(not_writable)?;
    Ok(file)
}
