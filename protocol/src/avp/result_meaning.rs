//! Puts result and error codes into words.

use super::ResultCode;
use crate::iana::{call_result, error_code, stop_result};
use crate::v3::iana::call_result as v3;

/// What a result code ends. The same number means different things in a StopCCN and in a CDN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleared {
    Tunnel,
    Call,
}

impl ResultCode {
    /// Such as `general error, not enough resources (result 2, error 4)`. The peer's own text is left out.
    pub fn meaning(&self, of: Cleared) -> String {
        let (result, words) = match of {
            Cleared::Tunnel => (self.result, stop_result_text(self.result)),
            Cleared::Call => (self.result, call_result_text(self.result)),
        };
        match self.error.filter(|error| *error != error_code::NONE) {
            Some(error) => format!("{words}, {} (result {result}, error {error})", error_text(error)),
            None => format!("{words} (result {result})"),
        }
    }
}

/// Describes a StopCCN result code (RFC 2661 §4.4.2).
fn stop_result_text(result: u16) -> &'static str {
    match result {
        stop_result::GENERAL_REQUEST => "general request to clear the control connection",
        stop_result::GENERAL_ERROR => "general error",
        stop_result::ALREADY_EXISTS => "the tunnel already exists",
        stop_result::NOT_AUTHORIZED => "not authorized",
        stop_result::VERSION_UNSUPPORTED => "protocol version not supported",
        stop_result::SHUTTING_DOWN => "shutting down",
        stop_result::STATE_MACHINE_ERROR => "state machine error",
        _ => "unknown result",
    }
}

/// Describes a CDN result code (RFC 2661 §4.4.2).
fn call_result_text(result: u16) -> &'static str {
    match result {
        call_result::LOSS_OF_CARRIER => "loss of carrier",
        call_result::GENERAL_ERROR => "general error",
        call_result::ADMINISTRATIVE => "administrative reasons",
        call_result::NO_FACILITIES_TEMPORARY => "no facilities available (temporary)",
        call_result::NO_FACILITIES_PERMANENT => "no facilities available (permanent)",
        call_result::INVALID_DESTINATION => "invalid destination",
        call_result::NO_CARRIER => "no carrier",
        call_result::BUSY => "busy",
        call_result::NO_DIAL_TONE => "no dial tone",
        call_result::NOT_ESTABLISHED_IN_TIME => "not established in time",
        call_result::NO_FRAMING => "no appropriate framing detected",
        call_result::STATE_MACHINE_ERROR => "state machine error",
        call_result::LOST_TIE_BREAKER => "lost the tie breaker",
        v3::UNSUPPORTED_TYPE => "pseudowire type not supported",
        v3::SEQUENCING_WITHOUT_SUBLAYER => "sequencing needs a sublayer",
        _ => "unknown result",
    }
}

/// Describes a general error code (RFC 2661 §4.4.2).
fn error_text(error: u16) -> &'static str {
    match error {
        error_code::NO_CONTROL_CONNECTION => "no such tunnel",
        error_code::WRONG_LENGTH => "wrong length",
        error_code::BAD_VALUE => "field value out of range",
        error_code::NO_RESOURCES => "not enough resources",
        error_code::INVALID_SESSION => "invalid session ID",
        error_code::VENDOR_SPECIFIC => "vendor-specific error",
        error_code::TRY_ANOTHER | error_code::TRY_ANOTHER_DIRECTED => "try another LNS",
        error_code::UNKNOWN_MANDATORY => "unknown mandatory AVP",
        _ => "unknown error",
    }
}
