//! Holds back packets that open or close a protocol until the session table has committed the change.
//!
//! A link's row is its stored state ([`OpenLink`]), from which it is restored after a restart or failover.
//! The desired row is derived from the state machine. If it differs from the committed row, a commit is
//! requested. Only one commit is in flight at a time, even if several protocols open or close. A held event
//! is released when the committed row allows it:
//!
//! | Held event | Released when the committed row |
//! |---|---|
//! | An acceptable NCP Configure-Request | has that protocol with exactly this request, regardless of other protocols |
//! | An event that takes an NCP out of Opened | no longer has that protocol |
//! | An event that takes LCP out of Opened | has been removed |

use std::time::Duration;

use super::ncp_phase::NcpLayer;
use super::phases::{Phase, PhaseStateMachine};
use super::{BaseLinkState, OpenLink, Output, Transition};
use crate::automaton::State;

/// A commit that the link has requested, and that the application has not confirmed yet.
#[derive(Debug)]
pub(super) struct PendingCommit {
    serial: u32,
    row: Option<Box<OpenLink>>,
}

/// Whether the first commit waits for a second network protocol. See [`super::Link::open_together`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum FirstCommitDelay {
    #[default]
    No,
    /// The commit may wait for this long. The wait has not started yet.
    Within(Duration),
    /// The commit waits until this time.
    Until(Duration),
}

impl FirstCommitDelay {
    pub(super) fn deadline(self) -> Option<Duration> {
        match self {
            Self::No | Self::Within(_) => None,
            Self::Until(until) => Some(until),
        }
    }
}

impl PhaseStateMachine {
    /// Records that the pending row is committed. [`Self::reconcile_row`] then releases the held events.
    pub(super) fn handle_accepted(&mut self, serial: u32, shared: &mut BaseLinkState) {
        let Some(in_flight) = self.in_flight.take_if(|in_flight| in_flight.serial == serial) else {
            return;
        };
        shared.row = in_flight.row;
    }

    /// Releases held events, and requests a commit if the desired row differs from the committed one. The
    /// loop ends because each iteration consumes a held event.
    pub(super) fn reconcile_row(&mut self, now: Duration, shared: &mut BaseLinkState) {
        if self.commit_delay.deadline().is_some_and(|until| now >= until) {
            self.commit_delay = FirstCommitDelay::No;
        }
        while !shared.finished && self.in_flight.is_none() {
            let desired = self.desired_row(shared);
            if desired.as_ref() != shared.row.as_deref() {
                // A protocol whose state is already committed does not wait for the commit of another
                // protocol.
                if desired.is_some() && self.release_ncp(now, shared) {
                    continue;
                }
                if desired.as_ref().is_some_and(|row| self.awaits_second_ncp(now, row)) {
                    return;
                }
                return self.commit(desired.map(Box::new), shared);
            }
            if !self.release_held_event(now, shared) {
                return;
            }
        }
    }

    /// Whether the commit of `row` waits for a protocol that the peer is about to open too. Starts that wait.
    fn awaits_second_ncp(&mut self, now: Duration, row: &OpenLink) -> bool {
        let is_missing = |layer: &&NcpLayer| row.ncps.iter().all(|open| open.ncp() != layer.ncp());
        if !self.ncps.iter().filter(is_missing).any(NcpLayer::is_half_agreed) {
            return false;
        }
        if let FirstCommitDelay::Within(timeout) = self.commit_delay {
            self.commit_delay = FirstCommitDelay::Until(now + timeout);
        }
        self.commit_delay.deadline().is_some()
    }

    fn commit(&mut self, row: Option<Box<OpenLink>>, shared: &mut BaseLinkState) {
        self.commit_delay = FirstCommitDelay::No;
        let serial = shared.next_serial();
        let leave = Transition::Leave {
            ending: self.deferred.as_ref().and_then(|leaving| self.termination_cause(leaving)),
        };
        // The link keeps the copy, which has no spare capacity.
        self.in_flight = Some(PendingCommit { serial, row: row.clone() });
        shared.outputs.push(Output::Commit { serial, transition: row.map_or(leave, Transition::Open) });
    }

    /// Returns the row that the session table should hold for the current state.
    fn desired_row(&self, shared: &BaseLinkState) -> Option<OpenLink> {
        if self.deferred.is_some() || self.phase != Phase::Network || self.lcp.state() != State::Opened {
            return None;
        }
        let ncps: Vec<_> = self
            .ncps
            .iter()
            .filter_map(|layer| layer.desired_entry(shared.open_ncp(NcpLayer::ncp(layer))))
            .collect();
        if ncps.is_empty() {
            return None;
        }
        let is_open = |layer: &&NcpLayer| ncps.iter().any(|open| open.ncp() == layer.ncp());
        let granted = self.ncps.iter().filter(|layer| !is_open(layer));
        let granted = granted.map(NcpLayer::granted).collect();
        let (ours, peer) = (self.options.ours(), self.options.peer());
        Some(OpenLink {
            local_magic: ours.magic,
            peer_magic: peer.magic,
            local_mru: ours.mru,
            peer_mru: peer.mru,
            peer_pfc: peer.pfc,
            peer_acfc: peer.acfc,
            auth: self.options.auth().or(peer.auth),
            user: self.user.clone(),
            ncps,
            granted,
        })
    }

    /// Processes one held event that the committed row allows. Returns whether there was one.
    fn release_held_event(&mut self, now: Duration, shared: &mut BaseLinkState) -> bool {
        if let Some(leaving) = self.deferred.take() {
            self.apply_held_lcp_event(now, &leaving, shared);
            return true;
        }
        self.release_ncp(now, shared)
    }
}
