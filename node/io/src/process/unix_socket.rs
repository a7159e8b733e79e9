//! Unix sockets between Holdfast's own processes. Their names are abstract, so they belong to the network namespace,
//! and two containers of a pod can use them without a shared directory. Message boundaries are preserved
//! (`SOCK_SEQPACKET`).
//!
//! An abstract name has no owner and no permissions, so each end asks the kernel for the peer's credentials. [`listen`]
//! and [`find`] work even when another user has bound the name.

mod name;

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, FromRawFd, RawFd};

use nix::sys::socket::sockopt::PeerCredentials;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, getsockopt, recvmsg, sendmsg};
use nix::unistd::geteuid;
use socket2::{Domain, SockAddr, Socket, Type};

pub(crate) use self::name::find_at_once;
pub use self::name::{SocketSearchResult, find, listen};

/// Maximum length of the text that accompanies a descriptor.
const MESSAGE_MAX: usize = 256;

/// Opens a socket that is neither bound nor connected.
pub fn open() -> io::Result<Socket> {
    Socket::new(Domain::UNIX, Type::SEQPACKET, None)
}

/// Returns the abstract address that `ss -x` shows as `@name`.
pub fn address(name: &str) -> io::Result<SockAddr> {
    SockAddr::unix(format!("\0{name}"))
}

/// Returns the peer's user ID and process ID, as of when it connected or started listening.
pub fn peer(socket: &Socket) -> io::Result<(u32, i32)> {
    let peer = getsockopt(socket, PeerCredentials)?;
    Ok((peer.uid(), peer.pid()))
}

/// Returns whether this user is trusted as a peer: root and this process's own user are.
pub fn is_trusted_user(uid: u32) -> bool {
    is_trusted(uid, geteuid().as_raw())
}

fn is_trusted(uid: u32, own: u32) -> bool {
    uid == 0 || uid == own
}

/// Sends a text message, optionally with a file descriptor.
pub fn send(socket: &Socket, words: &str, descriptor: Option<&File>) -> io::Result<()> {
    send_bytes(socket, words.as_bytes(), descriptor)
}

/// Like [`send`], for a binary message on any Unix socket that preserves message boundaries.
pub(crate) fn send_bytes(socket: &impl AsRawFd, bytes: &[u8], descriptor: Option<&File>) -> io::Result<()> {
    let descriptor = descriptor.map(|file| [file.as_raw_fd()]);
    let rights = descriptor.as_ref().map(|one| ControlMessage::ScmRights(one));
    let (bytes, flags) = ([IoSlice::new(bytes)], MsgFlags::MSG_NOSIGNAL);
    retry_on_eintr(|| sendmsg::<()>(socket.as_raw_fd(), &bytes, rights.as_slice(), flags, None)).map(drop)
}

/// Receives a message from [`send`].
///
/// # Errors
/// `UnexpectedEof` if the peer has closed the connection; ENOBUFS if this process has reached its descriptor
/// limit.
pub fn receive(socket: &Socket) -> io::Result<(String, Option<File>)> {
    let (bytes, descriptor) = receive_bytes(socket)?;
    Ok((String::from_utf8_lossy(&bytes).into_owned(), descriptor?))
}

/// Like [`receive`], for a message from [`send_bytes`]. The message is returned even if a limit or a security
/// module has withheld its descriptor.
pub(crate) fn receive_bytes(socket: &impl AsRawFd) -> io::Result<(Vec<u8>, nix::Result<Option<File>>)> {
    let (mut bytes, mut control) = ([0; MESSAGE_MAX], nix::cmsg_space!(RawFd));
    let (mut descriptors, mut withheld) = (Vec::new(), None);
    let length = retry_on_eintr(|| {
        let (mut into, flags) = ([IoSliceMut::new(&mut bytes)], MsgFlags::MSG_CMSG_CLOEXEC);
        let message = recvmsg::<()>(socket.as_raw_fd(), &mut into, Some(&mut control), flags)?;
        withheld = message.cmsgs().err();
        for control in message.cmsgs().into_iter().flatten() {
            if let ControlMessageOwned::ScmRights(numbers) = control {
                // SAFETY: the kernel has just created these descriptors, and nothing else owns them.
                descriptors.extend(numbers.into_iter().map(|number| unsafe { File::from_raw_fd(number) }));
            }
        }
        Ok(message.bytes)
    })?;
    if length == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok((bytes[..length].to_vec(), withheld.map_or(Ok(descriptors.pop()), Err)))
}

/// Retries `call` after EINTR. The kernel does not restart calls on a socket with a timeout; see signal(7).
fn retry_on_eintr(mut call: impl FnMut() -> nix::Result<usize>) -> io::Result<usize> {
    loop {
        match call() {
            Err(nix::errno::Errno::EINTR) => {}
            outcome => return Ok(outcome?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_root_and_the_own_user_are_trusted() {
        assert!(is_trusted(0, 1000) && is_trusted(1000, 1000) && is_trusted(0, 0));
        assert!(!is_trusted(1001, 1000) && !is_trusted(1000, 0));
    }
}
