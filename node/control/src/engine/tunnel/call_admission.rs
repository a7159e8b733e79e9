//! The tunnel's side of the admission of calls under [overload](crate::engine::overload).

use holdfast_api::support::disconnect_reasons::OVERLOAD_NOT_ADMITTED;
use holdfast_cluster::records::{SessionRow, Why};
use holdfast_lns::reason;
use holdfast_protocol::SessionId;
use holdfast_telemetry::metrics::Counter;

use super::TunnelEngine;

impl TunnelEngine {
    pub(super) fn admit_calls(&mut self, calls: usize) {
        if !self.shard.is_paused() {
            self.run(|core, now| core.admit_calls(now, calls));
        }
        self.shard.overload.borrow_mut().scheduler.remove(self.id);
        self.report_backlog();
    }

    pub(super) fn report_backlog(&self) {
        let backlog = self.core.as_ref().map(|core| core.call_backlog()).unwrap_or_default();
        // A stopped actor still empties its mailbox, but would never use its slots.
        if backlog.waiting == 0 || self.shard.has_tunnel(self.id) {
            self.shard.overload.borrow_mut().scheduler.set_backlog(self.id, self.peer.ip(), backlog);
        }
    }

    pub(super) fn on_call_admitted(&self, session: SessionId) {
        let mut starts = self.shard.starts.borrow_mut();
        if starts.free_slots() > 0 || self.shard.overload.borrow().scheduler.is_granted(self.id) {
            starts.enter(self.shard.shared.clock.since_boot(), (self.id, session));
        }
    }

    pub(super) fn on_call_shed(&self, call: Box<SessionRow>) {
        let (shared, reason) = (&self.shard.shared, reason::of(Why::CallRefused, OVERLOAD_NOT_ADMITTED));
        shared.metrics.count(Counter::CallsShed);
        if !self.shard.overload.borrow_mut().sample_shed_call() {
            return;
        }
        // The problem `mass_redial` stands for the log lines of all its calls.
        if shared.table.published().mass_redial.current().is_none() {
            self.log_refused_call(&call, &reason);
        }
        self.record_refusal(reason, Some(call));
    }
}
