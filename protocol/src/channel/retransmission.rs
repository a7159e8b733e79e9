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
        let doublings = retransmissions.min(self.max_retransmits);
        self.first.saturating_mul(2u32.saturating_pow(doublings)).min(self.cap.max(self.first))
    }

    /// Returns the time from the first transmission until the given number of retransmissions has timed out.
    pub(super) fn elapsed(&self, retransmissions: u32) -> Duration {
        let growing = retransmissions.min(u32::BITS);
        let steady = self.interval(growing).saturating_mul(retransmissions - growing);
        (0..=growing).map(|count| self.interval(count)).fold(steady, Duration::saturating_add)
    }
}

/// The oldest unacknowledged message, when its retransmission timer has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The message's Ns.
    pub ns: u16,
    /// The sum of its timeouts so far.
    pub waited: Duration,
    /// The value of `waited` at which the connection closes the tunnel.
    pub limit: Duration,
}

/// The peer did not acknowledge a message after all retransmissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetransmitsExhausted;
