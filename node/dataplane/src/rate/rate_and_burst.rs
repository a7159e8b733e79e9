//! Rate limits and token buckets. Each bucket is implemented as a virtual clock (GCRA, ITU-T I.371).

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwapOption;

use super::aggregate::AggregateMembership;
use super::division::RatePart;
use super::dscp_priority::{PRIORITY_BURST, PRIORITY_SHARE, QueueBypassReason};
use super::pacer::PAUSE_MAX;
use super::packet_cost::{AccessLine, Overhead};

/// The highest supported rate in bit/s. A higher rate means unlimited.
pub const RATE_MAX: u64 = 400_000_000_000;
/// Virtual clock steps per nanosecond. At 10 Gbit/s, the smallest packet costs 500 steps.
const STEPS_PER_NS: u64 = 16;
pub(super) const STEPS_PER_SECOND: u64 = STEPS_PER_NS * 1_000_000_000;
/// The default burst. It is short because a burst queues up at an access line that is barely faster than the
/// rate. That queue has no flow isolation, and takes many times the burst's duration to drain.
const BURST: Duration = Duration::from_millis(10);
/// The default burst for policing. It substitutes for a queue; without either, TCP stays far below the rate.
const POLICED_BURST: Duration = Duration::from_millis(125);
/// The default burst for a policed subscriber. At a few hundred Mbit/s, a single TCP flow needs this much to
/// catch up after a loss.
const SUBSCRIBER_POLICED_BURST: Duration = Duration::from_millis(250);
/// Minimum default burst in bytes. One more packet may exceed the burst.
const BURST_MIN: u64 = 800;
/// Minimum burst duration. Shards read the clock once per batch and sleep for a millisecond or more, so a shorter
/// burst would reduce throughput.
const BURST_TIME_MIN: Duration = Duration::from_millis(4);
/// Maximum burst: one year, in steps.
const BURST_STEPS_MAX: u64 = 365 * 86_400 * STEPS_PER_SECOND;
/// A policer reserves the last part of the burst for frames of at most this many bytes.
const POLICED_SMALL: usize = 200;
/// The part reserved for small frames is the burst divided by this.
const SMALL_FRAME_RESERVE_DIVISOR: u64 = 8;
/// The size of a full IP packet over PPPoE.
const FULL_PACKET: usize = 1_492;

/// The rate limit for one direction of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The rate in bit/s, from 1 to [`RATE_MAX`].
    rate: u64,
    /// How far the virtual clock may be ahead, in steps.
    burst: u64,
    overhead: Overhead,
}

/// A rate limit in fixed-point form for the XDP program, which has neither floating point nor wide
/// multiplication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct XdpRateLimit {
    /// The cost of `1 << shift` bytes, in virtual clock steps.
    pub price: u32,
    /// The fixed-point scale of `price`, at most 63.
    pub shift: u8,
    /// The burst as a 30-bit value, in units of 65,536 steps (about 4 microseconds).
    pub burst: u32,
    /// The fields `overhead` and `weight` of the XDP flow entry.
    pub overhead: [u8; 2],
}

/// The rate limits of a session in both directions. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    /// From the subscriber.
    pub up: Option<RateLimit>,
    /// To the subscriber.
    pub down: Option<RateLimit>,
    /// The aggregates (limits on the total rate of many sessions) that the session belongs to. See
    /// [`Self::within`].
    pub membership: AggregateMembership,
    /// Whether the XDP fast path drops excess traffic instead of having it queued. See [`Self::policing`].
    pub is_policed: bool,
}

impl RateLimits {
    /// Creates limits from `(rate, burst)` pairs. Rates are in bit/s, and 0 means unlimited. Bursts are in
    /// bytes, and 0 selects the default.
    pub fn new(up: (u64, u32), down: (u64, u32)) -> Self {
        Self { up: RateLimit::new(up.0, up.1), down: RateLimit::new(down.0, down.1), ..Self::default() }
    }

    /// Like [`Self::new`], for a session whose excess traffic is dropped instead of queued.
    pub fn policed(up: (u64, u32), down: (u64, u32)) -> Self {
        Self {
            up: RateLimit::with_default_burst(up.0, up.1, POLICED_BURST),
            down: RateLimit::with_default_burst(down.0, down.1, POLICED_BURST),
            ..Self::default()
        }
    }

    /// Lets the fast path drop a subscriber's excess instead of leaving it to the queues. `bursts` are the
    /// configured ones, upstream and downstream, of which 0 selects the default.
    pub fn policing(self, bursts: [u32; 2]) -> Self {
        let policed = |limit: Option<RateLimit>, burst| {
            limit.map(|limit| match burst {
                0 => RateLimit { burst: limit.burst.max(steps(SUBSCRIBER_POLICED_BURST)), ..limit },
                _ => limit,
            })
        };
        Self {
            up: policed(self.up, bursts[0]),
            down: policed(self.down, bursts[1]),
            is_policed: !self.is_unlimited(),
            ..self
        }
    }

    /// Makes the session a member of aggregates. The session's own bucket enforces its part of their rate, so
    /// an unlimited direction gets a bucket with [`RATE_MAX`].
    pub fn within(self, membership: AggregateMembership, is_switched: bool) -> Self {
        if membership.is_empty() {
            return self;
        }
        let highest =
            RateLimit::with_default_burst(RATE_MAX, 0, if is_switched { POLICED_BURST } else { BURST });
        Self { up: self.up.or(highest), down: self.down.or(highest), membership, ..self }
    }

    /// Returns whether no limit applies in either direction.
    pub(crate) fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }
}

impl RateLimit {
    /// Creates a limit, or returns `None` if `rate` (bit/s) means unlimited. The burst is in bytes, and 0
    /// selects the default.
    pub fn new(rate: u64, burst: u32) -> Option<Self> {
        Self::with_default_burst(rate, burst, BURST)
    }

    /// Like [`Self::new`], but also limits the session to the rate of its access line, if that is given.
    pub fn on_line(rate: u64, burst: u32, line: Option<AccessLine>) -> Option<Self> {
        let (rate, overhead) = line.map_or((rate, Overhead::default()), |line| line.with_fixed(rate));
        Self::new(rate, burst).map(|limit| Self { overhead, ..limit })
    }

    /// The same limit at a lower rate; `None` if `rate` is not lower. The burst keeps its length in time.
    pub(super) fn lowered_to(&self, rate: u64) -> Option<Self> {
        (rate < self.rate).then(|| Self {
            rate,
            burst: self.burst,
            overhead: self.overhead.at_rate(rate, self.rate),
        })
    }

    /// A part of this limit. The burst keeps its length in time, so the parts' bursts add up to the whole burst.
    pub(super) fn divided(self, part: RatePart) -> Self {
        let rate = (self.rate * u64::from(part.0) / u64::from(RatePart::WHOLE.0)).max(1);
        Self { rate, ..self }
    }

    /// Whether a packet takes longer than `ns` nanoseconds at this rate. Needs no division.
    pub(super) fn takes_longer(&self, bytes: usize, ns: u32) -> bool {
        self.overhead.charged(bytes) as u64 * 8_000_000_000 > self.rate.saturating_mul(ns.into())
    }

    /// The rate of full-size IP packets, in bit/s. Never 0, which reports use for "unlimited".
    pub fn ip_rate(&self) -> u64 {
        (self.rate * FULL_PACKET as u64 / self.overhead.charged(FULL_PACKET) as u64).max(1)
    }

    fn with_default_burst(rate: u64, burst: u32, default: Duration) -> Option<Self> {
        if rate == 0 || rate > RATE_MAX {
            return None;
        }
        let cost = |octets: u64| {
            let steps = u128::from(octets) * 8 * u128::from(STEPS_PER_SECOND) / u128::from(rate);
            u64::try_from(steps).unwrap_or(u64::MAX).min(BURST_STEPS_MAX)
        };
        let burst = match burst {
            0 => steps(default).max(cost(BURST_MIN)),
            octets => cost(u64::from(octets)),
        };
        Some(Self { rate, burst: burst.max(steps(BURST_TIME_MIN)), overhead: Overhead::default() })
    }

    /// Returns how long it takes to send `octets` bytes at this rate.
    pub(crate) fn time_of(&self, octets: usize) -> Duration {
        Duration::from_nanos(self.cost(octets) / STEPS_PER_NS)
    }

    /// The burst, as time at this rate.
    pub(super) fn burst_time(&self) -> Duration {
        Duration::from_nanos(self.burst / STEPS_PER_NS)
    }

    /// How many bytes pass in this time.
    pub(super) fn bytes_in(&self, time: Duration) -> usize {
        (self.rate / 8 * time.as_millis() as u64 / 1_000) as usize
    }

    /// Converts the limit for the XDP program. Returns `None` if the rate is below 30 bit/s or the burst
    /// exceeds about an hour.
    pub fn tariff(&self) -> Option<XdpRateLimit> {
        const SHIFT_MAX: u32 = 63;
        const BURST_SHIFT: u32 = 16;
        let exact = ((8 * u128::from(STEPS_PER_SECOND)) << SHIFT_MAX) / u128::from(self.rate);
        // Keep the 32 most significant bits.
        let excess = u128::BITS - exact.leading_zeros() - u32::BITS;
        Some(XdpRateLimit {
            price: (exact >> excess) as u32,
            shift: SHIFT_MAX.checked_sub(excess)? as u8,
            burst: u32::try_from(self.burst >> BURST_SHIFT).ok().filter(|burst| burst >> 30 == 0)?,
            overhead: [self.overhead.bytes, self.overhead.weight],
        })
    }

    /// The rate and the overhead in one word, which is never 0.
    fn packed(&self) -> u64 {
        self.rate << 16 | u64::from(u16::from_be_bytes([self.overhead.bytes, self.overhead.weight]))
    }

    /// The cost of one packet, in steps.
    fn cost(&self, bytes: usize) -> u64 {
        self.cost_of_charged(self.overhead.charged(bytes))
    }

    /// Returns the cost in steps of `bytes` bytes that already include the overhead. The product overflows
    /// only beyond 100 MB.
    fn cost_of_charged(&self, bytes: usize) -> u64 {
        (bytes as u64 * 8 * STEPS_PER_SECOND / self.rate).max(1)
    }
}

/// A lock-free token bucket with its limit.
#[derive(Debug, Default)]
pub struct TokenBucket {
    /// The virtual clock (GCRA's theoretical arrival time). Each packet advances it by its transmission time
    /// at the rate.
    until: AtomicU64,
    /// The virtual clock in the XDP map, which replaces `until` while the fast path also charges this bucket.
    xdp_clock: ArcSwapOption<&'static AtomicU64>,
    /// A separate virtual clock for the packets that bypass the queue.
    priority_until: AtomicU64,
    /// The value of [`RateLimit::packed`], or 0 for unlimited.
    rate: AtomicU64,
    burst: AtomicU64,
}

impl TokenBucket {
    pub(super) fn set(&self, limit: Option<RateLimit>) {
        let (rate, burst) = limit.map_or((0, 0), |limit| (limit.packed(), limit.burst));
        let before = (self.rate.swap(rate, Relaxed), self.burst.swap(burst, Relaxed));
        // Every update of a session repeats its limit, so reset the clocks only on a real change.
        if before != (rate, burst) {
            self.virtual_clock().store(0, Relaxed);
            self.priority_until.store(0, Relaxed);
        }
    }

    fn virtual_clock(&self) -> &AtomicU64 {
        self.xdp_clock.load().as_deref().copied().unwrap_or(&self.until)
    }

    /// Moves the bucket's state to `clock`, which the XDP program shares. Does nothing without a limit.
    pub fn share(&self, clock: &'static AtomicU64) {
        if self.limit().is_none() {
            return;
        }
        clock.store(self.virtual_clock().load(Relaxed), Relaxed);
        self.xdp_clock.store(Some(Arc::new(clock)));
    }

    /// Moves the bucket's state back from `clock`, if that is the clock in use.
    pub fn keep(&self, clock: &'static AtomicU64) {
        if std::ptr::eq(self.virtual_clock(), clock) {
            self.until.store(clock.load(Relaxed), Relaxed);
            self.xdp_clock.store(None);
        }
    }

    /// Returns the current limit. During an update, a packet or two may see a mix of the old and new rate and
    /// burst.
    pub fn limit(&self) -> Option<RateLimit> {
        let (packed, burst) = (self.rate.load(Relaxed), self.burst.load(Relaxed));
        let [.., bytes, weight] = packed.to_be_bytes();
        let (rate, overhead) = (packed >> 16, Overhead { bytes, weight });
        (rate > 0).then_some(RateLimit { rate, burst, overhead })
    }

    /// Charges a packet and returns `true` if the limit allows it at `now` (time since boot).
    pub fn take(&self, limit: &RateLimit, now: Duration, bytes: usize) -> bool {
        advance(self.virtual_clock(), now, limit.burst, limit.cost(bytes))
    }

    /// Like [`Self::take`], for policing. The last part of the burst is reserved for small frames.
    pub fn police(&self, limit: &RateLimit, now: Duration, bytes: usize) -> bool {
        let reserved = if bytes <= POLICED_SMALL { 0 } else { limit.burst / SMALL_FRAME_RESERVE_DIVISOR };
        advance(self.virtual_clock(), now, limit.burst - reserved, limit.cost(bytes))
    }

    /// Charges a packet if it may bypass the queue. The queued packets then wait longer, so the rate holds.
    pub fn take_ahead(
        &self,
        limit: &RateLimit,
        now: Duration,
        bytes: usize,
        priority: QueueBypassReason,
    ) -> bool {
        let burst = match priority {
            QueueBypassReason::Small => steps(PRIORITY_BURST),
            QueueBypassReason::Voice => 2 * steps(PRIORITY_BURST),
        };
        let passes = advance(&self.priority_until, now, burst, PRIORITY_SHARE * limit.cost(bytes));
        if passes {
            self.charge(limit, now, bytes);
        }
        passes
    }

    /// Charges `bytes` bytes, split into packets of at most `largest` bytes, if all of them fit into the
    /// burst.
    pub fn take_all(&self, limit: &RateLimit, now: Duration, bytes: usize, largest: usize) -> bool {
        let charged = |bytes| {
            if bytes == 0 { 0 } else { limit.overhead.charged(bytes) }
        };
        let cost = limit.cost_of_charged(bytes / largest * charged(largest) + charged(bytes % largest));
        let now = steps(now);
        self.virtual_clock()
            .try_update(Relaxed, Relaxed, |until| {
                let after = until.max(now) + cost;
                (after - now <= limit.burst).then_some(after)
            })
            .is_ok()
    }

    /// Charges a packet unconditionally.
    pub(super) fn charge(&self, limit: &RateLimit, now: Duration, bytes: usize) {
        advance(self.virtual_clock(), now, u64::MAX, limit.cost(bytes));
    }

    /// Returns whether packets have to wait. The margin covers the time between two releases from the queues,
    /// and a thread that is slightly late.
    pub fn is_exhausted(&self, limit: &RateLimit, now: Duration) -> bool {
        !self.wait(limit, now.saturating_sub(PAUSE_MAX * 3 / 2)).is_zero()
    }

    /// Whether more than half of the burst is used, so that the fast path leaves the packets to the slow path.
    pub fn is_low(&self, limit: &RateLimit, now: Duration) -> bool {
        self.virtual_clock().load(Relaxed).saturating_sub(steps(now)) > limit.burst / 2
    }

    /// Returns the time until the bucket is full again.
    pub(super) fn deficit(&self, now: Duration) -> Duration {
        Duration::from_nanos(self.virtual_clock().load(Relaxed).saturating_sub(steps(now)) / STEPS_PER_NS)
    }

    /// Returns the time until the next packet may pass, which can be zero.
    pub fn wait(&self, limit: &RateLimit, now: Duration) -> Duration {
        let ahead = self.virtual_clock().load(Relaxed).saturating_sub(steps(now));
        Duration::from_nanos(ahead.saturating_sub(limit.burst).div_ceil(STEPS_PER_NS))
    }
}

/// Advances a virtual clock by `cost`, unless it is more than `burst` ahead of `now`.
fn advance(clock: &AtomicU64, now: Duration, burst: u64, cost: u64) -> bool {
    let now = steps(now);
    let later = |until: u64| (until.saturating_sub(now) <= burst).then(|| until.max(now) + cost);
    clock.try_update(Relaxed, Relaxed, later).is_ok()
}

fn steps(time: Duration) -> u64 {
    time.as_nanos() as u64 * STEPS_PER_NS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rate::SessionBuckets;

    /// Returns the bytes that pass in 10 s of overload, polling once per millisecond.
    fn passed(bucket: &TokenBucket, limit: &RateLimit, from: Duration, octets: usize) -> u64 {
        let mut passed = 0;
        for millisecond in 0..10_000 {
            let now = from + Duration::from_millis(millisecond);
            while bucket.take(limit, now, octets) {
                passed += octets as u64;
            }
        }
        passed
    }

    #[test]
    fn throughput_is_within_three_percent_at_any_rate() {
        for rate in [64_000, 128_000, 1_000_000, 50_000_000, 1_000_000_000, 10_000_000_000] {
            // Use only large packets at high rates. Otherwise the test would count more than a billion
            // packets.
            let sizes = if rate < 1_000_000_000 { &[64, 576, 1500][..] } else { &[1500] };
            for &octets in sizes {
                let limit = RateLimit::new(rate, 0).expect("a rate");
                let passed = passed(&TokenBucket::default(), &limit, Duration::from_secs(5), octets);
                let ratio = passed as f64 * 8.0 / (rate as f64 * 10.0);
                assert!((0.97..1.03).contains(&ratio), "{rate} bit/s, {octets} octets: {ratio}");
                // After the initial burst, the rate is exact.
                let bucket = TokenBucket::default();
                self::passed(&bucket, &limit, Duration::from_secs(5), octets);
                let steady = self::passed(&bucket, &limit, Duration::from_secs(15), octets);
                let ratio = steady as f64 * 8.0 / (rate as f64 * 10.0);
                let packet = octets as f64 * 8.0 / (rate as f64 * 10.0);
                assert!((ratio - 1.0).abs() <= 0.001 + packet, "{rate} bit/s, {octets} octets: {ratio}");
            }
        }
    }

    #[test]
    fn a_policer_reserves_the_last_part_of_a_burst_for_small_frames() {
        let limit = RateLimit::new(8_000_000, 80_000).expect("a rate");
        let (bucket, now) = (TokenBucket::default(), Duration::from_secs(1));
        let mut large = 0;
        while bucket.police(&limit, now, 1000) {
            large += 1;
        }
        assert_eq!(large, 71, "seven eighths of the burst, and the one that goes beyond");
        let mut small = 0;
        while bucket.police(&limit, now, 100) {
            small += 1;
        }
        assert_eq!(small, 91);
        let wait = bucket.wait(&limit, now);
        assert_eq!(wait, limit.time_of(100));
        assert!(!bucket.take(&limit, now + wait - Duration::from_micros(1), 1000));
        assert!(bucket.take(&limit, now + wait, 1000));
    }

    #[test]
    fn gso_packet_is_charged_in_full_or_not_at_all() {
        let limit = RateLimit::new(8_000_000, 80_000).expect("a rate");
        let (bucket, now) = (TokenBucket::default(), Duration::from_secs(1));
        assert!(bucket.take_all(&limit, now, 50_000, 1_000));
        assert!(!bucket.take_all(&limit, now, 50_000, 1_000), "no tokens are consumed");
        assert!(bucket.take_all(&limit, now, 30_000, 1_000));
        assert!(!bucket.take_all(&limit, now, 1, 1_000));
        assert!(bucket.take_all(&limit, now + limit.time_of(1_000), 1_000, 1_000));
    }

    #[test]
    fn xdp_fixed_point_cost_matches_the_exact_cost() {
        for rate in [30, 64_000, 1_000_000, 99_999_999, 10_000_000_000, RATE_MAX] {
            let limit = RateLimit::new(rate, 0).expect("a rate");
            let xdp_limit = limit.tariff().expect("XDP supports the limit");
            for octets in [20, 1500, 65_535] {
                let cost = (octets as u64 * u64::from(xdp_limit.price)) >> xdp_limit.shift;
                let exact = limit.cost(octets);
                assert!(cost.abs_diff(exact) <= 1 + exact / 1_000_000, "{rate} bit/s: {cost}, not {exact}");
            }
            assert!(limit.burst.abs_diff(u64::from(xdp_limit.burst) << 16) < 1 << 16);
        }
        assert_eq!(RateLimit::new(29, 0).and_then(|limit| limit.tariff()), None);
        assert_eq!(RateLimit::new(30, u32::MAX).and_then(|limit| limit.tariff()), None);
    }

    #[test]
    fn bucket_state_survives_moving_to_and_from_the_xdp_map() {
        static CLOCK: AtomicU64 = AtomicU64::new(7);
        let limit = RateLimit::new(8_000, 1_000).expect("a rate");
        let (bucket, now) = (TokenBucket::default(), Duration::from_secs(1));
        bucket.set(Some(limit));
        assert!(bucket.take(&limit, now, 5_000));
        bucket.share(&CLOCK);
        assert!(!bucket.take(&limit, now, 500));
        CLOCK.store(steps(now), Relaxed);
        assert!(bucket.take(&limit, now, 5_000), "the XDP clock is used");
        bucket.keep(&CLOCK);
        CLOCK.store(0, Relaxed);
        assert!(!bucket.take(&limit, now, 500));
    }

    #[test]
    fn shards_share_one_rate_limit() {
        let limit = RateLimit::new(100_000_000, 0).expect("a rate");
        let (bucket, offered) = (TokenBucket::default(), 20_000_u64);
        let passed: u64 = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4)
                .map(|_| {
                    scope.spawn(|| {
                        (0..offered).filter(|_| bucket.take(&limit, Duration::from_secs(1), 1000)).count()
                            as u64
                    })
                })
                .collect();
            threads.into_iter().map(|thread| thread.join().expect("no panic")).sum()
        });
        // 10 ms of 100 Mbit/s are 125,000 bytes.
        assert_eq!(passed, 125 + 1);
    }

    #[test]
    fn bucket_is_reset_only_when_the_limit_changes() {
        let buckets = SessionBuckets::default();
        assert_eq!(buckets.down.limit(), None);
        buckets.set(&RateLimits::new((0, 0), (8_000, 1_000)));
        let now = Duration::from_secs(1);
        let limit = buckets.down.limit().expect("a rate");
        assert!(buckets.down.take(&limit, now, 5_000));
        buckets.set(&RateLimits::new((0, 0), (8_000, 1_000)));
        assert!(!buckets.down.take(&limit, now, 500), "five seconds are used");
        buckets.set(&RateLimits::new((0, 0), (16_000, 1_000)));
        let limit = buckets.down.limit().expect("a rate");
        assert!(buckets.down.take(&limit, now, 500));
        buckets.set(&RateLimits::default());
        assert_eq!(buckets.down.limit(), None);
    }

    #[test]
    fn zero_or_excessive_rate_means_unlimited() {
        assert_eq!(RateLimit::new(0, 7), None);
        assert_eq!(RateLimit::new(1_000_000_000_000, 0), None);
        assert!(RateLimits::new((0, 0), (0, 5)).is_unlimited());
        assert!(!RateLimits::new((0, 0), (1, 0)).is_unlimited());
        let slowest = RateLimit::new(1, u32::MAX).expect("a rate");
        assert_eq!(slowest.burst, BURST_STEPS_MAX);
        let slowest = RateLimit::new(1, 0).expect("a rate");
        let bucket = TokenBucket::default();
        assert!(bucket.take(&slowest, Duration::from_secs(9), 65_535));
        assert!(!bucket.take(&slowest, Duration::from_secs(9), 65_535));
    }
}
