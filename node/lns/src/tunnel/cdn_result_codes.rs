//! The reasons for refusing a call, and the result code, error code and text of each in the CDN
//! (RFC 2661 §4.4.2).

use holdfast_cluster::records::{Reason, Why};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};

/// Why a call is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallRefusal {
    /// The node is shutting down.
    ShuttingDown,
    /// The session table cannot grow.
    DiskFull,
    /// The node has no TUN device, so it cannot forward subscriber traffic.
    NoTun,
    /// The configuration does not allow the LAC, or not any more.
    NotAllowed,
    /// The cluster's session limit is reached.
    NodeSessions,
    /// The LAC profile's session limit is reached.
    ProfileSessions,
    /// The tunnel's session limit is reached.
    TunnelSessions,
    /// No session id is free (S-82).
    NoSessionId,
    /// The LAC's profile allows no outgoing calls.
    OutgoingCallsOff,
    /// The LAC's profile allows no outgoing calls to this number.
    NumberNotAllowed,
}

impl CallRefusal {
    /// Returns the error message for the CDN.
    pub const fn text(self) -> &'static str {
        self.error_code_and_text().1
    }

    /// The result code that refuses an ICRQ.
    pub fn incoming_result(self) -> ResultCode {
        let (error, text) = self.error_code_and_text();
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
    const fn error_code_and_text(self) -> (u16, &'static str) {
        match self {
            Self::ShuttingDown => (error_code::TRY_ANOTHER, "shutting down"),
            Self::NoTun => (error_code::TRY_ANOTHER, "no route to the core"),
            Self::NotAllowed => (error_code::TRY_ANOTHER, "this LNS does not accept calls from this LAC"),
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

/// Replaces the codes of a session's CDN if they would make a Cisco LAC avoid the whole LNS. A session ends for a
/// cause of its own user, realm or next LNS, unless the node itself has refused the call. The text stays.
pub fn avoid_lockout(code: &mut ResultCode, reason: &Reason) {
    use error_code::{NO_RESOURCES, TRY_ANOTHER, TRY_ANOTHER_DIRECTED, VENDOR_SPECIFIC};
    let locks_out = matches!(
        (code.result, code.error),
        (call_result::NO_FACILITIES_TEMPORARY, _)
            | (
                call_result::GENERAL_ERROR,
                Some(NO_RESOURCES | VENDOR_SPECIFIC | TRY_ANOTHER | TRY_ANOTHER_DIRECTED)
            )
    );
    if locks_out && reason.why() != Why::CallRefused {
        (code.result, code.error) = (call_result::ADMINISTRATIVE, code.error.and(Some(error_code::NONE)));
    }
}
