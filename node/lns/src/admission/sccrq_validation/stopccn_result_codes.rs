//! The result codes and texts of the StopCCN that refuses an SCCRQ.

use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{error_code, stop_result};
use holdfast_protocol::{Refusal, TunnelId};

use super::ValidatedSccrq;

pub(super) fn unknown_lac() -> ResultCode {
    ResultCode::with_error(stop_result::NOT_AUTHORIZED, error_code::NONE, "unknown LAC")
}

pub(super) fn unsupported_version(allowed: u16) -> ResultCode {
    ResultCode::with_error(
        stop_result::VERSION_UNSUPPORTED,
        allowed,
        format!("only L2TPv{allowed} is allowed for this LAC"),
    )
}

/// Why a valid SCCRQ is refused (S-83).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CapacityRefusal {
    /// A limit is reached. The text names the limit.
    Limit(&'static str),
    /// The node accepts no new tunnels, so the LAC should try another LNS.
    Draining,
}

/// Builds the StopCCN that refuses a valid SCCRQ for lack of capacity.
pub fn refuse(local: TunnelId, candidate: &ValidatedSccrq, why: CapacityRefusal) -> Refusal {
    let (code, text) = match why {
        CapacityRefusal::Limit(text) => (error_code::NO_RESOURCES, text),
        CapacityRefusal::Draining => (error_code::TRY_ANOTHER, "shutting down"),
    };
    let result = ResultCode::with_error(stop_result::GENERAL_ERROR, code, text);
    candidate.refusal(local, result)
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::Settings;

    use super::*;
    use crate::admission::sccrq_validation::tests::{id, request, sccrq};

    #[test]
    fn s_83_draining_node_refuses_tunnels_with_try_another() {
        let candidate = request(&sccrq(0x1001, Settings::default()));
        let error = |why| refuse(id(1), &candidate, why).result.error;
        assert_eq!(error(CapacityRefusal::Draining), Some(error_code::TRY_ANOTHER));
        assert_eq!(error(CapacityRefusal::Limit("full")), Some(error_code::NO_RESOURCES));
    }
}
