//! The results of `apply`: acceptance or refusal of each command, and the effects that the node must act on.

use std::sync::Arc;

use holdfast_protocol::{Group, SessionId, TunnelId};

use crate::ids::{Epoch, Generation, NodeId};
use crate::records::{Reason, SessionRow, TunnelRow, Why};

/// The result of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyResult {
    /// The change is in the table. If the command was a duplicate, an earlier entry applied it.
    Accepted {
        /// The log entry that contained the command.
        index: u64,
    },
    /// The command was refused, and changed nothing.
    Refused(Refusal),
}

impl ApplyResult {
    /// Whether the change is in the table.
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted { .. })
    }
}

/// Why a command was refused. If one session caused the refusal, only that session is affected. After any
/// other refusal, the tunnel's actor is restored from its row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The command is invalid or contradicts the row, which indicates a bug in the proposer.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// A newer process of the node has registered: one with a higher incarnation (process start count).
    #[error("incarnation {incarnation} of node {node} was superseded by incarnation {current}")]
    StaleIncarnation {
        /// The node that the command refers to.
        node: NodeId,
        /// The incarnation in the command.
        incarnation: u64,
        /// The node's newest registered incarnation.
        current: u64,
    },
    /// The target node has never registered a process (command `Take`), so it cannot own tunnel groups.
    #[error("node {0} has not registered")]
    NotRegistered(NodeId),
    /// None of the listed nodes can own the groups.
    #[error("none of the listed nodes can own groups")]
    NobodyLives,
    /// Only the owner node may change a tunnel.
    #[error("node {origin} cannot change a tunnel that node {owner} owns")]
    NotOwner {
        /// The node that proposed the command.
        origin: u64,
        /// The owner, or 0 if there is none.
        owner: NodeId,
    },
    /// The command's generation (fencing token) is not the current one: another actor or owner controls the
    /// tunnel.
    #[error("generation {generation} of the tunnel was superseded by generation {current}")]
    Deposed {
        /// The generation in the command.
        generation: Generation,
        /// The generation that may change the row.
        current: Generation,
    },
    /// The change is out of order: it skips a revision (the tunnel's count of changes).
    #[error("revision {revision} cannot follow {current}")]
    RevisionGap {
        /// The revision in the command.
        revision: u64,
        /// The row's revision.
        current: u64,
    },
    /// There is no such tunnel.
    #[error("no tunnel {0}")]
    NoTunnel(u32),
    /// There is no such session.
    #[error("no session {0} in the tunnel")]
    NoSession(u32),
    /// The tunnel id is in use.
    #[error("tunnel ID {0} is in use")]
    TunnelIdTaken(TunnelId),
    /// The session or tunnel ID is in hold-down: it was in use less than `limits::ID_REST_MS` ago.
    #[error("ID {0} is in hold-down after its last use")]
    IdResting(u16),
    /// A half-open tunnel with the same peer address and peer tunnel ID already exists.
    #[error("the peer already has the half-open tunnel {tunnel} at node {owner}")]
    HalfOpen {
        /// The existing tunnel.
        tunnel: TunnelId,
        /// The owner of the existing tunnel, to which the SCCRQ is relayed.
        owner: NodeId,
    },
    /// The tunnel is not established, so it cannot have sessions.
    #[error("the tunnel is not established")]
    NotEstablished,
    /// An address cannot be assigned to a session.
    #[error("cannot assign the address to session {session}: {why}")]
    Address {
        /// The session that requested the address, in the changed tunnel.
        session: SessionId,
        /// The reason.
        why: AddressRefusal,
    },
    /// The change of one session was refused, for a reason other than an address.
    #[error("session {session}: {why}")]
    Session {
        /// The session, in the changed tunnel.
        session: SessionId,
        /// The reason.
        why: Box<Refusal>,
    },
    /// A newer session has replaced this one, which can now only be removed.
    #[error("the session was replaced by another session of the same user")]
    Replaced,
    /// The closed tunnel cannot be removed before its deadline.
    #[error("{remaining_ms} ms too early")]
    TooEarly {
        /// The remaining time on the replicated clock, in milliseconds.
        remaining_ms: u64,
    },
    /// A named limit is reached.
    #[error("limit reached: {0}")]
    Full(&'static str),
}

impl Refusal {
    /// Returns the session that caused the refusal. The rest of the change may be acceptable without it.
    pub fn session(&self) -> Option<SessionId> {
        match self {
            Self::Address { session, .. } | Self::Session { session, .. } => Some(*session),
            _ => None,
        }
    }

    /// Attributes the refusal to a session, unless it concerns the whole tunnel or already names a session.
    pub(crate) fn of_session(self, session: Option<SessionId>) -> Self {
        match (self, session) {
            (why @ (Self::NotEstablished | Self::Address { .. }), _) | (why, None) => why,
            (why, Some(session)) => Self::Session { session, why: Box::new(why) },
        }
    }
}

/// Why an address cannot be assigned to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressRefusal {
    /// Another session uses the address.
    #[error("the address is in use by session {session} of tunnel {tunnel}")]
    Taken {
        /// The tunnel of the session that has the address.
        tunnel: TunnelId,
        /// The session that has the address.
        session: SessionId,
    },
    /// The address is in hold-down: another user had it less than `limits::ADDRESS_REST_MS` ago.
    #[error("the address is in hold-down after its last use")]
    Resting,
    /// The session to be replaced belongs to another user.
    #[error("the session to be replaced belongs to another user")]
    OtherUser,
    /// `limits::RELEASES_MAX` addresses are already in hold-down.
    #[error("too many released addresses are in hold-down")]
    Full,
}

/// A notification of a table change. The node must handle effects in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// A group has a new owner or owner process. All earlier generations of its tunnels are invalid.
    GroupTaken {
        /// The tunnel group.
        group: Group,
        /// The new owner.
        owner: NodeId,
        /// The group's new epoch (count of ownership changes).
        epoch: Epoch,
    },
    /// A tunnel was created or changed.
    TunnelChanged {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The new row.
        row: Arc<TunnelRow>,
    },
    /// The row of a closed tunnel was removed.
    TunnelRemoved {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The time on the replicated clock from which the ID may be reused, in milliseconds.
        free_from_ms: u64,
    },
    /// A session was created or changed.
    SessionChanged {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The new row.
        row: Arc<SessionRow>,
        /// Whether the session was open for data before the change.
        before_open: bool,
        /// Whether the session is open for data now.
        after_open: bool,
    },
    /// A newer session has replaced this one and may have taken its addresses. A preceding `SessionChanged`
    /// has already closed it in the table. Its owner must notify the peer and remove it.
    SessionReplaced {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local ID of the replaced session.
        session: SessionId,
        /// The row before the replacement.
        row: Arc<SessionRow>,
    },
    /// A session was removed.
    SessionRemoved {
        /// The local tunnel ID.
        tunnel: TunnelId,
        /// The local session ID.
        session: SessionId,
        /// The session's last row.
        row: Arc<SessionRow>,
        /// The disconnect reason, if the owner supplied one.
        reason: Option<Arc<Reason>>,
    },
    /// A pending accounting record was added to the outbox (`Table::outbox`).
    RecordQueued {
        /// The record's sequence number.
        sequence: u64,
    },
    /// An undelivered accounting record was dropped because the outbox was full.
    AccountingLost {
        /// The record's sequence number.
        sequence: u64,
    },
    /// A snapshot has replaced the whole table. All derived state must be rebuilt.
    TableReplaced,
}

impl Effect {
    /// Whether this is the end of a call, as the call history records it.
    pub fn ends_call(&self) -> bool {
        match self {
            Self::SessionReplaced { .. } => true,
            Self::SessionRemoved { row, reason, .. } => {
                let is_outbound_leg = row.caller.is_some() && row.site.is_none();
                let was_replaced =
                    row.ppp.is_none() && reason.as_ref().is_some_and(|it| it.why() == Why::Replaced);
                !is_outbound_leg && !was_replaced
            }
            Self::GroupTaken { .. }
            | Self::TunnelChanged { .. }
            | Self::TunnelRemoved { .. }
            | Self::SessionChanged { .. }
            | Self::RecordQueued { .. }
            | Self::AccountingLost { .. }
            | Self::TableReplaced => false,
        }
    }
}
