//! Holds back the CDNs of ended sessions while the control channel's send queue is nearly full.
//!
//! The session ends at once, and only its call stays in the connection, so the session IDs bound the backlog. It is not
//! stored: after a failover, the LAC clears these calls when their subscribers hang up.

use holdfast_protocol::message::Cdn;
use holdfast_protocol::{SEND_QUEUE_MESSAGES, SessionId};

use super::Tunnel;
use crate::Now;

/// CDNs wait while this many messages are unacknowledged. The rest of the queue is for the replies to new calls.
const QUEUED_MESSAGES_MAX: usize = SEND_QUEUE_MESSAGES / 8 * 7;

impl Tunnel {
    /// Returns how many messages have found no room in the send queue since the last call.
    pub fn take_send_queue_hits(&mut self) -> u32 {
        std::mem::take(&mut self.send_queue_hits)
    }

    pub(super) fn send_cdn(&mut self, now: Now, session: SessionId, cdn: Cdn) {
        self.send_queue_hits += u32::from(!self.has_room_for_cdn());
        self.cdn_backlog.insert(session, cdn);
        self.send_cdn_backlog(now);
    }

    pub(super) fn send_cdn_backlog(&mut self, now: Now) {
        while self.has_room_for_cdn()
            && let Some((session, cdn)) = self.cdn_backlog.pop_first()
        {
            // This fails only if the peer has cleared the call meanwhile.
            let _ = self.connection.close_call(now.monotonic, session, cdn);
        }
    }

    fn has_room_for_cdn(&self) -> bool {
        usize::from(self.unacknowledged().1) < QUEUED_MESSAGES_MAX
    }
}
