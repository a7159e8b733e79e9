//! Runs child processes, either to completion or in a process group that is killed on drop.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use holdfast_host::Result;
use holdfast_host::process::Process;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use super::namespace::is_testbed;

/// All live process groups. They are killed when a signal ends the testbed.
static GROUPS: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// How long an interrupted testbed process may take to clean up.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Sleep between two checks of a wait loop.
pub const POLL: Duration = Duration::from_millis(10);

/// A child that leads a process group of its own; dropping it kills the group.
#[derive(Debug)]
pub struct ProcessGroup(Process);

impl ProcessGroup {
    pub fn spawn(command: &mut Command) -> Result<Self> {
        // Hold the lock across the spawn, so that the cleanup after a signal either sees the new group or
        // blocks the spawn.
        let mut groups = GROUPS.lock().expect("no panic while the set of groups is locked");
        let leader = Process::spawn(command.process_group(0))?;
        groups.insert(leader.pid().as_raw());
        Ok(Self(leader))
    }

    /// Sends SIGKILL to the whole group and reaps the leader.
    pub fn kill(&mut self) {
        let _ = killpg(self.pid(), Signal::SIGKILL);
        let _ = self.0.kill();
    }
}

/// All other operations apply to the leader only.
impl Deref for ProcessGroup {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.0
    }
}

impl DerefMut for ProcessGroup {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.0
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
        GROUPS.lock().expect("no panic while the set of groups is locked").remove(&self.pid().as_raw());
    }
}

/// Kills every process group. Call only at exit: the set stays locked, so that no new group can start.
pub(crate) fn kill_all_for_exit() {
    let groups = GROUPS.lock().expect("no panic while the set of groups is locked");
    // Child testbed processes get SIGTERM first, so that they can kill their own groups.
    let testbeds = groups.iter().filter(|group| is_testbed(group.cast_unsigned()));
    let testbeds: Vec<_> =
        testbeds.filter(|group| kill(Pid::from_raw(**group), Signal::SIGTERM).is_ok()).collect();
    let until = Instant::now() + CLEANUP_TIMEOUT;
    while testbeds.iter().any(|group| is_testbed(group.cast_unsigned())) && Instant::now() < until {
        std::thread::sleep(POLL);
    }
    for group in groups.iter() {
        let _ = killpg(Pid::from_raw(*group), Signal::SIGKILL);
    }
    std::mem::forget(groups);
}
