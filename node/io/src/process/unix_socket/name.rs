//! Binds and finds abstract socket names safely, although any user of the host can bind any name.
//!
//! A listener takes the plain name if it is free, because earlier releases try only that. Otherwise it
//! appends a random suffix, which no other user can bind in advance. A client tries the plain name, then
//! every suffixed name in the kernel's socket list. The name proves nothing: the client checks the listener's
//! user before it sends or reads a byte.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::time::{Duration, Instant};

use socket2::Socket;

use super::{address, is_trusted_user, open, peer};

/// The Unix sockets of this thread's network namespace, one per line; see proc_net(5).
const SOCKET_LIST: &str = "/proc/thread-self/net/unix";
/// Separates a name from its suffix. It cannot occur in an interface name, which is part of the watch
/// socket's name.
const SEPARATOR: char = '/';
/// How long a search waits, in total, for listeners whose backlog is full. Their user is unknown until they accept.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a search waits for one busy listener before it tries the next.
const BUSY_SLICE: Duration = Duration::from_millis(20);
/// The listen backlog. Connections from other users occupy it too, until the listener closes them.
const BACKLOG: i32 = 1024;

/// The result of a search.
#[derive(Debug, Default)]
pub struct SocketSearchResult {
    /// A non-blocking connection to the first listener of an accepted user.
    pub found: Option<Socket>,
    /// The users of the listeners that were skipped.
    pub other_users: BTreeSet<u32>,
}

/// Opens a non-blocking listener that [`find`] finds by `name`.
///
/// # Errors
/// `AddrInUse` if root or this user has such a listener already.
pub fn listen(name: &str) -> io::Result<Socket> {
    let (socket, mut own) = (open()?, name.to_owned());
    if let Err(error) = socket.bind(&address(&own)?) {
        if error.kind() != io::ErrorKind::AddrInUse {
            return Err(error);
        }
        own = format!("{name}{SEPARATOR}{:032x}", rand::random::<u128>());
        socket.bind(&address(&own)?)?;
    }
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    // Listening comes first, so that of two processes that start together at least one sees the other.
    match search(candidates(name).filter(|other| *other != own), is_trusted_user).found {
        Some(_) => Err(io::ErrorKind::AddrInUse.into()),
        None => Ok(socket),
    }
}

/// Connects to the listener for `name` whose user ID `accepts` approves. Waits for at most [`BUSY_TIMEOUT`].
pub fn find(name: &str, accepts: impl Fn(u32) -> bool) -> SocketSearchResult {
    search(candidates(name), accepts)
}

/// Like [`find`], but tries only the plain name and never waits.
pub(crate) fn find_at_once(name: &str) -> Option<Socket> {
    let (socket, user) = connect(name, None).ok()?;
    is_trusted_user(user).then_some(socket)
}

fn search(names: impl Iterator<Item = String>, accepts: impl Fn(u32) -> bool) -> SocketSearchResult {
    let (mut search, mut busy) = (SocketSearchResult::default(), Vec::new());
    for name in names {
        if search.is_busy(&name, None, &accepts) {
            busy.push(name);
        }
        if search.found.is_some() {
            return search;
        }
    }
    let deadline = Instant::now() + BUSY_TIMEOUT;
    while !busy.is_empty() {
        busy.retain(|name| {
            search.found.is_none()
                && Instant::now() < deadline
                && search.is_busy(name, Some(BUSY_SLICE), &accepts)
        });
    }
    search
}

impl SocketSearchResult {
    /// Tries one name and records the result. Returns whether its backlog is full.
    fn is_busy(&mut self, name: &str, wait: Option<Duration>, accepts: impl Fn(u32) -> bool) -> bool {
        match connect(name, wait) {
            Ok((socket, user)) if accepts(user) => self.found = Some(socket),
            Ok((_, user)) => drop(self.other_users.insert(user)),
            Err(error) => {
                return matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted);
            }
        }
        false
    }
}

/// Returns the connection and the listener's user ID.
fn connect(name: &str, wait: Option<Duration>) -> io::Result<(Socket, u32)> {
    let socket = open()?;
    // For a Unix socket the send timeout also limits connect(2).
    socket.set_write_timeout(wait)?;
    socket.set_nonblocking(wait.is_none())?;
    socket.connect(&address(name)?)?;
    socket.set_nonblocking(true)?;
    let (user, _) = peer(&socket)?;
    Ok((socket, user))
}

/// The plain name, then the suffixed ones. The socket list is read only if the plain name is not enough.
fn candidates(name: &str) -> impl Iterator<Item = String> {
    let suffixed = std::iter::once_with(move || suffixed(name).unwrap_or_default());
    std::iter::once(name.to_owned()).chain(suffixed.flatten())
}

fn suffixed(name: &str) -> io::Result<BTreeSet<String>> {
    let prefix = format!("@{name}{SEPARATOR}");
    let mut names = BTreeSet::new();
    // Not `lines`: it fails on a name that is not UTF-8, and any user can bind one.
    for line in BufReader::new(File::open(SOCKET_LIST)?).split(b'\n') {
        let line = line?;
        let path = line.rsplit(|byte| *byte == b' ').next().map(str::from_utf8);
        if let Some(Ok(path)) = path
            && path.starts_with(&prefix)
        {
            names.insert(path[1..].to_owned());
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use socket2::SockAddr;

    use super::*;

    fn unique() -> String {
        format!("holdfast-test-{}", rand::random::<u64>())
    }

    fn bound(name: &str) -> Socket {
        let socket = open().unwrap();
        socket.bind(&address(name).unwrap()).unwrap();
        socket
    }

    fn is_found(name: &str, listener: &Socket) -> bool {
        find(name, is_trusted_user).found.is_some() && listener.accept().is_ok()
    }

    #[test]
    fn free_socket_name_is_bound_unsuffixed_for_backward_compatibility() {
        let name = unique();
        let listener = listen(&name).unwrap();
        open().unwrap().connect(&address(&name).unwrap()).unwrap();
        assert!(listener.accept().is_ok());
        assert!(find_at_once(&name).is_some());
    }

    #[test]
    fn listener_on_a_suffixed_name_is_found_after_the_plain_name_is_freed() {
        let name = unique();
        let not_utf8 = open().unwrap();
        let path = [b"\0", name.as_bytes(), b"/\xff\n"].concat();
        not_utf8.bind(&SockAddr::unix(OsStr::from_bytes(&path)).unwrap()).unwrap();
        let taken = bound(&name);
        let listener = listen(&name).unwrap();
        assert!(is_found(&name, &listener));
        drop(taken);
        assert!(is_found(&name, &listener));
        assert_eq!(listen(&name).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn a_full_backlog_blocks_neither_listener_nor_client() {
        let name = unique();
        let taken = bound(&name);
        taken.listen(0).unwrap();
        let _waiting = connect(&name, None).unwrap();
        assert_eq!(connect(&name, None).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert!(find(&name, is_trusted_user).found.is_none());
        assert!(is_found(&name, &listen(&name).unwrap()));
    }

    #[test]
    fn a_listener_of_another_user_is_reported_and_receives_nothing() {
        let name = unique();
        let listener = listen(&name).unwrap();
        let search = find(&name, |_| false);
        assert!(search.found.is_none());
        assert!(search.other_users.into_iter().eq([nix::unistd::geteuid().as_raw()]));
        let received = super::super::receive(&listener.accept().unwrap().0);
        assert_eq!(received.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
