//! The session table, replicated with Raft.
//!
//! * [`records`] and [`commands`]: the rows of the table, and the commands that change them.
//! * [`migrate`]: the encoding and the rules of table versions up to 17.
//! * [`table`]: the deterministic state machine. `apply` accepts or refuses each command and emits effects.
//! * [`replica`]: the Raft driver. It takes proposals, and returns their results and effects in order.
//! * [`log`]: the Raft log and snapshots on disk.
//! * [`liveness`]: failure detection, leases and failover decisions.
//! * [`Timers`]: the failure timeout and the lease, which the table stores for all members.
//! * [`reachability`]: reachability of the LACs and the core.
//! * [`panics`]: records which command the table was applying when it panicked.
//! * [`hold`]: the queue of control messages that wait for their group's next owner.
//!
//! This crate has no clocks, sockets or tasks. The disk is behind [`log::Disk`], peers are behind
//! [`replica::Transport`], and the caller passes in the time. Only [`log::DiskLog`] starts a thread, to write
//! snapshots.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

pub mod hold;
pub mod limits;
pub mod liveness;
#[allow(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod log;
pub mod migrate;
pub mod panics;
pub mod reachability;
pub mod replica;
pub mod table;

mod command_builders;
mod failure_timeout_and_lease;
mod ids;
mod rows;
mod shared_row;
#[cfg(test)]
mod testing;

pub use failure_timeout_and_lease::Timers;
pub use ids::{Epoch, Generation, Initiator, NodeId};
pub use replica::{Output, Replica, ReplicaConfig, ReplicaError};
pub use rows::Undecodable;
pub use shared_row::SharedRow;
pub use table::{AddressRefusal, ApplyResult, Effect, Refusal, Table};

// The generated code expects all packages in one module.
use migrate::v17;

/// The rows of the table (proto/records.proto).
#[allow(clippy::all)]
pub mod records {
    include!(concat!(env!("OUT_DIR"), "/holdfast.records.rs"));
}

/// The commands that change the table (proto/commands.proto).
#[allow(clippy::all)]
pub mod commands {
    include!(concat!(env!("OUT_DIR"), "/holdfast.commands.rs"));
}

/// The snapshot format of the table (proto/snapshot.proto).
#[allow(clippy::all, unreachable_pub)]
mod snapshot {
    include!(concat!(env!("OUT_DIR"), "/holdfast.snapshot.rs"));
}

/// The metadata records of log and snapshot files (proto/log.proto).
#[allow(clippy::all, unreachable_pub)]
mod log_records {
    include!(concat!(env!("OUT_DIR"), "/holdfast.log.rs"));
}

/// The failure detector's probes (proto/datagrams.proto).
#[allow(clippy::all, unreachable_pub)]
mod datagrams {
    include!(concat!(env!("OUT_DIR"), "/holdfast.datagrams.rs"));
}

/// The messages between the members' replicas (proto/peer.proto).
#[allow(clippy::all, unreachable_pub)]
mod peer {
    include!(concat!(env!("OUT_DIR"), "/holdfast.peer.rs"));
}
