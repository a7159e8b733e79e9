//! What a subscriber says before its session is born.
//!
//! Many LACs pass a client's first frames on right behind the ICCN, whose acceptance takes a commit, or even in front of it. Dropped,
//! they cost that client its restart timer, three seconds as a rule. So the newest frame of each protocol waits: PPP repeats the
//! others. If the session's group changes hands meanwhile, they go to the next owner, where the session will be born.

use std::collections::HashMap;
use std::time::Duration;

use holdfast_ppp::frame::Frame;
use holdfast_protocol::{Group, SessionIds};

/// Sessions whose frames may wait. Those of one more are dropped.
pub const EARLY_SESSIONS_MAX: usize = 4096;

/// Frames of one session that may wait: a client whose LCP its LAC has negotiated may begin IPCP and IPV6CP at once.
pub const EARLY_FRAMES_OF_SESSION: usize = 4;

/// A frame that is older, in milliseconds, is worth nothing: its client has said it again (RFC 1661 §4.6).
pub const EARLY_FRAME_MS: u64 = 3_000;

/// A full store looks for old frames this often, and not for each frame that it refuses.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
struct Early {
    since: Duration,
    /// As PPP numbers it.
    protocol: u16,
    frame: Vec<u8>,
}

/// See the module.
#[derive(Debug, Default)]
pub struct EarlyFrames {
    frames: HashMap<SessionIds, Vec<Early>>,
    next_sweep: Duration,
}

impl EarlyFrames {
    /// Keeps a frame, in place of an earlier one of its protocol. `false`: there is no room, or it is no frame.
    pub fn keep(&mut self, now: Duration, session: SessionIds, frame: Vec<u8>) -> bool {
        let Ok(Frame { protocol, .. }) = Frame::parse(&frame) else {
            return false;
        };
        if self.frames.len() >= EARLY_SESSIONS_MAX && !self.frames.contains_key(&session) {
            if now >= self.next_sweep {
                self.next_sweep = now + SWEEP_INTERVAL;
                self.frames
                    .retain(|_, frames| frames.iter().any(|early| early.is_fresh(now)));
            }
            if self.frames.len() >= EARLY_SESSIONS_MAX {
                return false;
            }
        }
        let frames = self.frames.entry(session).or_default();
        frames.retain(|early| early.protocol != protocol && early.is_fresh(now));
        let has_room = frames.len() < EARLY_FRAMES_OF_SESSION;
        if has_room {
            frames.push(Early {
                since: now,
                protocol,
                frame,
            });
        }
        has_room
    }

    /// The session is born, or gone: what it said just now, in order.
    pub fn take(&mut self, now: Duration, session: SessionIds) -> Vec<Vec<u8>> {
        let frames = self.frames.remove(&session).unwrap_or_default();
        fresh(now, frames).collect()
    }

    /// The group is another node's: what was said just now for its sessions, all of which will be born there.
    pub fn take_group(&mut self, now: Duration, group: Group) -> Vec<(SessionIds, Vec<u8>)> {
        let of_group = self.frames.extract_if(|(tunnel, _), _| tunnel.group() == group);
        of_group
            .flat_map(|(session, frames)| fresh(now, frames).map(move |frame| (session, frame)))
            .collect()
    }
}

impl Early {
    fn is_fresh(&self, now: Duration) -> bool {
        now.saturating_sub(self.since) <= Duration::from_millis(EARLY_FRAME_MS)
    }
}

fn fresh(now: Duration, frames: Vec<Early>) -> impl Iterator<Item = Vec<u8>> {
    let fresh = frames.into_iter().filter(move |early| early.is_fresh(now));
    fresh.map(|early| early.frame)
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    const T0: Duration = Duration::from_secs(100);
    const LATER: Duration = Duration::from_millis(100_000 + EARLY_FRAME_MS + 1);

    fn session(number: usize) -> SessionIds {
        let number = u16::try_from(number + 1).expect("few");
        let tunnel = TunnelId::new(1).expect("not zero");
        (tunnel, SessionId::new(number).expect("not zero"))
    }

    /// A frame of LCP that is told from others by `id`.
    fn lcp(id: u8) -> Vec<u8> {
        vec![0xff, 3, 0xc0, 0x21, 1, id, 0, 4]
    }

    #[test]
    fn the_newest_frame_of_a_protocol_waits_once() {
        let mut early = EarlyFrames::default();
        assert!(early.keep(T0, session(1), lcp(1)) && early.keep(T0, session(1), lcp(2)));
        assert_eq!(early.take(T0, session(2)), [[0; 0]; 0]);
        assert_eq!(early.take(T0, session(1)), [lcp(2)]);
        assert_eq!(early.take(T0, session(1)), [[0; 0]; 0]);
    }

    #[test]
    fn a_few_protocols_of_a_session_wait_in_their_order() {
        let mut early = EarlyFrames::default();
        let of = |protocol: u8| vec![0x80, protocol, 1, 1, 0, 4];
        let kept = [0x21, 0x57, 0x23, 0x25, 0x27].map(|protocol| early.keep(T0, session(1), of(protocol)));
        assert_eq!(kept, [true, true, true, true, false]);
        assert!(!early.keep(T0, session(1), vec![0xff, 3]), "no frame at all");
        assert_eq!(early.take(T0, session(1)), [0x21, 0x57, 0x23, 0x25].map(of));
    }

    #[test]
    fn an_old_frame_is_worth_nothing() {
        let mut early = EarlyFrames::default();
        assert!(early.keep(T0, session(1), lcp(1)));
        assert_eq!(early.take(LATER, session(1)), [[0; 0]; 0]);
    }

    #[test]
    fn a_group_takes_its_fresh_frames_along() {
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
    fn there_is_room_for_so_many_and_old_ones_make_room() {
        let mut early = EarlyFrames::default();
        for number in 0..EARLY_SESSIONS_MAX {
            assert!(early.keep(T0, session(number), lcp(1)));
        }
        assert!(!early.keep(T0, session(EARLY_SESSIONS_MAX), lcp(1)));
        assert!(early.keep(T0, session(0), lcp(2)), "in place of its own");
        assert!(early.keep(LATER, session(EARLY_SESSIONS_MAX), lcp(1)));
        assert_eq!(early.take(LATER, session(0)), [[0; 0]; 0]);
    }
}
