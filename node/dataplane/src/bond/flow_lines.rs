//! Assigns whole flows to the lines of a bond.
//!
//! Every flow begins on the fastest line, so a single download gets that line's rate. A bulk flow moves only if its
//! line is full and another line suits it better. Voice never moves. A race between two threads can only misplace a
//! flow.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::ip::IpHeaderView;
use crate::rate::{FlowId, QueueBypassReason};

/// A flow that finds all its places taken stays on the fastest line.
const PLACES: usize = 128;
const PLACES_PER_FLOW: usize = 4;
/// A flow is measured for this long before it can move.
const REVIEW_MS: u32 = 500;
/// A flow that has not been reviewed for this long has ended.
const EXPIRY_MS: u32 = 3 * REVIEW_MS;
/// A slower flow never moves. This is above the rate of a voice call.
const BULK_KBIT_S: u32 = 128;
/// A flow does not compete with one that is more than this many times as fast.
const THIN_DIVISOR: u32 = 4;

/// A line that may carry a packet.
#[derive(Clone, Copy, Debug)]
pub struct LineLoad {
    /// The session's index in this thread's table.
    pub index: u32,
    /// Identifies the session in all threads. Never 0.
    pub key: u32,
    pub kbit_s: u32,
    /// Whether the line is at its rate limit.
    pub is_full: bool,
}

/// The flows with large packets of one bond on one node.
#[derive(Debug)]
pub struct FlowLines([Place; PLACES]);

#[derive(Debug, Default)]
struct Place {
    flow: AtomicU32,
    /// A [`LineLoad::key`], or 0 if the place has never been used.
    line: AtomicU32,
    reviewed_ms: AtomicU32,
    /// The bytes since the last review, and the rate before it.
    bytes: AtomicU32,
    kbit_s: AtomicU32,
}

impl Default for FlowLines {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Place::default()))
    }
}

impl FlowLines {
    /// Returns the line for a packet, which can be a GSO packet.
    pub fn select(
        &self,
        now: Duration,
        (packet, view): (&[u8], &IpHeaderView),
        lines: impl Iterator<Item = LineLoad> + Clone,
    ) -> Option<LineLoad> {
        let (now_ms, FlowId(flow)) = (now.as_millis() as u32, FlowId::of(packet, view));
        let fastest = lines.clone().max_by_key(|line| (line.kbit_s, line.key))?;
        let is_bulk = QueueBypassReason::of(view).is_none();
        let places = || (0..PLACES_PER_FLOW).map(|at| &self.0[(flow as usize + at) % PLACES]);
        let Some(place) = places().find(|place| place.flow.load(Relaxed) == flow && place.is_used(now_ms))
        else {
            if is_bulk && let Some(free) = places().find(|place| !place.is_used(now_ms)) {
                free.flow.store(flow, Relaxed);
                free.restart(now_ms, fastest, 0);
            }
            return Some(fastest);
        };
        let key = place.line.load(Relaxed);
        let mut line = lines.clone().find(|line| line.key == key).unwrap_or(fastest);
        let bytes = place.bytes.fetch_add(if is_bulk { view.length as u32 } else { 0 }, Relaxed);
        if let age_ms @ REVIEW_MS.. = place.age_ms(now_ms) {
            let kbit_s = bytes / age_ms * 8;
            if line.is_full && kbit_s >= BULK_KBIT_S {
                line = self.best_line(now_ms, (flow, kbit_s), line, lines);
            }
            place.restart(now_ms, line, kbit_s);
        }
        Some(line)
    }

    /// Weighs a line with `n` competing flows as `rate / (3n + 1)`. That approximates proportional fairness: an idle
    /// line is used even if it is slower than the flow's present share, and flows do not move back and forth.
    fn best_line(
        &self,
        now_ms: u32,
        (flow, kbit_s): (u32, u32),
        current: LineLoad,
        lines: impl Iterator<Item = LineLoad>,
    ) -> LineLoad {
        let weight = |line: &LineLoad| {
            let competes = |other: &&Place| {
                other.line.load(Relaxed) == line.key
                    && other.flow.load(Relaxed) != flow
                    && other.is_used(now_ms)
                    && other.kbit_s.load(Relaxed) >= kbit_s / THIN_DIVISOR
            };
            let flows = self.0.iter().filter(competes).count() as u32;
            (line.kbit_s / (3 * flows + 1), line.key == current.key)
        };
        lines.max_by_key(weight).unwrap_or(current)
    }
}

impl Place {
    /// Another thread's clock can be slightly ahead.
    fn age_ms(&self, now_ms: u32) -> u32 {
        now_ms.wrapping_sub(self.reviewed_ms.load(Relaxed)).cast_signed().unsigned_abs()
    }

    fn is_used(&self, now_ms: u32) -> bool {
        self.line.load(Relaxed) != 0 && self.age_ms(now_ms) < EXPIRY_MS
    }

    fn restart(&self, now_ms: u32, line: LineLoad, kbit_s: u32) {
        self.line.store(line.key, Relaxed);
        self.reviewed_ms.store(now_ms, Relaxed);
        self.bytes.store(0, Relaxed);
        self.kbit_s.store(kbit_s, Relaxed);
    }
}
