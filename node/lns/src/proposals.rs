//! Tracks and resubmits a tunnel's proposed changes until the Raft-replicated session table accepts them.
//!
//! Each change carries the next revision (the tunnel's count of changes), and results arrive in order. The
//! output that depends on a change is held until the change is accepted. A proposal can be lost when a leader
//! dies or a queue overflows, so all proposals in flight are resubmitted in order. The table recognizes a
//! resubmission by its revision.
//!
//! The timeout is [`RESUBMIT_AFTER`], or twice the last commit latency if that is longer, because
//! resubmitting to a busy table would only add load.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_planted_bugs::{Bug, is_planted};

/// The minimum time before an unanswered proposal is resubmitted. It doubles with each try up to
/// [`RESUBMIT_CAP`], so that resubmissions do not overload a slow disk.
pub(crate) const RESUBMIT_AFTER: Duration = Duration::from_millis(100);

/// The longest wait between two tries.
pub(crate) const RESUBMIT_CAP: Duration = Duration::from_millis(3200);

/// A change, its revision, and what to do once it is accepted.
#[derive(Debug)]
pub(crate) struct InFlightProposal<C, A> {
    /// The tunnel's revision after this change.
    pub revision: u64,
    /// The proposed change. It is resubmitted unmodified.
    pub change: C,
    /// The actions that are held until the change is accepted.
    pub on_accept: A,
    proposed_at: Duration,
}

/// The changes of one tunnel that the table has not answered yet, in order of revision.
#[derive(Debug)]
pub(crate) struct PendingProposals<C, A> {
    in_flight: VecDeque<InFlightProposal<C, A>>,
    revision: u64,
    resubmit_at: Option<Duration>,
    wait: Duration,
    /// The most recent commit latency of this or another tunnel.
    commit_latency: Duration,
}

impl<C, A> PendingProposals<C, A> {
    /// Creates an empty queue for a row at `revision`.
    pub(crate) fn new(revision: u64) -> Self {
        Self {
            in_flight: VecDeque::new(),
            revision,
            resubmit_at: None,
            wait: RESUBMIT_AFTER,
            commit_latency: Duration::ZERO,
        }
    }

    /// Returns the most recent known commit latency.
    pub(crate) fn table_took(&self) -> Duration {
        self.commit_latency
    }

    /// Sets the commit latency that another tunnel has just measured.
    pub(crate) fn set_table_took(&mut self, latency: Duration) {
        self.commit_latency = latency;
        if self.in_flight.is_empty() {
            self.wait = self.resubmit_timeout();
        }
    }

    fn resubmit_timeout(&self) -> Duration {
        (self.commit_latency * 2).clamp(RESUBMIT_AFTER, RESUBMIT_CAP)
    }

    /// The revision that the next change has to carry.
    pub(crate) fn next_revision(&self) -> u64 {
        self.revision + 1
    }

    /// Records a change that is being proposed now. `change` must carry [`Self::next_revision`].
    pub(crate) fn push(&mut self, now: Duration, change: C, on_accept: A) {
        self.revision += 1;
        self.in_flight.push_back(InFlightProposal {
            revision: self.revision,
            change,
            on_accept,
            proposed_at: now,
        });
        if self.resubmit_at.is_none() {
            self.resubmit_at = Some(now + self.wait);
        }
    }

    /// Removes and returns the oldest change that the accepted `revision` covers. Call repeatedly until it
    /// returns `None`.
    pub(crate) fn pop_accepted(&mut self, now: Duration, revision: u64) -> Option<InFlightProposal<C, A>> {
        if self.in_flight.front()?.revision > revision {
            return None;
        }
        let accepted = self.in_flight.pop_front()?;
        self.commit_latency = now.saturating_sub(accepted.proposed_at);
        self.wait = self.resubmit_timeout();
        self.resubmit_at = (!self.in_flight.is_empty()).then(|| now + self.wait);
        Some(accepted)
    }

    /// Returns all unanswered changes for modification, after their earlier proposals have become invalid.
    /// The caller must resubmit them now.
    pub(crate) fn renew(&mut self, now: Duration) -> impl Iterator<Item = &mut InFlightProposal<C, A>> {
        self.wait = self.resubmit_timeout();
        self.resubmit_at = (!self.in_flight.is_empty()).then(|| now + self.wait);
        self.in_flight.iter_mut()
    }

    /// When unanswered changes have to be sent again.
    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        self.resubmit_at
    }

    /// All unanswered changes, in order, if it is time to send them again.
    pub(crate) fn due(&mut self, now: Duration) -> impl Iterator<Item = &InFlightProposal<C, A>> {
        let due = self.resubmit_at.is_some_and(|at| at <= now);
        if due {
            self.wait = (self.wait * 2).min(RESUBMIT_CAP);
            self.resubmit_at = Some(now + self.wait);
        }
        let due = due && !is_planted(Bug::NoResubmission);
        self.in_flight.iter().take(if due { usize::MAX } else { 0 })
    }

    /// All unanswered changes, in order.
    pub(crate) fn changes(&self) -> impl DoubleEndedIterator<Item = &C> {
        self.in_flight.iter().map(|in_flight| &in_flight.change)
    }

    /// How many changes the table has not answered.
    pub(crate) fn len(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether every change has been answered.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn revisions(proposals: &mut PendingProposals<&'static str, ()>, now: Duration) -> Vec<u64> {
        proposals.due(now).map(|p| p.revision).collect()
    }

    #[test]
    fn accepting_a_revision_completes_pending_changes_up_to_it_in_order() {
        let mut proposals = PendingProposals::new(7);
        proposals.push(at(0), "a", ());
        proposals.push(at(0), "b", ());
        proposals.push(at(0), "c", ());
        assert_eq!(proposals.next_revision(), 11);
        assert_eq!(proposals.pop_accepted(at(1), 9).map(|p| p.change), Some("a"));
        assert_eq!(proposals.pop_accepted(at(1), 9).map(|p| p.change), Some("b"));
        assert!(proposals.pop_accepted(at(1), 9).is_none(), "revision 10 is not accepted yet");
        assert_eq!(proposals.len(), 1);
    }

    #[test]
    fn unanswered_changes_are_resubmitted_in_order_with_backoff() {
        let mut proposals = PendingProposals::new(0);
        proposals.push(at(0), "a", ());
        proposals.push(at(50), "b", ());
        assert!(revisions(&mut proposals, at(99)).is_empty());
        assert_eq!(revisions(&mut proposals, at(100)), [1, 2]);
        assert!(revisions(&mut proposals, at(299)).is_empty());
        assert_eq!(revisions(&mut proposals, at(300)), [1, 2]);
        assert!(proposals.pop_accepted(at(301), 2).is_some());
        assert!(proposals.pop_accepted(at(301), 2).is_some());
        assert!(proposals.is_empty());
        assert_eq!(proposals.poll_timeout(), None);
    }

    #[test]
    fn resubmit_timeout_follows_the_commit_latency() {
        let mut proposals = PendingProposals::new(0);
        proposals.push(at(0), "a", ());
        assert!(proposals.pop_accepted(at(400), 1).is_some());
        proposals.push(at(400), "b", ());
        assert!(revisions(&mut proposals, at(1199)).is_empty());
        assert_eq!(revisions(&mut proposals, at(1200)), [2]);
        assert!(proposals.pop_accepted(at(1201), 2).is_some());
        proposals.set_table_took(at(3));
        proposals.push(at(1300), "c", ());
        assert_eq!(proposals.poll_timeout(), Some(at(1400)));
    }

    #[test]
    fn accepting_a_revision_twice_completes_no_further_change() {
        let mut proposals = PendingProposals::new(0);
        proposals.push(at(0), "a", ());
        assert!(proposals.pop_accepted(at(1), 1).is_some());
        assert!(proposals.pop_accepted(at(2), 1).is_none());
    }
}
