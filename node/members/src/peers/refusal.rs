//! The reasons for rejecting a cluster connection, with their messages, their counters and rate-limited logging.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use holdfast_cluster::NodeId;
use holdfast_telemetry::metrics::{Counter, Metrics};
use parking_lot::Mutex;

use super::limits::LOG_INTERVAL;

/// Why a connection is rejected. The message includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ConnectionRefusal {
    /// The peer's certificate is invalid or not from this cluster's CA.
    #[error("{0}")]
    Certificate(String),
    /// The certificate is valid, but names another cluster.
    #[error(
        "the peer belongs to the cluster \"{found}\", but this node belongs to \"{ours}\"; compare [cluster] \
         id and the certificates"
    )]
    Cluster { ours: String, found: String },
    /// The certificate names a node that is not in the configuration.
    #[error(
        "the peer is node {0}, which has no [[member]] section on this node; add it to the configuration of \
         all members, or stop it"
    )]
    UnknownNode(NodeId),
    /// The certificate names this node.
    #[error(
        "the peer claims to be node {0}, which is this node's ID; each node needs its own certificate and \
         must run only once"
    )]
    OwnId(NodeId),
    /// The certificate names a node that is already connected from another address.
    #[error(
        "two processes run as node {node}, at {first} and at {second}, and the second is refused; stop one \
         of them, or give each its own [node] id and certificate"
    )]
    Duplicate { node: NodeId, first: IpAddr, second: IpAddr },
    /// The certificate is on the revocation list.
    #[error(
        "the peer's certificate was revoked; run \"holdfast cluster certificate DIR --node {0} --replace\" \
         on the host that has the CA, copy the new files to node {0}, and reload that node"
    )]
    Revoked(NodeId),
    /// The source address is not the member's configured address.
    #[error(
        "the peer claims to be node {node} and connects from {found}, but its [[member]] address is \
         {expected}; correct the [[member]] address, or set [cluster] listen on node {node} to that address. \
         If the peer is not one of your hosts, its key was stolen: see \"holdfast cluster revoke\""
    )]
    WrongAddress { node: NodeId, expected: IpAddr, found: IpAddr },
    /// A different member answered at the address.
    #[error("node {found} answers at the address of node {wanted}; check the [[member]] addresses")]
    OtherNode { wanted: NodeId, found: NodeId },
    /// The cluster was recovered from one node, and only one side of this connection belongs to the new
    /// generation.
    #[error("{}", lineage_text(*.node, *.earlier))]
    Lineage { node: NodeId, earlier: bool },
    /// The peer violated the protocol.
    #[error("{0}")]
    Protocol(String),
}

fn lineage_text(node: NodeId, earlier: bool) -> String {
    if earlier {
        format!(
            "node {node} has data from before the cluster was recovered and must not keep running; restart it \
             with [cluster] join = true, which moves that data aside, and add it as a new member"
        )
    } else {
        format!("node {node} belongs to a cluster that was recovered without this node")
    }
}

impl ConnectionRefusal {
    pub(super) fn counter(&self) -> Counter {
        match self {
            Self::Certificate(_) | Self::Revoked(_) => Counter::PeersRefusedCertificate,
            Self::Cluster { .. } => Counter::PeersRefusedCluster,
            Self::UnknownNode(_)
            | Self::OwnId(_)
            | Self::OtherNode { .. }
            | Self::Duplicate { .. }
            | Self::WrongAddress { .. } => Counter::PeersRefusedNode,
            Self::Lineage { .. } => Counter::PeersRefusedCluster,
            Self::Protocol(_) => Counter::PeersRefusedProtocol,
        }
    }
}

/// Counts rejections and rate-limits their log messages, so that an unknown host cannot fill the disk.
#[derive(Debug, Default)]
pub(super) struct RefusalLog {
    /// For each counter in use, the time of its last log message and the number of messages suppressed since.
    kinds: Mutex<Vec<(Counter, Instant, u64)>>,
}

impl RefusalLog {
    /// Records that the peer at `address` was rejected.
    pub(super) fn record(&self, metrics: &Metrics, address: SocketAddr, refusal: &ConnectionRefusal) {
        let counter = refusal.counter();
        metrics.count(counter);
        if let Some(others) = self.check_rate_limit(counter) {
            tracing::warn!(%address, others, "a peer was refused: {refusal}");
        }
    }

    /// Increments `counter`, and logs `text` subject to the rate limit.
    pub(super) fn record_message(&self, metrics: &Metrics, counter: Counter, text: impl fmt::Display) {
        metrics.count(counter);
        if let Some(others) = self.check_rate_limit(counter) {
            tracing::warn!(others, "{text}");
        }
    }

    /// Returns the number of suppressed messages if a message may be logged now, and otherwise `None`.
    fn check_rate_limit(&self, counter: Counter) -> Option<u64> {
        let now = Instant::now();
        let mut kinds = self.kinds.lock();
        match kinds.iter_mut().find(|(kind, ..)| *kind == counter) {
            None => {
                kinds.push((counter, now, 0));
                Some(0)
            }
            Some((_, last, silent)) if now.duration_since(*last) >= LOG_INTERVAL => {
                *last = now;
                Some(std::mem::take(silent))
            }
            Some((_, _, silent)) => {
                *silent += 1;
                None
            }
        }
    }
}
