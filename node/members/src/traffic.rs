//! Per-session traffic counters, summed over processes and nodes. This module does no I/O, so the simulation
//! uses the same code.
//!
//! Each node counts the packets that it forwards. A `tally` holds all nodes' counters of one session, and
//! `counter_store` holds the tallies of all sessions. `exchange` synchronizes them between the members, and
//! `counter_files` turns them into files.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod counter_files;
pub mod counter_store;
pub mod exchange;
mod file_format;
pub mod interim_totals;
pub mod member_report_times;
pub mod round;
mod sums;
pub mod tally;
#[cfg(test)]
mod tests;
mod totals;

pub use counter_store::CounterStore;
pub use sums::OwnAndShownTotals;
pub use sums::TotalsBySession;
pub use totals::TrafficTotals;
