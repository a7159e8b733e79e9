//! Reports what the session table was doing when it panicked, so that an operator can find the log entry or
//! the tunnel.
//!
//! The position is kept per thread, because a panic during a replay destroys the table before any caller can
//! see it.

use std::cell::RefCell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use holdfast_protocol::TunnelId;

use crate::commands::Command;
use crate::commands::command::Kind;
use crate::table::Effect;

/// A longer panic message is truncated to this many characters. A failed assertion can print whole rows.
const MESSAGE_CHARS_MAX: usize = 200;

/// A panic that [`catch`] has caught.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("internal error (panic) {position}: {message}")]
pub struct Panic {
    /// What the table was doing.
    pub position: Position,
    /// The first line of the panic message.
    pub message: String,
}

/// What the table is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The kind of work.
    pub stage: Stage,
    /// The log entry that is being processed.
    pub index: Option<u64>,
    /// The kind of command within that entry, such as `ChangeTunnel`.
    pub command: Option<&'static str>,
    /// The tunnel that the command or the row belongs to.
    pub tunnel: Option<TunnelId>,
}

/// The kinds of work on the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// A log entry is applied to the table.
    Apply,
    /// Derived state, such as the forwarding tables, is updated for an effect of a log entry.
    Derive,
    /// Derived state is built from a whole table.
    Rebuild,
    /// Anything else, such as Raft or a query.
    #[default]
    Other,
}

/// Runs `work` and catches a panic. After an error, the table and its derived state may be inconsistent, and
/// must not be used again.
///
/// # Errors
/// `work` has panicked.
pub fn catch<R>(work: impl FnOnce() -> R) -> Result<R, Panic> {
    note_done();
    catch_unwind(AssertUnwindSafe(work)).map_err(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        let line = text.and_then(|text| text.lines().next()).unwrap_or("no message");
        Panic { position: TRAIL.take().position, message: line.chars().take(MESSAGE_CHARS_MAX).collect() }
    })
}

/// Records that derived state is about to be updated for the next effect of the last applied entry.
pub fn note_effect(effect: &Effect) {
    let tunnel = match effect {
        Effect::TableReplaced => return note_rebuild(None),
        Effect::TunnelChanged { tunnel, .. }
        | Effect::TunnelRemoved { tunnel, .. }
        | Effect::SessionChanged { tunnel, .. }
        | Effect::SessionReplaced { tunnel, .. }
        | Effect::SessionRemoved { tunnel, .. } => Some(*tunnel),
        Effect::GroupTaken { .. } | Effect::RecordQueued { .. } | Effect::AccountingLost { .. } => None,
    };
    TRAIL.with_borrow_mut(|trail| {
        let started = trail.commands.partition_point(|(first, _)| *first <= trail.next_effect);
        let cause = trail.commands[..started].last().map(|(_, cause)| *cause).unwrap_or_default();
        trail.next_effect += 1;
        trail.position = Position { stage: Stage::Derive, tunnel: tunnel.or(cause.tunnel), ..cause };
    });
}

/// Records that derived state is about to be rebuilt from this tunnel's rows or, with `None`, from other
/// parts of the table.
pub fn note_rebuild(tunnel: Option<TunnelId>) {
    let position = Position { stage: Stage::Rebuild, tunnel, ..Position::default() };
    TRAIL.with_borrow_mut(|trail| trail.position = position);
}

/// Clears the recorded position, so that a later panic is not attributed to finished work.
pub fn note_done() {
    TRAIL.with_borrow_mut(|trail| trail.position = Position::default());
}

/// Records that a log entry is about to be applied. `effects` is the current length of the effect list.
pub(crate) fn note_entry(effects: usize) {
    TRAIL.with_borrow_mut(|trail| {
        trail.commands.clear();
        trail.next_effect = effects;
    });
}

/// Records that a command is about to be applied. `effects` is the current length of the effect list.
pub(crate) fn note_command(index: u64, command: &Command, effects: usize) {
    let position = Position {
        stage: Stage::Apply,
        index: Some(index),
        command: command.kind.as_ref().map(name),
        tunnel: command.tunnel(),
    };
    TRAIL.with_borrow_mut(|trail| {
        trail.position = position;
        trail.commands.push((effects, position));
    });
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.stage {
            Stage::Apply => "while applying",
            Stage::Derive => "while updating the forwarding state for",
            Stage::Rebuild => "while building the forwarding state",
            Stage::Other => "outside any log entry",
        })?;
        self.index.map_or(Ok(()), |index| write!(f, " log entry {index}"))?;
        self.command.map_or(Ok(()), |command| write!(f, ", command {command}"))?;
        self.tunnel.map_or(Ok(()), |tunnel| write!(f, ", tunnel {}", tunnel.get()))
    }
}

#[derive(Default)]
struct PanicContext {
    position: Position,
    /// The commands of the last log entry, each with the position of its first effect in the list of effects.
    commands: Vec<(usize, Position)>,
    next_effect: usize,
}

std::thread_local! {
    static TRAIL: RefCell<PanicContext> = RefCell::default();
}

/// The name of a command, and its tunnel.
fn name(kind: &Kind) -> &'static str {
    match kind {
        Kind::CreateTunnel(_) | Kind::CreateTunnelV17(_) => "CreateTunnel",
        Kind::ChangeTunnel(_) | Kind::ChangeTunnelV17(_) => "ChangeTunnel",
        Kind::Reclaim(_) => "Reclaim",
        Kind::RemoveTunnel(_) => "RemoveTunnel",
        Kind::Take(_) => "Take",
        Kind::Assign(_) => "Assign",
        Kind::Move(_) => "Move",
        Kind::Tick(_) => "Tick",
        Kind::Raise(_) => "Raise",
        Kind::Acknowledge(_) => "Acknowledge",
        Kind::Finalize(_) | Kind::FinalizeBackdated(_) => "Finalize",
        Kind::SetBlackhole(_) => "SetBlackhole",
        Kind::SetIntercept(_) => "SetIntercept",
        Kind::SetMaintenance(_) => "SetMaintenance",
        Kind::SetTimers(_) => "SetTimers",
        Kind::ChangeSharedNetworks(_) => "ChangeSharedNetworks",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Table;
    use crate::commands::{CommandBatch, Move, Take, Tick};

    /// Returns the report of a panic that occurs after the first `effect_count` effects of an entry.
    fn report(effect_count: usize) -> String {
        let take = |node, groups| Take { groups, node, incarnation: 1 }.into();
        let moved = Move { groups: vec![1], to: 2 };
        let batch = CommandBatch {
            commands: vec![
                take(1, vec![1, 2]),
                take(2, vec![]),
                Tick::default().into(),
                moved.into(),
                Tick::default().into(),
            ],
            ..CommandBatch::default()
        };
        let caught = catch::<()>(|| {
            let mut effects = Vec::new();
            Table::new().apply(7, batch, &mut effects);
            effects[..effect_count].iter().for_each(note_effect);
            panic!("broken\nrows");
        });
        caught.expect_err("it panics").to_string()
    }

    #[test]
    fn panic_report_names_the_log_entry_and_command() {
        assert!(report(2).ends_with("for log entry 7, command Take: broken"));
        assert!(report(3).ends_with("for log entry 7, command Move: broken"));
    }

    #[test]
    fn an_applied_entry_is_not_blamed_for_a_later_panic() {
        assert_eq!(report(0), "internal error (panic) outside any log entry: broken");
    }
}
