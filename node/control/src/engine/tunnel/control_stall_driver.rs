//! Shows a tunnel whose control messages are unacknowledged whether its data still arrives, at any member and on
//! either packet path.

use holdfast_lns::ride_through::liveness_audit::gets_echoes;
use holdfast_lns::tunnel::{SessionData, StallCheck};
use holdfast_protocol::{SessionId, SessionIds};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::TunnelEngine;
use crate::engine::ControlPlaneState;

/// How many subscribers get an echo request with each retransmission. One reply is enough.
const ECHOED_SESSIONS_MAX: usize = 16;

impl TunnelEngine {
    pub(super) fn run_timers(&mut self) {
        let (shared, tunnel) = (self.shard.shared.clone(), self.id);
        let (timeout, mut check) = (shared.config.load().l2tp.stall_timeout, None);
        self.run(|core, now| {
            check = core.check_stall(now, timeout, |session| data_of(&shared, (tunnel, session)));
            core.handle_timeout(now);
        });
        if check.is_some() {
            self.echo_some_subscribers();
        }
        if check == Some(StallCheck::Began) {
            let _span = self.span();
            shared.metrics.count(Counter::TunnelsStalled);
            throttled!(
                of shared.lac(tunnel) => warn,
                profile = self.profile,
                "the peer sends data but acknowledges no control message: keeping the tunnel for up to \
                 [l2tp] stall_timeout; new calls fail meanwhile"
            );
        }
    }

    /// Makes idle subscribers send something. Their keepalives may be too rare, or be answered by another member.
    fn echo_some_subscribers(&self) {
        let answers = |session: &SessionId| {
            let facts = self.shard.shared.directory.session(self.id, *session);
            facts.is_some_and(|facts| facts.is_served && facts.row.ppp.is_some() && gets_echoes(&facts.row))
        };
        let sessions = self.core.iter().flat_map(|core| core.session_ids());
        sessions.filter(answers).take(ECHOED_SESSIONS_MAX).for_each(|session| self.send_echo(session));
    }
}

fn data_of(shared: &ControlPlaneState, (tunnel, session): SessionIds) -> SessionData {
    let Some(facts) = shared.directory.session(tunnel, session) else { return SessionData::default() };
    let remote = shared.traffic_elsewhere(&facts.row);
    SessionData { received_at: facts.shared.last_received(), packets_elsewhere: remote.rx_packets }
}
