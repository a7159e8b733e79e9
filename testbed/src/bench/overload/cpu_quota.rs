//! Limits the CPU time of one process with a control group of its own, as a container's CPU limit does.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The default of Linux and Kubernetes.
const PERIOD_US: u32 = 100_000;
const PREFIX: &str = "holdfast-bench-";

/// The limit lasts until this is dropped.
#[derive(Debug)]
pub(crate) struct CpuQuota {
    group: PathBuf,
    pid: u32,
}

impl CpuQuota {
    pub(crate) fn apply(pid: u32, percent: u32) -> io::Result<Self> {
        let quota_us = PERIOD_US * percent / 100;
        let (root, file, limit) = match Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
            true => ("/sys/fs/cgroup", "cpu.max", format!("{quota_us} {PERIOD_US}")),
            false => ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", quota_us.to_string()),
        };
        // An interrupted run leaves empty groups behind. A group that has a process cannot be removed.
        let groups = fs::read_dir(root).into_iter().flatten().flatten();
        groups
            .filter(|it| it.file_name().to_string_lossy().starts_with(PREFIX))
            .for_each(|it| _ = fs::remove_dir(it.path()));
        let this = Self { group: Path::new(root).join(format!("{PREFIX}{pid}")), pid };
        fs::create_dir(&this.group)
            .and_then(|()| fs::write(this.group.join(file), limit))
            .and_then(|()| fs::write(this.group.join("cgroup.procs"), pid.to_string()))
            .map_err(|error| {
                io::Error::other(format!("this case needs the CPU controller in {root}: {error}"))
            })?;
        Ok(this)
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        // The process may have been killed.
        let _ = fs::write(self.group.with_file_name("cgroup.procs"), self.pid.to_string());
        let _ = fs::remove_dir(&self.group);
    }
}
