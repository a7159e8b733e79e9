//! Tracks LCP echo checks. When a subscriber seems to redial at this node, an echo tests whether the old
//! session is still alive. The node that owns that session reports the reply.

use dashmap::DashMap;
use holdfast_protocol::SessionIds;

/// For each session that is being checked, whether its subscriber has answered.
#[derive(Debug, Default)]
pub struct PendingEchoChecks(DashMap<SessionIds, bool>);

impl PendingEchoChecks {
    /// Registers interest in an echo reply, until [`Self::forget`].
    pub fn expect(&self, ids: SessionIds) {
        self.0.insert(ids, false);
    }

    /// Records a subscriber's echo reply. Owners report replies to all nodes, so most reports are ignored
    /// here.
    pub fn note(&self, ids: SessionIds) {
        if let Some(mut has_come) = self.0.get_mut(&ids) {
            *has_come = true;
        }
    }

    /// Whether the echo reply has arrived.
    pub fn has_come(&self, ids: SessionIds) -> bool {
        self.0.get(&ids).is_some_and(|has_come| *has_come)
    }

    /// Stops waiting for the echo reply.
    pub fn forget(&self, ids: SessionIds) {
        self.0.remove(&ids);
    }
}
