//! The interface through which tunnels and sessions read cluster state and send to other members. The
//! simulation has its own implementation.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::{NodeId, Timers, replica};

use super::Members;
use crate::peers::Frame;
use crate::traffic::TrafficTotals;

/// The other members, as this node sees them. No method blocks.
pub trait ClusterView: Debug + Send + Sync {
    /// Returns whether a member responds to heartbeats.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Returns the end of this node's lease, the leader's permission to act as the owner of its tunnels.
    /// Until then the node may send frames that do not wait for a Raft commit.
    fn fresh_until(&self) -> Duration;

    /// The cluster's timers.
    fn timers(&self) -> Timers;

    /// Whether a member has reported this log entry as applied. `NONE` stands for all members.
    fn has_applied(&self, node: NodeId, index: u64) -> bool;

    /// Returns the last log entry that all forwarding nodes have applied.
    fn horizon(&self) -> u64;

    /// Returns how long a node may forward while it is out of sync with the leader.
    fn isolation_limit(&self) -> Duration;

    /// The addresses of the other members.
    fn addresses(&self) -> Vec<IpAddr>;

    /// The traffic of a session that other nodes have forwarded and reported.
    fn traffic_elsewhere(&self, acct_session_id: &str) -> TrafficTotals;

    /// The time up to which [`Self::traffic_elsewhere`] is complete.
    fn traffic_reported_until(&self) -> Duration {
        Duration::MAX
    }

    /// Queues a frame for a member. Returns `false` if it was dropped.
    fn send(&self, to: NodeId, frame: Frame) -> bool;

    /// Queues a `Frame::Message` for all connected members.
    fn broadcast(&self, message: &[u8]);
}

/// Answers [`ClusterView::has_applied`] from the log index that each member has reported.
pub fn has_applied(
    group: &replica::Members,
    applied: &BTreeMap<NodeId, u64>,
    node: NodeId,
    index: u64,
) -> bool {
    let has_applied = |node: &NodeId| applied.get(node).is_some_and(|applied| *applied >= index);
    match node {
        NodeId::NONE => group.all().iter().all(has_applied),
        node => has_applied(&node),
    }
}

impl ClusterView for Members {
    fn is_alive(&self, node: NodeId) -> bool {
        self.is_alive(node)
    }

    fn has_applied(&self, node: NodeId, index: u64) -> bool {
        has_applied(&self.group(), &self.applied(), node, index)
    }

    fn fresh_until(&self) -> Duration {
        self.fresh_until()
    }

    fn timers(&self) -> Timers {
        self.timing().timers
    }

    fn horizon(&self) -> u64 {
        self.horizon()
    }

    fn isolation_limit(&self) -> Duration {
        self.isolation_limit
    }

    fn addresses(&self) -> Vec<IpAddr> {
        self.peers.addresses().into_iter().map(|(_, ip)| ip).collect()
    }

    fn traffic_elsewhere(&self, acct_session_id: &str) -> TrafficTotals {
        self.reports().of(acct_session_id)
    }

    fn traffic_reported_until(&self) -> Duration {
        self.exchange().freshness.reported_until()
    }

    fn send(&self, to: NodeId, frame: Frame) -> bool {
        self.peers.send(to, frame)
    }

    fn broadcast(&self, message: &[u8]) {
        self.peers.broadcast(message);
    }
}
