//! Memory that is shared with the kernel or with other processes. It exists as long as any process holds its file
//! descriptor.

use std::fs::File;
use std::ops::Deref;
use std::os::fd::{AsFd, AsRawFd};
use std::{io, ptr};

use holdfast_dataplane::ledger::CacheLine;
use nix::sys::memfd::{MFdFlags, memfd_create};

/// Creates an empty in-memory file (memfd). `/proc` shows its name.
///
/// # Errors
/// memfd_create(2) failed.
pub fn file(name: &str) -> io::Result<File> {
    Ok(memfd_create(name, MFdFlags::MFD_CLOEXEC)?.into())
}

/// A shared memory mapping of the start of a memfd or a BPF array map.
#[derive(Debug)]
pub struct SharedMapping {
    first: *mut CacheLine,
    lines: usize,
}

impl SharedMapping {
    /// Maps `lines` cache lines; the file must be at least that long. Untouched pages use no memory.
    ///
    /// # Errors
    /// mmap(2) failed.
    pub fn of(memory: impl AsFd, lines: usize) -> io::Result<Self> {
        let (descriptor, access) = (memory.as_fd().as_raw_fd(), libc::PROT_READ | libc::PROT_WRITE);
        let octets = lines * size_of::<CacheLine>();
        // SAFETY: a new mapping at an address that the kernel chooses affects no existing memory.
        let first = unsafe { libc::mmap(ptr::null_mut(), octets, access, libc::MAP_SHARED, descriptor, 0) };
        if first == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let first = first.cast();
        Ok(Self { first, lines })
    }

    /// Leaks the mapping, so that it stays valid for the lifetime of the process.
    pub fn for_good(self) -> &'static [CacheLine] {
        Box::leak(Box::new(self))
    }
}

impl Deref for SharedMapping {
    type Target = [CacheLine];

    fn deref(&self) -> &[CacheLine] {
        // SAFETY: the memory is page-aligned and stays mapped until `self` is dropped. A cache line contains
        // only atomics, so concurrent writes are allowed.
        unsafe { std::slice::from_raw_parts(self.first, self.lines) }
    }
}

impl Drop for SharedMapping {
    fn drop(&mut self) {
        // SAFETY: `self` owns the mapping, and no borrow of it remains.
        unsafe { libc::munmap(self.first.cast(), self.lines * size_of::<CacheLine>()) };
    }
}
