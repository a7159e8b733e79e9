//! The `holdfast` program: the command line, the test client, and the assembly of a node from the crates
//! under `node`. ARCHITECTURE.md describes each part.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

mod aggregates;
pub mod call;
pub mod cli;
mod rate_division;
mod server;
