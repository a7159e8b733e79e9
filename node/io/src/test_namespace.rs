//! Network namespaces for the tests that need root.

use std::process::Command;

use nix::sched::{CloneFlags, unshare};

/// Moves this thread to a new network namespace.
pub(crate) fn enter_namespace() {
    unshare(CloneFlags::CLONE_NEWNET).expect("root may make a network namespace");
}

/// Runs a shell script in this thread's network namespace. Every command must succeed.
pub(crate) fn shell(script: &str) {
    let done = Command::new("sh").args(["-ec", script]).output().expect("sh is installed");
    assert!(done.status.success(), "{script}: {}", String::from_utf8_lossy(&done.stderr));
}
