//! Child processes: run to the end, or kept in a process group that is killed when its owner is dropped.

use std::collections::BTreeSet;
use std::io;
use std::process::{Child, Command, ExitStatus};
use std::sync::Mutex;
use std::time::{Duration, Instant};

pub use holdfast_host::command::{describe, on_path, own_program, run};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use super::error::{LabError, Result};
use super::namespace::is_testbed;

/// Every process group that lives; what a signal to the program has to kill.
static GROUPS: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// How long an interrupted testbed process may take to clean up.
const CLEANUP_LIMIT: Duration = Duration::from_secs(5);

/// How often a wait looks again.
pub const POLL: Duration = Duration::from_millis(10);

/// A child that leads a process group of its own; dropping it kills the group.
#[derive(Debug)]
pub struct ProcessGroup {
    child: Child,
    name: String,
}

impl ProcessGroup {
    pub fn spawn(command: &mut Command) -> Result<Self> {
        use std::os::unix::process::CommandExt;
        let name = describe(command);
        // The lock is held across the spawn, so that a signal finds the group or prevents it.
        let mut groups = GROUPS.lock().expect("no panic while the set of groups is locked");
        let child = command.process_group(0).spawn().map_err(|source| LabError::Io {
            what: name.clone(),
            source,
        })?;
        groups.insert(child.id() as i32);
        Ok(Self { child, name })
    }

    /// The leader's process id.
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id() as i32)
    }

    /// The exit status, once the leader has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap_or(None)
    }

    /// Sends a signal to the leader alone.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill(self.pid(), signal).map_err(|error| LabError::Io {
            what: self.name.clone(),
            source: io::Error::from(error),
        })
    }

    /// Waits for the leader's end, `limit` at most.
    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.status() {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                return Err(LabError::Timeout {
                    what: format!("end of `{}`", self.name),
                    after: limit,
                });
            }
            std::thread::sleep(POLL);
        }
    }

    /// Kills the whole group without a word and reaps the leader.
    pub fn kill(&mut self) {
        let _ = killpg(self.pid(), Signal::SIGKILL);
        let _ = self.child.wait();
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
        GROUPS
            .lock()
            .expect("no panic while the set of groups is locked")
            .remove(&self.pid().as_raw());
    }
}

/// Ends every group; afterwards none can be started, as the set stays locked. Only for the end of the program.
pub fn kill_all_for_exit() {
    let groups = GROUPS.lock().expect("no panic while the set of groups is locked");
    // Another process of the testbed needs the chance to end the groups that it has started.
    let testbeds = groups.iter().filter(|group| is_testbed(group.cast_unsigned()));
    let testbeds: Vec<_> = testbeds
        .filter(|group| kill(Pid::from_raw(**group), Signal::SIGTERM).is_ok())
        .collect();
    let until = Instant::now() + CLEANUP_LIMIT;
    while testbeds.iter().any(|group| is_testbed(group.cast_unsigned())) && Instant::now() < until {
        std::thread::sleep(POLL);
    }
    for group in groups.iter() {
        let _ = killpg(Pid::from_raw(*group), Signal::SIGKILL);
    }
    std::mem::forget(groups);
}
