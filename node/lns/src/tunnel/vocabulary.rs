//! What a tunnel asks of its shell, what it counts, and what its sessions ask of it.

use std::sync::Arc;

use holdfast_cluster::Refusal;
use holdfast_cluster::commands::{ChangeTunnel, ExtensionChange, SessionKey};
use holdfast_cluster::records::{Caller, Reason, SessionRow};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::{Cdn, Proxy};
use holdfast_protocol::{CloseReason, SessionId};

#[cfg(doc)]
use super::Tunnel;
use crate::expiry::ExpiryChange;
use crate::inherited::Inherited;
use crate::reason::End;

/// What the shell has to do for its tunnel, in order.
#[derive(Debug)]
pub enum Command {
    /// Send this datagram to the peer.
    Transmit(Vec<u8>),
    /// Propose this change; the answer comes back through [`Tunnel::handle_verdict`].
    Propose(Arc<ChangeTunnel>),
    /// The same, together with these changes of extension lists.
    ProposeExtended(Arc<ChangeTunnel>, Vec<ExtensionChange>),
    /// Propose to remove the tombstone; the answer comes back through [`Tunnel::handle_removal`].
    ProposeRemoval,
    /// The row of a connected call is accepted: its actor is born from it.
    StartSession {
        /// Which.
        session: SessionId,
        /// The accepted row.
        row: Arc<SessionRow>,
        /// What the ICCN's proxy AVPs brought; in no row, because they hold passwords.
        proxy: Option<Box<Proxy>>,
    },
    /// The session is over: its actor ends without another word.
    StopSession(SessionId),
    /// The peer has sent a CDN for this session. The removal is not committed yet.
    ClearedByPeer(SessionId),
    /// This many of the peer's messages were skipped after ride-through.
    Skipped(u16),
    /// Start the audit of the sessions, or start it again.
    Audit,
    /// What the session asked for under `serial` is accepted.
    SessionAccepted {
        /// Which.
        session: SessionId,
        /// The session's own number for its request.
        serial: u32,
    },
    /// A call of ours for this session has come to nothing, and the table never heard of it.
    NotBrought {
        /// Who is to be told.
        caller: Caller,
        /// Why.
        reason: Reason,
    },
    /// An L2TPv3 call was refused with this CDN, before it was matched to a `[[pseudowire]]`.
    PseudowireRefused(ResultCode),
    /// A call was refused before the table had it. The row has what the request said about the line.
    CallRefused(Box<SessionRow>, Reason),
    /// Either side has refused the tunnel after the SCCRP.
    TunnelRefused(Reason),
    /// The row of an open Ethernet pseudowire is accepted.
    CircuitUp(SessionId),
    /// The tunnel is up.
    Established,
    /// The tunnel is down; a tombstone stays.
    Closed(CloseReason),
    /// The peer has acknowledged our StopCCN.
    Heard,
    /// What was proposed is void: have the table give the tunnel a new life, which comes back through [`Tunnel::take_life`].
    TakeLife,
    /// The table refused what was wanted for this session. The others go on.
    Refused(Box<RefusedSession>),
    /// Another actor or owner is in charge: this core is void, the tunnel has to be born again from its row.
    Rebirth(String),
    /// The tombstone is gone.
    Finished,
    /// Something to count.
    Count(Occurrence),
}

/// A session that was refused something.
#[derive(Debug)]
pub struct RefusedSession {
    /// Which.
    pub session: SessionId,
    /// Who wanted to come in; empty if it did not get so far.
    pub user: Vec<u8>,
    /// Why not.
    pub refusal: Refusal,
    /// Its row as the table has it: the session is to be born again from it, and to say so by [`SessionRequest::BegunAnew`]. `None`
    /// where there is nothing that it could go on with: its call is being cleared.
    pub row: Option<Arc<SessionRow>>,
}

/// What a tunnel counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occurrence {
    /// A control message arrived.
    ControlReceived,
    /// One that had arrived before.
    ControlDuplicate,
    /// The peer had received messages that the recovered table lacks.
    CaughtUp,
    /// A control message was dropped: malformed header, out of window, not for this tunnel.
    ControlDropped,
    /// A control message of ours is sent again.
    ControlRetransmitted,
    /// An L2TPv3 control message was dropped because of its digest.
    DigestRefused(holdfast_protocol::v3::DigestError),
    /// A call is offered.
    CallReceived,
    /// That call is an outgoing call.
    OutgoingCallReceived,
    /// A call is refused.
    CallRefused(CallRefusal),
    /// The answer to a call is held back: its group is about to go to another node.
    CallHeld,
    /// A call ended before its ICCN.
    CallAbandoned,
    /// The LAC has reported new speeds for a call.
    SpeedUpdate,
    /// A message was at fault; what the RFC asks for has been done.
    Fault,
}

/// Why a call is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallRefusal {
    /// The node takes no calls any more.
    ShuttingDown,
    /// The session table cannot grow.
    DiskFull,
    /// The node has no TUN device: nothing that subscribers send would get anywhere.
    NoTun,
    /// The configuration does not allow the LAC, or not any more.
    NotAllowed,
    /// The cluster's limit of sessions.
    NodeSessions,
    /// The limit of sessions of the LAC's profile.
    ProfileSessions,
    /// The limit of sessions of one tunnel.
    TunnelSessions,
    /// No session id is free (S-82).
    NoSessionId,
    /// The LAC's profile allows no outgoing calls.
    OutgoingCallsOff,
    /// The LAC's profile allows no outgoing calls to this number.
    NumberNotAllowed,
}

impl CallRefusal {
    /// What the LAC is told.
    pub const fn text(self) -> &'static str {
        self.answer().1
    }

    /// The result code that refuses an ICRQ.
    pub fn incoming_result(self) -> ResultCode {
        let (error, text) = self.answer();
        ResultCode::with_error(call_result::GENERAL_ERROR, error, text)
    }

    /// The result code that refuses an OCRQ (RFC 2661 §4.4.2). A limit on sessions is reported as a busy line.
    pub(super) fn outgoing_result(self) -> ResultCode {
        let result = match self {
            Self::NodeSessions | Self::ProfileSessions | Self::TunnelSessions | Self::NoSessionId => {
                call_result::BUSY
            }
            Self::ShuttingDown | Self::NoTun | Self::DiskFull => call_result::NO_FACILITIES_TEMPORARY,
            Self::NotAllowed => call_result::ADMINISTRATIVE,
            Self::OutgoingCallsOff => call_result::NO_FACILITIES_PERMANENT,
            Self::NumberNotAllowed => call_result::INVALID_DESTINATION,
        };
        ResultCode::with_error(result, error_code::NONE, self.text())
    }

    /// Error code (with result 2) and text for the LAC.
    const fn answer(self) -> (u16, &'static str) {
        match self {
            Self::ShuttingDown => (error_code::TRY_ANOTHER, "shutting down"),
            Self::NoTun => (error_code::TRY_ANOTHER, "no route to the core"),
            Self::NotAllowed => (
                error_code::TRY_ANOTHER,
                "this LNS does not accept calls from this LAC",
            ),
            Self::DiskFull => (error_code::NO_RESOURCES, "disk full"),
            Self::NodeSessions => (error_code::NO_RESOURCES, "session limit of the cluster reached"),
            Self::ProfileSessions => (error_code::NO_RESOURCES, "session limit of the LAC reached"),
            Self::TunnelSessions => (error_code::NO_RESOURCES, "session limit of the tunnel reached"),
            Self::NoSessionId => (error_code::NO_RESOURCES, "no free session ID"),
            Self::OutgoingCallsOff => (error_code::NONE, "outgoing calls from this LAC are switched off"),
            Self::NumberNotAllowed => (error_code::NONE, "this LAC may not call this number"),
        }
    }
}

/// What a session asks of its tunnel.
#[derive(Debug)]
pub enum SessionRequest {
    /// Commit this row. `serial` comes back in [`Command::SessionAccepted`].
    Put {
        /// The session's own number for this request.
        serial: u32,
        /// The row to be.
        row: Box<SessionRow>,
        /// A stale session of the same user whose place this one takes.
        replaces: Option<SessionKey>,
        /// What of the row's networks was somebody else's until a moment ago.
        inherits: Vec<Inherited>,
        /// Committed together with the row.
        expiry: ExpiryChange,
    },
    /// A core was born after a refusal ([`Command::Refused`]): from here on it is the new one that asks.
    BegunAnew,
    /// The link is being ended: should the LAC clear the call before we do, this is why.
    Ending(End),
    /// The subscriber was refused, and may try again: should the LAC clear the call now, this is why. `None`: he is in after all.
    Refused(Option<Reason>),
    /// Clear the call.
    End {
        /// What the peer is told.
        cdn: Cdn,
        /// What others are told.
        end: End,
    },
}
