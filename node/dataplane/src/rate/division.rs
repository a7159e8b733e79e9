//! Divides a session's rate among the members that forward its traffic. `docs/design/shaping.md` explains the design.
//!
//! ```text
//!   packet threads, XDP --samples--> RateDivider <--usage reports--> other members
//!            ^                            |
//!            +---- this node's part ------+
//! ```
//!
//! Only busy sessions are measured, so the work does not grow with the number of sessions.

mod divider;
mod report;
mod samples;
#[cfg(test)]
mod tests;

use holdfast_protocol::{SessionId, SessionIds, TunnelId};

use super::Direction;
pub use divider::{MEASURED_MAX, RateDivider, STEP_INTERVAL};
pub use report::{PeerUsage, UsageReport};
pub use samples::{RateSample, RateSampler, RateSamples, SAMPLES_MAX};

/// A fraction of a session's rate, in 255ths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RatePart(pub u8);

impl RatePart {
    /// The whole rate.
    pub const WHOLE: Self = Self(u8::MAX);

    /// Rounds a fraction, and limits it to the range from 0 to 1.
    fn of(fraction: f64) -> Self {
        Self((fraction * f64::from(Self::WHOLE.0)).round() as u8)
    }

    fn fraction(self) -> f64 {
        f64::from(self.0) / f64::from(Self::WHOLE.0)
    }
}

/// Identifies one direction of a session on all members: the local tunnel ID, the session ID and the direction, in
/// 16, 16 and 8 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BucketId(u64);

impl BucketId {
    const BITS: u32 = 40;

    /// Identifies this direction of the session with these local IDs.
    pub fn new((tunnel, session): super::SessionIds, direction: Direction) -> Self {
        Self(u64::from(tunnel) << 24 | u64::from(session) << 8 | direction as u64)
    }

    fn session(self) -> Option<SessionIds> {
        TunnelId::new((self.0 >> 24) as u16).zip(SessionId::new((self.0 >> 8) as u16))
    }

    fn direction(self) -> Direction {
        Direction::BOTH[self.0 as usize & 1]
    }
}
