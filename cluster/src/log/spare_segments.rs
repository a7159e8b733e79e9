//! Preallocated log segments, held in reserve for a full disk.
//!
//! Every new segment is a renamed spare. On a full disk no new spare can be created, but the existing ones
//! keep the log writable while the node refuses new calls.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::Disk;
use super::error::LogError;

#[derive(Debug)]
pub(super) struct SpareSegments {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Size of each spare in bytes.
    bytes: u64,
    target: usize,
    files: Vec<PathBuf>,
    next: u64,
    /// The last attempt to create a spare failed because the disk was full.
    starved: bool,
}

impl SpareSegments {
    /// Reuses the spares of an earlier process, because the disk may be full by now, and creates the missing
    /// ones. Spares that are incomplete or have another size are deleted. A partly written header is
    /// overwritten when the spare becomes a segment.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        names: &[String],
        bytes: u64,
        target: usize,
    ) -> Result<Self, LogError> {
        let mut spares =
            Self { disk, dir: dir.to_path_buf(), bytes, target, files: Vec::new(), next: 0, starved: false };
        for name in names {
            if let Some(number) = name.strip_prefix("spare-") {
                spares.next = spares.next.max(number.parse().unwrap_or(0));
                spares.reuse_or_remove(dir.join(name))?;
            }
        }
        for _ in spares.files.len()..target {
            spares.refill()?;
        }
        Ok(spares)
    }

    fn reuse_or_remove(&mut self, path: PathBuf) -> Result<(), LogError> {
        let size = self.disk.open(&path).and_then(|file| file.size());
        let size = size.map_err(LogError::io("get the size of", &path))?;
        if size == self.bytes && self.files.len() < self.target {
            self.files.push(path);
            return Ok(());
        }
        self.disk.remove(&path).map_err(LogError::io("remove", &path))
    }

    /// Creates one spare, if one is missing and the disk has space.
    pub(super) fn refill(&mut self) -> Result<(), LogError> {
        if self.files.len() >= self.target {
            self.starved = false;
            return Ok(());
        }
        match self.create_spare() {
            Ok(path) => {
                self.files.push(path);
                self.starved = false;
                Ok(())
            }
            Err(LogError::Full { .. }) => {
                self.starved = true;
                Ok(())
            }
            Err(other) => Err(other),
        }
    }

    /// Returns the path of a spare, for the caller to rename into a segment.
    pub(super) fn take(&mut self) -> Result<PathBuf, LogError> {
        match self.files.pop() {
            Some(path) => Ok(path),
            None => self.create_spare(),
        }
    }

    pub(super) fn in_use(&self) -> bool {
        self.starved && self.files.len() < self.target
    }

    fn create_spare(&mut self) -> Result<PathBuf, LogError> {
        self.next += 1;
        let path = self.dir.join(format!("spare-{}", self.next));
        match self.disk.create(&path, self.bytes) {
            Ok(_) => Ok(path),
            Err(error) => {
                self.discard(&path)?;
                Err(match LogError::io("preallocate", &path)(error) {
                    LogError::Full { .. } => LogError::Full { path: self.dir.clone() },
                    other => other,
                })
            }
        }
    }

    /// Removes what a failed preallocation left.
    fn discard(&self, path: &Path) -> Result<(), LogError> {
        match self.disk.remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(LogError::io("remove", path)(error)),
            _ => Ok(()),
        }
    }
}
