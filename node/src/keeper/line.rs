//! What daemon and keeper say to each other: descriptors, one a message, and then a word without one. A daemon stays connected, which is how the
//! keeper knows that it lives.
//!
//! | daemon | keeper |
//! |---|---|
//! | `show` | all that it has, and `attended` if somebody else is connected, else `done` |
//! | descriptors and `keep`: these instead of those before | `done`, or `taken` if it has those of another data folder |
//! | `end`: forwarding is over | `done` |

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::geteuid;
use socket2::Socket;

use super::kept::Kept;
use crate::io::local;

/// There is one keeper a network namespace.
pub const NAME: &str = "holdfast-keeper";

pub const SHOW: &str = "show";
pub const KEEP: &str = "keep";
pub const END: &str = "end";
pub const DONE: &str = "done";
pub const ATTENDED: &str = "attended";
pub const TAKEN: &str = "taken";

/// How long an answer may take: a keeper may be writing counters to disk.
const PATIENCE: Duration = Duration::from_secs(10);

/// Either end.
#[derive(Debug)]
pub struct Line {
    socket: Socket,
    /// Descriptors that have come, while their word has not.
    arrived: Kept,
}

impl Line {
    /// To the keeper of this name.
    ///
    /// # Errors
    /// `ConnectionRefused` when there is none.
    pub fn connect(name: &str) -> io::Result<Self> {
        Self::over(Self::reach(name)?)
    }

    /// The same whoever's it is, for who gives it nothing.
    pub fn connect_to_any(name: &str) -> io::Result<Self> {
        Self::with(Self::reach(name)?)
    }

    fn reach(name: &str) -> io::Result<Socket> {
        let socket = local::open()?;
        socket.set_write_timeout(Some(PATIENCE))?;
        socket.connect(&local::address(name)?)?;
        Ok(socket)
    }

    /// Unless a stranger is at the other end: whoever has these descriptors can read subscribers' packets.
    pub fn over(socket: Socket) -> io::Result<Self> {
        let (uid, _) = local::peer(&socket)?;
        if !local::is_trusted(uid, geteuid().as_raw()) {
            let why = format!("it is a process of user {uid}; node and keeper have to run as the same user");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Self::with(socket)
    }

    fn with(socket: Socket) -> io::Result<Self> {
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.set_write_timeout(Some(PATIENCE))?;
        let arrived = Kept::default();
        Ok(Self { socket, arrived })
    }

    pub fn say(&self, word: &str, kept: &Kept) -> io::Result<()> {
        for (label, descriptor) in &kept.0 {
            local::send(&self.socket, label, Some(descriptor))?;
        }
        local::send(&self.socket, word, None)
    }

    /// Takes one message. `None`: the word is yet to come.
    pub fn hear(&mut self) -> io::Result<Option<(String, Kept)>> {
        let (words, descriptor) = local::receive(&self.socket)?;
        let Some(descriptor) = descriptor else {
            return Ok(Some((words, std::mem::take(&mut self.arrived))));
        };
        self.arrived.add(words, descriptor);
        Ok(None)
    }

    /// Says it, and waits for the answer.
    pub fn ask(&mut self, word: &str, kept: &Kept) -> io::Result<(String, Kept)> {
        self.say(word, kept)?;
        loop {
            if let Some(answer) = self.hear()? {
                return Ok(answer);
            }
        }
    }

    /// Whether [`Self::hear`] would not wait: a message has come, or the other end is gone.
    pub fn has_news(&self) -> bool {
        poll(
            &mut [PollFd::new(self.as_fd(), PollFlags::POLLIN)],
            PollTimeout::ZERO,
        ) == Ok(1)
    }
}

impl AsFd for Line {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
