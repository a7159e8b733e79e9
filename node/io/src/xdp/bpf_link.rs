//! The BPF link that attaches the XDP program to a NIC. The link lasts as long as any process holds its file
//! descriptor. aya does not expose that descriptor, so this module makes the three bpf(2) calls itself.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd};
use std::sync::Arc;

/// Constants from linux/bpf.h and linux/if_link.h that libc lacks.
const LINK_CREATE: u32 = 28;
const LINK_UPDATE: u32 = 29;
const LINK_DETACH: u32 = 34;
const XDP: u32 = 37;
const IN_DRIVER: u32 = 4;

/// The attachment of an XDP program to one NIC.
#[derive(Clone, Debug)]
pub struct XdpAttachment {
    /// Index of the interface.
    pub nic: u32,
    /// The descriptor of the BPF link.
    pub link: Arc<File>,
    /// Whether the fast path sends packets through this NIC.
    pub is_open: bool,
}

impl XdpAttachment {
    /// Attaches a program. Most drivers reset the link for this.
    pub(super) fn new(nic: u32, program: impl AsFd) -> io::Result<Self> {
        let link = bpf(LINK_CREATE, &[fd_number(&program), nic, XDP, IN_DRIVER])?;
        Ok(Self {
            nic,
            // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
            link: Arc::new(unsafe { File::from_raw_fd(link) }),
            is_open: false,
        })
    }

    /// Replaces the program atomically. Of the common drivers, only bnxt_en resets the link for this.
    pub(super) fn switch_to(&self, program: impl AsFd) -> io::Result<()> {
        bpf(LINK_UPDATE, &[fd_number(&self.link), fd_number(&program)]).map(drop)
    }

    /// Detaches the program, even if another process holds the descriptor.
    pub(super) fn release(self) {
        // The link may already have been removed with the NIC.
        let _ = bpf(LINK_DETACH, &[fd_number(&self.link)]);
    }
}

pub(super) fn fd_number(descriptor: &impl AsFd) -> u32 {
    descriptor.as_fd().as_raw_fd().cast_unsigned()
}

fn bpf(command: u32, attributes: &[u32]) -> io::Result<i32> {
    // SAFETY: for these commands, the kernel reads only the given number of bytes, which contain no pointers,
    // and treats the remaining fields as zero.
    let result =
        unsafe { libc::syscall(libc::SYS_bpf, command, attributes.as_ptr(), size_of_val(attributes)) };
    match result {
        ..0 => Err(io::Error::last_os_error()),
        _ => Ok(result as i32),
    }
}
