//! Proposes a tunnel's changes to the session table, and releases the held output once they are accepted.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Refusal;
use holdfast_cluster::commands::SessionChange;
use holdfast_cluster::commands::{ChangeTunnel, TunnelUpdate};
use holdfast_cluster::limits::TOMBSTONE_MS;
use holdfast_cluster::records::{QueuedMessage, TunnelState};
use holdfast_protocol::{Progress, SessionId};

use super::{Command, OutputAwaitingCommit, Tunnel};
use crate::{Now, rows};

/// Whether the table has yet to accept or refuse a change of this session.
pub fn has_pending_change(tunnel: &Tunnel, session: SessionId) -> bool {
    let proposed = tunnel.proposals.changes().flat_map(|change| &change.sessions);
    proposed.chain(&tunnel.changes).any(|change| change.id() == Some(session))
}

impl Tunnel {
    /// Handles the table's acceptance or refusal of the change with this `revision`.
    pub fn handle_result(&mut self, now: Now, revision: u64, refusal: Option<Refusal>) {
        match refusal {
            None => {
                self.release(now, revision);
                self.process_pending(now);
            }
            Some(refusal) => self.on_refused(now, revision, refusal),
        }
    }

    /// Releases the output that was held for all changes up to `revision`.
    pub(super) fn release(&mut self, now: Now, revision: u64) {
        while let Some(accepted) = self.proposals.pop_accepted(now.monotonic, revision) {
            self.connection.accept(now.monotonic, accepted.on_accept.progress);
            self.commands.extend(accepted.on_accept.effects);
        }
    }

    /// Returns the most recent commit latency known to this tunnel.
    pub fn table_took(&self) -> Duration {
        self.proposals.table_took()
    }

    /// Sets the commit latency that another tunnel has just measured, so that new proposals are not
    /// resubmitted too early.
    pub fn set_table_took(&mut self, latency: Duration) {
        self.proposals.set_table_took(latency);
    }

    /// Handles the table's result for [`Command::ProposeRemoval`].
    pub fn handle_removal(&mut self, now: Now, refusal: Option<String>) {
        match refusal {
            None => self.commands.push_back(Command::Finished),
            // The table's replicated clock lags up to one tick behind the local clock, so the row may not
            // have expired yet. Retry.
            Some(_) => self.removal_at = Some(now.monotonic + Duration::from_secs(1)),
        }
    }

    /// Proposes everything that has changed since the last proposal. If too many sessions changed for one
    /// proposal, it is split. The last part then carries everything that the peer can see: Nr, our messages
    /// and the held output.
    pub(super) fn propose(&mut self, now: Now) {
        while self.refused_change.is_none() && self.has_changed() {
            self.store_unanswered_calls();
            let count = SessionChange::count_fitting(self.changes.iter());
            let last = count == self.changes.len();
            let progress = if last { self.connection.progress() } else { self.proposed };
            let change = Arc::new(self.next_change(now, progress, count));
            let effects = if last { std::mem::take(&mut self.held) } else { Vec::new() };
            self.proposed = progress;
            self.commands.push_back(Command::Propose(change.clone()));
            self.proposals.push(now.monotonic, change, OutputAwaitingCommit { progress, effects });
        }
    }

    fn has_changed(&self) -> bool {
        let progress = self.connection.progress();
        (progress.received != self.proposed.received && !self.defers_acknowledgement())
            || progress.queued != self.proposed.queued
            || !self.changes.is_empty()
            || self.has_new_notes
            || self.state_now() != self.state
    }

    pub(super) fn state_now(&self) -> TunnelState {
        if self.abandoned { TunnelState::Closed } else { rows::tunnel_state(self.connection.state()) }
    }

    fn next_change(&mut self, now: Now, progress: Progress, count: usize) -> ChangeTunnel {
        let new = usize::from(progress.queued.wrapping_sub(self.proposed.queued));
        let messages = self
            .connection
            .messages_from(self.proposed.queued)
            .take(new)
            .map(|(ns, octets)| QueuedMessage { ns: u32::from(ns), octets: octets.to_vec() })
            .collect();
        let is_last = count == self.changes.len();
        let notes = (is_last && std::mem::take(&mut self.has_new_notes)).then(|| self.notes.clone());
        let sessions = match is_last {
            // This reuses the queue's memory, and saves a copy of each row.
            true => std::mem::take(&mut self.changes).into(),
            false => self.changes.drain(..count).collect(),
        };
        let update = self.take_state_update(now);
        let is_over = matches!(self.state, TunnelState::Closing | TunnelState::Closed);
        ChangeTunnel {
            tunnel_id: u32::from(self.id.get()),
            generation: self.generation.get(),
            revision: self.proposals.next_revision(),
            received: (progress.received != self.proposed.received).then_some(u32::from(progress.received)),
            acknowledged: (progress.acknowledged != self.proposed.acknowledged)
                .then_some(u32::from(progress.acknowledged)),
            messages,
            update,
            sessions,
            notes,
            terminate_cause: self.end.terminate_cause,
            reason: is_over.then(|| self.end.reason.clone()),
        }
    }

    /// Returns the update for the tunnel's row if the tunnel's state has changed.
    pub(super) fn take_state_update(&mut self, now: Now) -> Option<TunnelUpdate> {
        let state = self.state_now();
        if state == self.state {
            return None;
        }
        let was_half_open = std::mem::replace(&mut self.state, state) == TunnelState::HalfOpen;
        // A closed tunnel's row is kept for a while to acknowledge retransmissions. That is unnecessary if
        // the peer is gone or has forgotten the tunnel.
        let needs_tombstone = !self.abandoned && !self.connection.is_finished();
        self.deadline_ms = match state {
            TunnelState::HalfOpen | TunnelState::Established => 0,
            TunnelState::Closing | TunnelState::Closed if needs_tombstone => now.table_ms + TOMBSTONE_MS,
            TunnelState::Closing | TunnelState::Closed => now.table_ms,
        };
        self.schedule_removal(now);
        Some(TunnelUpdate {
            state: Some(state.into()),
            deadline_ms: Some(self.deadline_ms),
            close_reason: self.close_reason.take().map(|reason| rows::close_reason(&reason)),
            answer: self.answer_of_peer().filter(|_| was_half_open),
            peer: None,
        })
    }

    pub(super) fn schedule_removal(&mut self, now: Now) {
        if self.state == TunnelState::Closed {
            let left = Duration::from_millis(self.deadline_ms.saturating_sub(now.table_ms));
            self.removal_at = Some(now.monotonic + left);
        }
    }
}
