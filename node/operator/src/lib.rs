//! Handlers for the queries and commands that a running node receives from operators and RADIUS servers.
//!
//! * `backend` serves the control socket, with `counters`, `cluster_status` and `reload`. `why` and `trace`
//!   serve the support commands.
//! * `conditions` lists the problems of this node, and `member_rpc` and `web_queries` answer for the whole
//!   cluster.
//! * `health` and `prometheus` supply the HTTP endpoints, and `service_manager` reports the health to
//!   systemd.
//! * Any node accepts a command. `disconnect` and `coa` pass it to the session's owner (`engine::orders`),
//!   and `leader_commands` passes it to the leader. `membership` adds and removes members, and `handover`
//!   moves tunnel groups.
//! * `rolling_restart` lets members restart one at a time under a restart lock, and `link_resets` attaches
//!   the XDP program under the same lock.
//! * `finalization` ends the time in which an upgrade can be rolled back.
//! * `auto_membership` makes the membership follow the configuration, and `role` switches a node between
//!   serving and being a witness.
//!
//! This crate is internal to the Holdfast daemon. It is not a library, and its API may change in any release.

mod backend;
pub mod cluster;
pub mod commands;
mod health;
mod l2tpv3_over_ip;
pub mod link_resets;
mod prometheus;
pub mod queries;
pub mod recovery;
pub mod service_manager;

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_config::Config;

pub use backend::{NodeBackend, ProcessState};
pub use health::NodeHealth;
pub use l2tpv3_over_ip::IpTransportState;

/// Where the configuration came from, so that it can be read again.
#[derive(Clone)]
pub struct ConfigSource {
    /// The configuration file, or `None` if the node runs without one.
    pub file: Option<PathBuf>,
    /// Loads the configuration, or returns its errors as text.
    pub read: Arc<dyn Fn() -> Result<Config, String> + Send + Sync>,
}

impl std::fmt::Debug for ConfigSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ConfigSource").field(&self.file).finish()
    }
}

/// Why a node stops, and what happens to its sessions.
#[derive(Debug)]
pub enum StopReason {
    /// Keep the sessions for the next start.
    Keep,
    /// Disconnect all sessions cleanly first.
    Disconnect,
    /// The session table or a packet thread has failed.
    Broken(String),
}
