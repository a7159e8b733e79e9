//! The handles that every part of the control plane may use: the configuration, the session table and its indexes, the
//! packet threads, the other members and the metrics.

use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_config::Config;
use holdfast_io::{Dataplane, clock, ipsec};
use holdfast_lns::Now;
use holdfast_telemetry::metrics::Metrics;

use super::TableHandle;
use super::indexes::directory::TunnelSessionIndex;
use holdfast_members::Members;

/// Handles to the node's shared components. Clones are cheap.
#[derive(Clone, Debug)]
pub struct RuntimeHandles {
    /// The active configuration. A reload replaces it.
    pub config: Arc<ArcSwap<Config>>,
    /// Sends proposals and queries to the session table.
    pub table: TableHandle,
    /// The indexes of tunnels and sessions.
    pub directory: Arc<TunnelSessionIndex>,
    /// Sends messages to the packet threads.
    pub dataplane: Arc<Dataplane>,
    /// The kernel's IPsec state.
    pub ipsec: Arc<ipsec::Monitor>,
    /// The state of the VRFs on this host.
    pub vrfs: Arc<crate::vrfs::VrfMonitor>,
    /// The other members of the cluster, or `None` on a standalone node.
    pub members: Option<Arc<Members>>,
    /// Counters and limits.
    pub metrics: Arc<Metrics>,
}

impl RuntimeHandles {
    /// Returns the current time on each clock.
    pub fn now(&self) -> Now {
        self.table.published().now(clock::since_boot())
    }
}
