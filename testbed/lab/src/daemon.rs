//! Starts, signals and restarts a node process, and reads its log and memory use.

use std::fs::{self, OpenOptions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use holdfast_host::process::{Process, poll};
use nix::sys::signal::Signal;

use crate::cleanup;

/// How long a node may take until it listens.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to end on SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Lines of the log that an error shows.
const TAIL_LINES: usize = 20;

/// A failure to start or control a node.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Process(#[from] holdfast_host::Error),
    #[error("the node ended with {status}; its log {log} ends:\n{tail}")]
    Ended { status: ExitStatus, log: PathBuf, tail: String },
    #[error("the node does not listen on {address} after {} s; its log {log} ends:\n{tail}", START_TIMEOUT.as_secs())]
    NotListening { address: SocketAddr, log: PathBuf, tail: String },
    #[error("the node ignores SIGTERM for {} s", STOP_TIMEOUT.as_secs())]
    NotStopping,
    #[error("the node does not run")]
    NotRunning,
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Memory use of a process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct MemoryUsage {
    pub rss: u64,
    /// Proportional set size: shared pages are divided among their users.
    pub pss: u64,
}

impl MemoryUsage {
    /// Reads the current memory use of a process.
    pub fn of(pid: u32) -> io::Result<Self> {
        let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
        let field = |name: &str| {
            let line = rollup.lines().find_map(|line| line.strip_prefix(name));
            let kilobytes = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
            kilobytes.map(|kilobytes| kilobytes * 1024).ok_or_else(|| io::Error::other(format!("no {name}")))
        };
        Ok(Self { rss: field("Rss:")?, pss: field("Pss:")? })
    }
}

/// A node's command line, and its process while it runs. Dropping it kills the process.
#[derive(Debug)]
pub struct Daemon {
    /// The command line in front of `program`, such as `ip netns exec NAME`.
    launcher: Vec<String>,
    program: PathBuf,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    address: SocketAddr,
    log: PathBuf,
    process: Option<Process>,
}

impl Daemon {
    /// Describes a node that runs `program` with `arguments`, listens on `address` and writes its output to
    /// `log`.
    pub fn new(program: &Path, arguments: Vec<String>, address: SocketAddr, log: PathBuf) -> Self {
        Self {
            launcher: Vec::new(),
            program: program.to_owned(),
            arguments,
            environment: Vec::new(),
            address,
            log,
            process: None,
        }
    }

    /// Describes a node that runs `holdfast run --config FILE`. `launcher` is prepended to the command line,
    /// and may be empty. The log is next to the file.
    pub fn with_config(launcher: Vec<String>, program: &Path, file: &Path, address: SocketAddr) -> Self {
        let arguments = vec!["run".into(), "--config".into(), file.display().to_string()];
        let mut daemon = Self::new(program, arguments, address, file.with_file_name("log"));
        daemon.launcher = launcher;
        daemon
    }

    /// Sets an environment variable for the next start.
    pub fn set_environment(&mut self, name: &str, value: &str) {
        self.environment.push((name.into(), value.into()));
    }

    /// Sets the binary for the next start.
    pub fn set_program(&mut self, program: &Path) {
        self.program = program.to_owned();
    }

    /// Starts the process without waiting for anything.
    pub fn spawn(&mut self) -> Result<(), Error> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let mut words = self.launcher.iter().map(Path::new).chain([&*self.program]);
        let mut command = Command::new(words.next().expect("the program is always there"));
        command
            .args(words)
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C must reach only the testbed, which then stops the node.
            .process_group(0);
        let process = Process::spawn(&mut command)?;
        cleanup::register_process(process.child.id());
        self.release();
        self.process = Some(process);
        Ok(())
    }

    /// Starts the process and waits until it listens.
    pub fn start(&mut self) -> Result<(), Error> {
        self.spawn()?;
        self.wait_listening()
    }

    /// Waits until the node's port is bound.
    pub fn wait_listening(&mut self) -> Result<(), Error> {
        let result = poll(START_TIMEOUT, || match is_bound(self.address, self.pid()) {
            true => Some(Ok(())),
            false => self.wait_end(Duration::ZERO).map(|status| Err(self.ended(status))),
        });
        result.ok_or_else(|| Error::NotListening {
            address: self.address,
            log: self.log.clone(),
            tail: self.tail(),
        })?
    }

    /// Sends SIGKILL and waits for the exit. Fails if the process had already exited for another reason.
    pub fn kill(&mut self) -> Result<(), Error> {
        if let Some(status) = self.wait_end(Duration::ZERO)
            && status.signal() != Some(Signal::SIGKILL as i32)
        {
            return Err(self.ended(status));
        }
        self.release().map(|mut process| process.kill()).transpose()?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(&mut self) -> Result<ExitStatus, Error> {
        self.running()?.signal(Signal::SIGTERM)?;
        self.wait_end(STOP_TIMEOUT).ok_or(Error::NotStopping)
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub fn freeze(&self) -> Result<(), Error> {
        Ok(self.running()?.freeze(STOP_TIMEOUT)?)
    }

    /// Sends SIGCONT to resume the process after [`Self::freeze`].
    pub fn thaw(&self) -> Result<(), Error> {
        Ok(self.running()?.signal(Signal::SIGCONT)?)
    }

    /// Waits for a process that was killed externally. Returns whether it exited in time.
    pub fn wait_gone(&mut self, within: Duration) -> bool {
        self.process.is_none() || self.wait_end(within).is_some()
    }

    /// Waits for the process to end; `None` if it does not end in time, or was not running.
    pub fn wait_end(&mut self, within: Duration) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.wait(within).ok()?;
        self.release();
        Some(status)
    }

    /// Lets the process outlive this program.
    pub fn leave_running(mut self) -> Option<u32> {
        let pid = self.pid();
        std::mem::forget(self.release());
        pid
    }

    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.child.id())
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Everything that the node has printed so far.
    pub fn printed(&self) -> io::Result<String> {
        fs::read_to_string(&self.log)
    }

    /// Returns the current memory use of the process.
    pub fn memory(&self) -> io::Result<MemoryUsage> {
        let pid = self.pid().ok_or_else(|| io::Error::other("the node does not run"))?;
        MemoryUsage::of(pid)
    }

    fn running(&self) -> Result<&Process, Error> {
        self.process.as_ref().ok_or(Error::NotRunning)
    }

    /// Takes the process out of this daemon, and off the list of processes that an interrupt kills.
    fn release(&mut self) -> Option<Process> {
        self.process.take().inspect(|process| cleanup::forget_process(process.child.id()))
    }

    fn ended(&self, status: ExitStatus) -> Error {
        Error::Ended { status, log: self.log.clone(), tail: self.tail() }
    }

    /// The last lines of what the node has printed.
    pub fn tail(&self) -> String {
        let printed = self.printed().unwrap_or_default();
        let lines: Vec<&str> = printed.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

/// Whether the UDP port of `address` is bound in the network namespace of the process `pid`, or in the
/// current one for `None`. The kernel's list can miss a socket while others open and close, so callers must
/// retry.
fn is_bound(address: SocketAddr, pid: Option<u32>) -> bool {
    let table = if address.is_ipv4() { "udp" } else { "udp6" };
    let process = pid.map_or("self".into(), |pid| pid.to_string());
    // The file is missing if the process has exited, which the caller detects.
    fs::read_to_string(format!("/proc/{process}/net/{table}"))
        .is_ok_and(|sockets| lists_port(&sockets, address.port()))
}

/// Whether the text of a `/proc/*/net/udp` names the local port.
fn lists_port(sockets: &str, port: u16) -> bool {
    let port = format!(":{port:04X}");
    sockets
        .lines()
        .skip(1)
        .any(|line| line.split_whitespace().nth(1).is_some_and(|local| local.ends_with(&port)))
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use holdfast_host::port::unused_port;

    use super::*;

    #[test]
    fn is_bound_detects_a_bound_udp_port() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let seen = poll(START_TIMEOUT, || is_bound(address, None).then_some(()));
        assert!(seen.is_some(), "{address} is not seen");
    }

    #[test]
    fn only_the_local_port_is_matched() {
        let sockets = "  sl  local_address rem_address   st\n\
            \x20 12: 0100007F:06A5 0100007F:9999 07 00000000:00000000\n";
        assert!(lists_port(sockets, 1701));
        assert!(!lists_port(sockets, 0x9999));
        assert!(!lists_port("", 1701));
    }

    #[test]
    fn early_exit_is_reported_with_log_and_status() {
        let dir = tempfile::tempdir().unwrap();
        let arguments = vec!["-c".into(), "echo no such pool >&2; exit 3".into()];
        let address = SocketAddr::from(([127, 0, 0, 1], unused_port().unwrap()));
        let mut daemon = Daemon::new(Path::new("/bin/sh"), arguments, address, dir.path().join("log"));
        let error = daemon.start().unwrap_err().to_string();
        assert!(error.contains("no such pool") && error.contains('3'), "{error}");
    }

    #[test]
    fn killed_daemon_can_be_restarted() {
        let dir = tempfile::tempdir().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], unused_port().unwrap()));
        let arguments = vec!["60".into()];
        let mut daemon = Daemon::new(Path::new("/bin/sleep"), arguments, address, dir.path().join("log"));
        for _ in 0..2 {
            daemon.spawn().unwrap();
            assert!(daemon.memory().unwrap().pss > 0);
            daemon.kill().unwrap();
            assert_eq!(daemon.pid(), None);
        }
    }
}
