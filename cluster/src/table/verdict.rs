//! What `apply` answers, and what it tells the node to do.

use std::sync::Arc;

use holdfast_protocol::{Group, SessionId, TunnelId};

use crate::ids::{Epoch, Life, NodeId};
use crate::records::{Reason, SessionRow, TunnelRow};

/// The table's answer to one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The change is in the table, since this log index or before it.
    Accepted {
        /// The log entry that was judged.
        index: u64,
    },
    /// Nothing was changed.
    Refused(Refusal),
}

impl Verdict {
    /// Whether the change is in the table.
    pub fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted { .. })
    }
}

/// Why a command was refused. Where one session caused it, it alone loses by it; else the owner of a refused change is born again from
/// the row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The command contradicts itself or the row: a mistake of the proposer.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// A process of this node with a higher incarnation has acted.
    #[error("incarnation {incarnation} of node {node} was superseded by incarnation {current}")]
    StaleIncarnation {
        /// The node that asked.
        node: NodeId,
        /// What it called itself.
        incarnation: u64,
        /// The highest that was seen.
        current: u64,
    },
    /// Groups cannot go to a node of which no process has taken part.
    #[error("node {0} has not registered")]
    NotRegistered(NodeId),
    /// None of the nodes that are named can have the groups.
    #[error("none of the listed nodes can own groups")]
    NobodyLives,
    /// Only its owner's node changes a tunnel.
    #[error("node {origin} cannot change a tunnel that node {owner} owns")]
    NotOwner {
        /// The node that proposed it.
        origin: u64,
        /// The owner; 0: nobody.
        owner: NodeId,
    },
    /// Another actor or owner is in charge of the tunnel.
    #[error("generation {life} of the tunnel was superseded by generation {current}")]
    Deposed {
        /// The life in the command.
        life: Life,
        /// The life that may change the row.
        current: Life,
    },
    /// The change is not the next one.
    #[error("revision {revision} cannot follow {current}")]
    RevisionGap {
        /// The revision in the command.
        revision: u64,
        /// The row's.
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
    /// The session id was in use less than `limits::ID_REST_MS` ago, or the tunnel id was.
    #[error("ID {0} is in hold-down after its last use")]
    IdResting(u16),
    /// The peer's half-open key is in use.
    #[error("the peer already has the half-open tunnel {tunnel} at node {owner}")]
    HalfOpen {
        /// The tunnel that has it.
        tunnel: TunnelId,
        /// The node that owns that one, to which the SCCRQ is relayed.
        owner: NodeId,
    },
    /// The tunnel is in no state to hold sessions.
    #[error("the tunnel is not established")]
    NotEstablished,
    /// A session may not have an address that it asks for.
    #[error("cannot assign the address to session {session}: {why}")]
    Address {
        /// The session that asks, of the tunnel that changes.
        session: SessionId,
        /// Why not.
        why: AddressRefusal,
    },
    /// What is wanted for one session cannot be, whatever it is but an address.
    #[error("session {session}: {why}")]
    Session {
        /// Of the tunnel that changes.
        session: SessionId,
        /// Why not.
        why: Box<Refusal>,
    },
    /// The session was replaced by another of its user and can only be removed.
    #[error("the session was replaced by another session of the same user")]
    Replaced,
    /// A tombstone's time is not over.
    #[error("{remaining_ms} ms too early")]
    TooEarly {
        /// Table time that is left.
        remaining_ms: u64,
    },
    /// A named limit is reached.
    #[error("limit reached: {0}")]
    Full(&'static str),
}

impl Refusal {
    /// The session of the tunnel without whose part the change would have been judged by itself.
    pub fn session(&self) -> Option<SessionId> {
        match self {
            Self::Address { session, .. } | Self::Session { session, .. } => Some(*session),
            _ => None,
        }
    }

    /// Says whose part of a change it was, unless that is the tunnel's own affair or said already.
    pub(super) fn of_session(self, session: Option<SessionId>) -> Self {
        match (self, session) {
            (why @ (Self::NotEstablished | Self::Address { .. }), _) | (why, None) => why,
            (why, Some(session)) => Self::Session {
                session,
                why: Box::new(why),
            },
        }
    }
}

/// Why a session may not have an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressRefusal {
    /// It is in use by another session.
    #[error("the address is in use by session {session} of tunnel {tunnel}")]
    Taken {
        /// The holder.
        tunnel: TunnelId,
        /// The holder.
        session: SessionId,
    },
    /// It was another user's less than `limits::ADDRESS_REST_MS` ago.
    #[error("the address is in hold-down after its last use")]
    Resting,
    /// The session that has it, and is to be replaced, belongs to another user.
    #[error("the session to be replaced belongs to another user")]
    OtherUser,
    /// `limits::RELEASES_MAX` addresses rest.
    #[error("too many released addresses are in hold-down")]
    Full,
}

/// A change of the table that the node acts on, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// A group has a new owner or incarnation; all its tunnels' earlier lives are over.
    GroupTaken {
        /// 0..=255.
        group: Group,
        /// The node.
        owner: NodeId,
        /// Its epoch.
        epoch: Epoch,
    },
    /// A tunnel was created or changed.
    TunnelChanged {
        /// Which.
        tunnel: TunnelId,
        /// As it is now.
        row: Arc<TunnelRow>,
    },
    /// A tombstone is gone.
    TunnelRemoved {
        /// Which.
        tunnel: TunnelId,
        /// Table time in milliseconds from which on its id may be given again.
        free_from_ms: u64,
    },
    /// A session was created or changed.
    SessionChanged {
        /// Its tunnel.
        tunnel: TunnelId,
        /// Which.
        session: SessionId,
        /// As it is now.
        row: Arc<SessionRow>,
        /// Whether data could flow before.
        before_open: bool,
        /// Whether data can flow now.
        after_open: bool,
    },
    /// A session of the same user took this one's addresses. It is closed in the table already (a
    /// `SessionChanged` precedes this); its owner has to tell the peer and remove it.
    SessionReplaced {
        /// Its tunnel.
        tunnel: TunnelId,
        /// Which.
        session: SessionId,
        /// As it was until then.
        row: Arc<SessionRow>,
    },
    /// A session is gone.
    SessionRemoved {
        /// Its tunnel.
        tunnel: TunnelId,
        /// Which.
        session: SessionId,
        /// As it was.
        row: Arc<SessionRow>,
        /// Why, if its owner said so.
        reason: Option<Arc<Reason>>,
    },
    /// An accounting record joined the outbox (`Table::outbox`).
    AccountingOwed {
        /// Its number.
        sequence: u64,
    },
    /// An accounting record was dropped undelivered, for want of room.
    AccountingLost {
        /// Its number.
        sequence: u64,
    },
    /// The whole table was replaced by a snapshot: whatever was derived from it is to be derived anew.
    TableReplaced,
}
