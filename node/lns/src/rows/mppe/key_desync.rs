//! Detects from its complaints that a peer can no longer decrypt.

use std::time::Duration;

use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::{code, protocol};

/// The minimum duration and number of error reports before a peer is considered to have lost key
/// synchronization.
const ERROR_PERIOD_MIN: Duration = Duration::from_secs(5);
const ERROR_REPORTS_MIN: u64 = 10;

/// The count is reset after this long without an error report.
const ERROR_RESET_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether the frame reports a packet that the peer could not decrypt. Linux sends a Reset-Request
/// for a coherency count that seems late, and a Protocol-Reject for a packet that decrypts to garbage.
pub fn is_decryption_error(frame: &[u8]) -> bool {
    Frame::parse(frame).is_ok_and(|frame| {
        let kind = (frame.protocol, frame.information[0]);
        matches!(kind, (protocol::CCP, code::RESET_REQUEST) | (protocol::LCP, code::PROTOCOL_REJECT))
    })
}

/// Distinguishes a peer that has lost key synchronization from one that only gets some packets late. The
/// former reports an error for nearly every packet. This happens after more than 2,048 consecutive lost
/// packets, and only a new login repairs it.
#[derive(Debug)]
pub(crate) struct KeyDesyncDetector {
    since: Duration,
    last: Duration,
    count: u64,
    sent_before: u64,
}

impl KeyDesyncDetector {
    /// Starts counting. `sent` is the number of packets that the session has sent so far.
    pub(crate) fn new(now: Duration, sent: u64) -> Self {
        Self { since: now, last: now, count: 0, sent_before: sent }
    }

    /// Counts an error report, and returns whether the peer has lost key synchronization.
    pub(crate) fn note(&mut self, now: Duration, sent: u64) -> bool {
        if now >= self.last + ERROR_RESET_TIMEOUT {
            *self = Self::new(now, sent);
        }
        (self.count, self.last) = (self.count + 1, now);
        if self.count < ERROR_REPORTS_MIN || now < self.since + ERROR_PERIOD_MIN {
            return false;
        }
        // If there are far more reports than sent packets, the packets cannot be their cause.
        let is_lost = (self.count / 2..=self.count * 2).contains(&sent.saturating_sub(self.sent_before));
        *self = Self::new(now, sent);
        is_lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn desync_is_detected_only_if_most_packets_cause_errors() {
        let is_lost = |interval_ms: u64, sent_per_ten: u64| {
            let mut desync = KeyDesyncDetector::new(Duration::ZERO, 500);
            (0..1_000)
                .any(|at| desync.note(Duration::from_millis(at * interval_ms), 500 + at * sent_per_ten / 10))
        };
        assert!(is_lost(1_000, 10) && is_lost(20, 15));
        assert!(!is_lost(20, 200), "a line that reorders");
        assert!(!is_lost(20, 1), "a flood of forged desync reports");
        assert!(!is_lost(1, 10), "a short burst");
        assert!(!is_lost(100_000, 10), "occasional desync reports");
    }
}
