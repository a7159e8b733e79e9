//! Tracks LCP echo checks. When a subscriber seems to redial at this node, an echo tests whether the old
//! session is still alive. The node that owns that session reports the reply.

use dashmap::DashMap;
use holdfast_protocol::SessionIds;

/// The result so far for each session that is being checked.
#[derive(Debug, Default)]
pub struct PendingEchoChecks(DashMap<SessionIds, EchoResult>);

/// A result can only be replaced by a later variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EchoResult {
    Pending,
    Answered,
    Cleared,
}

impl PendingEchoChecks {
    /// Registers interest in an echo reply, until [`Self::forget`].
    pub fn expect(&self, ids: SessionIds) {
        self.0.insert(ids, EchoResult::Pending);
    }

    /// Records a subscriber's echo reply. Owners report replies to all nodes, so most reports are ignored
    /// here.
    pub fn note(&self, ids: SessionIds) {
        self.0.alter(&ids, |_, result| result.max(EchoResult::Answered));
    }

    /// Records that the LAC has cleared the call, whose row remains until the next commit.
    pub fn note_cleared(&self, ids: SessionIds) {
        self.0.alter(&ids, |_, _| EchoResult::Cleared);
    }

    /// Whether the LAC has cleared the call during the check.
    pub fn is_cleared(&self, ids: SessionIds) -> bool {
        self.0.get(&ids).is_some_and(|result| *result == EchoResult::Cleared)
    }

    /// Whether the echo reply has arrived.
    pub fn has_come(&self, ids: SessionIds) -> bool {
        self.0.get(&ids).is_some_and(|result| *result == EchoResult::Answered)
    }

    /// Stops waiting for the echo reply.
    pub fn forget(&self, ids: SessionIds) {
        self.0.remove(&ids);
    }
}
