//! A private network namespace for a test that needs root.

use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use nix::sched::{CloneFlags, unshare};

/// Runs `ip` in the namespace of this thread, and returns its output.
pub(crate) fn ip(arguments: &str) -> String {
    let output = Command::new("ip").args(arguments.split(' ')).output().expect("iproute2 is installed");
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

/// Moves this test's thread and its children into a new network namespace with a loopback device.
///
/// The returned guard serializes the tests. While `ip` is being spawned, its process has a copy of every
/// descriptor of this one, so another test's devices and sockets would stay open briefly after being closed.
pub(crate) fn enter_new_namespace() -> MutexGuard<'static, ()> {
    static TEST_LOCK: Mutex<()> = Mutex::new(());
    let guard = TEST_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    unshare(CloneFlags::CLONE_NEWNET).expect("root may make a network namespace");
    ip("link set lo up");
    guard
}
