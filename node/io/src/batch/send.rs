//! Sends batches with sendmmsg(2). Datagrams of equal size for one LAC leave as one message (UDP GSO: `UDP_SEGMENT` in
//! udp(7)).
//!
//! ```text
//!   buffer: | h packet | h packet | h packet |         large packet         |   room to read   | | headers | headers..
//!            <------- one range ------------>    payload    payload   ..                             h + IP, TCP
//! ```
//!
//! Each packet is read from the TUN queue directly behind the previous one, with headroom (h) into which its L2TP and
//! PPP headers are written. A burst of packets is therefore one contiguous range, which the kernel copies at once.
//! Separate ranges would cost about 15 ns each, and one buffer per packet would also touch more cache lines. The
//! payload of a large (GSO) packet is sent from where it was read: each segment consists of a header, written to a
//! separate area, and a range of the payload. Nothing is copied in user space. Packets that need other handling
//! (sequenced, fragmented, or from the control plane) use a slot behind the last packet.
//!
//! The buffer is small enough to stay in a core's cache, because the kernel reads again what it has just written there.
//!
//! A burst can be rejected by an interface without checksum offload (on older kernels), by IPsec, or by an MTU below
//! the datagram size. Its datagrams are then sent one by one, so that each has the same outcome as without batching.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Once;

use holdfast_dataplane::downlink::HEADROOM;
use holdfast_dataplane::ipsec::IpsecPath;
use holdfast_dataplane::offload::GsoSplitLayout;
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use holdfast_telemetry::throttled;
use libc::{c_int, iovec, mmsghdr, msghdr, sockaddr_storage};
use socket2::SockAddr;

use super::{CONTROL, ControlBuffer, put_control};
use crate::MAX_DATAGRAM;
use crate::socket::ShardSocket;
use bursts::{Bursts, DatagramByteRanges, MESSAGES, PIECES, SEGMENTS};

pub(crate) use bursts::Destination;

mod bursts;

/// Size of a send slot, the buffer for one datagram: headroom plus the largest packet.
const SEND_SLOT: usize = HEADROOM + MAX_DATAGRAM;
/// Buffer space for one read from the TUN device: the virtio-net header and the largest packet.
const TUN_READ_SIZE: usize = VNET_HEADER + 65_535;
/// Bytes of queued packets above which no further packet can be read. This is a quarter of a core's L2 cache.
pub(crate) const PACKET_AREA_SIZE: usize = 256 * 1024;
/// Offset of the area for the headers of GSO segments. Before it, there is space for a final GSO packet and a
/// slot after that.
const HEADER_AREA_START: usize = PACKET_AREA_SIZE + TUN_READ_SIZE + SEND_SLOT;
/// Size of the header area, enough for a thousand headers of typical length.
const HEADER_AREA_SIZE: usize = 64 * 1024;

/// GSO is suspended on a socket after this many consecutive bursts were rejected but succeeded as single
/// datagrams.
const GSO_FAILURES_MAX: u8 = 8;
/// Number of datagrams after which GSO is tried again, because a problem on the path to one LAC may be
/// temporary. Each try costs one system call.
const GSO_RETRY_AFTER_DATAGRAMS: u32 = 100_000;

/// Maximum number of datagrams that are kept after exceeding the egress interface's MTU. More than that occur
/// only in bursts from one sender, for which a single ICMP error is enough. The rest are counted in
/// [`FlushResult::too_big`].
const TOO_BIG_KEPT: usize = 64;

/// Logs the lack of UDP GSO once for all shards.
static NO_GSO_WARNING: Once = Once::new();

/// Datagrams collected to be sent.
pub(crate) struct SendBatch {
    data: Vec<u8>,
    /// Offset for the next packet. After a flush it is reset to `held`, the end of a held GSO packet.
    used: usize,
    held: usize,
    /// Offset for the next segment header.
    headers: usize,
    bursts: Bursts,
    vectors: SendmmsgBuffers,
    sockets: Vec<GsoState>,
    lacking: usize,
    too_big: Vec<OversizedDatagram>,
}

/// The destination and the bytes of a datagram that exceeded the MTU.
type OversizedDatagram = (SocketAddr, Vec<u8>);

/// The UDP GSO state of one socket.
#[derive(Clone, Copy, Debug)]
struct GsoState {
    segments: usize,
    /// Number of consecutive rejected bursts.
    refusals: u8,
    /// Number of datagrams to send singly before GSO is tried again, or 0 if GSO is not suspended.
    held_back: u32,
}

/// The address, ancillary data, iovec and header arrays for sendmmsg(2). The pointers are set before each
/// call.
struct SendmmsgBuffers {
    names: Vec<sockaddr_storage>,
    controls: Vec<ControlBuffer>,
    /// Length of each message's ancillary data without the final UDP_SEGMENT entry.
    plain_controls: Vec<usize>,
    iovecs: Vec<iovec>,
    headers: Vec<mmsghdr>,
}

/// The result of a flush.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FlushResult {
    pub(crate) sent: u64,
    /// Datagrams that exceeded the egress interface's MTU and were not kept.
    pub(crate) too_big: u64,
    /// Datagrams that the kernel refused for another reason. None is tried again.
    pub(crate) failed: u64,
    /// Bursts that had to be sent datagram by datagram.
    pub(crate) split_bursts: u64,
}

impl SendBatch {
    /// Creates a batch for sending on `sockets`.
    pub(crate) fn new(sockets: &[ShardSocket]) -> Self {
        let segmentation = |socket| GsoState {
            segments: if supports_gso(socket) { SEGMENTS } else { 1 },
            refusals: 0,
            held_back: 0,
        };
        let lacking = sockets.iter().filter(|socket| !socket.is_raw() && !supports_gso(socket)).count();
        let sockets: Vec<_> = sockets.iter().map(segmentation).collect();
        if lacking > 0 {
            NO_GSO_WARNING.call_once(|| {
                tracing::warn!(
                    "the kernel does not support UDP segmentation offload (added in Linux 4.18): downstream \
                     packets are sent one at a time, which uses several times as much CPU"
                );
            });
        }
        Self {
            data: vec![0; HEADER_AREA_START + HEADER_AREA_SIZE],
            used: 0,
            held: 0,
            headers: HEADER_AREA_START,
            bursts: Bursts::new(),
            vectors: SendmmsgBuffers::new(),
            sockets,
            lacking,
            too_big: Vec::new(),
        }
    }

    /// Returns the number of UDP sockets without GSO support.
    pub(crate) fn sockets_without_gso(&self) -> usize {
        self.lacking
    }

    /// Returns whether the batch must be flushed before another slot is used.
    pub(crate) fn is_full(&self) -> bool {
        self.bursts.is_full() || self.used + SEND_SLOT > HEADER_AREA_START
    }

    /// Whether a packet may be read to [`SendBatch::read_buffer`], and one datagram pushed then.
    pub(crate) fn can_read_packet(&self) -> bool {
        !self.bursts.is_full() && self.used <= PACKET_AREA_SIZE
    }

    /// The buffer for the next datagram. The batch must not be full.
    pub(crate) fn slot(&mut self) -> &mut [u8] {
        &mut self.data[self.used..self.used + SEND_SLOT]
    }

    /// Returns the buffer for the next read from the TUN device. The packet will start at offset
    /// [`VNET_HEADER`].
    pub(crate) fn read_buffer(&mut self) -> &mut [u8] {
        &mut self.data[self.used..self.used + TUN_READ_SIZE]
    }

    /// Moves the packet of `length` bytes that was just read to offset [`HEADROOM`] of [`SendBatch::slot`].
    pub(crate) fn move_to_slot(&mut self, length: usize) {
        let slot = &mut self.data[self.used..];
        slot.copy_within(VNET_HEADER..VNET_HEADER + length, HEADROOM);
    }

    /// Queues the datagram at range `octets` of [`SendBatch::slot`]. With `in_order`, it is sent after all
    /// earlier in-order datagrams, regardless of their destination.
    pub(crate) fn push(&mut self, destination: &Destination, octets: Range<usize>, in_order: bool) {
        let piece = self.used + octets.start..self.used + octets.end;
        self.used = piece.end;
        let segments = self.segments(destination);
        self.bursts.add(destination, &[piece], segments, in_order);
    }

    /// Returns the maximum number of datagrams per burst. It is 1 for datagrams that will be fragmented, and
    /// for IPsec, which rejects bursts: those failures would suspend GSO for all LACs.
    fn segments(&self, destination: &Destination) -> usize {
        match destination.via {
            IpsecPath::Plain if !destination.exceeds_path => self.sockets[destination.socket].segments,
            IpsecPath::Plain | IpsecPath::Sa(_) | IpsecPath::Interface(_) => 1,
        }
    }

    /// Pins the GSO packet of `length` bytes that was just read, so that it survives flushes, and returns its
    /// offset. Slots are placed after it until [`SendBatch::release`].
    pub(crate) fn hold(&mut self, length: usize) -> usize {
        let at = self.used + VNET_HEADER;
        self.used = at + length;
        self.held = self.used;
        at
    }

    pub(crate) fn release(&mut self) {
        self.held = 0;
    }

    /// Returns whether a segment of `split` can be pushed without a flush.
    pub(crate) fn can_push_segment(&self, split: &GsoSplitLayout) -> bool {
        !self.bursts.is_full() && self.headers + HEADROOM + split.headers() <= self.data.len()
    }

    /// Queues segment `number` of the held GSO packet at `at`, preceded by the headers in `lead`. Returns the
    /// segment's length without `lead`. [`SendBatch::can_push_segment`] must be true.
    pub(crate) fn push_segment(
        &mut self,
        destination: &Destination,
        lead: &[u8],
        split: &GsoSplitLayout,
        number: usize,
        at: usize,
    ) -> usize {
        let (packets, headers) = self.data.split_at_mut(HEADER_AREA_START);
        let out = &mut headers[self.headers - HEADER_AREA_START..];
        out[..lead.len()].copy_from_slice(lead);
        let payload = split.write_headers(&packets[at..], number, &mut out[lead.len()..]);
        let header = self.headers..self.headers + lead.len() + split.headers();
        self.headers = header.end;
        let length = split.headers() + payload.len();
        let payload = at + payload.start..at + payload.end;
        let segments = self.segments(destination);
        let pieces = [header, payload];
        let count = if pieces[1].is_empty() { 1 } else { 2 };
        self.bursts.add(destination, &pieces[..count], segments, false);
        length
    }

    /// Copies segment `number` of the held GSO packet at `at` to offset [`HEADROOM`] of [`SendBatch::slot`],
    /// and returns its length. The batch must not be full.
    pub(crate) fn copy_segment(&mut self, split: &GsoSplitLayout, number: usize, at: usize) -> usize {
        let (packets, slot) = self.data.split_at_mut(self.used);
        let out = &mut slot[HEADROOM..];
        let payload = &packets[at..][split.write_headers(&packets[at..], number, out)];
        let length = split.headers() + payload.len();
        out[split.headers()..length].copy_from_slice(payload);
        length
    }

    /// Takes the datagrams that have exceeded their egress interface's MTU since the last call.
    pub(crate) fn take_too_big(&mut self) -> Vec<OversizedDatagram> {
        std::mem::take(&mut self.too_big)
    }

    /// Sends all queued datagrams. Those that the kernel rejects are lost, as on any congested link.
    pub(crate) fn flush(&mut self, sockets: &[ShardSocket]) -> FlushResult {
        let mut flushed = FlushResult::default();
        self.bursts.sort();
        self.vectors.prepare(&self.data, &self.bursts);
        let count = self.bursts.all().len();
        let mut at = 0;
        while at < count {
            let bursts = &self.bursts.all()[at..];
            let socket = bursts[0].destination.socket;
            let run = bursts.iter().take_while(|burst| burst.destination.socket == socket).count();
            // SAFETY: `prepare` has just pointed the first `count` headers to buffers of `self`, which is
            // borrowed through the call.
            let result = unsafe {
                libc::sendmmsg(
                    sockets[socket].as_fd().as_raw_fd(),
                    self.vectors.headers[at..].as_mut_ptr(),
                    run as _,
                    libc::MSG_DONTWAIT as _,
                )
            };
            if result > 0 {
                let taken = &bursts[..result as usize];
                let datagrams = taken.iter().map(|burst| burst.datagrams).sum::<usize>();
                flushed.sent += datagrams as u64;
                self.sockets[socket].record_sent(datagrams, datagrams > taken.len());
                at += result as usize;
            } else {
                let error = io::Error::last_os_error();
                tracing::trace!(to = %bursts[0].destination.to, %error, "cannot send a UDP datagram");
                self.handle_send_error(at, &error, &sockets[socket], &mut flushed);
                at += 1;
            }
        }
        self.clear();
        flushed
    }

    /// Empties the batch, and returns the number of its datagrams.
    pub(crate) fn discard(&mut self) -> u64 {
        let datagrams: usize = self.bursts.all().iter().map(|burst| burst.datagrams).sum();
        self.clear();
        datagrams as u64
    }

    fn clear(&mut self) {
        self.bursts.clear();
        self.used = self.held;
        self.headers = HEADER_AREA_START;
    }

    /// Handles a send error for burst `at`. If GSO may be the cause, sends its datagrams one by one.
    fn handle_send_error(
        &mut self,
        at: usize,
        error: &io::Error,
        socket: &ShardSocket,
        flushed: &mut FlushResult,
    ) {
        let burst = &self.bursts.all()[at];
        let (to, kind) = (burst.destination.to, error.raw_os_error());
        // An L2TPv3 datagram does not show where its inner packet starts, so the packet cannot be
        // reprocessed.
        if socket.is_raw() && kind == Some(libc::EMSGSIZE) {
            return flushed.too_big += 1;
        }
        let as_burst = matches!(kind, Some(libc::EIO | libc::EINVAL | libc::EMSGSIZE));
        if burst.datagrams == 1 || !as_burst {
            let all = burst.iter_datagrams(self.bursts.sorted());
            all.for_each(|datagram| {
                record_failure(&self.data, to, &datagram, error, flushed, &mut self.too_big)
            });
            return;
        }
        flushed.split_bursts += 1;
        let mut refused: Option<(usize, io::Error)> = None;
        let mut sent = 0;
        for datagram in burst.iter_datagrams(self.bursts.sorted()) {
            // A datagram of the same size would fail in the same way.
            if let Some((_, error)) = refused.as_ref().filter(|(size, _)| *size == datagram.len()) {
                record_failure(&self.data, to, &datagram, error, flushed, &mut self.too_big);
                continue;
            }
            match self.vectors.send_one(&self.data, at, &datagram, socket) {
                Ok(()) => sent += 1,
                Err(error) => {
                    record_failure(&self.data, to, &datagram, &error, flushed, &mut self.too_big);
                    refused = Some((datagram.len(), error));
                }
            }
        }
        flushed.sent += sent;
        let state = &mut self.sockets[burst.destination.socket];
        if refused.is_none() && state.segments > 1 {
            state.refusals += 1;
            if state.refusals == GSO_FAILURES_MAX {
                (state.segments, state.held_back) = (1, GSO_RETRY_AFTER_DATAGRAMS);
                throttled!(
                    warn,
                    socket = %socket.address,
                    to = %burst.destination.to,
                    %error,
                    "the kernel rejected UDP segmentation offload for this destination: downstream packets \
                     are temporarily sent one at a time, which uses several times as much CPU"
                );
            }
        }
    }
}

impl GsoState {
    /// Records a successful send. `bursts` is set if it used GSO.
    fn record_sent(&mut self, datagrams: usize, bursts: bool) {
        if bursts {
            self.refusals = 0;
        } else if self.held_back > 0 {
            self.held_back = self.held_back.saturating_sub(datagrams as u32);
            if self.held_back == 0 {
                // A single further failure suspends GSO again.
                (self.segments, self.refusals) = (SEGMENTS, GSO_FAILURES_MAX - 1);
            }
        }
    }
}

/// Counts a datagram that the kernel rejected. An oversized one is kept instead, up to a limit.
fn record_failure(
    data: &[u8],
    to: SocketAddr,
    datagram: &DatagramByteRanges,
    error: &io::Error,
    flushed: &mut FlushResult,
    too_big: &mut Vec<OversizedDatagram>,
) {
    match error.raw_os_error() {
        Some(libc::EMSGSIZE) if too_big.len() < TOO_BIG_KEPT => {
            let pieces = datagram.pieces().iter().map(|piece| &data[piece.clone()]);
            too_big.push((to, pieces.collect::<Vec<_>>().concat()));
        }
        Some(libc::EMSGSIZE) => flushed.too_big += 1,
        _ => flushed.failed += 1,
    }
}

impl SendmmsgBuffers {
    fn new() -> Self {
        // SAFETY: these are plain C structs, for which all-zero bytes are valid.
        let (name, iov, header) = unsafe { (std::mem::zeroed(), std::mem::zeroed(), std::mem::zeroed()) };
        Self {
            names: vec![name; MESSAGES],
            controls: vec![ControlBuffer([0; CONTROL]); MESSAGES],
            plain_controls: vec![0; MESSAGES],
            iovecs: vec![iov; PIECES],
            headers: vec![header; MESSAGES],
        }
    }

    /// Builds one message header per burst, pointing into `data`.
    fn prepare(&mut self, data: &[u8], bursts: &Bursts) {
        for (iovec, piece) in self.iovecs.iter_mut().zip(bursts.sorted()) {
            *iovec = to_iovec(&data[piece.clone()]);
        }
        for (at, burst) in bursts.all().iter().enumerate() {
            let pieces = burst.pieces();
            // SAFETY: all-zero bytes are a valid msghdr. (A struct literal is not possible: musl has private
            // padding fields.)
            let mut header: msghdr = unsafe { std::mem::zeroed() };
            header.msg_iov = self.iovecs[pieces.clone()].as_mut_ptr();
            header.msg_iovlen = pieces.len() as _;
            self.headers[at] = mmsghdr { msg_hdr: header, msg_len: 0 };
            self.write_destination(at, &burst.destination);
            if burst.datagrams > 1 {
                self.write_segment(at, burst.size as u16);
            }
        }
    }

    /// Sends one datagram of the burst to which header `at` belongs.
    fn send_one(
        &mut self,
        data: &[u8],
        at: usize,
        datagram: &DatagramByteRanges,
        socket: &ShardSocket,
    ) -> io::Result<()> {
        let mut iovecs = [to_iovec(&[]); bursts::PIECES_PER_DATAGRAM];
        for (iovec, piece) in iovecs.iter_mut().zip(datagram.pieces()) {
            *iovec = to_iovec(&data[piece.clone()]);
        }
        let mut header = self.headers[at].msg_hdr;
        header.msg_iov = iovecs.as_mut_ptr();
        header.msg_iovlen = datagram.pieces().len() as _;
        header.msg_controllen = self.plain_controls[at] as _;
        // SAFETY: the header points to its name and control messages in `self`, to `iovecs`, and these to
        // `data`; all live through the call.
        let result =
            unsafe { libc::sendmsg(socket.as_fd().as_raw_fd(), &raw const header, libc::MSG_DONTWAIT) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    /// Fills in the address and the ancillary data of header `at`.
    fn write_destination(&mut self, at: usize, destination: &Destination) {
        let address = SockAddr::from(destination.to);
        // SAFETY: a SockAddr holds a whole sockaddr_storage.
        self.names[at] = unsafe { *address.as_ptr().cast::<sockaddr_storage>() };
        let control = &mut self.controls[at].0;
        let used = put_destination(control, destination);
        self.plain_controls[at] = used;
        let header = &mut self.headers[at].msg_hdr;
        header.msg_name = (&raw mut self.names[at]).cast();
        header.msg_namelen = address.len();
        header.msg_control = (&raw mut self.controls[at]).cast();
        header.msg_controllen = used as _;
    }

    /// Adds UDP_SEGMENT to header `at`, so that the kernel splits the message into datagrams of `size` bytes.
    fn write_segment(&mut self, at: usize, size: u16) {
        let control = &mut self.controls[at].0;
        let used = self.plain_controls[at];
        let used = put_control(control, used, libc::SOL_UDP, libc::UDP_SEGMENT, &size);
        self.headers[at].msg_hdr.msg_controllen = used as _;
    }
}

/// Builds an iovec for sending. The cast to a mutable pointer is harmless, because the kernel only reads the
/// data.
fn to_iovec(data: &[u8]) -> iovec {
    iovec { iov_base: data.as_ptr().cast_mut().cast(), iov_len: data.len() }
}

/// Writes the ancillary data for the mark, TOS, source address and interface, and returns its length.
fn put_destination(control: &mut [u8; CONTROL], destination: &Destination) -> usize {
    let tos = c_int::from(destination.tos);
    let (used, interface) = match destination.via {
        IpsecPath::Plain => (0, 0),
        IpsecPath::Sa(mark) => (put_control(control, 0, libc::SOL_SOCKET, libc::SO_MARK, &mark.get()), 0),
        IpsecPath::Interface(interface) => (0, interface.get()),
    };
    match destination.to {
        SocketAddr::V4(_) => {
            let used = put_control(control, used, libc::IPPROTO_IP, libc::IP_TOS, &tos);
            let source = match destination.source {
                Some(IpAddr::V4(source)) => source,
                _ if interface != 0 => Ipv4Addr::UNSPECIFIED,
                _ => return used,
            };
            let info = libc::in_pktinfo {
                // The kernel uses this interface even if it has no route there.
                ipi_ifindex: interface as c_int,
                ipi_spec_dst: libc::in_addr { s_addr: u32::from_ne_bytes(source.octets()) },
                ipi_addr: libc::in_addr { s_addr: 0 },
            };
            put_control(control, used, libc::IPPROTO_IP, libc::IP_PKTINFO, &info)
        }
        SocketAddr::V6(_) => {
            let used = put_control(control, used, libc::IPPROTO_IPV6, libc::IPV6_TCLASS, &tos);
            let Some(IpAddr::V6(source)) = destination.source else {
                return used;
            };
            let info =
                libc::in6_pktinfo { ipi6_addr: libc::in6_addr { s6_addr: source.octets() }, ipi6_ifindex: 0 };
            put_control(control, used, libc::IPPROTO_IPV6, libc::IPV6_PKTINFO, &info)
        }
    }
}

/// Returns whether the socket supports UDP_SEGMENT. A kernel without it would send a burst as one datagram.
fn supports_gso(socket: &ShardSocket) -> bool {
    let mut size: c_int = 0;
    let mut length = size_of::<c_int>() as libc::socklen_t;
    // SAFETY: the pointers describe `size` and `length`, which live through the call.
    let result = unsafe {
        libc::getsockopt(
            socket.as_fd().as_raw_fd(),
            libc::SOL_UDP,
            libc::UDP_SEGMENT,
            (&raw mut size).cast(),
            &raw mut length,
        )
    };
    result == 0 && !socket.is_raw()
}

#[cfg(test)]
mod tests;
