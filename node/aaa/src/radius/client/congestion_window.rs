//! Congestion control: limits the number of requests in flight to one RADIUS server.
//!
//! After an outage, tens of thousands of subscribers connect at once, while a server with a database answers a few
//! hundred requests per second. If the server got all requests at once, it would answer most of them too late and
//! appear dead meanwhile. The window therefore admits only as many requests as the server answers well within the
//! retransmission timeout. The others wait in the client.

use std::time::Duration;

use super::identifiers::SOCKETS_MAX;

/// Window size for a server whose speed is not known yet.
pub const INITIAL_WINDOW: usize = 256;
/// A reply is fast if it takes less than the retransmission timeout divided by this value.
const FAST_REPLY_DIVISOR: u32 = 8;
/// The total number of identifiers on all sockets.
const MAX_WINDOW: usize = SOCKETS_MAX as usize * 256;

/// The congestion window of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CongestionWindow {
    size: usize,
    /// Requests in flight at the server, excluding those that have since failed over.
    used: usize,
}

impl Default for CongestionWindow {
    fn default() -> Self {
        Self { size: INITIAL_WINDOW, used: 0 }
    }
}

impl CongestionWindow {
    /// Returns whether another request may be sent.
    pub fn has_capacity(&self) -> bool {
        self.used < self.size
    }

    /// Records that a request was sent.
    pub fn acquire(&mut self) {
        self.used += 1;
    }

    /// Records that a request has completed or failed over.
    pub fn release(&mut self) {
        self.used = self.used.saturating_sub(1);
    }

    /// Grows the window if it is full and the reply was fast. `wait` is the reply's latency, and `timeout` is
    /// the retransmission timeout.
    pub fn on_reply(&mut self, wait: Duration, timeout: Duration) {
        if !self.has_capacity() && wait < timeout / FAST_REPLY_DIVISOR {
            self.size = (self.size + 1).min(MAX_WINDOW);
        }
    }

    /// Resets the window after a timeout.
    pub fn on_timeout(&mut self) {
        self.size = INITIAL_WINDOW;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_window_grows_on_fast_replies_and_resets_on_timeout() {
        let (quick, slow, timeout) =
            (Duration::from_millis(5), Duration::from_secs(1), Duration::from_secs(2));
        let mut window = CongestionWindow::default();
        window.on_reply(quick, timeout);
        assert_eq!(window.size, INITIAL_WINDOW, "it is not full");
        (0..INITIAL_WINDOW).for_each(|_| window.acquire());
        assert!(!window.has_capacity());
        window.on_reply(slow, timeout);
        assert!(!window.has_capacity(), "the window is full");
        window.on_reply(quick, timeout);
        assert!(window.has_capacity());
        for _ in 0..2 * MAX_WINDOW {
            window.acquire();
            window.on_reply(quick, timeout);
        }
        assert_eq!(window.size, MAX_WINDOW);
        window.on_timeout();
        assert_eq!(window.size, INITIAL_WINDOW);
    }
}
