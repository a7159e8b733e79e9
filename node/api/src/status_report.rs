//! The report of `holdfast status`.

use holdfast_cluster::NodeId;
use holdfast_telemetry::metrics::{CounterRow, LimitRow};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::radius_attributes::AttributeCount;

/// The state of a node, as shown by `holdfast status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct StatusReport {
    /// Holdfast version that the node runs.
    pub version: String,
    /// Name of the node.
    pub node: String,
    /// Raft ID of the node.
    #[schema(value_type = u64)]
    pub node_id: NodeId,
    /// Process ID of the daemon.
    pub pid: u32,
    /// Time since the process started, in seconds.
    pub uptime_seconds: u64,
    /// Directory in which the session table is stored.
    pub data_dir: String,
    /// Addresses on which the node listens for L2TP.
    pub listen: Vec<String>,
    /// Statistics of each packet thread.
    pub shards: Vec<ShardStatus>,
    /// What subscribers get from this node. Without a quorum, the counts in this report are the last known ones.
    pub service: super::Service,
    /// Replication state of the session table.
    pub table: TableStatus,
    /// The upgrade that waits for its finalization. Absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finalization: Option<super::PendingFinalization>,
    /// For how many more seconds the node rides through the loss of its quorum. Absent if it is not riding through.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ride_through_remaining_seconds: Option<u64>,
    /// State of the TUN interface towards the core network.
    pub tun: TunStatus,
    /// State of the XDP fast path, which forwards packets in the kernel. Absent if the fast path is not enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fast_path: Option<FastPathStatus>,
    /// IPsec state of the node. Present only if the node uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<IpsecStatus>,
    /// Number of tunnels in each state.
    pub tunnels: Vec<StateCount>,
    /// Number of sessions in each state.
    pub sessions: Vec<StateCount>,
    /// Usage of each IPv4 address pool.
    pub pools: Vec<PoolStatus>,
    /// Number of addresses in use that belong to no pool.
    pub outside_pools: u64,
    /// State of each RADIUS server. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub radius: Vec<RadiusStatus>,
    /// RADIUS attributes that had no effect or caused a rejection.
    #[serde(default)]
    pub radius_attributes: Vec<AttributeCount>,
    /// Usage of the IPv6 prefixes of each pool.
    pub prefix_pools: Vec<PrefixPoolStatus>,
    /// Usage of each aggregate rate. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aggregates: Vec<super::AggregateStatus>,
    /// All limits, with their current usage.
    pub limits: Vec<LimitRow>,
    /// All counters. Present only if requested.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub counters: Vec<CounterRow>,
    /// Why the node is not ready, apart from its problems. Absent if there is no such reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_ready: Vec<String>,
    /// Problems that need an operator's attention, one sentence each.
    pub warnings: Vec<String>,
    /// The entries of `warnings` with their codes, plus problems of RADIUS servers and pools.
    pub conditions: Vec<super::Condition>,
    /// The VRFs other than the default one.
    pub vrfs: Vec<super::VrfStatus>,
}

/// Statistics of one packet thread (shard).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ShardStatus {
    /// Index of the thread, starting at 0.
    pub index: u32,
    /// Number of tunnels whose upstream traffic the thread handles.
    pub tunnels: u64,
    /// Number of sessions in the thread's tunnels.
    pub sessions: u64,
    /// Packets received from LACs.
    pub rx_packets: u64,
    /// Packets sent to LACs.
    pub tx_packets: u64,
    /// Packets dropped, in both directions.
    pub drops: u64,
}

/// The state of the replicated session table on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TableStatus {
    /// Raft role of this node: `leader`, `follower` or `candidate`, or `frozen` after a failure.
    pub role: String,
    /// Raft ID of the leader; 0 if there is none.
    #[schema(value_type = u64)]
    pub leader_id: NodeId,
    /// Current Raft term.
    pub term: u64,
    /// Index of the last log entry known to be committed.
    pub commit_index: u64,
    /// Index of the last log entry applied to the table.
    pub applied_index: u64,
    /// Size of the log entries written since the last snapshot, in bytes.
    pub log_octets: u64,
    /// Size of the last snapshot, in bytes.
    pub snapshot_octets: u64,
    /// Why the table has stopped; null while it runs.
    pub failure: Option<super::TableFailure>,
}

/// The state of the TUN interface.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct TunStatus {
    /// Name of the interface.
    pub name: String,
    /// True if the interface can carry packets.
    pub up: bool,
    /// Human-readable state of the interface, or the reason why there is no interface.
    pub text: String,
}

/// The state of the XDP fast path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct FastPathStatus {
    /// Interfaces through which the fast path sends packets.
    pub interfaces: Vec<String>,
    /// True if the fast path is active.
    pub on: bool,
    /// Human-readable summary of the fast path's activity, or the reason why it is inactive.
    pub text: String,
    /// Number of sessions that use the fast path.
    pub sessions: u64,
    /// Packets forwarded by the fast path since it started.
    pub packets: u64,
    /// Share of all subscriber packets that the fast path forwarded, in percent.
    pub percent: u64,
    /// How long the fast path would keep forwarding if the process exited now, in seconds.
    pub linger_s: u64,
    /// Human-readable form of `linger_s`, or why forwarding would stop; empty if it is not meant to continue.
    pub keeper: String,
}

/// The number of tunnels or sessions in one state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateCount {
    /// A value of the `state` field of a tunnel or session, such as `established` or `open`.
    pub state: String,
    /// Number of tunnels or sessions in this state.
    pub count: u64,
}

/// Usage of one IPv4 address pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PoolStatus {
    /// Configured name of the pool.
    pub name: String,
    /// Configured prefixes of the pool.
    pub prefixes: Vec<String>,
    /// Local address of the LNS in sessions that use this pool.
    pub gateway: String,
    /// Number of addresses that can be assigned to subscribers.
    pub size: u64,
    /// Number of addresses assigned to sessions, including assignments that are not yet committed.
    pub in_use: u64,
    /// Number of addresses in hold-down: released less than 30 seconds ago.
    pub resting: u64,
    /// Number of addresses reserved for users with a fixed address.
    pub fixed: u64,
    /// Number of rejections because no address was free.
    pub exhausted: u64,
    /// True if the pool is draining: it assigns no new addresses.
    pub draining: bool,
    /// Number of addresses still in use from prefixes that a reload removed from the pool since the process started.
    pub leaving: u64,
}

/// The state of one RADIUS server for one purpose (access or accounting), as seen by this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RadiusStatus {
    /// Name of the server group.
    pub group: String,
    /// IP address and port of the server.
    pub address: String,
    /// `access` or `accounting`.
    pub purpose: String,
    /// `alive`, `suspect`, `dead` or `on trial`.
    pub state: String,
    /// Number of requests and probes that await a reply.
    pub outstanding: u64,
    /// Packets sent, excluding retransmissions.
    pub sent: u64,
    /// Packets retransmitted.
    pub retransmitted: u64,
    /// Access-Accept and Accounting-Response packets received.
    pub accepted: u64,
    /// Access-Reject and Access-Challenge packets received.
    pub rejected: u64,
    /// Number of times that the wait for a reply timed out.
    pub timeouts: u64,
    /// Replies dropped because they failed verification or matched no request.
    pub dropped: u64,
    /// Status-Server packets sent.
    pub probes: u64,
    /// Response time of the latest reply, measured from the last transmission of its request, in microseconds.
    pub last_wait_us: u64,
}

/// Usage of a pool's IPv6 prefixes of one kind: link prefixes or delegated prefixes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PrefixPoolStatus {
    /// Name of the pool.
    pub pool: String,
    /// True for prefixes delegated by DHCPv6; false for link prefixes.
    pub delegated: bool,
    /// Configured ranges from which prefixes are assigned.
    pub prefixes: Vec<String>,
    /// Length of each assigned prefix, in bits.
    pub length: u8,
    /// Number of prefixes that can be assigned to subscribers.
    pub size: u64,
    /// Number of prefixes assigned to sessions, including assignments that are not yet committed.
    pub in_use: u64,
    /// Number of prefixes in hold-down: released less than 30 seconds ago.
    pub resting: u64,
    /// Number of sessions that got no prefix because none was free.
    pub exhausted: u64,
    /// Number of prefixes still in use from ranges that a reload removed from the pool since the process started.
    pub leaving: u64,
}

/// The IPsec state of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct IpsecStatus {
    /// Number of tunnels in the whole cluster that use IPsec.
    pub tunnels: u64,
    /// Number of IPsec tunnels for which this node needs an SA or a route but has none.
    pub tunnels_without_sa: u64,
    /// Number of usable transport-mode SAs on this node.
    pub associations: u64,
    /// Interfaces used for routed mode.
    pub interfaces: Vec<String>,
    /// ID of the cluster node that announces `[ipsec] addresses`; null if there is none or no cluster.
    #[schema(value_type = Option<u64>)]
    pub holder: Option<NodeId>,
}
