//! A poll(2) wrapper for a fixed set of file descriptors, which does not allocate per call.

use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use libc::{POLLERR, POLLHUP, POLLIN, POLLNVAL, c_int, pollfd};
use nix::sys::time::TimeSpec;

/// Longer timeouts are rounded up to milliseconds for poll(2). The timeout of ppoll(2) does not run while the process
/// is stopped, so the thread would seem hung for some time after the process continues.
const EXACT_TIMEOUT_MAX: Duration = Duration::from_millis(5);

/// A list of descriptors to wait for. The caller must keep them open while they are in the list.
#[derive(Debug, Default)]
pub(crate) struct Poller {
    descriptors: Vec<pollfd>,
}

impl Poller {
    /// Adds a descriptor to be read from and returns its index.
    pub(crate) fn add(&mut self, descriptor: &impl AsFd) -> usize {
        let index = self.reserve();
        self.set(index, descriptor);
        index
    }

    /// Reserves an index for a descriptor that is set later.
    pub(crate) fn reserve(&mut self) -> usize {
        self.descriptors.push(pollfd { fd: -1, events: POLLIN, revents: 0 });
        self.descriptors.len() - 1
    }

    pub(crate) fn set(&mut self, index: usize, descriptor: &impl AsFd) {
        self.descriptors[index].fd = descriptor.as_fd().as_raw_fd();
    }

    /// Sets whether a readable descriptor is ignored.
    pub(crate) fn set_paused(&mut self, index: usize, is_paused: bool) {
        self.descriptors[index].events = if is_paused { 0 } else { POLLIN };
    }

    /// Keeps only the first `count` descriptors.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.descriptors.truncate(count);
    }

    pub(crate) fn len(&self) -> usize {
        self.descriptors.len()
    }

    /// Waits until a descriptor is ready or `timeout` expires.
    pub(crate) fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        let (descriptors, count) = (self.descriptors.as_mut_ptr(), self.descriptors.len() as libc::nfds_t);
        let result = if timeout <= EXACT_TIMEOUT_MAX {
            let timeout = TimeSpec::from(timeout);
            // SAFETY: the pointer and the count describe the vector, and the timeout lives through the call.
            unsafe { libc::ppoll(descriptors, count, timeout.as_ref(), std::ptr::null()) }
        } else {
            let timeout = c_int::try_from(timeout.as_micros().div_ceil(1_000)).unwrap_or(c_int::MAX);
            // SAFETY: the pointer and the count describe the vector.
            unsafe { libc::poll(descriptors, count, timeout) }
        };
        if result >= 0 {
            return Ok(());
        }
        self.descriptors.iter_mut().for_each(|descriptor| descriptor.revents = 0);
        let error = io::Error::last_os_error();
        if error.kind() == io::ErrorKind::Interrupted { Ok(()) } else { Err(error) }
    }

    pub(crate) fn copy_from(&mut self, other: &Self) {
        self.descriptors.clone_from(&other.descriptors);
    }

    /// Returns whether no descriptor is ready now.
    pub(crate) fn is_idle(&mut self) -> bool {
        self.wait(Duration::ZERO).is_ok() && !(0..self.len()).any(|index| self.is_ready(index))
    }

    /// Returns whether a read would not block. This includes a pending error, which the read then returns.
    pub(crate) fn is_ready(&self, index: usize) -> bool {
        self.descriptors[index].revents != 0
    }

    /// Returns whether poll(2) reported an error, a hangup or an invalid descriptor.
    pub(crate) fn is_broken(&self, index: usize) -> bool {
        self.descriptors[index].revents & (POLLERR | POLLHUP | POLLNVAL) != 0
    }

    /// Stops polling a descriptor by setting it to -1, which poll(2) ignores.
    pub(crate) fn disable(&mut self, index: usize) {
        self.descriptors[index].fd = -1;
        self.descriptors[index].revents = 0;
    }
}
