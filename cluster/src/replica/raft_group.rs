//! Implements consensus with the `raft` crate: elections, replication and validation of Raft messages.
//!
//! No log entry lists the cluster's initial members. A node that joins later starts without any members. It
//! gets them from a snapshot, or from the first membership change, which carries the previous membership.

mod election_settings;
mod logging;
mod membership_change;
mod read_requests;
mod sending;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use holdfast_planted_bugs::{Bug, is_planted};
use prost::Message as _;
use raft::eraftpb::{ConfChangeV2, ConfState, Entry, EntryType, Message, MessageType, Snapshot};
use raft::{INVALID_ID, ProgressState, RawNode, StateRole};

use super::consensus::{Committed, Consensus, Leadership, Transport};
use super::lineage::{Lineage, is_fresh};
use super::members::{self, MemberChange, Members, MembersError, Progress, TransferError};
use super::raft_storage::RaftStorage;
use super::snapshot_transfer::{SnapshotReceiver, SnapshotSender};
use super::{ReplicaConfig, ReplicaError};
use crate::ids::NodeId;
use crate::limits::COMMAND_VERSION;
use crate::log::{LogError, LogStore, SnapshotMeta};
use crate::peer::Envelope;
use crate::peer::envelope::Kind;
use crate::table::{RestoreError, Table, TableImage};
use election_settings::{ELECTION_STAGGER_TICKS, ELECTION_TICKS, RANKS, raft_config};
use read_requests::ReadRequests;

/// The maximum number of deferred messages. Further ones are dropped and counted, like any that a network loses.
const DEFERRED_MESSAGES_MAX: usize = 128;
/// An unused snapshot image is dropped after this time, which frees the rows that only it still references.
const UNUSED_IMAGE_TIMEOUT_TICKS: u32 = 100;

/// One member of a Raft group.
pub(super) struct RaftGroup {
    node: RawNode<RaftStorage>,
    transport: Box<dyn Transport>,
    /// The membership as of the last committed entry that was passed to the replica.
    members: ConfState,
    /// The index of the entry or snapshot that `members` comes from.
    members_index: u64,
    /// The cluster generation stored in the table. Each recovery without a quorum starts a new one.
    recovery_id: u64,
    election_ticks: usize,
    dropped: u64,
    reads: ReadRequests,
    /// Set while too many entries await `apply`: the messages that would add more.
    deferred: Option<Vec<Message>>,
    /// The followers' proposals from the time of a leadership transfer, which `raft` would drop.
    held_proposals: Vec<Message>,
    /// The newest table version that each member supports, as reported in its messages.
    versions: BTreeMap<NodeId, u32>,
    /// The term and context of each member's last answer to a heartbeat in this tick.
    heartbeat_answers: BTreeMap<u64, (u64, Vec<u8>)>,
    offer: Option<(Arc<TableImage>, u32)>,
    /// The ID of the last snapshot transfer. It starts at the boot ID, to differ from the transfers of
    /// earlier processes.
    transfers: u64,
    outgoing: BTreeMap<NodeId, SnapshotSender>,
    incoming: Option<SnapshotReceiver>,
    /// The received table for the snapshot that `raft` is about to install.
    arrived: Option<Box<Table>>,
}

impl RaftGroup {
    /// Starts Raft from the stored log. A standalone node elects itself immediately.
    pub(super) fn start(
        config: &ReplicaConfig,
        log: Box<dyn LogStore>,
        transport: Box<dyn Transport>,
        recovery_id: u64,
        committed: &mut Vec<Committed>,
    ) -> Result<Self, ReplicaError> {
        let SnapshotMeta { index: applied, members, .. } = log.snapshot().clone();
        let node = RawNode::new(&raft_config(config, applied), RaftStorage::new(log), &logging::logger())?;
        let mut group = Self {
            node,
            transport,
            members,
            members_index: applied,
            recovery_id,
            election_ticks: 0,
            dropped: 0,
            reads: ReadRequests::new(config),
            deferred: None,
            held_proposals: Vec::new(),
            versions: BTreeMap::new(),
            heartbeat_answers: BTreeMap::new(),
            offer: None,
            transfers: config.boot,
            outgoing: BTreeMap::new(),
            incoming: None,
            arrived: None,
        };
        group.update_election_timeout();
        // Process the committed entries first: Raft does not campaign while a membership change is unapplied.
        group.advance(committed)?;
        if group.members.voters == [config.node_id.get()] && group.members.voters_outgoing.is_empty() {
            group.node.campaign()?;
            group.advance(committed)?;
        }
        Ok(group)
    }

    /// Handles one `Ready` in the order that Raft requires: send, install, apply, write, sync, and only then
    /// acknowledge.
    fn handle_ready(&mut self, committed: &mut Vec<Committed>) -> Result<(), ReplicaError> {
        let mut ready = self.node.ready();
        ready.take_read_states().iter().for_each(|answer| self.reads.handle_answer(answer));
        self.send(ready.take_messages());
        if !ready.snapshot().is_empty() {
            self.install(ready.snapshot(), committed)?;
        }
        // Membership changes must be applied before advancing, or Raft cannot leave a joint configuration.
        self.commit(ready.take_committed_entries(), committed)?;
        let log = &mut self.node.mut_store().log;
        log.append(ready.entries())?;
        if let Some(hard_state) = ready.hs() {
            log.set_hard_state(hard_state)?;
        }
        if ready.must_sync() && !is_planted(Bug::FsyncSkipped) {
            log.sync()?;
        }
        self.send(ready.take_persisted_messages());
        let mut light = self.node.advance(ready);
        if let Some(commit) = light.commit_index() {
            let log = &mut self.node.mut_store().log;
            let mut hard_state = log.hard_state();
            hard_state.commit = commit;
            log.set_hard_state(&hard_state)?;
        }
        self.send(light.take_messages());
        self.commit(light.take_committed_entries(), committed)?;
        self.node.advance_apply();
        Ok(())
    }

    fn commit(&mut self, entries: Vec<Entry>, committed: &mut Vec<Committed>) -> Result<(), ReplicaError> {
        for entry in entries {
            let index = entry.index;
            let change = match entry.entry_type() {
                EntryType::EntryNormal => {
                    let data = entry.data;
                    committed.push(Committed::Entry { index, data });
                    continue;
                }
                // Only `ConfChangeV2` is ever proposed.
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
                    ConfChangeV2::decode(entry.data.as_slice())
                }
            };
            let change = change.map_err(|error| ReplicaError::Entry { index, error })?;
            self.change_members(index, &change)?;
            self.members_index = index;
            let data = Vec::new();
            committed.push(Committed::Entry { index, data });
            committed.push(Committed::Members(self.members()));
        }
        Ok(())
    }

    /// Asks the leader for its commit index if a request is due, and returns whether it did.
    fn request_read_index(&mut self) -> bool {
        let has_leader = self.node.raft.leader_id != INVALID_ID;
        let context = has_leader.then(|| self.reads.poll_request()).flatten();
        context.map(|context| self.node.read_index(context)).is_some()
    }

    /// Rejects messages that would violate the invariants of `raft`, which does not validate its input
    /// enough.
    fn is_valid_message(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        let known = raft.prs().get(message.from).is_some();
        if message.to != raft.id || message.from == INVALID_ID || message.from == raft.id {
            return false;
        }
        match message.get_msg_type() {
            // Drop proposals from removed members.
            MessageType::MsgPropose => known && !message.entries.is_empty(),
            MessageType::MsgReadIndex => message.entries.len() == 1,
            MessageType::MsgTransferLeader => false,
            MessageType::MsgAppend => {
                let indexes = message.entries.iter().map(|entry| entry.index);
                indexes.eq((message.index + 1..).take(message.entries.len()))
            }
            _ => true,
        }
    }

    /// Fails if the leader's heartbeat commits entries that this node lacks. The node must have acknowledged
    /// them, so its log was lost or replaced.
    fn check_for_lost_entries(&self, message: &Message) -> Result<(), ReplicaError> {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        let heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        match heartbeat && message.term >= raft.term && message.commit > last {
            true => Err(ReplicaError::EntriesLost { last, acknowledged: message.commit }),
            false => Ok(()),
        }
    }

    fn install(&mut self, snapshot: &Snapshot, committed: &mut Vec<Committed>) -> Result<(), ReplicaError> {
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        let members = metadata.conf_state.unwrap_or_default();
        let meta = SnapshotMeta { index: metadata.index, term: metadata.term, members };
        let arrived = self.arrived.take().filter(|table| table.applied() == meta.index);
        let table = arrived
            .ok_or(RestoreError::Inconsistent("its index differs from the index in the Raft message"))?;
        self.members = meta.members.clone();
        self.members_index = meta.index;
        self.recovery_id = table.recovery_id();
        self.update_election_timeout();
        self.node.mut_store().log.install_snapshot(meta, table.image())?;
        committed.push(Committed::Table(table));
        committed.push(Committed::Members(self.members()));
        Ok(())
    }

    /// Detects duplicate heartbeat responses within one tick. A member that was loading its table, or has
    /// stalled, answers all queued heartbeats at once. `raft` would resend the same entries for each
    /// response, which can block the leader for seconds.
    fn is_duplicate_heartbeat_response(&mut self, message: &Message) -> bool {
        if message.get_msg_type() != MessageType::MsgHeartbeatResponse {
            return false;
        }
        let answer = (message.term, message.context.clone());
        self.heartbeat_answers.insert(message.from, answer.clone()) == Some(answer)
    }

    fn receive_raft(&mut self, message: Message) -> Result<(), ReplicaError> {
        if !self.is_valid_message(&message) {
            self.dropped += 1;
            return Ok(());
        }
        self.check_for_lost_entries(&message)?;
        if self.is_duplicate_heartbeat_response(&message) {
            return Ok(());
        }
        let holds_proposals = self.node.raft.lead_transferee.is_some() || !self.held_proposals.is_empty();
        let queue = match message.get_msg_type() {
            MessageType::MsgPropose if holds_proposals => Some(&mut self.held_proposals),
            MessageType::MsgAppend | MessageType::MsgPropose => self.deferred.as_mut(),
            _ => None,
        };
        if let Some(queue) = queue {
            match queue.len() < DEFERRED_MESSAGES_MAX {
                true => queue.push(message),
                false => self.dropped += 1,
            }
            return Ok(());
        }
        match self.node.step(message) {
            Ok(()) => Ok(()),
            Err(error @ (raft::Error::Io(_) | raft::Error::Store(_))) => Err(error.into()),
            Err(_) => {
                self.dropped += 1;
                Ok(())
            }
        }
    }

    /// Appends the held proposals after a transfer has failed. If it has succeeded, their proposers resubmit them.
    fn release_proposals(&mut self) -> Result<(), ReplicaError> {
        if self.node.raft.state != StateRole::Leader {
            self.held_proposals.clear();
        }
        match self.node.raft.lead_transferee {
            Some(_) => Ok(()),
            None => {
                std::mem::take(&mut self.held_proposals).into_iter().try_for_each(|it| self.receive_raft(it))
            }
        }
    }
}

impl Consensus for RaftGroup {
    fn tick(&mut self) {
        // Set on every tick, because `raft` picks a new random timeout at each election.
        self.node.raft.set_randomized_election_timeout(self.election_ticks);
        self.node.tick();
        self.heartbeat_answers.clear();
        self.tick_transfers();
        self.reads.tick();
    }

    fn can_propose(&self) -> bool {
        let raft = &self.node.raft;
        let leads = raft.state == StateRole::Leader;
        raft.leader_id != INVALID_ID && !(leads && raft.lead_transferee.is_some())
    }

    fn propose(&mut self, data: Vec<u8>) -> bool {
        self.node.propose(Vec::new(), data).is_ok()
    }

    fn receive(&mut self, message: &[u8]) -> Result<(), ReplicaError> {
        let Ok(Envelope { from, version, recovery_id, fresh, kind: Some(kind) }) = Envelope::decode(message)
        else {
            self.dropped += 1;
            return Ok(());
        };
        let theirs = Lineage { recovery_id, fresh };
        if !self.lineage().goes_with(theirs) {
            self.dropped += 1;
            return Ok(());
        }
        if self.node.raft.prs().get(from).is_some() {
            self.versions.insert(NodeId::new(from), version);
        }
        match kind {
            Kind::Part(part) => self.receive_part(NodeId::new(from), &part),
            Kind::Taken(taken) => {
                self.receive_snapshot_ack(NodeId::new(from), taken);
                Ok(())
            }
            Kind::Raft(octets) => match Message::decode(octets.as_slice()) {
                // Snapshots arrive in chunks, never as a plain Raft message.
                Ok(message) if message.from == from && message.get_msg_type() != MessageType::MsgSnapshot => {
                    self.receive_raft(message)
                }
                _ => {
                    self.dropped += 1;
                    Ok(())
                }
            },
        }
    }

    fn advance(&mut self, committed: &mut Vec<Committed>) -> Result<(), ReplicaError> {
        let first = committed.len();
        self.release_proposals()?;
        while self.node.has_ready() || self.request_read_index() {
            self.handle_ready(committed)?;
        }
        // Without the new commit index, a restarted node would have the former
        // membership, and could wait forever for the vote of a removed member.
        if committed[first..].iter().any(|it| matches!(it, Committed::Members(_))) {
            crate::log::sync_commit_index(self.log_mut())?;
        }
        Ok(())
    }

    fn leadership(&self) -> Leadership {
        let raft = &self.node.raft;
        let is_self = raft.state == StateRole::Leader;
        Leadership {
            term: raft.term,
            leader: Some(raft.leader_id).filter(|id| *id != INVALID_ID).map(NodeId::new),
            is_self,
        }
    }

    fn members(&self) -> Members {
        Members::of(&self.members)
    }

    fn lineage(&self) -> Lineage {
        Lineage { recovery_id: self.recovery_id, fresh: is_fresh(self.node.store().log.as_ref()) }
    }

    fn propose_members(&mut self, changes: &[MemberChange]) -> Result<(), MembersError> {
        let Leadership { leader, is_self, .. } = self.leadership();
        if !is_self {
            return Err(MembersError::NotLeader { leader });
        }
        let mut change =
            members::build_conf_change(&self.members(), NodeId::new(self.node.raft.id), changes)?;
        change.context = self.members.encode_to_vec();
        if self.node.raft.has_pending_conf() {
            return Err(MembersError::Busy);
        }
        let proposed = self.node.propose_conf_change(Vec::new(), change);
        proposed.map_err(|_| MembersError::Busy)
    }

    fn transfer_leadership(&mut self, to: NodeId) -> Result<(), TransferError> {
        let Leadership { leader, is_self, .. } = self.leadership();
        if !is_self {
            return Err(TransferError::NotLeader { leader });
        }
        if !self.members.voters.contains(&to.get()) {
            return Err(TransferError::NoVoter(to));
        }
        self.node.transfer_leader(to.get());
        Ok(())
    }

    fn progress(&self) -> Vec<Progress> {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return Vec::new();
        }
        let progress = raft.prs().iter().map(|(id, progress)| Progress {
            id: NodeId::new(*id),
            matched: progress.matched,
            recently_active: progress.recent_active || *id == raft.id,
            snapshotting: progress.state == ProgressState::Snapshot,
        });
        let mut progress: Vec<Progress> = progress.collect();
        progress.sort_unstable_by_key(|progress| progress.id);
        progress
    }

    fn commit_index(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    fn caught_up_at(&self) -> Option<u64> {
        self.reads.first_index
    }

    fn common_version(&self) -> Option<u32> {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader {
            return None;
        }
        let others = raft.prs().iter().filter(|(id, _)| **id != raft.id);
        others
            .map(|(id, _)| self.versions.get(&NodeId::new(*id)).copied())
            .try_fold(COMMAND_VERSION, |lowest, version| Some(lowest.min(version?)))
    }

    fn report_unreachable(&mut self, id: NodeId) {
        self.node.report_unreachable(id.get());
    }

    fn messages_dropped(&self) -> u64 {
        self.dropped
    }

    fn wants_image(&self) -> bool {
        self.node.store().wants_image.get()
    }

    fn offer_image(&mut self, image: TableImage) {
        let index = image.applied();
        let store = self.node.mut_store();
        store.wants_image.set(false);
        if let Some(term) = store.log.term(index) {
            store.offer = Some(SnapshotMeta { index, term, members: self.members.clone() });
            self.offer = Some((Arc::new(image), 0));
        }
    }

    fn begin_snapshot(&mut self, image: TableImage) -> Result<(), ReplicaError> {
        let index = image.applied();
        let log = &mut self.node.mut_store().log;
        let term = log.term(index).ok_or(ReplicaError::SnapshotBehindLog { index })?;
        let meta = SnapshotMeta { index, term, members: self.members.clone() };
        Ok(log.begin_snapshot(meta, image)?)
    }

    fn log(&self) -> &dyn LogStore {
        &*self.node.store().log
    }

    fn log_mut(&mut self) -> &mut dyn LogStore {
        &mut *self.node.mut_store().log
    }

    fn defer_entries(&mut self, defers: bool) -> Result<(), ReplicaError> {
        if defers {
            self.deferred.get_or_insert_default();
            return Ok(());
        }
        self.deferred.take().into_iter().flatten().try_for_each(|message| self.receive_raft(message))
    }

    fn begin_read(&mut self) -> u64 {
        self.reads.begin()
    }

    fn read_index(&self, request: u64) -> Option<u64> {
        self.reads.index(request)
    }

    fn members_index(&self) -> u64 {
        self.members_index
    }
}

impl fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, members, .. } = self;
        let (id, term) = (node.raft.id, node.raft.term);
        f.debug_struct("RaftGroup").field("id", &id).field("term", &term).field("members", members).finish()
    }
}

impl From<LogError> for ReplicaError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}
