//! Repairs a session table that panics, by discarding log entries or removing tunnels during recovery.

use holdfast_protocol::TunnelId;

use super::{RecoverError, decode_batch};
use crate::commands::command::Kind;
use crate::commands::{ChangeTunnel, Command, CommandBatch, RemoveTunnel, TunnelUpdate};
use crate::panics::{self, Panic};
use crate::records::TunnelState;
use crate::table::{ApplyResult, Table};

/// Acct-Terminate-Cause "Admin Reset" (RFC 2866 §5.10).
const CAUSE_ADMIN_RESET: u32 = 6;

/// The log entries and tunnels that [`super::Survivor::read_repaired`] discards. The default discards
/// nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repair {
    /// The index of the first log entry to discard.
    pub before: Option<u64>,
    /// The tunnels to remove. Their sessions get a Stop record.
    pub drop_tunnels: Vec<TunnelId>,
}

/// Why a log cannot be recovered as requested.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The recovery failed for a reason unrelated to the repair.
    #[error(transparent)]
    Recover(#[from] RecoverError),
    /// Applying an entry panicked.
    #[error(transparent)]
    Panic(#[from] Panic),
    /// The entry to discard has been compacted.
    #[error(
        "entry {index} cannot be discarded, because the snapshot already contains all entries up to \
         {snapshot}; check the index, or remove the affected tunnel with --drop-tunnel"
    )]
    InSnapshot {
        /// The requested index.
        index: u64,
        /// The last entry in the snapshot.
        snapshot: u64,
    },
    /// The entry to discard is not in this log.
    #[error("the log ends at entry {last}, so there is no entry {index} to discard; check the index")]
    BeyondLog {
        /// The requested index.
        index: u64,
        /// The last entry.
        last: u64,
    },
    /// The tunnel to remove is not in the table.
    #[error("the session table has no tunnel {0}; check the ID")]
    NoTunnel(TunnelId),
    /// The table refuses to remove the tunnel, or panics.
    #[error("cannot remove tunnel {tunnel} ({reason}); install a release without this fault")]
    Undroppable {
        /// The tunnel.
        tunnel: TunnelId,
        /// The refusal, or the message of the panic.
        reason: String,
    },
}

impl Repair {
    /// Discards the log from the entry `before` on, and then removes the tunnels.
    pub fn new(before: Option<u64>, mut drop_tunnels: Vec<TunnelId>) -> Self {
        drop_tunnels.sort_unstable();
        drop_tunnels.dedup();
        Self { before, drop_tunnels }
    }

    /// Whether nothing is left out.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check_range(&self, snapshot: u64, last: u64) -> Result<(), RepairError> {
        match self.before {
            Some(index) if index <= snapshot => Err(RepairError::InSnapshot { index, snapshot }),
            Some(index) if index > last => Err(RepairError::BeyondLog { index, last }),
            _ => Ok(()),
        }
    }
}

/// Returns the tunnels that a log entry would create.
pub(super) fn tunnels_created_by(index: u64, entry: &[u8]) -> impl Iterator<Item = TunnelId> + use<> {
    let commands = decode_batch(index, entry).unwrap_or_default().commands;
    let creates =
        |command: &Command| matches!(command.kind, Some(Kind::CreateTunnel(_) | Kind::CreateTunnelV17(_)));
    commands.into_iter().filter(creates).filter_map(|command| command.tunnel())
}

/// Removes a tunnel with the same commands as its owner would use, so addresses and accounting follow the
/// usual rules.
pub(super) fn drop_tunnel(table: &mut Table, tunnel: TunnelId) -> Result<(), RepairError> {
    let row = table.tunnel(tunnel).ok_or(RepairError::NoTunnel(tunnel))?.row();
    let (tunnel_id, generation) = (row.tunnel_id, table.current_generation(row).get());
    let close = ChangeTunnel {
        tunnel_id,
        generation,
        revision: row.revision + 1,
        update: Some(TunnelUpdate {
            state: Some(TunnelState::Closed.into()),
            deadline_ms: Some(0),
            ..TunnelUpdate::default()
        }),
        terminate_cause: CAUSE_ADMIN_RESET,
        ..ChangeTunnel::default()
    };
    let batch = CommandBatch {
        origin: table.ownership(tunnel.group()).owner.get(),
        commands: vec![close.into(), RemoveTunnel { tunnel_id, generation }.into()],
        ..CommandBatch::default()
    };
    let failed = |reason| RepairError::Undroppable { tunnel, reason };
    let results = panics::catch(|| table.apply(table.applied(), batch, &mut Vec::new()))
        .map_err(|panic| failed(panic.message))?;
    results.into_iter().try_for_each(|result| match result {
        ApplyResult::Accepted { .. } => Ok(()),
        ApplyResult::Refused(refusal) => Err(failed(refusal.to_string())),
    })
}
