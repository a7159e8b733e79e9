//! Describes why a test call failed: the step, the peer's response, and what to check.
//!
//! Text from the peer is printed only through [`EscapedText`].

use std::fmt::{self, Write};
use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_ppp::{Cause, ClientFailure};
use holdfast_protocol::avp::{Cleared, DisconnectCause, ResultCode};
use holdfast_protocol::iana::{call_result, disconnect, stop_result};
use holdfast_protocol::v3::iana::call_result as v3;
use holdfast_protocol::{CallEnd, CloseReason};
use holdfast_telemetry::logging::EscapedText;

use super::{ECHOES_PER_TARGET, TestCallStep};

/// The first error of a test call, and the step in which it occurred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TestCallFailure {
    pub step: TestCallStep,
    pub reason: FailureReason,
}

/// Why a step has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FailureReason {
    /// The LNS's host name does not resolve.
    Unknown(String),
    /// The LNS is unreachable. Contains the error message.
    Unreachable(String),
    /// The call timed out.
    Silence(Duration),
    /// The user interrupted the call.
    Interrupted,
    /// The tunnel was closed.
    Tunnel {
        end: CloseReason,
        /// Whether a tunnel secret was given.
        has_secret: bool,
    },
    /// The session was closed.
    Call(CallEnd),
    /// PPP failed.
    Link(ClientFailure),
    /// Some echo requests were not answered.
    Lost { target: Ipv4Addr, answered: u16 },
}

impl TestCallStep {
    /// Returns the name of the step for use in messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Tunnel => "tunnel",
            Self::Session => "session",
            Self::Link => "PPP link",
            Self::Authentication => "authentication",
            Self::Address => "address",
            Self::Ping => "ping",
        }
    }
}

/// Formats the failure and the troubleshooting advice as one sentence.
impl fmt::Display for TestCallFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed: {}", self.step.name(), self.reason)?;
        match self.look_at() {
            "" => Ok(()),
            advice => write!(f, "; {advice}"),
        }
    }
}

impl TestCallFailure {
    /// Returns whether the LNS has terminated PPP. PPP carries no reason code, so the cause is still unknown.
    pub(super) fn is_unexplained(&self) -> bool {
        matches!(self.reason, FailureReason::Link(ClientFailure::Link(Cause::Terminated(_))))
    }

    /// Returns troubleshooting advice for the user, or an empty string if there is none.
    pub(crate) fn look_at(&self) -> &'static str {
        match (&self.reason, self.step) {
            (FailureReason::Interrupted, _) => "",
            (FailureReason::Unknown(_), _) => "check the DNS name and the DNS servers of this host",
            (FailureReason::Unreachable(_), _) => {
                "check that the LNS is running and listens on this address and port"
            }
            (FailureReason::Silence(_), TestCallStep::Tunnel) => {
                "check that the LNS is running, that it is configured to accept this LAC, and that no \
                 firewall blocks L2TP; in L2TPv3, a wrong tunnel secret gets no answer either"
            }
            (FailureReason::Tunnel { end, has_secret }, TestCallStep::Tunnel) => match (end, has_secret) {
                (CloseReason::Local(ours), true) if is_unauthorized(ours) => {
                    "check that the tunnel secret matches the one configured on the LNS for this LAC"
                }
                (CloseReason::Local(ours), false) if is_unauthorized(ours) => {
                    "specify the tunnel secret for this LAC with --secret-file or HOLDFAST_CALL_SECRET"
                }
                (CloseReason::Peer(Some(theirs)), _) if is_unauthorized(theirs) => {
                    "check that the LNS accepts this LAC's host name, address and tunnel secret"
                }
                _ => "check the LNS's log for this call",
            },
            (FailureReason::Call(CallEnd::Peer(Some(cdn))), TestCallStep::Session)
                if cdn.result.result == call_result::INVALID_DESTINATION =>
            {
                "check the number, and which numbers the peer lets this LAC call"
            }
            (FailureReason::Link(ClientFailure::Refused(_)), _) => {
                "check the user name and password, and the logs of the LNS and its RADIUS server"
            }
            (FailureReason::Lost { .. }, _) => {
                "check the routes and filters between the LNS and this address"
            }
            (_, TestCallStep::Authentication) => {
                "check the LNS's log for this user, and whether its RADIUS servers answer"
            }
            (_, TestCallStep::Address) => {
                "check the LNS's address pools, and the address or pool that RADIUS assigns to this user"
            }
            (_, TestCallStep::Tunnel | TestCallStep::Session | TestCallStep::Link | TestCallStep::Ping) => {
                "check the LNS's log for this call"
            }
        }
    }
}

fn is_unauthorized(result: &ResultCode) -> bool {
    result.result == stop_result::NOT_AUTHORIZED
}

impl fmt::Display for FailureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(text) | Self::Unreachable(text) => f.write_str(text),
            Self::Silence(timeout) => write!(f, "timed out after {} s", timeout.as_secs_f64()),
            Self::Interrupted => f.write_str("interrupted"),
            Self::Tunnel { end, has_secret } => write_tunnel_close(f, end, *has_secret),
            Self::Call(CallEnd::Peer(None)) => f.write_str("the LNS ended the session with a malformed CDN"),
            Self::Call(CallEnd::Peer(Some(cdn))) => {
                write!(f, "the LNS ended the session: ")?;
                write_result_code(f, Cleared::Call, &cdn.result)?;
                cdn.disconnect.iter().try_for_each(|cause| write_ppp_cause(f, cause))
            }
            Self::Call(CallEnd::Local(ours)) if ours.result == v3::UNSUPPORTED_TYPE => {
                write!(f, "{}", EscapedText(&ours.text))
            }
            Self::Call(CallEnd::Local(ours)) => {
                write!(f, "protocol error in a message from the LNS: ")?;
                write_result_code(f, Cleared::Call, ours)
            }
            Self::Call(CallEnd::Replaced) => f.write_str("the LNS reused the session ID for another call"),
            Self::Link(failure) => write_link_failure(f, failure),
            Self::Lost { target, answered } => {
                write!(f, "{target} answered {answered} of {ECHOES_PER_TARGET} echo requests")
            }
        }
    }
}

fn write_tunnel_close(f: &mut fmt::Formatter<'_>, end: &CloseReason, has_secret: bool) -> fmt::Result {
    match end {
        CloseReason::Peer(None) => f.write_str("the LNS ended the tunnel with a malformed StopCCN"),
        CloseReason::Peer(Some(theirs)) => {
            f.write_str("the LNS ended the tunnel: ")?;
            write_result_code(f, Cleared::Tunnel, theirs)
        }
        CloseReason::Local(ours) if is_unauthorized(ours) && has_secret => {
            write!(f, "the LNS did not prove that it knows the tunnel secret ({})", EscapedText(&ours.text))
        }
        CloseReason::Local(ours) if is_unauthorized(ours) => {
            f.write_str("the LNS requires a tunnel secret, but none was given")
        }
        CloseReason::Local(ours) => {
            f.write_str("protocol error in a message from the LNS: ")?;
            write_result_code(f, Cleared::Tunnel, ours)
        }
        CloseReason::NoAnswer | CloseReason::TieLost => f.write_str("the LNS stopped responding"),
    }
}

/// Writes a Result Code AVP, such as `general error, not enough resources (result 2, error 4) "full"`.
fn write_result_code(f: &mut fmt::Formatter<'_>, of: Cleared, code: &ResultCode) -> fmt::Result {
    f.write_str(&code.meaning(of))?;
    write_quoted(f, &code.text)
}

/// Writes a PPP disconnect cause, such as `, authentication failed (PPP cause 16)`.
fn write_ppp_cause(f: &mut fmt::Formatter<'_>, cause: &DisconnectCause) -> fmt::Result {
    write!(f, ", {} (PPP cause {})", ppp_cause_text(cause.code), cause.code)?;
    write_quoted(f, &cause.text)
}

fn write_quoted(f: &mut fmt::Formatter<'_>, text: &[u8]) -> fmt::Result {
    if text.is_empty() {
        return Ok(());
    }
    write!(f, " \"{}\"", EscapedText(text))
}

fn write_link_failure(f: &mut fmt::Formatter<'_>, failure: &ClientFailure) -> fmt::Result {
    match failure {
        ClientFailure::Refused(text) if text.is_empty() => {
            f.write_str("the LNS rejected the login without giving a reason")
        }
        ClientFailure::Refused(text) => {
            f.write_str("the LNS rejected the login")?;
            match ms_chap_error(text) {
                Some((meaning, message)) => {
                    write!(f, ": {meaning}")?;
                    write_quoted(f, message)
                }
                None => {
                    f.write_char(':')?;
                    write_quoted(f, text)
                }
            }
        }
        ClientFailure::ServerUnproven => f.write_str(
            "the LNS accepted the login, but did not prove that it knows the password (MS-CHAPv2)",
        ),
        ClientFailure::Link(cause) => f.write_str(link_text(*cause)),
    }
}

fn link_text(cause: Cause) -> &'static str {
    match cause {
        Cause::Terminated(_) => "the LNS ended PPP",
        Cause::NoLcp => "the LNS sent no LCP packets",
        Cause::LcpTimeout => "LCP negotiation with the LNS timed out",
        Cause::Loop => "the line is looped back",
        Cause::AuthTimeout(_) => "the LNS neither accepted nor rejected the login in time",
        Cause::AddressRefused(_) | Cause::NoNcp(_) => "the LNS did not assign an IPv4 address",
        Cause::NcpTimeout(_) | Cause::NoAgreement(..) => "IPCP negotiation with the LNS failed",
        // These causes occur only on the server side.
        Cause::Administrative
        | Cause::SessionTimeout
        | Cause::IdleTimeout
        | Cause::EchoTimeout
        | Cause::AuthUnacceptable(_)
        | Cause::AuthFailed(_)
        | Cause::AuthUnavailable(_) => "PPP ended",
    }
}

/// Parses an MS-CHAP failure, `E=691 R=0 C=... V=3 M=text` (RFC 2759 §6), into the meaning of its code and
/// its text. Returns `None` for any other message.
fn ms_chap_error(text: &[u8]) -> Option<(&'static str, &[u8])> {
    let meaning = match text.strip_prefix(b"E=")?.first_chunk()? {
        b"646" => "logins are not allowed at this time of day",
        b"647" => "the account is disabled",
        b"648" => "the password has expired",
        b"649" => "no permission to dial in",
        b"691" => "wrong user name or password",
        b"709" => "the password cannot be changed",
        _ => return None,
    };
    let message = text.windows(3).position(|octets| octets == b" M=");
    Some((meaning, message.map_or(&[], |at| &text[at + 3..])))
}

/// Describes a PPP disconnect cause code (RFC 3145 §2.1).
fn ppp_cause_text(code: u16) -> &'static str {
    match code {
        disconnect::ADMINISTRATIVE => "administrative disconnect",
        disconnect::RENEGOTIATION_DISABLED => "LCP renegotiation disabled",
        disconnect::NORMAL_TERMINATION => "normal PPP termination",
        disconnect::ENCRYPTION_REFUSED => "encryption refused",
        disconnect::LCP_TIMEOUT => "LCP negotiation timed out",
        disconnect::NO_LCP_SEEN => "no LCP packets received",
        disconnect::MAGIC_NUMBER_ERROR => "magic number error, the line may be looped back",
        disconnect::ECHO_TIMEOUT => "LCP echo timeout",
        disconnect::AUTHENTICATION_TIMEOUT => "authentication timed out",
        disconnect::AUTHENTICATION_UNACCEPTABLE => "no acceptable authentication method",
        disconnect::AUTHENTICATION_FAILED => "authentication failed",
        disconnect::NCP_TIMEOUT => "IPCP or IPV6CP negotiation timed out",
        disconnect::NO_NCP => "no network control protocol available",
        disconnect::ADDRESS_DISAGREEMENT => "address negotiation failed",
        disconnect::ADDRESS_FORBIDDEN => "address not allowed",
        _ => "other cause",
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::message::Cdn;

    use super::*;

    fn format_failure(step: TestCallStep, reason: FailureReason) -> String {
        TestCallFailure { step, reason }.to_string()
    }

    #[test]
    fn result_codes_are_shown_as_text() {
        let mut cdn = Cdn::new(ResultCode::with_error(2, 4, "full"));
        cdn.disconnect.push(DisconnectCause { code: 16, protocol: 0xc023, direction: 1, text: Vec::new() });
        assert_eq!(
            format_failure(TestCallStep::Session, FailureReason::Call(CallEnd::Peer(Some(Box::new(cdn))))),
            "session failed: the LNS ended the session: general error, not enough resources (result 2, error 4) \"full\", \
             authentication failed (PPP cause 16); check the LNS's log for this call"
        );
    }

    #[test]
    fn text_from_the_peer_is_escaped() {
        let refused = |text: &[u8]| FailureReason::Link(ClientFailure::Refused(text.to_vec())).to_string();
        assert_eq!(refused(b"no\x1b[2J\n"), "the LNS rejected the login: \"no\\x{1b}[2J\\x{0a}\"");
        assert_eq!(refused(b""), "the LNS rejected the login without giving a reason");
        let stop = FailureReason::Tunnel {
            end: CloseReason::Peer(Some(ResultCode::with_error(4, 0, "\r"))),
            has_secret: true,
        };
        assert_eq!(stop.to_string(), "the LNS ended the tunnel: not authorized (result 4) \"\\x{0d}\"");
    }

    #[test]
    fn ms_chap_failure_codes_are_decoded() {
        let refused = |text: &[u8]| FailureReason::Link(ClientFailure::Refused(text.to_vec())).to_string();
        assert_eq!(
            refused(b"E=648 R=0 C=00 V=3 M=ask ada"),
            "the LNS rejected the login: the password has expired \"ask ada\""
        );
        assert_eq!(
            refused(b"E=691 R=0 C=00 V=3 M="),
            "the LNS rejected the login: wrong user name or password"
        );
        assert_eq!(refused(b"E=1"), "the LNS rejected the login: \"E=1\"");
    }
}
