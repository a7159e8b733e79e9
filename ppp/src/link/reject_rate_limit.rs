//! Rate limit for sent Protocol-Reject and Code-Reject packets (RFC 1661 §5.6, §5.7).
//!
//! Each unsupported frame triggers one reject, so a flood of such frames would cause a flood of replies. A
//! token bucket per link prevents this. To the peer, a suppressed reject looks like a lost one, which the
//! RFC handles by retransmission.

use std::time::Duration;

/// Number of rejects that a link may send in a burst. It exceeds the number of protocols that a client tries
/// during setup.
const REJECTION_BURST: u32 = 8;

/// The bucket gains one token per interval.
const REJECTION_INTERVAL: Duration = Duration::from_secs(1);

/// A token bucket, stored as the time at which it is full again.
#[derive(Debug, Default)]
pub(super) struct RejectRateLimiter {
    full_at: Duration,
}

impl RejectRateLimiter {
    /// Takes a token; false if there is none.
    pub(super) fn allow(&mut self, now: Duration) -> bool {
        let from = self.full_at.max(now);
        if from >= now + REJECTION_INTERVAL * REJECTION_BURST {
            return false;
        }
        self.full_at = from + REJECTION_INTERVAL;
        true
    }
}
