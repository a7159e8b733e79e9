//! The built program as a child process, with errors turned into test failures.

use std::process::Command;
use std::time::Duration;

use holdfast_host::process::Process;
use nix::sys::signal::Signal;

/// A slow machine under load gets this long for whatever it is waited for.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// A running daemon; killed when the test ends before it does.
pub struct Daemon(pub Process);

impl Daemon {
    pub fn spawn(command: &mut Command) -> Self {
        Self(Process::spawn(command).expect("started"))
    }

    pub fn signal(&self, signal: Signal) {
        self.0.signal(signal).expect("signalled");
    }

    /// SIGTERM, or another signal, and the code that it ends with.
    pub fn stop(self, signal: Signal) -> Option<i32> {
        self.signal(signal);
        self.end()
    }

    /// The code that it ends with, of its own accord.
    pub fn end(mut self) -> Option<i32> {
        self.0.wait(PATIENCE).expect("it ends").code()
    }
}
