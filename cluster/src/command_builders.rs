//! Wraps each kind of command in a [`Command`].

use holdfast_protocol::TunnelId;

use crate::commands::{self, Command, command};
use crate::ids::tunnel_id;

macro_rules! into_command {
    ($($name:ident),*) => {
        $(impl From<commands::$name> for Command {
            fn from(command: commands::$name) -> Self {
                Self { kind: Some(command::Kind::$name(command)), ..Self::default() }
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
    /// The tunnel that the command creates, changes or removes.
    pub(crate) fn tunnel(&self) -> Option<TunnelId> {
        tunnel_id(match self.kind.as_ref()? {
            command::Kind::CreateTunnel(create) => create.row.as_ref()?.tunnel_id,
            command::Kind::CreateTunnelV17(create) => create.row.as_ref()?.tunnel_id,
            command::Kind::ChangeTunnel(change) => change.tunnel_id,
            command::Kind::ChangeTunnelV17(change) => change.tunnel_id,
            command::Kind::Reclaim(reclaim) => reclaim.tunnel_id,
            command::Kind::RemoveTunnel(remove) => remove.tunnel_id,
            _ => return None,
        })
    }
}

impl commands::Finalize {
    /// Returns a command that also backdates the given Accounting Stops.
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
