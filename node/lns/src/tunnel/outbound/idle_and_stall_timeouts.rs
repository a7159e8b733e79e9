//! When an outbound tunnel is closed for having no sessions, and when it gets no new calls because its peer
//! is unresponsive.

use std::time::Duration;

use holdfast_cluster::records::TunnelState;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{error_code, stop_result};

use crate::tunnel::Tunnel;
use crate::{Now, terminate_cause};

/// An outbound tunnel without calls is closed after this time, because its `[[forward]]` may have been
/// removed.
const IDLE_TUNNEL_TIMEOUT: Duration = Duration::from_secs(300);

/// An established tunnel gets no new calls once a message has been unacknowledged for this long: its peer may
/// have restarted. Its sessions stay, and it gets calls again with the next acknowledgement.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(4);
/// The stall timeout of a half-open tunnel, whose SCCRQ is retransmitted with growing backoff.
pub(super) const HALF_OPEN_STALL_TIMEOUT: Duration = Duration::from_secs(10);

impl Tunnel {
    pub(in crate::tunnel) fn update_stall_deadline(&mut self, now: Now) {
        let Some(dialling) = &mut self.dialling else {
            return;
        };
        let acknowledged = self.connection.progress().acknowledged;
        let (since, limit) = match self.state {
            // Acknowledging the SCCRQ is not enough: the SCCRP has to come.
            TunnelState::HalfOpen => (0, HALF_OPEN_STALL_TIMEOUT),
            TunnelState::Established if acknowledged != self.next_to_send => (acknowledged, STALL_TIMEOUT),
            _ => return dialling.stalls = None,
        };
        let unchanged = dialling.stalls.filter(|(known, _)| *known == since);
        dialling.stalls = unchanged.or(Some((since, now.monotonic + limit)));
    }

    /// Starts or stops the idle timer. Only the side that has opened a tunnel closes it for being idle.
    pub(in crate::tunnel) fn update_idle_timer(&mut self, now: Now) {
        let is_idle =
            self.dialling.is_some() && self.state == TunnelState::Established && self.sessions.is_empty();
        let until = self.idle_until.unwrap_or(now.monotonic + IDLE_TUNNEL_TIMEOUT);
        self.idle_until = is_idle.then_some(until);
    }

    pub(in crate::tunnel) fn close_idle(&mut self, now: Now) {
        if self.idle_until.is_some_and(|until| until <= now.monotonic) {
            let result = ResultCode::with_error(stop_result::GENERAL_REQUEST, error_code::NONE, "no calls");
            self.close(now, result, terminate_cause::IDLE_TIMEOUT);
        }
    }
}
