//! What a running node does besides forwarding and calls: it serves operators and CoA clients, and watches itself.
//!
//! * `backend` serves the control socket and the web server. It calls `queries` to read state, `commands` to
//!   change sessions and settings, and `cluster` for membership, handovers, rolling restarts and upgrades.
//! * Any node accepts a command, and passes it to the session's owner or to the leader if necessary.
//! * `background` starts the tasks, and reports those that have failed.
//! * `watchers` are the periodic checks.
//! * `intercepts` has the lawful intercept orders, the sender of their copies and their audit log.
//! * `recovery` promotes a node after the loss of a quorum.
//! * `live_and_ready` and `prometheus` supply the HTTP endpoints, and `systemd_status` reports the health to
//!   systemd.
//! * `support_facts` collects this node's part of a support bundle.
//! * `xdp_attach_timing` decides when to attach the XDP program if that resets the NIC's link.
//! * `l2tpv3_over_ip` opens the sockets for L2TPv3 over IP.

mod backend;
pub mod background;
pub mod cluster;
pub mod commands;
mod intercepts;
mod l2tpv3_over_ip;
mod live_and_ready;
mod prometheus;
pub mod queries;
pub mod recovery;
pub mod support_facts;
pub mod systemd_status;
pub mod verify;
pub mod watchers;
pub mod xdp_attach_timing;

pub use commands::reload::{apply_rates, reload_members};
pub use queries::trace::TraceRequest;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_config::Config;

pub use backend::{NodeBackend, ProcessState};
pub use intercepts::InterceptState;
pub use l2tpv3_over_ip::IpTransportState;
pub use live_and_ready::NodeHealth;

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
