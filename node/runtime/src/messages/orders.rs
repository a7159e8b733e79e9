//! Orders for the actor of a tunnel or of a session.

use std::sync::Arc;

use holdfast_cluster::records::{Reason, Why};
use holdfast_ppp::AuthRequest;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::stop_result;
use holdfast_protocol::message::Sccrq;
use holdfast_protocol::{SessionId, SessionIds};
use tokio::sync::oneshot;

use crate::io::radius::Answer;
use crate::lns::change::Change;
use crate::lns::session::Progress;
use crate::lns::terminate_cause;
use crate::lns::tunnel::{Bring, RefusedSession};

/// Something from outside the tunnel's own life.
#[derive(Debug)]
pub enum TunnelOrder {
    /// Close it: StopCCN.
    Close(ResultCode, u32),
    /// As [`Self::Close`]: another one does its work.
    CloseSpare,
    /// End it without a word: its LAC has restarted.
    Abandon,
    /// Close it if its LAC has not answered yet: others wait for its place.
    GiveWay,
    /// Clear a session whose place another one of its user took.
    ClearReplaced(SessionId),
    /// A session's core panicked: have it born again from its row.
    BearSession(SessionId),
    /// A session's panics do not end: clear it.
    GiveUpSession(SessionId),
    /// The table refuses again and again what a session asks for: clear it. With the user name for the log.
    ClearRefused(SessionId, Vec<u8>),
    /// Bring a call: a session is passed on.
    Bring(Box<Bring>),
    /// The call for this session is of no use any more, if it has not been answered.
    GiveUpBrought(SessionIds),
    /// The session that this call of ours has carried is over, and why, if that is known.
    ClearBrought(SessionId, Option<Arc<Reason>>),
    /// The peer opens one to us while we open this one, and its tie breaker wins.
    Cross(Box<Sccrq>),
    /// Answer with [`crate::lns::tunnel::Tunnel::unacknowledged`].
    Describe(oneshot::Sender<(u16, u16)>),
    /// Panic, to show that it is contained.
    InjectPanic,
}

impl TunnelOrder {
    /// An operator wants it ended.
    pub fn administrative_end() -> Self {
        Self::Close(
            ResultCode::new(stop_result::GENERAL_REQUEST),
            terminate_cause::ADMIN_RESET,
        )
    }
}

/// Something from outside the session's own life.
#[derive(Debug)]
pub enum SessionOrder {
    /// The tunnel had the row of this serial number accepted.
    Accepted(u32),
    /// What RADIUS servers say of the subscriber.
    Judged(Box<Answered>),
    /// The table refused what it asked for: it goes on from this row, alone.
    Refused(Box<RefusedSession>),
    /// Half of the reserved data sequence numbers are used.
    ReserveSequence,
    /// Hold it to something else; the table tells what came of it.
    Change(Box<Change>),
    /// Whether the Accounting Stop of the subscriber's earlier session still waits for delivery.
    EarlierStop {
        /// The number of the login that has asked.
        login: u64,
        /// The answer.
        is_pending: bool,
    },
    /// End it unless its subscriber gives a sign of life, because that subscriber seems to be redialling.
    Probe,
    /// What became of the call by which it is passed on.
    Onwards(Box<Onwards>),
    /// End it by somebody's order: LCP Terminate, then CDN.
    Close(Why),
    /// Answer how far the call has come.
    Describe(oneshot::Sender<Progress>),
    /// Panic, to show that it is contained.
    InjectPanic,
}

/// What became of a call that was to carry a session on.
#[derive(Debug)]
pub struct Onwards {
    /// As the session numbered it.
    pub attempt: u32,
    /// The call, or why it is over or never was.
    pub outcome: Result<SessionIds, Arc<Reason>>,
}

impl SessionOrder {
    /// An operator wants it ended.
    pub fn administrative_end() -> Self {
        Self::Close(Why::Operator)
    }
}

/// What servers said to a question.
#[derive(Debug)]
pub struct Answered {
    /// As the session numbered it.
    pub question: u64,
    /// What the subscriber said.
    pub request: Box<AuthRequest>,
    /// What the servers said.
    pub answer: Answer,
}
