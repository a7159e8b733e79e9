//! Logging and metrics, and the formatting of names and dates that they share with the rest of the daemon.

pub mod dates;
pub mod logging;
pub mod metrics;
pub mod names;
pub mod redaction;
