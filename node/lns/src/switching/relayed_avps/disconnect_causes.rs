//! Translates the end of one call of a switched session into the CDN for the other call, and into a terminate
//! cause.

use holdfast_cluster::records::{Reason, Why};
use holdfast_ppp::{Cause, Direction};
use holdfast_protocol::avp::{Context, ResultCode};
use holdfast_protocol::header::CONTROL_HEADER_LEN;
use holdfast_protocol::iana::{call_result, error_code, stop_result};
use holdfast_protocol::message::{Cdn, Message};
use holdfast_protocol::{CloseReason, NOT_IN_TIME};

use crate::reason::{self, SessionEndCause};
use crate::{rows, terminate_cause};

/// Describes why a tunnel to the next LNS closed.
pub fn describe_tunnel_close(closed: &CloseReason) -> Vec<u8> {
    let (what, detail) = match closed {
        CloseReason::NoAnswer => ("the LNS does not answer", Vec::new()),
        CloseReason::Local(result) if result.text == NOT_IN_TIME.as_bytes() => {
            ("the LNS does not answer", Vec::new())
        }
        CloseReason::Local(result) if result.result == stop_result::NOT_AUTHORIZED => {
            ("tunnel authentication failed: the secret is wrong or missing", Vec::new())
        }
        CloseReason::Local(result) => ("this node closed the tunnel", result.text.clone()),
        CloseReason::TieLost => ("the LNS opened a tunnel at the same time", Vec::new()),
        CloseReason::Peer(result) => {
            let is_refusal =
                result.as_ref().is_some_and(|result| result.result == stop_result::NOT_AUTHORIZED);
            let what = match is_refusal {
                true => "the LNS rejected the tunnel secret or host name",
                false => "the LNS closed the tunnel",
            };
            (what, reason::of_tunnel(closed, Reason::default()).detail)
        }
    };
    let separator = if detail.is_empty() { "" } else { ": " };
    [what.as_bytes(), separator.as_bytes(), &detail].concat()
}

/// Returns the terminate cause and reason for a session that the next LNS ended, or that no LNS accepted. The
/// PPP Disconnect Cause (RFC 3145) in the CDN distinguishes the same causes as for a local session.
pub fn session_end(reason: &Reason) -> SessionEndCause {
    let told = cdn_from_next_lns(reason).map(|cdn| cdn.disconnect).unwrap_or_default();
    let is_reported = |cause: &Cause| {
        // Implementations disagree on the direction field, except when it indicates which side hung up.
        let is_any_direction = !matches!(cause, Cause::Terminated(_));
        let direction = cause.direction() as u8;
        told.iter().any(|told| told.code == cause.code() && (is_any_direction || told.direction == direction))
    };
    let known = [
        Cause::Terminated(Direction::Peer),
        Cause::Administrative,
        Cause::EchoTimeout,
        Cause::AuthFailed(None),
    ];
    let cause = known.into_iter().find(is_reported);
    let reason = match cause.filter(|_| reason.why() == Why::OnwardCleared) {
        Some(cause @ (Cause::Terminated(_) | Cause::EchoTimeout)) => reason::of_link(cause),
        Some(Cause::AuthFailed(_)) => {
            let detail = [&b"authentication failed at the next LNS: "[..], &reason.detail].concat();
            reason::of(Why::OnwardCleared, detail)
        }
        _ => reason::of(reason.why(), &reason.detail),
    };
    SessionEndCause {
        terminate_cause: cause.map_or(terminate_cause::LOST_SERVICE, |cause| rows::cdn(cause).1),
        reason,
    }
}

fn cdn_from_next_lns(reason: &Reason) -> Option<Cdn> {
    match Message::decode(reason.cdn.get(CONTROL_HEADER_LEN..)?, &Context::default()) {
        Ok(Message::Cdn(cdn)) => Some(cdn),
        _ => None,
    }
}

/// Builds the CDN for the LAC. If the next LNS sent a CDN, its contents are relayed.
pub fn cdn_for_lac(reason: &Reason) -> Cdn {
    if let Some(cdn) = cdn_from_next_lns(reason) {
        return Cdn { assigned_session_id: None, ..cdn };
    }
    Cdn::new(match reason.why() {
        Why::OnwardSilent => ResultCode::with_error(
            call_result::GENERAL_ERROR,
            error_code::TRY_ANOTHER,
            "tunnel switching failed: no LNS available",
        ),
        _ => ResultCode::with_error(call_result::ADMINISTRATIVE, error_code::NONE, "ended by the next LNS"),
    })
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::header::ControlHeader;

    use super::*;

    #[test]
    fn the_disconnect_cause_of_the_next_lns_gives_the_terminate_cause() {
        let ended = |cdn: Cdn| {
            let header = ControlHeader { tunnel: None, session: None, ns: 0, nr: 0 };
            let end = session_end(&Reason {
                cdn: Message::Cdn(cdn).encode(header, None),
                ..reason::of(Why::OnwardCleared, "")
            });
            (end.terminate_cause, end.reason.why())
        };
        for (cause, expected) in [
            (Cause::Terminated(Direction::Peer), (terminate_cause::USER_REQUEST, Why::HungUp)),
            (Cause::EchoTimeout, (terminate_cause::LOST_CARRIER, Why::Silent)),
            (Cause::AuthFailed(None), (terminate_cause::USER_ERROR, Why::OnwardCleared)),
            (Cause::Administrative, (terminate_cause::ADMIN_RESET, Why::OnwardCleared)),
        ] {
            assert_eq!(ended(rows::cdn(cause).0), expected, "{cause:?}");
        }
        let plain = Cdn::new(ResultCode::new(call_result::ADMINISTRATIVE));
        assert_eq!(ended(plain), (terminate_cause::LOST_SERVICE, Why::OnwardCleared));
    }
}
