//! This node's replica of the session table, and everything that the node derives from it.
//!
//! ```text
//!   proposals, queries --handle--> engine (Raft, log, apply) --results, rows--> the shards
//!   other members --incoming--^     |
//!                                   +--> forwarding: packet threads' tables, indexes, pools, routes, filters
//!                                   +--> published: values that any thread reads without a query
//! ```
//!
//! `thread` drives the engine and runs the failure detector. `forwarding::route_sync` computes the routes.
//! [`RuntimeHandles`] bundles the handles to all of this.

pub(crate) mod accounting_notifications;
pub mod delivery_state;
pub(crate) mod discarded_messages;
pub mod ended_calls;
pub mod engine;
pub mod forwarding;
pub mod handle;
pub mod indexes;
pub(crate) mod late_sccrqs;
pub(crate) mod line_quality_queue;
pub mod mass_redial;
pub mod messages;
pub mod online_log;
pub mod published;
pub mod ride_through;
mod runtime_handles;
pub(crate) mod site_status;
pub(crate) mod stale_session_echo_results;
pub mod stop_backdating;
pub(crate) mod switching_loops;
pub mod thread;
pub mod vrf_thread;
pub mod vrfs;

pub use handle::{ProposalReplyTarget, TableHandle};
pub use runtime_handles::RuntimeHandles;

/// Formats node IDs for a log line, such as `1, 2, 3`.
fn format_node_ids(nodes: &[holdfast_cluster::NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
