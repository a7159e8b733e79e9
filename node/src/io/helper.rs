//! What the small processes beside a node have in common: one thread that polls, and no logger.

use std::fmt::Display;
use std::io::{self, Write};

use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

/// Has these signals arrive at a descriptor, which never blocks. To be called before any thread is started.
///
/// # Errors
/// No descriptor is left.
pub fn signals(wanted: impl IntoIterator<Item = Signal>) -> nix::Result<SignalFd> {
    let wanted: SigSet = wanted.into_iter().collect();
    wanted.thread_block()?;
    SignalFd::with_flags(&wanted, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
}

/// On standard error. That nobody reads it any more is no reason to end.
pub fn say(text: impl Display) {
    let _ = writeln!(io::stderr(), "holdfast: {text}");
}
