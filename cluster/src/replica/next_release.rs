//! The extra behaviour of the simulated future release that upgrade tests use; see
//! [`crate::limits::COMMAND_VERSION`].
//!
//! It follows the rule for every new field: the field is written only after the table has reached the version
//! that introduces it. An older binary drops unknown fields, so the nodes' rows would otherwise differ.

use crate::commands::command::Kind;
use crate::commands::{Command, session_change};
use crate::limits::COMMAND_VERSION;

/// Sets the new field in the commands' rows, once the table version shows that every member supports it.
pub(super) fn set_next_release_field(table_version: u32, mut commands: Vec<Command>) -> Vec<Command> {
    if table_version < COMMAND_VERSION {
        return commands;
    }
    for command in &mut commands {
        match &mut command.kind {
            Some(Kind::CreateTunnel(create)) => {
                if let Some(row) = &mut create.row {
                    row.written_in = table_version;
                }
            }
            Some(Kind::ChangeTunnel(change)) => {
                for change in &mut change.sessions {
                    if let Some(session_change::Change::Put(put)) = &mut change.change
                        && let Some(row) = &mut put.row
                    {
                        row.make_mut().written_in = table_version;
                    }
                }
            }
            _ => {}
        }
    }
    commands
}
