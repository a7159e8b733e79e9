//! The keeper process, which holds the daemon's file descriptors so that the fast path forwards while the
//! daemon restarts. It has one thread, and needs no configuration and no privileges.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::{CommandExt, parent_id};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use caps::CapSet;
use holdfast_io::anycast::parent_process::CHILD_OPTION;
use holdfast_io::clock;
use holdfast_io::process::auxiliary_process::{self, log_to_stderr};
use holdfast_io::process::{host, service_manager, unix_socket};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use socket2::Socket;

use super::connection::{ATTENDED, DONE, END, KEEP, KeeperConnection, NAME, SHOW, TAKEN};
use super::descriptors::{DescriptorSet, LOCK, SOCKET};

/// The process name. It does not contain "holdfast", so that `pkill holdfast` stops only the daemon.
const PROCESS_NAME: &std::ffi::CStr = c"lns-keeper";
/// The maximum number of connections: the daemon, and a few commands.
const CONNECTIONS_MAX: usize = 16;
/// How often the lease (the XDP program's forwarding deadline) and the data directory are checked while no
/// daemon is connected.
const POLL_INTERVAL_MS: u8 = 20;
/// How long a keeper that a daemon has spawned waits for that daemon to connect.
const FIRST_CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const LINKS_STAY: &str = "the XDP program stays attached without forwarding, so that the next start resets no link; \
                          \"holdfast keeper --end\" detaches it";

/// Runs the keeper until SIGTERM or SIGINT. With `is_spawned`, it runs in the background and exits when it
/// has nothing to hold. Call it before any thread is started.
///
/// # Errors
/// `AddrInUse` if a keeper is already running.
pub fn run(is_spawned: bool) -> io::Result<()> {
    let mut keeper = DescriptorKeeper::listen(NAME)?;
    prctl::set_name(PROCESS_NAME)?;
    for set in [CapSet::Effective, CapSet::Permitted] {
        caps::clear(None, set).map_err(io::Error::other)?;
    }
    host::raise_descriptor_limit();
    if is_spawned {
        // Detach from the daemon: leave its process group, and stop being its child.
        nix::unistd::daemon(false, false)?;
        keeper.idle_until = Some(clock::since_boot() + FIRST_CONNECTION_TIMEOUT);
    }
    let signals = auxiliary_process::signals([Signal::SIGTERM, Signal::SIGINT])?;
    service_manager::notify_ready();
    keeper.serve(signals.as_fd())
}

/// Stops the forwarding that an exited daemon has left. Returns whether the keeper held anything.
///
/// # Errors
/// The daemon is running, or the keeper does not reply.
pub fn end() -> io::Result<bool> {
    let mut connection = match KeeperConnection::connect_to_end(NAME) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Ok(false),
        connection => connection?,
    };
    let (word, kept) = connection.request(SHOW, &DescriptorSet::default())?;
    if word == ATTENDED {
        return Err(io::Error::other("the daemon is running; stop it first"));
    }
    connection.end().map(|()| !kept.is_empty())
}

/// Starts a keeper, and returns once it is listening. Fails in a container or a systemd service, where the
/// keeper would be killed together with the daemon.
pub(super) fn spawn() -> io::Result<()> {
    let is_child = std::env::args_os().any(|argument| argument == CHILD_OPTION);
    let first = if is_child { parent_id() } else { std::process::id() };
    if first == 1 {
        return Err(io::Error::other(
            "no keeper found; run \"holdfast keeper\" in a second container in the same network namespace",
        ));
    }
    if std::env::var("SYSTEMD_EXEC_PID") == Ok(first.to_string()) {
        return Err(io::Error::other("holdfast-keeper.service is not running"));
    }
    let mut command = Command::new("/proc/self/exe");
    command.arg0(&*PROCESS_NAME.to_string_lossy()).args(["keeper", "--spawned"]);
    // The environment may contain secrets.
    let ended = command.env_clear().stdin(Stdio::null()).output()?;
    ended.status.success().ok_or_else(|| io::Error::other(String::from_utf8_lossy(&ended.stderr).trim()))
}

#[derive(Debug)]
pub(super) struct DescriptorKeeper {
    listener: Socket,
    connections: Vec<KeeperConnection>,
    /// The total number of connections refused because of [`CONNECTIONS_MAX`].
    turned_away: usize,
    kept: DescriptorSet,
    /// The value of [`DescriptorSet::locked_at`] at the last request. A change means that another process has locked
    /// the data directory.
    taken_at: Option<SystemTime>,
    /// After this time, the keeper exits as soon as it is idle. `None` means never.
    idle_until: Option<Duration>,
}

impl DescriptorKeeper {
    pub(super) fn listen(name: &str) -> io::Result<Self> {
        Ok(Self {
            listener: unix_socket::listen(name)?,
            connections: Vec::new(),
            turned_away: 0,
            kept: DescriptorSet::default(),
            taken_at: None,
            idle_until: None,
        })
    }

    /// Serves requests until `stop` becomes readable.
    pub(super) fn serve(mut self, stop: BorrowedFd<'_>) -> io::Result<()> {
        loop {
            let is_stopped = self.wait_for_events(stop)?;
            self.handle_connections();
            // The order matters: a daemon connects before it locks the data directory.
            let taken_at = self.kept.locked_at();
            self.accept();
            if !self.has_active_client() {
                match () {
                    () if is_stopped => self.release_all("the keeper is shutting down"),
                    () if taken_at.is_none() => self.release_all("the data directory was removed"),
                    () if taken_at != self.taken_at && self.connections.is_empty() => {
                        self.release_all("another process has locked the data directory")
                    }
                    () if clock::since_boot() >= self.kept.lease() => self.keep_only_links(),
                    () => {}
                }
            }
            let is_idle = self.connections.is_empty() && self.kept.is_empty();
            if is_stopped || is_idle && self.idle_until.is_some_and(|until| clock::since_boot() >= until) {
                return Ok(());
            }
        }
    }

    /// Returns whether a connected process has sent a request. A process that has only connected is still
    /// starting, and may hang.
    fn has_active_client(&self) -> bool {
        self.connections.iter().any(|connection| connection.has_spoken)
    }

    /// Waits for socket activity or the poll interval. Returns whether `stop` is readable.
    fn wait_for_events(&self, stop: BorrowedFd<'_>) -> io::Result<bool> {
        let all = [stop, self.listener.as_fd()].into_iter().chain(self.connections.iter().map(AsFd::as_fd));
        let mut all: Vec<_> = all.map(|one| PollFd::new(one, PollFlags::POLLIN)).collect();
        let should_poll = !self.has_active_client() && (!self.kept.is_empty() || self.idle_until.is_some());
        match poll(&mut all, PollTimeout::from(should_poll.then_some(POLL_INTERVAL_MS))) {
            Ok(_) | Err(Errno::EINTR) => Ok(all[0].any() == Some(true)),
            Err(error) => Err(error.into()),
        }
    }

    fn accept(&mut self) {
        let arrived = std::iter::from_fn(|| self.listener.accept().ok()).take(CONNECTIONS_MAX);
        let connections = arrived.filter_map(|(socket, _)| KeeperConnection::from_socket(socket).ok());
        for connection in connections.filter(|connection| connection.check_user().is_ok()) {
            self.connections.push(connection);
            self.idle_until = self.idle_until.and(Some(Duration::ZERO));
        }
        if self.connections.len() > CONNECTIONS_MAX {
            self.turned_away += self.connections.drain(CONNECTIONS_MAX..).count();
            log_to_stderr(format_args!(
                "the keeper has reached its limit of {CONNECTIONS_MAX} connections and has refused {} more; stop \
                 any hung processes that are connected to it",
                self.turned_away
            ));
        }
    }

    /// Handles the oldest connection first, so that a dead daemon is removed before its successor asks
    /// whether a daemon is running.
    fn handle_connections(&mut self) {
        for _ in 0..self.connections.len() {
            let mut connection = self.connections.remove(0);
            if !connection.is_readable() || self.handle_request(&mut connection).is_ok() {
                self.connections.push(connection);
            } else if self.connections.is_empty() && !self.kept.is_empty() {
                // The process died after locking the data directory and before sending a request.
                if !connection.has_spoken {
                    self.taken_at = self.kept.locked_at();
                }
                let seconds = self.kept.lease().saturating_sub(clock::since_boot()).as_secs();
                match self.kept.forwards() {
                    true => log_to_stderr(format_args!(
                        "the daemon has exited; the fast path keeps forwarding for {seconds} s"
                    )),
                    false => log_to_stderr(format_args!("the daemon has exited; {LINKS_STAY}")),
                }
            }
        }
    }

    fn handle_request(&mut self, connection: &mut KeeperConnection) -> io::Result<()> {
        let Some((word, given)) = connection.receive()? else {
            return Ok(());
        };
        let is_foreign =
            !self.kept.is_empty() && given.one(LOCK).is_some_and(|lock| !self.kept.belongs_to(lock));
        match word.as_str() {
            SHOW => {}
            KEEP if is_foreign => return connection.send(TAKEN, &DescriptorSet::default()),
            KEEP => self.kept = given,
            END => self.release_all("requested by the daemon or an operator"),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
        self.taken_at = self.kept.locked_at();
        match word.as_str() {
            SHOW if self.connections.is_empty() => connection.send(DONE, &self.kept),
            SHOW => connection.send(ATTENDED, &self.kept),
            _ => connection.send(DONE, &DescriptorSet::default()),
        }
    }

    /// Handles the expiry of the lease: releases everything except the XDP hooks whose closing would reset a
    /// link.
    fn keep_only_links(&mut self) {
        let links = self.kept.links();
        if links.is_same_as(&self.kept) {
            return;
        }
        self.release_all("the daemon did not restart in time");
        if !links.is_empty() {
            log_to_stderr(format_args!("{LINKS_STAY}"));
        }
        self.kept = links;
    }

    fn release_all(&mut self, why: &str) {
        if self.kept.is_empty() {
            return;
        }
        log_to_stderr(format_args!("stopping the fast path: {why}"));
        // Close the sockets first: another program may be about to bind the port, and saving the counters is
        // slow.
        self.kept.0.retain(|(label, _)| label != SOCKET);
        if let Err(error) = std::mem::take(&mut self.kept).close() {
            log_to_stderr(format_args!(
                "cannot save the traffic counted since the daemon's last checkpoint: {error}"
            ));
        }
    }
}
