//! Builds the detailed disconnect reasons that support staff see. A reason is replicated with the session's
//! removal, so every node receives it.
//!
//! Accounting uses a much coarser code ([`super::terminate_cause`]).

use holdfast_cluster::records::{CloseReason as CloseReasonRow, Reason, Why};
use holdfast_cluster::replica::CAUSE_KEYS_OUTDATED;
use holdfast_ppp::{AuthMethod, Cause, Direction, Ncp};
use holdfast_protocol::avp::Cleared;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, stop_result};
use holdfast_protocol::message::Cdn;
use holdfast_protocol::{CallEnd, CloseReason};

use super::terminate_cause;

/// Maximum length in bytes of a reason's detail text, which may come from a peer.
pub(crate) const DETAIL_MAX: usize = 256;
/// Maximum length of a user name in bytes.
const USER_MAX: usize = 253;

/// Why a session ended, both as an accounting code and in detail.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionEndCause {
    /// Acct-Terminate-Cause (RFC 2866 §5.10).
    pub terminate_cause: u32,
    /// The detailed reason for operators.
    pub reason: Reason,
}

/// Derives a generic reason when only the Acct-Terminate-Cause is known.
impl From<u32> for SessionEndCause {
    fn from(terminate_cause: u32) -> Self {
        let why = match terminate_cause {
            terminate_cause::USER_REQUEST => Why::HungUp,
            terminate_cause::LOST_CARRIER => Why::LacSilent,
            terminate_cause::LOST_SERVICE => Why::LacClosedTunnel,
            terminate_cause::IDLE_TIMEOUT => Why::IdleTimeout,
            terminate_cause::SESSION_TIMEOUT => Why::SessionTimeout,
            terminate_cause::ADMIN_RESET => Why::Operator,
            terminate_cause::NAS_REBOOT => Why::Shutdown,
            terminate_cause::NAS_ERROR => Why::Internal,
            terminate_cause::USER_ERROR => Why::Refused,
            CAUSE_KEYS_OUTDATED => {
                return Self { terminate_cause: terminate_cause::ADMIN_RESET, reason: of_outdated_keys() };
            }
            _ => Why::Unknown,
        };
        Self { terminate_cause, reason: of(why, "") }
    }
}

/// Builds a reason. `detail` is truncated to [`DETAIL_MAX`].
pub fn of(why: Why, detail: impl AsRef<[u8]>) -> Reason {
    let detail = detail.as_ref();
    Reason { why: why.into(), detail: detail[..detail.len().min(DETAIL_MAX)].to_vec(), ..Reason::default() }
}

/// Builds the reason for a session that a promotion or recovery has ended.
pub(crate) fn of_outdated_keys() -> Reason {
    of(Why::Operator, "the cluster was recovered from a node that may lack the latest MPPE keys")
}

/// Adds the user name to the reason, for a subscriber whose link never opened.
pub fn with_user(reason: Reason, user: &[u8]) -> Reason {
    Reason { user: user[..user.len().min(USER_MAX)].to_vec(), ..reason }
}

/// The prefix of the detail text that marks a failed setup of a LAC's tunnel. It is needed because [`Why`]
/// cannot gain a variant.
pub const TUNNEL_SETUP_FAILED: &[u8] = b"tunnel setup failed: ";

/// Builds the reason for a LAC's tunnel that either side refused.
pub fn of_refused_tunnel(why: Why, text: impl AsRef<[u8]>) -> Reason {
    of(why, [TUNNEL_SETUP_FAILED, text.as_ref()].concat())
}

/// Builds the reason for a refused L2TPv3 call. `name` is `None` if the request could not be matched to a
/// `[[pseudowire]]`.
pub fn of_refused_pseudowire(name: Option<&str>, text: &[u8]) -> Reason {
    let user = crate::rows::ethernet::display_name(name.unwrap_or("(unidentified)"));
    with_user(of(Why::CallRefused, text), user.as_bytes())
}

/// Appends the peer's message text to the detail.
pub fn with_text(mut reason: Reason, text: &[u8]) -> Reason {
    reason.detail = join_non_empty([&reason.detail, text], "; ");
    reason.detail.truncate(DETAIL_MAX);
    reason
}

/// Joins the parts that are not empty.
pub fn join_non_empty<'a>(parts: impl IntoIterator<Item = &'a [u8]>, separator: &str) -> Vec<u8> {
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(separator.as_bytes())
}

/// Converts the cause with which a subscriber's PPP link ended into a reason.
pub fn of_link(cause: Cause) -> Reason {
    let (why, detail) = match cause {
        Cause::Administrative => (Why::Operator, String::new()),
        Cause::SessionTimeout => (Why::SessionTimeout, String::new()),
        Cause::IdleTimeout => (Why::IdleTimeout, String::new()),
        Cause::Terminated(Direction::Peer) => (Why::HungUp, String::new()),
        Cause::Terminated(_) => (Why::Operator, String::new()),
        Cause::LcpTimeout => (Why::NoPpp, "LCP timed out".to_owned()),
        Cause::NoLcp => (Why::NoPpp, String::new()),
        Cause::Loop => (Why::Loop, String::new()),
        Cause::EchoTimeout => (Why::Silent, String::new()),
        Cause::AuthTimeout(method) => (
            Why::NoAuthentication,
            method.map_or_else(String::new, |method| format!("{} was requested", method_name(method))),
        ),
        Cause::AuthUnacceptable(method) => {
            (Why::NoCommonMethod, format!("{} was offered last", method_name(method)))
        }
        Cause::AuthFailed(_) => (Why::Refused, String::new()),
        Cause::AuthUnavailable(_) => (Why::RadiusSilent, String::new()),
        Cause::NcpTimeout(ncp) => (Why::NoAddressesAgreed, format!("{} timed out", ncp_name(ncp))),
        Cause::NoNcp(ncp) => (
            Why::NoAddressesAgreed,
            ncp.map_or_else(
                || "no address was assigned".to_owned(),
                |ncp| format!("the CPE rejected or closed {}", ncp_name(ncp)),
            ),
        ),
        Cause::NoAgreement(ncp, _) => (Why::NoAddressesAgreed, format!("{} did not converge", ncp_name(ncp))),
        Cause::AddressRefused(ncp) => {
            (Why::NoAddressesAgreed, format!("the CPE insists on a different address in {}", ncp_name(ncp)))
        }
    };
    of(why, detail)
}

const fn method_name(method: AuthMethod) -> &'static str {
    match method {
        AuthMethod::Pap => "PAP",
        AuthMethod::ChapMd5 => "CHAP",
        AuthMethod::MsChapV2 => "MS-CHAPv2",
    }
}

const fn ncp_name(ncp: Ncp) -> &'static str {
    match ncp {
        Ncp::Ipcp => "IPCP",
        Ncp::Ipv6cp => "IPV6CP",
    }
}

/// Converts the cause with which a site-to-site PPP link ended into a reason.
pub(crate) fn of_site_link(cause: Cause) -> Reason {
    let reason = of_link(cause);
    let why = match reason.why() {
        Why::Silent | Why::NoPpp => Why::SiteSilent,
        Why::HungUp | Why::NoAddressesAgreed | Why::NoCommonMethod => Why::SiteCleared,
        Why::Refused | Why::NoAuthentication => Why::SiteRefused,
        why => why,
    };
    Reason { why: why.into(), ..reason }
}

/// Builds the reason for a call that the peer or the L2TP layer ended. `was_connected` is whether the call
/// had reached PPP.
pub fn of_call(end: &CallEnd, was_connected: bool) -> Reason {
    match end {
        CallEnd::Peer(Some(cdn)) => {
            let why = match cdn.result.result {
                call_result::LOSS_OF_CARRIER | call_result::NO_CARRIER => Why::LineLost,
                _ => Why::LacCleared,
            };
            of(why, describe_cdn(cdn))
        }
        CallEnd::Peer(None) => of(Why::LacCleared, "the CDN could not be parsed"),
        CallEnd::Local(result) if !result.text.is_empty() => of(Why::Protocol, &result.text),
        CallEnd::Local(_) if !was_connected => of(Why::NotConnected, ""),
        CallEnd::Local(result) => of(Why::Protocol, describe_result(Cleared::Call, result, b"")),
        CallEnd::Replaced => of(Why::LacCleared, "the peer reused the session ID for a new call"),
    }
}

/// Builds the reason for a site-to-site call that the peer or the L2TP layer ended.
pub(crate) fn of_site_call(end: &CallEnd) -> Reason {
    let mut reason = of_call(end, true);
    if matches!(reason.why(), Why::LacCleared | Why::LineLost) {
        reason.why = Why::SiteCleared.into();
    }
    reason
}

/// Builds the reason for an outgoing call to a site that ended before its OCCN.
pub(crate) fn of_unanswered_call(end: &CallEnd) -> Reason {
    let cdn = match end {
        CallEnd::Peer(Some(cdn)) => cdn,
        CallEnd::Local(result) if result.result == call_result::NOT_ESTABLISHED_IN_TIME => {
            return of(Why::SiteSilent, "no answer within [l2tp] connect_timeout");
        }
        CallEnd::Peer(None) | CallEnd::Local(_) | CallEnd::Replaced => return of_site_call(end),
    };
    let (why, outcome) = match cdn.result.result {
        call_result::BUSY => (Why::SiteCleared, "the number is busy"),
        call_result::NO_CARRIER | call_result::NOT_ESTABLISHED_IN_TIME => (Why::SiteSilent, "no answer"),
        call_result::NO_DIAL_TONE => (Why::SiteSilent, "no dial tone"),
        call_result::INVALID_DESTINATION => (Why::SiteCleared, "invalid number"),
        _ => (Why::SiteCleared, "the call was refused"),
    };
    of(why, [outcome.as_bytes(), b", ", &describe_cdn(cdn)].concat())
}

/// Builds the reason for the sessions of a closed tunnel. `own` is the reason to use if this node closed the
/// tunnel on purpose.
pub fn of_tunnel(end: &CloseReason, own: Reason) -> Reason {
    match end {
        // This node closed the tunnel without giving a reason, so the L2TP state machine did it after a
        // protocol error.
        CloseReason::Local(result) if own.why() == Why::Unknown => of(Why::Protocol, &result.text),
        CloseReason::Local(_) => own,
        CloseReason::Peer(Some(result)) => {
            of(Why::LacClosedTunnel, describe_result(Cleared::Tunnel, result, &result.text))
        }
        CloseReason::Peer(None) => of(Why::LacClosedTunnel, ""),
        CloseReason::NoAnswer => of(Why::LacSilent, ""),
        CloseReason::TieLost => of(Why::SiteSpare, ""),
    }
}

/// The message sent when a site-to-site tunnel is closed because it is redundant.
pub(crate) const REDUNDANT_LINK_TEXT: &str = "another line does the work";

/// Builds the reason for an outbound tunnel that never opened, from the close reason in its row.
pub fn of_unopened_tunnel(detail: Option<&CloseReasonRow>) -> Reason {
    match detail {
        // Either side may have detected this: the tunnel secrets differ, or our host name is not allowed.
        Some(detail) if detail.result_code == u32::from(stop_result::NOT_AUTHORIZED) => {
            of(Why::SiteRefused, &detail.message)
        }
        Some(detail) if detail.by_peer => {
            let code = |code: u32| u16::try_from(code).unwrap_or(u16::MAX);
            let result = ResultCode::with_error(code(detail.result_code), code(detail.error_code), "");
            of(Why::SiteCleared, describe_result(Cleared::Tunnel, &result, &detail.message))
        }
        Some(detail) if detail.message == REDUNDANT_LINK_TEXT.as_bytes() => of(Why::SiteSpare, ""),
        _ => of(Why::SiteSilent, ""),
    }
}

/// Formats a CDN's result code, PPP Disconnect Cause Codes (RFC 3145) and Q.931 cause, each with its text.
fn describe_cdn(cdn: &Cdn) -> Vec<u8> {
    let ppp = cdn.disconnect.iter().map(|avp| ("PPP disconnect", avp.code, &avp.text));
    let q931 = cdn.q931.iter().map(|avp| ("Q.931", avp.cause, &avp.text));
    let mut detail = describe_result(Cleared::Call, &cdn.result, &cdn.result.text);
    for (kind, code, text) in ppp.chain(q931) {
        let text = if *text == cdn.result.text { &[][..] } else { text };
        detail.extend(join_non_empty([format!("; {kind} cause {code}").as_bytes(), text], ": "));
    }
    detail
}

fn describe_result(of: Cleared, result: &ResultCode, text: &[u8]) -> Vec<u8> {
    join_non_empty([result.meaning(of).as_bytes(), text], ": ")
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::avp::{DisconnectCause, Q931Cause};

    use super::*;

    #[test]
    fn protocols_are_called_by_their_usual_names() {
        let detail = |cause| of_link(cause).detail;
        assert_eq!(detail(Cause::AuthTimeout(Some(AuthMethod::ChapMd5))), b"CHAP was requested");
        assert_eq!(detail(Cause::AuthUnacceptable(AuthMethod::MsChapV2)), b"MS-CHAPv2 was offered last");
        assert_eq!(detail(Cause::NcpTimeout(Ncp::Ipv6cp)), b"IPV6CP timed out");
    }

    #[test]
    fn reason_preserves_the_result_code_and_text_of_the_lac() {
        let cleared = |result| of_call(&CallEnd::Peer(Some(Box::new(Cdn::new(result)))), true);
        let lost = cleared(ResultCode::with_error(call_result::LOSS_OF_CARRIER, 0, "DSL down"));
        assert_eq!(
            (lost.why(), &*lost.detail),
            (Why::LineLost, &b"loss of carrier (result 1): DSL down"[..])
        );
        let full = cleared(ResultCode::with_error(call_result::GENERAL_ERROR, 4, ""));
        assert_eq!(
            (full.why(), &*full.detail),
            (Why::LacCleared, &b"general error, not enough resources (result 2, error 4)"[..])
        );
        let long = cleared(ResultCode::with_error(3, 0, vec![b'x'; 1_000]));
        assert_eq!(long.detail.len(), DETAIL_MAX);
    }

    #[test]
    fn every_cause_in_a_cdn_is_kept() {
        let end = CallEnd::Peer(Some(Box::new(Cdn {
            q931: Some(Q931Cause { cause: 21, message: 0, text: b"barred".to_vec() }),
            disconnect: vec![DisconnectCause { code: 16, protocol: 0, direction: 0, text: Vec::new() }],
            ..Cdn::new(ResultCode::with_error(3, 0, "no"))
        })));
        for reason in [of_call(&end, true), of_unanswered_call(&end)] {
            assert!(
                reason.detail.ends_with(b"(result 3): no; PPP disconnect cause 16; Q.931 cause 21: barred")
            );
        }
    }

    #[test]
    fn local_reason_applies_only_if_this_node_closed_the_tunnel() {
        let own = || of(Why::Shutdown, "");
        let result = ResultCode::new(stop_result::SHUTTING_DOWN);
        assert_eq!(of_tunnel(&CloseReason::Local(result.clone()), own()), own());
        let unrequested = of_tunnel(&CloseReason::Local(result.clone()), Reason::default());
        assert_eq!(unrequested.why(), Why::Protocol);
        let theirs = of_tunnel(&CloseReason::Peer(Some(result)), own());
        assert_eq!(theirs.why(), Why::LacClosedTunnel);
        assert_eq!(of_tunnel(&CloseReason::NoAnswer, own()).why(), Why::LacSilent);
    }
}
