//! Detects relayed messages that were delayed in a member's connection, and that would now restart a call's
//! setup. This module does no I/O.
//!
//! A member sends a frame at least every [`super::limits::KEEPALIVE_INTERVAL`]. A longer pause means that the
//! network, the sender or this node has stalled, and that the frames which follow it are old.

use std::time::Duration;

use holdfast_io::inbound::{SETUP_MESSAGE_MAX_AGE, is_setup_frame};

use super::RelayedControlMessage;

/// How long SCCRQs are dropped after a pause. LACs repeat them after a second or more, so only one copy is lost.
const SCCRQ_BACKLOG_TIME: Duration = Duration::from_millis(500);

/// Tracks the pauses of one inbound stream.
#[derive(Debug)]
pub struct StreamPauseTracker {
    last_frame: Duration,
    /// When the last pause of [`SETUP_MESSAGE_MAX_AGE`] or more ended.
    resumed: Option<Duration>,
}

impl StreamPauseTracker {
    /// Creates the state for a connection whose first frame arrived at `opened`.
    pub fn new(opened: Duration) -> Self {
        Self { last_frame: opened, resumed: None }
    }

    /// Must be called for every frame of the stream, including empty ones.
    pub fn note_frame(&mut self, now: Duration) {
        if now >= std::mem::replace(&mut self.last_frame, now) + SETUP_MESSAGE_MAX_AGE {
            self.resumed = Some(now);
        }
    }

    /// Returns whether the most recent frame must be dropped. TCP needs several round trips to deliver its
    /// backlog, so PPP frames are treated as old for [`SETUP_MESSAGE_MAX_AGE`] after a pause.
    pub fn is_stale(&self, relay: &RelayedControlMessage) -> bool {
        let resumed_within = |time| self.resumed.is_some_and(|resumed| self.last_frame < resumed + time);
        match relay.session {
            Some(_) => resumed_within(SETUP_MESSAGE_MAX_AGE) && is_setup_frame(&relay.octets),
            None => resumed_within(SCCRQ_BACKLOG_TIME) && relay.tunnel == 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIGURE_REQUEST: [u8; 6] = [0xc0, 0x21, 1, 1, 0, 4];
    const ECHO_REQUEST: [u8; 6] = [0xc0, 0x21, 9, 1, 0, 4];

    fn relay(tunnel: u32, session: Option<u32>, octets: &[u8]) -> RelayedControlMessage {
        let address = ([192, 0, 2, 1], 1701).into();
        RelayedControlMessage {
            epoch: 1,
            from: address,
            to: address,
            tunnel,
            session,
            octets: octets.to_vec(),
        }
    }

    fn after_frames_at(frames_ms: &[u64]) -> StreamPauseTracker {
        let mut pauses = StreamPauseTracker::new(Duration::from_millis(frames_ms[0]));
        for at in &frames_ms[1..] {
            pauses.note_frame(Duration::from_millis(*at));
        }
        pauses
    }

    #[test]
    fn relayed_setup_messages_are_stale_for_a_second_after_a_stream_stall() {
        let request = relay(1, Some(1), &CONFIGURE_REQUEST);
        assert!(!after_frames_at(&[5_000]).is_stale(&request), "a new stream");
        assert!(!after_frames_at(&[5_000, 5_999]).is_stale(&request), "a short pause");
        assert!(after_frames_at(&[5_000, 6_000]).is_stale(&request));
        assert!(after_frames_at(&[5_000, 6_000, 6_500, 6_999]).is_stale(&request));
        assert!(!after_frames_at(&[5_000, 6_000, 6_500, 7_000]).is_stale(&request));
    }

    #[test]
    fn a_stream_stall_costs_a_lac_only_one_copy_of_its_sccrq() {
        let sccrq = relay(0, None, b"SCCRQ");
        assert!(after_frames_at(&[0, 5_000, 5_499]).is_stale(&sccrq));
        assert!(
            !after_frames_at(&[0, 5_000, 5_500, 5_999]).is_stale(&sccrq),
            "the copy, relayed a bit faster"
        );
    }

    #[test]
    fn only_setup_messages_are_dropped_after_a_stream_stall() {
        let pauses = after_frames_at(&[0, 5_000]);
        assert!(pauses.is_stale(&relay(0, None, b"SCCRQ")));
        assert!(!pauses.is_stale(&relay(1, None, b"HELLO")));
        assert!(!pauses.is_stale(&relay(1, Some(1), &ECHO_REQUEST)));
    }
}
