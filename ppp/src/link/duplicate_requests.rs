//! Detects delayed duplicates of Configure-Requests that were answered with a Nak or Reject.
//!
//! The network can deliver a duplicate of a refused request after the accepted request. The automaton would
//! treat it as a renegotiation (RCR- in Opened, RFC 1661 §4.1) and take the open link down. Dropping it is
//! safe: a real renegotiation has new contents or a new identifier (RFC 1661 §5.1), and a deliberate repeat
//! comes after the peer's restart timer, when duplicates are no longer expected.

use std::collections::VecDeque;
use std::time::Duration;

use super::output::request_hash;
use crate::negotiator::MAX_RESTART_PERIOD;
use crate::packet::Packet;

/// Number of most recent refused requests that are remembered.
const MAX_REFUSED_REQUESTS: usize = 8;

/// How long a duplicate may still arrive after the protocol has opened.
const DUPLICATE_WINDOW: Duration = MAX_RESTART_PERIOD;

/// Identifiers and hashes of refused requests.
#[derive(Debug, Default)]
pub(super) struct RefusedRequests {
    requests: VecDeque<(u8, u64)>,
    /// When the list is cleared. Set when the protocol opens, unless the list is empty.
    forget_at: Option<Duration>,
}

impl RefusedRequests {
    /// Records a request that is answered with a Nak or a Reject.
    pub(super) fn insert(&mut self, packet: &Packet<'_>) {
        if self.contains(packet) {
            return;
        }
        if self.requests.len() == MAX_REFUSED_REQUESTS {
            self.requests.pop_front();
        }
        self.requests.push_back((packet.id, request_hash(packet.data)));
    }

    /// Whether this is a copy of a refused request.
    pub(super) fn contains(&self, packet: &Packet<'_>) -> bool {
        !self.requests.is_empty() && self.requests.contains(&(packet.id, request_hash(packet.data)))
    }

    /// Starts the expiry timer when the protocol opens.
    pub(super) fn start_expiry(&mut self, now: Duration) {
        self.forget_at = (!self.requests.is_empty()).then_some(now + DUPLICATE_WINDOW);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.forget_at
    }

    pub(super) fn handle_timeout(&mut self, now: Duration) {
        if self.forget_at.is_some_and(|at| now >= at) {
            *self = Self::default();
        }
    }
}
