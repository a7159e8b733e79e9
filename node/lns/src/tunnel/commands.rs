//! The commands and counters that a tunnel outputs, and the requests that its sessions send to it.

use std::sync::Arc;

use holdfast_cluster::Refusal;
use holdfast_cluster::commands::{ChangeTunnel, SessionKey};
use holdfast_cluster::records::{Caller, Reason, SessionRow};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::message::{Cdn, Proxy};
use holdfast_protocol::{CloseReason, SessionId};

use super::cdn_result_codes::CallRefusal;
use crate::hold_down_transfer::ReusedPrefix;
use crate::reason::SessionEndCause;

#[cfg(doc)]
use super::Tunnel;

/// An output of the tunnel. The caller must execute the commands in order.
#[derive(Debug)]
pub enum Command {
    /// Send this datagram to the peer.
    Transmit(Vec<u8>),
    /// Propose this change, and pass the result to [`Tunnel::handle_result`].
    Propose(Arc<ChangeTunnel>),
    /// Propose the removal of the closed tunnel's row (its tombstone), and pass the result to
    /// [`Tunnel::handle_removal`].
    ProposeRemoval,
    /// Start the actor of a connected call whose row has been accepted.
    StartSession {
        /// The local session ID.
        session: SessionId,
        /// The accepted row.
        row: Arc<SessionRow>,
        /// The ICCN's proxy AVPs. They are not stored in the row, because they contain passwords.
        proxy: Option<Box<Proxy>>,
    },
    /// Stop the actor of a session that has ended. It must send nothing more.
    StopSession(SessionId),
    /// The peer has sent a CDN for this session. The removal is not committed yet.
    ClearedByPeer(SessionId),
    /// This many of the peer's messages were skipped, because a node without a quorum had acknowledged and
    /// discarded them.
    Skipped(u16),
    /// Start or restart the check, by LCP echoes, for sessions that the peer cleared during an outage.
    Audit,
    /// The row that a session proposed has been accepted.
    SessionAccepted {
        /// The local session ID.
        session: SessionId,
        /// The serial number of the session's request.
        serial: u32,
    },
    /// The outbound call of a switched session has failed before it had a row.
    NotBrought {
        /// The LAC's call that is being switched, whose session must be notified.
        caller: Caller,
        /// Why the call failed.
        reason: Reason,
    },
    /// An L2TPv3 call was refused with this CDN, before it was matched to a `[[pseudowire]]`.
    PseudowireRefused(ResultCode),
    /// A call was refused before it was stored. The row holds the line details from the request.
    CallRefused(Box<SessionRow>, Reason),
    /// An incoming PPP call is being answered.
    CallAdmitted(SessionId),
    /// A call has waited for admission in vain. The row holds the line details from the request.
    CallShed(Box<SessionRow>),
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
    /// Request a new generation (fencing token) from the table, which invalidates all pending proposals. Pass
    /// the result to [`Tunnel::take_generation`].
    TakeGeneration,
    /// The table refused a change of this session. Other sessions are unaffected.
    Refused(Box<RefusedSessionChange>),
    /// Another actor or owner has taken over. Discard this instance and restore the tunnel from its row.
    Rebirth(String),
    /// The tombstone has been removed.
    Finished,
    /// Increment a counter.
    Count(TunnelCounter),
}

/// A session whose change the table has refused.
#[derive(Debug)]
pub struct RefusedSessionChange {
    /// The local session ID.
    pub session: SessionId,
    /// The user name in the refused row, or empty if there was none yet.
    pub user: Vec<u8>,
    /// Why the table refused the change.
    pub refusal: Refusal,
    /// The session's committed row. The session must restart from it and then send
    /// [`SessionRequest::BegunAnew`]. `None` if there is no connected row, in which case the call is being
    /// cleared.
    pub row: Option<Arc<SessionRow>>,
}

/// A tunnel event that is counted in the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TunnelCounter {
    /// A control message arrived.
    ControlReceived,
    /// A duplicate control message arrived.
    ControlDuplicate,
    /// Our Ns was advanced, because the peer had received messages that the recovered session table lacks.
    CaughtUp,
    /// A control message was dropped: malformed header, out of window, not for this tunnel.
    ControlDropped,
    /// A control message was retransmitted.
    ControlRetransmitted,
    /// An L2TPv3 control message was dropped because of its digest.
    DigestRefused(holdfast_protocol::v3::DigestError),
    /// The peer requested a call.
    CallReceived,
    /// The peer requested an outgoing call (OCRQ).
    OutgoingCallReceived,
    /// A call is refused.
    CallRefused(CallRefusal),
    /// An ICRP was held back, because the tunnel is being handed over to another node.
    CallHeld,
    /// A call waits for admission.
    CallDelayed,
    /// A call is refused because no more can wait.
    CallDisplaced,
    /// A call ended before its ICCN.
    CallAbandoned,
    /// The LAC has reported new speeds for a call.
    SpeedUpdate,
    /// A message was invalid, and was handled as the RFC requires.
    Fault,
}

/// A request from a session to its tunnel.
#[derive(Debug)]
pub enum SessionRequest {
    /// Commit this row. `serial` comes back in [`Command::SessionAccepted`].
    Put {
        /// The session's serial number for this request.
        serial: u32,
        /// The new row.
        row: Arc<SessionRow>,
        /// A stale session of the same user that this session replaces.
        replaces: Option<SessionKey>,
        /// The row's networks that another user released so recently that they are still reserved for that
        /// user (hold-down).
        inherits: Vec<ReusedPrefix>,
    },
    /// The session has restarted after [`Command::Refused`]. All later requests come from the new instance.
    BegunAnew,
    /// The link is terminating. Use this reason if the LAC clears the call first.
    Ending(SessionEndCause),
    /// The login was rejected, but the subscriber may retry. Use this reason if the LAC clears the call now.
    /// `None` withdraws the reason.
    Refused(Option<Reason>),
    /// Clear the call.
    End {
        /// The CDN to send to the peer.
        cdn: Cdn,
        /// The cause and reason for accounting and the history.
        end: SessionEndCause,
    },
}
