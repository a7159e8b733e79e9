//! A child process that a test starts, signals, waits for, and never leaves behind.

use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{fs, io};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::describe;
use crate::{Error, Result};

/// The timeout of every wait, long enough for a slow machine under load.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// A child process. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    pub child: Child,
    /// The command line, for errors.
    name: String,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let name = describe(command);
        let child = command.spawn().map_err(|source| Error::io(&name, source))?;
        Ok(Self { child, name })
    }

    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }

    /// The exit status, once the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap_or(None)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill(self.pid(), signal).map_err(|error| Error::io(&self.name, error.into()))
    }

    /// Waits for the process to end. The only error is a timeout.
    pub fn wait(&mut self, after: Duration) -> Result<ExitStatus> {
        let what = format!("end of `{}`", self.name);
        poll(after, || self.status()).ok_or(Error::Timeout { what, after })
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    pub fn freeze(&self, after: Duration) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        // The list of threads is unreadable for a moment when a thread exits.
        let frozen = poll(after, || is_frozen(self.pid()).unwrap_or(false).then_some(()));
        let what = format!("stop of all threads of `{}`", self.name);
        frozen.ok_or(Error::Timeout { what, after })
    }

    /// Sends SIGKILL unless the process has ended, and waits until it is gone.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }
}

/// For tests: these methods panic on an error.
impl Process {
    pub fn start(command: &mut Command) -> Self {
        Self::spawn(command).expect("started")
    }

    /// Sends a signal, waits for the process to exit, and returns its exit code.
    pub fn stop(self, signal: Signal) -> Option<i32> {
        self.signal(signal).expect("signalled");
        self.end()
    }

    /// Waits for the process to exit, and returns its exit code.
    pub fn end(mut self) -> Option<i32> {
        self.wait(WAIT_TIMEOUT).expect("it ends").code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

/// Calls `check` until it returns a value or the time is over. Short waits are precise, and long waits use
/// little CPU time.
pub fn poll<T>(limit: Duration, mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let value = check();
        if value.is_some() || start.elapsed() >= limit {
            return value;
        }
        std::thread::sleep(
            (start.elapsed() / 100).clamp(Duration::from_millis(2), Duration::from_millis(10)),
        );
    }
}

/// Whether all threads of a process are stopped.
fn is_frozen(pid: Pid) -> io::Result<bool> {
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = fs::read_to_string(task?.path().join("stat"))?;
        // The state follows the thread name, which is in parentheses and may contain any character.
        let state = stat.rsplit_once(") ").map(|(_, rest)| rest);
        if !state.is_some_and(|rest| rest.starts_with('T')) {
            return Ok(false);
        }
    }
    Ok(true)
}
