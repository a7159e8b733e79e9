//! The inputs that the rest of the node sends to a shard's control thread, which runs L2TP and PPP for a
//! subset of the tunnels.

use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_cluster::{Generation, Refusal};
use holdfast_protocol::{Group, SessionId, TunnelId};
use tokio::sync::mpsc;

use super::{SessionCommand, TunnelCommand, TunnelSnapshot};

/// An input for a shard. The queue has no length limit, because each result from the session table answers a
/// proposed change, and the number of those in flight is bounded.
#[derive(Debug)]
pub enum ShardInput {
    /// The table's answer to a change.
    ChangeResult {
        /// The tunnel that proposed the change.
        tunnel: TunnelId,
        /// The generation of the tunnel's actor that proposed the change. Each restart of the actor begins a
        /// new one.
        generation: Generation,
        /// The revision of the change.
        revision: u64,
        /// Why the table rejected the change; `None` if it was accepted.
        refusal: Option<Refusal>,
    },
    /// The table's answer to the removal of a tombstone, the row that a closed tunnel leaves behind.
    RemovalResult {
        /// The tunnel whose tombstone was to be removed.
        tunnel: TunnelId,
        /// Why the table rejected the removal; `None` if it was accepted.
        refusal: Option<Refusal>,
    },
    /// Start or restore a tunnel from its rows, after it was created, reclaimed or taken over.
    Birth {
        tunnel: TunnelId,
        /// The tunnel's rows; `None` if the proposal was rejected or the tunnel is gone.
        image: Option<Box<TunnelSnapshot>>,
        /// Why the table rejected the proposal, if it did.
        refusal: Option<Refusal>,
    },
    /// Restore a tunnel under a new generation, because an earlier actor may have proposed changes under the
    /// current one.
    Reclaim { tunnel: TunnelId },
    /// A group has a new owner, or a snapshot has replaced the table, so the group's actors on this node must
    /// stop. If this node owns the group, a [`Self::Birth`] or a [`Self::Reclaim`] follows for each tunnel.
    GroupTaken { group: Group },
    /// Every [`Self::Birth`] that follows a [`Self::GroupTaken`] has been sent, so held packets can be replayed.
    Replay { group: Group },
    /// Restore a session from its row.
    SessionBirth {
        /// The session's tunnel.
        tunnel: TunnelId,
        session: SessionId,
        /// The session's row; `None` if the session is gone.
        row: Option<Arc<SessionRow>>,
    },
    /// A newer session of the same user has replaced this session.
    Replaced {
        /// The session's tunnel.
        tunnel: TunnelId,
        /// The replaced session.
        session: SessionId,
    },
    /// A control message that another shard received for a tunnel of this one (a repeated SCCRQ).
    Control {
        /// The destination tunnel.
        tunnel: TunnelId,
        datagram: Vec<u8>,
    },
    /// A command for a tunnel.
    Tunnel { tunnel: TunnelId, command: TunnelCommand },
    /// A command for a session.
    Session {
        /// The session's tunnel.
        tunnel: TunnelId,
        session: SessionId,
        command: SessionCommand,
    },
    /// Panic, to test that the panic is contained. The request is refused unless the process was started for fault
    /// injection.
    InjectPanic,
}

/// The sending end of a shard's input queue.
#[derive(Clone, Debug)]
pub struct ShardSender(mpsc::UnboundedSender<ShardInput>);

impl ShardSender {
    /// Creates an input queue.
    pub fn channel() -> (Self, mpsc::UnboundedReceiver<ShardInput>) {
        let (sender, inputs) = mpsc::unbounded_channel();
        (Self(sender), inputs)
    }

    /// Queues an input without blocking. The input is dropped if the node has stopped.
    pub fn send(&self, input: ShardInput) {
        let _ = self.0.send(input);
    }
}
