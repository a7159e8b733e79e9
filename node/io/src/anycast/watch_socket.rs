//! The connection between the daemon and the watch process. As with the parent process, heartbeats go in one
//! direction and "link is down" notifications in the other.
//!
//! The connection is a [local socket](crate::process::unix_socket) that is named after the TUN interface. The
//! watch process listens and the daemon connects, so either may start first or restart. Each end checks the
//! other's user: a fake daemon could send heartbeats for a dead one, and a fake watch process could make the
//! daemon restore its link repeatedly.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::thread::JoinHandle;

use socket2::Socket;

use super::parent_process::LINK_IS_DOWN;
use super::watchdog::HeartbeatMessage;
use crate::process::crash_signal::CrashSignal;
use crate::process::unix_socket::{self, SocketSearchResult, is_trusted_user, peer};

/// Number of heartbeats (one second) between searches for a watch process that could not bind its default
/// socket name.
const HEARTBEATS_PER_SEARCH: u32 = 10;

/// The daemon's connection to the watch process.
#[derive(Debug, Default)]
pub(crate) struct WatchProcessConnection {
    name: String,
    socket: Option<Socket>,
    /// The running search for the watch process's socket. It has its own thread, because it takes longer the
    /// more sockets other users open, and a late heartbeat takes the node off the network.
    search: Option<JoinHandle<SocketSearchResult>>,
    /// Heartbeats until the next search.
    search_in: u32,
    /// Another user's listener has been logged.
    refused: bool,
    crash_signal: Option<Arc<CrashSignal>>,
}

/// The watch process's listening socket.
#[derive(Debug)]
pub(crate) struct Listener {
    socket: Socket,
}

/// The watch process's end of a connection from a daemon.
#[derive(Debug)]
pub(crate) struct DaemonConnection {
    socket: Socket,
    /// The daemon's process ID, or 0 if it is in another PID namespace.
    pub pid: i32,
}

/// A message from the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DaemonMessage {
    /// A heartbeat.
    Beat(HeartbeatMessage),
    /// The daemon is shutting down or has exited.
    Farewell,
}

/// Returns the abstract socket name for this TUN device, without the leading NUL byte.
pub(crate) fn name(device: &str) -> String {
    format!("holdfast-watch-{device}")
}

impl WatchProcessConnection {
    /// Creates the connection for the daemon with this TUN device. It connects with the first heartbeat.
    pub(crate) fn new(device: &str) -> Self {
        Self { name: name(device), ..Self::default() }
    }

    /// Sets the signal that accompanies the first heartbeat of each connection. A watch process of an earlier
    /// release discards it.
    pub(super) fn with_crash_signal(self, crash_signal: Option<Arc<CrashSignal>>) -> Self {
        Self { crash_signal, ..self }
    }

    /// Whether a watch process receives the heartbeats.
    pub(crate) fn is_connected(&self) -> bool {
        self.socket.is_some()
    }

    /// Sends a heartbeat. Never blocks.
    pub(crate) fn beat(&mut self, beat: HeartbeatMessage) {
        // Collect the search result even while connected, so that an unneeded connection is closed.
        let found = self.finish_search();
        let is_first = self.socket.is_none();
        if is_first {
            self.socket = found.or_else(|| self.connect());
        }
        self.send(beat, self.crash_signal.as_deref().filter(|_| is_first));
    }

    /// Notifies the watch process that the daemon and its TUN device are going away.
    pub(crate) fn farewell(&self) {
        self.send(HeartbeatMessage::SHUTDOWN, None);
    }

    /// Returns whether the watch process has set the link down since the last call.
    pub(crate) fn link_was_set_down(&mut self) -> bool {
        let mut received = false;
        let mut message = [0; 8];
        while let Some(mut socket) = self.socket.as_ref() {
            match socket.read(&mut message) {
                // The watch process has exited. All its messages have been read.
                Ok(0) => self.socket = None,
                Ok(_) => received = true,
                Err(error) => match error.kind() {
                    io::ErrorKind::WouldBlock => break,
                    // The watch process exited with unread heartbeats. The kernel reports that once, ahead of
                    // any queued messages.
                    io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted => {}
                    _ => self.socket = None,
                },
            }
        }
        received
    }

    fn send(&self, beat: HeartbeatMessage, signal: Option<&CrashSignal>) {
        if let Some(socket) = &self.socket {
            // Ignore errors: a full socket means that the watch process is not reading, and a closed one is
            // detected on the next read.
            let _ = unix_socket::send_bytes(socket, &beat.encode(), signal.map(CrashSignal::file));
        }
    }

    /// Connects to the default socket name, unless a search is running: a watch process of an earlier release
    /// treats a second connection as a new daemon.
    fn connect(&mut self) -> Option<Socket> {
        if self.search.is_some() {
            return None;
        }
        let socket = unix_socket::find_at_once(&self.name);
        self.search_in = self.search_in.saturating_sub(1);
        if socket.is_none() && self.search_in == 0 {
            self.search_in = HEARTBEATS_PER_SEARCH;
            let (name, thread) = (self.name.clone(), std::thread::Builder::new());
            let search = move || unix_socket::find(&name, is_trusted_user);
            // If no thread can be started now, the next search tries again.
            self.search = thread.name("find-watch".into()).spawn(search).ok();
        }
        socket
    }

    fn finish_search(&mut self) -> Option<Socket> {
        let search = self.search.take_if(|search| search.is_finished())?.join().ok()?;
        match (&search.found, search.other_users.first()) {
            (None, Some(uid)) if !self.refused => {
                self.refused = true;
                tracing::warn!(
                    uid,
                    "ignoring a process of another user that listens on the watch socket; if it is \
                     \"holdfast anycast watch\", run it as the daemon's user"
                );
            }
            (Some(_), _) => self.refused = false,
            (None, _) => {}
        }
        search.found
    }
}

impl Listener {
    /// Listens for the daemon with this TUN device.
    ///
    /// # Errors
    /// `AddrInUse` if root or this user already runs a watch process for the device.
    pub(crate) fn open(device: &str) -> io::Result<Self> {
        unix_socket::listen(&name(device)).map(|socket| Self { socket })
    }

    /// Accepts the next connection. A connection from another user is closed, and `Err` holds that user's ID.
    pub(crate) fn accept(&self) -> Option<Result<DaemonConnection, u32>> {
        let (socket, _) = self.socket.accept().ok()?;
        socket.set_nonblocking(true).ok()?;
        let (uid, pid) = peer(&socket).ok()?;
        Some(if is_trusted_user(uid) { Ok(DaemonConnection { socket, pid }) } else { Err(uid) })
    }
}

impl DaemonConnection {
    /// Returns the next received message, without blocking.
    pub(crate) fn hear(&self) -> Option<DaemonMessage> {
        self.receive().map(|(message, _)| message)
    }

    /// Like [`Self::hear`], but also returns the crash signal if the message carries it.
    pub(super) fn receive(&self) -> Option<(DaemonMessage, Option<File>)> {
        let received = unix_socket::receive_bytes(&self.socket);
        match received.map(|(message, signal)| (HeartbeatMessage::decode(&message), signal)) {
            Ok((Some(beat), signal)) if beat != HeartbeatMessage::SHUTDOWN => {
                Some((DaemonMessage::Beat(beat), signal.ok().flatten()))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            // The connection is closed, or the peer is not a Holdfast daemon.
            Ok(_) | Err(_) => Some((DaemonMessage::Farewell, None)),
        }
    }

    /// Notifies the daemon that its link was set down.
    pub(crate) fn tell_link_is_down(&self) {
        // If the socket is full, it already holds this message.
        let _ = self.socket.send(&LINK_IS_DOWN);
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl AsFd for DaemonConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name that no other test has.
    fn device(role: &str) -> String {
        format!("{role}-{}", std::process::id())
    }

    fn accepted(listener: &Listener) -> DaemonConnection {
        let server = listener.accept().expect("the daemon has connected");
        server.expect("the peer has the same UID")
    }

    /// Sends heartbeats until the daemon has connected. Several may be needed while it searches for the
    /// socket.
    fn connected(server: &mut WatchProcessConnection, listener: &Listener) -> DaemonConnection {
        for _ in 0..60_000 {
            server.beat(HeartbeatMessage::of(7));
            if server.socket.is_some() {
                return accepted(listener);
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        panic!("the daemon cannot find the watch process");
    }

    #[test]
    fn watch_process_is_found_if_its_socket_name_is_taken() {
        let device = device("squatted");
        let taken = unix_socket::open().expect("a socket");
        let address = unix_socket::address(&name(&device)).expect("a name");
        taken.bind(&address).expect("the name is free");
        let listener = Listener::open(&device).expect("the listener falls back to another name");
        let watch = connected(&mut WatchProcessConnection::new(&device), &listener);
        assert_eq!(watch.hear(), Some(DaemonMessage::Beat(HeartbeatMessage::of(7))));
    }

    #[test]
    fn socket_carries_heartbeats_and_link_down_notifications() {
        let device = device("news");
        let listener = Listener::open(&device).expect("the name is free");
        let mut server = WatchProcessConnection::new(&device);
        assert!(listener.accept().is_none());
        server.beat(HeartbeatMessage::of(7));
        server.beat(HeartbeatMessage::of(8));
        let watch = accepted(&listener);
        assert_eq!(watch.pid, std::process::id() as i32);
        assert_eq!(
            [watch.hear(), watch.hear(), watch.hear()],
            [
                Some(DaemonMessage::Beat(HeartbeatMessage::of(7))),
                Some(DaemonMessage::Beat(HeartbeatMessage::of(8))),
                None
            ]
        );
        assert!(!server.link_was_set_down());
        watch.tell_link_is_down();
        assert!(server.link_was_set_down());
        assert!(!server.link_was_set_down());
        server.farewell();
        assert_eq!(watch.hear(), Some(DaemonMessage::Farewell));
        drop(server);
        assert_eq!(watch.hear(), Some(DaemonMessage::Farewell));
    }

    #[test]
    fn either_end_can_start_first_and_reconnect() {
        let device = device("again");
        let mut server = WatchProcessConnection::new(&device);
        server.beat(HeartbeatMessage::of(7));
        assert!(!server.link_was_set_down(), "no watch process is listening");
        for _ in 0..2 {
            let listener = Listener::open(&device).expect("the name is free again");
            let watch = connected(&mut server, &listener);
            // The last notification arrives even though the watch process exits with an unread heartbeat.
            watch.tell_link_is_down();
            drop((watch, listener));
            assert!(server.link_was_set_down());
            assert!(!server.link_was_set_down());
        }
    }

    #[test]
    fn stalled_watch_process_does_not_block_the_daemon() {
        let device = device("deaf");
        let listener = Listener::open(&device).expect("the name is free");
        let mut server = WatchProcessConnection::new(&device);
        for _ in 0..10_000 {
            server.beat(HeartbeatMessage::of(7));
        }
        let mut others: Vec<_> = (0..100).map(|_| WatchProcessConnection::new(&device)).collect();
        others.iter_mut().for_each(|other| other.beat(HeartbeatMessage::of(7)));
        drop(listener);
    }

    #[test]
    fn second_listener_for_a_device_is_rejected() {
        let device = device("taken");
        let _first = Listener::open(&device).expect("the name is free");
        let second = Listener::open(&device).expect_err("it is taken");
        assert_eq!(second.kind(), io::ErrorKind::AddrInUse);
    }
}
