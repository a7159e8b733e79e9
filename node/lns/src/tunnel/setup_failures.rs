//! Reports refused calls, refused tunnels and failed logins. Normally a reason is recorded when the session
//! is removed from the table, but these reasons would be lost.

use holdfast_cluster::commands::{RemoveSession, SessionChange};
use holdfast_cluster::limits::SESSION_CHANGES_MAX;
use holdfast_cluster::records::{TunnelState, Why};
use holdfast_protocol::avp::{Fault, ResultCode};
use holdfast_protocol::iana::{MessageType, stop_result};
use holdfast_protocol::message::{Cdn, Icrq};
use holdfast_protocol::{CallError, CloseReason, SessionId};

use super::{CallRefusal, Command, Tunnel, TunnelCounter};
use crate::{Now, reason, rows};

impl Tunnel {
    pub(super) fn refuse_call(&mut self, now: Now, icrq: &Icrq, why: CallRefusal, result: ResultCode) {
        let peer = icrq.assigned_session_id;
        // If the queue is full, no CDN is sent, and the LAC clears the call when its own timers expire.
        let _ = self.connection.reject_call(now.monotonic, peer, Cdn::new(result));
        self.count(TunnelCounter::CallRefused(why));
        self.report_refused_call(now, icrq, why.text());
    }

    /// Reports a call that was admitted, but that the connection could not answer.
    pub(super) fn report_unanswerable_call(&mut self, now: Now, icrq: &Icrq, error: CallError) {
        let text = match error {
            CallError::QueueFull(_) => {
                self.send_queue_hits += 1;
                "the tunnel's send queue is full, because the LAC acknowledges control messages too slowly"
            }
            CallError::Unknown | CallError::NotOpen => "the LAC ended the call before it was answered",
            CallError::InUse => "the chosen session ID is already in use",
        };
        self.report_refused_call(now, icrq, text);
    }

    fn report_refused_call(&mut self, now: Now, icrq: &Icrq, text: &str) {
        let call =
            rows::session_from_icrq(self.id, icrq.assigned_session_id, icrq, String::new(), now.table_ms);
        self.commands.push_back(Command::CallRefused(Box::new(call), reason::of(Why::CallRefused, text)));
    }

    pub(super) fn report_refused_pseudowire(&mut self, name: Option<&str>, text: &[u8]) {
        let reason = reason::of_refused_pseudowire(name, text);
        self.commands.push_back(Command::CallRefused(Box::default(), reason));
    }

    /// Counts an invalid message, and reports it if it requested a call. The connection has already replied.
    pub(super) fn on_fault(&mut self, fault: &Fault) {
        self.count(TunnelCounter::Fault);
        let Some(request @ (MessageType::Icrq | MessageType::Ocrq)) = fault.message else {
            return;
        };
        self.count(TunnelCounter::CallReceived);
        let text = format!("invalid {request}: {}", fault.kind);
        match self.is_v3() {
            true => self.report_refused_pseudowire(None, text.as_bytes()),
            false => {
                self.commands.push_back(Command::CallRefused(Box::default(), reason::of(Why::Protocol, text)))
            }
        }
    }

    /// Reports a LAC's tunnel that either side has refused after the SCCRP. [`Command::Closed`] covers a wrong secret.
    pub(super) fn report_unopened(&mut self, end: &CloseReason) {
        use stop_result::{ALREADY_EXISTS, GENERAL_ERROR, NOT_AUTHORIZED, STATE_MACHINE_ERROR};
        let is_refusal = match end {
            CloseReason::Peer(Some(code)) => ![NOT_AUTHORIZED, ALREADY_EXISTS].contains(&code.result),
            CloseReason::Local(code) => [GENERAL_ERROR, STATE_MACHINE_ERROR].contains(&code.result),
            CloseReason::Peer(None) | CloseReason::NoAnswer | CloseReason::TieLost => false,
        };
        if is_refusal && self.state == TunnelState::HalfOpen {
            let reason = reason::of_refused_tunnel(self.end.reason.why(), &self.end.reason.detail);
            self.held.push(Command::TunnelRefused(reason));
        }
    }

    /// Returns explicit removals for the calls whose login has failed. A VPN client then often closes its
    /// tunnel without a CDN, and the tunnel's reason would replace the real one. The removals must fit into
    /// the change that closes the tunnel.
    pub(super) fn failed_logins(&self, end: &CloseReason) -> Vec<SessionChange> {
        if !matches!(end, CloseReason::Peer(_)) || self.refused_change.is_some() {
            return Vec::new();
        }
        let removal = |session: &SessionId| {
            let ending = self.ending.get(session).map(|end| &end.reason);
            // Only the reason of a call that was never online has the user name.
            let reason = ending.or(self.refusals.get(session)).filter(|reason| !reason.user.is_empty())?;
            Some(SessionChange::from(RemoveSession {
                session_id: session.get().into(),
                terminate_cause: self.end.terminate_cause,
                reason: Some(reason.clone()),
            }))
        };
        self.sessions.iter().filter_map(removal).take(SESSION_CHANGES_MAX).collect()
    }
}
