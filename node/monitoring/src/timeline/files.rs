//! The directory `timeline`, which earlier releases ignore. It has one file per hour, and the file `process`.
//!
//! A file consists of [`HEADER`] and one JSON object per line. It is always replaced as a whole, so nothing that was
//! erased stays behind. A damaged line is skipped, and another member's copy replaces it.

use std::fs;
use std::io::{self, ErrorKind::NotFound};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_io::atomic_file::{self, TEMP_EXTENSION};

use super::entry::{Entry, Hour};
use super::restarts::ProcessRecord;
use super::store::Loaded;

/// The digit is the format version.
const HEADER: &str = "HFTIME 1\n";
const PROCESS_FILE: &str = "process";

#[derive(Debug)]
pub(super) struct Files {
    pub dir: PathBuf,
}

impl Files {
    pub(crate) fn in_data_dir(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("timeline") }
    }

    /// Lists the hours that have a file.
    pub(super) fn hours(&self) -> io::Result<Vec<Hour>> {
        let hour = |path: &PathBuf| path.file_name()?.to_str()?.parse().ok().map(Hour);
        Ok(self.paths()?.iter().filter_map(hour).collect())
    }

    pub(super) fn read(&self, hour: Hour) -> io::Result<Loaded> {
        let path = self.dir.join(hour.0.to_string());
        let bytes = or_default(fs::read(&path)).map_err(|error| {
            let text = format!("cannot read {}: {error}; repair or delete that file", path.display());
            io::Error::new(error.kind(), text)
        })?;
        let Some(lines) = bytes.strip_prefix(HEADER.as_bytes()) else {
            return Ok(Loaded { damaged_lines: 1, ..Loaded::default() });
        };
        let mut file = Loaded::default();
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            match serde_json::from_slice::<Entry>(line) {
                Ok(entry) if entry.id.hour() == hour => file.entries.push(entry),
                _ => file.damaged_lines += 1,
            }
        }
        Ok(file)
    }

    pub(super) fn write(&self, hour: Hour, entries: &[Arc<Entry>]) -> io::Result<()> {
        let name = hour.0.to_string();
        match entries {
            [] => atomic_file::remove(&self.dir.join(name)),
            _ => self.replace(&name, &String::from_iter(entries.iter().map(|entry| entry.line()))),
        }
    }

    /// Returns `None` if the file is missing or damaged.
    pub(crate) fn read_process(&self) -> Option<ProcessRecord> {
        let text = fs::read_to_string(self.dir.join(PROCESS_FILE)).ok()?;
        serde_json::from_str(text.strip_prefix(HEADER)?).ok()
    }

    pub(crate) fn write_process(&self, process: &ProcessRecord) -> io::Result<()> {
        self.replace(PROCESS_FILE, &(serde_json::to_string(process)? + "\n"))
    }

    /// Removes the remains of writes that a crash has interrupted.
    pub(crate) fn remove_temp_files(&self) -> io::Result<()> {
        let is_temporary = |path: &PathBuf| path.extension().is_some_and(|it| it == TEMP_EXTENSION);
        self.paths()?.into_iter().filter(is_temporary).try_for_each(fs::remove_file)
    }

    pub(crate) fn remove_all(&self) -> io::Result<()> {
        or_default(fs::remove_dir_all(&self.dir))
    }

    fn paths(&self) -> io::Result<Vec<PathBuf>> {
        or_default(fs::read_dir(&self.dir).and_then(|all| all.map(|entry| Ok(entry?.path())).collect()))
    }

    fn replace(&self, name: &str, lines: &str) -> io::Result<()> {
        if !self.dir.is_dir() {
            fs::create_dir(&self.dir)?;
            atomic_file::sync_entry(&self.dir)?;
        }
        atomic_file::replace(&self.dir.join(name), [HEADER, lines].concat().as_bytes())
    }
}

/// Treats a missing file as an empty one.
fn or_default<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == NotFound => Ok(T::default()),
        result => result,
    }
}
