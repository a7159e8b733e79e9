//! The retransmission timing of control messages: exponential backoff, and when the peer is considered dead
//! (RFC 2661 §5.8).

use std::time::Duration;

/// The retransmission settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetransmitTiming {
    /// The delay before the first retransmission. It doubles for each further one.
    pub(crate) first: Duration,
    /// The maximum delay.
    pub(crate) cap: Duration,
    /// Retransmissions of one message before the peer is considered dead.
    pub(crate) max_retransmits: u32,
}

impl RetransmitTiming {
    /// Returns the delay that follows the given number of retransmissions.
    pub(super) fn interval(&self, retransmissions: u32) -> Duration {
        self.first.saturating_mul(2u32.saturating_pow(retransmissions)).min(self.cap.max(self.first))
    }
}

/// The peer did not acknowledge a message after all retransmissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetransmitsExhausted;
