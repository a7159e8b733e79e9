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
pub mod remote_lns;
mod rng;
mod run;
pub mod runtime;
mod setup;
mod world;

pub use command::Options;
pub use configuration::is_radius_user;
pub use facts::{BillingEvent, CallNumber, LossReason, ObservedEvent};
pub use faults::Fault;
pub use holdfast_planted_bugs::Bug;
pub use links::{LossDirection, UplinkNetwork};
pub use network::NetworkHost;
pub use node::{CrashKind, Machine};
pub use obstacles::{Excuse, ExcuseCounts, Peer, Scope};
pub use run::{InvariantFailure, RunResult, run};
pub use setup::{Bottlenecks, NetworkConditions, SimulationParams};
pub use world::{MembershipCommand, OperatorCommand, ThrottleCycle, TimingFault, World};
