//! Stops forwarding when this node has been isolated from its cluster for too long, because its subscribers' addresses
//! may have been reassigned by then.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_telemetry::metrics::{Limit, Metrics};

use holdfast_members::Members;

/// How long after it was last in sync with the leader a node still reports addresses as unassigned. This is a
/// few heartbeat intervals.
const UNASSIGNED_VALIDITY: Duration = Duration::from_millis(500);

/// Publishes the forwarding deadline, and logs when isolation begins and ends. The table's thread owns it.
#[derive(Debug)]
pub(crate) struct IsolationMonitor {
    members: Arc<Members>,
    metrics: Arc<Metrics>,
    /// Whether the current isolation has been logged.
    logged: bool,
}

impl IsolationMonitor {
    pub(crate) fn new(members: Arc<Members>, metrics: Arc<Metrics>) -> Self {
        Self { members, metrics, logged: false }
    }

    /// Publishes and returns the time until which this node may forward. `None` means no limit.
    pub(crate) fn update(&mut self, now: Duration, until: Option<Duration>) -> Duration {
        let until = until.unwrap_or(Duration::MAX);
        let isolated = now >= until;
        let until_ms = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        self.members.forward_until_ms.store(until_ms, Relaxed);
        // A process that has never been in sync is starting, not isolated.
        let cut_off = isolated && !until.is_zero();
        if cut_off != self.logged {
            self.logged = cut_off;
            self.log_change(cut_off);
        }
        until
    }

    /// Returns until when this node may report addresses as unassigned, given its forwarding deadline.
    pub(crate) fn unassigned_valid_until(&self, forward_until: Duration) -> Duration {
        let followed = forward_until.checked_sub(self.members.isolation_limit);
        followed.map_or(Duration::ZERO, |followed| followed.saturating_add(UNASSIGNED_VALIDITY))
    }

    fn log_change(&self, cut_off: bool) {
        let limit_s = self.members.isolation_limit.as_secs();
        if cut_off {
            self.metrics.hit(Limit::Isolation);
            tracing::error!(
                limit_s,
                "this node has not followed the cluster (has been out of sync with the leader) for longer \
                 than [cluster] isolation_limit and has stopped forwarding subscriber traffic, because its \
                 subscribers' addresses may have been reassigned; restore its connections to a quorum of the \
                 members (\"holdfast cluster status\"), and forwarding resumes automatically"
            );
        } else {
            tracing::info!("this node is in sync with the leader again and forwards subscriber traffic");
        }
    }
}
