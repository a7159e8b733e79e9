//! Wraps each kind of command in a [`Command`].

use crate::commands::{self, Command, ExtensionChange, command};

macro_rules! into_command {
    ($($name:ident),*) => {
        $(impl From<commands::$name> for Command {
            fn from(command: commands::$name) -> Self {
                Self { kind: Some(command::Kind::$name(command)), extensions: Vec::new() }
            }
        })*
    };
}

into_command!(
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

impl Command {
    /// Attaches changes of extension lists to a `CreateTunnel` or `ChangeTunnel`.
    pub fn with_extensions(self, extensions: Vec<ExtensionChange>) -> Self {
        Self { extensions, ..self }
    }
}

impl commands::Finalize {
    /// Returns a command that also backdates the given Accounting Stops. If `times` is not empty, the table
    /// version must be at least [`crate::limits::RIDE_THROUGH_FROM`].
    pub fn with_stop_times(self, times: Vec<commands::StopTime>) -> Command {
        if times.is_empty() {
            return self.into();
        }
        let backdated = commands::FinalizeBackdated { finalize: Some(self), times };
        Command { kind: Some(command::Kind::FinalizeBackdated(backdated)), ..Command::default() }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::Timers;

    #[test]
    fn set_timers_is_encoded_as_field_12() {
        let bytes = [0x62, 6, 0x10, 0xac, 2, 0x18, 0xc8, 1];
        let command = Command::from(Timers::default());
        assert_eq!(command.encode_to_vec(), bytes);
        assert_eq!(Command::decode(&bytes[..]), Ok(command));
    }
}
