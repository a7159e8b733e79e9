//! Receives batches with recvmmsg(2) and `UDP_GRO`, so one message may hold many datagrams of equal size.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};

use libc::{c_int, msghdr, sockaddr_in, sockaddr_in6, sockaddr_storage, socklen_t};

use super::segments::Segments;
use super::{BATCH, CONTROL, ReceiveHeaders};
use crate::socket::ShardSocket;

/// Buffer size per message, which exceeds the largest UDP payload.
const MESSAGE: usize = 65_535;

/// Distance in bytes between the starts of consecutive buffers. CPU caches select a set by the low address
/// bits, so with exactly 64 KiB all buffer starts would compete for the same few sets, and single datagrams
/// use only the starts. The extra 1600 bytes (an odd number of cache lines, slightly more than an Ethernet
/// frame) spread the starts as if they were contiguous.
const STRIDE: usize = 65_536 + 1600;

/// Target limit for the bytes per system call, so that the data is still cached when it is processed and
/// written.
const BATCH_OCTETS: usize = 256 << 10;

/// Minimum number of messages to request. At maximum size, they add up to [`BATCH_OCTETS`].
const MIN_MESSAGES: usize = 4;

/// Buffers for received datagrams. The kernel commits only the pages that messages have filled.
pub(crate) struct ReceiveBatch {
    octets: Vec<u8>,
    vectors: ReceiveHeaders,
    /// Number of headers that the kernel has modified since they were last reset.
    used: usize,
    /// Number of messages to request per call.
    wanted: usize,
    /// Whether the next call requests only one message.
    one: bool,
    lost: u64,
    /// The messages begin with their IP header, as they do on a raw IPv4 socket.
    has_ip_headers: bool,
}

/// One received message: a single datagram, or several of equal size of which the last may be shorter.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedMessage {
    pub(crate) from: SocketAddr,
    /// The destination address, if the kernel reported it.
    pub(crate) to: Option<IpAddr>,
    /// The TOS or Traffic Class. The kernel merges only datagrams with the same value.
    pub(crate) tos: u8,
    /// The packet mark, if the socket reports it, and the index of the interface on which the message arrived.
    pub(crate) mark: u32,
    pub(crate) interface: u32,
    /// Whether the message was longer than the buffer.
    pub(crate) truncated: bool,
    /// The ranges of the message's datagrams in [`ReceiveBatch::octets`].
    pub(crate) segments: Segments,
}

impl ReceiveBatch {
    pub(crate) fn new() -> Self {
        let mut batch = Self {
            octets: vec![0; BATCH * STRIDE],
            vectors: ReceiveHeaders::new(),
            used: 0,
            wanted: BATCH,
            one: false,
            lost: 0,
            has_ip_headers: false,
        };
        // The vectors never grow, so the pointers in the headers stay valid.
        for (at, buffer) in batch.octets.as_chunks_mut::<STRIDE>().0.iter_mut().enumerate() {
            batch.vectors.set(at, &mut buffer[..MESSAGE]);
        }
        batch
    }

    /// Limits the next [`ReceiveBatch::receive`] to one message. The kernel then does not check for a second,
    /// which lowers the latency of a single packet.
    pub(crate) fn limit_next_to_one(&mut self) {
        self.one = true;
    }

    /// The number of messages that the next read can return, unless it is limited to one.
    pub(crate) fn capacity(&self) -> usize {
        self.wanted
    }

    /// Reads up to [`BATCH`] messages without blocking, or fewer while messages are large. Returns their
    /// number, which can be 0.
    pub(crate) fn receive(&mut self, socket: &ShardSocket) -> io::Result<usize> {
        self.reset_headers();
        self.has_ip_headers = socket.is_raw() && socket.address.is_ipv4();
        let most = if std::mem::take(&mut self.one) { 1 } else { self.wanted };
        // SAFETY: every header points to buffers of `self`, which is borrowed for the whole call. No buffer
        // has moved since `new`, and `most` does not exceed the number of headers.
        let result = unsafe {
            libc::recvmmsg(
                socket.as_fd().as_raw_fd(),
                self.vectors.headers.as_mut_ptr(),
                most as _,
                libc::MSG_DONTWAIT as _,
                std::ptr::null_mut(),
            )
        };
        if result < 0 {
            let error = io::Error::last_os_error();
            let nothing = matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted);
            return if nothing { Ok(0) } else { Err(error) };
        }
        self.used = result as usize;
        self.adapt_batch_size();
        // Each message carries the kernel's drop counter at its arrival, so the last one is the most recent.
        let last = self.vectors.headers[..self.used].last();
        let dropped = last.and_then(|last| AncillaryData::of(&last.msg_hdr).dropped);
        self.lost = dropped.map_or(0, |total| socket.newly_dropped(total));
        Ok(self.used)
    }

    /// Returns the number of socket buffer overflows that the last batch newly reported. A GRO message is
    /// counted once.
    pub(crate) fn lost(&self) -> u64 {
        self.lost
    }

    /// Returns the number of datagrams in the last batch.
    #[cfg(test)]
    pub(crate) fn datagrams(&self) -> u64 {
        (0..self.used).map(|at| self.get(at).map_or(1, |message| message.segments.datagrams() as u64)).sum()
    }

    /// Returns message `at` of the last [`ReceiveBatch::receive`], or `None` if its source is not an IP
    /// address.
    pub(crate) fn get(&self, at: usize) -> Option<ReceivedMessage> {
        let header = &self.vectors.headers[at];
        let length = (header.msg_len as usize).min(MESSAGE);
        let from = read_address(&self.vectors.names[at], header.msg_hdr.msg_namelen)?;
        let controls = AncillaryData::of(&header.msg_hdr);
        let (mut start, end) = (at * STRIDE, at * STRIDE + length);
        if self.has_ip_headers {
            start = end.min(start + usize::from(self.octets[start] & 0x0f) * 4);
        }
        Some(ReceivedMessage {
            from,
            to: controls.to,
            tos: controls.tos,
            mark: controls.mark,
            interface: controls.interface,
            truncated: header.msg_hdr.msg_flags & libc::MSG_TRUNC != 0,
            segments: Segments::new(start..end, controls.segment.unwrap_or(length)),
        })
    }

    /// Returns one of the [`ReceivedMessage::segments`].
    pub(crate) fn datagram(&self, range: Range<usize>) -> &[u8] {
        &self.octets[range]
    }

    /// Returns the memory that holds all receive buffers.
    pub(crate) fn octets(&mut self) -> &mut [u8] {
        &mut self.octets
    }

    /// Resets the length fields and flags that the kernel overwrote. Only the used headers are touched, so a
    /// single datagram is cheap.
    fn reset_headers(&mut self) {
        for header in &mut self.vectors.headers[..self.used] {
            header.msg_hdr.msg_namelen = size_of::<sockaddr_storage>() as socklen_t;
            header.msg_hdr.msg_controllen = CONTROL as _;
            header.msg_hdr.msg_flags = 0;
        }
        self.used = 0;
    }

    /// Requests fewer messages while they are large, and more while they are small.
    fn adapt_batch_size(&mut self) {
        let headers = self.vectors.headers[..self.used].iter();
        let octets: usize = headers.map(|header| header.msg_len as usize).sum();
        if octets > BATCH_OCTETS {
            self.wanted = (self.wanted / 2).max(MIN_MESSAGES);
        } else if octets < BATCH_OCTETS / 2 {
            self.wanted = (self.wanted * 2).min(BATCH);
        }
    }
}

fn read_address(name: &sockaddr_storage, length: socklen_t) -> Option<SocketAddr> {
    let name: *const sockaddr_storage = name;
    // SAFETY: the kernel has written an address of `length` bytes, or `length` is 0. The address is cast
    // according to its family, and only if it is long enough. sockaddr_storage has the size and alignment for
    // both families.
    unsafe {
        match c_int::from((*name).ss_family) {
            libc::AF_INET if length as usize >= size_of::<sockaddr_in>() => {
                let name = &*name.cast::<sockaddr_in>();
                let address = IpAddr::from(name.sin_addr.s_addr.to_ne_bytes());
                Some(SocketAddr::new(address, u16::from_be(name.sin_port)))
            }
            libc::AF_INET6 if length as usize >= size_of::<sockaddr_in6>() => {
                let name = &*name.cast::<sockaddr_in6>();
                let address = Ipv6Addr::from(name.sin6_addr.s6_addr);
                let port = u16::from_be(name.sin6_port);
                let (flow, scope) = (name.sin6_flowinfo, name.sin6_scope_id);
                Some(SocketAddrV6::new(address, port, flow, scope).into())
            }
            _ => None,
        }
    }
}

/// The ancillary data of a received message.
#[derive(Debug, Default)]
struct AncillaryData {
    /// The destination address, from IP_PKTINFO or IPV6_PKTINFO.
    to: Option<IpAddr>,
    /// The arrival interface, from IP_PKTINFO or IPV6_PKTINFO.
    interface: u32,
    /// The packet mark, from SO_RCVMARK.
    mark: u32,
    /// The value of IP_TOS or IPV6_TCLASS.
    tos: u8,
    /// The size of each datagram but the last, from UDP_GRO.
    segment: Option<usize>,
    /// The socket's total number of buffer overflows, from SO_RXQ_OVFL.
    dropped: Option<u32>,
}

impl AncillaryData {
    fn of(header: &msghdr) -> Self {
        let mut controls = Self::default();
        // SAFETY: the kernel has filled `msg_control` and set `msg_controllen`, and the CMSG macros stay
        // within those bounds. Each message type carries the structure that it is cast to. The reads are
        // unaligned because the kernel chooses the offsets.
        unsafe {
            let mut message = libc::CMSG_FIRSTHDR(header);
            while !message.is_null() {
                let data = libc::CMSG_DATA(message);
                match ((*message).cmsg_level, (*message).cmsg_type) {
                    (libc::IPPROTO_IP, libc::IP_PKTINFO) => {
                        let info = data.cast::<libc::in_pktinfo>().read_unaligned();
                        controls.to = Some(IpAddr::from(info.ipi_addr.s_addr.to_ne_bytes()));
                        controls.interface = info.ipi_ifindex as u32;
                    }
                    (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                        let info = data.cast::<libc::in6_pktinfo>().read_unaligned();
                        controls.to = Some(IpAddr::from(info.ipi6_addr.s6_addr));
                        controls.interface = info.ipi6_ifindex;
                    }
                    // One octet for IPv4, an int for IPv6.
                    (libc::IPPROTO_IP, libc::IP_TOS) => controls.tos = data.read(),
                    (libc::IPPROTO_IPV6, libc::IPV6_TCLASS) => {
                        controls.tos = data.cast::<c_int>().read_unaligned() as u8;
                    }
                    (libc::SOL_UDP, libc::UDP_GRO) => {
                        let octets = usize::try_from(data.cast::<c_int>().read_unaligned()).ok();
                        controls.segment = octets.filter(|octets| *octets > 0);
                    }
                    (libc::SOL_SOCKET, libc::SO_MARK) => controls.mark = data.cast::<u32>().read_unaligned(),
                    (libc::SOL_SOCKET, libc::SO_RXQ_OVFL) => {
                        controls.dropped = Some(data.cast::<u32>().read_unaligned());
                    }
                    _ => {}
                }
                message = libc::CMSG_NXTHDR(header, message);
            }
        }
        controls
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::net::UdpSocket;

    use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg, setsockopt, sockopt};

    use super::*;
    use crate::SocketGroup;

    /// Opens a shard's socket and a LAC's socket.
    fn sockets(listen: &str) -> (ShardSocket, UdpSocket) {
        let group = SocketGroup::open(&[listen.parse().expect("an address")], 1).expect("a free port");
        let socket = group.into_shards().into_iter().flatten().next();
        let lac = UdpSocket::bind(listen).expect("a loopback socket");
        (socket.expect("one shard, one address"), lac)
    }

    /// Sends `octets` as datagrams of `size`.
    fn send(lac: &UdpSocket, octets: &[u8], size: u16, to: SocketAddr) {
        let control = [ControlMessage::UdpGsoSegments(&size)];
        let (slices, to) = ([IoSlice::new(octets)], SockaddrStorage::from(to));
        let sent = sendmsg(lac.as_raw_fd(), &slices, &control, MsgFlags::empty(), Some(&to));
        assert_eq!(sent, Ok(octets.len()));
    }

    fn check_gro_receive(listen: &str) {
        let (socket, lac) = sockets(listen);
        let mut receive = ReceiveBatch::new();
        assert_eq!(receive.receive(&socket).expect("a socket"), 0);
        let octets: Vec<u8> = (0..250u8).collect();
        send(&lac, &octets, 60, socket.address);
        lac.send_to(b"alone", socket.address).expect("send on loopback");
        lac.send_to(b"", socket.address).expect("send on loopback");
        assert_eq!(receive.receive(&socket).expect("a socket"), 3);
        assert_eq!((receive.datagrams(), receive.lost()), (5 + 1 + 1, 0));
        let from = lac.local_addr().expect("a bound socket");
        let expected: [Vec<&[u8]>; 3] = [octets.chunks(60).collect(), vec![b"alone"], vec![b""]];
        for (at, expected) in expected.iter().enumerate() {
            let message = receive.get(at).expect("a source address");
            assert_eq!((message.from, message.to), (from, Some(socket.address.ip())));
            assert!(!message.truncated);
            let buffer = receive.octets();
            let datagrams: Vec<&[u8]> = message.segments.map(|range| &buffer[range]).collect();
            assert_eq!(&datagrams, expected);
        }
    }

    #[test]
    fn gso_burst_arrives_as_one_gro_message_over_ipv4() {
        check_gro_receive("127.0.0.1:0");
    }

    #[test]
    fn gso_burst_arrives_as_one_gro_message_over_ipv6() {
        check_gro_receive("[::1]:0");
    }

    /// Alternates messages with more and with less ancillary data.
    #[test]
    fn headers_are_reset_between_batches() {
        let (socket, lac) = sockets("[::1]:0");
        let mut receive = ReceiveBatch::new();
        for _ in 0..3 {
            for size in [40u16, 7] {
                send(&lac, &[1; 80], size, socket.address);
                assert_eq!(receive.receive(&socket).expect("a socket"), 1);
                let message = receive.get(0).expect("a source address");
                assert_eq!(message.segments.size(), usize::from(size));
                let flags = receive.vectors.headers[0].msg_hdr.msg_flags;
                assert_eq!(flags & libc::MSG_CTRUNC, 0, "the control messages are not truncated");
            }
            lac.send_to(&[1; 80], socket.address).expect("send on loopback");
            assert_eq!(receive.receive(&socket).expect("a socket"), 1);
            let message = receive.get(0).expect("a source address");
            assert_eq!((message.segments.size(), message.to), (80, Some(socket.address.ip())));
        }
    }

    #[test]
    fn batch_size_shrinks_while_messages_are_large() {
        let (socket, lac) = sockets("127.0.0.1:0");
        let mut receive = ReceiveBatch::new();
        let mut received = |large: bool, count: usize| {
            for _ in 0..count {
                match large {
                    true => send(&lac, &[7; 60_000], 1200, socket.address),
                    false => drop(lac.send_to(b"small", socket.address)),
                }
            }
            let counts = std::iter::from_fn(|| receive.receive(&socket).ok().filter(|count| *count > 0));
            counts.collect::<Vec<usize>>()
        };
        assert_eq!(received(true, 10), [10], "the batch size has not adapted yet");
        assert_eq!(received(true, 50), [32, 16, 2]);
        assert_eq!(received(true, 20), [16, 4], "two large messages raise the batch size");
        assert_eq!(received(true, 20), [8, 4, 4, 4]);
        assert_eq!(received(false, 130), [4, 8, 16, 32, 64, 6]);
    }

    #[test]
    fn single_message_limit_applies_only_to_the_next_receive() {
        let (socket, lac) = sockets("127.0.0.1:0");
        let mut receive = ReceiveBatch::new();
        for number in 0..3u8 {
            lac.send_to(&[number], socket.address).expect("send on loopback");
        }
        receive.limit_next_to_one();
        assert_eq!(receive.receive(&socket).expect("a socket"), 1);
        assert_eq!(receive.octets()[0], 0);
        assert_eq!(receive.receive(&socket).expect("a socket"), 2);
        assert_eq!(receive.octets()[0], 1);
    }

    #[test]
    fn socket_overflows_are_reported_with_the_next_message() {
        let (socket, lac) = sockets("127.0.0.1:0");
        setsockopt(&socket, sockopt::RcvBuf, &4096).expect("the buffer can shrink");
        let mut receive = ReceiveBatch::new();
        for count in [40, 30] {
            for _ in 0..count {
                lac.send_to(&[7; 500], socket.address).expect("send on loopback");
            }
            let taken = receive.receive(&socket).expect("a socket");
            assert!(taken < count, "the receive buffer overflowed");
            let reported = receive.lost();
            lac.send_to(&[7; 500], socket.address).expect("send on loopback");
            assert_eq!(receive.receive(&socket).expect("a socket"), 1);
            assert_eq!(reported + receive.lost(), (count - taken) as u64);
        }
    }
}
