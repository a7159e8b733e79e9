//! This node's replica of the session table, and everything that the node derives from it.
//!
//! ```text
//!   proposals, queries --handle--> engine (Raft, log, apply) --results, rows--> the shards
//!   other members --incoming--^     |
//!                                   +--> forwarding: packet threads' tables, directory, pools, routes, filters
//!                                   +--> published: values that any thread reads without a query
//! ```
//!
//! `thread` drives the engine, and runs the failure detector (`failure_detector`, `isolation`). `route_sync`
//! computes the routes. [`Common`] bundles the handles to all of this.

pub mod accounting_notes;
pub mod aggregates;
pub mod census;
pub mod circuits;
mod common;
pub mod detector;
pub mod directory;
pub mod ended;
pub mod engine;
mod entry_capacity;
pub mod filter_sets;
pub mod forwarding;
pub mod handle;
mod holders;
pub mod identity;
pub mod incoming;
pub mod ipsec_holder;
mod isolation;
pub mod lines;
mod name_servers;
mod names;
pub mod netmasks;
pub mod online;
pub mod over;
pub mod packet_path;
pub mod passage;
pub mod passes;
pub mod path_mtu;
pub mod published;
pub mod reach;
pub mod ride_through;
pub mod signs;
pub mod stop_times;
pub mod thread;
pub mod trunk_moves;
mod tunnel_ids;
pub mod undecodable;
mod users;

pub use common::Common;
pub use handle::{ReplyTo, TableHandle};

/// Formats node IDs for a log line, such as `1, 2, 3`.
fn listed(nodes: &[holdfast_cluster::NodeId]) -> String {
    nodes
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}
