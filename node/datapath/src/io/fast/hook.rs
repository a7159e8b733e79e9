//! The BPF link that attaches the XDP program to a NIC. The link lasts as long as any process holds its file
//! descriptor. aya does not expose that descriptor, so this module makes the three bpf(2) calls itself.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd};
use std::sync::Arc;

/// linux/bpf.h and linux/if_link.h, where libc has none of them.
const LINK_CREATE: u32 = 28;
const LINK_UPDATE: u32 = 29;
const LINK_DETACH: u32 = 34;
const XDP: u32 = 37;
const IN_DRIVER: u32 = 4;

/// See the module.
#[derive(Clone, Debug)]
pub struct Hook {
    /// Index of the interface.
    pub card: u32,
    /// The link.
    pub link: Arc<File>,
    /// Whether packets leave by the card.
    pub is_open: bool,
}

impl Hook {
    /// Attaches a program. Most drivers reset the link for this.
    pub(super) fn new(card: u32, program: impl AsFd) -> io::Result<Self> {
        let link = bpf(LINK_CREATE, &[number(&program), card, XDP, IN_DRIVER])?;
        Ok(Self {
            card,
            // SAFETY: the kernel has just made it for us.
            link: Arc::new(unsafe { File::from_raw_fd(link) }),
            is_open: false,
        })
    }

    /// Replaces the program atomically. Of the common drivers, only bnxt_en resets the link for this.
    pub(super) fn switch_to(&self, program: impl AsFd) -> io::Result<()> {
        bpf(LINK_UPDATE, &[number(&self.link), number(&program)]).map(drop)
    }

    /// The card has no program any more, whoever else has the descriptor.
    pub(super) fn release(self) {
        // It may have gone with the card.
        let _ = bpf(LINK_DETACH, &[number(&self.link)]);
    }
}

fn number(descriptor: &impl AsFd) -> u32 {
    descriptor.as_fd().as_raw_fd().cast_unsigned()
}

fn bpf(command: u32, attributes: &[u32]) -> io::Result<i32> {
    // SAFETY: for these commands the kernel reads as many octets as it is told, none of which is a pointer, and takes the others for zeros.
    let result = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            command,
            attributes.as_ptr(),
            size_of_val(attributes),
        )
    };
    match result {
        ..0 => Err(io::Error::last_os_error()),
        _ => Ok(result as i32),
    }
}
