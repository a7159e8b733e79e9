//! The control socket's cluster commands and cluster status reports.

use holdfast_cluster::NodeId;
use serde::{Deserialize, Serialize};

/// What an operator may want of a cluster. Answered by `Reply::Cluster`, with the cluster as it is then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterOrder {
    /// Nothing but to know.
    Show,
    /// Have the other nodes take over all groups of this one.
    Drain {
        /// The node.
        node: NodeId,
    },
    /// Give a drained or returned node its share of the groups.
    Undrain {
        /// The node.
        node: NodeId,
    },
    /// Give each node that lives its share of the groups.
    Rebalance,
    /// Have the turn of a node come to be restarted: its own, whichever is named, or as its leader is asked. Refused with
    /// `ErrorCode::NotYet` while the others cannot do without it.
    TakeTurn {
        /// The node.
        node: NodeId,
    },
    /// Make a node a member.
    Add {
        /// The node; a `[[member]]` of the leader's configuration that runs and waits.
        node: NodeId,
    },
    /// Have a node be no member any more.
    Remove {
        /// The node.
        node: NodeId,
    },
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStatus {
    /// Of `[cluster]`.
    pub cluster_id: String,
    /// The node that answers.
    pub node: NodeId,
    /// The node that leads the session table; 0: none is known, nothing can be changed.
    pub leader: NodeId,
    /// Raft's term.
    pub term: u64,
    /// Version of commands and rows that the session table uses: the newest that every member knows.
    pub table_version: u32,
    /// Rows with the field of the stand-in for a later release, in the table of the node that answers.
    #[cfg(holdfast_next)]
    pub rows_of_next_version: u64,
    /// After this silence a member is declared down.
    pub failure_timeout_ms: u64,
    /// How long an owner may send without hearing from the leader.
    pub lease_ms: u64,
    /// Certificates that no member takes any more.
    pub revoked: Vec<RevokedCertificate>,
    /// Groups of tunnels without an owner.
    pub groups_without_owner: u32,
    /// Groups that an order is about to move.
    pub groups_moved: u32,
    /// What is wrong with the cluster as a whole, one sentence each.
    pub warnings: Vec<String>,
    /// Every `[[member]]`, and those whom the Raft group has besides.
    pub nodes: Vec<NodeStatus>,
}

/// A certificate whose key was stolen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RevokedCertificate {
    /// Its SHA-256, 64 hexadecimal digits.
    pub certificate: String,
    /// For which member it was made; 0: not known.
    pub node: NodeId,
    /// Seconds since 1970 when it was revoked.
    pub since: u64,
}

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    /// Its id.
    pub id: NodeId,
    /// Where other members reach it.
    pub address: String,
    /// `alive`, or `silent`: it does not answer this node.
    pub state: String,
    /// Whether it has lost its way to the LACs, or has it back for some seconds only.
    pub no_way_to_lacs: bool,
    /// The same of the way to the core.
    pub no_way_to_core: bool,
    /// Whether it votes without owning groups.
    pub witness: bool,
    /// Its place in the Raft group: `voter`, `learner` (it has the table and no vote), or `none`.
    pub membership: String,
    /// Whether it leads.
    pub leader: bool,
    /// The last entry of the log that its table has, as it last said; none: it was never heard.
    pub applied: Option<u64>,
    /// Entries that it lacks of what the furthest node has applied.
    pub behind: Option<u64>,
    /// Groups of tunnels that it owns, of 256.
    pub groups: u32,
    /// Tunnels that it owns.
    pub tunnels: u64,
    /// Sessions that it owns.
    pub sessions: u64,
    /// Its program's version, once it was heard.
    pub program: String,
    /// The newest version of commands and rows that its program knows; 0: it was not heard yet.
    pub newest_table_version: u32,
    /// The SHA-256 of the certificate that it shows, 64 hexadecimal digits; empty while there is no stream to it.
    pub certificate: String,
    /// Whether this node has a stream to it.
    pub connected: bool,
    /// Why the last attempt to reach it failed.
    pub last_error: String,
    /// What it has otherwise than the node that answers, and shall not have; one sentence each, with its remedy.
    pub disagreements: Vec<String>,
    /// `well`, `unsteady`, `stalling` or `hung`; empty if the member is silent.
    pub health: String,
    /// From the node that answers, in microseconds; none for that node itself and for a member that is not heard.
    pub round_trip_us: Option<u64>,
}
