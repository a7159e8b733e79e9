//! Disaster recovery: makes one surviving node a new cluster after the quorum is permanently lost.
//!
//! Every entry in the node's log is treated as committed, even beyond its commit index. The lost majority may
//! have committed and acknowledged such an entry, and otherwise the entry was merely pending. Entries that
//! the majority committed without this node are lost. The new cluster has only this node, because the logs of
//! two survivors may differ. Other survivors must join as new members.
//!
//! Removals of members are the exception. A node needs a member's vote until the removal is committed, so that member
//! still counts.
//!
//! The result is one snapshot after the last entry, with a higher term and a higher recovery ID
//! ([`super::lineage`]). A single rename makes it replace the log, so a crash leaves either the old cluster
//! or the new one.

use std::collections::BTreeSet;

use prost::Message as _;
use raft::eraftpb::{ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType};

use super::members::Members;
use super::repair::{Repair, RepairError, drop_tunnel, tunnels_created_by};
use super::{ReplicaError, decode_batch, read_table};
use crate::ids::NodeId;
use crate::limits::PEER_MESSAGE_OCTETS_MAX;
use crate::log::{LogError, LogStore, SnapshotMeta};
use crate::panics;
use crate::table::{RestoreError, Table};

/// The terminate cause with which a recovery marks the sessions whose MPPE keys may be out of date ("NAS Request",
/// RFC 2866 §5.10). Nothing else stores this value in a row.
pub const CAUSE_KEYS_OUTDATED: u32 = 10;

/// Why a node cannot be recovered into a new cluster.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The log is damaged, in use, or another node's.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A log entry or the snapshot cannot be replayed.
    #[error(transparent)]
    Entry(#[from] ReplicaError),
    /// The log is empty.
    #[error("the data directory holds no session table, so there is nothing to recover")]
    Nothing,
    /// The node is already the only voter.
    #[error(
        "node {0} is already the only voting member of its cluster and needs no recovery; start it normally"
    )]
    Alone(NodeId),
    /// The node was removed from the cluster, so its table is out of date.
    #[error(
        "node {0} was removed from the cluster according to its own Raft log, so its session table is out of \
         date; recover another node"
    )]
    Removed(NodeId),
}

/// Whether the supposedly lost members are still reachable, which prevents a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    /// No other member responds.
    Silent,
    /// Some members respond, but do not form a quorum with this node. They must be stopped first.
    Running,
    /// The responding members form a quorum with this node. A recovery is unnecessary, and would destroy that
    /// quorum.
    Quorum,
}

/// The replayed log of a node whose peers are lost. The node's daemon must not be running.
#[derive(Debug)]
pub struct Survivor<L> {
    log: L,
    node: NodeId,
    table: Table,
    members: Members,
    /// Whether the log has an uncommitted entry that takes this node's vote.
    may_be_removed: bool,
    has_discarded_entries: bool,
}

impl<L: LogStore> Survivor<L> {
    /// Replays the node's whole log without modifying it.
    pub fn read(log: L, node: NodeId) -> Result<Self, RecoverError> {
        let survivor = Self::replay(log, node, apply)?;
        survivor.check_has_peers()?;
        Ok(survivor)
    }

    /// Like [`Self::read`], for a node that is the only voter. Returns `None` for any other node.
    pub fn read_alone(log: L, node: NodeId) -> Result<Option<Self>, RecoverError> {
        match Self::replay(log, node, apply) {
            Err(RecoverError::Nothing | RecoverError::Removed(_)) => Ok(None),
            replayed => Ok(Some(replayed?).filter(|survivor| survivor.check_has_peers().is_err())),
        }
    }

    /// Like [`Self::read`], but leaves out what `repair` names, and returns an error for an entry that
    /// panics. A node without other members can be repaired too.
    pub fn read_repaired(log: L, node: NodeId, repair: &Repair) -> Result<Self, RepairError> {
        repair.check_range(log.snapshot().index, log.last_index())?;
        let mut never_created = BTreeSet::new();
        let step = |entry: Entry, table: &mut Table| {
            let is_discarded = repair.before.is_some_and(|first| entry.index >= first);
            if is_discarded {
                never_created.extend(tunnels_created_by(entry.index, &entry.data));
                return Ok(());
            }
            apply(entry, table)
        };
        let mut survivor = panics::catch(|| Self::replay(log, node, step))??;
        survivor.has_discarded_entries = repair.before.is_some();
        if repair.is_empty() {
            survivor.check_has_peers()?;
        }
        for tunnel in &repair.drop_tunnels {
            if survivor.table.tunnel(*tunnel).is_some() || !never_created.contains(tunnel) {
                drop_tunnel(&mut survivor.table, *tunnel)?;
            }
        }
        Ok(survivor)
    }

    fn replay(
        mut log: L,
        node: NodeId,
        mut apply: impl FnMut(Entry, &mut Table) -> Result<(), ReplicaError>,
    ) -> Result<Self, RecoverError> {
        if log.last_index() == 0 {
            return Err(RecoverError::Nothing);
        }
        // The log is not empty, so this only checks that it belongs to the node.
        log.bootstrap(node.get(), &ConfState::default())?;
        let mut table = read_table(&log)?;
        let mut members = Members::of(&log.snapshot().members);
        let (mut next, end) = (log.snapshot().index + 1, log.last_index() + 1);
        let (commit, mut may_be_removed) = (log.hard_state().commit, false);
        while next < end {
            for entry in log.entries(next, end, PEER_MESSAGE_OCTETS_MAX as u64)? {
                next = entry.index + 1;
                if entry.entry_type() == EntryType::EntryNormal {
                    apply(entry, &mut table)?;
                    continue;
                }
                // A repair discards no membership change, because these show which nodes may still be running.
                may_be_removed |= apply_membership_change(&mut members, &entry, commit)?.contains(&node);
                table.skip_to(entry.index);
            }
        }
        if !members.contains(node) {
            return Err(RecoverError::Removed(node));
        }
        Ok(Self { log, node, table, members, may_be_removed, has_discarded_entries: false })
    }

    fn check_has_peers(&self) -> Result<(), RecoverError> {
        match self.members.voters == [self.node] && !self.members.is_joint() {
            true => Err(RecoverError::Alone(self.node)),
            false => Ok(()),
        }
    }

    /// Returns whether this node's removal was in progress. The others may have completed it, and carried on.
    pub fn may_be_removed(&self) -> bool {
        self.may_be_removed
    }

    /// Returns whether the table may lack committed changes. [`Self::begin_alone`] then ends the sessions with MPPE,
    /// because their last owner may have reserved and used further keys.
    pub fn may_lack_changes(&self) -> bool {
        self.may_be_removed
            || self.has_discarded_entries
            || self.members.is_joint()
            || self.members.can_commit_without(self.node)
    }

    /// Returns the last membership in the log, including the members whose removal is not committed.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// Determines whether the members in `answering` prevent a recovery.
    pub fn others(&self, answering: &BTreeSet<NodeId>) -> Others {
        let mut with_us = answering.clone();
        with_us.insert(self.node);
        match () {
            () if answering.is_empty() => Others::Silent,
            () if self.members.is_quorum(&with_us) => Others::Quorum,
            () => Others::Running,
        }
    }

    /// The table with every entry of the log applied.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Returns the term and index of the last entry. The survivor with the highest pair has the newest data.
    pub fn last(&self) -> (u64, u64) {
        let index = self.log.last_index();
        (self.log.term(index).unwrap_or_default(), index)
    }

    /// Makes the node a cluster of its own, and returns the new recovery ID. `mark` becomes the
    /// ID's lower 32 bits. Nodes that are recovered separately need different values, and the node
    /// with the highest supersedes the others.
    pub fn begin_alone(mut self, mark: u32) -> Result<u64, RecoverError> {
        let recovery_id = (((self.table.recovery_id() >> 32) + 1) << 32) | u64::from(mark);
        let mut hard_state = self.log.hard_state();
        hard_state.term += 1;
        hard_state.vote = 0;
        self.log.set_hard_state(&hard_state)?;
        // The new term must be durable before the snapshot that uses it.
        self.log.sync()?;
        let index = self.log.last_index() + 1;
        if self.may_lack_changes() {
            self.table.end_mppe_sessions(CAUSE_KEYS_OUTDATED);
        }
        self.table.begin_recovery(recovery_id, index);
        let members = ConfState { voters: vec![self.node.get()], ..ConfState::default() };
        let meta = SnapshotMeta { index, term: hard_state.term, members };
        self.log.install_snapshot(meta, self.table.image())?;
        self.log.sync()?;
        Ok(recovery_id)
    }
}

fn apply(Entry { index, data, .. }: Entry, table: &mut Table) -> Result<(), ReplicaError> {
    match data.is_empty() {
        true => table.skip_to(index),
        false => _ = table.apply(index, decode_batch(index, &data)?, &mut Vec::new()),
    }
    Ok(())
}

/// Applies a membership change. Beyond the index `commit`, it removes and demotes no member, and returns those that
/// it has spared.
fn apply_membership_change(
    members: &mut Members,
    entry: &Entry,
    commit: u64,
) -> Result<Vec<NodeId>, ReplicaError> {
    let undecodable = |error| ReplicaError::Entry { index: entry.index, error };
    let change = ConfChangeV2::decode(entry.data.as_slice()).map_err(undecodable)?;
    if *members == Members::default() {
        // A node that joined later gets the previous membership from the change's context.
        *members = Members::of(&ConfState::decode(change.context.as_slice()).map_err(undecodable)?);
    }
    let (is_committed, mut spared) = (entry.index <= commit, Vec::new());
    if is_committed {
        members.outgoing = change.enter_joint().map(|_| members.voters.clone()).unwrap_or_default();
    }
    for one in &change.changes {
        let id = NodeId::new(one.node_id);
        if !is_committed && members.contains(id) && one.get_change_type() != ConfChangeType::AddNode {
            spared.push(id);
            continue;
        }
        members.voters.retain(|voter| *voter != id);
        members.learners.retain(|learner| *learner != id);
        match one.get_change_type() {
            ConfChangeType::AddNode => members.voters.push(id),
            ConfChangeType::AddLearnerNode => members.learners.push(id),
            ConfChangeType::RemoveNode => {}
        }
    }
    members.voters.sort_unstable();
    members.learners.sort_unstable();
    Ok(spared)
}

impl From<RestoreError> for RecoverError {
    fn from(error: RestoreError) -> Self {
        Self::Entry(error.into())
    }
}
