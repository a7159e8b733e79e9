//! Slow start and congestion avoidance of the control channel (RFC 2661 appendix A).

/// The congestion window, which limits the number of unacknowledged messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CongestionWindow {
    /// The window in messages, between 1 and `limit`.
    window: u16,
    /// The slow start threshold. Below it, the window grows by one per acknowledgement, and above it by one
    /// per full window.
    threshold: u16,
    /// The peer's receive window, in messages.
    limit: u16,
    /// Acknowledgements since the window last grew, while above the threshold.
    credit: u16,
}

impl CongestionWindow {
    /// Begins slow start, up to the peer's window of `limit` messages.
    pub(super) fn new(limit: u16) -> Self {
        let limit = limit.max(1);
        Self { window: 1, threshold: limit, limit, credit: 0 }
    }

    /// Sets the peer's advertised window. The congestion window is kept, but capped at the new limit.
    pub(super) fn set_limit(&mut self, limit: u16) {
        self.limit = limit.max(1);
        self.threshold = self.limit;
        self.window = self.window.min(self.limit);
    }

    /// Returns how many messages may be unacknowledged.
    pub(super) fn window(&self) -> u16 {
        self.window
    }

    /// Grows the window for `count` acknowledged messages.
    pub(super) fn acknowledged(&mut self, count: u16) {
        for _ in 0..count.min(self.limit) {
            if self.window >= self.limit {
                return;
            }
            if self.window < self.threshold {
                self.window += 1;
                continue;
            }
            self.credit += 1;
            if self.credit >= self.window {
                self.credit = 0;
                self.window += 1;
            }
        }
    }

    /// Returns to slow start after a retransmission.
    pub(super) fn lost(&mut self) {
        self.threshold = (self.window / 2).max(1);
        self.window = 1;
        self.credit = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_follows_slow_start_and_avoidance_up_to_the_peer_limit() {
        let mut congestion = CongestionWindow::new(8);
        congestion.acknowledged(7);
        assert_eq!(congestion.window(), 8);
        congestion.acknowledged(100);
        assert_eq!(congestion.window(), 8);
        congestion.lost();
        assert_eq!((congestion.window(), congestion.threshold), (1, 4));
        congestion.acknowledged(3);
        assert_eq!(congestion.window(), 4);
        congestion.acknowledged(3);
        assert_eq!(congestion.window(), 4);
        congestion.acknowledged(1);
        assert_eq!(congestion.window(), 5);
    }

    #[test]
    fn window_never_falls_below_one() {
        let mut congestion = CongestionWindow::new(1);
        congestion.lost();
        assert_eq!((congestion.window(), congestion.threshold), (1, 1));
    }
}
