//! Detects outdated setup packets that were queued while a shard's thread was stalled or had not started.
//!
//! Meanwhile the sender has retransmitted them, perhaps to a new owner that has completed the setup. An old
//! Configure-Request would make that session renegotiate (RFC 1661 §4.1).

use std::time::Duration;

use holdfast_io::InboundMessage;
use holdfast_io::inbound::{SETUP_MESSAGE_MAX_AGE, is_setup_frame};

/// Tracks the stalls of a shard's thread, and the packets that arrived during them.
#[derive(Debug, Default)]
pub(crate) struct StalePacketFilter {
    /// When the thread last ran.
    last_run: Option<Duration>,
    /// The end of a stall whose packets have not been counted yet.
    resumed: Option<Duration>,
    /// The packets at the front of the inbox that arrived during a stall.
    left: usize,
    /// Whether the stale packets are so recent that an SCCRQ among them has not been retransmitted yet.
    keeps_sccrqs: bool,
}

impl StalePacketFilter {
    /// Records that the thread is running. It must be called regularly, even while no packets arrive.
    pub(crate) fn note_running(&mut self, now: Duration) {
        if self.last_run.replace(now).is_some_and(|ran| now >= ran + SETUP_MESSAGE_MAX_AGE) {
            self.resumed = Some(now);
        }
    }

    /// Records that the thread starts with `waiting` packets, received since `opened`. PPP setup frames among
    /// them are always stale, because the sessions of a node that has just died restart their negotiation.
    pub(in crate::engine) fn note_start(&mut self, now: Duration, opened: Duration, waiting: usize) {
        self.left = waiting;
        self.keeps_sccrqs = now < opened + SETUP_MESSAGE_MAX_AGE;
    }

    pub(crate) fn has_old_packets(&self) -> bool {
        self.left > 0
    }

    /// Whether a packet that was just taken from the inbox must be dropped. `waiting` more are behind it.
    pub(in crate::engine) fn is_stale(
        &mut self,
        now: Duration,
        packet: &InboundMessage,
        waiting: usize,
    ) -> bool {
        self.note_running(now);
        if self.resumed.take().is_some_and(|resumed| now < resumed + SETUP_MESSAGE_MAX_AGE) {
            (self.left, self.keeps_sccrqs) = (1 + waiting, false);
        }
        let is_old = self.left > 0;
        self.left = self.left.saturating_sub(1);
        is_old && is_setup(packet, self.keeps_sccrqs)
    }
}

fn is_setup(packet: &InboundMessage, keeps_sccrqs: bool) -> bool {
    match packet {
        InboundMessage::Control { tunnel, .. } => *tunnel == 0 && !keeps_sccrqs,
        InboundMessage::Ppp { frame, .. } => is_setup_frame(frame),
        InboundMessage::Relayed { message, .. } => is_setup(message, keeps_sccrqs),
        InboundMessage::EarlyControl { .. }
        | InboundMessage::Disconnect { .. }
        | InboundMessage::SequenceLow { .. }
        | InboundMessage::Mppe { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    const CONFIGURE_REQUEST: u8 = 1;
    const ECHO_REQUEST: u8 = 9;

    fn is_stale(stale: &mut StalePacketFilter, now_ms: u64, lcp_code: u8, waiting: usize) -> bool {
        let packet = InboundMessage::Ppp {
            tunnel: TunnelId::new(1).unwrap(),
            session: SessionId::new(1).unwrap(),
            frame: vec![0xc0, 0x21, lcp_code, 1, 0, 4],
        };
        stale.is_stale(Duration::from_millis(now_ms), &packet, waiting)
    }

    #[test]
    fn only_setup_packets_queued_during_a_stall_are_dropped() {
        let mut stale = StalePacketFilter::default();
        assert!(!is_stale(&mut stale, 5_000, CONFIGURE_REQUEST, 0));
        assert!(!is_stale(&mut stale, 5_900, CONFIGURE_REQUEST, 0), "a short stall");
        stale.note_running(Duration::from_secs(9));
        assert!(is_stale(&mut stale, 9_000, CONFIGURE_REQUEST, 2));
        assert!(!is_stale(&mut stale, 9_000, ECHO_REQUEST, 2));
        assert!(is_stale(&mut stale, 9_000, CONFIGURE_REQUEST, 1));
        assert!(!is_stale(&mut stale, 9_000, CONFIGURE_REQUEST, 0), "it arrived later");
    }

    #[test]
    fn startup_always_drops_queued_ppp_setup_and_a_slow_startup_also_drops_sccrqs() {
        let address = ([192, 0, 2, 1], 1701).into();
        let sccrq = InboundMessage::Control { from: address, to: address, tunnel: 0, datagram: Vec::new() };
        for (start_ms, is_slow) in [(900, false), (5_000, true)] {
            let (mut stale, now) = (StalePacketFilter::default(), Duration::from_millis(start_ms));
            stale.note_start(now, Duration::ZERO, 2);
            assert!(is_stale(&mut stale, start_ms, CONFIGURE_REQUEST, 2));
            assert_eq!(stale.is_stale(now, &sccrq, 1), is_slow);
            assert!(!is_stale(&mut stale, start_ms, CONFIGURE_REQUEST, 0));
        }
    }

    #[test]
    fn stall_with_an_empty_inbox_drops_no_later_packet() {
        let mut stale = StalePacketFilter::default();
        for now_ms in [0, 5_000, 5_500, 6_000] {
            stale.note_running(Duration::from_millis(now_ms));
        }
        assert!(!is_stale(&mut stale, 6_010, CONFIGURE_REQUEST, 0));
    }
}
