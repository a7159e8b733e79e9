//! Temporary mounts in a thread's private mount namespace, which disappears with the thread and its child
//! processes.

use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};

use super::error::{Error, ScenarioOutcome};

/// The reason for skipping a scenario without root.
const NOT_ROOT: &str = "mounts need root";

/// Runs `work` on a thread with a mount namespace of its own; skips it without root.
pub(crate) fn in_mount_namespace(
    work: impl FnOnce() -> Result<ScenarioOutcome, Error> + Send,
) -> Result<ScenarioOutcome, Error> {
    if !nix::unistd::geteuid().is_root() {
        return Ok(ScenarioOutcome::Skipped(NOT_ROOT));
    }
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            unshare(CloneFlags::CLONE_NEWNS).map_err(std::io::Error::from)?;
            let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
            mount(None::<&str>, "/", None::<&str>, private, None::<&str>).map_err(std::io::Error::from)?;
            work()
        });
        thread.join().expect("a scenario does not panic")
    })
}

/// A small tmpfs that is unmounted on drop.
#[derive(Debug)]
pub(crate) struct SmallDisk<'a>(&'a Path);

impl<'a> SmallDisk<'a> {
    /// Mounts a tmpfs of `mebibytes` on the directory `at`.
    pub(crate) fn mount(at: &'a Path, mebibytes: u32) -> Result<Self, Error> {
        let size = format!("size={mebibytes}m");
        mount(Some("tmpfs"), at, Some("tmpfs"), MsFlags::empty(), Some(size.as_str()))
            .map_err(std::io::Error::from)?;
        Ok(Self(at))
    }

    /// Remounts the file system read-only or writable.
    pub(crate) fn set_read_only(&self, read_only: bool) -> Result<(), Error> {
        let mut flags = MsFlags::MS_REMOUNT;
        flags.set(MsFlags::MS_RDONLY, read_only);
        Ok(mount(None::<&str>, self.0, None::<&str>, flags, None::<&str>).map_err(std::io::Error::from)?)
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        // If this fails, the mount still disappears with the namespace.
        let _ = umount2(self.0, MntFlags::MNT_DETACH);
    }
}
