//! Wakes a packet thread from poll(2) through an eventfd, which is written only once however many messages are waiting.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::eventfd::{EfdFlags, EventFd};

/// Wake-up signal shared by a packet thread and the senders to its mailbox.
#[derive(Debug)]
pub(crate) struct WakeSignal {
    pending: AtomicBool,
    event: EventFd,
}

impl WakeSignal {
    pub(crate) fn new() -> std::io::Result<Self> {
        let event = EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC)?;
        Ok(Self { pending: AtomicBool::new(false), event })
    }

    /// Wakes the thread. Call this after putting the message into its channel.
    pub(crate) fn notify(&self) {
        if !self.pending.swap(true, Ordering::AcqRel) {
            // An error could only mean that the counter is full, and then the thread is awake.
            let _ = self.event.write(1);
        }
    }

    /// Resets the signal. Call this before draining the channels. The eventfd must be read before the flag is
    /// cleared. In the opposite order, a notification between the two steps would be lost and would suppress
    /// all later ones.
    pub(crate) fn clear(&self) {
        let _ = self.event.read();
        self.pending.swap(false, Ordering::AcqRel);
    }
}

impl AsFd for WakeSignal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }
}
