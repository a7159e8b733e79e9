//! Logging and metrics, and the formatting of names and dates that they share with the rest of the daemon.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod dates;
pub mod logging;
pub mod metrics;
pub mod names;
pub mod redaction;
