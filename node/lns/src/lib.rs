//! The LNS logic without I/O: the state machines of tunnels and sessions, and the admission of new tunnels.
//!
//! This crate opens no sockets, reads no clock, starts no tasks and has no source of entropy. The caller
//! passes the time and random seeds with each input, and gets [`tunnel::Command`]s and [`session::Command`]s
//! back. The engines in `holdfast_control` execute these commands.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

use std::time::Duration;

pub mod access_line;
pub mod admission;
pub mod applied_coa_requests;
pub mod bonding;
pub mod dialling;
pub mod early_frames;
pub mod entropy;
pub mod handover_timing;
pub mod hold_down_transfer;
pub mod ipv6;
pub mod line_percent_and_overhead;
pub mod line_silence;
mod proposals;
pub mod reason;
pub mod ride_through;
pub mod rows;
pub mod session;
pub mod session_change;
pub mod session_timeouts;
pub mod subscriber_profile;
pub mod switching;
pub mod terminate_cause;
pub mod timer_table;
pub mod token_bucket;
pub mod tunnel;

/// The current time on each clock, passed with every input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Time since an arbitrary fixed origin. It keeps advancing while the machine is suspended.
    pub monotonic: Duration,
    /// The replicated clock of the session table (table time) in milliseconds, as of the last applied Raft
    /// entry.
    pub table_ms: u64,
    /// The session table's replicated clock for measuring durations (elapsed time) in milliseconds, or 0
    /// while the stored records do not use that clock.
    pub elapsed_ms: u64,
}

impl Now {
    /// Converts an earlier time of the monotonic clock to the table's elapsed time.
    pub fn elapsed_ms_at(self, monotonic: Duration) -> u64 {
        self.elapsed_ms.saturating_sub(self.monotonic.saturating_sub(monotonic).as_millis() as u64)
    }
}

/// Hashes a name with FNV-1a. The result is the same on all nodes and in all releases.
pub fn fnv1a(name: &str) -> u32 {
    name.bytes().fold(0x811c_9dc5, |hash, octet| (hash ^ u32::from(octet)).wrapping_mul(0x0100_0193))
}
