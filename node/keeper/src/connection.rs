//! The protocol between the daemon and the keeper. A request or reply consists of file descriptors, one per message,
//! and then a keyword in a message without one. The daemon stays connected, which tells the keeper that it is alive.
//!
//! | Request | Reply |
//! |---|---|
//! | `show` | All descriptors, then `attended` if another process is connected, otherwise `done` |
//! | Descriptors, then `keep`: replace the held ones | `done`, or `taken` if it holds those of another data directory |
//! | `end`: stop forwarding | `done` |

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use holdfast_io::process::unix_socket::{self, SocketSearchResult};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::{User, geteuid};
use socket2::Socket;

use super::descriptors::DescriptorSet;

/// The keeper's socket name. There is one keeper per network namespace.
pub(super) const NAME: &str = "holdfast-keeper";

pub(crate) const SHOW: &str = "show";
pub(crate) const KEEP: &str = "keep";
pub(super) const END: &str = "end";
pub(crate) const DONE: &str = "done";
pub(crate) const ATTENDED: &str = "attended";
pub(crate) const TAKEN: &str = "taken";

/// The user that the packaged systemd units run as.
const SERVICE_USER: &str = "holdfast";

/// How long a request and its whole answer may take: a keeper may be writing counters to disk.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of descriptors in one request or reply. A node has one for each shard and listen
/// address, one for each NIC, and a few more.
const DESCRIPTORS_MAX: usize = 16_384;

/// Either end of a connection between a daemon and the keeper.
#[derive(Debug)]
pub(crate) struct KeeperConnection {
    socket: Socket,
    /// The descriptors received so far, until the keyword completes the message.
    arrived: DescriptorSet,
    /// Whether the peer has sent a complete request or reply.
    pub has_spoken: bool,
    /// See [`TIMEOUT`].
    pub timeout: Duration,
}

impl KeeperConnection {
    /// Connects to the keeper of this name that runs as root or as this user.
    ///
    /// # Errors
    /// `ConnectionRefused` if there is none; `PermissionDenied` if there is none and a process of another
    /// user listens under the name.
    pub(super) fn connect(name: &str) -> io::Result<Self> {
        Self::from_search(unix_socket::find(name, unix_socket::is_trusted_user))
    }

    /// Like [`Self::connect`], but root also reaches the packaged service's keeper, in order to end it.
    pub(crate) fn connect_to_end(name: &str) -> io::Result<Self> {
        let search = unix_socket::find(name, unix_socket::is_trusted_user);
        if search.found.is_none()
            && !search.other_users.is_empty()
            && geteuid().is_root()
            && let Ok(Some(service)) = User::from_name(SERVICE_USER)
            && search.other_users.contains(&service.uid.as_raw())
        {
            return Self::from_search(unix_socket::find(name, |uid| uid == service.uid.as_raw()));
        }
        Self::from_search(search)
    }

    fn from_search(search: SocketSearchResult) -> io::Result<Self> {
        match (search.found, search.other_users.first()) {
            (Some(socket), _) => Self::from_socket(socket),
            (None, None) => Err(io::ErrorKind::ConnectionRefused.into()),
            (None, Some(uid)) => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("ignoring a process of user {uid} that listens on the keeper's socket name"),
            )),
        }
    }

    pub(crate) fn from_socket(socket: Socket) -> io::Result<Self> {
        socket.set_nonblocking(false)?;
        Ok(Self { socket, arrived: DescriptorSet::default(), has_spoken: false, timeout: TIMEOUT })
    }

    /// Fails unless the peer runs as root or as this user. Our descriptors give access to subscribers'
    /// packets, so another user must not get them, and we must not use that user's descriptors.
    pub(super) fn check_user(&self) -> io::Result<()> {
        match unix_socket::peer(&self.socket)? {
            (uid, _) if unix_socket::is_trusted_user(uid) => Ok(()),
            (uid, _) => Err(io::Error::other(format!(
                "the keeper runs as user {uid}; the daemon must run as the same user"
            ))),
        }
    }

    pub(super) fn send(&self, word: &str, kept: &DescriptorSet) -> io::Result<()> {
        let deadline = Instant::now() + self.timeout;
        let descriptors = kept.0.iter().map(|(label, file)| (label.as_str(), Some(&**file)));
        for (words, descriptor) in descriptors.chain([(word, None)]) {
            self.socket.set_write_timeout(Some(time_left(deadline)?))?;
            unix_socket::send(&self.socket, words, descriptor).map_err(as_timeout)?;
        }
        Ok(())
    }

    /// Receives one message, and blocks unless [`Self::is_readable`] is true. Returns the keyword and its
    /// descriptors, or `None` if the keyword has not arrived yet.
    pub(super) fn receive(&mut self) -> io::Result<Option<(String, DescriptorSet)>> {
        let (words, descriptor) = unix_socket::receive(&self.socket)?;
        let Some(descriptor) = descriptor else {
            self.has_spoken = true;
            return Ok(Some((words, std::mem::take(&mut self.arrived))));
        };
        if self.arrived.0.len() >= DESCRIPTORS_MAX {
            return Err(io::Error::other(format!(
                "the other process sent more than {DESCRIPTORS_MAX} file descriptors"
            )));
        }
        self.arrived.add(words, descriptor);
        Ok(None)
    }

    /// Sends a request and waits for the answer.
    pub(super) fn request(
        &mut self,
        word: &str,
        kept: &DescriptorSet,
    ) -> io::Result<(String, DescriptorSet)> {
        let deadline = Instant::now() + self.timeout;
        self.send(word, kept)?;
        loop {
            self.socket.set_read_timeout(Some(time_left(deadline)?))?;
            if let Some(answer) = self.receive().map_err(as_timeout)? {
                return Ok(answer);
            }
        }
    }

    /// Asks the keeper to stop forwarding.
    pub(super) fn end(mut self) -> io::Result<()> {
        self.request(END, &DescriptorSet::default()).map(drop)
    }

    /// Returns whether [`Self::receive`] would not block: a message has arrived, or the peer has disconnected.
    pub(crate) fn is_readable(&self) -> bool {
        poll(&mut [PollFd::new(self.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) == Ok(1)
    }
}

/// Returns the time until `deadline`. Less than a millisecond is a timeout error, because a socket timeout of
/// zero would mean no timeout.
fn time_left(deadline: Instant) -> io::Result<Duration> {
    let left = deadline.saturating_duration_since(Instant::now());
    match left.as_millis() {
        0 => Err(io::ErrorKind::TimedOut.into()),
        _ => Ok(left),
    }
}

/// The kernel reports a socket timeout as EAGAIN, whose text would mislead.
fn as_timeout(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => error,
    }
}

impl AsFd for KeeperConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
