//! Replicates the session table with Raft: takes proposed commands, and returns their results and effects in
//! order.
//!
//! ```text
//!  propose --> queue --> Consensus --> log (fdatasync) --> Table::apply --> Output
//!                             ^  |
//!                        peers, by Transport
//! ```
//!
//! One thread owns a [`Replica`]. The thread queues the available proposals, calls [`Replica::advance`] to
//! persist them and apply what is committed, and then dispatches the outputs. A standalone node is a cluster
//! of one and uses the same code path.
//!
//! A thread that must not pause for long calls [`Replica::exchange`] and [`Replica::apply_next`] instead, and
//! so keeps Raft running while committed entries wait to be applied.
//!
//! A proposal can be lost if the leader dies or a message is dropped. After `limits::BATCH_TIMEOUT_TICKS`,
//! the replica sends the next batch, but still delivers a late result. When it stops waiting, it emits
//! [`Output::Unanswered`], and the proposer must resubmit the command. The replica resubmits tunnel changes
//! automatically only after an election.

mod batcher;
mod consensus;
mod erasure;
mod leadership_transfer;
mod lineage;
mod linearizable_reads;
mod members;
#[cfg(holdfast_next)]
mod next_release;
mod proposing;
mod raft_group;
mod raft_storage;
mod recover;
mod repair;
mod snapshot_transfer;
mod table_version;

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod lag_tests;
#[cfg(test)]
mod recover_tests;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use prost::Message;

use crate::ids::NodeId;

pub use batcher::ProposeError;
pub use consensus::{Committed, Consensus, Transport};
pub(crate) use consensus::{Leadership, NoTransport};
pub use lineage::{Lineage, is_fresh};
pub use linearizable_reads::PendingRead;
pub(crate) use members::TransferError;
pub use members::{MemberChange, Members, MembersError, Progress};
pub(crate) use recover::RecoverError;
pub use recover::{CAUSE_KEYS_OUTDATED, Others, Survivor};
pub use repair::{Repair, RepairError};
pub use table_version::VersionCeiling;

use self::batcher::CommandQueue;
use self::erasure::Compaction;
use self::proposing::InFlightBatch;
use self::raft_group::RaftGroup;
use crate::commands::command::Kind;
use crate::commands::{Command, CommandBatch, Tick};
use crate::failure_timeout_and_lease::Timers;
use crate::limits::{
    BATCH_COMMANDS_MAX, CLOCKS_DIFFER_S, COMMAND_VERSION, MAINTENANCE_TICKS, TABLE_TIME_STEP_MS,
    UNAPPLIED_MAX,
};
use crate::log::{LogError, LogSizes, LogStore, Recovery};
use crate::table::{ApplyResult, Effect, Restore, RestoreError, Table};

/// The identity and initial membership of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// This node's ID. Must not be 0.
    pub node_id: NodeId,
    /// The initial members, including this node. If empty, the node waits for an existing cluster to add it.
    /// Used only when the log is new; [`Replica::members`] returns the stored membership.
    pub members: Vec<NodeId>,
    /// A number that no earlier process of this node has used. It distinguishes this process's batches from
    /// theirs.
    pub boot: u64,
}

impl ReplicaConfig {
    /// Returns the configuration of a standalone node.
    pub fn single(node_id: NodeId, boot: u64) -> Self {
        Self { node_id, members: vec![node_id], boot }
    }
}

/// An event from the replica. Events are ordered: the table changes (effects) of a batch come before the
/// results of its proposals.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// The result of a proposal.
    Applied {
        /// The token that was passed to `propose`.
        token: u64,
        /// Whether the table accepted the command.
        result: ApplyResult,
    },
    /// The replica has stopped waiting for the proposal's result. The command may or may not be applied.
    Unanswered {
        /// The token that was passed to `propose`.
        token: u64,
    },
    /// The table changed.
    Effect(Effect),
    /// The membership changed. A change of several members emits this twice, and is complete with the second
    /// event.
    Members(Members),
    /// A snapshot was written, and the log entries that it covers were deleted.
    SnapshotTaken {
        /// The last log index in the snapshot.
        index: u64,
    },
    /// Writing a snapshot failed. The log remains usable.
    SnapshotFailed {
        /// The error message.
        reason: String,
    },
}

/// An error of the replica. All are fatal: the process must restart.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The log failed.
    #[error(transparent)]
    Log(LogError),
    /// The `raft` crate reported an error, such as a violated invariant.
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
    /// A snapshot does not contain a valid table.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The local log lacks entries that this node has acknowledged to the leader.
    #[error(
        "the log ends at entry {last}, but this node acknowledged entry {acknowledged}: its disk was lost or \
         restored from an older copy. The node cannot rejoin under this ID; remove it with \"holdfast \
         cluster remove\" on another member, empty its data directory, and add it as a new member with a new \
         ID and [cluster] join = true"
    )]
    EntriesLost {
        /// The last index in the local log.
        last: u64,
        /// The index that this node has acknowledged, according to the leader.
        acknowledged: u64,
    },
    /// The cluster was recovered without this node, so the node's data is obsolete.
    #[error(
        "node {by} reports that the cluster was recovered without this node, so this node's data is obsolete \
         and the node must not keep running. With [cluster] join = true or automatic = true, its next start \
         moves the data aside; with join, then run \"holdfast cluster add\" on node {by}"
    )]
    Superseded {
        /// The member that reported the newer cluster generation.
        by: NodeId,
    },
    /// A committed entry cannot be decoded.
    #[error("cannot decode log entry {index}: {error}")]
    Entry {
        /// The entry's log index.
        index: u64,
        /// The decoding error.
        error: prost::DecodeError,
    },
    /// A committed entry needs a newer table version than this binary supports.
    #[error(
        "the cluster uses version {found} of the session table (log entry {index}), but this Holdfast \
         supports versions up to {COMMAND_VERSION}; upgrade this node to a release that supports version \
         {found}"
    )]
    NewerCommands {
        /// The entry's log index.
        index: u64,
        /// The table version that the entry needs.
        found: u32,
    },
    /// A snapshot was requested at an index that the log no longer has.
    #[error("the Raft log has no term for snapshot index {index}")]
    SnapshotBehindLog {
        /// The index.
        index: u64,
    },
}

/// One node's copy of the session table, together with its Raft state and log.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    table: Table,
    consensus: Box<dyn Consensus>,
    /// Commands waiting to be proposed. Those without a token come from the replica itself.
    batcher: CommandQueue<Option<u64>>,
    /// Proposed batches that await their result, oldest first. Only the newest can delay the next batch.
    in_flight: VecDeque<InFlightBatch>,
    sequence: u64,
    /// Committed, and not applied yet.
    unapplied: VecDeque<Committed>,
    outputs: VecDeque<Output>,
    /// The applied index at the last time that `outputs` was empty.
    delivered: u64,
    /// The nodes that lost their tunnel groups through a failover; see [`Self::take_fenced`].
    fenced: Vec<NodeId>,
    /// The failure timeout that the members need, which slows elections down; see
    /// [`Self::set_needed_timeout`].
    needed_timeout: Duration,
    /// An accumulator that slows Raft's timers down. Each local tick adds the shortest failure timeout, and
    /// Raft ticks when the sum reaches the current one.
    pace: Duration,
    /// When this node, as leader, last proposed a `Tick` to advance the replicated clock.
    ticked: Option<Duration>,
    ticks: u32,
    /// Ticks without a leader since the queued moves last expired; see [`Self::expire_moves`].
    leaderless_ticks: u32,
    compaction: Compaction,
    ceiling: VersionCeiling,
    /// An error from [`Self::sync_log`], which the next [`Self::exchange`] returns.
    sync_error: Option<LogError>,
}

/// Returns the sender that a message claims, without decoding the rest, or `None` if it is malformed. The
/// transport should compare this with the actual sender.
pub fn sender(message: &[u8]) -> Option<NodeId> {
    /// The `from` field of an `Envelope` (peer.proto), without the payload.
    #[derive(prost::Message)]
    struct EnvelopeSender {
        #[prost(uint64, tag = "1")]
        from: u64,
    }
    let head = <EnvelopeSender as prost::Message>::decode(message).ok()?;
    Some(NodeId::new(head.from))
}

/// Returns whether a message is a heartbeat, a vote request or a reply to one of them. These are small, and their delay
/// causes or prolongs an election, so a transport may send them over several paths.
pub fn is_election_message(message: &[u8]) -> bool {
    use raft::eraftpb::MessageType as Type;
    /// The type of a Raft message, without its entries.
    #[derive(prost::Message)]
    struct Head {
        #[prost(int32, tag = "1")]
        kind: i32,
    }
    let Ok(Some(crate::peer::envelope::Kind::Raft(raft))) =
        crate::peer::Envelope::decode(message).map(|it| it.kind)
    else {
        return false;
    };
    let requests = [Type::MsgHeartbeat, Type::MsgRequestPreVote, Type::MsgRequestVote];
    let replies = [Type::MsgHeartbeatResponse, Type::MsgRequestPreVoteResponse, Type::MsgRequestVoteResponse];
    Head::decode(raft.as_slice())
        .is_ok_and(|head| requests.iter().chain(&replies).any(|it| *it as i32 == head.kind))
}

impl Replica {
    /// Opens the replica of a standalone node. On return, the table is complete and accepts proposals.
    pub fn open(
        config: ReplicaConfig,
        log: impl LogStore + 'static,
    ) -> Result<(Self, Recovery), ReplicaError> {
        Self::open_with(config, log, NoTransport)
    }

    /// Opens the replica of a cluster member. The table is replayed up to the locally stored commit index.
    pub fn open_with(
        config: ReplicaConfig,
        mut log: impl LogStore + 'static,
        transport: impl Transport + 'static,
    ) -> Result<(Self, Recovery), ReplicaError> {
        let members = raft::eraftpb::ConfState {
            voters: config.members.iter().map(|member| member.get()).collect(),
            ..Default::default()
        };
        log.bootstrap(config.node_id.get(), &members)?;
        let recovery = log.recovery().clone();
        let table = read_table(&log)?;
        let mut committed = Vec::new();
        let consensus = RaftGroup::start(
            &config,
            Box::new(log),
            Box::new(transport),
            table.recovery_id(),
            &mut committed,
        )?;
        let mut replica = Self {
            config,
            table,
            consensus: Box::new(consensus),
            batcher: CommandQueue::default(),
            in_flight: VecDeque::new(),
            sequence: 0,
            unapplied: committed.into(),
            outputs: VecDeque::new(),
            delivered: 0,
            fenced: Vec::new(),
            needed_timeout: Duration::ZERO,
            pace: Duration::ZERO,
            ticked: None,
            ticks: 0,
            leaderless_ticks: 0,
            compaction: Compaction::default(),
            ceiling: VersionCeiling::default(),
            sync_error: None,
        };
        while replica.apply_next()? {
            // The caller starts from the finished table. Keeping the effects would hold every replaced row in
            // memory.
            while replica.poll_output().is_some() {}
        }
        Ok((replica, recovery))
    }

    /// Queues a command. Its result will carry `token`. Call `advance` after queuing all available commands.
    pub fn propose(&mut self, token: u64, command: Command) -> Result<(), ProposeError> {
        // A new cluster distributes its groups evenly only if the table version is raised before the first
        // `Assign`.
        if matches!(&command.kind, Some(Kind::Assign(assign)) if assign.from == NodeId::NONE.get()) {
            self.raise_version();
        }
        let weight = batcher::weight(&self.table, &command);
        self.batcher.push_weighted(Some(token), command, weight)
    }

    /// Advances the timers. Call this every 10 ms. `now` is the monotonic clock, and `unix` is the wall clock
    /// since 1970.
    pub fn tick(&mut self, now: Duration, unix: Duration) -> Result<(), ReplicaError> {
        self.tick_consensus();
        self.expire_lost_batches();
        self.expire_moves();
        self.compaction.tick();
        self.advance_time(now, unix);
        self.ticks = self.ticks.wrapping_add(1);
        if self.ticks.is_multiple_of(MAINTENANCE_TICKS) {
            self.consensus.log_mut().maintain()?;
            self.raise_version();
        }
        Ok(())
    }

    /// Slows elections down as if the cluster already used this failure timeout. Only a leader can change the
    /// stored timeout, and members that are far apart could otherwise never elect one. Safety does not depend
    /// on Raft's timers.
    pub fn set_needed_timeout(&mut self, timeout: Duration) {
        self.needed_timeout = timeout.min(Timers::TIMEOUT_MAX);
    }

    /// Sets the maximum number of commands per proposed log entry, up to [`BATCH_COMMANDS_MAX`]. An urgent
    /// command overtakes queued commands, but not those that are already in an entry.
    pub fn set_entry_capacity(&mut self, commands: usize) {
        self.batcher.capacity = commands.clamp(1, BATCH_COMMANDS_MAX);
    }

    /// Handles a message from another member. Invalid messages, and those from removed nodes, are dropped and
    /// counted. An error is fatal.
    pub fn receive(&mut self, message: &[u8]) -> Result<(), ReplicaError> {
        self.consensus.receive(message)
    }

    /// Proposes one batch if none is in flight, persists new Raft state and applies the committed entries.
    pub fn advance(&mut self) -> Result<(), ReplicaError> {
        self.exchange()?;
        while self.apply_next()? {}
        self.serve_snapshots()
    }

    /// Runs the first part of [`Self::advance`]: proposes, writes and sends. Committed entries are queued for
    /// [`Self::apply_next`].
    pub fn exchange(&mut self) -> Result<(), ReplicaError> {
        if let Some(error) = self.sync_error.take() {
            return Err(error.into());
        }
        let is_backlog_full = self.unapplied.len() >= UNAPPLIED_MAX;
        self.consensus.defer_entries(is_backlog_full)?;
        if !is_backlog_full {
            self.propose_batch();
        }
        let mut committed = Vec::new();
        self.consensus.advance(&mut committed)?;
        self.unapplied.extend(committed);
        Ok(())
    }

    /// Applies one committed entry. Returns `false` if there is none.
    pub fn apply_next(&mut self) -> Result<bool, ReplicaError> {
        self.delivered = self.delivered_index();
        match self.unapplied.pop_front() {
            None => return Ok(false),
            Some(Committed::Entry { index, data }) if data.is_empty() => self.table.skip_to(index),
            Some(Committed::Entry { index, data }) => self.apply(index, &data)?,
            Some(Committed::Table(table)) => {
                let unchecked = self.table.leaves_addresses_unchecked();
                self.table = *table;
                self.table.leave_addresses_unchecked(unchecked);
                self.outputs.push_back(Output::Effect(Effect::TableReplaced));
            }
            Some(Committed::Members(members)) => self.outputs.push_back(Output::Members(members)),
        }
        Ok(true)
    }

    /// The last part of [`Self::advance`]: starts and finishes snapshots. Does nothing while entries wait,
    /// because a snapshot must contain everything that Raft has committed here.
    pub fn serve_snapshots(&mut self) -> Result<(), ReplicaError> {
        if !self.unapplied.is_empty() {
            return Ok(());
        }
        if self.consensus.wants_image() {
            self.consensus.offer_image(self.table.image());
        }
        self.poll_snapshots()
    }

    /// Returns whether there is nothing to propose, apply or output before the next input.
    pub fn is_idle(&self) -> bool {
        !self.has_work() && self.unapplied.is_empty() && self.outputs.is_empty()
    }

    /// Returns whether the next `advance` would propose queued commands.
    pub fn has_work(&self) -> bool {
        !self.batcher.is_empty() && self.may_propose()
    }

    /// Returns the number of commands waiting to be proposed.
    pub fn waiting(&self) -> usize {
        self.batcher.len()
    }

    /// The next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Disables the table's check for address conflicts. The simulation must detect this planted bug.
    pub fn leave_addresses_unchecked(&mut self) {
        self.table.leave_addresses_unchecked(true);
    }

    /// Returns the table with all locally applied entries.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Returns the current term and leader.
    pub fn leadership(&self) -> Leadership {
        self.consensus.leadership()
    }

    /// Returns the cluster's members. They come from the log, and may differ from the configuration.
    pub fn members(&self) -> Members {
        self.consensus.members()
    }

    /// Returns the cluster generation that this node belongs to. Each recovery without a quorum starts a new
    /// one.
    pub fn lineage(&self) -> Lineage {
        self.consensus.lineage()
    }

    /// Proposes a membership change. [`Output::Members`] follows when it is committed. Only the leader can do
    /// this.
    pub fn propose_members(&mut self, changes: &[MemberChange]) -> Result<(), MembersError> {
        self.consensus.propose_members(changes)
    }

    /// Transfers the leadership to another voter as soon as that voter has the whole log. The attempt times
    /// out after 200 ms; check `leadership` for the result. Proposals stay queued meanwhile.
    pub fn transfer_leadership(&mut self, to: NodeId) -> Result<(), TransferError> {
        self.consensus.transfer_leadership(to)
    }

    /// Returns each member's replication progress, sorted by ID. Empty unless this node is the leader.
    pub fn progress(&self) -> Vec<Progress> {
        self.consensus.progress()
    }

    /// Returns the local commit index.
    pub fn commit_index(&self) -> u64 {
        self.consensus.commit_index()
    }

    /// Returns whether the table has all entries that were committed when this process first reached a
    /// leader. Once true, it stays true.
    pub fn is_caught_up(&self) -> bool {
        let at = self.consensus.caught_up_at();
        at.is_some_and(|index| self.table.applied() >= index)
    }

    /// Reports that a message to a member was not delivered, so that Raft resends it sooner.
    pub fn report_unreachable(&mut self, id: NodeId) {
        self.consensus.report_unreachable(id);
    }

    /// Messages dropped by `receive`, since the process started.
    pub fn messages_dropped(&self) -> u64 {
        self.consensus.messages_dropped()
    }

    /// The last index in the log, applied or not.
    pub fn last_index(&self) -> u64 {
        self.consensus.log().last_index()
    }

    /// Returns whether the disk is full and the log is using its spare segments. The caller must then refuse
    /// new calls and warn the operator.
    pub fn reserve_in_use(&self) -> bool {
        self.consensus.log().reserve_in_use()
    }

    /// Returns the sizes of the log and the snapshot.
    pub fn log_sizes(&self) -> LogSizes {
        self.consensus.log().sizes()
    }

    /// Ticks Raft. Its timers are sized for the shortest failure timeout, so a longer timeout skips some
    /// ticks.
    fn tick_consensus(&mut self) {
        let timeout = self.table.timers().timeout().max(self.needed_timeout);
        self.pace += Timers::TIMEOUT_MIN;
        if self.pace >= timeout {
            self.pace = (self.pace - timeout).min(Timers::TIMEOUT_MIN);
            self.consensus.tick();
        }
    }

    /// Returns the nodes that lost their groups through a failover in the last applied batch. Unlike in a
    /// planned handover, the leader has stopped renewing their leases.
    pub fn take_fenced(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.fenced)
    }

    fn apply(&mut self, index: u64, data: &[u8]) -> Result<(), ReplicaError> {
        let batch = match self.take_own_batch(data) {
            Some(own) => check_version(index, own)?,
            None => decode_batch(index, data)?,
        };
        let ours = (batch.origin, batch.boot) == (self.config.node_id.get(), self.config.boot);
        let sequence = batch.sequence;
        let mut effects = Vec::new();
        let declared_down = |(at, command): (usize, &Command)| match &command.kind {
            Some(crate::commands::command::Kind::Assign(assign)) if assign.term != 0 => {
                Some((at, NodeId::new(assign.from)))
            }
            _ => None,
        };
        let assigns: Vec<_> = batch.commands.iter().enumerate().filter_map(declared_down).collect();
        let results = self.table.apply(index, batch, &mut effects);
        let accepted = assigns.into_iter().filter(|(at, _)| results[*at].is_accepted());
        self.fenced = accepted.map(|(_, node)| node).collect();
        self.outputs.extend(effects.into_iter().map(Output::Effect));
        let completed = self.in_flight.iter().position(|batch| ours && batch.sequence == sequence);
        if let Some(batch) = completed.and_then(|position| self.in_flight.remove(position)) {
            let answers = batch.tokens.into_iter().zip(results);
            self.outputs.extend(
                answers.filter_map(|(token, result)| token.map(|token| Output::Applied { token, result })),
            );
        }
        Ok(())
    }

    /// On the leader, advances the replicated clock by the local time since the last `Tick`. A new leader's
    /// first `Tick` carries the time that the cluster had no leader.
    fn advance_time(&mut self, now: Duration, unix: Duration) {
        if !self.leadership().is_self {
            self.ticked = None;
            return;
        }
        let Some(last) = self.ticked else {
            // Catch up first: unapplied entries may contain later ticks, so the time without a leader would
            // be overestimated.
            if self.is_caught_up() {
                self.propose_tick(now, unix, 0, self.leaderless_ms(unix));
                self.raise_version();
            }
            return;
        };
        let passed = u64::try_from(now.saturating_sub(last).as_millis()).unwrap_or(u64::MAX);
        if passed >= TABLE_TIME_STEP_MS {
            self.propose_tick(now, unix, passed, 0);
        }
    }

    /// Returns how long the cluster had no leader, by the wall clock. With several voters, a short gap is
    /// ignored, because clock skew can be as large as the duration of an election.
    fn leaderless_ms(&self, unix: Duration) -> u64 {
        let missed_s = match self.table.unix_s() {
            0 => 0,
            last_s => unix.as_secs().saturating_sub(last_s),
        };
        let counts = self.members().voters.len() <= 1 || missed_s >= CLOCKS_DIFFER_S;
        if counts { missed_s * 1_000 } else { 0 }
    }

    fn propose_tick(&mut self, now: Duration, unix: Duration, passed_ms: u64, missed_ms: u64) {
        let tick =
            Tick { now_ms: self.table.now_ms().saturating_add(passed_ms), unix_s: unix.as_secs(), missed_ms };
        // If the queue is full, the next tick retries.
        if self.batcher.push(None, tick.into()).is_ok() {
            self.ticked = Some(now);
        }
    }

    fn poll_snapshots(&mut self) -> Result<(), ReplicaError> {
        let finished = self.consensus.log_mut().finish_snapshot()?;
        if let Some(result) = &finished {
            self.compaction.snapshot_ended(result.is_ok());
        }
        match finished {
            Some(Ok(index)) => self.outputs.push_back(Output::SnapshotTaken { index }),
            Some(Err(reason)) => self.outputs.push_back(Output::SnapshotFailed { reason }),
            None => {}
        }
        if self.consensus.log().wants_snapshot() {
            self.consensus.begin_snapshot(self.table.image())?;
        }
        self.advance_compaction()
    }
}

/// Decodes a log entry. Fails if it needs a newer table version than this binary supports.
fn decode_batch(index: u64, data: &[u8]) -> Result<CommandBatch, ReplicaError> {
    let batch = CommandBatch::decode(data).map_err(|error| ReplicaError::Entry { index, error })?;
    check_version(index, batch)
}

fn check_version(index: u64, batch: CommandBatch) -> Result<CommandBatch, ReplicaError> {
    let raised = batch.commands.iter().map(|command| match &command.kind {
        Some(Kind::Raise(raise)) => raise.version,
        _ => 0,
    });
    let found = raised.fold(batch.version, u32::max);
    if found > COMMAND_VERSION {
        return Err(ReplicaError::NewerCommands { index, found });
    }
    Ok(batch)
}

fn read_table(log: &dyn LogStore) -> Result<Table, ReplicaError> {
    if log.snapshot().index == 0 {
        return Ok(Table::new());
    }
    let mut restore = Restore::default();
    log.read_snapshot(&mut |part| restore.part(part))?;
    Ok(restore.finish()?)
}
