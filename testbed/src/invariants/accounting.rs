//! Invariant: every session that opens produces one accounting Start and, when it ends, one Stop, with a
//! constant Acct-Session-Id.
//!
//! The server receives each record at least once, the Start first, and all copies of a Stop have the same
//! counters. A pending record is removed from the table only after the server has received it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::Effect;
use holdfast_cluster::records::{AccountingKind, SessionRow};
use holdfast_protocol::{SessionId, TunnelId};

use super::{Invariant, Violation};
use crate::sim::{ObservedEvent, World};

/// Identifies a session uniquely, although tunnel and session IDs are reused.
pub(super) type UniqueSessionKey = (TunnelId, SessionId, u64, u32);

#[derive(Debug, Default)]
pub(super) struct AccountingInvariant {
    /// The Acct-Session-Id of every session that has been open.
    opened: BTreeMap<UniqueSessionKey, String>,
    /// The sequence number of each record, keyed by whether it is a Start and by Acct-Session-Id.
    sequences: BTreeMap<(bool, String), u64>,
    received: BTreeSet<u64>,
    /// The byte count of each received Stop, by Acct-Session-Id.
    stopped: BTreeMap<String, Option<u64>>,
    /// The pending records in each process's table, as (node, boot number, sequence number).
    outstanding: BTreeSet<(u64, u64, u64)>,
}

impl Invariant for AccountingInvariant {
    const NAME: &'static str = "accounting";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Effect {
                effect: Effect::SessionChanged { tunnel, session, row, after_open: true, .. },
                ..
            } => self.check_opened(identity(*tunnel, *session, row), row),
            ObservedEvent::Effect { node, effect: Effect::RecordQueued { sequence } } => {
                self.check_pending(world, *node, *sequence)
            }
            ObservedEvent::Accounted { sequence, kind, id, octets } => {
                self.received.insert(*sequence);
                // A promotion applies the rest of the log without reporting the records that this queues.
                self.check_sequence(*kind, id, *sequence)?;
                match kind {
                    AccountingKind::Start => Ok(()),
                    AccountingKind::Stop => self.check_stop(id, *octets),
                }
            }
            ObservedEvent::TableStep { node } => self.check_removed_were_received(world, *node),
            _ => Ok(()),
        }
    }
}

impl AccountingInvariant {
    fn check_opened(&mut self, session: UniqueSessionKey, row: &SessionRow) -> Result<(), String> {
        let id = self.opened.entry(session).or_insert_with(|| row.acct_session_id.clone());
        match *id == row.acct_session_id {
            true => Ok(()),
            false => Err(format!(
                "session {}/{} was accounted as {id} and is now {}",
                session.0, session.1, row.acct_session_id
            )),
        }
    }

    fn check_stop(&mut self, id: &str, octets: Option<u64>) -> Result<(), String> {
        let start = self.sequences.get(&(true, id.to_owned()));
        if !start.is_some_and(|start| self.received.contains(start)) {
            return Err(format!("the server receives the Stop of {id} without its Start"));
        }
        match self.stopped.insert(id.to_owned(), octets) {
            Some(before) if before != octets => Err(format!(
                "the server receives a count of {octets:?} bytes for {id}, after a count of {before:?}"
            )),
            _ => Ok(()),
        }
    }

    fn check_pending(&mut self, world: &World, node: u64, sequence: u64) -> Result<(), String> {
        let Some(process) = world.process(node) else {
            return Ok(());
        };
        // The record was added and removed within one step, so this node is catching up and the record has
        // been checked before.
        let Some(record) = process.replica().table().pending_record(sequence) else {
            return Ok(());
        };
        self.outstanding.insert((node, process.boot(), sequence));
        self.check_sequence(record.kind, &record.session.acct_session_id, sequence)
    }

    fn check_sequence(&mut self, kind: AccountingKind, id: &str, sequence: u64) -> Result<(), String> {
        match self.sequences.insert((kind == AccountingKind::Start, id.to_owned()), sequence) {
            Some(other) if other != sequence => {
                Err(format!("{kind:?} of {id} is queued twice, as records {other} and {sequence}"))
            }
            _ => Ok(()),
        }
    }

    fn check_removed_were_received(&mut self, world: &World, node: u64) -> Result<(), String> {
        let process = world.process(node);
        let of_node = self.outstanding.range((node, 0, 0)..(node + 1, 0, 0));
        let removed: Vec<_> = of_node
            .filter(|(_, boot, sequence)| {
                process.is_none_or(|process| {
                    process.boot() != *boot || process.replica().table().pending_record(*sequence).is_none()
                })
            })
            .copied()
            .collect();
        for record in removed {
            self.outstanding.remove(&record);
            let (_, boot, sequence) = record;
            let by_itself = process.is_some_and(|process| process.boot() == boot);
            if by_itself && !self.received.contains(&sequence) {
                return Err(format!(
                    "record {sequence} was removed from the table, but the server has not received it"
                ));
            }
        }
        Ok(())
    }

    /// Checks at the end of a run that the server has received every record.
    ///
    /// # Errors
    /// A missing record.
    pub(super) fn finish(&self, world: &World) -> Result<(), Violation> {
        let online: BTreeSet<UniqueSessionKey> = world
            .machines()
            .filter_map(|machine| machine.process())
            .flat_map(|process| process.replica().table().tunnels())
            .flat_map(|(tunnel, found)| {
                found.sessions().map(move |(session, row)| identity(tunnel, session, row))
            })
            .collect();
        let received = |start: bool, id: &str| {
            let record = self.sequences.get(&(start, id.to_owned()));
            record.is_some_and(|sequence| self.received.contains(sequence))
        };
        for (session, id) in &self.opened {
            let (start, stop) = (received(true, id), received(false, id));
            if !start || stop == online.contains(session) {
                return Err(Violation {
                    invariant: Self::NAME,
                    what: format!(
                        "session {}/{} ({id}) is {}there; Start received: {start}, Stop received: {stop}",
                        session.0,
                        session.1,
                        if online.contains(session) { "" } else { "not " }
                    ),
                });
            }
        }
        Ok(())
    }
}

pub(super) fn identity(tunnel: TunnelId, session: SessionId, row: &SessionRow) -> UniqueSessionKey {
    (tunnel, session, row.created_ms, row.call_serial)
}
