//! The MPPE state in a session's row, and the detection of a peer that can no longer decrypt.

use std::time::Duration;

use holdfast_cluster::overloaded::MppeKeys;
use holdfast_cluster::records::PppRow;
use holdfast_dataplane::mppe::{KeyChain, KeyCheckpoint, OVERHEAD};
use holdfast_ppp::Direction;
use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::{code, protocol};
use holdfast_protocol::avp::DisconnectCause;

use crate::subscriber_profile::SubscriberProfile;

/// The reason for rejecting a login that requires MPPE but would be switched.
pub const REJECT_SWITCHED: &str =
    "the [[lac]] requires MPPE, which Holdfast cannot enforce in a switched session";
/// The reason for rejecting a login that requires MPPE but has no keys (see [`lacks_keys`]).
pub const REJECT_WITHOUT_KEYS: &str = "MPPE is required, but the Access-Accept allows no 128-bit keys or lacks MS-MPPE-Send-Key \
                                and MS-MPPE-Recv-Key; with FreeRADIUS, set use_mppe = yes";

/// The minimum duration and number of error reports before a peer is considered to have lost key
/// synchronization.
const ERROR_PERIOD_MIN: Duration = Duration::from_secs(5);
const ERROR_REPORTS_MIN: u64 = 10;

/// The count is reset after this long without an error report.
const ERROR_RESET_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the login has used MS-CHAPv2, and still has no keys.
pub fn lacks_keys(profile: &SubscriberProfile) -> bool {
    profile.ms_chap_success.is_some() && profile.mppe_keys.is_none()
}

/// Whether the session has negotiated MPPE.
pub fn is_on(ppp: &PppRow) -> bool {
    ppp.has_mppe()
}

/// The bytes that MPPE adds to each packet of this session.
pub fn overhead(ppp: &PppRow) -> u16 {
    if is_on(ppp) { OVERHEAD } else { 0 }
}

/// The stored state, if the session has negotiated MPPE.
///
/// # Panics
/// If the keys are undecodable. Continuing without them would send clear text.
pub fn checkpoint(ppp: &PppRow) -> Option<KeyCheckpoint> {
    let keys = ppp
        .mppe_keys()
        .expect("a session with undecodable keys is not served")?;
    let chain = |bytes| KeyChain::from_bytes(bytes).expect("a chain has 40 bytes");
    Some(KeyCheckpoint {
        send: chain(&keys.send),
        receive: chain(&keys.receive),
    })
}

/// Replaces the stored state.
pub fn store(ppp: &mut PppRow, checkpoint: &KeyCheckpoint) {
    let bytes = |chain: &KeyChain| chain.to_bytes().try_into().expect("a chain has 40 bytes");
    ppp.set_mppe_keys(&MppeKeys {
        send: bytes(&checkpoint.send),
        receive: bytes(&checkpoint.receive),
    });
}

/// Returns the disconnect cause for the LAC if the peer refuses required encryption (RFC 3145 §3.1).
pub fn refusal_cause() -> DisconnectCause {
    const COMPULSORY_ENCRYPTION: u16 = 4;
    DisconnectCause {
        code: COMPULSORY_ENCRYPTION,
        protocol: 0,
        direction: Direction::Peer as u8,
        text: Vec::new(),
    }
}

/// Returns whether the frame reports a packet that the peer could not decrypt. Linux sends a Reset-Request
/// for a coherency count that seems late, and a Protocol-Reject for a packet that decrypts to garbage.
pub fn is_decryption_error(frame: &[u8]) -> bool {
    Frame::parse(frame).is_ok_and(|frame| {
        let kind = (frame.protocol, frame.information[0]);
        matches!(
            kind,
            (protocol::CCP, code::RESET_REQUEST) | (protocol::LCP, code::PROTOCOL_REJECT)
        )
    })
}

/// Distinguishes a peer that has lost key synchronization from one that only gets some packets late. The
/// former reports an error for nearly every packet. This happens after more than 2,048 consecutive lost
/// packets, and only a new login repairs it.
#[derive(Debug)]
pub struct KeyDesyncDetector {
    since: Duration,
    last: Duration,
    count: u64,
    sent_before: u64,
}

impl KeyDesyncDetector {
    /// Starts counting. `sent` is the number of packets that the session has sent so far.
    pub fn new(now: Duration, sent: u64) -> Self {
        Self {
            since: now,
            last: now,
            count: 0,
            sent_before: sent,
        }
    }

    /// Counts an error report, and returns whether the peer has lost key synchronization.
    pub fn note(&mut self, now: Duration, sent: u64) -> bool {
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
    fn stored_keys_neither_open_the_session_nor_appear_in_debug_output() {
        let (mut ppp, stored) = (PppRow::default(), KeyCheckpoint::new(&[201; 16], &[202; 16]));
        assert_eq!(checkpoint(&ppp), None);
        store(&mut ppp, &KeyCheckpoint::new(&[1; 16], &[2; 16]));
        store(&mut ppp, &stored);
        assert_eq!(
            (checkpoint(&ppp), ppp.ncps.len(), ppp.is_open()),
            (Some(stored), 1, false)
        );
        let shown = format!("{ppp:?}");
        assert!(!shown.contains("201") && !shown.contains("202"), "{shown}");
    }

    #[test]
    fn desync_is_detected_only_if_most_packets_cause_errors() {
        let is_lost = |interval_ms: u64, sent_per_ten: u64| {
            let mut desync = KeyDesyncDetector::new(Duration::ZERO, 500);
            (0..1_000).any(|at| {
                desync.note(
                    Duration::from_millis(at * interval_ms),
                    500 + at * sent_per_ten / 10,
                )
            })
        };
        assert!(is_lost(1_000, 10) && is_lost(20, 15));
        assert!(!is_lost(20, 200), "a line that reorders");
        assert!(!is_lost(20, 1), "a flood of forged desync reports");
        assert!(!is_lost(1, 10), "a short burst");
        assert!(!is_lost(100_000, 10), "occasional desync reports");
    }
}
