//! A simulated node: the daemon's engines ([`super::runtime`]), and simulated versions of the threads around
//! them.

mod accounting;
mod cluster;
mod counters;
mod exchange;
mod health;
mod machine;
mod meddling;
mod orders;
mod process;
mod radius;
mod reclaim;
mod table;
pub mod trunks;
mod ways;
mod wire;

pub use machine::{Arrival, Death, Machine};
pub use process::{Out, Process};
pub use ways::Routes;
pub use wire::Wire;
