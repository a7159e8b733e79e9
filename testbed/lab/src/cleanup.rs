//! Cleans up after an interrupt: kills the processes that the testbed started, removes its directories and
//! restores the sysctls that it changed. Touches nothing else.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Mutex;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

use crate::{namespace, process};

/// Exit code of a program ended by an interrupt.
const INTERRUPTED: i32 = 130;

static PROCESSES: Mutex<Vec<u32>> = Mutex::new(Vec::new());

static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

static SETTINGS: Mutex<Vec<(PathBuf, String)>> = Mutex::new(Vec::new());

/// A changed file under /proc/sys. The old value is restored on drop or on an interrupt.
#[derive(Debug)]
pub struct SysctlGuard(PathBuf);

impl SysctlGuard {
    /// Writes the new value.
    pub fn new(path: PathBuf, value: &str) -> io::Result<Self> {
        let before = std::fs::read_to_string(&path)?;
        SETTINGS.lock().expect("no thread panics with the lock held").push((path.clone(), before));
        let changed = Self(path);
        std::fs::write(&changed.0, value)?;
        Ok(changed)
    }
}

impl Drop for SysctlGuard {
    fn drop(&mut self) {
        let mut settings = SETTINGS.lock().expect("no thread panics with the lock held");
        for (path, before) in settings.extract_if(.., |(path, _)| *path == self.0) {
            // `drop` cannot report an error.
            let _ = std::fs::write(path, before);
        }
    }
}

/// Creates a temporary directory that is also removed on an interrupt.
pub fn temporary_dir(prefix: &str) -> io::Result<TempDir> {
    let dir = tempfile::Builder::new().prefix(prefix).tempdir()?;
    DIRECTORIES.lock().expect("no thread panics with the lock held").push(dir.path().to_owned());
    Ok(dir)
}

/// Keeps a temporary directory after the testbed exits, and returns its path.
pub fn persist_dir(dir: TempDir) -> PathBuf {
    let path = dir.keep();
    DIRECTORIES.lock().expect("no thread panics with the lock held").retain(|known| *known != path);
    path
}

/// Registers a process to be killed on an interrupt.
pub(crate) fn register_process(pid: u32) {
    PROCESSES.lock().expect("no thread panics with the lock held").push(pid);
}

/// Unregisters a process that has been reaped or should outlive the testbed. Its PID may be reused.
pub(crate) fn forget_process(pid: u32) {
    PROCESSES.lock().expect("no thread panics with the lock held").retain(|known| *known != pid);
}

/// Restores sysctls, kills processes and removes directories before the testbed exits.
fn clean_up() {
    for (path, before) in SETTINGS.lock().expect("no thread panics with the lock held").drain(..) {
        // Errors are ignored here and below, because the process is exiting.
        let _ = std::fs::write(path, before);
    }
    for pid in PROCESSES.lock().expect("no thread panics with the lock held").drain(..) {
        let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL);
    }
    for dir in DIRECTORIES.lock().expect("no thread panics with the lock held").drain(..) {
        // The directories of finished scenarios no longer exist.
        let _ = std::fs::remove_dir_all(dir);
    }
}

/// Removes the namespaces that killed runs left behind, and then calls [`install`]. Needs root.
pub fn install_for_namespaces() -> io::Result<()> {
    namespace::remove_leftovers();
    install()
}

/// Installs handlers that clean up and exit on SIGINT, SIGTERM and SIGHUP.
///
/// Blocking the signals instead would not work: child processes would inherit the mask and never receive
/// SIGTERM.
pub fn install() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let guard = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    drop(guard);
    std::thread::Builder::new().name("signals".into()).spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
            }
        });
        // After SIGHUP, standard error may be closed.
        let _ = writeln!(io::stderr(), "\ninterrupted: removing namespaces and processes");
        process::kill_all_for_exit();
        namespace::remove_own();
        clean_up();
        std::process::exit(INTERRUPTED);
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_sysctl_is_restored_on_drop() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "before").unwrap();
        let changed = SysctlGuard::new(file.path().into(), "while it lasts").unwrap();
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "while it lasts");
        drop(changed);
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "before");
    }
}
