//! Resynchronizes a tunnel with its peer after [ride-through](crate::ride_through), in which a node without a
//! quorum acknowledged and discarded the peer's messages.
//!
//! The tunnel skips the gap in Ns. An *audit* then uses LCP echoes to find the sessions whose CDN was
//! discarded.

use std::ops::Range;
use std::time::Duration;

use holdfast_cluster::records::{AuditDue, GapCopies, TunnelState, Why};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::SessionId;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::message::Cdn;

use super::{Command, Tunnel, TunnelCounter, TunnelPurpose, control_ns};
use crate::reason::{self, SessionEndCause};
use crate::ride_through::liveness_audit;
use crate::ride_through::responder::DiscardedRange;
use crate::ride_through::sequence_gap::DOUBT_TIMEOUT;
use crate::{Now, terminate_cause};

impl Tunnel {
    /// Sets the latest period in which a member may have discarded messages. See
    /// [`crate::ride_through::sequence_gap::SequenceGapDetector::set_doubt`].
    pub fn set_doubt(&mut self, gap_window: Option<Range<Duration>>) {
        self.gap.set_doubt(gap_window);
    }

    /// Catches up with the peer's Nr after a table recovery, because the row may lack messages that the peer
    /// has received. Call it before the datagram is handled. It acts only on the first datagrams after a
    /// restore, because a forged Nr would break the tunnel.
    pub fn catch_up(&mut self, now: Now, datagram: &[u8]) {
        let until = *self.catch_up_until.get_or_insert(now.monotonic + DOUBT_TIMEOUT);
        if now.monotonic < until && !self.abandoned && self.connection.catch_up(datagram) > 0 {
            self.count(TunnelCounter::CaughtUp);
        }
    }

    /// The sessions that the table has or is about to have.
    pub fn session_ids(&self) -> Vec<SessionId> {
        self.sessions.iter().copied().collect()
    }

    /// Starts or restarts an audit. The audit is marked in the row, so that the next owner repeats it.
    pub fn begin_audit(&mut self, now: Now, audit: AuditDue) {
        self.mark_audit(audit);
        self.process_pending(now);
    }

    /// Removes the audit's mark from the row.
    pub fn finish_audit(&mut self, now: Now) {
        self.change_notes().audit_due = None;
        self.process_pending(now);
    }

    /// Ends a session that has not answered the audit's echoes.
    pub fn clear_silent(&mut self, now: Now, session: SessionId) {
        self.clear_lost(now, session, Why::Silent, "no reply after the cluster had lost its quorum");
        self.process_pending(now);
    }

    /// Skips to this message if the peer's earlier messages were discarded.
    pub(super) fn skip_gap(&mut self, now: Now, datagram: &[u8]) {
        let own = self.connection.progress();
        if let Some(since) = self.gap.in_doubt_since().filter(|_| !self.abandoned)
            && control_ns(datagram).is_some_and(|ns| ns != own.received)
            && let Some(message) = self.connection.acknowledger().and_then(|tunnel| tunnel.read(datagram))
            && self.gap.handle_input(now.monotonic, own, message.ns, message.nr)
        {
            self.skip_to(now, message.ns, since);
        }
    }

    /// Skips the messages that a member has reported as discarded, if the tunnel still waits for one of them.
    pub fn skip_discarded(&mut self, now: Now, discarded: DiscardedRange) {
        if !self.abandoned && discarded.contains(self.connection.progress().received) {
            self.skip_to(now, discarded.next, self.gap.in_doubt_since().unwrap_or(now.monotonic));
            self.store_gap_copies(now);
            self.process_pending(now);
        }
    }

    /// Continues the count of copies in the row, so that a restart or a failover does not reset it.
    pub(super) fn resume_gap_copies(&mut self, now: Now) {
        if let Some(stored) = self.notes.gap_copies.filter(|_| !is_planted(Bug::GapCopiesNotStored)) {
            self.gap.resume(now, self.connection.progress(), stored);
        }
    }

    pub(super) fn store_gap_copies(&mut self, now: Now) {
        let count = self.gap.count(now, self.connection.progress());
        let key = |count: Option<GapCopies>| count.map(|count| (count.ns, count.copies));
        if self.state == TunnelState::Established && key(count) != key(self.notes.gap_copies) {
            self.change_notes().gap_copies = count;
        }
    }

    /// `since` is the earliest time at which the messages can have been discarded.
    fn skip_to(&mut self, now: Now, ns: u16, since: Duration) {
        self.commands.push_back(Command::Skipped(ns.wrapping_sub(self.connection.progress().received)));
        self.connection.skip_to(ns);
        self.gap.note_skip();
        // `since` can be long before the outage. A running audit has the real start time.
        let since_ms = self.notes.audit_due.map_or(now.elapsed_ms_at(since), |audit| audit.since_ms);
        self.mark_audit(AuditDue { since_ms, begun_ms: now.elapsed_ms });
        // A pseudowire has no echo that would reveal a lost CDN or SLI.
        for session in self.circuit_names.values().copied().collect::<Vec<_>>() {
            self.clear_lost(now, session, Why::Internal, "reset after the cluster had lost its quorum");
        }
    }

    fn mark_audit(&mut self, audit: AuditDue) {
        let has_calls = self.state == TunnelState::Established && !self.sessions.is_empty();
        if !has_calls || self.purpose == TunnelPurpose::Static || is_planted(Bug::NoAudit) {
            return;
        }
        let before = self.notes.audit_due;
        let mark = before.into_iter().fold(audit, liveness_audit::merge);
        if before != Some(mark) {
            self.change_notes().audit_due = Some(mark);
        }
        self.commands.push_back(Command::Audit);
    }

    fn clear_lost(&mut self, now: Now, session: SessionId, why: Why, text: &'static str) {
        let result = ResultCode::with_error(call_result::LOSS_OF_CARRIER, error_code::NONE, text);
        self.send_cdn(now, session, Cdn::new(result));
        let (terminate_cause, reason) = (terminate_cause::LOST_CARRIER, reason::of(why, text));
        self.forget_session(now, session, SessionEndCause { terminate_cause, reason });
    }
}
