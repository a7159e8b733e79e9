//! The replicated session table.
//!
//! * [`records`] and [`commands`]: what the table holds and what may be proposed to it.
//! * [`extensions`] and [`overloaded`]: the state of a row for which its generated type has no field.
//! * [`table`]: the deterministic state machine. `apply` judges, rows and effects come out.
//! * [`replica`]: the driver of consensus: proposals in, verdicts and effects out, in order.
//! * [`log`]: the durable log and snapshots beneath it.
//! * [`liveness`]: who is alive, who may act, and whose groups need a new owner.
//! * [`Timers`]: the failure timeout and the lease, which the table stores for all members.
//! * [`ways`]: whether a node reaches the LACs and the core.
//! * [`panics`]: what the table was doing when it panicked.
//! * [`hold`]: the queue of relays that wait for an owner.
//!
//! There are no clocks, sockets or tasks here. The disk is behind [`log::Disk`], peers are behind
//! [`replica::Transport`], and time is passed in. [`log::DiskLog`] alone starts a thread, to write snapshots.
//!
//! # Compatibility
//!
//! Programs written against this crate from commit e42d45e on must keep compiling. Contributors therefore do not remove
//! or change a public item, and add no variant or field to a public type that is exhaustive. Extensions go into new
//! `#[non_exhaustive]` types. `cargo testbed test --only libraries` checks this.
//!
//! The rule includes the types that are generated from `proto/`. New commands go into [`commands::ExtendedCommand`], and
//! new probe fields into the private `proto/datagrams.proto`. `build.rs` lists the messages that are `non_exhaustive`.
//! [`legacy`] keeps items of earlier versions.

pub mod extensions;
pub mod hold;
pub mod legacy;
pub mod limits;
pub mod liveness;
pub mod log;
pub mod overloaded;
pub mod panics;
pub mod replica;
pub mod table;
pub mod ways;

mod extended;
mod ids;
#[cfg(test)]
mod testing;
mod timers;

pub use ids::{Epoch, Initiator, Life, NodeId};
pub use legacy::{first_life, way};
pub use replica::{Output, Replica, ReplicaConfig, ReplicaError};
pub use table::{AddressRefusal, Effect, Refusal, Table, Verdict};
pub use timers::Timers;

/// The rows of the table (proto/records.proto).
#[allow(clippy::all)]
pub mod records {
    include!(concat!(env!("OUT_DIR"), "/holdfast.records.rs"));
}

/// What is proposed to the table (proto/commands.proto).
#[allow(clippy::all)]
pub mod commands {
    include!(concat!(env!("OUT_DIR"), "/holdfast.commands.rs"));
}

/// The table as a snapshot holds it (proto/snapshot.proto).
#[allow(clippy::all)]
mod snapshot {
    include!(concat!(env!("OUT_DIR"), "/holdfast.snapshot.rs"));
}

/// What log and snapshot files hold (proto/log.proto).
#[allow(clippy::all)]
mod log_records {
    include!(concat!(env!("OUT_DIR"), "/holdfast.log.rs"));
}

/// The failure detector's probes, with all fields (proto/datagrams.proto).
#[allow(clippy::all)]
mod datagrams {
    include!(concat!(env!("OUT_DIR"), "/holdfast.datagrams.rs"));
}

/// The failure detector's probes, with the fields of table version 9 (proto/probes.proto). Decoding skips later fields;
/// [`liveness::Report`] reads a member's health.
#[allow(clippy::all)]
pub mod probes {
    include!(concat!(env!("OUT_DIR"), "/holdfast.probes.rs"));
}

/// What one member's replica sends to another's (proto/peer.proto).
#[allow(clippy::all)]
mod peer {
    include!(concat!(env!("OUT_DIR"), "/holdfast.peer.rs"));
}
