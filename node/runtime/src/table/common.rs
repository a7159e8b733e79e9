//! The handles that every part of the control plane may use: the configuration, the session table and its indexes, the
//! packet threads, the other members and the metrics.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::TableHandle;
use super::directory::Directory;
use crate::config::Config;
use crate::io::{Dataplane, clock, ipsec};
use crate::lns::Now;
use crate::members::Members;
use crate::metrics::Metrics;

/// See the module. Cheap to copy: all of it is shared.
#[derive(Clone, Debug)]
pub struct Common {
    /// The configuration in force; a reload swaps it.
    pub config: Arc<ArcSwap<Config>>,
    /// The way to the session table.
    pub table: TableHandle,
    /// Who is where.
    pub directory: Arc<Directory>,
    /// The way to the packet threads.
    pub dataplane: Arc<Dataplane>,
    /// The kernel's IPsec state.
    pub ipsec: Arc<ipsec::Monitor>,
    /// The other members of the cluster; `None` for a node alone.
    pub members: Option<Arc<Members>>,
    /// Counters and limits.
    pub metrics: Arc<Metrics>,
}

impl Common {
    /// The clocks now.
    pub fn now(&self) -> Now {
        self.table.published().now(clock::since_boot())
    }
}
