//! The host and process settings that the daemon depends on: the umask, limits, capabilities and IP
//! forwarding.

use caps::{CapSet, Capability};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};

/// Sets the umask so that only this user can access new files, because the session table contains subscriber
/// data.
pub fn set_private_umask() {
    umask(Mode::from_bits_truncate(0o077));
}

/// Raises the soft limit of open files to the hard limit, and returns the limit in effect. systemd and
/// containerd 2 set a soft limit of 1,024, for programs that use select(2).
pub fn raise_descriptor_limit() -> u64 {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("Linux has this limit");
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).map_or(soft, |()| hard)
}

/// The capabilities that the node uses: the first for the TUN interface and routes, and all three for the
/// fast path.
const CAPABILITIES: [Capability; 3] =
    [Capability::CAP_NET_ADMIN, Capability::CAP_BPF, Capability::CAP_PERFMON];

/// Makes the permitted capabilities effective. A container gives a non-root user none, but the binary in
/// Holdfast's image has file capabilities. Must be called before any thread is started.
pub fn raise_capabilities() {
    for capability in CAPABILITIES {
        if caps::has_cap(None, CapSet::Permitted, capability).unwrap_or(false) {
            // On failure, the node reports the missing capability when it needs it.
            let _ = caps::raise(None, CapSet::Effective, capability);
        }
    }
}

/// Runs `open` with `CAP_NET_RAW` raised, if that capability is permitted. Only raw sockets need it, so it is
/// lowered again afterwards.
pub(crate) fn with_raw_sockets<T>(open: impl FnOnce() -> T) -> T {
    let is_raised = !caps::has_cap(None, CapSet::Effective, Capability::CAP_NET_RAW).unwrap_or(true)
        && caps::raise(None, CapSet::Effective, Capability::CAP_NET_RAW).is_ok();
    let opened = open();
    if is_raised {
        // Giving up a capability is always allowed.
        let _ = caps::drop(None, CapSet::Effective, Capability::CAP_NET_RAW);
    }
    opened
}

/// Returns the capabilities that the fast path needs and that are not effective.
pub fn missing_fast_path_capabilities() -> Vec<&'static str> {
    let named = [(Capability::CAP_BPF, "CAP_BPF"), (Capability::CAP_PERFMON, "CAP_PERFMON")];
    let is_missing = |capability| !caps::has_cap(None, CapSet::Effective, capability).unwrap_or(true);
    let missing = named.into_iter().filter(|(capability, _)| is_missing(*capability));
    missing.map(|(_, name)| name).collect()
}
