//! The watch process (`holdfast anycast watch`), which runs next to BIRD and withdraws the routes of a frozen
//! daemon.
//!
//! The parent process takes a hung daemon off the network. But a paused container or a frozen cgroup freezes
//! both of them, while BIRD keeps announcing from its own container. The watch process therefore runs where
//! BIRD runs, and shares only the network namespace with the daemon. It receives the same heartbeats over its
//! own connection ([`watch_socket`](super::watch_socket)), waits slightly longer than the parent process, and
//! then sets the TUN link down. It never kills a process, and its own exit changes nothing.
//!
//! Like the parent process, it sets the link down at once when the daemon dies, because both may have been
//! killed together.
//!
//! A watch process that starts while the daemon is already frozen has received no heartbeat, and does
//! nothing.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;

use super::parent_process::{observe_crash, poll_timeout_until, withdraw_if_crashed};
use super::watch_socket::{self, DaemonConnection, DaemonMessage, Listener};
use super::watchdog::{Action, HeartbeatMessage, HeartbeatWatchdog, WatchdogTimeouts};
use crate::clock;
use crate::netlink::Netlink;
use crate::process::auxiliary_process::{self, log_to_stderr};
use crate::process::crash_signal::{CrashObserver, Observer};

/// No interface has this index.
const NO_INTERFACE: u32 = i32::MAX as u32;

/// A fatal error of the watch process.
#[derive(Debug, thiserror::Error)]
pub enum WatchProcessError {
    /// Root or this user already runs a watch process for the device.
    #[error(
        "TUN device {device} already has a watch process, which listens on @{} in this network namespace. \
         Only one is needed; to replace it, find it with \"ss -xlp\" and stop it first",
        watch_socket::name(device)
    )]
    Taken {
        /// The name of the TUN device.
        device: String,
    },
    /// The process lacks the permission to set a link down.
    #[error(
        "no permission to set a link down: the watch process needs CAP_NET_ADMIN in the daemon's network \
         namespace"
    )]
    NotPermitted,
    /// A system call failed unexpectedly.
    #[error("the watch process failed: {step}: {source}")]
    Io {
        /// The operation that failed.
        step: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
}

struct WatchProcess {
    device: String,
    listener: Listener,
    daemon: Option<DaemonConnection>,
    /// A connection that has sent no heartbeat yet. It may be a second watch process that only checks whether
    /// this one exists.
    pending: Option<DaemonConnection>,
    /// Whether the daemon's connection has been logged.
    logged_connect: bool,
    /// Whether a connection from another user has been logged. That is logged only once.
    logged_refusal: bool,
    watchdog: HeartbeatWatchdog,
    netlink: Netlink,
    /// The index of the daemon's TUN device, from its heartbeats.
    interface: u32,
    crash: Option<CrashObserver>,
    /// The time of the last heartbeat before the link was set down. Cleared by the next heartbeat.
    silent_since: Option<Duration>,
    last_heartbeat: Duration,
}

/// Monitors the daemon with this TUN device until SIGTERM or SIGINT.
///
/// Must be called before any thread is started.
///
/// # Errors
/// The watch process cannot start or continue.
pub fn run(device: &str) -> Result<(), WatchProcessError> {
    let signals =
        auxiliary_process::signals([Signal::SIGTERM, Signal::SIGINT]).map_err(failed("signalfd"))?;
    let netlink = permitted_netlink()?;
    let listener = Listener::open(device).map_err(|source| match source.kind() {
        io::ErrorKind::AddrInUse => WatchProcessError::Taken { device: device.to_owned() },
        _ => WatchProcessError::Io { step: "listening for the daemon", source },
    })?;
    let now = clock::since_boot();
    let mut process = WatchProcess {
        device: device.to_owned(),
        listener,
        daemon: None,
        pending: None,
        logged_connect: false,
        logged_refusal: false,
        watchdog: HeartbeatWatchdog::new(WatchdogTimeouts::BESIDE_BIRD, now),
        netlink,
        interface: 0,
        crash: None,
        silent_since: None,
        last_heartbeat: now,
    };
    log_to_stderr(format_args!(
        "waiting for heartbeats from the daemon with TUN device {device} in this network namespace"
    ));
    process.serve(&signals)
}

/// Opens a netlink socket and verifies that it may set links down. The test uses a nonexistent interface,
/// because the kernel checks the permission first.
fn permitted_netlink() -> Result<Netlink, WatchProcessError> {
    let io = |source| WatchProcessError::Io { step: "netlink", source };
    let mut netlink = Netlink::open().map_err(io)?;
    match netlink.set_link(NO_INTERFACE, false) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(WatchProcessError::NotPermitted),
        _ => Ok(netlink),
    }
}

impl WatchProcess {
    /// Runs the main loop until a signal arrives.
    fn serve(&mut self, signals: &SignalFd) -> Result<(), WatchProcessError> {
        loop {
            self.sleep(signals)?;
            if signals.read_signal().map_err(failed("signalfd"))?.is_some() {
                return Ok(());
            }
            // Process received heartbeats before checking the timeout.
            self.accept();
            self.read_heartbeats();
            self.read_pending_connection();
            if withdraw_if_crashed(&mut self.crash, &mut self.netlink, self.interface) {
                self.watchdog.handle_farewell();
            }
            self.watchdog.handle_timeout(clock::since_boot());
            match self.watchdog.poll_output() {
                Some(Action::LinkDown) => self.set_link_down(),
                // The watch process has no kill timeout.
                Some(Action::Kill) | None => {}
            }
        }
    }

    /// Blocks until a descriptor is readable or the next timeout is due.
    fn sleep(&self, signals: &SignalFd) -> Result<(), WatchProcessError> {
        let mut fds = vec![
            PollFd::new(signals.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.listener.as_fd(), PollFlags::POLLIN),
        ];
        let servers = self.daemon.iter().chain(&self.pending);
        fds.extend(servers.map(|server| PollFd::new(server.as_fd(), PollFlags::POLLIN)));
        fds.extend(self.crash.iter().map(|crash| PollFd::new(crash.as_fd(), PollFlags::POLLIN)));
        match poll(&mut fds, poll_timeout_until(self.watchdog.poll_timeout())) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(error) => Err(failed("poll")(error)),
        }
    }

    /// Accepts one connection per loop iteration, so that a connection flood cannot starve the heartbeats.
    fn accept(&mut self) {
        match self.listener.accept() {
            // A daemon whose connection is dropped here reconnects with its next heartbeat.
            Some(Ok(pending)) => {
                self.read_pending_connection();
                self.pending = Some(pending);
            }
            Some(Err(uid)) if !self.logged_refusal => {
                self.logged_refusal = true;
                log_to_stderr(format_args!(
                    "ignoring a process of user {uid}, which is neither root nor the user of this watch \
                     process; if that process is the daemon, run the watch process as the same user"
                ));
            }
            Some(Err(_)) | None => {}
        }
    }

    fn read_heartbeats(&mut self) {
        while let Some(server) = &self.daemon {
            match server.hear() {
                None => return,
                Some(DaemonMessage::Beat(beat)) => self.handle_beat(beat),
                Some(DaemonMessage::Farewell) => {
                    // The TUN device disappears with the daemon, so there is nothing to do or log.
                    self.watchdog.handle_farewell();
                    self.silent_since = None;
                    self.daemon = None;
                }
            }
        }
    }

    /// Reads from the pending connection. A daemon reconnects only after its previous connection or process
    /// has ended, so the first heartbeat makes this connection replace the old one.
    fn read_pending_connection(&mut self) {
        match self.pending.as_ref().and_then(DaemonConnection::receive) {
            None => {}
            Some((DaemonMessage::Farewell, _)) => self.pending = None,
            Some((DaemonMessage::Beat(beat), signal)) => {
                self.crash = signal.and_then(|signal| observe_crash(signal, Observer::Watch));
                self.read_heartbeats();
                (self.daemon, self.logged_connect) = (self.pending.take(), false);
                self.handle_beat(beat);
            }
        }
    }

    fn handle_beat(&mut self, beat: HeartbeatMessage) {
        self.interface = beat.interface;
        self.last_heartbeat = clock::since_boot();
        self.watchdog.handle_beat(self.last_heartbeat, beat);
        self.log_heartbeat_start();
    }

    /// Logs the first heartbeat of a connection, and the resumption of heartbeats after a timeout.
    fn log_heartbeat_start(&mut self) {
        if let Some(since) = self.silent_since.take() {
            let seconds = (self.last_heartbeat - since).as_secs_f64();
            log_to_stderr(format_args!(
                "heartbeats resumed after {seconds:.1} s; the daemon will set its link up again"
            ));
        }
        let Some(server) = self.daemon.as_ref().filter(|_| !self.logged_connect) else {
            return;
        };
        self.logged_connect = true;
        let device = &self.device;
        match server.pid {
            // The daemon is in another PID namespace.
            0 => log_to_stderr(format_args!("receiving heartbeats from the daemon with TUN device {device}")),
            pid => log_to_stderr(format_args!(
                "receiving heartbeats from the daemon with TUN device {device}, process {pid}"
            )),
        }
    }

    fn set_link_down(&mut self) {
        let outcome = self.netlink.set_link(self.interface, false);
        if let Some(server) = &self.daemon {
            server.tell_link_is_down();
        }
        self.silent_since = Some(self.last_heartbeat);
        let silence = self.watchdog.silence().as_millis();
        let device = &self.device;
        match outcome {
            Ok(()) => log_to_stderr(format_args!(
                "the server has been silent for {silence} ms (no heartbeat from the daemon): link {device} \
                 was set down, so the routers send its traffic to other nodes"
            )),
            Err(error) => log_to_stderr(format_args!(
                "the server has been silent for {silence} ms (no heartbeat from the daemon), but link \
                 {device} could not be set down: {error}"
            )),
        }
    }
}

fn failed(step: &'static str) -> impl Fn(Errno) -> WatchProcessError {
    move |error| WatchProcessError::Io { step, source: error.into() }
}
