//! The `holdfast` program: the command line, the test client, and the assembly of a node from the crates
//! under `node`. ARCHITECTURE.md describes each part.

mod aggregates;
pub mod call;
pub mod cli;
mod rate_division;
mod server;
