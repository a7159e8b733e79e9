//! Runs programs on the build host: commands, child processes, apt and cargo. The testbed, the daemon's
//! integration tests and the packaging tool share this crate.
//!
//! This crate is internal to Holdfast. It is not a library, and its API may change in any release.

pub mod apt;
pub mod command;
pub mod daemon;
mod error;
pub mod port;
pub mod process;
pub mod toolchain;
pub mod wait;

pub use error::{Error, Result};
