//! The LNS, pure: what a tunnel, a session and the gate before them do with an input.
//!
//! Nothing here opens a socket, reads a clock, starts a task or draws a random number: `now` and seeds come in with the inputs,
//! [`tunnel::Command`]s and [`session::Command`]s go out. The engines in `holdfast_control` carry them out.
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

/// The clocks of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Since an arbitrary fixed origin; runs on while the machine sleeps.
    pub monotonic: Duration,
    /// Table time in milliseconds, as last applied.
    pub table_ms: u64,
    /// Elapsed time of the table in milliseconds; 0 while rows do not bear it.
    pub elapsed_ms: u64,
}

impl Now {
    /// Converts an earlier time of the monotonic clock to the table's elapsed time.
    pub fn elapsed_ms_at(self, monotonic: Duration) -> u64 {
        self.elapsed_ms
            .saturating_sub(self.monotonic.saturating_sub(monotonic).as_millis() as u64)
    }
}

/// A hash of a name that is the same at all nodes, whatever program they run (FNV-1a).
pub fn fnv1a(name: &str) -> u32 {
    name.bytes().fold(0x811c_9dc5, |hash, octet| {
        (hash ^ u32::from(octet)).wrapping_mul(0x0100_0193)
    })
}
