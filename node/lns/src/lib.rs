//! The LNS logic without I/O: the state machines of tunnels and sessions, and the admission of new tunnels.
//!
//! This crate opens no sockets, reads no clock, starts no tasks and has no source of entropy. The caller
//! passes the time and random seeds with each input, and gets [`tunnel::Command`]s and [`session::Command`]s
//! back. The engines in `holdfast_control` execute these commands.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

use std::time::Duration;

pub mod acceptor;
pub mod access_line;
pub mod admission;
pub mod change;
pub mod early_frames;
pub mod ending;
pub mod endpoint;
pub mod endpoints;
pub mod entropy;
pub mod ethernet;
pub mod expiry;
pub mod granted;
pub mod handover;
pub mod inherited;
pub mod ipsec;
pub mod ipv6;
pub mod kind;
pub mod line_rate;
pub mod mppe;
pub mod names;
pub mod netmask;
pub mod onward;
pub mod ordered;
pub mod pace;
pub mod passing;
pub mod patience;
pub mod profile;
pub mod proposals;
pub mod reason;
pub mod redials;
pub mod repeats;
pub mod ride_through;
pub mod rows;
pub mod session;
pub mod terminate_cause;
pub mod timeouts;
pub mod timers;
pub mod tunnel;
pub mod v3;
pub mod waiting;

/// The current time on each clock, passed with every input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Time since an arbitrary fixed origin. It keeps advancing while the machine is suspended.
    pub monotonic: Duration,
    /// The session table's time in milliseconds, as of the last applied entry.
    pub table_ms: u64,
    /// The session table's elapsed time in milliseconds, or 0 while rows do not store elapsed time.
    pub elapsed_ms: u64,
}

impl Now {
    /// Converts an earlier time of the monotonic clock to the table's elapsed time.
    pub fn elapsed_ms_at(self, monotonic: Duration) -> u64 {
        self.elapsed_ms
            .saturating_sub(self.monotonic.saturating_sub(monotonic).as_millis() as u64)
    }
}

/// Hashes a name with FNV-1a. The result is the same on all nodes and in all releases.
pub fn fnv1a(name: &str) -> u32 {
    name.bytes().fold(0x811c_9dc5, |hash, octet| {
        (hash ^ u32::from(octet)).wrapping_mul(0x0100_0193)
    })
}
