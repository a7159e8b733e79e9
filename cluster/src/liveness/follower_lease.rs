//! A follower's lease (the leader's short permission to send control messages), and the times at which the
//! follower last supported a leader by acknowledging its probes.

use std::time::Duration;

/// The lease state of this node as a follower. All times are on the local clock.
#[derive(Debug)]
pub(super) struct FollowerLease {
    /// When this node last acknowledged a probe from its current leader.
    of_leader: Option<Duration>,
    /// The latest time at which this node can have supported any other leader.
    pub(super) of_others: Duration,
    /// When the lease from the current leader expires, or zero if there is none.
    pub(super) lease_until: Duration,
}

impl FollowerLease {
    /// Creates the initial state. It assumes that an earlier process of this node supported another leader
    /// until `now`.
    pub(super) fn new(now: Duration) -> Self {
        Self { of_leader: None, of_others: now, lease_until: Duration::ZERO }
    }

    /// Records that this node acknowledged a probe from the leader.
    pub(super) fn record_ack_to_leader(&mut self, now: Duration) {
        self.of_leader = Some(now);
    }

    /// Excludes a local stall from the time since this node supported a leader. Its own lease is not extended.
    pub(super) fn extend_lease_waits(&mut self, lateness: Duration) {
        self.of_leader.iter_mut().chain([&mut self.of_others]).for_each(|at| *at += lateness);
    }

    /// Records a change of leader or term, which ends the lease. If this node was the leader (`led`), it has
    /// supported itself until `now`.
    pub(super) fn change_view(&mut self, now: Duration, led: bool) {
        let own = led.then_some(now);
        let given = self.of_leader.take().max(own);
        self.of_others = self.of_others.max(given.unwrap_or_default());
        self.lease_until = Duration::ZERO;
    }
}
