//! Commands and notifications for the engine of a tunnel or a session.

use std::sync::Arc;

use holdfast_cluster::records::{Reason, Why};
use holdfast_lns::rows::ethernet::PseudowireSettings;
use holdfast_lns::rows::quota::Usage;
use holdfast_lns::session::CallSetupProgress;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_lns::terminate_cause;
use holdfast_lns::tunnel::{OutboundCall, RefusedSessionChange};
use holdfast_ppp::AuthRequest;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::message::Sccrq;
use holdfast_protocol::{SessionId, SessionIds};
use tokio::sync::oneshot;

use holdfast_radius_client::RadiusOutcome;

/// A command for a tunnel.
#[derive(Debug)]
pub enum TunnelCommand {
    /// Close the tunnel with a StopCCN. The fields are the result code and the Acct-Terminate-Cause.
    Close(ResultCode, u32),
    /// Close a site-to-site tunnel that is no longer needed.
    CloseSpare,
    /// Drop the tunnel without sending a message, because its LAC has restarted.
    Abandon,
    /// Close the tunnel if its LAC has not answered yet, because the number of half-open tunnels is limited
    /// and other SCCRQs are waiting.
    GiveWay,
    /// Send a HELLO, so that the peer answers through its new IPsec SA.
    Probe,
    /// Clear a session that a newer session of the same user has replaced.
    ClearReplaced(SessionId),
    /// Mark these sessions' lines as silent or, with `None`, as working.
    MarkLines(Vec<SessionId>, Option<u64>),
    /// Store whether the bonds of these sessions have lines with unequal delays.
    MarkDelays(Vec<SessionId>, bool),
    /// Restore a session from its row in the session table, for example after its state machine has panicked.
    BearSession(SessionId),
    /// Clear a session whose state machine keeps panicking.
    GiveUpSession(SessionId),
    /// Clear a session that has no actor because this node cannot decode its row.
    ClearUndecodable(SessionId, Why),
    /// Clear a session whose changes the table keeps rejecting. The second field is the user name for the log.
    ClearRefused(SessionId, Vec<u8>),
    /// Place the outbound call of a switched session.
    Bring(Box<OutboundCall>),
    /// Cancel the outbound call for this switched session, unless the call has been answered.
    GiveUpBrought(SessionIds),
    /// Clear this outbound call because its switched session has ended. The second field is the reason, if known.
    ClearBrought(SessionId, Option<Arc<Reason>>),
    /// The peer is opening a tunnel to this node at the same time, and this tunnel has not won the tie break.
    Cross(Box<Sccrq>),
    /// Request this Ethernet pseudowire from the peer, or open it if it is static.
    OpenCircuit(Box<PseudowireSettings>),
    /// Apply these settings to an open Ethernet pseudowire.
    UpdateCircuit(SessionId, Box<PseudowireSettings>),
    /// Clear an Ethernet pseudowire for this reason, with a detail.
    ClearCircuit(SessionId, Why, &'static str),
    /// Reserve the block of an Ethernet pseudowire's sequence numbers that begins here.
    ReserveNumbers(SessionId, u64),
    /// Place an outgoing call to the remote network (`[[site]]`) with this name.
    CallSite(String),
    /// Clear a site's session in a LAC's tunnel, because the site is gone or has another session.
    ClearSite(SessionId),
    /// Answer with [`holdfast_lns::tunnel::Tunnel::unacknowledged`].
    Describe(oneshot::Sender<(u16, u16)>),
    /// Panic, to test that the panic is contained.
    InjectPanic,
}

impl TunnelCommand {
    /// Returns the command with which an operator closes a tunnel.
    pub fn administrative_end() -> Self {
        Self::Close(ResultCode::new(stop_result::GENERAL_REQUEST), terminate_cause::ADMIN_RESET)
    }
}

/// A command or a notification for a session.
#[derive(Debug)]
pub enum SessionCommand {
    /// The table has accepted the row with this serial number.
    Accepted(u32),
    /// The RADIUS answer to the subscriber's Access-Request.
    Judged(Box<AccessRequestResult>),
    /// The table has rejected a change of this session. The session continues from its row, and the tunnel's other
    /// sessions are not affected.
    Refused(Box<RefusedSessionChange>),
    /// Reserve more data sequence numbers in the session table, because half of the reserved ones are used.
    ReserveSequence,
    /// Reserve MPPE keys, or store the receive position.
    Checkpoint(Box<holdfast_dataplane::mppe::KeyCheckpointRequest>),
    /// Apply a change, such as a new rate limit. The sender sees the result in the table.
    Change(Box<SessionSettingsChange>),
    /// End or throttle the session if its quota is used up.
    EnforceQuota,
    /// End the session if it was admitted during an outage of RADIUS.
    EndOutageSession,
    /// Whether the Accounting Stop of the subscriber's earlier session still waits for delivery.
    EarlierStop {
        /// Identifies the login attempt that sent the query.
        login: u64,
        /// The traffic in the pending Stops, or `None` if there are none.
        pending: Option<Usage>,
    },
    /// End the session unless its subscriber answers an LCP echo. The subscriber seems to be redialling.
    Probe,
    /// Show this text in the session's traces.
    Trace(&'static str),
    /// The outcome of a switched session's outbound call.
    OutboundCall(Box<OutboundCallResult>),
    /// End the session for this reason: LCP Terminate-Request, then CDN.
    Close(Why),
    /// Report how far the call's setup has progressed.
    Describe(oneshot::Sender<CallSetupProgress>),
    /// Panic, to test that the panic is contained.
    InjectPanic,
}

/// The outcome of a switched session's outbound call.
#[derive(Debug)]
pub struct OutboundCallResult {
    /// The number that the session gave to this attempt.
    pub attempt: u32,
    /// The connected call, or why the call has failed or ended.
    pub outcome: Result<SessionIds, Arc<Reason>>,
}

impl SessionCommand {
    /// Returns the command with which an operator ends a session.
    pub fn administrative_end() -> Self {
        Self::Close(Why::Operator)
    }
}

/// The result of an Access-Request.
#[derive(Clone, Debug)]
pub struct AccessRequestResult {
    /// Identifies the login attempt that sent the request.
    pub question: u64,
    /// The subscriber's credentials.
    pub request: Box<AuthRequest>,
    /// The server's reply, or why there is none.
    pub answer: RadiusOutcome,
}
