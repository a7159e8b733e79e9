//! The queues of the TAP interface, through which the packet threads exchange packets with all VRFs.

use std::io::{IoSlice, IoSliceMut};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use holdfast_dataplane::vrf::{FRAME_HEADER, VrfId};
use nix::sys::uio::{readv, writev};

/// One packet thread's queue. It has no offloads, so each frame holds one complete packet.
#[derive(Debug)]
pub(crate) struct TapQueue(pub(crate) OwnedFd);

impl AsFd for TapQueue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl TapQueue {
    /// Reads one frame, and returns the VRF and the length of its packet. `None` for the kernel's own multicast.
    pub(crate) fn read(&self, packet: &mut [u8]) -> nix::Result<Option<(VrfId, usize)>> {
        let mut header = [0; FRAME_HEADER];
        let length = readv(&self.0, &mut [IoSliceMut::new(&mut header), IoSliceMut::new(packet)])?;
        Ok(VrfId::of_frame(&header).zip(length.checked_sub(FRAME_HEADER)))
    }

    pub(crate) fn write(&self, vrf: VrfId, packet: &[u8]) -> nix::Result<()> {
        writev(&self.0, &[IoSlice::new(&vrf.frame_header(packet)), IoSlice::new(packet)]).map(drop)
    }
}
