//! The events and errors that a connection reports to the application.

use thiserror::Error;

use crate::avp::{Accm, CallErrors, Fault, ResultCode};
use crate::channel::QueueFull;
use crate::ids::SessionId;
use crate::message::{Cdn, Iccn, Icrq, Occn, Ocrq};

/// An event for the application. Drain the events after every input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The tunnel is open for calls. `Connection::peer` describes the peer.
    Established,
    /// The tunnel and all its calls are closed. The calls get no separate events. The connection keeps
    /// acknowledging messages until `Finished`.
    Closed(CloseReason),
    /// The connection no longer sends or receives anything, and can be dropped.
    Finished,
    /// LNS: the peer requests a call. Answer with `accept_call` or `reject_call` before persisting the
    /// connection's state, because unanswered requests do not survive a restore.
    CallRequested {
        /// The peer's session id.
        peer: SessionId,
        /// The peer's request.
        icrq: Box<Icrq>,
    },
    /// LNS: the call is established, and data may flow. The ICCN is delivered only once, so store what is
    /// needed.
    CallConnected {
        /// The local session ID.
        local: SessionId,
        /// The peer's ICCN.
        iccn: Box<Iccn>,
    },
    /// The peer has accepted a locally requested call, and data may flow.
    CallAnswered {
        /// The local session ID.
        local: SessionId,
        /// The peer's session id.
        peer: SessionId,
    },
    /// A call ended other than by `close_call`. `local` is `None` for a request that was not answered yet.
    CallClosed {
        /// The local session ID.
        local: Option<SessionId>,
        /// The peer's session id.
        peer: Option<SessionId>,
        /// Why the call ended.
        reason: CallEnd,
    },
    /// The LAC has reported the line's error counters (WEN).
    WanErrors {
        /// The local session ID.
        local: SessionId,
        /// The counters since the start of the call.
        errors: CallErrors,
    },
    /// LAC: the LNS has sent the async control character maps to use (SLI).
    SetLinkInfo {
        /// The local session ID.
        local: SessionId,
        /// The character maps.
        accm: Accm,
    },
    /// An invalid message arrived. The connection has already reacted, so this is only for logs and metrics.
    Fault(Fault),
    /// LAC: the peer requests an outgoing call. Answer with `accept_outgoing_call` or `reject_call` before
    /// persisting the connection's state, because unanswered requests do not survive a restore.
    OutgoingCallRequested {
        /// The peer's session id.
        peer: SessionId,
        /// The number to dial and the call's parameters.
        ocrq: Box<Ocrq>,
    },
    /// LNS: the called party has answered; data may flow.
    OutgoingCallConnected {
        /// The local session ID.
        local: SessionId,
        /// The peer's session id.
        peer: SessionId,
        /// The line's speeds, and whether data must carry sequence numbers.
        occn: Occn,
    },
    /// L2TPv3: a control message was silently dropped because its digest was missing or invalid.
    DigestRefused(crate::v3::DigestError),
    /// L2TPv3: the connection has refused an unsupported session request with this result code.
    PseudowireRefused(ResultCode),
    /// Version 3: an SLI has changed [`crate::v3::Pseudowire::peer_status`].
    CircuitStatus {
        /// The local session ID.
        local: SessionId,
    },
    /// LNS: the LAC has reported new speeds for a connected call (RFC 5515 §4.1).
    SpeedsChanged {
        /// The local session ID.
        local: SessionId,
        /// The new speeds, which replace those of the ICCN.
        speeds: super::Speeds,
    },
}

/// Why a tunnel ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The peer sent a StopCCN. `None` if it was malformed.
    Peer(Option<ResultCode>),
    /// This side sent a StopCCN.
    Local(ResultCode),
    /// The peer acknowledged nothing for a full retransmission cycle.
    NoAnswer,
    /// The local SCCRQ lost the tie-breaker comparison.
    TieLost,
}

/// Why a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallEnd {
    /// The peer sent a CDN. `None` if it was malformed.
    Peer(Option<Box<Cdn>>),
    /// This side closed the call because of a timeout, or an invalid or unexpected message.
    Local(ResultCode),
    /// The peer reused its session ID for a new call.
    Replaced,
}

/// Why an operation on a call failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum CallError {
    /// No such call, or no such request.
    #[error("no such call")]
    Unknown,
    /// Another call uses the session ID.
    #[error("the session ID is already in use")]
    InUse,
    /// The tunnel is not open.
    #[error("the tunnel is not open")]
    NotOpen,
    /// The send queue is full. The peer's own timers will end the call.
    #[error(transparent)]
    QueueFull(#[from] QueueFull),
}
