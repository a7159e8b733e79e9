//! Per-session traffic counters, summed over processes and nodes. This module does no I/O, so the simulation uses the
//! same code.
//!
//! Each node counts the packets that it forwards. `reports` holds the counters that other members have reported, and
//! `figures` the counters that are written to disk.

pub mod figures;
pub mod reports;
mod sums;
mod totals;

pub use reports::Reports;
pub use sums::{Sum, Sums};
pub use totals::Totals;
