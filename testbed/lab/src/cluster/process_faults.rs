//! Injects disk, log, thread and clock faults into a node's process, through an LD_PRELOAD library.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::command::run;

use super::error::Result;

const SOURCE: &str = include_str!("ailments.c");
/// The environment variable that names a node's fault directory. Each file in it activates one fault.
pub const VARIABLE: &str = "AILMENTS";

/// A fault inside a node's process. The library matches the variant names.
#[derive(Clone, Copy, Debug)]
pub enum ProcessFault {
    /// Each sync takes 100 ms longer.
    SlowDisk,
    /// Syncs block.
    StalledDisk,
    /// Syncs fail with an I/O error.
    FailingDisk,
    /// No file can grow.
    FullDisk,
    /// Writes to standard error block, as on a full pipe.
    BlockedLog,
    /// The threads of the actors stop.
    HungControlThread,
    /// The wall clock is a year behind.
    ClockBehind,
}

/// Compiles the library into `directory`.
pub(crate) fn compile(directory: &Path) -> Result<PathBuf> {
    let (source, library) = (directory.join("ailments.c"), directory.join("ailments.so"));
    fs::write(&source, SOURCE)?;
    let mut command = Command::new("cc");
    command.args(["-shared", "-fPIC", "-O1", "-o"]);
    command.arg(&library).arg(&source).arg("-ldl");
    run(&mut command)?;
    Ok(library)
}

/// Activates a fault on the node that uses `directory`.
pub fn inject(directory: &Path, fault: ProcessFault) -> Result<()> {
    fs::create_dir_all(directory)?;
    File::create(directory.join(format!("{fault:?}")))?;
    Ok(())
}

/// Clears all faults of the node that uses `directory`.
pub fn clear(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}
