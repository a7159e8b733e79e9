//! The session table's thread: it owns the table, and derives from it all that others go by.
//!
//! ```text
//!   proposals, questions --handle--> thread (Raft, log, apply) --verdicts, births--> shards' actors
//!   other members --incoming--^   |
//!                                 +--> forwarding: tables of the packet threads, directory, pools, routes (`reach`), filters
//!                                 +--> published: what anybody may read without asking
//! ```
//!
//! `detector` and `isolation` are the part of the cluster's membership that this thread runs, `accounting_notes` what it notes for
//! accounting. [`Common`] is what every part of the control side gets of all this.

pub mod accounting_notes;
mod common;
pub mod detector;
pub mod directory;
pub mod filter_sets;
pub mod forwarding;
pub mod handle;
pub mod incoming;
mod isolation;
pub mod lines;
mod name_servers;
mod names;
pub mod online;
pub mod over;
pub mod passage;
pub mod passes;
pub mod path_mtu;
pub mod published;
pub mod reach;
pub mod thread;
mod tunnel_ids;
mod users;

pub use common::Common;
pub use handle::{ReplyTo, TableHandle};

/// Node IDs for a log line, such as `1, 2, 3`.
fn listed(nodes: &[holdfast_cluster::NodeId]) -> String {
    nodes
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}
