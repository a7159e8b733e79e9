//! The interface between the replica and the consensus algorithm.
//!
//! The trait isolates the `raft` crate, which is not very actively maintained.

use std::fmt::Debug;

use super::ReplicaError;
use super::lineage::Lineage;
use super::members::{MemberChange, Members, MembersError, Progress, TransferError};
use crate::ids::NodeId;
use crate::log::LogStore;
use crate::table::{Table, TableImage};

/// A committed item for the replica to apply.
#[derive(Debug)]
pub enum Committed {
    /// A log entry. One without data is internal to Raft.
    Entry {
        /// The entry's log index.
        index: u64,
        /// The proposed data.
        data: Vec<u8>,
    },
    /// A snapshot from the leader, which replaces the table. Later entries apply to it.
    Table(Box<Table>),
    /// The membership from this point in the log on.
    Members(Members),
}

/// The current Raft term and leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The Raft term, which increases with each election.
    pub term: u64,
    /// `None` if no leader is known on this node.
    pub leader: Option<NodeId>,
    /// Whether this node is the leader.
    pub is_self: bool,
}

/// Sends messages to other members. Messages may be lost, duplicated or reordered.
pub trait Transport: Debug + Send {
    /// Sends a message to a member, without waiting.
    fn send(&mut self, to: NodeId, message: Vec<u8>);
}

/// A transport that discards all messages, for a standalone node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NoTransport;

impl Transport for NoTransport {
    fn send(&mut self, _to: NodeId, _message: Vec<u8>) {}
}

/// A consensus algorithm, through which the members agree on the order of log entries.
pub trait Consensus: Debug + Send {
    /// Advances the timers by one tick of 10 ms.
    fn tick(&mut self);

    /// Returns whether `propose` would accept an entry: there is a leader, and this node is not transferring
    /// the leadership.
    fn can_propose(&self) -> bool;

    /// Proposes an entry, forwarding it to the leader if necessary. Returns `false` if it was rejected.
    fn propose(&mut self, data: Vec<u8>) -> bool;

    /// Handles a message from another member. Invalid messages, and those from removed nodes, are dropped and
    /// counted.
    fn receive(&mut self, message: &[u8]) -> Result<(), ReplicaError>;

    /// Persists new state, sends pending messages, and appends newly committed items to `committed`.
    fn advance(&mut self, committed: &mut Vec<Committed>) -> Result<(), ReplicaError>;

    /// Returns the current term and leader.
    fn leadership(&self) -> Leadership;

    /// Returns the members as of the last entry that `advance` returned.
    fn members(&self) -> Members;

    /// Returns the cluster generation that this node belongs to. Each recovery without a quorum starts a new
    /// one.
    fn lineage(&self) -> Lineage;

    /// Proposes a membership change.
    fn propose_members(&mut self, changes: &[MemberChange]) -> Result<(), MembersError>;

    /// Starts a leadership transfer.
    fn transfer_leadership(&mut self, to: NodeId) -> Result<(), TransferError>;

    /// Returns each member's replication progress, sorted by ID. Empty unless this node is the leader.
    fn progress(&self) -> Vec<Progress>;

    /// Returns the local commit index.
    fn commit_index(&self) -> u64;

    /// Returns the cluster's commit index when this process first reached a leader, or `None` if that is not
    /// known yet.
    fn caught_up_at(&self) -> Option<u64>;

    /// Returns the newest table version that all members support. `None` if this node is not the leader, or a
    /// member has not reported its version.
    fn common_version(&self) -> Option<u32>;

    /// Reports that a message to a member was not delivered.
    fn report_unreachable(&mut self, id: NodeId);

    /// Messages dropped by `receive`.
    fn messages_dropped(&self) -> u64;

    /// Returns whether a member needs a snapshot. The snapshot must include every entry that `advance` has
    /// returned.
    fn wants_image(&self) -> bool;

    /// Supplies the snapshot that `wants_image` has requested.
    fn offer_image(&mut self, image: TableImage);

    /// Starts to write a local snapshot. `image` must include every entry that `advance` has returned.
    fn begin_snapshot(&mut self, image: TableImage) -> Result<(), ReplicaError>;

    /// Returns the log store.
    fn log(&self) -> &dyn LogStore;

    /// Returns the log store, for maintenance.
    fn log_mut(&mut self) -> &mut dyn LogStore;

    /// Starts or stops deferring the messages that would add entries to the local log.
    fn defer_entries(&mut self, defers: bool) -> Result<(), ReplicaError>;

    /// Asks for the cluster's commit index. Returns the number to pass to [`Self::read_index`].
    fn begin_read(&mut self) -> u64;

    /// Returns a commit index that the leader has confirmed with a quorum since that call of `begin_read`.
    fn read_index(&self, request: u64) -> Option<u64>;

    /// Returns a log index at which [`Consensus::members`] is in effect.
    fn members_index(&self) -> u64;
}
