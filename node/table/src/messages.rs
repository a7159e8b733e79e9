//! The messages that a node's threads send to the engines of its shards.
//!
//! ```text
//!   table thread --results, rows--> ShardInput --> shard --commands--> tunnels, sessions
//!   operator, RADIUS client --commands, replies--^
//! ```
//!
//! Requests to the table thread are in [`crate::handle`], and messages from the packet threads are in
//! [`holdfast_io::inbound`].

mod commands;
mod shard;
mod tunnel_snapshot;

pub use commands::{AccessRequestResult, OutboundCallResult, SessionCommand, TunnelCommand};
pub use shard::{ShardInput, ShardSender};
pub use tunnel_snapshot::TunnelSnapshot;
