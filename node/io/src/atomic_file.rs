//! Changes files so that a crash or a power cut leaves either the old or the new state. All functions block.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The extension of the temporary file, which a crash may leave behind.
pub const TEMP_EXTENSION: &str = "new";

/// A file is synced in pieces of this size, because the syncs of the Raft log may have to wait for each.
const SYNC_BYTES: usize = 1 << 20;

/// Replaces a file atomically, and durably: a power cut does not bring the old content back.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = path.with_extension(TEMP_EXTENSION);
    let mut file = File::create(&new)?;
    let written = content.chunks(SYNC_BYTES).try_for_each(|piece| {
        file.write_all(piece)?;
        file.sync_data()
    });
    // Remove a partial file, because on a full disk the Raft log needs the space.
    written.and_then(|()| fs::rename(&new, path)).inspect_err(|_| _ = fs::remove_file(&new))?;
    sync_entry(path)
}

/// Removes a file durably, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_entry(path)),
    }
}

/// Makes the creation, renaming or removal of `path` durable, which a sync of the file itself does not.
pub fn sync_entry(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_replaced_without_leaving_a_temporary_file() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        for content in [vec![1; SYNC_BYTES + 1], vec![2], Vec::new()] {
            replace(&path, &content).expect("the directory is writable");
            assert_eq!(fs::read(&path).expect("just written"), content);
        }
        remove(&path).and_then(|()| remove(&path)).expect("a missing file is no error");
        fs::create_dir(&path).expect("created");
        replace(&path, b"text").expect_err("a file cannot replace a directory");
        assert_eq!(fs::read_dir(dir.path()).expect("it is there").count(), 1);
    }
}
