//! Invariant: a stale session does not lock out its own subscriber. Each subscriber has one call at a time,
//! so only a stale session can exhaust the session limit.

use std::time::Duration;

use holdfast_telemetry::metrics::Counter;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

/// This many refusals without a fault are a violation. Fewer can occur, because each new call probes the
/// stale session only once, and a panic can lose that probe.
const REFUSALS_MAX: u64 = 3;
/// How long after a fault a call may still be refused because of it.
const FAULT_GRACE: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(super) struct NoRedialLockoutInvariant {
    /// The refusal count at the start of the current fault-free period.
    before: u64,
}

impl Invariant for NoRedialLockoutInvariant {
    const NAME: &'static str = "redial";

    fn check(&mut self, world: &World, _: &ObservedEvent) -> Result<(), String> {
        let refused = world.metrics.get(Counter::AuthSessionLimit);
        if refused > self.before && !world.was_calm(world.now().saturating_sub(FAULT_GRACE), world.now()) {
            self.before = refused;
        }
        match refused - self.before {
            REFUSALS_MAX.. => {
                Err("subscribers are repeatedly refused because of their own stale sessions".into())
            }
            _ => Ok(()),
        }
    }
}
