//! Tracks whether each member is fit to serve subscribers, or lacks a filter, RADIUS servers or replies from
//! them.
//!
//! Members exchange [`FitnessReport`]s several times per second. From these, each node's [`FitnessAssessor`]
//! decides whether the node is *unfit*. The leader moves the tunnel groups of an unfit node to other members,
//! as it does for a node with a full disk.

mod assessor;
mod deficiency;

use std::collections::BTreeSet;

use holdfast_cluster::NodeId;
use holdfast_cluster::liveness::Health;
use holdfast_cluster::reachability::Extent;
use parking_lot::{Mutex, MutexGuard};

pub(crate) use self::assessor::OtherMemberState;
pub use self::assessor::{AccountingRoute, FitnessAssessor};
pub use self::assessor::{FitnessInputs, FitnessReport};
pub use self::deficiency::MissingCapability;
use holdfast_io::clock;

use super::Members;
use super::topics::{Topic, TopicHandler};

/// The [`FitnessAssessor`], shared between threads.
#[derive(Debug, Default)]
pub struct SharedFitnessAssessor(Mutex<FitnessAssessor>);

impl SharedFitnessAssessor {
    pub fn lock(&self) -> MutexGuard<'_, FitnessAssessor> {
        self.0.lock()
    }
}

impl TopicHandler for SharedFitnessAssessor {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        match serde_json::from_slice(message) {
            Ok(note) => self.lock().handle_report(clock::since_boot(), from, note),
            Err(error) => {
                tracing::debug!(from = from.get(), %error, "cannot decode a member's fitness report");
                return None;
            }
        }
        Some(())
    }
}

impl Members {
    /// Locks the assessor.
    pub fn fitness(&self) -> MutexGuard<'_, FitnessAssessor> {
        self.peer_state.fitness.lock()
    }

    /// Whether a member, which may be this node, has declared itself unfit.
    pub fn is_unfit(&self, node: NodeId) -> bool {
        self.fitness().report_of(node).is_some_and(|note| note.is_unfit)
    }

    /// What a member, which may be this node, lacks. Empty if the member is unresponsive.
    pub fn lacks(&self, node: NodeId) -> BTreeSet<MissingCapability> {
        self.fitness().report_of(node).map(|note| note.lacks.clone()).unwrap_or_default()
    }

    /// Returns whether a member is unfit and lacks a filter. Other nodes must not rely on it to forward their
    /// traffic.
    pub(super) fn drops_sessions(&self, node: NodeId) -> bool {
        self.is_unfit(node) && self.lacks(node).iter().any(MissingCapability::affects_forwarding)
    }

    /// Sends this node's fitness report to the other members.
    pub fn send_fitness(&self, note: &FitnessReport) {
        let message = serde_json::to_vec(note).expect("serializes to JSON");
        self.peers.broadcast(&Topic::Fitness.encode(&message));
    }

    /// Builds the assessor's view of another member.
    pub fn peer(&self, node: NodeId) -> OtherMemberState {
        let mut reports = self.peer_state.failover.reports(clock::since_boot()).into_iter();
        // Slow service by a stalling member is better than none.
        let works = reports.any(|(of, report)| {
            of == node && report.health != Health::Hung && report.extent == Extent::Whole
        });
        OtherMemberState {
            is_healthy: works && self.can_own(node) && !self.is_full(node),
            is_witness: self.is_witness(node),
        }
    }
}
