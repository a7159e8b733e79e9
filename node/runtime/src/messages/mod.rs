//! The messages that a node's threads send to the engines of its shards.
//!
//! ```text
//!   table thread --results, rows--> ShardInput --> shard --commands--> tunnels, sessions
//!   operator, RADIUS client --commands, replies--^
//! ```
//!
//! Requests to the table thread are in [`crate::table::handle`], and messages from the packet threads are in
//! [`crate::io::inbound`].

mod image;
mod orders;
mod shard;

pub use image::{Image, session_row};
pub use orders::{Answered, Onwards, SessionOrder, TunnelOrder};
pub use shard::{ShardInput, ShardSender};
