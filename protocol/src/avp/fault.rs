//! Errors in the body of a control message, and the reactions that RFC 2661 §4.1 and §4.4.2 require.

use thiserror::Error;

use super::hiding::HidingError;
use super::result_code::ResultCode;
use crate::iana::{MessageType, call_result, error_code, stop_result};
use crate::ids::{SessionId, TunnelId};

/// An invalid message body. The message still consumes its Ns and is acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}: {kind}", .message.map_or_else(|| "message".to_owned(), |message| message.to_string()))]
pub struct Fault {
    /// The message type, if it could be decoded.
    pub message: Option<MessageType>,
    /// The kind of error.
    pub kind: FaultKind,
    /// The sender's Assigned Tunnel ID, if it could be decoded.
    pub assigned_tunnel: Option<TunnelId>,
    /// The sender's Assigned Session ID, if it could be decoded.
    pub assigned_session: Option<SessionId>,
}

/// The kinds of error in a message body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FaultKind {
    /// An AVP's length is below 6 or runs past the end, or octets are left over.
    #[error("AVP lengths do not match the message length")]
    Truncated,
    /// The first AVP is not a valid, unhidden Message Type.
    #[error("first AVP is not a valid Message Type AVP")]
    NoMessageType,
    /// Message Type with M set and a value that is not known.
    #[error("unknown message type {0}")]
    UnknownMessage(u16),
    /// An AVP with M set that is not recognised, or has a reserved bit set.
    #[error("unknown mandatory AVP {vendor}/{attribute}")]
    UnknownMandatory {
        /// The AVP's vendor ID.
        vendor: u16,
        /// The attribute type.
        attribute: u16,
    },
    /// A known AVP with M set whose length is wrong.
    #[error("AVP 0/{attribute} has an invalid length")]
    Length {
        /// The attribute type.
        attribute: u16,
    },
    /// A known AVP with M set whose value is out of range.
    #[error("AVP 0/{attribute} has a value that is out of range")]
    Value {
        /// The attribute type.
        attribute: u16,
    },
    /// An AVP with M and H set that must not be hidden.
    #[error("AVP 0/{attribute} must not be hidden")]
    HiddenForbidden {
        /// The attribute type.
        attribute: u16,
    },
    /// An AVP with M and H set that cannot be unhidden.
    #[error("hidden AVP 0/{attribute}: {reason}")]
    Hidden {
        /// The attribute type.
        attribute: u16,
        /// Why unhiding failed.
        reason: HidingError,
    },
    /// An AVP that the message must carry is absent.
    #[error("AVP 0/{attribute} is missing")]
    Missing {
        /// The attribute type.
        attribute: u16,
    },
    /// The Protocol Version is not 1.
    #[error("protocol version {0} is not supported")]
    Version(u8),
}

/// The required reaction to an invalid message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reaction {
    /// No reply is possible.
    Drop,
    /// Clear the tunnel with this StopCCN.
    StopTunnel(ResultCode),
    /// Clear the session with this CDN.
    ClearSession(ResultCode),
    /// The peer was clearing the tunnel anyway: clear it, without a reply.
    TunnelCleared,
    /// The peer was clearing the session anyway: clear it, without a reply.
    SessionCleared,
}

impl Fault {
    /// Returns the reaction that the message type and the kind of error require.
    pub fn reaction(&self) -> Reaction {
        match self.message {
            Some(MessageType::StopCcn) => Reaction::TunnelCleared,
            Some(MessageType::Cdn) => Reaction::SessionCleared,
            // A StopCCN cannot be addressed without the peer's tunnel ID.
            Some(MessageType::Sccrq) if self.assigned_tunnel.is_none() => Reaction::Drop,
            Some(message) if message.is_session_message() => {
                Reaction::ClearSession(self.result(call_result::GENERAL_ERROR))
            }
            Some(_) | None => Reaction::StopTunnel(self.result(stop_result::GENERAL_ERROR)),
        }
    }

    fn result(&self, general: u16) -> ResultCode {
        let error = match self.kind {
            // The error code holds the highest supported version, but the RFC does not specify its encoding.
            // 1 is correct both as a number and as the version octet.
            FaultKind::Version(_) => {
                return ResultCode::with_error(stop_result::VERSION_UNSUPPORTED, 1, self.kind.to_string());
            }
            FaultKind::Truncated | FaultKind::Length { .. } => error_code::WRONG_LENGTH,
            FaultKind::Hidden { reason: HidingError::Length, .. } => error_code::WRONG_LENGTH,
            FaultKind::NoMessageType
            | FaultKind::Value { .. }
            | FaultKind::HiddenForbidden { .. }
            | FaultKind::Hidden { .. } => error_code::BAD_VALUE,
            FaultKind::UnknownMessage(_) | FaultKind::UnknownMandatory { .. } => {
                error_code::UNKNOWN_MANDATORY
            }
            // The RFC has no error code for a missing AVP. The vendor-specific code is the one intended for
            // an explanatory text.
            FaultKind::Missing { .. } => error_code::VENDOR_SPECIFIC,
        };
        ResultCode::with_error(general, error, self.text())
    }

    fn text(&self) -> String {
        match self.kind {
            FaultKind::UnknownMandatory { vendor, attribute } => format!("AVP {vendor}/{attribute}"),
            FaultKind::Truncated
            | FaultKind::NoMessageType
            | FaultKind::UnknownMessage(_)
            | FaultKind::Length { .. }
            | FaultKind::Value { .. }
            | FaultKind::HiddenForbidden { .. }
            | FaultKind::Hidden { .. }
            | FaultKind::Missing { .. }
            | FaultKind::Version(_) => self.kind.to_string(),
        }
    }
}
