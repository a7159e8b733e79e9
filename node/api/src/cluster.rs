//! The control socket's cluster commands and cluster status reports.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An operator's command to the cluster. The reply is `Reply::Cluster`, with the cluster's status after the
/// command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterOperation {
    /// Only report the status.
    Show,
    /// Move all tunnel groups of a node to the other nodes.
    Drain {
        /// The node to drain.
        node: NodeId,
    },
    /// Take a node out of service: move its tunnel groups, and withdraw its routes.
    BeginMaintenance { node: NodeId },
    /// Put a node back into service, with its share of the tunnel groups.
    EndMaintenance { node: NodeId },
    /// Give a drained or restarted node its share of the tunnel groups.
    Undrain {
        /// The node that receives the groups.
        node: NodeId,
    },
    /// Distribute the tunnel groups evenly over the live nodes.
    Rebalance,
    /// Acquire the cluster's restart lock for a node. On the control socket, the command always applies to
    /// the responding node, which forwards it to the leader. It fails with `ErrorCode::NotYet` while the
    /// cluster cannot spare the node.
    TakeTurn {
        /// The node to restart.
        node: NodeId,
    },
    /// Restart the node as a one-member cluster. The reply comes before the restart, and only names the node.
    Promote {
        /// Confirms that the other members are powered off. Without it, the command fails with a description
        /// of what it would do.
        force: bool,
    },
    /// Add a node to the cluster.
    Add {
        /// The node to add. It must be a `[[member]]` in the leader's configuration, and be running and
        /// waiting to join.
        node: NodeId,
    },
    /// Remove a node from the cluster.
    Remove {
        /// The node to remove.
        node: NodeId,
    },
}

/// The state of the cluster, as seen by the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ClusterStatus {
    /// Cluster ID from the `[cluster]` section of the configuration.
    pub cluster_id: String,
    /// ID of the responding node.
    #[schema(value_type = u64)]
    pub node: NodeId,
    /// ID of the Raft leader of the session table; 0 if no leader is known, in which case nothing can be changed.
    #[schema(value_type = u64)]
    pub leader: NodeId,
    /// What subscribers get from the responding node.
    pub service: super::Service,
    /// Current Raft term.
    pub term: u64,
    /// Format version of the session table's commands and rows. It rises when an upgrade is finalized.
    pub table_version: u32,
    /// The upgrade that waits for its finalization. Absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finalization: Option<super::PendingFinalization>,
    /// Upgrade test builds only: rows in the responding node's table that have the simulated next release's field.
    #[cfg(holdfast_next)]
    pub rows_of_next_version: u64,
    /// Time after which an unresponsive member is declared down, in milliseconds.
    pub failure_timeout_ms: u64,
    /// How long a tunnel's owner may keep sending without contact with the leader, in milliseconds.
    pub lease_ms: u64,
    /// Revoked certificates, which no member accepts.
    pub revoked: Vec<RevokedCertificate>,
    /// Number of tunnel groups that have no owner.
    pub groups_without_owner: u32,
    /// Number of tunnel groups that the requested operation, such as a drain, is about to move.
    pub groups_moved: u32,
    /// Problems of the cluster as a whole, one sentence each.
    pub warnings: Vec<String>,
    /// The entries of `warnings` with their codes, plus the members' `disagreements`.
    pub conditions: Vec<super::Condition>,
    /// Every configured `[[member]]`, plus any other member of the Raft group.
    pub nodes: Vec<NodeStatus>,
}

impl ClusterStatus {
    /// The members with the tunnels and sessions that they serve. Without a quorum, ownership means nothing: each
    /// running member forwards for all sessions, or for none.
    pub fn serving(&self) -> Vec<NodeStatus> {
        let total = |of: fn(&NodeStatus) -> u64| self.nodes.iter().map(of).sum();
        let serving = |node: &NodeStatus| {
            let (tunnels, sessions) = match node.state == "silent" || node.witness || !self.service.forwards()
            {
                _ if !self.service.is_last_known() || self.leader != NodeId::NONE => {
                    (node.tunnels, node.sessions)
                }
                true => (0, 0),
                false => (total(|it| it.tunnels), total(|it| it.sessions)),
            };
            NodeStatus { tunnels, sessions, ..node.clone() }
        };
        self.nodes.iter().map(serving).collect()
    }
}

/// A node certificate that was revoked because its key was compromised.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RevokedCertificate {
    /// SHA-256 fingerprint of the certificate, as 64 hexadecimal digits.
    pub certificate: String,
    /// ID of the member that the certificate was issued for; 0 if unknown.
    #[schema(value_type = u64)]
    pub node: NodeId,
    /// Time of revocation, in Unix seconds.
    pub since: u64,
}

/// A cluster member, as seen by the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NodeStatus {
    /// Node ID of the member.
    #[schema(value_type = u64)]
    pub id: NodeId,
    /// Address at which the other members reach this member.
    pub address: String,
    /// `alive`, `silent` if the member does not answer the responding node, or `frozen` if its session table
    /// has failed.
    pub state: String,
    /// Why the member is frozen; null if it is not.
    pub table_failure: Option<super::TableFailure>,
    /// True if the member has lost its route to the LACs, or regained it only a few seconds ago.
    pub no_way_to_lacs: bool,
    /// True if the member has lost its route to the core network, or regained it only a few seconds ago.
    pub no_way_to_core: bool,
    /// True if the member is a witness: it votes but owns no tunnel groups.
    pub witness: bool,
    /// True if an operator has taken the node out of service.
    pub maintenance: bool,
    /// The `name` in its `[[member]]` section, if it has one.
    pub name: String,
    /// Role in the Raft group: `voter`, `learner` (replicates the session table but does not vote) or `none`.
    pub membership: String,
    /// True if the member is the Raft leader.
    pub leader: bool,
    /// Index of the last Raft log entry that the member reported as applied; null if it has never reported.
    pub applied: Option<u64>,
    /// Number of log entries by which the member lags the most advanced node; null if it has never reported.
    pub behind: Option<u64>,
    /// Number of tunnel groups that the member owns, out of 256.
    pub groups: u32,
    /// Number of tunnels that the member owns.
    pub tunnels: u64,
    /// Number of sessions that the member owns.
    pub sessions: u64,
    /// Holdfast version that the member runs; empty until the member has reported it.
    pub program: String,
    /// Newest format version of the session table that the member supports; 0 until the member has reported it.
    pub newest_table_version: u32,
    /// SHA-256 fingerprint of the member's certificate, as 64 hexadecimal digits; empty while it is not connected.
    pub certificate: String,
    /// True if the responding node has a connection to the member, or is that member.
    pub connected: bool,
    /// Why the last attempt to connect to the member failed; empty if there is no error.
    pub last_error: String,
    /// Settings that must match but differ between the member and the responding node; one sentence each, with the
    /// fix.
    pub disagreements: Vec<String>,
    /// `well`, `unsteady`, `stalling` or `hung`; empty if the member is unresponsive.
    pub health: String,
    /// Round-trip time from the responding node, in microseconds; null for that node and for an unresponsive member.
    pub round_trip_us: Option<u64>,
}
