//! Describes a RADIUS reply that arrived but failed verification. The server is reachable, so the operator
//! needs a different fix than for a timeout.

use std::fmt;
use std::net::SocketAddr;

use super::super::VerifyError;

/// Which server's reply was discarded, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiscardedReply {
    /// The address that the reply came from.
    pub server: SocketAddr,
    /// The check that it failed.
    pub why: VerifyError,
}

/// The call history stores this sentence, and `support::disconnect_reasons` picks the remedy by its wording.
impl fmt::Display for DiscardedReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the answers of RADIUS server {} were discarded as ", self.server)?;
        match self.why {
            VerifyError::MessageAuthenticatorMissing => f.write_str("unsigned (no Message-Authenticator)"),
            VerifyError::MessageAuthenticator => f.write_str("wrongly signed (bad Message-Authenticator)"),
            VerifyError::Authenticator => f.write_str("wrongly signed (bad Response Authenticator)"),
            why => write!(f, "invalid ({why})"),
        }
    }
}
