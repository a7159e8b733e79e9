//! Signal handling and error output for the node's small auxiliary processes, which have one polling thread and no
//! logger.

use std::fmt::Display;

use holdfast_telemetry::logging::stderr;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

/// Blocks these signals and returns a non-blocking signalfd for them. Must be called before any thread is
/// started.
///
/// # Errors
/// The process has run out of file descriptors.
pub fn signals(wanted: impl IntoIterator<Item = Signal>) -> nix::Result<SignalFd> {
    let wanted: SigSet = wanted.into_iter().collect();
    wanted.thread_block()?;
    SignalFd::with_flags(&wanted, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
}

/// Writes a line to standard error, without waiting for its reader.
pub fn log_to_stderr(text: impl Display) {
    stderr::detach();
    stderr::line(format_args!("holdfast: {text}"));
}
