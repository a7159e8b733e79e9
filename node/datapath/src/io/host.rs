//! The host and process settings that the daemon depends on: the umask, capabilities and IP forwarding.

use caps::{CapSet, Capability};
use nix::sys::stat::{Mode, umask};

/// Files that are made from now on are for this user alone: the session table names subscribers.
pub fn keep_files_private() {
    umask(Mode::from_bits_truncate(0o077));
}

/// What the node can make use of: the first for the TUN interface and routes, all three for the fast path.
const CAPABILITIES: [Capability; 3] = [
    Capability::CAP_NET_ADMIN,
    Capability::CAP_BPF,
    Capability::CAP_PERFMON,
];

/// Takes up the capabilities that this process may have and has not: a container gives a user who is not root none, but the program's file in
/// our image does. To be called before there are threads.
pub fn take_up_capabilities() {
    for capability in CAPABILITIES {
        if caps::has_cap(None, CapSet::Permitted, capability).unwrap_or(false) {
            // Without it the node says itself what it lacks.
            let _ = caps::raise(None, CapSet::Effective, capability);
        }
    }
}

/// Opens raw sockets with `CAP_NET_RAW`, if this thread may have it. Nothing else needs it, so it is not kept.
pub(super) fn with_raw_sockets<T>(open: impl FnOnce() -> T) -> T {
    let is_raised = !caps::has_cap(None, CapSet::Effective, Capability::CAP_NET_RAW).unwrap_or(true)
        && caps::raise(None, CapSet::Effective, Capability::CAP_NET_RAW).is_ok();
    let opened = open();
    if is_raised {
        // Giving up a capability is always allowed.
        let _ = caps::drop(None, CapSet::Effective, Capability::CAP_NET_RAW);
    }
    opened
}

/// What the fast path would need and this process has not taken up; empty if it has all.
pub fn lacks_for_fast_path() -> Vec<&'static str> {
    let named = [
        (Capability::CAP_BPF, "CAP_BPF"),
        (Capability::CAP_PERFMON, "CAP_PERFMON"),
    ];
    let lacks = |capability| !caps::has_cap(None, CapSet::Effective, capability).unwrap_or(true);
    let missing = named.into_iter().filter(|(capability, _)| lacks(*capability));
    missing.map(|(_, name)| name).collect()
}

/// As [`forwards_ipv4`].
pub fn forwards_ipv6() -> bool {
    std::fs::read_to_string("/proc/sys/net/ipv6/conf/all/forwarding")
        .map_or(true, |value| value.trim() != "0")
}

/// Whether the kernel forwards IPv4 packets between interfaces. True where that cannot be read: a warning would be a guess.
pub fn forwards_ipv4() -> bool {
    std::fs::read_to_string("/proc/sys/net/ipv4/ip_forward").map_or(true, |value| value.trim() != "0")
}
