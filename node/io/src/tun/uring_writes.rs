//! Writes many packets to a TUN queue with one system call, through io_uring(7). Containers and hosts often forbid
//! io_uring, so it is optional.
//!
//! The queue is non-blocking, so all writes have completed, in order, when the call returns. The ring does not hold the
//! file descriptor, so the interface still vanishes with the process.

use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Once;

use holdfast_dataplane::offload::coalesce::{CAPACITY, CoalescedPacket};
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use io_uring::{IoUring, opcode, types};
use libc::iovec;

use super::TunQueue;

/// Maximum writes per system call.
const MAX_WRITES: usize = 64;
/// Minimum number of writes for which io_uring pays off. Its fixed overhead equals two system calls.
pub(crate) const MIN_RING_WRITES: usize = 4;
/// Maximum system calls for submitting one batch, after which the ring is considered broken.
const MAX_SUBMIT_ATTEMPTS: usize = 100;
/// Maximum iovecs per system call: the coalescer's capacity, plus one header per write.
const MAX_IOVECS: usize = CAPACITY + MAX_WRITES;

static UNAVAILABLE_LOGGED: Once = Once::new();

/// An io_uring with its pending writes, for a TUN queue that uses virtio-net headers.
pub(crate) struct UringWriter {
    ring: IoUring,
    writes: Vec<PendingTunWrite>,
    /// Ranges of the packets' pieces in the caller's buffer.
    ranges: Vec<Range<usize>>,
    /// The iovecs for the kernel, rebuilt before each system call.
    iovecs: Vec<iovec>,
    broken: bool,
}

struct PendingTunWrite {
    header: [u8; VNET_HEADER],
    /// Range of this write's pieces in `ranges`.
    ranges: Range<usize>,
    /// Number of packets coalesced into this write.
    packets: usize,
}

impl PendingTunWrite {
    /// Returns the range of iovecs for the write at index `at`. Every write has one iovec per piece, and one
    /// for its header.
    fn vectors(&self, at: usize) -> Range<usize> {
        self.ranges.start + at..self.ranges.end + at + 1
    }
}

/// Numbers of packets that the kernel accepted and rejected. Each segment of a GSO packet is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteCounts {
    pub(crate) taken: u64,
    pub(crate) refused: u64,
}

impl std::ops::AddAssign for WriteCounts {
    fn add_assign(&mut self, other: Self) {
        self.taken += other.taken;
        self.refused += other.refused;
    }
}

impl UringWriter {
    /// Creates the ring. Returns `None`, and logs this once, if io_uring is unsupported or forbidden.
    pub(crate) fn open() -> Option<Self> {
        Self::new()
            .inspect_err(|error| {
                UNAVAILABLE_LOGGED.call_once(|| {
                    tracing::info!(
                        %error,
                        "io_uring is not available (not supported by the kernel, or blocked by \
                         kernel.io_uring_disabled or the container): upstream packets of different flows \
                         need one system call each"
                    );
                });
            })
            .ok()
    }

    fn new() -> io::Result<Self> {
        Ok(Self {
            ring: IoUring::builder().dontfork().build(MAX_WRITES as u32)?,
            writes: Vec::with_capacity(MAX_WRITES),
            ranges: Vec::with_capacity(MAX_IOVECS),
            iovecs: Vec::with_capacity(MAX_IOVECS),
            broken: false,
        })
    }

    /// Returns whether the kernel cannot perform these writes through io_uring, which makes the ring
    /// unusable.
    pub(crate) fn is_broken(&self) -> bool {
        self.broken
    }

    /// Whether [`UringWriter::write`] must come before `large` is added.
    pub(crate) fn is_full(&self, large: &CoalescedPacket<'_>) -> bool {
        self.writes.len() == MAX_WRITES || self.ranges.len() + large.packets > CAPACITY
    }

    /// Adds a packet. Its pieces must be in the buffer that is later passed to [`UringWriter::write`].
    pub(crate) fn add(&mut self, large: &CoalescedPacket<'_>) {
        let start = self.ranges.len();
        self.ranges.extend(large.pieces());
        self.writes.push(PendingTunWrite {
            header: large.header.encode(),
            ranges: start..self.ranges.len(),
            packets: large.packets,
        });
    }

    /// Writes all added packets, whose pieces are in `octets`.
    pub(crate) fn write(&mut self, tun: &TunQueue, octets: &[u8]) -> WriteCounts {
        let mut written = WriteCounts::default();
        if self.writes.is_empty() {
            return written;
        }
        self.build_iovecs(octets);
        let mut ended = [None; MAX_WRITES];
        // Never submit a broken ring again. Its unsubmitted entries point to buffers that are no longer
        // valid.
        if !self.broken {
            self.submit(tun);
            for entry in self.ring.completion() {
                ended[entry.user_data() as usize] = Some(entry.result());
            }
        }
        for (at, write) in self.writes.iter().enumerate() {
            let taken = match ended[at] {
                Some(result) if result != -libc::EOPNOTSUPP => result >= 0,
                _ => {
                    self.broken = true;
                    write_without_ring(tun, &self.iovecs[write.vectors(at)])
                }
            };
            let count = if taken { &mut written.taken } else { &mut written.refused };
            *count += write.packets as u64;
        }
        self.writes.clear();
        self.ranges.clear();
        written
    }

    /// Submits all writes. Returns when each of them has either completed or will never start.
    fn submit(&mut self, tun: &TunQueue) {
        let descriptor = types::Fd(tun.as_fd().as_raw_fd());
        let mut queue = self.ring.submission();
        for (at, write) in self.writes.iter().enumerate() {
            let own = &self.iovecs[write.vectors(at)];
            let entry = opcode::Writev::new(descriptor, own.as_ptr(), own.len() as u32);
            // Without RWF_NOWAIT, io_uring would wait for buffer space.
            let entry = entry.rw_flags(libc::RWF_NOWAIT).build().user_data(at as u64);
            // SAFETY: the iovecs and their targets (the caller's buffer and the headers in `writes`) do not
            // move until this function returns. It returns only when no write is in progress. An entry that
            // the kernel has not consumed by then is never submitted again.
            let pushed = unsafe { queue.push(&entry) };
            pushed.expect("the ring holds a full batch");
        }
        drop(queue);
        let mut attempts = 0;
        loop {
            let missing = self.writes.len() - self.ring.completion().len();
            let not_taken = self.ring.submission().len();
            self.broken = attempts >= MAX_SUBMIT_ATTEMPTS && not_taken > 0;
            if missing == 0 || (self.broken && missing == not_taken) {
                return;
            }
            attempts += 1;
            // A signal or a memory shortage can end the call early. The loop then submits the remaining
            // entries.
            let _ = self.ring.submit_and_wait(missing);
        }
    }

    /// Builds the iovecs for the header and the pieces of each write, in order.
    fn build_iovecs(&mut self, octets: &[u8]) {
        self.iovecs.clear();
        for write in &self.writes {
            self.iovecs.push(vector(&write.header));
            let parts = self.ranges[write.ranges.clone()].iter();
            self.iovecs.extend(parts.map(|range| vector(&octets[range.clone()])));
        }
    }
}

/// Writes one packet with writev(2) instead of the ring. Returns whether the kernel accepted it.
fn write_without_ring(tun: &TunQueue, vectors: &[iovec]) -> bool {
    // SAFETY: the iovecs point to memory that outlives the call.
    let result = unsafe { libc::writev(tun.as_fd().as_raw_fd(), vectors.as_ptr(), vectors.len() as _) };
    result >= 0
}

/// Builds an iovec for a write. The pointer is mutable, but the kernel only reads from it.
fn vector(data: &[u8]) -> iovec {
    iovec { iov_base: data.as_ptr().cast_mut().cast(), iov_len: data.len() }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use holdfast_dataplane::offload::Coalescer;
    use nix::sys::socket::{
        AddressFamily, MsgFlags, SockFlag, SockType, recv, setsockopt, socketpair, sockopt,
    };

    use super::*;
    use crate::tun::EnabledOffloads;

    fn pair() -> (TunQueue, OwnedFd) {
        let (tun, core) = socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_NONBLOCK)
            .expect("a pair");
        let offload = EnabledOffloads { header: true, ..EnabledOffloads::default() };
        (TunQueue::new(tun, offload), core)
    }

    /// Builds `count` packets of increasing length that cannot be coalesced. Returns their buffer and a
    /// coalescer that holds them.
    fn packets(count: usize) -> (Vec<u8>, Coalescer) {
        let mut coalescer = Coalescer::new(true, true);
        let mut octets = Vec::new();
        for at in 0..count {
            let start = octets.len();
            octets.resize(start + 1 + at, at as u8);
            coalescer.add(&octets, start..start + 1 + at);
        }
        (octets, coalescer)
    }

    /// Writes `count` packets through the ring, in as many batches as needed.
    fn write(ring: &mut UringWriter, tun: &TunQueue, count: usize) -> WriteCounts {
        let (mut octets, mut coalescer) = packets(count);
        let mut written = WriteCounts::default();
        while let Some(large) = coalescer.take(&mut octets) {
            if ring.is_full(&large) {
                written += ring.write(tun, &octets);
            }
            ring.add(&large);
        }
        written += ring.write(tun, &octets);
        written
    }

    fn ring() -> UringWriter {
        UringWriter::new().expect("io_uring is permitted where the tests run")
    }

    #[test]
    fn packets_arrive_intact_and_in_order_with_their_headers() {
        let ((tun, core), mut ring) = (pair(), ring());
        for count in [1, 5, MAX_WRITES, 2 * MAX_WRITES + 3] {
            let expected = WriteCounts { taken: count as u64, refused: 0 };
            assert_eq!(write(&mut ring, &tun, count), expected);
            let mut buffer = [0; 1000];
            for at in 0..count {
                let length = recv(core.as_raw_fd(), &mut buffer, MsgFlags::empty()).expect("it was written");
                assert_eq!(buffer[..VNET_HEADER], [0; VNET_HEADER]);
                assert_eq!(buffer[VNET_HEADER..length], vec![at as u8; 1 + at]);
            }
            assert!(recv(core.as_raw_fd(), &mut buffer, MsgFlags::empty()).is_err());
            assert!(!ring.is_broken());
        }
    }

    #[test]
    fn writes_to_a_full_queue_fail_and_later_writes_succeed() {
        let ((tun, core), mut ring) = (pair(), ring());
        setsockopt(&tun, sockopt::SndBuf, &4096).expect("the buffer can shrink");
        let written = write(&mut ring, &tun, MAX_WRITES);
        assert!(written.taken > 0 && written.refused > 0, "{written:?}");
        assert_eq!(written.taken + written.refused, MAX_WRITES as u64);
        let mut buffer = [0; 1000];
        let arrived = std::iter::from_fn(|| recv(core.as_raw_fd(), &mut buffer, MsgFlags::empty()).ok());
        assert_eq!(arrived.count() as u64, written.taken);
        assert_eq!(write(&mut ring, &tun, 2).taken, 2);
        drop(core);
        assert!(!ring.is_broken());
        assert_eq!(write(&mut ring, &tun, 5), WriteCounts { taken: 0, refused: 5 });
    }

    /// Makes every submission fail, as it could when memory is short.
    #[test]
    fn permanently_failing_ring_loses_no_packets() {
        let ((tun, core), mut ring) = (pair(), ring());
        let nothing = std::fs::File::open("/dev/null").expect("a file");
        // SAFETY: both descriptors are open, and the ring closes its own as before.
        let replaced = unsafe { libc::dup2(nothing.as_raw_fd(), ring.ring.as_raw_fd()) };
        assert!(replaced >= 0);
        for count in [MAX_WRITES, 2 * MAX_WRITES + 3, 5] {
            let expected = WriteCounts { taken: count as u64, refused: 0 };
            assert_eq!(write(&mut ring, &tun, count), expected);
            assert!(ring.is_broken());
            let mut buffer = [0; 1000];
            let arrived = std::iter::from_fn(|| recv(core.as_raw_fd(), &mut buffer, MsgFlags::empty()).ok());
            assert_eq!(arrived.count(), count);
        }
    }

    /// Uses a file that does not support RWF_NOWAIT, like TUN queues before Linux 6.4.
    #[test]
    fn unsupported_ring_writes_fall_back_to_writev() {
        let file = std::fs::File::options().write(true).open("/proc/thread-self/comm").expect("procfs");
        let (tun, mut ring) = (TunQueue::new(file.into(), EnabledOffloads::default()), ring());
        let expected = WriteCounts { taken: 5, refused: 0 };
        assert_eq!(write(&mut ring, &tun, 5), expected);
        assert!(ring.is_broken());
        let comm = std::fs::read("/proc/thread-self/comm").expect("procfs");
        assert_eq!(comm, [4, 4, 4, 4, 4, b'\n']);
    }
}
