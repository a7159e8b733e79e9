//! Group commit: queues proposed commands and packs them into log entries.
//!
//! Commands are proposed immediately if no batch is in flight, and accumulate otherwise, so a busier disk
//! gives larger batches. A resubmission of a change that is still queued is rejected. Otherwise, once a
//! backlog made owners resubmit, duplicates would fill most of the queue.
//!
//! When the queue holds more than one entry's worth, urgent commands go first: failovers, changes that only
//! acknowledge or send a message such as a HELLO, and accounting progress. They then do not wait behind a
//! storm of calls or disconnects.

use std::collections::VecDeque;

use prost::Message;
use rustc_hash::FxHashMap;

use crate::commands::command::Kind;
use crate::commands::{ChangeTunnel, Command};
use crate::ids::tunnel_id;
use crate::limits::{
    BATCH_COMMANDS_MAX, BATCH_OCTETS_MAX, COMMAND_OCTETS_MAX, QUEUE_COMMANDS_MAX, QUEUE_OCTETS_MAX,
};
use crate::records::TunnelState;
use crate::table::Table;

/// Why a command was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The queue is full. Retry after the next results.
    #[error("too many commands are waiting to be proposed")]
    Full,
    /// The same change is already queued, and will get a result.
    #[error("the same change is already waiting to be proposed")]
    Repeated,
    /// The command is larger than `limits::COMMAND_OCTETS_MAX`.
    #[error("a command of {octets} bytes is too large")]
    TooLarge {
        /// The command's encoded size in bytes.
        octets: usize,
    },
}

/// The queue of commands waiting to be proposed. `T` identifies the receiver of each result.
#[derive(Debug)]
pub(super) struct CommandQueue<T> {
    waiting: VecDeque<(T, Command, CommandCost)>,
    octets: usize,
    weight: usize,
    /// The queued tunnel changes, each with whether it is in the urgent part of the queue ([`Self::ahead`]).
    changes: FxHashMap<ResubmissionKey, bool>,
    /// The number of commands at the front that an urgent one does not overtake.
    ahead: usize,
    /// The maximum total weight of the commands in one log entry.
    pub(super) capacity: usize,
}

#[derive(Clone, Copy, Debug)]
struct CommandCost {
    octets: usize,
    /// The cost of applying the command. An ordinary command has weight 1.
    weight: usize,
}

/// Identifies a command that its proposer resubmits until it gets a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ResubmissionKey {
    Change { tunnel: u32, generation: u64, revision: u64 },
    Removal { tunnel: u32, generation: u64 },
}

/// Updating this many accounting records is about as much work as one ordinary command.
const RECORDS_PER_WEIGHT: usize = 16;

impl<T> Default for CommandQueue<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            octets: 0,
            weight: 0,
            changes: FxHashMap::default(),
            ahead: 0,
            capacity: BATCH_COMMANDS_MAX,
        }
    }
}

impl<T> CommandQueue<T> {
    /// Queues a command. An urgent command may overtake others.
    pub(super) fn push(&mut self, token: T, command: Command) -> Result<(), ProposeError> {
        self.push_weighted(token, command, 1)
    }

    /// Queues a command that uses as much of a log entry's capacity as `weight` ordinary commands.
    pub(super) fn push_weighted(
        &mut self,
        token: T,
        command: Command,
        weight: usize,
    ) -> Result<(), ProposeError> {
        let octets = command.encoded_len();
        if octets > COMMAND_OCTETS_MAX {
            return Err(ProposeError::TooLarge { octets });
        }
        let key = change_key(&command);
        if key.is_some_and(|key| self.changes.contains_key(&key)) {
            return Err(ProposeError::Repeated);
        }
        if self.waiting.len() >= QUEUE_COMMANDS_MAX || self.octets + octets > QUEUE_OCTETS_MAX {
            return Err(ProposeError::Full);
        }
        let is_priority = self.weight >= self.capacity && self.is_urgent(&command);
        self.changes.extend(key.map(|key| (key, is_priority)));
        self.octets += octets;
        self.weight += weight;
        let size = CommandCost { octets, weight };
        if is_priority {
            self.waiting.insert(self.ahead, (token, command, size));
            self.ahead += 1;
        } else {
            self.waiting.push_back((token, command, size));
        }
        Ok(())
    }

    /// Returns whether a command may overtake others. A change never overtakes an earlier change of its
    /// tunnel.
    fn is_urgent(&self, command: &Command) -> bool {
        match &command.kind {
            Some(Kind::Assign(_) | Kind::Tick(_) | Kind::SetTimers(_)) => true,
            // These commands affect only accounting records that are already in the table.
            Some(Kind::Acknowledge(_) | Kind::Finalize(_) | Kind::FinalizeBackdated(_)) => true,
            Some(Kind::ChangeTunnel(change)) => {
                let earlier = ResubmissionKey::Change {
                    tunnel: change.tunnel_id,
                    generation: change.generation,
                    revision: change.revision.wrapping_sub(1),
                };
                change.sessions.is_empty()
                    && change.update.is_none()
                    && self.changes.get(&earlier) != Some(&false)
            }
            _ => false,
        }
    }

    /// Removes as many commands from the front as fit into one log entry.
    pub(super) fn take(&mut self) -> (Vec<T>, Vec<Command>) {
        self.take_first(self.waiting.len())
    }

    /// Removes as many commands from the urgent part of the queue as fit into one log entry.
    pub(super) fn take_urgent(&mut self) -> (Vec<T>, Vec<Command>) {
        self.take_first(self.ahead)
    }

    pub(super) fn has_urgent(&self) -> bool {
        self.ahead > 0
    }

    /// Empties the queue.
    pub(super) fn take_all(&mut self) -> Vec<(T, Command)> {
        let empty = Self { capacity: self.capacity, ..Self::default() };
        let waiting = std::mem::replace(self, empty).waiting;
        waiting.into_iter().map(|(token, command, _)| (token, command)).collect()
    }

    fn take_first(&mut self, count: usize) -> (Vec<T>, Vec<Command>) {
        let most = count.min(self.capacity);
        let (mut tokens, mut commands) = (Vec::with_capacity(most), Vec::with_capacity(most));
        let (mut space, mut weight) = (BATCH_OCTETS_MAX, 0);
        while commands.len() < most
            && let Some((token, command, size)) = self.waiting.pop_front()
        {
            // The last command may exceed the weight limit, so that urgent commands cannot starve a heavy
            // one.
            let fits = size.octets <= space && weight < self.capacity;
            if !fits && !commands.is_empty() {
                self.waiting.push_front((token, command, size));
                break;
            }
            space = space.saturating_sub(size.octets);
            weight += size.weight;
            self.weight -= size.weight;
            self.octets -= size.octets;
            if let Some(key) = change_key(&command) {
                self.changes.remove(&key);
            }
            tokens.push(token);
            commands.push(command);
        }
        self.ahead = self.ahead.saturating_sub(commands.len());
        (tokens, commands)
    }

    /// Returns the commands from `take` to the front of the queue.
    pub(super) fn put_back(&mut self, tokens: Vec<T>, commands: Vec<Command>) {
        self.ahead += commands.len();
        for (token, command) in tokens.into_iter().zip(commands).rev() {
            let octets = command.encoded_len();
            self.octets += octets;
            self.changes.extend(change_key(&command).map(|key| (key, true)));
            self.weight += 1;
            self.waiting.push_front((token, command, CommandCost { octets, weight: 1 }));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

/// Estimates the cost of applying a command. An ordinary command has weight 1.
pub(super) fn weight(table: &Table, command: &Command) -> usize {
    1 + match &command.kind {
        Some(Kind::ChangeTunnel(change)) => sessions_closed(table, change).unwrap_or(0),
        Some(Kind::Acknowledge(acknowledge)) => acknowledge.sequences.len() / RECORDS_PER_WEIGHT,
        Some(
            Kind::Finalize(finalize)
            | Kind::FinalizeBackdated(crate::commands::FinalizeBackdated { finalize: Some(finalize), .. }),
        ) => finalize.records.len() / RECORDS_PER_WEIGHT,
        _ => 0,
    }
}

/// How many sessions end with a change that closes their tunnel.
fn sessions_closed(table: &Table, change: &ChangeTunnel) -> Option<usize> {
    change.update.as_ref()?.state.filter(|state| *state >= TunnelState::Closing.into())?;
    Some(table.tunnel(tunnel_id(change.tunnel_id)?)?.session_count())
}

fn change_key(command: &Command) -> Option<ResubmissionKey> {
    match &command.kind {
        Some(Kind::ChangeTunnel(change)) => Some(ResubmissionKey::Change {
            tunnel: change.tunnel_id,
            generation: change.generation,
            revision: change.revision,
        }),
        Some(Kind::RemoveTunnel(removal)) => {
            Some(ResubmissionKey::Removal { tunnel: removal.tunnel_id, generation: removal.generation })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Acknowledge, CreateTunnel, Finalize, RemoveTunnel, Tick, TunnelUpdate};

    #[test]
    fn urgent_commands_overtake_large_ones_spread_over_several_batches() {
        let mut queue = CommandQueue::default();
        for token in 1..=5 {
            queue.push_weighted(token, CreateTunnel::default().into(), BATCH_COMMANDS_MAX / 2).expect("room");
        }
        queue.push(0, Tick::default().into()).expect("room");
        assert_eq!([(); 3].map(|()| queue.take().0), [vec![0, 1, 2], vec![3, 4], vec![5]]);
        assert_eq!(queue.weight, 0);
    }

    #[test]
    fn urgent_command_goes_into_the_first_batch_when_batches_are_small() {
        let mut queue = CommandQueue { capacity: 2, ..CommandQueue::default() };
        for token in 1..=3 {
            queue.push(token, CreateTunnel::default().into()).expect("room");
        }
        queue.push(0, Tick::default().into()).expect("room");
        assert_eq!([(); 2].map(|()| queue.take().0), [[0, 1], [2, 3]]);
    }

    #[test]
    fn duplicate_change_is_rejected_only_while_the_original_is_queued() {
        let change = |generation, revision| {
            Command::from(ChangeTunnel { tunnel_id: 7, generation, revision, ..ChangeTunnel::default() })
        };
        let mut batcher = CommandQueue::default();
        batcher.push(1, change(1, 1)).expect("room");
        batcher.push(2, change(1, 2)).expect("another revision");
        assert_eq!(batcher.push(3, change(1, 1)), Err(ProposeError::Repeated));
        batcher.push(4, change(2, 1)).expect("another generation");
        let (tokens, commands) = batcher.take();
        assert_eq!(tokens, [1, 2, 4]);
        batcher.push(5, change(1, 1)).expect("no duplicate is queued");
        batcher.put_back(tokens, commands);
        assert_eq!(batcher.push(6, change(2, 1)), Err(ProposeError::Repeated));
        assert_eq!(batcher.take().0, [1, 2, 4, 5]);
    }

    #[test]
    fn a_batch_is_bounded_by_count_and_keeps_the_order() {
        let mut batcher = CommandQueue::default();
        for token in 0..BATCH_COMMANDS_MAX + 1 {
            batcher.push(token, CreateTunnel::default().into()).expect("room");
        }
        let (tokens, commands) = batcher.take();
        assert_eq!((tokens.len(), commands.len()), (BATCH_COMMANDS_MAX, BATCH_COMMANDS_MAX));
        assert_eq!(batcher.take().0, [BATCH_COMMANDS_MAX]);
        assert!(batcher.is_empty());
    }

    #[test]
    fn hello_overtakes_a_backlog_but_not_changes_of_its_own_tunnel() {
        let change = |tunnel_id, revision, update| {
            Command::from(ChangeTunnel { tunnel_id, revision, update, ..ChangeTunnel::default() })
        };
        let mut batcher = CommandQueue::default();
        for tunnel in 1..=2_000 {
            let closing = change(tunnel, 5, Some(TunnelUpdate::default()));
            batcher.push(tunnel, closing).expect("room");
        }
        for (token, tunnel, revision) in [(9_001, 7_000, 1), (9_002, 2_000, 6), (9_003, 7_000, 2)] {
            batcher.push(token, change(tunnel, revision, None)).expect("room");
        }
        assert_eq!(batcher.take().0[..3], [9_001, 9_003, 1]);
        assert!(batcher.take().0.ends_with(&[2_000, 9_002]));
    }

    #[test]
    fn batch_is_bounded_by_size() {
        let large = || Acknowledge { sequences: vec![u64::MAX; BATCH_OCTETS_MAX / 10 - 10] };
        let mut batcher = CommandQueue::default();
        for token in 0..2 {
            batcher.push(token, large().into()).expect("room");
        }
        assert_eq!(batcher.take().0, [0]);
        assert_eq!(batcher.take().0, [1]);
    }

    #[test]
    fn the_queue_is_bounded() {
        let mut batcher = CommandQueue::default();
        for _ in 0..QUEUE_COMMANDS_MAX {
            batcher.push((), Tick::default().into()).expect("room");
        }
        assert_eq!(batcher.push((), Tick::default().into()), Err(ProposeError::Full));
    }

    #[test]
    fn accounting_commands_overtake_deduplicated_removals() {
        let mut batcher = CommandQueue::default();
        for expected in [Ok(()), Err(ProposeError::Repeated)] {
            for tunnel_id in 1..=2_000 {
                assert_eq!(
                    batcher.push(tunnel_id, RemoveTunnel { tunnel_id, generation: 1 }.into()),
                    expected
                );
            }
        }
        batcher.push(9_001, Finalize::default().into()).expect("room");
        batcher.push(9_002, Acknowledge::default().into()).expect("room");
        assert_eq!(batcher.take().0[..3], [9_001, 9_002, 1]);
    }
}
