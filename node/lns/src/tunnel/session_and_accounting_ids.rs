//! Chooses the session ID and the Acct-Session-Id of each call, and delays the reuse of session IDs.

use holdfast_cluster::limits::{ID_REST_MS, TABLE_TIME_STEP_MS};
use holdfast_protocol::SessionId;

use super::Tunnel;
use crate::Now;

/// How long a freed session ID is not reused. It is slightly longer than the session table requires, because
/// the table's replicated clock advances in steps.
pub(super) const SESSION_ID_HOLD_DOWN_MS: u64 = ID_REST_MS + 2 * TABLE_TIME_STEP_MS;

/// Random session IDs to try before the tunnel is considered full. With half of the IDs in use, all 64 tries
/// fail with probability 2^-64.
const SESSION_ID_DRAWS: u32 = 64;

impl Tunnel {
    /// Adds the recently freed session IDs that must not be reused yet, each with the time at which it was
    /// freed, on the replicated clock.
    pub fn rest_ids(&mut self, now: Now, held_down: &[(SessionId, u64)]) {
        let ends = held_down.iter().map(|(session, since_ms)| (*session, since_ms + SESSION_ID_HOLD_DOWN_MS));
        self.held_down.extend(ends.filter(|(_, until_ms)| *until_ms > now.table_ms));
    }

    /// Picks a free session ID at random, so that it is unpredictable and late packets of an old session do
    /// not reach a new one.
    pub(super) fn draw_session_id(&mut self) -> Option<SessionId> {
        (0..SESSION_ID_DRAWS)
            .filter_map(|_| SessionId::new(self.entropy.next_u16()))
            .filter(|id| self.connection.call(*id).is_none() && !self.cdn_backlog.contains_key(id))
            .find(|id| !self.sessions.contains(id) && !self.held_down.contains_key(id))
    }

    pub(super) fn accounting_id(&mut self) -> String {
        format!("{:08x}{:016x}", self.accounting_prefix as u32, self.entropy.next_u64())
    }
}
