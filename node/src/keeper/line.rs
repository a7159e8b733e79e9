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
    /// Whether the other end has said a word.
    pub has_spoken: bool,
}

impl Line {
    /// To the keeper of this name.
    ///
    /// # Errors
    /// `ConnectionRefused` when there is none.
    pub fn connect(name: &str) -> io::Result<Self> {
        let line = Self::over(local::open()?)?;
        line.socket.connect(&local::address(name)?).map(|()| line)
    }

    pub fn over(socket: Socket) -> io::Result<Self> {
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.set_write_timeout(Some(PATIENCE))?;
        Ok(Self {
            socket,
            arrived: Kept::default(),
            has_spoken: false,
        })
    }

    /// A stranger gets no descriptors, since he could read subscribers' packets by them, and his are not used.
    pub fn check_user(&self) -> io::Result<()> {
        match local::peer(&self.socket)? {
            (uid, _) if local::is_trusted(uid, geteuid().as_raw()) => Ok(()),
            (uid, _) => Err(io::Error::other(format!(
                "the keeper runs as user {uid}, and the node has to as well"
            ))),
        }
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
            self.has_spoken = true;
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

    /// Has the keeper end forwarding.
    pub fn end(mut self) -> io::Result<()> {
        self.ask(END, &Kept::default()).map(drop)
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
