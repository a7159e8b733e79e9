//! Replaces a file so that a crash leaves either its old or its new content.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The extension of the temporary file, which a crash may leave behind.
pub const TEMP_EXTENSION: &str = "new";

/// Replaces a file atomically, and durably: a power cut does not bring the old content back. Blocks.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = path.with_extension(TEMP_EXTENSION);
    let mut file = File::create(&new)?;
    if let Err(error) = file.write_all(content).and_then(|()| file.sync_data()) {
        // The disk is probably full. Report the write error, which is more informative.
        let _ = fs::remove_file(&new);
        return Err(error);
    }
    fs::rename(&new, path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}
