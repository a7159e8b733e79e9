//! One queue of the TUN interface. If the kernel supports it, each packet is preceded by a virtio-net header
//! ([`VnetHeader`]).

use std::io::IoSlice;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use holdfast_dataplane::offload::VnetHeader;
use holdfast_dataplane::offload::coalesce::{CoalescedPacket, MAX_RUN};
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use nix::errno::Errno;
use nix::sys::uio::writev;

use super::offload::EnabledOffloads;

/// An open queue.
#[derive(Debug)]
pub(crate) struct TunQueue {
    descriptor: OwnedFd,
    offload: EnabledOffloads,
}

impl AsFd for TunQueue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

impl TunQueue {
    /// Wraps a queue of a device that was opened with `offload`.
    pub(crate) fn new(descriptor: OwnedFd, offload: EnabledOffloads) -> Self {
        Self { descriptor, offload }
    }

    pub(super) fn into_descriptor(self) -> OwnedFd {
        self.descriptor
    }

    /// Returns the offloads that are enabled on the queue.
    pub(crate) fn offload(&self) -> EnabledOffloads {
        self.offload
    }

    /// Reads one packet into `buffer[VNET_HEADER..]`, and returns its header and length. The bytes in front
    /// of the packet can then be reused for other headers. A plain read(2) is cheaper than a vectored read.
    ///
    /// # Errors
    /// EAGAIN if the queue is empty. EINVAL if the packet has an unsupported GSO type, in which case it is
    /// discarded.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> nix::Result<(VnetHeader, usize)> {
        if !self.offload.header {
            let length = nix::unistd::read(&self.descriptor, &mut buffer[VNET_HEADER..])?;
            return Ok((VnetHeader::default(), length));
        }
        let length = nix::unistd::read(&self.descriptor, buffer)?;
        let length = length.checked_sub(VNET_HEADER).ok_or(Errno::EINVAL)?;
        let header = buffer.first_chunk().ok_or(Errno::EINVAL)?;
        let header = VnetHeader::decode(*header).ok_or(Errno::EINVAL)?;
        Ok((header, length))
    }

    /// Writes one packet without offloads.
    ///
    /// # Errors
    /// The kernel's queue is full, or the link is down.
    pub(crate) fn write(&self, packet: &[u8]) -> nix::Result<()> {
        if self.offload.header {
            let header = [0; VNET_HEADER];
            writev(&self.descriptor, &[IoSlice::new(&header), IoSlice::new(packet)])?;
        } else {
            nix::unistd::write(&self.descriptor, packet)?;
        }
        Ok(())
    }

    /// Writes a coalesced packet whose pieces are in `octets`. If the device has no offloads, `large` always
    /// holds a single packet.
    ///
    /// # Errors
    /// See [`TunQueue::write`].
    pub(crate) fn write_coalesced(&self, large: &CoalescedPacket<'_>, octets: &[u8]) -> nix::Result<()> {
        if let Some(packet) = large.single() {
            return self.write(&octets[packet]);
        }
        let header = large.header.encode();
        let mut slices = [IoSlice::new(&[]); 1 + MAX_RUN];
        slices[0] = IoSlice::new(&header);
        for (slice, piece) in slices[1..].iter_mut().zip(large.pieces()) {
            *slice = IoSlice::new(&octets[piece]);
        }
        writev(&self.descriptor, &slices[..=large.packets])?;
        Ok(())
    }
}
