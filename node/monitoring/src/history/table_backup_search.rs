//! Searches the backups of the session table that `cluster recover --force` leaves in the data directory.
//! They are the operator's last resort, so `forget` does not delete them; it reports those that contain the
//! user name.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const PREFIX: &str = "before-recovery-";
/// The size of one read. A snapshot can be too large to read at once.
const CHUNK_BYTES: u64 = 1024 * 1024;

/// Returns the first backup directory that contains the user name, ignoring case.
pub(super) fn find_backup_with_user(data_dir: &Path, user: &[u8]) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(data_dir)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with(PREFIX) || !entry.file_type()?.is_dir() {
            continue;
        }
        for file in fs::read_dir(entry.path())? {
            if file_contains(&file?.path(), user)? {
                return Ok(Some(entry.path()));
            }
        }
    }
    Ok(None)
}

/// Whether `name` occurs in `bytes`, in upper or lower case.
pub(super) fn contains(bytes: &[u8], name: &[u8]) -> bool {
    !name.is_empty() && bytes.windows(name.len()).any(|part| part.eq_ignore_ascii_case(name))
}

fn file_contains(path: &Path, name: &[u8]) -> io::Result<bool> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    while (&mut file).take(CHUNK_BYTES).read_to_end(&mut bytes)? > 0 {
        if contains(&bytes, name) {
            return Ok(true);
        }
        // The name may span two chunks.
        bytes.drain(..bytes.len().saturating_sub(name.len()));
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backup_that_contains_the_user_name_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let backup = directory.path().join("before-recovery-1");
        fs::create_dir(&backup).unwrap();
        let bytes = [&vec![0; CHUNK_BYTES as usize - 2][..], b"J\xfcrgen"].concat();
        fs::write(backup.join("segment-1"), bytes).unwrap();
        fs::write(directory.path().join("segment-1"), "ada").unwrap();
        assert_eq!(find_backup_with_user(directory.path(), b"j\xfcrgen").unwrap(), Some(backup));
        assert_eq!(find_backup_with_user(directory.path(), b"ada").unwrap(), None);
    }
}
