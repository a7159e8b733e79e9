//! Creates, enters and removes named network namespaces with iproute2.
//!
//! Names have the form `hf-PID-SERIAL-ROLE`. They are unique on the host, and the PID identifies leftovers of
//! a process that has exited.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// iproute2's directory of named namespaces.
const NETNS_DIR: &str = "/run/netns";
/// Prefix of all namespace names that the testbed creates.
pub const PREFIX: &str = "hf-";

/// Substring of the process name of every testbed build. The kernel truncates process names to 15 bytes.
const PROCESS_NAME_PART: &str = "testb";

static SERIAL: AtomicU32 = AtomicU32::new(0);

/// A network namespace. Dropping it kills its processes and removes it with its interfaces.
#[derive(Debug)]
pub struct Namespace {
    name: String,
}

impl Namespace {
    /// Creates a namespace and brings up its loopback interface.
    pub fn create(role: &str) -> Result<Self> {
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let name = format!("{PREFIX}{}-{serial}-{role}", std::process::id());
        run(Command::new("ip").args(["netns", "add", &name]))?;
        let namespace = Self { name };
        namespace.ip("link set lo up")?;
        Ok(namespace)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs `ip` in the namespace. `arguments` is split at whitespace.
    pub fn ip(&self, arguments: &str) -> Result<String> {
        run(Command::new("ip").args(["-n", &self.name]).args(arguments.split_whitespace()))
    }

    /// Returns a command that runs in the namespace. `ip` execs the program, so the child's PID is the
    /// program's PID.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name]).arg(program.as_ref());
        command
    }

    /// The prefix of a command line that runs in this namespace.
    pub fn launcher(&self) -> Vec<String> {
        ["ip", "netns", "exec", &self.name].map(String::from).into()
    }

    /// Like [`Self::launcher`], and pins the command to a list of cores.
    pub fn pinned_launcher(&self, cores: &str) -> Vec<String> {
        [self.launcher(), ["taskset", "-c", cores].map(String::from).into()].concat()
    }

    /// Runs a closure on a thread in the namespace. Sockets that the closure opens stay in the namespace,
    /// whichever thread uses them.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        let path = Path::new(NETNS_DIR).join(&self.name);
        let handle = File::open(&path).map_err(|source| Error::io(&path, source))?;
        std::thread::scope(|scope| {
            let thread = scope.spawn(move || {
                setns(handle, CloneFlags::CLONE_NEWNET).map_err(|error| Error::io(&path, error.into()))?;
                Ok(work())
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        remove(&self.name);
    }
}

/// Kills the processes of a namespace and removes it. Errors are ignored, because the next run removes
/// leftovers.
fn remove(name: &str) {
    let own = std::process::id() as i32;
    let pids = run(Command::new("ip").args(["netns", "pids", name])).unwrap_or_default();
    for pid in pids.lines().filter_map(|line| line.trim().parse::<i32>().ok()).filter(|pid| *pid != own) {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    let _ = run(Command::new("ip").args(["netns", "del", name]));
}

/// Removes the namespaces of this process and its temporary directories, which use the same naming scheme.
pub(crate) fn remove_own() {
    remove_where(|owner| owner == std::process::id());
}

/// Removes the namespaces and directories of processes that have exited. The owner's name does not matter, because
/// test binaries and the demo build labs too. A reused PID only delays the removal.
pub(crate) fn remove_leftovers() {
    remove_where(|owner| !is_alive(owner));
}

fn remove_where(should_remove: impl Fn(u32) -> bool) {
    let matching_in = |dir: &Path| {
        names_in(dir).into_iter().filter(|(_, owner)| should_remove(*owner)).map(|(name, _)| name)
    };
    matching_in(Path::new(NETNS_DIR)).for_each(|name| remove(&name));
    let temp_dir = std::env::temp_dir();
    for name in matching_in(&temp_dir) {
        let _ = fs::remove_dir_all(temp_dir.join(name));
    }
}

/// Lists the directory entries that follow the testbed's naming scheme, each with its owner's PID.
fn names_in(dir: &Path) -> Vec<(String, u32)> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    names.filter_map(|name| owner_of(&name).map(|owner| (name, owner))).collect()
}

/// Extracts the PID from a name of the form `hf-PID-...`.
fn owner_of(name: &str) -> Option<u32> {
    name.strip_prefix(PREFIX)?.split('-').next()?.parse().ok()
}

/// Returns whether `pid` is a live process of any program and user, and not a zombie.
fn is_alive(pid: u32) -> bool {
    // The process name in this file need not be UTF-8.
    let status = fs::read(format!("/proc/{pid}/status"));
    status.is_ok_and(|status| !String::from_utf8_lossy(&status).contains("\nState:\tZ"))
}

/// Returns whether `pid` is a live testbed process, and not a zombie or another program that has reused the
/// PID. Several testbed builds may run concurrently under different names.
pub(super) fn is_testbed(pid: u32) -> bool {
    let alive = fs::read_link(format!("/proc/{pid}/exe")).is_ok();
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    alive && name.contains(PROCESS_NAME_PART)
}

#[cfg(test)]
mod tests {
    use holdfast_host::process::Process;
    use holdfast_host::wait;

    use super::*;

    #[test]
    fn owner_of_any_name_is_alive_until_it_exits() {
        let mut owner = Process::spawn(Command::new("sleep").arg("60")).unwrap();
        let pid = owner.child.id();
        assert!(is_alive(pid));
        owner.signal(Signal::SIGKILL).unwrap();
        wait::until("the zombie counts as exited", || !is_alive(pid));
        owner.child.wait().unwrap();
        assert!(!is_alive(pid));
    }

    #[test]
    fn owner_pid_is_parsed_from_the_namespace_name() {
        assert_eq!(owner_of("hf-4711-0-lns"), Some(4711));
        assert_eq!(owner_of("hf-lns"), None);
        assert_eq!(owner_of("other-4711-0-lns"), None);
    }
}
