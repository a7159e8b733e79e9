//! The parent process, which supervises a daemon that announces an anycast address.
//!
//! When the daemon dies, its TUN interface and its announcements vanish with it. A daemon that *hangs* would
//! go unnoticed: BIRD and BFD keep running, and an internal watchdog hangs too. With `[anycast]`,
//! `holdfast run` therefore starts the daemon as a child process and monitors its heartbeats.
//! [`HeartbeatWatchdog`] decides when they have timed out.
//!
//! ```text
//!   parent --spawns--> child: the daemon                 one socket pair, the child's standard input
//!     | <--- heartbeat every 100 ms: TUN interface index ---- |
//!     | --------- "link is down", once per timeout ---------> |  the child sets the link up when it resumes
//!     | -------- SIGTERM, SIGINT, SIGHUP, forwarded --------> |
//!     | <-------------------- exit code --------------------- |
//! ```
//!
//! The first heartbeat carries the daemon's crash signal. With it, the parent sets the link down as soon as
//! the daemon dies, because the kernel takes long to remove an interface with many queues.
//!
//! The child dies with its parent (`PR_SET_PDEATHSIG`). The parent has no persistent state, and does nothing
//! that could block on the child, a disk or the log.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::unistd::{Pid, getppid};

use super::watchdog::{Action, HeartbeatMessage, HeartbeatWatchdog, WatchdogTimeouts};
use crate::clock;
use crate::netlink::Netlink;
use crate::process::auxiliary_process::log_to_stderr;
use crate::process::crash_signal::{CrashObserver, CrashSignal, Observer};
use crate::process::{auxiliary_process, unix_socket};

/// The command-line option that marks the child process. Its value is the parent's process ID.
pub const CHILD_OPTION: &str = "--child-of";

/// The message that the parent or watch process sends after setting the link down.
pub(super) const LINK_IS_DOWN: [u8; 1] = *b"d";

/// By shell convention, a process killed by signal N has the exit code 128 + N.
const SIGNAL_EXIT_CODE_BASE: i32 = 128;

/// An error in starting or supervising the daemon process.
#[derive(Debug, thiserror::Error)]
pub enum ParentError {
    /// The child could not be started.
    #[error("cannot start the daemon process: {0}")]
    Spawn(io::Error),
    /// A system call failed unexpectedly.
    #[error("the parent process (watchdog) failed: {step}: {source}")]
    Io {
        /// The operation that failed.
        step: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The parent exited before the child could set `PR_SET_PDEATHSIG`.
    #[error("the parent process exited while the daemon was starting")]
    Orphan,
}

/// The daemon's connection to its parent process.
#[derive(Debug)]
pub struct ParentConnection {
    socket: UnixDatagram,
    crash_signal: Option<Arc<CrashSignal>>,
    has_sent: AtomicBool,
}

impl ParentConnection {
    /// Takes over the socket that the parent passed as standard input, and arranges for this process to be
    /// killed when `parent` exits.
    ///
    /// # Errors
    /// The parent has already exited, or the socket is unusable.
    pub fn take(parent: i32) -> Result<Self, ParentError> {
        prctl::set_pdeathsig(Signal::SIGKILL).map_err(failed("PR_SET_PDEATHSIG"))?;
        // The parent may have exited before that call.
        if getppid() != Pid::from_raw(parent) {
            return Err(ParentError::Orphan);
        }
        // The parent blocked these signals for its signalfd, and this process inherited the mask.
        handled_signals().thread_unblock().map_err(failed("unblocking signals"))?;
        let line = io::stdin().as_fd().try_clone_to_owned();
        let socket =
            UnixDatagram::from(line.map_err(|source| ParentError::Io { step: "standard input", source })?);
        Self::from_socket(socket)
    }

    /// Wraps an existing socket.
    pub(super) fn from_socket(socket: UnixDatagram) -> Result<Self, ParentError> {
        socket
            .set_nonblocking(true)
            .map_err(|source| ParentError::Io { step: "heartbeat socket", source })?;
        Ok(Self { socket, crash_signal: None, has_sent: AtomicBool::new(false) })
    }

    /// Sets the signal that accompanies the first heartbeat.
    pub(super) fn with_crash_signal(self, crash_signal: Option<Arc<CrashSignal>>) -> Self {
        Self { crash_signal, ..self }
    }

    /// Sends a heartbeat.
    pub fn beat(&self, beat: HeartbeatMessage) {
        let is_first = !self.has_sent.swap(true, Ordering::Relaxed);
        let signal = self.crash_signal.as_deref().filter(|_| is_first);
        // A full socket means that the parent is stopped. It finds enough queued heartbeats when it resumes.
        let _ = unix_socket::send_bytes(&self.socket, &beat.encode(), signal.map(CrashSignal::file));
    }

    /// Notifies the parent that the daemon and its TUN device are going away.
    pub(crate) fn farewell(&self) {
        self.beat(HeartbeatMessage::SHUTDOWN);
    }

    /// Whether the parent has set our link down since the last call.
    pub(crate) fn link_was_set_down(&self) -> bool {
        let mut received = false;
        let mut message = [0; 8];
        while self.socket.recv(&mut message).is_ok() {
            received = true;
        }
        received
    }
}

struct ParentProcess {
    child: Child,
    line: UnixDatagram,
    watch: HeartbeatWatchdog,
    netlink: Netlink,
    /// The index of the child's TUN device, from its heartbeats.
    interface: u32,
    crash: Option<CrashObserver>,
}

/// Runs this executable again as a supervised child with the same arguments, and returns the child's exit
/// code.
///
/// Must be called before any thread is started.
///
/// # Errors
/// The child could not be started or monitored. It is not left running.
pub fn run() -> Result<ExitCode, ParentError> {
    let signals = auxiliary_process::signals(&handled_signals()).map_err(failed("signalfd"))?;
    let io = |step| move |source| ParentError::Io { step, source };
    let netlink = Netlink::open().map_err(io("netlink"))?;
    let (line, child_end) = UnixDatagram::pair().map_err(io("heartbeat socket"))?;
    line.set_nonblocking(true).map_err(io("heartbeat socket"))?;
    let child = Command::new("/proc/self/exe")
        .args(std::env::args_os().skip(1))
        .arg(CHILD_OPTION)
        .arg(std::process::id().to_string())
        // The service manager's watchdog must apply to the child; see sd_watchdog_enabled(3).
        .env_remove("WATCHDOG_PID")
        .stdin(Stdio::from(OwnedFd::from(child_end)))
        .spawn()
        .map_err(ParentError::Spawn)?;
    let mut parent = ParentProcess {
        child,
        line,
        watch: HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, clock::since_boot()),
        netlink,
        interface: 0,
        crash: None,
    };
    let status = parent.serve(&signals).inspect_err(|_| {
        // Never leave the daemon running unsupervised.
        let _ = parent.child.kill();
    })?;
    Ok(exit_code(status))
}

/// Returns the signals that the parent forwards to the child, plus SIGCHLD.
fn handled_signals() -> SigSet {
    [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGCHLD].into_iter().collect()
}

impl ParentProcess {
    /// Runs the main loop until the child has exited.
    fn serve(&mut self, signals: &SignalFd) -> Result<ExitStatus, ParentError> {
        loop {
            self.sleep(signals)?;
            // Process received heartbeats before checking the timeout.
            while let Some(beat) = self.next_heartbeat() {
                if beat == HeartbeatMessage::SHUTDOWN {
                    self.watch.handle_farewell();
                    continue;
                }
                self.interface = beat.interface;
                self.watch.handle_beat(clock::since_boot(), beat);
            }
            if withdraw_if_crashed(&mut self.crash, &mut self.netlink, self.interface) {
                self.watch.handle_farewell();
            }
            while let Some(signal) = signals.read_signal().map_err(failed("signalfd"))? {
                self.forward_signal(signal.ssi_signo as i32);
            }
            if let Some(status) = self.child.try_wait().map_err(ParentError::Spawn)? {
                if let Some(signal) = status.signal() {
                    log_to_stderr(format_args!("the daemon was terminated by signal {signal}"));
                }
                return Ok(status);
            }
            self.watch.handle_timeout(clock::since_boot());
            match self.watch.poll_output() {
                Some(Action::LinkDown) => self.set_link_down(),
                Some(Action::Kill) => {
                    log_to_stderr(
                        "the server has been silent for a minute (no heartbeat): killing the daemon",
                    );
                    // The child has not been reaped, so its PID cannot have been reused.
                    let _ = self.child.kill();
                }
                None => {}
            }
        }
    }

    /// Blocks until a descriptor is readable or the next timeout is due.
    fn sleep(&self, signals: &SignalFd) -> Result<(), ParentError> {
        let mut fds = vec![
            PollFd::new(self.line.as_fd(), PollFlags::POLLIN),
            PollFd::new(signals.as_fd(), PollFlags::POLLIN),
        ];
        fds.extend(self.crash.iter().map(|crash| PollFd::new(crash.as_fd(), PollFlags::POLLIN)));
        match poll(&mut fds, poll_timeout_until(self.watch.poll_timeout())) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(error) => Err(failed("poll")(error)),
        }
    }

    fn next_heartbeat(&mut self) -> Option<HeartbeatMessage> {
        let (message, signal) = unix_socket::receive_bytes(&self.line).ok()?;
        if let Ok(Some(signal)) = signal {
            self.crash = observe_crash(signal, Observer::Parent);
        }
        HeartbeatMessage::decode(&message)
    }

    fn forward_signal(&self, signal: i32) {
        match Signal::try_from(signal) {
            Ok(Signal::SIGCHLD) | Err(_) => {}
            Ok(signal) => {
                let child = Pid::from_raw(self.child.id() as i32);
                // The child may have just exited, but it has not been reaped, so the PID is still valid.
                let _ = kill(child, signal);
            }
        }
    }

    fn set_link_down(&mut self) {
        let silence = self.watch.silence().as_millis();
        match self.netlink.set_link(self.interface, false) {
            Ok(()) => log_to_stderr(format_args!(
                "the server has been silent for {silence} ms (no heartbeat from the daemon): the TUN link \
                 was set down, so the routers send its traffic to other nodes"
            )),
            Err(error) => log_to_stderr(format_args!(
                "the server has been silent for {silence} ms (no heartbeat from the daemon), but the TUN \
                 link could not be set down: {error}"
            )),
        }
        // If the socket is full, it already holds this message.
        let _ = self.line.send(&LINK_IS_DOWN);
    }
}

/// Starts to wait for the crash signal that a heartbeat has carried.
pub(super) fn observe_crash(signal: File, observer: Observer) -> Option<CrashObserver> {
    let warn = |error: &io::Error| {
        log_to_stderr(format_args!(
            "cannot wait for a crash of the daemon, so its routes would be withdrawn later: {error}"
        ));
    };
    CrashObserver::start(signal, observer).inspect_err(warn).ok()
}

/// Returns whether the daemon has just died. If so, sets its link down, unless the keeper goes on forwarding.
pub(super) fn withdraw_if_crashed(
    crash: &mut Option<CrashObserver>,
    netlink: &mut Netlink,
    interface: u32,
) -> bool {
    let Some(crash) = crash.take_if(|crash| crash.has_crashed()) else {
        return false;
    };
    if !crash.is_tun_kept() {
        // This fails if the kernel has removed the interface already.
        let _ = netlink.set_link(interface, false);
    }
    true
}

/// Converts a deadline into a timeout for poll(2).
pub(super) fn poll_timeout_until(due: Option<Duration>) -> PollTimeout {
    due.map_or(PollTimeout::NONE, |due| {
        // Round up, so that the deadline has passed when poll returns.
        let left = due.saturating_sub(clock::since_boot()) + Duration::from_millis(1);
        PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
    })
}

fn failed(step: &'static str) -> impl Fn(Errno) -> ParentError {
    move |error| ParentError::Io { step, source: error.into() }
}

fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| status.signal().map(|signal| SIGNAL_EXIT_CODE_BASE + signal));
    code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_is_the_childs_or_encodes_its_signal() {
        let code = |raw| exit_code(ExitStatus::from_raw(raw));
        assert_eq!(code(0), ExitCode::SUCCESS);
        assert_eq!(code(2 << 8), ExitCode::from(2));
        assert_eq!(code(9), ExitCode::from(137));
    }

    #[test]
    fn socket_carries_heartbeats_and_link_down_notifications() {
        let (parent, child) = UnixDatagram::pair().expect("a pair");
        let leash = ParentConnection::from_socket(child).expect("a socket");
        assert!(!leash.link_was_set_down());
        leash.beat(HeartbeatMessage::of(7));
        let mut beat = [0; 4];
        assert_eq!(parent.recv(&mut beat).expect("a beat"), 4);
        assert_eq!(u32::from_ne_bytes(beat), 7);
        parent.send(&LINK_IS_DOWN).expect("sent");
        assert!(leash.link_was_set_down());
        assert!(!leash.link_was_set_down());
        // A parent that does not read must not block the daemon.
        for _ in 0..10_000 {
            leash.beat(HeartbeatMessage::of(7));
        }
    }
}
