//! Tunnel authentication: checks the peer's response to the challenge (RFC 2661 §5.1.1).

use super::{Connection, no_secret};
use crate::avp::ResultCode;
use crate::challenge::{Response, verify};
use crate::iana::{MessageType, error_code, stop_result};

impl Connection {
    /// Verifies the peer's response to the local challenge. An unsolicited response is ignored. Fails if the
    /// secret has been removed since the challenge was sent.
    pub(super) fn verify_challenge_response(
        &self,
        carrier: MessageType,
        given: Option<&Response>,
    ) -> Result<(), ResultCode> {
        let Some(challenge) = &self.settings.challenge else {
            return Ok(());
        };
        let Some(secret) = &self.settings.secret else {
            return Err(no_secret());
        };
        let text = match given {
            Some(given) if verify(carrier, secret, challenge, given) => return Ok(()),
            Some(_) => "wrong challenge response",
            None => "challenge response missing",
        };
        Err(ResultCode::with_error(stop_result::NOT_AUTHORIZED, error_code::NONE, text))
    }
}
