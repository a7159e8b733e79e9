//! How much was forwarded for each session, summed over processes and nodes. Pure: the simulation counts with the same code.
//!
//! Each node counts what it forwards itself. `reports` has what the other members have told, `figures` what is written to disk.

pub mod figures;
pub mod reports;
mod totals;

pub use reports::Reports;
pub use totals::Totals;
