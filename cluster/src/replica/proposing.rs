//! Decides when queued commands are proposed as a log entry, and tracks the entries that await their results.

use prost::Message;

use super::{Leadership, Output, Replica, batcher};
use crate::commands::command::Kind;
use crate::commands::{Command, CommandBatch};
use crate::limits::{BATCH_MEMORY_TICKS, BATCH_TIMEOUT_TICKS, BATCHES_UNJUDGED_MAX};
use crate::migrate;
use crate::table::ApplyResult;

/// Ticks of 10 ms between a batch and an extra one with urgent commands.
const EXTRA_BATCH_TICKS: u32 = 5;
/// Ticks of 10 ms for which a `Move` may wait for a leader. It is then reported as unanswered.
const MOVE_TIMEOUT_TICKS: u32 = 200;

/// A proposed batch that has not been applied yet.
#[derive(Debug)]
pub(super) struct InFlightBatch {
    pub(super) sequence: u64,
    pub(super) tokens: Vec<Option<u64>>,
    /// Emptied when the commands are resubmitted after an election.
    commands: Vec<Command>,
    /// The log entry if it has exactly these commands, and the table version in it.
    encoded: Vec<u8>,
    version: u32,
    term: u64,
    ticks: u32,
    /// Whether this is a batch of urgent commands that did not wait for the previous batch; see
    /// [`Replica::may_propose_extra`].
    is_extra: bool,
}

impl Replica {
    /// Returns whether the next batch may be proposed: Raft accepts proposals, and the previous batch is
    /// complete or overdue.
    pub(super) fn may_propose(&self) -> bool {
        let newest = self.in_flight.iter().rfind(|batch| !batch.is_extra);
        newest.is_none_or(|batch| self.is_overdue(batch)) && self.consensus.can_propose()
    }

    /// Returns whether to propose an extra batch of urgent commands. A member that applies entries more
    /// slowly than they are committed gets its results late. Without an extra batch, an urgent command would
    /// wait for that backlog twice: for the earlier batch's result, and for its own.
    fn may_propose_extra(&self) -> bool {
        self.batcher.has_urgent()
            && !self.unapplied.is_empty()
            && self.in_flight.len() < BATCHES_UNJUDGED_MAX
            && self.in_flight.back().is_some_and(|batch| batch.ticks >= EXTRA_BATCH_TICKS)
            && self.consensus.can_propose()
    }

    /// Returns whether a batch may have been lost, for example with its leader. A batch is never overdue
    /// while committed entries wait to be applied, because it may be among them.
    fn is_overdue(&self, batch: &InFlightBatch) -> bool {
        let Leadership { term, is_self, .. } = self.leadership();
        batch.ticks > BATCH_TIMEOUT_TICKS && !(is_self && batch.term == term) && self.unapplied.is_empty()
    }

    pub(super) fn propose_batch(&mut self) {
        self.resubmit_after_election();
        let is_extra = !self.has_work();
        let (tokens, commands) = match is_extra {
            false => self.batcher.take(),
            true if self.may_propose_extra() => self.batcher.take_urgent(),
            true => return,
        };
        let (tokens, commands) = self.drop_stale_assigns(tokens, commands);
        let (tokens, commands, converted) = self.convert_for_table_version(tokens, commands);
        if commands.is_empty() {
            return;
        }
        self.sequence += 1;
        #[cfg(holdfast_next)]
        let commands = super::next_release::set_next_release_field(self.table.version(), commands);
        let batch = CommandBatch {
            version: self.table.version(),
            origin: self.config.node_id.get(),
            boot: self.config.boot,
            sequence: self.sequence,
            commands,
        };
        let is_converted = converted.is_some();
        let encoded = match converted {
            Some(commands) => CommandBatch { commands, ..batch }.encode_to_vec(),
            None => batch.encode_to_vec(),
        };
        // Other members apply what the entry has, so this one must decode a converted entry too.
        let own_entry = if is_converted { Vec::new() } else { encoded.clone() };
        if !self.consensus.propose(encoded) {
            self.batcher.put_back(tokens, batch.commands);
            return;
        }
        self.in_flight.push_back(InFlightBatch {
            sequence: self.sequence,
            term: self.leadership().term,
            ticks: 0,
            tokens,
            commands: batch.commands,
            encoded: own_entry,
            version: batch.version,
            is_extra,
        });
    }

    /// Also returns the commands for the log, if the table's version needs another encoding. A command that it cannot
    /// express is refused.
    fn convert_for_table_version(
        &mut self,
        tokens: Vec<Option<u64>>,
        commands: Vec<Command>,
    ) -> (Vec<Option<u64>>, Vec<Command>, Option<Vec<Command>>) {
        if !self.table.rules().has_v17_rows {
            return (tokens, commands, None);
        }
        let convert =
            |(token, command): (Option<u64>, Command)| match migrate::downgrade(&self.table, command.clone())
            {
                Ok(converted) => Some((token, command, converted)),
                Err(refusal) => {
                    self.outputs.extend(
                        token.map(|token| Output::Applied { token, result: ApplyResult::Refused(refusal) }),
                    );
                    None
                }
            };
        let (tokens, commands, converted) = tokens.into_iter().zip(commands).filter_map(convert).collect();
        (tokens, commands, Some(converted))
    }

    /// Returns the batch from which this node has encoded a log entry, which saves decoding that entry.
    pub(super) fn take_own_batch(&mut self, entry: &[u8]) -> Option<CommandBatch> {
        let mut batches = self.in_flight.iter_mut();
        let own = batches.find(|batch| !batch.commands.is_empty() && batch.encoded == entry)?;
        Some(CommandBatch {
            version: own.version,
            origin: self.config.node_id.get(),
            boot: self.config.boot,
            sequence: own.sequence,
            commands: std::mem::take(&mut own.commands),
        })
    }

    /// Requeues the new tunnels and the changes that a former leader may have lost. They would be proposed again
    /// anyway, but only after seconds on a busy node. The table accepts a duplicate without effect, and the
    /// result is reported for the requeued copy.
    fn resubmit_after_election(&mut self) {
        let term = self.leadership().term;
        let mut lost = Vec::new();
        for batch in self.in_flight.iter_mut().filter(|batch| batch.term < term) {
            for (token, command) in batch.tokens.iter_mut().zip(batch.commands.drain(..)) {
                if matches!(command.kind, Some(Kind::CreateTunnel(_) | Kind::ChangeTunnel(_))) {
                    lost.push((token.take(), command));
                }
            }
        }
        if lost.is_empty() {
            return;
        }
        // The lost changes must precede later changes of the same tunnels.
        lost.extend(self.batcher.take_all());
        self.requeue(lost);
    }

    /// Drops the moves that wait for a leader. A move that outlasted a partition would surprise the operator who
    /// was told that it failed, and its target may have been drained or removed since.
    pub(super) fn expire_moves(&mut self) {
        self.leaderless_ticks = if self.consensus.can_propose() { 0 } else { self.leaderless_ticks + 1 };
        if self.leaderless_ticks < MOVE_TIMEOUT_TICKS {
            return;
        }
        self.leaderless_ticks = 0;
        let waiting = self.batcher.take_all().into_iter();
        let (moves, others): (Vec<_>, _) =
            waiting.partition(|(_, it)| matches!(it.kind, Some(Kind::Move(_))));
        self.outputs
            .extend(moves.into_iter().filter_map(|(token, _)| Some(Output::Unanswered { token: token? })));
        self.requeue(others);
    }

    fn requeue(&mut self, commands: Vec<(Option<u64>, Command)>) {
        for (token, command) in commands {
            let weight = batcher::weight(&self.table, &command);
            if self.batcher.push_weighted(token, command, weight).is_err() {
                self.outputs.extend(token.map(|token| Output::Unanswered { token }));
            }
        }
    }

    /// Drops each failover command (`Assign`) that this node decided as the leader of a term that it no
    /// longer leads.
    fn drop_stale_assigns(
        &mut self,
        tokens: Vec<Option<u64>>,
        commands: Vec<Command>,
    ) -> (Vec<Option<u64>>, Vec<Command>) {
        let Leadership { term, is_self, .. } = self.leadership();
        let stands = |command: &Command| match &command.kind {
            Some(Kind::Assign(assign)) => assign.term == 0 || (is_self && assign.term == term),
            _ => true,
        };
        if commands.iter().all(stands) {
            return (tokens, commands);
        }
        let (kept, dropped): (Vec<_>, Vec<_>) =
            tokens.into_iter().zip(commands).partition(|(_, command)| stands(command));
        let unanswered = dropped.into_iter().filter_map(|(token, _)| token);
        self.outputs.extend(unanswered.map(|token| Output::Unanswered { token }));
        kept.into_iter().unzip()
    }

    /// Stops waiting for batches that are probably lost, and reports their commands as unanswered.
    pub(super) fn expire_lost_batches(&mut self) {
        for batch in &mut self.in_flight {
            batch.ticks = batch.ticks.saturating_add(1);
        }
        while let Some(oldest) = self.in_flight.front()
            && self.is_overdue(oldest)
            && (oldest.ticks > BATCH_MEMORY_TICKS || self.in_flight.len() > BATCHES_UNJUDGED_MAX)
        {
            let tokens = self.in_flight.pop_front().map(|batch| batch.tokens);
            let tokens = tokens.into_iter().flatten().flatten();
            self.outputs.extend(tokens.map(|token| Output::Unanswered { token }));
        }
    }
}
