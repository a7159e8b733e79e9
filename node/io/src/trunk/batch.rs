//! Reads and writes batches of frames on a trunk's packet socket, with buffers that are allocated once.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use holdfast_dataplane::DropReason;
use holdfast_dataplane::ethernet::frame::{ReceivedFrame, Tag};
use holdfast_dataplane::offload::vnet::{VNET_HEADER, VnetHeader};
use libc::{iovec, mmsghdr, tpacket_auxdata};

use crate::MAX_DATAGRAM;

/// Frames in one system call.
pub(crate) const FRAMES: usize = 32;

/// Buffer size for a received frame, which the NIC may have coalesced from many. The unused part of the
/// buffer is never touched.
const READ_SLOT: usize = 65 * 1024 + 64;

/// Buffer size for an outgoing frame, including its offload header and an additional VLAN tag.
const WRITE_SLOT: usize = MAX_DATAGRAM + 64;

/// Ancillary data buffer for the VLAN tag and the drop counter, aligned for `cmsghdr`.
type AncillaryBuffer = [u64; 8];

/// The buffers of one call. The vectors never grow, so the pointers into them stay valid.
struct MmsgBuffers {
    bytes: Vec<u8>,
    iovecs: Vec<iovec>,
    headers: Vec<mmsghdr>,
}

/// Receives frames.
pub(crate) struct FrameBatchReader {
    messages: MmsgBuffers,
    controls: Vec<AncillaryBuffer>,
}

/// Collects frames for one trunk.
pub(crate) struct FrameBatchWriter {
    messages: MmsgBuffers,
    frames: usize,
    used: usize,
}

impl MmsgBuffers {
    fn new(slot: usize) -> Self {
        // SAFETY: these are plain C structs for which all zeros is valid.
        let (vector, header) = unsafe { (std::mem::zeroed(), std::mem::zeroed()) };
        Self { bytes: vec![0; FRAMES * slot], iovecs: vec![vector; FRAMES], headers: vec![header; FRAMES] }
    }

    fn set_buffer(&mut self, at: usize, start: usize, length: usize) {
        self.iovecs[at] =
            iovec { iov_base: self.bytes[start..start + length].as_mut_ptr().cast(), iov_len: length };
        let header = &mut self.headers[at].msg_hdr;
        (header.msg_iov, header.msg_iovlen) = (&raw mut self.iovecs[at], 1);
    }
}

impl FrameBatchReader {
    pub(crate) fn new() -> Self {
        Self { messages: MmsgBuffers::new(READ_SLOT), controls: vec![AncillaryBuffer::default(); FRAMES] }
    }

    /// Reads up to [`FRAMES`] queued frames, and returns their number.
    ///
    /// # Errors
    /// EINVAL once for each coalesced frame whose offload type the kernel cannot describe, and ENETDOWN once
    /// when the link goes down.
    pub(crate) fn receive(&mut self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        for at in 0..FRAMES {
            self.messages.set_buffer(at, at * READ_SLOT, READ_SLOT);
            let header = &mut self.messages.headers[at].msg_hdr;
            (header.msg_control, header.msg_controllen) =
                ((&raw mut self.controls[at]).cast(), size_of::<AncillaryBuffer>() as _);
        }
        let headers = self.messages.headers.as_mut_ptr();
        // SAFETY: all headers have just been pointed to buffers of `self`, which is borrowed through the call.
        let count = unsafe {
            libc::recvmmsg(
                socket.as_raw_fd(),
                headers,
                FRAMES as _,
                libc::MSG_DONTWAIT as _,
                std::ptr::null_mut(),
            )
        };
        match usize::try_from(count).map_err(|_| io::Error::last_os_error()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            result => result,
        }
    }

    /// The outer tag of a received frame, which the kernel has removed.
    pub(crate) fn tag(&self, at: usize) -> Option<Tag> {
        let data: tpacket_auxdata = self.control(at, (libc::SOL_PACKET, libc::PACKET_AUXDATA))?;
        let ([a, b], [c, d]) = (data.tp_vlan_tpid.to_be_bytes(), data.tp_vlan_tci.to_be_bytes());
        (data.tp_status & libc::TP_STATUS_VLAN_VALID != 0).then_some(Tag([a, b, c, d]))
    }

    /// Returns the socket's overflow counter at the time this frame arrived. The counter wraps.
    pub(crate) fn dropped(&self, at: usize) -> u32 {
        self.control(at, (libc::SOL_SOCKET, libc::SO_RXQ_OVFL)).unwrap_or(0)
    }

    /// Returns the received frame at index `at`.
    ///
    /// # Errors
    /// The reason why the frame must be dropped.
    pub(crate) fn frame(&mut self, at: usize) -> Result<ReceivedFrame<'_>, DropReason> {
        let message = &self.messages.headers[at];
        let is_whole = message.msg_hdr.msg_flags & libc::MSG_TRUNC == 0;
        let length = (message.msg_len as usize).min(READ_SLOT);
        let split = self.messages.bytes[at * READ_SLOT..][..length].split_first_chunk_mut::<VNET_HEADER>();
        let (offload, frame) = split.filter(|_| is_whole).ok_or(DropReason::TrunkOffload)?;
        ReceivedFrame::new(&VnetHeader::decode(*offload).ok_or(DropReason::TrunkOffload)?, frame)
    }

    /// Reads the ancillary data with this level and type. `T` must be the plain data type that the kernel
    /// sends for it.
    fn control<T: Copy>(&self, at: usize, wanted: (libc::c_int, libc::c_int)) -> Option<T> {
        let message = &self.messages.headers[at].msg_hdr;
        // SAFETY: the kernel has written the control messages and their length, the macros stay within that
        // length, and the value is read unaligned, only if its message is long enough.
        unsafe {
            let mut next = libc::CMSG_FIRSTHDR(message);
            while let Some(header) = next.as_ref() {
                if (header.cmsg_level, header.cmsg_type) == wanted
                    && header.cmsg_len as u64 >= libc::CMSG_LEN(size_of::<T>() as u32).into()
                {
                    return Some(libc::CMSG_DATA(next).cast::<T>().read_unaligned());
                }
                next = libc::CMSG_NXTHDR(message, next);
            }
        }
        None
    }
}

impl FrameBatchWriter {
    pub(crate) fn new() -> Self {
        Self { messages: MmsgBuffers::new(WRITE_SLOT), frames: 0, used: 0 }
    }

    pub(crate) fn frames(&self) -> usize {
        self.frames
    }

    /// Returns the buffer for the next frame. Fewer than [`FRAMES`] frames must be queued.
    pub(crate) fn slot(&mut self) -> &mut [u8] {
        &mut self.messages.bytes[self.used + VNET_HEADER..self.used + WRITE_SLOT]
    }

    /// Adds the frame in [`Self::slot`].
    pub(crate) fn push(&mut self, length: usize) {
        self.messages.bytes[self.used..][..VNET_HEADER].fill(0);
        self.messages.set_buffer(self.frames, self.used, VNET_HEADER + length);
        self.frames += 1;
        self.used += VNET_HEADER + length;
    }

    /// Discards all queued frames, and returns their number.
    pub(crate) fn clear(&mut self) -> usize {
        self.used = 0;
        std::mem::take(&mut self.frames)
    }

    /// Sends all queued frames, and calls `refused` for each one that the kernel rejects.
    pub(crate) fn send(&mut self, socket: BorrowedFd<'_>, mut refused: impl FnMut(DropReason)) {
        let (frames, mut at) = (self.clear(), 0);
        while at < frames {
            let headers = self.messages.headers[at..].as_mut_ptr();
            // SAFETY: `push` has pointed the first `frames` headers to buffers of `self`, which is borrowed
            // through the call.
            let sent = unsafe {
                libc::sendmmsg(socket.as_raw_fd(), headers, (frames - at) as _, libc::MSG_DONTWAIT as _)
            };
            if sent <= 0 {
                refused(match io::Error::last_os_error().raw_os_error() {
                    Some(libc::EMSGSIZE) => DropReason::TrunkTooBig,
                    Some(libc::ENETDOWN | libc::ENXIO) => DropReason::TrunkDown,
                    _ => DropReason::TrunkFull,
                });
            }
            at += sent.max(1) as usize;
        }
    }
}
