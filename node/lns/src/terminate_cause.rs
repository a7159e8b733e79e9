//! Acct-Terminate-Cause (RFC 2866 §5.10): why a session ended, for accounting.

use holdfast_ppp::Cause;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, stop_result};
use holdfast_protocol::{CallEnd, CloseReason};

/// The subscriber hung up.
pub const USER_REQUEST: u32 = 1;
/// The LAC or the line went away.
pub(crate) const LOST_CARRIER: u32 = 2;
/// The LAC takes its tunnel down.
pub const LOST_SERVICE: u32 = 3;
/// The idle timeout expired.
pub const IDLE_TIMEOUT: u32 = 4;
/// The session timeout expired.
pub const SESSION_TIMEOUT: u32 = 5;
/// An operator ended the session.
pub const ADMIN_RESET: u32 = 6;
/// The line, or the LAC's end of the call, is faulty.
pub(crate) const PORT_ERROR: u32 = 8;
/// The LNS is being shut down permanently.
pub const NAS_REBOOT: u32 = 11;
/// PPP failed.
pub const SERVICE_UNAVAILABLE: u32 = 15;
/// An internal error occurred.
pub const NAS_ERROR: u32 = 9;
/// The subscriber failed authentication or PPP negotiation.
pub(crate) const USER_ERROR: u32 = 17;

/// Returns the cause for a call that the peer or the L2TP layer ended.
pub fn of_call(end: &CallEnd) -> u32 {
    let CallEnd::Peer(Some(cdn)) = end else {
        return LOST_CARRIER;
    };
    match cdn.result.result {
        call_result::GENERAL_ERROR | call_result::STATE_MACHINE_ERROR | call_result::NO_FRAMING => PORT_ERROR,
        call_result::ADMINISTRATIVE => ADMIN_RESET,
        call_result::NO_FACILITIES_TEMPORARY | call_result::NO_FACILITIES_PERMANENT => SERVICE_UNAVAILABLE,
        _ => LOST_CARRIER,
    }
}

/// Returns the cause for the sessions of a closed tunnel. `own` is the cause to use if this node closed it.
pub fn of_tunnel(end: &CloseReason, own: u32) -> u32 {
    match end {
        CloseReason::Local(_) => own,
        CloseReason::Peer(Some(ResultCode { result, .. })) => match *result {
            stop_result::GENERAL_ERROR | stop_result::STATE_MACHINE_ERROR => PORT_ERROR,
            _ => LOST_SERVICE,
        },
        CloseReason::Peer(None) | CloseReason::NoAnswer | CloseReason::TieLost => LOST_CARRIER,
    }
}

/// Returns the terminate cause of a session whose PPP link has ended.
pub(crate) fn of_link(cause: Cause) -> u32 {
    match cause {
        Cause::Terminated(_) => USER_REQUEST,
        Cause::Administrative => ADMIN_RESET,
        Cause::SessionTimeout => SESSION_TIMEOUT,
        Cause::IdleTimeout => IDLE_TIMEOUT,
        Cause::EchoTimeout | Cause::LcpTimeout | Cause::NoLcp => LOST_CARRIER,
        Cause::Loop => PORT_ERROR,
        Cause::AuthTimeout(_)
        | Cause::AuthUnacceptable(_)
        | Cause::AuthFailed(_)
        | Cause::NcpTimeout(_)
        | Cause::NoAgreement(..)
        | Cause::AddressRefused(_) => USER_ERROR,
        _ => SERVICE_UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::message::Cdn;

    use super::*;

    #[test]
    fn cdn_result_maps_to_a_terminate_cause() {
        let cause_of = |result| {
            let cdn = Cdn::new(ResultCode::new(result));
            of_call(&CallEnd::Peer(Some(Box::new(cdn))))
        };
        assert_eq!(cause_of(call_result::LOSS_OF_CARRIER), LOST_CARRIER);
        assert_eq!(cause_of(call_result::GENERAL_ERROR), PORT_ERROR);
        assert_eq!(cause_of(call_result::ADMINISTRATIVE), ADMIN_RESET);
        assert_eq!(cause_of(call_result::NO_FACILITIES_PERMANENT), SERVICE_UNAVAILABLE);
        assert_eq!(of_call(&CallEnd::Peer(None)), LOST_CARRIER);
    }

    #[test]
    fn tunnel_close_reason_maps_to_a_terminate_cause() {
        let cause_of = |result| of_tunnel(&CloseReason::Peer(Some(ResultCode::new(result))), NAS_REBOOT);
        assert_eq!(cause_of(stop_result::GENERAL_REQUEST), LOST_SERVICE);
        assert_eq!(cause_of(stop_result::SHUTTING_DOWN), LOST_SERVICE);
        assert_eq!(cause_of(stop_result::GENERAL_ERROR), PORT_ERROR);
        assert_eq!(of_tunnel(&CloseReason::NoAnswer, NAS_REBOOT), LOST_CARRIER);
        let ours = CloseReason::Local(ResultCode::new(stop_result::SHUTTING_DOWN));
        assert_eq!(of_tunnel(&ours, NAS_REBOOT), NAS_REBOOT);
    }
}
