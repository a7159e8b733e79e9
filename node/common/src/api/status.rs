//! The report of `holdfast status`.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};

use super::attribute::AttributeCount;
use crate::metrics::{CounterRow, LimitRow};

/// `holdfast status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusReport {
    /// Of the program.
    pub version: String,
    /// Name of the node.
    pub node: String,
    /// Raft id of the node.
    pub node_id: NodeId,
    /// Process id.
    pub pid: u32,
    /// Since the process started.
    pub uptime_seconds: u64,
    /// Where the session table lives.
    pub data_dir: String,
    /// Addresses for L2TP.
    pub listen: Vec<String>,
    /// Packet threads.
    pub shards: Vec<ShardStatus>,
    /// The session table.
    pub table: TableStatus,
    /// The interface towards the core.
    pub tun: TunStatus,
    /// What the kernel forwards by itself, if it is to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fast_path: Option<FastPathStatus>,
    /// Only if this node uses IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<IpsecStatus>,
    /// Tunnels by state.
    pub tunnels: Vec<StateCount>,
    /// Sessions by state.
    pub sessions: Vec<StateCount>,
    /// Address pools.
    pub pools: Vec<PoolStatus>,
    /// Addresses in use that lie in no pool.
    pub outside_pools: u64,
    /// RADIUS servers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub radius: Vec<RadiusStatus>,
    /// RADIUS attributes that had no effect or caused a rejection.
    #[serde(default)]
    pub radius_attributes: Vec<AttributeCount>,
    /// IPv6 of each pool.
    pub prefix_pools: Vec<PrefixPoolStatus>,
    /// Every bound.
    pub limits: Vec<LimitRow>,
    /// Every counter, if asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub counters: Vec<CounterRow>,
    /// What an operator should look at, one sentence each.
    pub warnings: Vec<String>,
}

/// One packet thread.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardStatus {
    /// From 0.
    pub index: u32,
    /// Tunnels whose uplink it carries.
    pub tunnels: u64,
    /// Sessions in them.
    pub sessions: u64,
    /// From LACs.
    pub rx_packets: u64,
    /// To LACs.
    pub tx_packets: u64,
    /// Either way.
    pub drops: u64,
}

/// The replicated session table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableStatus {
    /// `leader`, `follower` or `candidate`.
    pub role: String,
    /// Raft id of the leader; 0 when there is none.
    pub leader_id: NodeId,
    /// Raft's term.
    pub term: u64,
    /// Last entry known to be committed.
    pub commit_index: u64,
    /// Last entry applied.
    pub applied_index: u64,
    /// Entries of the log behind the last snapshot.
    pub log_octets: u64,
    /// Size of the last snapshot.
    pub snapshot_octets: u64,
}

/// The TUN interface.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TunStatus {
    /// Name of the interface.
    pub name: String,
    /// Whether it carries packets.
    pub up: bool,
    /// For people: its state, or why there is none.
    pub text: String,
}

/// The fast path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FastPathStatus {
    /// By which packets leave.
    pub interfaces: Vec<String>,
    /// Whether it works.
    pub on: bool,
    /// For people: what it does, or why it does nothing.
    pub text: String,
    /// That go this way.
    pub sessions: u64,
    /// Forwarded since the start.
    pub packets: u64,
    /// How many in a hundred of all subscribers' packets these are.
    pub percent: u64,
    /// For how long it would go on if the process ended now.
    pub linger_s: u64,
    /// The same for people, or why it would not; empty where it is not meant to.
    pub keeper: String,
}

/// How many there are in a state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateCount {
    /// As in [`TunnelInfo::state`] or [`SessionInfo::state`].
    pub state: String,
    /// How many.
    pub count: u64,
}

/// One address pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PoolStatus {
    /// As configured.
    pub name: String,
    /// As configured.
    pub prefixes: Vec<String>,
    /// Our own address in these sessions.
    pub gateway: String,
    /// Addresses that subscribers may have.
    pub size: u64,
    /// In sessions, proposals under way included.
    pub in_use: u64,
    /// Released less than 30 s ago.
    pub resting: u64,
    /// Kept for users with a fixed address.
    pub fixed: u64,
    /// Rejections because none was free.
    pub exhausted: u64,
    /// Nobody gets a new address from it.
    pub draining: bool,
    /// In use, of prefixes that a reload has taken from the pool since the process started.
    pub leaving: u64,
}

/// One RADIUS server for one purpose, as this node finds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RadiusStatus {
    /// Of its group.
    pub group: String,
    /// Address and port.
    pub address: String,
    /// `access` or `accounting`.
    pub purpose: String,
    /// `alive`, `suspect`, `dead` or `on trial`.
    pub state: String,
    /// Requests and probes under way.
    pub outstanding: u64,
    /// Packets for the first time.
    pub sent: u64,
    /// Packets again.
    pub retransmitted: u64,
    /// Access-Accepts and Accounting-Responses.
    pub accepted: u64,
    /// Access-Rejects and Challenges.
    pub rejected: u64,
    /// Waits in vain.
    pub timeouts: u64,
    /// Replies dropped.
    pub dropped: u64,
    /// Status-Server packets sent.
    pub probes: u64,
    /// From the last transmission to the newest reply.
    pub last_wait_us: u64,
}

/// What a pool hands out of IPv6 for one use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrefixPoolStatus {
    /// Name of the pool.
    pub pool: String,
    /// Delegated by DHCPv6; otherwise for the link.
    pub delegated: bool,
    /// As configured.
    pub prefixes: Vec<String>,
    /// Length of a prefix that is handed out.
    pub length: u8,
    /// Prefixes that subscribers may have.
    pub size: u64,
    /// In sessions, proposals under way included.
    pub in_use: u64,
    /// Released less than 30 s ago.
    pub resting: u64,
    /// Sessions that got none because none was free.
    pub exhausted: u64,
}

/// The IPsec state of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IpsecStatus {
    /// The tunnels of the whole cluster that use IPsec.
    pub tunnels: u64,
    /// Those for which this node should have an SA or a route, and has none.
    pub tunnels_without_sa: u64,
    /// The usable transport-mode SAs of this node.
    pub associations: u64,
    /// The interfaces for routed mode.
    pub interfaces: Vec<String>,
    /// In a cluster, the node that announces `[ipsec] addresses`.
    pub holder: Option<NodeId>,
}
