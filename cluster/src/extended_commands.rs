//! Conversions between the commands of table version 9 and the extensible types that the log holds.
//!
//! [`Command`] and [`CommandBatch`] are exhaustive, so a new command would break programs that match on them.
//! New commands go into [`ExtendedCommand`] only. Both have the same encoding for the commands that they
//! share.

use crate::commands::{
    self, Command, CommandBatch, ExtendedBatch, ExtendedCommand, ExtensionChange, command, extended_command,
};

macro_rules! shared_commands {
    ($($name:ident),*) => {
        impl From<Command> for ExtendedCommand {
            fn from(command: Command) -> Self {
                let kind = command.kind.map(|kind| match kind {
                    $(command::Kind::$name(inner) => extended_command::Kind::$name(inner),)*
                });
                Self { kind, extensions: Vec::new() }
            }
        }

        $(impl From<commands::$name> for Command {
            fn from(command: commands::$name) -> Self {
                Self { kind: Some(command::Kind::$name(command)) }
            }
        })*

        $(impl From<commands::$name> for ExtendedCommand {
            fn from(command: commands::$name) -> Self {
                Self { kind: Some(extended_command::Kind::$name(command)), extensions: Vec::new() }
            }
        })*

        #[cfg(test)]
        fn one_of_each() -> Vec<Command> {
            vec![$(commands::$name::default().into()),*]
        }
    };
}

shared_commands!(
    Take,
    CreateTunnel,
    ChangeTunnel,
    Reclaim,
    RemoveTunnel,
    Tick,
    Acknowledge,
    Assign,
    Move,
    Raise,
    Finalize
);

impl ExtendedCommand {
    /// Attaches changes of extension lists to a `CreateTunnel` or `ChangeTunnel`.
    pub fn with_extensions(self, extensions: Vec<ExtensionChange>) -> Self {
        Self { extensions, ..self }
    }
}

impl commands::Finalize {
    /// Returns a command that also backdates the given Accounting Stops. If `times` is not empty, the table
    /// version must be at least [`crate::limits::RIDE_THROUGH_FROM`].
    pub fn with_stop_times(self, times: Vec<commands::StopTime>) -> ExtendedCommand {
        if times.is_empty() {
            return self.into();
        }
        let backdated = commands::FinalizeBackdated { finalize: Some(self), times };
        ExtendedCommand {
            kind: Some(extended_command::Kind::FinalizeBackdated(backdated)),
            ..ExtendedCommand::default()
        }
    }
}

impl From<CommandBatch> for ExtendedBatch {
    fn from(batch: CommandBatch) -> Self {
        Self {
            version: batch.version,
            origin: batch.origin,
            boot: batch.boot,
            sequence: batch.sequence,
            commands: batch.commands.into_iter().map(Into::into).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::Timers;

    #[test]
    fn plain_and_extended_batches_encode_commands_identically() {
        let batch = CommandBatch { version: 1, origin: 2, boot: 3, sequence: 4, commands: one_of_each() };
        let extended = ExtendedBatch::from(batch.clone());
        assert_eq!(extended.encode_to_vec(), batch.encode_to_vec());
    }

    #[test]
    fn set_timers_is_encoded_as_field_12() {
        let bytes = [0x62, 6, 0x10, 0xac, 2, 0x18, 0xc8, 1];
        let command = ExtendedCommand::from(Timers::default());
        assert_eq!(command.encode_to_vec(), bytes);
        assert_eq!(ExtendedCommand::decode(&bytes[..]), Ok(command));
    }
}
