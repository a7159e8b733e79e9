//! The encoding and the rules of table versions up to 17. No other module knows them.
//!
//! The table in memory always has the current rows. Old log entries and snapshots are *upgraded* as they are read.
//! While the table's version is at most 17, commands and snapshots are *downgraded* as they are written, so that
//! release 0.4.0 can be a member, and an upgrade can be rolled back.
//!
//! At those versions, this release must accept the same commands as the release that wrote them, and reach the same
//! table. So an upgrade loses nothing: a row that would not downgrade to the same bytes keeps them in its field
//! `original`.

mod commands_v17;
mod extensions;
mod rules;
mod session;
mod snapshots;
mod tunnel;

#[cfg(test)]
mod tests;

pub(crate) use commands_v17::{Rewrites, downgrade, upgrade_change, upgrade_creation};
pub(crate) use rules::Rules;
pub(crate) use session::check as check_session;
pub(crate) use snapshots::upgrade_chunk;
pub(crate) use tunnel::check as check_tunnel;

use crate::{commands, records};

/// The frozen schema (proto/v17.proto).
#[allow(clippy::all)]
pub mod v17 {
    include!(concat!(env!("OUT_DIR"), "/holdfast.v17.rs"));
}

impl commands::Command {
    /// An old command that only changes one entry of an extension list, for tests with values that no release writes.
    /// Of `change`, only the tunnel, the generation and the revision count.
    pub fn with_v17_extension(
        change: &commands::ChangeTunnel,
        session_id: u32,
        action: v17::extension_change::Action,
    ) -> Self {
        let commands::ChangeTunnel { tunnel_id, generation, revision, .. } = *change;
        let old = v17::ChangeTunnel { tunnel_id, generation, revision, ..Default::default() };
        let extensions_v17 = vec![v17::ExtensionChange { session_id, action: Some(action) }];
        Self { kind: Some(commands::command::Kind::ChangeTunnelV17(old)), extensions_v17 }
    }
}

/// Builds a message from the fields that it has in common with another, which are taken, and from further fields.
macro_rules! convert {
    ($from:expr => $($to:ident)::+ { $($common:ident),* ; $($further:tt)* }) => {
        $($to)::+ { $($common: std::mem::take(&mut $from.$common),)* $($further)* }
    };
}
use convert;
