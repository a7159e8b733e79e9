//! The driver of the session table: proposals in, verdicts and effects out, in order.
//!
//! ```text
//!  propose --> Batcher --> Consensus --> log (fdatasync) --> Table::apply --> Output
//!                             ^  |
//!                        peers, by Transport
//! ```
//!
//! One thread owns a [`Replica`]. It takes what proposals there are, calls [`Replica::advance`], which returns when
//! they are durable and judged, and hands the outputs out. A single node is a group of one and goes the same way.
//!
//! A thread that must not pause for long calls [`Replica::exchange`] and [`Replica::apply_next`] instead, and so keeps Raft running while
//! committed entries wait to be applied.
//!
//! A proposal can vanish (its leader died, or a message was lost). After `limits::BATCH_PATIENCE_TICKS` the next batch
//! goes out; a verdict that comes late is still given. When it is no longer waited for, [`Output::Unanswered`] says
//! so. The proposer must then resubmit it. Only after an election does the replica repeat the changes of tunnels by itself.

mod batcher;
mod compaction;
mod consensus;
mod lineage;
mod members;
#[cfg(holdfast_next)]
mod next;
mod proposing;
mod raft_group;
mod recover;
mod repair;
mod store;
mod succession;
mod transfer;
mod version;

#[cfg(test)]
mod group_tests;
#[cfg(test)]
mod recover_tests;
#[cfg(test)]
mod test_net;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use prost::Message;

use crate::ids::NodeId;

pub use batcher::{Batcher, ProposeError};
pub use consensus::{Committed, Consensus, Leadership, NoTransport, Transport};
pub use lineage::{Lineage, is_fresh};
pub use members::{MemberChange, Members, MembersError, Progress, TransferError};
pub use recover::{Others, RecoverError, Survivor};
pub use repair::{Repair, RepairError};
pub use version::VersionCeiling;

use self::batcher::Queue;
use self::compaction::Compaction;
use self::proposing::InFlight;
use self::raft_group::RaftGroup;
use crate::commands::extended_command::Kind;
use crate::commands::{Command, ExtendedBatch, ExtendedCommand, Tick};
use crate::limits::{
    BATCH_COMMANDS_MAX, CLOCKS_DIFFER_S, COMMAND_VERSION, MAINTENANCE_TICKS, TABLE_TIME_STEP_MS,
    UNAPPLIED_MAX,
};
use crate::log::{LogError, LogSizes, LogStore, Recovery};
use crate::table::{Effect, Restore, RestoreError, Table, Verdict};
use crate::timers::Timers;

/// Who this replica is.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// This node; not 0.
    pub node_id: NodeId,
    /// The first members of the group, this node among them; none: the node joins a group that exists, which has to add
    /// it. Read only when the log is new; see [`Replica::members`] for what the log says.
    pub members: Vec<NodeId>,
    /// A number that no earlier process of this node used: it tells our batches from those of our past.
    pub boot: u64,
}

impl ReplicaConfig {
    /// A group of one.
    pub fn single(node_id: NodeId, boot: u64) -> Self {
        Self {
            node_id,
            members: vec![node_id],
            boot,
        }
    }
}

/// What the replica has to say, in order. The effects of a batch precede its verdicts.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// The answer to a proposal.
    Verdict {
        /// As given to `propose`.
        token: u64,
        /// What became of it.
        verdict: Verdict,
    },
    /// Nobody knows whether the proposal will be judged; its verdict is no longer waited for.
    Unanswered {
        /// As given to `propose`.
        token: u64,
    },
    /// The table changed.
    Effect(Effect),
    /// The group has other members now. An exchange of several ends with the second of these.
    Members(Members),
    /// A snapshot was written up to this index, and the log in front of it dropped.
    SnapshotTaken {
        /// The last index in it.
        index: u64,
    },
    /// No snapshot could be written; the log goes on without.
    SnapshotFailed {
        /// Why.
        reason: String,
    },
}

/// An error of the replica. All are final: the process has to end and start again.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The log failed.
    #[error(transparent)]
    Log(LogError),
    /// Raft found its own rules broken.
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
    /// A snapshot is no table.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The leader knows that this node had entries which its log does not hold.
    #[error(
        "the log ends at entry {last}, but this node acknowledged entry {acknowledged}: its disk was lost or \
         restored from an older copy. The node cannot rejoin under this ID; remove it with \"holdfast \
         cluster remove\" on another member, empty its data directory, and add it as a new member with a new \
         ID and [cluster] join = true"
    )]
    EntriesLost {
        /// The last entry of the log.
        last: u64,
        /// What the leader has.
        acknowledged: u64,
    },
    /// Another member belongs to the cluster as it was recovered without this node.
    #[error(
        "node {by} reports that the cluster was recovered without this node, so this node's data is obsolete \
         and the node must not keep running. With [cluster] join = true or automatic = true, its next start \
         moves the data aside; with join, then run \"holdfast cluster add\" on node {by}"
    )]
    Superseded {
        /// Who says so.
        by: NodeId,
    },
    /// A committed entry cannot be decoded.
    #[error("cannot decode log entry {index}: {error}")]
    Entry {
        /// The entry.
        index: u64,
        /// Why.
        error: prost::DecodeError,
    },
    /// A committed entry was proposed by a newer program.
    #[error(
        "the cluster uses version {found} of the session table (log entry {index}), but this Holdfast \
         supports versions up to {COMMAND_VERSION}; upgrade this node to a release that supports version \
         {found}"
    )]
    NewerCommands {
        /// The entry.
        index: u64,
        /// Its version.
        found: u32,
    },
    /// A snapshot was asked for an index that the log no longer has.
    #[error("the Raft log has no term for snapshot index {index}")]
    SnapshotBehindLog {
        /// The index.
        index: u64,
    },
}

/// One node's copy of the session table, with consensus and log beneath it.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    table: Table,
    consensus: Box<dyn Consensus>,
    /// Commands without a token are the replica's own.
    batcher: Queue<Option<u64>>,
    /// Oldest first. Only the newest may still hold up the next.
    unjudged: VecDeque<InFlight>,
    sequence: u64,
    /// Committed, and not applied yet.
    unapplied: VecDeque<Committed>,
    outputs: VecDeque<Output>,
    /// See [`Self::take_fenced`].
    fenced: Vec<NodeId>,
    /// See [`Self::set_needed_timeout`].
    needed_timeout: Duration,
    /// Progress towards Raft's next tick, which is due when this reaches the failure timeout.
    pace: Duration,
    /// When the leader last proposed table time.
    ticked: Option<Duration>,
    ticks: u32,
    compaction: Compaction,
    ceiling: VersionCeiling,
    /// From [`Self::sync_log`]; the next [`Self::exchange`] returns it.
    sync_error: Option<LogError>,
}

/// Who a message says it is from, whatever else it says; `None` if it is none. Who knows whence it came compares.
pub fn sender(message: &[u8]) -> Option<NodeId> {
    /// An `Envelope` of peer.proto without what is long.
    #[derive(prost::Message)]
    struct Head {
        #[prost(uint64, tag = "1")]
        from: u64,
    }
    let head = <Head as prost::Message>::decode(message).ok()?;
    Some(NodeId::new(head.from))
}

impl Replica {
    /// Opens a group of one over a log. The table is complete on return, and proposals may follow at once.
    pub fn open(
        config: ReplicaConfig,
        log: impl LogStore + 'static,
    ) -> Result<(Self, Recovery), ReplicaError> {
        Self::open_with(config, log, NoTransport)
    }

    /// Opens a member of a group. The table is as far as this node knows it to be committed.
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
            table.generation(),
            &mut committed,
        )?;
        let mut replica = Self {
            config,
            table,
            consensus: Box::new(consensus),
            batcher: Queue::default(),
            unjudged: VecDeque::new(),
            sequence: 0,
            unapplied: committed.into(),
            outputs: VecDeque::new(),
            fenced: Vec::new(),
            needed_timeout: Duration::ZERO,
            pace: Duration::ZERO,
            ticked: None,
            ticks: 0,
            compaction: Compaction::default(),
            ceiling: VersionCeiling::default(),
            sync_error: None,
        };
        while replica.apply_next()? {
            // The caller begins with the table. Effects that stayed would keep every replaced row in memory.
            replica.outputs.clear();
        }
        Ok((replica, recovery))
    }

    /// Queues a command; its verdict comes with `token`. Call `advance` when all that is at hand is queued.
    pub fn propose(&mut self, token: u64, command: Command) -> Result<(), ProposeError> {
        self.propose_extended(token, command.into())
    }

    /// Like [`Self::propose`], for a command of any table version.
    pub fn propose_extended(&mut self, token: u64, command: ExtendedCommand) -> Result<(), ProposeError> {
        // A member of an earlier release would skip the extensions and accept the rest, so they must not enter the log.
        if let Err(refusal) = self.table.check_extensions(&command) {
            let verdict = Verdict::Refused(refusal);
            self.outputs.push_back(Output::Verdict { token, verdict });
            return Ok(());
        }
        // A new cluster gets even shares only if its table has left version 1 by then.
        if matches!(&command.kind, Some(Kind::Assign(assign)) if assign.from == NodeId::NONE.get()) {
            self.raise_version();
        }
        let weight = batcher::weight(&self.table, &command);
        self.batcher.push_weighted(Some(token), command, weight)
    }

    /// 10 ms have passed. `now` is this process' monotonic clock, `unix` the wall clock since 1970.
    pub fn tick(&mut self, now: Duration, unix: Duration) -> Result<(), ReplicaError> {
        self.tick_consensus();
        self.forget_vanished();
        self.compaction.tick();
        self.advance_time(now, unix);
        self.ticks = self.ticks.wrapping_add(1);
        if self.ticks.is_multiple_of(MAINTENANCE_TICKS) {
            self.consensus.log_mut().maintain()?;
            self.raise_version();
        }
        Ok(())
    }

    /// Slows elections down as if the table had this failure timeout already. Members that are far apart could otherwise not elect the leader
    /// that changes the timers. Safety does not depend on Raft's timers.
    pub fn set_needed_timeout(&mut self, timeout: Duration) {
        self.needed_timeout = timeout.min(Timers::TIMEOUT_MAX);
    }

    /// Limits the log entries that this node proposes to so many commands, up to [`BATCH_COMMANDS_MAX`]. An urgent command
    /// overtakes those that wait, but not those in an entry.
    pub fn set_entry_capacity(&mut self, commands: usize) {
        self.batcher.capacity = commands.clamp(1, BATCH_COMMANDS_MAX);
    }

    /// Takes a message from another member. What is undecodable, makes no sense or comes from a node that is no member
    /// any more is dropped and counted; an error is final.
    pub fn receive(&mut self, message: &[u8]) -> Result<(), ReplicaError> {
        self.consensus.receive(message)
    }

    /// Proposes one batch if none is in flight, makes durable what must be and applies what is committed.
    pub fn advance(&mut self) -> Result<(), ReplicaError> {
        self.exchange()?;
        while self.apply_next()? {}
        self.serve_snapshots()
    }

    /// The first part of [`Self::advance`]: proposes, writes and sends. What is committed waits for [`Self::apply_next`].
    pub fn exchange(&mut self) -> Result<(), ReplicaError> {
        if let Some(error) = self.sync_error.take() {
            return Err(error.into());
        }
        if self.unapplied.len() >= UNAPPLIED_MAX {
            return Ok(());
        }
        self.propose_batch();
        let mut committed = Vec::new();
        self.consensus.advance(&mut committed)?;
        self.unapplied.extend(committed);
        Ok(())
    }

    /// Applies one committed entry. Returns `false` if none waits.
    pub fn apply_next(&mut self) -> Result<bool, ReplicaError> {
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

    /// The last part of [`Self::advance`]: starts and finishes snapshots. Does nothing while entries wait, because a snapshot must contain
    /// everything that Raft has committed here.
    pub fn serve_snapshots(&mut self) -> Result<(), ReplicaError> {
        if !self.unapplied.is_empty() {
            return Ok(());
        }
        if self.consensus.wants_image() {
            self.consensus.offer_image(self.table.image());
        }
        self.keep_snapshots()
    }

    /// Whether nothing can be proposed, applied or handed out before the next input.
    pub fn is_idle(&self) -> bool {
        !self.has_work() && self.unapplied.is_empty() && self.outputs.is_empty()
    }

    /// Whether commands wait that the next `advance` would propose.
    pub fn has_work(&self) -> bool {
        !self.batcher.is_empty() && self.may_propose()
    }

    /// Commands that wait to be proposed.
    pub fn waiting(&self) -> usize {
        self.batcher.len()
    }

    /// The next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// From now on the table gives an address to whoever asks for it: a mistake, for the simulation to find.
    pub fn leave_addresses_unchecked(&mut self) {
        self.table.leave_addresses_unchecked(true);
    }

    /// The table as far as it is applied here.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Who leads the group.
    pub fn leadership(&self) -> Leadership {
        self.consensus.leadership()
    }

    /// Who belongs to the group. Right after opening: as the log has it, which the configuration may contradict.
    pub fn members(&self) -> Members {
        self.consensus.members()
    }

    /// Which cluster this node belongs to.
    pub fn lineage(&self) -> Lineage {
        self.consensus.lineage()
    }

    /// Proposes other members; [`Output::Members`] comes when it is decided. Only the leader can.
    pub fn propose_members(&mut self, changes: &[MemberChange]) -> Result<(), MembersError> {
        self.consensus.propose_members(changes)
    }

    /// Asks another voter to take the lead, as soon as it has the whole log. Given up after 200 ms; `leadership` tells.
    /// What is proposed meanwhile waits.
    pub fn transfer_leadership(&mut self, to: NodeId) -> Result<(), TransferError> {
        self.consensus.transfer_leadership(to)
    }

    /// How far the members are, by id. Empty unless this node leads.
    pub fn progress(&self) -> Vec<Progress> {
        self.consensus.progress()
    }

    /// The last log entry known here to be decided.
    pub fn commit_index(&self) -> u64 {
        self.consensus.commit_index()
    }

    /// Whether the table holds all that the group had decided when this process first reached its leader. It stays so.
    pub fn is_caught_up(&self) -> bool {
        let at = self.consensus.caught_up_at();
        at.is_some_and(|index| self.table.applied() >= index)
    }

    /// Something sent to a member did not arrive, so that it is sent again sooner.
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

    /// Whether the disk is full and the log lives on its reserve: new calls are to be refused, loudly.
    pub fn reserve_in_use(&self) -> bool {
        self.consensus.log().reserve_in_use()
    }

    /// What the log takes.
    pub fn log_sizes(&self) -> LogSizes {
        self.consensus.log().sizes()
    }

    /// Raft's timers are set for the shortest failure timeout, so it gets fewer ticks with a longer one.
    fn tick_consensus(&mut self) {
        let timeout = self.table.timers().timeout().max(self.needed_timeout);
        self.pace += Timers::TIMEOUT_MIN;
        if self.pace >= timeout {
            self.pace = (self.pace - timeout).min(Timers::TIMEOUT_MIN);
            self.consensus.tick();
        }
    }

    /// The nodes whose groups the leader has reassigned in the last batch that was applied. It has waited for their leases
    /// to end first, which is not so for a planned handover.
    pub fn take_fenced(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.fenced)
    }

    fn apply(&mut self, index: u64, data: &[u8]) -> Result<(), ReplicaError> {
        let batch = decode_batch(index, data)?;
        let ours = (batch.origin, batch.boot) == (self.config.node_id.get(), self.config.boot);
        let sequence = batch.sequence;
        let mut effects = Vec::new();
        let judged_down = |(at, command): (usize, &ExtendedCommand)| match &command.kind {
            Some(crate::commands::extended_command::Kind::Assign(assign)) if assign.term != 0 => {
                Some((at, NodeId::new(assign.from)))
            }
            _ => None,
        };
        let assigns: Vec<_> = batch
            .commands
            .iter()
            .enumerate()
            .filter_map(judged_down)
            .collect();
        let verdicts = self.table.apply_extended(index, batch, &mut effects);
        let accepted = assigns.into_iter().filter(|(at, _)| verdicts[*at].is_accepted());
        self.fenced = accepted.map(|(_, node)| node).collect();
        self.outputs.extend(effects.into_iter().map(Output::Effect));
        let judged = self
            .unjudged
            .iter()
            .position(|batch| ours && batch.sequence == sequence);
        if let Some(batch) = judged.and_then(|position| self.unjudged.remove(position)) {
            let answers = batch.tokens.into_iter().zip(verdicts);
            self.outputs.extend(
                answers.filter_map(|(token, verdict)| token.map(|token| Output::Verdict { token, verdict })),
            );
        }
        Ok(())
    }

    /// The leader moves table time on by what its own clock has counted since its last step. Its first tick says how long nobody has led.
    fn advance_time(&mut self, now: Duration, unix: Duration) {
        if !self.leadership().is_self {
            self.ticked = None;
            return;
        }
        let Some(last) = self.ticked else {
            // What is not applied yet may hold later ticks.
            if self.is_caught_up() {
                self.tell_time(now, unix, 0, self.missed_ms(unix));
                self.raise_version();
            }
            return;
        };
        let passed = u64::try_from(now.saturating_sub(last).as_millis()).unwrap_or(u64::MAX);
        if passed >= TABLE_TIME_STEP_MS {
            self.tell_time(now, unix, passed, 0);
        }
    }

    /// For how long nobody has led, by the wall clocks. Those of two nodes may differ by as much as an election takes.
    fn missed_ms(&self, unix: Duration) -> u64 {
        let missed_s = match self.table.unix_s() {
            0 => 0,
            last_s => unix.as_secs().saturating_sub(last_s),
        };
        let counts = self.members().voters.len() <= 1 || missed_s >= CLOCKS_DIFFER_S;
        if counts { missed_s * 1_000 } else { 0 }
    }

    fn tell_time(&mut self, now: Duration, unix: Duration, passed_ms: u64, missed_ms: u64) {
        let tick = Tick {
            now_ms: self.table.now_ms().saturating_add(passed_ms),
            unix_s: unix.as_secs(),
            missed_ms,
        };
        // Where the queue is full the next tick finds room.
        if self.batcher.push(None, tick.into()).is_ok() {
            self.ticked = Some(now);
        }
    }

    fn keep_snapshots(&mut self) -> Result<(), ReplicaError> {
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

/// What an entry holds, if this program can apply it.
fn decode_batch(index: u64, data: &[u8]) -> Result<ExtendedBatch, ReplicaError> {
    let batch = ExtendedBatch::decode(data).map_err(|error| ReplicaError::Entry { index, error })?;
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
