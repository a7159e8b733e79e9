//! The line between the server and the watch beside BIRD: the beats one way, "your link is down" the other, as to the parent.
//!
//! It is a [local socket](crate::io::local) that is called after the TUN device. The watch listens and the server connects, so either may be
//! started first, and again. A stranger at the server's place could beat for a dead one, and one at the watch's could have the link restored
//! again and again.

use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};

use nix::unistd::geteuid;
use socket2::{SockAddr, Socket};

use super::parent::{FAREWELL, LINK_IS_DOWN};
use crate::io::local::{self, is_trusted, peer};

/// Servers that wait to be heard; there is one at a time.
const BACKLOG: i32 = 4;

/// The server's end.
#[derive(Debug)]
pub struct ToWatch {
    address: SockAddr,
    socket: Option<Socket>,
    /// A stranger listens: said once.
    refused: bool,
}

/// The watch's end: where servers connect.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
}

/// A server that has connected.
#[derive(Debug)]
pub struct FromServer {
    socket: Socket,
    /// Its process id; zero if that has no meaning here.
    pub pid: i32,
}

/// What a server says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Word {
    /// All is well with it and with the interface of this index.
    Beat(u32),
    /// It ends, or has ended.
    Farewell,
}

/// The name of the line for this TUN device, without the octet that makes it abstract.
pub fn name(device: &str) -> String {
    format!("holdfast-watch-{device}")
}

impl ToWatch {
    /// For the server with this TUN device. Connects when there is something to say.
    ///
    /// # Errors
    /// The name is too long, which that of a device is not.
    pub fn new(device: &str) -> io::Result<Self> {
        Ok(Self {
            address: address(device)?,
            socket: None,
            refused: false,
        })
    }

    /// All is well with us and with the interface of this index. Never blocks.
    pub fn beat(&mut self, interface: u32) {
        if self.socket.is_none() {
            self.socket = self.connect().ok().flatten();
        }
        self.say(interface);
    }

    /// We end, and our device with us.
    pub fn farewell(&self) {
        self.say(FAREWELL);
    }

    /// Whether the watch has set our link down since the last call.
    pub fn link_was_set_down(&mut self) -> bool {
        let mut said = false;
        let mut message = [0; 8];
        while let Some(mut socket) = self.socket.as_ref() {
            match socket.read(&mut message) {
                // The watch has ended. What it had said before came first.
                Ok(0) => self.socket = None,
                Ok(_) => said = true,
                Err(error) => match error.kind() {
                    io::ErrorKind::WouldBlock => break,
                    // It ended with beats unread. That is told once, and before what it had said.
                    io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted => {}
                    _ => self.socket = None,
                },
            }
        }
        said
    }

    fn say(&self, word: u32) {
        if let Some(socket) = &self.socket {
            // A line that is full has a watch that does not read; one that is closed is found out by reading.
            let _ = socket.send(&word.to_ne_bytes());
        }
    }

    /// `None` if a stranger listens.
    fn connect(&mut self) -> io::Result<Option<Socket>> {
        let socket = open()?;
        // At once or not at all: a watch that does not accept has its backlog full.
        socket.connect(&self.address)?;
        let (uid, _) = peer(&socket)?;
        if is_trusted(uid, geteuid().as_raw()) {
            self.refused = false;
            return Ok(Some(socket));
        }
        if !self.refused {
            self.refused = true;
            tracing::warn!(
                uid,
                "a watch beside BIRD gets no beats, as it is neither root's nor our own user's: run it as the server's user"
            );
        }
        Ok(None)
    }
}

impl Listener {
    /// Takes the name of the line for this TUN device.
    ///
    /// # Errors
    /// `AddrInUse` when another watch has it.
    pub fn open(device: &str) -> io::Result<Self> {
        let socket = open()?;
        socket.bind(&address(device)?)?;
        socket.listen(BACKLOG)?;
        Ok(Self { socket })
    }

    /// The next server that has connected; `Err` has the user of a stranger, who is sent away.
    pub fn accept(&self) -> Option<Result<FromServer, u32>> {
        let (socket, _) = self.socket.accept().ok()?;
        socket.set_nonblocking(true).ok()?;
        let (uid, pid) = peer(&socket).ok()?;
        Some(if is_trusted(uid, geteuid().as_raw()) {
            Ok(FromServer { socket, pid })
        } else {
            Err(uid)
        })
    }
}

impl FromServer {
    /// The next word that has arrived.
    pub fn hear(&self) -> Option<Word> {
        let mut message = [0; 4];
        match (&self.socket).read(&mut message) {
            Ok(4) => Some(match u32::from_ne_bytes(message) {
                FAREWELL => Word::Farewell,
                interface => Word::Beat(interface),
            }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            // Closed, or no server of ours.
            Ok(_) | Err(_) => Some(Word::Farewell),
        }
    }

    /// "Your link is down."
    pub fn tell_link_is_down(&self) {
        // A line that is full holds this very message already.
        let _ = self.socket.send(&LINK_IS_DOWN);
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl AsFd for FromServer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn open() -> io::Result<Socket> {
    let socket = local::open()?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn address(device: &str) -> io::Result<SockAddr> {
    local::address(&name(device))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name that no other test has.
    fn device(role: &str) -> String {
        format!("{role}-{}", std::process::id())
    }

    fn accepted(listener: &Listener) -> FromServer {
        let server = listener.accept().expect("it has connected");
        server.expect("it is our own user's")
    }

    #[test]
    fn only_root_and_the_own_user_are_trusted() {
        assert!(is_trusted(0, 1000) && is_trusted(1000, 1000) && is_trusted(0, 0));
        assert!(!is_trusted(1001, 1000) && !is_trusted(1000, 0));
    }

    #[test]
    fn beats_go_one_way_and_the_news_the_other() {
        let device = device("news");
        let listener = Listener::open(&device).expect("the name is free");
        let mut server = ToWatch::new(&device).expect("a name");
        assert!(listener.accept().is_none());
        server.beat(7);
        server.beat(8);
        let watch = accepted(&listener);
        assert_eq!(watch.pid, std::process::id() as i32);
        assert_eq!(
            [watch.hear(), watch.hear(), watch.hear()],
            [Some(Word::Beat(7)), Some(Word::Beat(8)), None]
        );
        assert!(!server.link_was_set_down());
        watch.tell_link_is_down();
        assert!(server.link_was_set_down());
        assert!(!server.link_was_set_down());
        server.farewell();
        assert_eq!(watch.hear(), Some(Word::Farewell));
        drop(server);
        assert_eq!(watch.hear(), Some(Word::Farewell));
    }

    #[test]
    fn either_end_may_come_first_and_again() {
        let device = device("again");
        let mut server = ToWatch::new(&device).expect("a name");
        server.beat(7);
        assert!(!server.link_was_set_down(), "nobody listens");
        for _ in 0..2 {
            let listener = Listener::open(&device).expect("the name is free again");
            server.beat(7);
            let watch = accepted(&listener);
            // Its last words are heard although it ends with a beat unread.
            watch.tell_link_is_down();
            drop((watch, listener));
            assert!(server.link_was_set_down());
            assert!(!server.link_was_set_down());
        }
    }

    #[test]
    fn a_watch_that_does_not_read_stops_nobody() {
        let device = device("deaf");
        let listener = Listener::open(&device).expect("the name is free");
        let mut server = ToWatch::new(&device).expect("a name");
        for _ in 0..10_000 {
            server.beat(7);
        }
        let mut others: Vec<_> = (0..100).map(|_| ToWatch::new(&device).expect("a name")).collect();
        others.iter_mut().for_each(|other| other.beat(7));
        drop(listener);
    }

    #[test]
    fn a_name_is_taken_once() {
        let device = device("taken");
        let _first = Listener::open(&device).expect("the name is free");
        let second = Listener::open(&device).expect_err("it is taken");
        assert_eq!(second.kind(), io::ErrorKind::AddrInUse);
    }
}
