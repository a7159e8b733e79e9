//! Buffers PPP frames that arrive before their session has started.
//!
//! Many LACs forward a client's first frames right after the ICCN, or even before it, but accepting the ICCN
//! takes a commit. Dropping these frames would delay the client by its restart timer, usually three seconds.
//! The newest frame of each protocol is therefore buffered; PPP retransmits the others. If the session's
//! group moves in the meantime, the frames are sent to the new owner, which starts the session.

use std::collections::HashMap;
use std::time::Duration;

use holdfast_ppp::frame::Frame;
use holdfast_protocol::{Group, SessionIds};

/// Maximum number of sessions with buffered frames. Frames of further sessions are dropped.
pub(crate) const EARLY_SESSIONS_MAX: usize = 4096;

/// Maximum buffered frames per session. If the LAC has negotiated LCP, the client may start IPCP and IPV6CP
/// at the same time.
pub(crate) const EARLY_FRAMES_PER_SESSION: usize = 4;

/// Maximum age of a buffered frame in milliseconds. By then the client has retransmitted it (RFC 1661 §4.6).
pub(crate) const EARLY_FRAME_MAX_AGE_MS: u64 = 3_000;

/// Minimum interval between scans of a full buffer for expired frames, so that not every rejected frame
/// causes a scan.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
struct BufferedFrame {
    since: Duration,
    /// The PPP protocol number.
    protocol: u16,
    frame: Vec<u8>,
}

/// The buffered PPP frames of sessions that have not started yet.
#[derive(Debug, Default)]
pub struct EarlyFrames {
    frames: HashMap<SessionIds, Vec<BufferedFrame>>,
    next_sweep: Duration,
}

impl EarlyFrames {
    /// Buffers a frame, replacing an earlier frame of the same protocol. Returns `false` if the buffer is
    /// full or the frame is malformed.
    pub fn keep(&mut self, now: Duration, session: SessionIds, frame: Vec<u8>) -> bool {
        let Ok(Frame { protocol, .. }) = Frame::parse(&frame) else {
            return false;
        };
        if self.frames.len() >= EARLY_SESSIONS_MAX && !self.frames.contains_key(&session) {
            if now >= self.next_sweep {
                self.next_sweep = now + SWEEP_INTERVAL;
                self.frames.retain(|_, frames| frames.iter().any(|early| early.is_fresh(now)));
            }
            if self.frames.len() >= EARLY_SESSIONS_MAX {
                return false;
            }
        }
        let frames = self.frames.entry(session).or_default();
        frames.retain(|early| early.protocol != protocol && early.is_fresh(now));
        let has_room = frames.len() < EARLY_FRAMES_PER_SESSION;
        if has_room {
            frames.push(BufferedFrame { since: now, protocol, frame });
        }
        has_room
    }

    /// Removes a session's frames and returns the unexpired ones in order. Called when the session starts or
    /// is removed.
    pub fn take(&mut self, now: Duration, session: SessionIds) -> Vec<Vec<u8>> {
        let frames = self.frames.remove(&session).unwrap_or_default();
        unexpired_frames(now, frames).collect()
    }

    /// Removes the frames of a group of tunnels that has moved to another node, and returns the unexpired
    /// ones for that node.
    pub fn take_group(&mut self, now: Duration, group: Group) -> Vec<(SessionIds, Vec<u8>)> {
        let of_group = self.frames.extract_if(|(tunnel, _), _| tunnel.group() == group);
        of_group
            .flat_map(|(session, frames)| unexpired_frames(now, frames).map(move |frame| (session, frame)))
            .collect()
    }
}

impl BufferedFrame {
    fn is_fresh(&self, now: Duration) -> bool {
        now.saturating_sub(self.since) <= Duration::from_millis(EARLY_FRAME_MAX_AGE_MS)
    }
}

fn unexpired_frames(now: Duration, frames: Vec<BufferedFrame>) -> impl Iterator<Item = Vec<u8>> {
    let fresh = frames.into_iter().filter(move |early| early.is_fresh(now));
    fresh.map(|early| early.frame)
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    const T0: Duration = Duration::from_secs(100);
    const LATER: Duration = Duration::from_millis(100_000 + EARLY_FRAME_MAX_AGE_MS + 1);

    fn session(number: usize) -> SessionIds {
        let number = u16::try_from(number + 1).expect("few");
        let tunnel = TunnelId::new(1).expect("not zero");
        (tunnel, SessionId::new(number).expect("not zero"))
    }

    /// Builds an LCP frame with the identifier `id`.
    fn lcp(id: u8) -> Vec<u8> {
        vec![0xff, 3, 0xc0, 0x21, 1, id, 0, 4]
    }

    #[test]
    fn only_the_newest_frame_of_a_protocol_is_buffered() {
        let mut early = EarlyFrames::default();
        assert!(early.keep(T0, session(1), lcp(1)) && early.keep(T0, session(1), lcp(2)));
        assert_eq!(early.take(T0, session(2)), [[0; 0]; 0]);
        assert_eq!(early.take(T0, session(1)), [lcp(2)]);
        assert_eq!(early.take(T0, session(1)), [[0; 0]; 0]);
    }

    #[test]
    fn frames_of_up_to_four_protocols_are_buffered_in_order() {
        let mut early = EarlyFrames::default();
        let of = |protocol: u8| vec![0x80, protocol, 1, 1, 0, 4];
        let kept = [0x21, 0x57, 0x23, 0x25, 0x27].map(|protocol| early.keep(T0, session(1), of(protocol)));
        assert_eq!(kept, [true, true, true, true, false]);
        assert!(!early.keep(T0, session(1), vec![0xff, 3]), "no frame at all");
        assert_eq!(early.take(T0, session(1)), [0x21, 0x57, 0x23, 0x25].map(of));
    }

    #[test]
    fn expired_frame_is_dropped() {
        let mut early = EarlyFrames::default();
        assert!(early.keep(T0, session(1), lcp(1)));
        assert_eq!(early.take(LATER, session(1)), [[0; 0]; 0]);
    }

    #[test]
    fn take_group_returns_the_unexpired_frames_of_that_group() {
        let other = TunnelId::new(0x0201).expect("not zero");
        let of_other = |number| (other, session(number).1);
        let mut early = EarlyFrames::default();
        assert!(early.keep(T0, of_other(1), lcp(1)) && early.keep(LATER, of_other(2), lcp(2)));
        assert!(early.keep(LATER, session(1), lcp(3)));
        assert_eq!(early.take_group(LATER, Group::new(2)), [(of_other(2), lcp(2))]);
        assert_eq!(early.take(LATER, of_other(2)), [[0; 0]; 0]);
        assert_eq!(early.take_group(LATER, Group::new(0)), [(session(1), lcp(3))]);
    }

    #[test]
    fn buffer_is_bounded_and_evicts_expired_frames() {
        let mut early = EarlyFrames::default();
        for number in 0..EARLY_SESSIONS_MAX {
            assert!(early.keep(T0, session(number), lcp(1)));
        }
        assert!(!early.keep(T0, session(EARLY_SESSIONS_MAX), lcp(1)));
        assert!(early.keep(T0, session(0), lcp(2)), "replaces the session's earlier frame");
        assert!(early.keep(LATER, session(EARLY_SESSIONS_MAX), lcp(1)));
        assert_eq!(early.take(LATER, session(0)), [[0; 0]; 0]);
    }
}
