//! A deterministic simulation of nodes, LACs with subscribers, and the router between them, in virtual time
//! and with faults that a seed chooses.
//!
//! Each node runs the daemon's own engines ([`runtime`]) over a simulated network and disk. The properties in
//! [`crate::invariants`] are checked after every step. A failure names its seed, and the seed reproduces it.

mod command;
pub(crate) mod configuration;
mod event_queue;
mod facts;
mod faults;
mod lac;
mod links;
mod network;
mod node;
mod obstacles;
mod panics;
pub(crate) mod remote_lns;
mod rng;
mod run;
pub mod runtime;
mod setup;
mod world;

pub use command::Options;
pub(crate) use configuration::is_radius_user;
pub(crate) use facts::BillingEvent;
pub use facts::{CallNumber, LossReason, ObservedEvent};
pub use faults::Fault;
pub use holdfast_planted_bugs::Bug;
pub use links::{LossDirection, UplinkNetwork};
pub use network::NetworkHost;
pub use node::CrashKind;
pub(crate) use node::Machine;
pub use obstacles::Peer;
pub(crate) use obstacles::{Excuse, ExcuseCounts, Scope};
pub use run::{RunResult, run};
pub use setup::{Bottlenecks, NetworkConditions, SimulationParams};
pub use world::{MembershipCommand, OperatorCommand, ThrottleCycle, TimingFault, World};
