//! Carries the copies of a lawful intercept from the packet threads and the XDP program (`node/bpf/mirror.h`) to the
//! thread that sends them. Forwarding never waits for that thread.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::sync::Weak;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use aya::maps::{Array, MapData, RingBuf};
use crossbeam_channel::{Receiver, Sender};
use holdfast_dataplane::table::Session;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use nix::poll::{PollFd, PollFlags, poll};
use socket2::{Domain, Socket, Type};

/// Further copies are lost, and counted for the role that may know of intercepts.
const QUEUED_MAX: usize = 8_192;
const SEND_BUFFER_BYTES: usize = 4 << 20;
/// How soon the reader of the XDP program's ring notices that the packet threads are gone.
const RING_WAIT_MS: u16 = 5_000;

/// What a copy contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    IpPacket,
    /// From a switched session.
    PppFrame,
}

/// A forwarded packet of a target.
#[derive(Debug, PartialEq, Eq)]
pub struct PacketCopy {
    pub session: SessionIds,
    pub content: Content,
    pub bytes: Vec<u8>,
}

/// The copies that wait to be sent.
#[derive(Debug)]
pub struct MirrorQueue {
    sender: Sender<PacketCopy>,
    receiver: Receiver<PacketCopy>,
    lost: AtomicU64,
}

impl Default for MirrorQueue {
    fn default() -> Self {
        let (sender, receiver) = crossbeam_channel::bounded(QUEUED_MAX);
        Self { sender, receiver, lost: AtomicU64::new(0) }
    }
}

impl MirrorQueue {
    /// Copies a packet if its session is mirrored.
    #[inline]
    pub(crate) fn note(&self, session: &Session, content: Content, bytes: &[u8]) {
        if session.is_mirrored {
            self.push(session.ids(), content, bytes);
        }
    }

    #[cold]
    fn push(&self, session: SessionIds, content: Content, bytes: &[u8]) {
        if self.sender.try_send(PacketCopy { session, content, bytes: bytes.to_vec() }).is_err() {
            self.lost.fetch_add(1, Relaxed);
        }
    }

    /// Waits for the next copy.
    pub fn next(&self) -> PacketCopy {
        self.receiver.recv().expect("the queue has its own sender")
    }

    /// Returns how many copies have found no room since the last call. Their sessions are unknown.
    pub fn take_lost(&self) -> u64 {
        self.lost.swap(0, Relaxed)
    }
}

/// The XDP program's maps for copies.
pub(crate) struct XdpCopies {
    pub(crate) ring: RingBuf<MapData>,
    pub(crate) lost: Array<MapData, u64>,
}

impl XdpCopies {
    /// Moves the ring's records to the queue, for as long as that exists.
    pub(crate) fn keep_reading(mut self, queue: &Weak<MirrorQueue>) {
        let mut known_lost = 0;
        loop {
            // After an error, the ring is read as well.
            let _ = poll(&mut [PollFd::new(self.ring.as_fd(), PollFlags::POLLIN)], RING_WAIT_MS);
            let Some(queue) = queue.upgrade() else { return };
            // The ring is a buffer too, so this thread waits for room in the queue.
            for copy in std::iter::from_fn(|| self.next()).take(QUEUED_MAX) {
                queue.sender.send(copy).expect("the queue has its own receiver");
            }
            let lost = self.lost.get(&0, 0).unwrap_or(known_lost);
            queue.lost.fetch_add(lost - std::mem::replace(&mut known_lost, lost), Relaxed);
        }
    }

    /// Reads a `struct copy`.
    pub(crate) fn next(&mut self) -> Option<PacketCopy> {
        let record = self.ring.next()?;
        let (&[a, b, c, d, is_frame @ ..], bytes) = record.split_first_chunk::<8>()?;
        let session =
            TunnelId::new(u16::from_be_bytes([a, b])).zip(SessionId::new(u16::from_be_bytes([c, d])))?;
        let content = if is_frame == [0; 4] { Content::IpPacket } else { Content::PppFrame };
        Some(PacketCopy { session, content, bytes: bytes.to_vec() })
    }
}

/// Opens a socket to a mediation device that never blocks. The copy of a full-size packet is fragmented on the way.
pub fn connect(device: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(device), Type::DGRAM.nonblocking(), None)?;
    crate::socket::set_fragmenting(&socket, device.is_ipv6(), Some(0))?;
    // Without privileges, `net.core.wmem_max` limits the size.
    nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::SndBufForce, &SEND_BUFFER_BYTES)
        .or_else(|_| socket.set_send_buffer_size(SEND_BUFFER_BYTES))?;
    socket.connect(&device.into())?;
    Ok(socket.into())
}
