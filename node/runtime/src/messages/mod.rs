//! What the threads of a node tell each other's actors.
//!
//! ```text
//!   table's thread --verdicts, births--> ShardInput --> shard's actor --> TunnelOrder, SessionOrder --> tunnels, sessions
//!   operator, RADIUS client --orders, answers--^
//! ```
//!
//! What is told to the table's thread is in [`crate::table::handle`], what packet threads say in [`crate::io::inbound`].

mod image;
mod orders;
mod shard;

pub use image::{Image, session_row};
pub use orders::{Answered, Onwards, SessionOrder, TunnelOrder};
pub use shard::{ShardInput, ShardSender};
