//! Memory that is shared with the kernel or with other processes. It exists as long as any process holds its file
//! descriptor.

use std::fs::File;
use std::io;
use std::ops::Deref;
use std::os::fd::{AsFd, AsRawFd};
use std::ptr;

use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::dataplane::ledger::CacheLine;

/// An empty file that is on no disk; `/proc` shows the name.
///
/// # Errors
/// The kernel's.
pub fn file(name: &str) -> io::Result<File> {
    Ok(memfd_create(name, MFdFlags::MFD_CLOEXEC)?.into())
}

/// The beginning of such a file, or of a map of the fast path, in place.
#[derive(Debug)]
pub struct Mapping {
    first: *mut CacheLine,
    lines: usize,
}

impl Mapping {
    /// So many lines, which a file has to have. Those that nobody touches take no memory.
    ///
    /// # Errors
    /// The kernel's.
    pub fn of(memory: impl AsFd, lines: usize) -> io::Result<Self> {
        let (descriptor, access) = (memory.as_fd().as_raw_fd(), libc::PROT_READ | libc::PROT_WRITE);
        let octets = lines * size_of::<CacheLine>();
        // SAFETY: a new mapping at a place of the kernel's choice disturbs nothing.
        let first = unsafe { libc::mmap(ptr::null_mut(), octets, access, libc::MAP_SHARED, descriptor, 0) };
        if first == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let first = first.cast();
        Ok(Self { first, lines })
    }

    /// For as long as this process lives.
    pub fn for_good(self) -> &'static [CacheLine] {
        Box::leak(Box::new(self))
    }
}

impl Deref for Mapping {
    type Target = [CacheLine];

    fn deref(&self) -> &[CacheLine] {
        // SAFETY: mapped until `self` is dropped, and aligned to a page. A line is atomics alone, so others may write to it.
        unsafe { std::slice::from_raw_parts(self.first, self.lines) }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: our own mapping, of which nothing is borrowed any more.
        unsafe { libc::munmap(self.first.cast(), self.lines * size_of::<CacheLine>()) };
    }
}
