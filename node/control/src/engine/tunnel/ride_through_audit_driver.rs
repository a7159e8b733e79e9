//! Runs a tunnel's [audit](holdfast_lns::ride_through::liveness_audit): finds and clears the sessions whose
//! subscribers no longer answer LCP echoes. It is needed because a node without a quorum may have
//! acknowledged and discarded their CDNs.

use std::ops::Range;
use std::time::Duration;

use holdfast_lns::ride_through::liveness_audit::{
    Action, SessionLivenessAudit, SubscriberActivity, gets_echoes,
};
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_ppp::frame;
use holdfast_ppp::iana::{code, protocol};
use holdfast_protocol::{SessionId, SessionIds};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::TunnelEngine;
use crate::engine::{ControlPlaneState, session};

impl TunnelEngine {
    /// The latest period in which a member without a quorum may have acknowledged and discarded control
    /// messages (ride-through); `None` if no member can do that.
    pub(super) fn doubt_period(&self) -> Option<Range<Duration>> {
        self.shard.shared.cluster.is_some().then(|| self.shard.ride_through.borrow().decision.doubt.clone())
    }

    /// Skips the messages that this node or another member has discarded.
    pub(super) fn skip_discarded(&mut self) {
        if let Some(range) = self.shard.discarded(self.id) {
            // The audit of the outage comes first, because it knows when the outage began.
            self.audit_after_outage();
            let doubt = self.doubt_period();
            self.run(|core, now| {
                core.set_doubt(doubt);
                core.skip_discarded(now, range);
            });
        }
    }

    pub(super) fn on_skipped(&self, messages: u16) {
        let _span = self.span();
        self.shard.shared.metrics.count(Counter::TunnelsResynchronized);
        throttled!(
            info,
            messages,
            "tunnel resynchronized: skipped the control messages that a node without a quorum had discarded"
        );
    }

    /// Begins one audit for each outage of the cluster. Waiting for a gap in the LAC's sequence numbers is
    /// not enough, because the LAC may stay quiet.
    pub(super) fn audit_after_outage(&mut self) {
        let outage = self.shard.ride_through.borrow().outage;
        if let Some(outage) = outage.filter(|outage| self.core.is_some() && outage.begun_ms != self.outage_ms)
        {
            self.outage_ms = outage.begun_ms;
            self.run(|core, now| core.begin_audit(now, outage));
        }
    }

    pub(super) fn start_audit(&mut self) {
        let (config, now) = (self.shard.shared.config.load(), self.shard.now().monotonic);
        let sessions = self.core.as_ref().map_or_else(Vec::new, |core| core.session_ids());
        let audit = SessionLivenessAudit::new(
            now,
            self.id,
            &sessions,
            config.ppp.echo_interval,
            config.ppp.echo_failures,
        );
        self.audit = Some(Box::new(audit));
        self.set_timer(self.core.as_ref().and_then(|core| core.poll_timeout()));
    }

    pub(super) fn continue_audit(&mut self) {
        let Some(mut audit) = self.audit.take() else {
            return;
        };
        let (shared, tunnel, now) = (self.shard.shared.clone(), self.id, self.shard.now().monotonic);
        // Without a lease (the leader's permission to send), the echoes would be dropped and count as
        // unanswered.
        if !self.shard.has_lease() {
            audit.postpone(now);
        }
        while let Some(action) = audit.poll_output(now, |session| activity(&shared, (tunnel, session))) {
            match action {
                Action::Echo(session) => self.send_echo(session),
                Action::Clear(session) => {
                    shared.metrics.count(Counter::SessionsAuditCleared);
                    self.run(|core, now| core.clear_silent(now, session));
                }
                Action::Finish => return self.run(|core, now| core.finish_audit(now)),
            }
        }
        self.audit = Some(audit);
    }

    /// Records the peer's CDN as activity. It shows that the call has lasted until now, even if its
    /// subscriber sent nothing. A redial that is probing the session must not take that for a reply.
    pub(super) fn note_cleared_by_peer(&self, session: SessionId) {
        self.shard.shared.table.published().signs.note_cleared((self.id, session));
        if let Some(facts) = self.shard.shared.directory.session(self.id, session) {
            facts.shared.note_received(self.shard.now().monotonic.as_millis() as u64);
        }
    }

    pub(super) fn send_echo(&self, session: SessionId) {
        let facts = self.shard.shared.directory.session(self.id, session);
        if let Some(magic) = facts.and_then(|facts| Some(facts.row.ppp.as_ref()?.local_magic)) {
            let request = [[code::ECHO_REQUEST, 0, 0, 8], magic.to_be_bytes()].concat();
            session::send(&self.shard, (self.id, session), frame::encode(protocol::LCP, &request));
        }
    }
}

fn activity(shared: &ControlPlaneState, (tunnel, session): SessionIds) -> Option<SubscriberActivity> {
    let facts = shared
        .directory
        .session(tunnel, session)
        .filter(|facts| facts.is_served && gets_echoes(&facts.row))?;
    let reported_until = shared.traffic_reported_until();
    let remote = shared.traffic_elsewhere(&facts.row);
    Some(SubscriberActivity {
        heard_at: facts.shared.last_received(),
        packets_elsewhere: remote.rx_packets,
        reported_until,
        is_switched: SessionKind::of(&facts.row).next_lns().is_some(),
    })
}
