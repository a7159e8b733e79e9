//! Counts, logs and traces what happens in a tunnel.

use holdfast_api::support::disconnect_reasons;
use holdfast_cluster::Initiator;
use holdfast_cluster::records::{Reason, SessionRow, Why};
use holdfast_lns::reason;
use holdfast_lns::tunnel::{CallRefusal, RefusedSessionChange, TunnelCounter};
use holdfast_protocol::CloseReason;
use holdfast_protocol::iana::stop_result;
use holdfast_table::ended_calls::{HistoryEvent, RefusedTunnelOrCall};
use holdfast_table::messages::SessionCommand;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::{names, throttled};

use super::TunnelEngine;
use crate::engine::{accept, dialler, l2tpv3_settings, trace_events};

impl TunnelEngine {
    /// The table has rejected one session's part of a change. That session starts over or is cleared, and the others
    /// continue.
    pub(super) fn on_refused(&self, refused: Box<RefusedSessionChange>) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::SessionsRefused);
        throttled!(
            of self.shard.shared.lac(self.id) => warn,
            session = %refused.session,
            user = %EscapedText(&refused.user),
            "the session table rejected a change to a subscriber's session: {}",
            refused.refusal
        );
        self.shard.send_to_session((self.id, refused.session), SessionCommand::Refused(refused));
    }

    pub(super) fn on_closed(&self, reason: &CloseReason) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::TunnelsClosed);
        match self.initiator {
            Initiator::Local => {
                dialler::on_closed(&self.shard.shared, self.id, &self.profile, self.peer, reason)
            }
            Initiator::Peer => self.on_lac_closed(reason),
        }
    }

    fn on_lac_closed(&self, reason: &CloseReason) {
        let metrics = &self.shard.shared.metrics;
        match reason {
            CloseReason::NoAnswer => metrics.count(Counter::TunnelsNoAnswer),
            CloseReason::Local(result) if result.result == stop_result::NOT_AUTHORIZED => {
                metrics.count(Counter::TunnelSecretWrong);
                throttled!(
                    of self.shard.shared.lac(self.id) => warn,
                    profile = self.profile,
                    "wrong tunnel secret: the LAC's challenge response is incorrect; configure the same \
                     secret on the LAC and in its [[lac]] section"
                );
                self.record_refusal(reason::of(Why::LacSecret, ""), None);
            }
            CloseReason::Peer(Some(result)) if result.result == stop_result::NOT_AUTHORIZED => {
                throttled!(
                    of self.shard.shared.lac(self.id) => warn,
                    profile = self.profile,
                    "the LAC does not authorize us: configure the same secret on the LAC and in its \
                     [[lac]] section"
                );
                let refused = reason::of(Why::LacSecret, "the LAC refused to authorize this LNS");
                self.record_refusal(reason::with_text(refused, &result.text), None);
            }
            CloseReason::Local(_) | CloseReason::Peer(_) | CloseReason::TieLost => {}
        }
        throttled!(of self.shard.shared.lac(self.id) => info, profile = self.profile, reason = disconnect_reasons::describe_tunnel_close(reason), "tunnel closed");
    }

    pub(super) fn on_circuit_up(&self, session: holdfast_protocol::SessionId) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::SessionsOpened);
        let facts = self.shard.shared.directory.session(self.id, session);
        if let Some(circuit) = facts.and_then(|facts| facts.row.ethernet.clone()) {
            tracing::info!(pseudowire = circuit.name, "pseudowire is up");
        }
    }

    pub(super) fn on_call_refused(&self, call: Box<SessionRow>, reason: Reason) {
        self.shard.shared.metrics.count(Counter::CallsRefused);
        self.log_refused_call(&call, &reason);
        self.record_refusal(reason, Some(call));
    }

    pub(super) fn log_refused_call(&self, call: &SessionRow, reason: &Reason) {
        let _span = self.span();
        let [user, calling] = [&reason.user, &call.calling_number]
            .map(|name| (!name.is_empty()).then(|| tracing::field::display(EscapedText(name))));
        let why = names::escape_for_display(&reason.detail);
        throttled!(of self.shard.shared.lac(self.id) => warn, profile = self.profile, why, user, calling, "call refused");
    }

    pub(super) fn trace(&self, inbound: bool, datagram: &[u8]) {
        let shared = &self.shard.shared;
        if shared.table.published().tracer.is_active() {
            trace_events::trace_control(shared, self.id, inbound, datagram);
        }
    }

    pub(super) fn record_refusal(&self, reason: Reason, call: Option<Box<SessionRow>>) {
        let shared = &self.shard.shared;
        let tunnel = shared.directory.tunnel(self.id);
        let host_name = tunnel.as_ref().map_or(&[][..], |tunnel| &tunnel.host_name);
        let Some(call) = call else {
            return accept::record_refusal(shared, self.peer, host_name, Vec::new(), reason);
        };
        let away = RefusedTunnelOrCall {
            lac: self.peer,
            host_name: host_name.to_vec(),
            calling_number: call.calling_number.clone(),
            reason,
        };
        let event = HistoryEvent::CallRefused(Box::new(away), call);
        shared.table.published().calls_over.note(&shared.metrics, event);
    }

    pub(super) fn count(&self, occurrence: TunnelCounter) {
        let metrics = &self.shard.shared.metrics;
        metrics.count(match occurrence {
            TunnelCounter::DigestRefused(error) => {
                return l2tpv3_settings::report_digest(&self.shard.shared, self.peer, error);
            }
            TunnelCounter::ControlReceived => Counter::ControlReceived,
            TunnelCounter::CaughtUp => Counter::TunnelsCaughtUp,
            TunnelCounter::ControlDuplicate => Counter::ControlDuplicate,
            TunnelCounter::ControlDropped => Counter::ControlDropped,
            TunnelCounter::ControlRetransmitted => Counter::ControlRetransmitted,
            TunnelCounter::CallReceived => Counter::CallsReceived,
            TunnelCounter::OutgoingCallReceived => Counter::OutgoingCallsReceived,
            // `on_call_refused` counts the call.
            TunnelCounter::CallRefused(why) => {
                return limit(why).into_iter().for_each(|limit| metrics.hit(limit));
            }
            TunnelCounter::CallDelayed => Counter::CallsDelayed,
            TunnelCounter::CallDisplaced => return metrics.hit(Limit::CallsWaiting),
            TunnelCounter::CallHeld => Counter::CallsHeld,
            TunnelCounter::CallAbandoned => Counter::CallsAbandoned,
            TunnelCounter::SpeedUpdate => Counter::SpeedUpdates,
            TunnelCounter::Fault => Counter::ControlMalformed,
        });
    }
}

const fn limit(why: CallRefusal) -> Option<Limit> {
    match why {
        CallRefusal::NodeSessions => Some(Limit::Sessions),
        CallRefusal::ProfileSessions => Some(Limit::LacSessions),
        CallRefusal::TunnelSessions | CallRefusal::NoSessionId => Some(Limit::SessionsPerTunnel),
        CallRefusal::ShuttingDown
        | CallRefusal::DiskFull
        | CallRefusal::NoTun
        | CallRefusal::NotAllowed
        | CallRefusal::OutgoingCallsOff
        | CallRefusal::NumberNotAllowed => None,
    }
}
