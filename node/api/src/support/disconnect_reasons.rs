//! Human-readable disconnect reasons for support staff: why a call ended, where the fault lies and how to fix
//! it.

use holdfast_cluster::records::Why;
use holdfast_protocol::CloseReason;
use holdfast_protocol::avp::{Cleared, ResultCode};
use holdfast_telemetry::names;

/// The prefix of the detail text of [`Why::RadiusSilent`] if replies arrived but failed verification. A new
/// reason code in the session table would break older nodes, so the detail distinguishes this case.
const RADIUS_DISCARDED_PREFIX: &[u8] = b"the answers of RADIUS server ";
/// The suffix of the detail text if the discarded RADIUS replies had no Message-Authenticator.
const RADIUS_UNSIGNED_SUFFIX: &[u8] = b"(no Message-Authenticator)";
/// The prefix of the detail text of [`Why::NoCommonMethod`] if the call ended because of MPPE.
const MPPE_PREFIX: &[u8] = b"MPPE ";

/// The probable location of the fault that ended a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultLocation {
    /// Nothing is wrong.
    Nowhere,
    /// The subscriber's router, or its settings.
    Router,
    /// Somewhere between the router and the carrier's LAC; the LNS cannot tell where.
    Line,
    /// The carrier.
    Carrier,
    /// The subscriber's account.
    Account,
    /// The provider's own network: RADIUS, pools, this cluster.
    Provider,
    /// The LNS to which the session was switched.
    NextLns,
    /// The other end of a site-to-site tunnel (`[[site]]`).
    FarEnd,
}

impl FaultLocation {
    /// Returns the human-readable description.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Nowhere => "nothing is wrong",
            Self::Router => "the subscriber's router",
            Self::Line => "router, line or carrier",
            Self::Carrier => "the carrier",
            Self::Account => "the subscriber's account",
            Self::Provider => "the provider's network (LNS, RADIUS, address pools)",
            Self::NextLns => "the next LNS",
            Self::FarEnd => "the remote site",
        }
    }

    /// Returns the machine-readable name.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Nowhere => "nowhere",
            Self::Router => "router",
            Self::Line => "line",
            Self::Carrier => "carrier",
            Self::Account => "account",
            Self::Provider => "provider",
            Self::NextLns => "next_lns",
            Self::FarEnd => "far_end",
        }
    }
}

/// The description, fault location and remedy of a disconnect reason.
#[derive(Clone, Copy, Debug)]
pub struct ReasonDescription {
    /// The cause of the disconnect. A detail text may be appended after a colon.
    pub cause: &'static str,
    pub side: FaultLocation,
    /// The suggested action, or empty if none is needed.
    pub remedy: &'static str,
}

/// Returns the general description of a disconnect reason, without regard to its detail text.
pub const fn describe_reason(why: Why) -> ReasonDescription {
    use FaultLocation::{Account, Carrier, FarEnd, Line, NextLns, Nowhere, Provider, Router};
    const RESTART: &str = "Restart the CPE. If no new call arrives, report a line fault to the carrier.";
    const CHECK_LOGIN: &str = "Check the account, and the user name and password in the CPE.";
    let (cause, side, remedy) = match why {
        Why::Unknown => ("the call ended without a recorded reason", Line, ""),
        Why::HungUp => ("the CPE hung up", Router, "If the CPE does not reconnect, restart it."),
        Why::Silent => ("the CPE stopped answering", Line, RESTART),
        Why::SessionTimeout => ("the session timeout expired", Nowhere, ""),
        Why::IdleTimeout => ("the idle timeout expired", Nowhere, ""),
        Why::NoPpp => (
            "the call arrived, but the CPE did not negotiate PPP",
            Router,
            "Restart the CPE, and check that it is set to PPPoE.",
        ),
        Why::Loop => ("the line is looped back", Carrier, "Report a line fault to the carrier."),
        Why::NoAuthentication => {
            ("the CPE sent no user name and password", Router, "Enter the user name and password in the CPE.")
        }
        Why::NoCommonMethod => (
            "the CPE accepts none of the offered authentication methods",
            Router,
            "In the CPE, enable one of the methods listed in [ppp] auth, such as CHAP or PAP.",
        ),
        Why::Refused => ("the login was rejected", Account, CHECK_LOGIN),
        Why::WrongPassword => (
            "wrong password",
            Account,
            "Enter the right password in the CPE, or set a new one in the account.",
        ),
        Why::UnknownUser => ("unknown user name", Account, "Check the user name in the CPE."),
        Why::TooManySessions => (
            "the user already has the maximum number of sessions",
            Account,
            "List the user's sessions (\"holdfast sessions\"), and disconnect the one that is not needed.",
        ),
        Why::RadiusRefused => ("rejected by RADIUS", Account, CHECK_LOGIN),
        Why::RadiusSilent => (
            "no RADIUS server answered",
            Provider,
            "Check that the RADIUS servers are up (\"holdfast status\"), and that they list this node as a \
             client with the same secret.",
        ),
        Why::RadiusUnusable => (
            "RADIUS accepted the login with an attribute that cannot be applied",
            Provider,
            "Fix the user's attributes in RADIUS.",
        ),
        Why::NoFreeAddress => (
            "the address pool is exhausted",
            Provider,
            "Add a prefix to the [[pool]] and run \"holdfast reload\".",
        ),
        Why::AddressInUse => (
            "the address is in use",
            Provider,
            "Check which of the two subscribers should have the address, and correct the other account.",
        ),
        Why::Misconfigured => (
            "the subscriber's settings conflict with the LNS configuration",
            Provider,
            "Fix the configuration and run \"holdfast reload\".",
        ),
        Why::NoAddressesAgreed => (
            "the CPE and this LNS did not agree on addresses",
            Router,
            "Set the CPE to obtain its IP address automatically.",
        ),
        Why::LacCleared => ("the carrier cleared the call", Carrier, "Ask the carrier for the cause."),
        Why::LineLost => ("the carrier reported that the line went down", Line, RESTART),
        Why::LacClosedTunnel => ("the carrier closed the tunnel", Carrier, "Ask the carrier for the cause."),
        Why::LacSilent => (
            "the carrier's LAC stopped answering",
            Carrier,
            "Check that the LAC is reachable from the LNS, and contact the carrier.",
        ),
        Why::LacRestarted => ("the carrier's LAC has restarted", Carrier, ""),
        Why::NotConnected => {
            ("the carrier started the call but never connected it", Carrier, "Ask the carrier for the cause.")
        }
        Why::Operator => ("ended by an operator", Nowhere, ""),
        Why::RadiusOrder => ("ended by a RADIUS Disconnect-Request", Account, "Check the account."),
        Why::Replaced => ("a newer login replaced this session", Nowhere, ""),
        Why::Shutdown => {
            ("this LNS was shut down and disconnected all sessions", Provider, "Start Holdfast again.")
        }
        Why::Internal => {
            ("ended by an internal error of this LNS", Provider, "Find the error in the log, and report it.")
        }
        Why::LacUnknown => (
            "no [[lac]] section allows this LAC",
            Provider,
            "Add a [[lac]] section with the LAC's address and host name, and run \"holdfast reload\".",
        ),
        Why::LacSecret => (
            "the LAC uses a different tunnel secret",
            Provider,
            "Configure the same secret on the LAC and in its [[lac]] section.",
        ),
        Why::OnwardCleared => {
            ("the next LNS ended the session", NextLns, "Contact the operator of the next LNS.")
        }
        Why::OnwardSilent => (
            "tunnel switching failed: no LNS accepted the session",
            Provider,
            "Check that one of the endpoints (in [[forward]], or from RADIUS) answers, and that both sides have the same secret.",
        ),
        Why::SiteCleared => (
            "the remote site ended the session",
            FarEnd,
            "Contact the operator of the remote site. Holdfast redials automatically.",
        ),
        Why::SiteRefused => (
            "the remote site rejected the login",
            FarEnd,
            "Check that the secret, user and password in the [[site]] section match those at the remote \
             site.",
        ),
        Why::SiteSilent => (
            "the remote site does not respond",
            FarEnd,
            "Check that the remote site is up and reachable over UDP.",
        ),
        Why::SiteSpare => ("another session to the same site is in use", Nowhere, ""),
        Why::Protocol => (
            "an L2TP protocol error occurred",
            Carrier,
            "Run \"holdfast trace\" for the LAC, and send the output to the carrier.",
        ),
        Why::CallRefused => (
            "this LNS could not accept the call",
            Provider,
            "Check the warnings and limits in \"holdfast status\".",
        ),
    };
    ReasonDescription { cause, side, remedy }
}

fn is_discarded_radius_reply(why: Why, detail: &[u8]) -> bool {
    why == Why::RadiusSilent && detail.starts_with(RADIUS_DISCARDED_PREFIX)
}

/// Whether a subscriber's call has ended because of MPPE.
pub fn is_mppe_failure(why: Why, detail: &[u8]) -> bool {
    why == Why::NoCommonMethod && detail.starts_with(MPPE_PREFIX)
}

/// Begins the detail of a session timeout that stands for a used-up quota.
pub const QUOTA_USED_UP: &str = "the quota is used up";
/// The suggested action for a used-up quota.
pub const QUOTA_REMEDY: &str =
    "If the subscriber should have more volume, top up the account in the billing system.";

fn is_quota(why: Why, detail: &[u8]) -> bool {
    why == Why::SessionTimeout && detail.starts_with(QUOTA_USED_UP.as_bytes())
}

/// The detail of a session timeout that stands for the end of a RADIUS outage.
pub const OUTAGE_SESSION_ENDED: &str = "ended after a RADIUS outage, so that the subscriber logs in again";

fn is_outage_session_end(why: Why, detail: &[u8]) -> bool {
    why == Why::SessionTimeout && detail.starts_with(OUTAGE_SESSION_ENDED.as_bytes())
}

/// The detail of [`Why::CallRefused`] for a call that has waited for admission in vain.
pub const OVERLOAD_NOT_ADMITTED: &str = "mass redial: more calls arrived than could be set up";
/// The detail of [`Why::RadiusSilent`] for a login in the queue for a busy server.
pub const OVERLOAD_AT_RADIUS: &str = "mass redial: more logins arrived than RADIUS could serve";
/// The suggested action during a mass redial.
pub const OVERLOAD_REMEDY: &str =
    "Leave the CPE on: it gets online with one of its next calls. \"holdfast problems\" shows the progress.";

/// Whether a call has failed only because too many arrived at once.
pub fn is_overload(why: Why, detail: &[u8]) -> bool {
    matches!(why, Why::CallRefused | Why::RadiusSilent) && detail.starts_with(b"mass redial: ")
}

/// Returns the cause with its detail text, escaped for a terminal.
pub fn cause(why: Why, detail: &[u8]) -> String {
    let cause = describe_reason(why).cause;
    match () {
        () if detail.is_empty() => cause.to_owned(),
        () if is_discarded_radius_reply(why, detail)
            || is_mppe_failure(why, detail)
            || is_overload(why, detail)
            || is_outage_session_end(why, detail)
            || is_quota(why, detail) =>
        {
            names::escape_for_display(detail)
        }
        () => format!("{cause}: {}", names::escape_for_display(detail)),
    }
}

/// Returns the human-readable fault location. For a rejected login, the fault may be in the account or in the
/// CPE.
pub fn fault_location_text(why: Why) -> &'static str {
    match why {
        Why::WrongPassword | Why::RadiusRefused | Why::Refused => {
            "the subscriber's account, or the password in the CPE"
        }
        Why::UnknownUser => "the subscriber's account, or the user name in the CPE",
        why => describe_reason(why).side.text(),
    }
}

/// Returns the suggested action, which may be empty.
pub fn remedy(why: Why, detail: &[u8]) -> &'static str {
    match is_discarded_radius_reply(why, detail) {
        false if is_mppe_failure(why, detail) => {
            "Check that the CPE uses MS-CHAPv2 and stateless MPPE with 128-bit keys, and that the line does not lose many packets."
        }
        false if is_quota(why, detail) => QUOTA_REMEDY,
        false if is_overload(why, detail) => OVERLOAD_REMEDY,
        false => describe_reason(why).remedy,
        true if detail.ends_with(RADIUS_UNSIGNED_SUFFIX) => {
            "Make the server add a Message-Authenticator to its answers, or set require_message_authenticator = \"auto\" in its [[radius]] section."
        }
        true => "Check that the server and its [[radius]] section have the same secret.",
    }
}

/// Returns the machine-readable reason, such as `wrong_password`.
pub fn key(why: Why, detail: &[u8]) -> String {
    match is_discarded_radius_reply(why, detail) {
        true => "radius_discarded".to_owned(),
        false if is_mppe_failure(why, detail) => "mppe".to_owned(),
        false if is_quota(why, detail) => "quota".to_owned(),
        false if is_outage_session_end(why, detail) => "outage_over".to_owned(),
        false if is_overload(why, detail) => "mass_redial".to_owned(),
        false => why.as_str_name().trim_start_matches("WHY_").to_lowercase(),
    }
}

/// Describes why a tunnel was closed, for the log.
pub fn describe_tunnel_close(reason: &CloseReason) -> String {
    match reason {
        CloseReason::Local(code) => format!("closed by this node ({})", describe_result_code(code)),
        CloseReason::Peer(Some(code)) => format!("closed by the peer ({})", describe_result_code(code)),
        CloseReason::Peer(None) => "closed by the peer".to_owned(),
        CloseReason::NoAnswer => "the peer did not answer".to_owned(),
        CloseReason::TieLost => "the peer opened a tunnel at the same time".to_owned(),
    }
}

/// Formats the Result Code of a StopCCN, escaped for a terminal.
pub fn describe_result_code(code: &ResultCode) -> String {
    let colon = if code.text.is_empty() { "" } else { ": " };
    format!("{}{colon}{}", code.meaning(Cleared::Tunnel), names::escape_for_display(&code.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_a_cause_and_every_account_fault_a_remedy() {
        for why in (0..).map_while(|number| Why::try_from(number).ok()) {
            let ReasonDescription { cause, side, remedy } = describe_reason(why);
            assert!(!cause.is_empty() && !cause.ends_with('.'), "{why:?}");
            assert!(side != FaultLocation::Account || remedy.ends_with('.'), "{why:?}");
        }
        assert_eq!(key(Why::WrongPassword, b""), "wrong_password");
    }

    #[test]
    fn remedy_for_a_rejected_login_mentions_the_cpe_password() {
        for why in [Why::WrongPassword, Why::RadiusRefused] {
            assert!(remedy(why, b"").contains("password in the CPE"));
        }
    }

    #[test]
    fn tunnel_close_description_includes_the_escaped_result_text() {
        let code = ResultCode::with_error(6, 0, "bye\n");
        assert_eq!(
            describe_tunnel_close(&CloseReason::Peer(Some(code))),
            r"closed by the peer (shutting down (result 6): bye\x{0a})"
        );
    }
}
