//! The control plane: the actors of shards, tunnels and sessions, and the engine that they run.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

pub mod actors;
pub mod engine;
