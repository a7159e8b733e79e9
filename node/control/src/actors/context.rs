//! The handles to a running node, for its actors and for operator commands.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use holdfast_io::clock;
use holdfast_radius_client::RadiusHandle;
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::dates::{self, TimeZoneFn};

use crate::engine::{Clock, ControlPlaneState};

/// The handles to all parts of a running node: the runtime, the engines' state and the RADIUS client.
/// Dereferences to [`RuntimeHandles`].
#[derive(Debug)]
pub struct NodeHandles {
    /// The configuration, the session table, the packet threads and the other members.
    pub common: RuntimeHandles,
    /// The state that the engines share.
    pub engine: Arc<ControlPlaneState>,
    /// The RADIUS client.
    pub radius: Arc<RadiusHandle>,
}

impl Deref for NodeHandles {
    type Target = RuntimeHandles;

    fn deref(&self) -> &RuntimeHandles {
        &self.common
    }
}

/// The host's clocks.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn since_boot(&self) -> Duration {
        clock::since_boot()
    }

    fn unix(&self) -> Duration {
        clock::unix()
    }

    fn zone(&self) -> TimeZoneFn {
        dates::local_offset
    }
}
