//! Encodes the ACK or NAK for a CoA-Request or Disconnect-Request (RFC 5176 §2.3, §3.5).

use std::fmt;

use holdfast_config::radius_attributes::dictionary::{Code, attribute};

use crate::radius::{AttributeTooLong, Builder, Packet};

/// The Acct-Terminate-Cause of a session that a Disconnect-Request ends: Admin Reset (RFC 2866 §5.10).
const ADMIN_RESET: u32 = 6;

/// Why a request was refused (RFC 5176 §3.5).
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum ErrorCause {
    UnsupportedAttribute = 401,
    MissingAttribute = 402,
    NasIdentificationMismatch = 403,
    InvalidRequest = 404,
    UnsupportedService = 405,
    InvalidAttributeValue = 407,
    AdministrativelyProhibited = 501,
    SessionContextNotFound = 503,
    ResourcesUnavailable = 506,
    MultipleSessionSelectionUnsupported = 508,
}

impl ErrorCause {
    /// Returns the value of the Error-Cause attribute.
    pub const fn code(self) -> u32 {
        self as u32
    }
}

/// Why a CoA or Disconnect request is answered with a NAK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NakReason {
    /// The Error-Cause to send in the NAK.
    pub cause: ErrorCause,
    /// Explanation for the log. It names attributes, but never contains their values.
    pub why: String,
}

impl NakReason {
    pub fn new(cause: ErrorCause, why: impl Into<String>) -> Self {
        let why = why.into();
        Self { cause, why }
    }
}

impl fmt::Display for NakReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (Error-Cause {})", self.why, self.cause.code())
    }
}

/// Encodes the reply to a verified request. State and all Proxy-State attributes are copied unchanged and in
/// order.
pub fn encode(
    request: &Packet<'_>,
    outcome: Result<(), ErrorCause>,
    secret: &[u8],
) -> Result<Vec<u8>, AttributeTooLong> {
    let is_disconnect = request.code() == Code::DISCONNECT_REQUEST;
    let code = match (is_disconnect, outcome) {
        (true, Ok(())) => Code::DISCONNECT_ACK,
        (true, Err(_)) => Code::DISCONNECT_NAK,
        (false, Ok(())) => Code::COA_ACK,
        (false, Err(_)) => Code::COA_NAK,
    };
    let mut packet = Builder::new(code, request.id());
    packet.message_authenticator();
    match outcome {
        Ok(()) if is_disconnect => {
            packet.u32(attribute::ACCT_TERMINATE_CAUSE, ADMIN_RESET);
        }
        Ok(()) => {}
        Err(cause) => {
            packet.u32(attribute::ERROR_CAUSE, cause.code());
        }
    }
    let copied = request.attributes().filter(|a| matches!(a.kind, attribute::STATE | attribute::PROXY_STATE));
    for a in copied {
        packet.octets(a.kind, a.value);
    }
    packet.finish_reply(secret, &request.authenticator())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::radius::verify_request;

    const SECRET: &[u8] = b"radsecret";

    /// Encodes a reply, and returns its code and attributes. Checks the authenticator directly, because
    /// `verify_reply` is for clients and rejects Proxy-State.
    fn answered(code: Code, outcome: Result<(), ErrorCause>) -> (u8, Vec<(u8, Vec<u8>)>) {
        let mut request = Builder::new(code, 77);
        request.octets(33, b"one").octets(24, b"state").text(1, "bob").octets(33, b"two");
        let request = request.finish_request(SECRET).expect("packet fits");
        let request = verify_request(&request, SECRET).expect("signed");
        let answer = encode(&request, outcome, SECRET).expect("packet fits");
        let signature = crate::radius::authenticator::signature(&answer, &request.authenticator(), SECRET);
        let packet = Packet::parse(&answer).expect("well-formed");
        assert_eq!(packet.authenticator(), signature);
        assert_eq!(packet.id(), 77);
        let mut all = packet.attributes().map(|a| (a.kind, a.value.to_vec()));
        assert_eq!(all.next().map(|(kind, _)| kind), Some(80), "signed twice");
        (packet.code().0, all.collect())
    }

    #[test]
    fn reply_echoes_state_and_proxy_state_in_order() {
        let copied = [(33, b"one".to_vec()), (24, b"state".to_vec()), (33, b"two".to_vec())];
        let with = |kind: u8, value: u32| {
            let mut all = vec![(kind, value.to_be_bytes().to_vec())];
            all.extend(copied.clone());
            all
        };
        assert_eq!(answered(Code::COA_REQUEST, Ok(())), (44, copied.to_vec()));
        assert_eq!(answered(Code::DISCONNECT_REQUEST, Ok(())), (41, with(49, 6)));
        let missing = Err(ErrorCause::SessionContextNotFound);
        assert_eq!(answered(Code::COA_REQUEST, missing), (45, with(101, 503)));
        assert_eq!(answered(Code::DISCONNECT_REQUEST, missing), (42, with(101, 503)));
    }
}
