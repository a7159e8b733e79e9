//! The reasons for rejecting a cluster connection, with their messages, their counters and rate-limited logging.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Instant;

use holdfast_cluster::NodeId;

use super::limits::LOG_INTERVAL;
use crate::metrics::{Counter, Metrics};

const LOG_TARGET: &str = "holdfast::peers::refusal";

/// Why a stream is refused. The text says what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    /// Its certificate is none of ours.
    #[error("{0}")]
    Certificate(String),
    /// Its certificate is sound and says another cluster.
    #[error(
        "the peer belongs to the cluster \"{found}\", but this node belongs to \"{ours}\"; compare [cluster] \
         id and the certificates"
    )]
    Cluster { ours: String, found: String },
    /// Its certificate says a node that the configuration does not.
    #[error(
        "the peer is node {0}, which has no [[member]] section on this node; add it to the configuration of \
         all members, or stop it"
    )]
    Stranger(NodeId),
    /// Its certificate says that it is us.
    #[error(
        "the peer claims to be node {0}, which is this node's ID; each node needs its own certificate and \
         must run only once"
    )]
    Ourselves(NodeId),
    /// Its certificate says a node that is connected from elsewhere.
    #[error(
        "two processes run as node {node}, at {first} and at {second}, and the second is refused; stop one \
         of them, or give each its own [node] id and certificate"
    )]
    Doubled {
        node: NodeId,
        first: IpAddr,
        second: IpAddr,
    },
    /// Its key was stolen.
    #[error(
        "the peer's certificate was revoked; run \"holdfast cluster certificate DIR --node {0} --replace\" \
         on the host that has the CA, copy the new files to node {0}, and reload that node"
    )]
    Revoked(NodeId),
    /// It comes from where it does not belong.
    #[error(
        "the peer claims to be node {node} and connects from {found}, but its [[member]] address is \
         {expected}; correct the [[member]] address, or set [cluster] listen on node {node} to that address. \
         If the peer is not one of your hosts, its key was stolen: see \"holdfast cluster revoke\""
    )]
    Elsewhere {
        node: NodeId,
        expected: IpAddr,
        found: IpAddr,
    },
    /// Another member listens there.
    #[error("node {found} answers at the address of node {wanted}; check the [[member]] addresses")]
    OtherNode { wanted: NodeId, found: NodeId },
    /// It belongs to the cluster as it was before, or as it is after, it was recovered from one node.
    #[error("{}", generation_text(*.node, *.earlier))]
    Generation { node: NodeId, earlier: bool },
    /// What it sends is not what members send.
    #[error("{0}")]
    Protocol(String),
}

fn generation_text(node: NodeId, earlier: bool) -> String {
    if earlier {
        format!(
            "node {node} has data from before the cluster was recovered and must not keep running; restart it \
             with [cluster] join = true, which moves that data aside, and add it as a new member"
        )
    } else {
        format!("node {node} belongs to a cluster that was recovered without this node")
    }
}

impl Refusal {
    /// Where it is counted.
    pub(super) fn counter(&self) -> Counter {
        match self {
            Self::Certificate(_) | Self::Revoked(_) => Counter::PeersRefusedCertificate,
            Self::Cluster { .. } => Counter::PeersRefusedCluster,
            Self::Stranger(_)
            | Self::Ourselves(_)
            | Self::OtherNode { .. }
            | Self::Doubled { .. }
            | Self::Elsewhere { .. } => Counter::PeersRefusedNode,
            Self::Generation { .. } => Counter::PeersRefusedCluster,
            Self::Protocol(_) => Counter::PeersRefusedProtocol,
        }
    }
}

/// Counts refusals, and logs one of each kind in a while: a stranger must not fill the disk with our log.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// One for each counter that has been used: when it was last logged, and how many were not.
    kinds: Mutex<Vec<(Counter, Instant, u64)>>,
}

impl Refusals {
    /// Notes that what is at `address` was refused.
    pub(super) fn note(&self, metrics: &Metrics, address: SocketAddr, refusal: &Refusal) {
        let counter = refusal.counter();
        metrics.count(counter);
        if let Some(others) = self.due(counter) {
            tracing::warn!(target: LOG_TARGET, %address, others, "a peer was refused: {refusal}");
        }
    }

    /// Counts, and says so now and then.
    pub(super) fn note_plain(&self, metrics: &Metrics, counter: Counter, text: impl fmt::Display) {
        metrics.count(counter);
        if let Some(others) = self.due(counter) {
            tracing::warn!(target: LOG_TARGET, others, "{text}");
        }
    }

    /// Whether it is time to log, and how many were not logged since the last time.
    fn due(&self, counter: Counter) -> Option<u64> {
        let now = Instant::now();
        let mut kinds = self.kinds.lock().expect("never poisoned: held for arithmetic");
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
