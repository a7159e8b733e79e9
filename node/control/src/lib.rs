//! The control plane: the actors of shards, tunnels and sessions, and the engine that they run.

pub mod actors;
pub mod engine;
