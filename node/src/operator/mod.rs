//! What may be asked and ordered of a running node, by its operator or by a RADIUS server.
//!
//! `backend` answers the operator's socket, with `counters`, `cluster_status` and `reload`; `health` and `exported` are what HTTP shows,
//! and `service_manager` passes the first of them on. Orders may be given at any node: `disconnect` and `coa` have
//! the session's owner act (`at_owner`), `leader_orders` asks the leader, who changes the `membership`, and `handover` moves groups of tunnels; `turns` has members
//! restarted one at a time, `link_resets` attaches the XDP program in such a turn, `automatic` has them come and go as the configuration says, and `role` has them serve or only vote.

pub mod automatic;
mod backend;
mod cluster_orders;
mod cluster_status;
pub mod coa;
mod counters;
mod diagnosis;
mod disconnect;
mod exported;
mod fast_path;
pub mod handover;
mod health;
pub mod leader_orders;
pub mod link_resets;
pub mod membership;
pub mod observer;
mod reload;
pub mod role;
mod search;
pub mod service_manager;
mod session_info;
mod sites;
mod subscribers;
pub mod trace;
pub mod turns;
mod why;

use std::path::PathBuf;
use std::sync::Arc;

use crate::config::Config;

pub use backend::{NodeBackend, Process};
pub use health::Watched;

/// Where the configuration came from, so that it can be read again.
#[derive(Clone)]
pub struct ConfigSource {
    /// `None`: no file.
    pub file: Option<PathBuf>,
    /// Reads it, or says what is wrong with it.
    pub read: Arc<dyn Fn() -> Result<Config, String> + Send + Sync>,
}

impl std::fmt::Debug for ConfigSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ConfigSource").field(&self.file).finish()
    }
}

/// What makes a node stop.
#[derive(Debug)]
pub enum Stop {
    /// Keep the sessions for the next start.
    Keep,
    /// End all sessions properly first.
    Disconnect,
    /// The session table's disk failed: nothing more may be promised.
    Broken(String),
}
