//! The message to the subscriber and the recorded reason when RADIUS rejects a login or does not answer.

use holdfast_aaa::radius::packet::Packet;
use holdfast_aaa::radius::reply::AccessRejectReason;
use holdfast_aaa::radius::request::AccessRequestError;
use holdfast_cluster::records::{Reason, Why};
use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_lns::reason;
use holdfast_lns::session::LoginDenial;
use holdfast_radius_client::RadiusFailure;
use holdfast_telemetry::metrics::Counter;

use crate::engine::ControlPlaneState;

/// The message for a rejected subscriber if the server has sent none.
pub(super) const FAILED: &[u8] = b"Authentication failed";
const UNAVAILABLE: &[u8] = b"Service temporarily unavailable";

pub(super) fn denial_for_reject(
    shared: &ControlPlaneState,
    reply: &Packet<'_>,
    refusal: AccessRejectReason,
) -> LoginDenial {
    shared.metrics.count(Counter::AuthRejected);
    let texts = [refusal.why.unwrap_or_default().as_bytes(), &refusal.message];
    let cause = reply.first(attribute::ERROR_CAUSE).and_then(|cause| cause.u32().ok());
    let codes = [refusal.ms_chap_error.map(ms_chap_error), cause.map(|cause| format!("Error-Cause {cause}"))];
    let reason = reason::of(Why::RadiusRefused, reason::join_non_empty(texts, ": "));
    let reason =
        codes.iter().flatten().fold(reason, |reason, code| reason::with_text(reason, code.as_bytes()));
    LoginDenial {
        message: if refusal.message.is_empty() { FAILED.to_vec() } else { refusal.message },
        ms_chap_error: refusal.ms_chap_error,
        is_temporary: false,
        reason,
    }
}

/// Describes an MS-CHAP error code (RFC 2759 §6).
fn ms_chap_error(code: u16) -> String {
    let meaning = match code {
        646 => " (restricted logon hours)",
        647 => " (account disabled)",
        648 => " (password expired)",
        649 => " (no dial-in permission)",
        691 => " (authentication failure)",
        _ => "",
    };
    format!("MS-CHAP error {code}{meaning}")
}

pub(super) fn denial_for_request_error(shared: &ControlPlaneState, why: AccessRequestError) -> LoginDenial {
    shared.metrics.count(Counter::AuthRejected);
    LoginDenial::new(FAILED, Why::Misconfigured, format!("cannot build the Access-Request: {why}"))
}

pub(super) fn unavailable(shared: &ControlPlaneState, why: RadiusFailure) -> LoginDenial {
    shared.metrics.count(Counter::AuthUnavailable);
    LoginDenial {
        message: UNAVAILABLE.to_vec(),
        ms_chap_error: None,
        is_temporary: true,
        reason: no_answer(why),
    }
}

pub(super) fn no_answer(why: RadiusFailure) -> Reason {
    let detail = match why {
        RadiusFailure::Silence => String::new(),
        why => why.to_string(),
    };
    reason::of(Why::RadiusSilent, detail)
}
