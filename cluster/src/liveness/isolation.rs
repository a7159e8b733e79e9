//! Limits how long a partitioned node keeps forwarding, and determines when a released address is safe to
//! reuse.
//!
//! A partitioned node may still forward for a session that the other members have removed. It stops when the
//! *isolation limit* has passed since it was last *in sync* with the leader:
//!
//! * A follower was in sync at time `s` if it sent a probe at `s`, its leader acknowledged that probe with a
//!   lease, and it has since reached the applied index in that acknowledgement.
//! * The leader was in sync at `s` if `s` is the send time of the newest probes that a quorum acknowledged.
//!
//! A process that has never been in sync does not forward.
//!
//! # Why all nodes stop forwarding for a released address
//!
//! Suppose that any node applies a release at time `t`. The release was committed by then, so every later
//! leader applies it before granting leases. The leader that committed it can report a lower applied index
//! for at most one lease, if it is stalled. A node that was in sync at `t + lease` or later has therefore
//! applied the release. Any other node stops forwarding at `t + lease + limit` on its own clock. So it is
//! always enough to wait for [`wait`] after `t`, even without any information about that node.
//!
//! # The horizon
//!
//! Usually the wait is much shorter. The *horizon* is a log index that has been applied by every member that
//! still forwards. Any node may compute it as the minimum of the applied indexes that the members last
//! reported. The leader excludes members that cannot have received a lease for the duration of [`wait`]: it
//! has granted them none, and the leases of earlier leaders expired within one lease of its election.
//!
//! A valid horizon stays valid, because applied indexes only grow, and a process that restarts at a lower
//! index does not forward until it is in sync. The members therefore exchange their horizons, and all use the
//! highest.
//!
//! A removed member may not have received its removal, so it is included until it must have stopped
//! forwarding.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Liveness;
use crate::failure_timeout_and_lease::Timers;
use crate::ids::NodeId;
use crate::limits::ISOLATION_LIMIT_S;

/// Returns how long after this node applies a release every other node has either applied it or stopped
/// forwarding. The extra 10 % cover differences in clock rate. The longest lease is assumed, because the
/// timers may change meanwhile.
pub fn wait(limit: Duration) -> Duration {
    limit + limit / 10 + Timers::LONGEST.lease_wait()
}

/// Tracks when this node was last in sync with the leader, and the horizon of the cluster.
#[derive(Debug)]
pub(super) struct IsolationDetector {
    limit: Duration,
    /// When this node was last in sync with the leader.
    followed: Option<Duration>,
    /// A time and a log index: once this node has applied the index, it was in sync at that time. Only the
    /// oldest pair is stored, because new ones arrive frequently.
    due: Option<(Duration, u64)>,
    /// When the leader or the term last changed.
    view_since: Duration,
    horizon: u64,
    /// Removed members, each with its applied index and the time of its removal.
    departed: BTreeMap<NodeId, (u64, Duration)>,
}

impl IsolationDetector {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            limit: Duration::from_secs(ISOLATION_LIMIT_S),
            followed: None,
            due: None,
            view_since: now,
            horizon: 0,
            departed: BTreeMap::new(),
        }
    }

    /// Records that the leader granted a lease for the probe sent at `sent`, and reported the index
    /// `applied`.
    pub(super) fn record_leader_ack(&mut self, sent: Duration, applied: u64) {
        self.due.get_or_insert((sent, applied));
    }

    /// Records this node's applied index, which may bring it in sync.
    pub(super) fn record_applied(&mut self, applied: u64) {
        if let Some((sent, _)) = self.due.take_if(|(_, index)| *index <= applied) {
            self.mark_in_sync(sent);
        }
    }

    pub(super) fn mark_in_sync(&mut self, at: Duration) {
        self.followed = self.followed.max(Some(at));
    }

    /// Records a change of leader or term. Acknowledgements from the previous leader remain valid.
    pub(super) fn change_view(&mut self, now: Duration) {
        self.view_since = now;
    }

    /// Raises the horizon to `horizon`, if that is higher.
    pub(super) fn raise_horizon(&mut self, horizon: u64) {
        self.horizon = self.horizon.max(horizon);
    }

    pub(super) fn record_removed_member(&mut self, now: Duration, node: NodeId, applied: u64) {
        self.departed.insert(node, (applied, now));
    }

    /// Drops the entries of removed members that have rejoined, because they report their own index again.
    pub(super) fn forget_rejoined_members(&mut self, members: &BTreeSet<NodeId>) {
        self.departed.retain(|node, _| !members.contains(node));
    }

    pub(super) fn horizon(&self) -> u64 {
        self.horizon
    }
}

impl Liveness {
    /// Sets how long this node may forward while out of sync with the leader. All members must use the same
    /// value.
    pub fn set_isolation_limit(&mut self, limit: Duration) {
        self.isolation.limit = limit;
    }

    /// Returns until when this node may forward subscriber traffic. Zero means not yet, and `None` means no
    /// limit, in a cluster of one.
    pub fn forward_until(&self) -> Option<Duration> {
        if self.members.is_sole_voter(self.me) {
            return None;
        }
        let until = |followed| followed + self.isolation.limit;
        Some(self.isolation.followed.map_or(Duration::ZERO, until))
    }

    /// Returns the last log index applied by every node that still forwards. Addresses released up to this
    /// index can be reassigned. In a cluster of one, this is `u64::MAX`.
    pub fn horizon(&self) -> u64 {
        match self.members.is_sole_voter(self.me) && self.isolation.departed.is_empty() {
            true => u64::MAX,
            false => self.isolation.horizon(),
        }
    }

    /// Marks this node as in sync if it is the leader and a quorum acknowledges its probes.
    pub(super) fn mark_leader_in_sync(&mut self, now: Duration) {
        let lease = self.leader_lease_expiry();
        if self.is_leader() && now < lease {
            self.isolation.mark_in_sync(lease.saturating_sub(self.timers.lease()).min(now));
        }
    }

    /// Recomputes the horizon from the applied indexes of all nodes that may still forward.
    pub(super) fn update_horizon(&mut self, now: Duration) {
        let wait = wait(self.isolation.limit);
        self.isolation.departed.retain(|_, (_, since)| now < *since + wait);
        let leads = self.is_leader() && now < self.leader_lease_expiry();
        let since = self.isolation.view_since;
        let counts = |granted: Duration| !leads || now < granted.max(since) + wait;
        let peers = self.peers.values().filter(|peer| counts(peer.last_lease_granted()));
        let departed = self.isolation.departed.values().map(|(applied, _)| *applied);
        let applied = peers.map(|peer| peer.applied()).chain(departed);
        let horizon = applied.fold(self.view.applied, u64::min);
        self.isolation.raise_horizon(horizon);
    }
}
