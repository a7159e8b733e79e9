//! Congestion control: how many requests may be in flight to a RADIUS server.
//!
//! A request that waits in the server's queue can no longer be cancelled or overtaken, so that queue must stay short.
//! The window follows the latency of the replies. `docs/design/overload.md` explains the rules.

use std::time::Duration;

use super::identifiers::SOCKETS_MAX;

/// The smallest window, in requests.
pub(crate) const MIN_WINDOW: usize = 4;
/// The window of a server whose speed is not known.
pub(crate) const INITIAL_WINDOW: usize = 16;
/// The largest window while requests are lost. A server with a short queue drops the excess without any delay.
pub(crate) const LOSSY_WINDOW: usize = 256;
/// The largest window of a server that needs more than [`FAST_REPLY`].
const SLOW_WINDOW: usize = 512;
/// The total number of identifiers on all sockets.
const MAX_WINDOW: usize = SOCKETS_MAX as usize * 256;
const FAST_REPLY: Duration = Duration::from_millis(250);
/// A reply is late after this time, or after [`TOLERANCE`] times the base latency if that is longer. It exceeds the
/// second by which FreeRADIUS delays a reject.
const LATE_AFTER: Duration = Duration::from_millis(1_200);
const TOLERANCE: f64 = 1.4;
/// Latencies within this ratio count as equal.
const JITTER: f64 = 1.125;
/// The fastest growth per round trip.
const GAIN_MAX: f64 = 4.0;
/// The window grows quickly up to this share of the tolerated latency, and then by one request per round trip.
const GROWTH_SHARE: f64 = 0.9;
/// A cut aims at this share. It is below the inverse of [`TOLERANCE`], which corrects a base latency that is too high.
const CUT_SHARE: f64 = 0.6;
/// The base latency rises at most this often. Otherwise each node would keep mistaking the others' queue for it.
const REBASE_INTERVAL: Duration = Duration::from_secs(30);
/// The interval after a rise has led to a queue.
const REBASE_BACKOFF: Duration = Duration::from_secs(300);
/// A loss, or a size that is no longer used, is forgotten after this time.
const MEMORY: Duration = Duration::from_secs(10);

/// The circumstances of a request's first transmission.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Departure {
    pub at: Duration,
    /// The requests in flight, including this one.
    in_flight: usize,
    replies_before: usize,
}

/// The congestion window of one server or group, which begins at `INITIAL` requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CongestionWindow<const INITIAL: usize = INITIAL_WINDOW> {
    size: usize,
    replies: usize,
    /// The latency of the server without a queue.
    base: Duration,
    rebase_from: Duration,
    is_slow_start: bool,
    /// When the newest request with a timely reply was sent.
    timely_sent_at: Duration,
    late: Option<LateReplies>,
    cut_at: Duration,
    lossy_until: Duration,
    valid_until: Duration,
}

/// The replies since the last timely one.
#[derive(Clone, Copy, Debug)]
struct LateReplies {
    count: usize,
    at_smallest_window: usize,
    lowest: Duration,
}

impl<const INITIAL: usize> Default for CongestionWindow<INITIAL> {
    fn default() -> Self {
        Self {
            size: INITIAL,
            replies: 0,
            base: Duration::MAX,
            rebase_from: Duration::ZERO,
            is_slow_start: true,
            timely_sent_at: Duration::ZERO,
            late: None,
            cut_at: Duration::ZERO,
            lossy_until: Duration::ZERO,
            valid_until: Duration::ZERO,
        }
    }
}

impl<const INITIAL: usize> CongestionWindow<INITIAL> {
    /// How many requests may be in flight.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Records a new request, with which `in_flight` are under way.
    pub(crate) fn on_sent(&mut self, now: Duration, in_flight: usize) -> Departure {
        if 2 * in_flight >= self.size {
            self.valid_until = now + MEMORY;
        } else if now >= self.valid_until {
            *self = Self { size: INITIAL.max(2 * in_flight), valid_until: now + MEMORY, ..Self::default() };
        }
        Departure { at: now, in_flight, replies_before: self.replies }
    }

    pub(crate) fn on_reply(&mut self, now: Duration, sent: Departure) {
        let latency = now.saturating_sub(sent.at);
        self.replies += 1;
        // A reply that has overtaken most others, such as a proxy's own, says nothing about their latency.
        if 2 * self.replies.saturating_sub(sent.replies_before) >= sent.in_flight
            || self.base == Duration::MAX
        {
            self.base = self.base.min(latency);
        }
        let headroom = self.tolerated().div_duration_f64(latency);
        if 2 * sent.in_flight >= self.size {
            self.valid_until = now + MEMORY;
        }
        match headroom >= 1.0 {
            true => self.on_timely_reply(now, sent, latency, headroom),
            false => self.on_late_reply(now, sent, latency, headroom),
        }
    }

    /// Handles the timeout of a request after the server has answered a later one.
    pub(crate) fn on_loss(&mut self, now: Duration, sent: Departure) {
        if self.base < Duration::MAX && now > sent.at + self.tolerated() {
            (self.size, self.lossy_until) = (self.size.min(LOSSY_WINDOW), now + MEMORY);
        }
    }

    fn tolerated(&self) -> Duration {
        LATE_AFTER.max(self.base.mul_f64(TOLERANCE))
    }

    fn on_timely_reply(&mut self, now: Duration, sent: Departure, latency: Duration, headroom: f64) {
        (self.timely_sent_at, self.late) = (self.timely_sent_at.max(sent.at), None);
        let gain = match self.is_slow_start && latency <= self.base.mul_f64(JITTER) {
            // A new base latency may be wrong, which a small step shows at less cost.
            true if sent.in_flight < 2 * MIN_WINDOW && now < self.rebase_from => GAIN_MAX / 2.0,
            true => GAIN_MAX,
            false => (GROWTH_SHARE * headroom).clamp(1.0, GAIN_MAX),
        };
        let most = match () {
            () if now < self.lossy_until => LOSSY_WINDOW,
            () if latency > FAST_REPLY => SLOW_WINDOW,
            // The whole window is wasted if the server stalls, so a large one grows with care.
            () => (sent.in_flight + sent.in_flight / 4).clamp(SLOW_WINDOW, MAX_WINDOW),
        };
        if sent.at >= self.cut_at {
            self.size = self.size.max(most.min((sent.in_flight as f64 * gain) as usize + 1));
        }
    }

    fn on_late_reply(&mut self, now: Duration, sent: Departure, latency: Duration, headroom: f64) {
        // A queue would have delayed the later request too, so the cause is a slow realm or a delayed reject.
        if sent.at < self.timely_sent_at {
            return;
        }
        let late = self.late.get_or_insert(LateReplies { count: 0, at_smallest_window: 0, lowest: latency });
        late.count += 1;
        late.at_smallest_window += usize::from(self.size == MIN_WINDOW && sent.in_flight <= 2 * MIN_WINDOW);
        late.lowest = late.lowest.min(latency);
        if late.at_smallest_window >= MIN_WINDOW && now >= self.rebase_from {
            // The cuts have not helped, so the server needs this long for each request.
            (self.base, self.rebase_from) = (late.lowest, now + REBASE_INTERVAL);
            (self.late, self.is_slow_start) = (None, true);
        } else if sent.at >= self.cut_at && late.count >= sent.in_flight.clamp(MIN_WINDOW, 2 * MIN_WINDOW) {
            self.size =
                ((sent.in_flight as f64 * headroom * CUT_SHARE) as usize).clamp(MIN_WINDOW, self.size);
            if self.is_slow_start && now < self.rebase_from {
                self.rebase_from = now + REBASE_BACKOFF;
            }
            (self.cut_at, self.is_slow_start) = (now, false);
        }
    }
}
