//! A simulated node: the daemon's own I/O-free logic ([`super::runtime`]), and simulated versions of the
//! threads around it.

mod accounting;
mod cluster;
mod counter_exchange;
mod counters;
mod health;
mod machine;
mod operator_commands;
mod panics_and_coa;
mod process;
mod radius;
mod reachability;
mod reclaim;
mod table;
pub(crate) mod trunks;
mod wire;

pub use machine::CrashKind;
pub(crate) use machine::{Machine, ProcessInput};
pub(crate) use process::{Process, ProcessOutput};
pub(crate) use reachability::SimulatedRoutingState;
pub(crate) use wire::NodeMessage;
