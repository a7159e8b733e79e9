//! Rate limits and half-open tunnel limits for SCCRQs (S-9). They apply before the first commit, so that a
//! flood of forged SCCRQs cannot force an fsync for each.
//!
//! This module does no I/O. The token buckets are refilled from the `now` argument, and the owner of a
//! half-open tunnel reports when it begins and ends. Requests over a limit are queued ([`sccrq_queue`]) or
//! dropped. They get no reply, because replies could be used for a reflection attack.

pub mod redial_throttle;
pub mod sccrq_duplicates;
pub mod sccrq_queue;
pub mod sccrq_validation;

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::token_bucket::TokenBucket;
use sccrq_queue::{PendingSccrq, SccrqQueue};

/// Number of tracked source addresses at which idle sources are evicted.
pub(crate) const MAX_TRACKED_SOURCES: usize = 4096;

/// Maximum replies per second to requests from addresses that no LAC profile allows.
const UNKNOWN_SOURCE_REPLIES_PER_SECOND: u32 = 100;

/// The configured limits for new tunnels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdmissionLimits {
    /// SCCRQs per second from one source address.
    pub per_source_rate: u32,
    /// SCCRQs per second from all sources together.
    pub total_rate: u32,
    /// Half-open tunnels of one source address.
    pub half_open_per_source: u32,
    /// Half-open tunnels of all sources together.
    pub half_open_total: u32,
}

/// Whether an SCCRQ is admitted, queued or dropped. This is decided before it is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionDecision {
    /// The SCCRQ is processed now.
    Admitted,
    /// A limit is reached, so the SCCRQ is queued. [`TunnelAdmission::take_waiting`] returns it when there is
    /// capacity.
    Waits(ExceededLimit),
    /// A limit is reached and the queue is full.
    Dropped(ExceededLimit),
}

/// Which limit an SCCRQ exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExceededLimit {
    /// The source sends more than `per_source_rate`.
    SourceRate,
    /// All sources together send more than `total_rate`.
    TotalRate,
    /// The source has `half_open_per_source` half-open tunnels.
    SourceHalfOpen,
    /// There are `half_open_total` half-open tunnels.
    TotalHalfOpen,
    /// The session table has a backlog. A tunnel admitted now would only wait there, and would delay the
    /// setups in progress.
    TableBusy,
}

/// Token buckets and half-open counts of one node (or of one shard's share of it).
#[derive(Debug)]
pub struct TunnelAdmission {
    limits: AdmissionLimits,
    total: TokenBucket,
    sources: HashMap<IpAddr, SourceAddressUsage>,
    half_open: u32,
    waiting: SccrqQueue,
    unknown_sources: TokenBucket,
}

#[derive(Debug, Default)]
struct SourceAddressUsage {
    bucket: TokenBucket,
    half_open: u32,
}

impl TunnelAdmission {
    /// Creates the initial state, with full buckets and no tracked sources.
    pub fn new(_now: Duration, limits: AdmissionLimits) -> Self {
        Self {
            limits,
            total: TokenBucket::default(),
            sources: HashMap::new(),
            half_open: 0,
            waiting: SccrqQueue::default(),
            unknown_sources: TokenBucket::default(),
        }
    }

    /// Applies new limits without resetting the counts.
    pub fn set_limits(&mut self, limits: AdmissionLimits) {
        self.limits = limits;
    }

    /// Admits, queues or drops an SCCRQ based only on its source, before it is parsed. An admitted SCCRQ is
    /// counted as half-open until [`Self::half_open_ended`] is called for it. The resulting row is counted
    /// separately.
    pub fn judge(&mut self, now: Duration, request: &PendingSccrq, table_busy: bool) -> AdmissionDecision {
        let source = request.from.ip();
        // Keep FIFO order. In particular, a retransmission must not overtake its queued original.
        let is_behind_others = self.waiting.has(source);
        let over = if is_behind_others && self.half_open >= self.limits.half_open_total {
            ExceededLimit::TotalHalfOpen
        } else if table_busy {
            ExceededLimit::TableBusy
        } else if is_behind_others {
            ExceededLimit::SourceHalfOpen
        } else {
            match self.admit(now, source) {
                Ok(()) => return AdmissionDecision::Admitted,
                Err(over) => over,
            }
        };
        if self.waiting.put(now, request) {
            AdmissionDecision::Waits(over)
        } else {
            AdmissionDecision::Dropped(over)
        }
    }

    /// Admits and returns up to `most` queued SCCRQs for which there is now capacity.
    pub fn take_waiting(&mut self, now: Duration, most: usize) -> Vec<PendingSccrq> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        let taken = waiting.take(now, most, |source| match self.admit(now, source) {
            Ok(()) => Some(true),
            Err(ExceededLimit::SourceRate | ExceededLimit::SourceHalfOpen) => Some(false),
            Err(ExceededLimit::TotalRate | ExceededLimit::TotalHalfOpen | ExceededLimit::TableBusy) => None,
        });
        self.waiting = waiting;
        taken
    }

    /// Returns whether a refusal may be sent to an address that no LAC profile allows. These replies are
    /// rate-limited, because the address may be forged.
    pub fn may_be_answered(&mut self, now: Duration) -> bool {
        self.unknown_sources.allows_rate(now, UNKNOWN_SOURCE_REPLIES_PER_SECOND)
    }

    /// Returns whether the half-open tunnels of `source` count towards an exhausted half-open limit that
    /// holds up a queued SCCRQ. SCCRQs that are queued only because the table is busy are ignored: this node
    /// causes that delay, which also keeps the tunnels of legitimate LACs half-open for a long time.
    pub fn needs_place_of(&self, source: IpAddr) -> bool {
        let own = self.sources.get(&source).map_or(0, |source| source.half_open);
        let is_full = self.half_open >= self.limits.half_open_total;
        let is_source_full = own >= self.limits.half_open_per_source;
        !self.waiting.is_empty() && is_full || is_source_full && self.waiting.has(source)
    }

    /// Returns the number of queued SCCRQs.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Checks the limits and counts a new half-open tunnel. The per-source limits are checked first, so that
    /// one flooding source cannot exhaust the total limits.
    fn admit(&mut self, now: Duration, source: IpAddr) -> Result<(), ExceededLimit> {
        self.forget_idle_sources(now);
        let limits = self.limits;
        let entry = self.sources.entry(source).or_default();
        if entry.half_open >= limits.half_open_per_source {
            return Err(ExceededLimit::SourceHalfOpen);
        }
        if !entry.bucket.allows_rate(now, limits.per_source_rate) {
            return Err(ExceededLimit::SourceRate);
        }
        if self.half_open >= limits.half_open_total {
            return Err(ExceededLimit::TotalHalfOpen);
        }
        if !self.total.allows_rate(now, limits.total_rate) {
            return Err(ExceededLimit::TotalRate);
        }
        self.half_open_began(now, source);
        Ok(())
    }

    /// Records that a tunnel of `source` became half-open.
    pub fn half_open_began(&mut self, _now: Duration, source: IpAddr) {
        self.half_open += 1;
        self.sources.entry(source).or_default().half_open += 1;
    }

    /// Records that a half-open tunnel of `source` was established or removed.
    pub fn half_open_ended(&mut self, source: IpAddr) {
        self.half_open = self.half_open.saturating_sub(1);
        if let Some(entry) = self.sources.get_mut(&source) {
            entry.half_open = entry.half_open.saturating_sub(1);
        }
    }

    /// Returns the number of half-open tunnels.
    pub fn half_open(&self) -> u32 {
        self.half_open
    }

    fn forget_idle_sources(&mut self, now: Duration) {
        if self.sources.len() < MAX_TRACKED_SOURCES {
            return;
        }
        self.sources.retain(|_, source| source.half_open > 0 || !source.bucket.is_full(now));
        if self.sources.len() >= MAX_TRACKED_SOURCES {
            // All sources were active within the last second. Only the total rate limit applies until the
            // flood ends.
            self.sources.retain(|_, source| source.half_open > 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const LIMITS: AdmissionLimits =
        AdmissionLimits { per_source_rate: 10, total_rate: 100, half_open_per_source: 3, half_open_total: 5 };

    fn source(last: u8) -> IpAddr {
        Ipv4Addr::new(192, 0, 2, last).into()
    }

    /// Admits an SCCRQ and immediately releases its half-open slot.
    fn admit_and_release(
        admission: &mut TunnelAdmission,
        now: Duration,
        source: IpAddr,
    ) -> Result<(), ExceededLimit> {
        admission.admit(now, source)?;
        admission.half_open_ended(source);
        Ok(())
    }

    fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn s_9_a_source_over_its_rate_is_dropped_and_others_are_not() {
        let mut admission = TunnelAdmission::new(at(0), LIMITS);
        for _ in 0..10 {
            assert_eq!(admit_and_release(&mut admission, at(0), source(1)), Ok(()));
        }
        assert_eq!(admit_and_release(&mut admission, at(0), source(1)), Err(ExceededLimit::SourceRate));
        assert_eq!(admit_and_release(&mut admission, at(0), source(2)), Ok(()));
        assert_eq!(
            admit_and_release(&mut admission, at(100), source(1)),
            Ok(()),
            "one token is added after 100 ms"
        );
        assert_eq!(admit_and_release(&mut admission, at(100), source(1)), Err(ExceededLimit::SourceRate));
    }

    #[test]
    fn s_9_flood_from_100_000_sources_is_limited_to_the_total_rate() {
        let mut admission = TunnelAdmission::new(at(0), LIMITS);
        let admitted = (0..100_000u32)
            .filter(|n| {
                admit_and_release(&mut admission, at(0), Ipv4Addr::from(0x0a00_0000 + n).into()).is_ok()
            })
            .count();
        assert_eq!(admitted, 100);
        assert!(admission.sources.len() <= MAX_TRACKED_SOURCES);
    }

    #[test]
    fn s_9_sccrqs_over_a_limit_are_queued_in_fifo_order() {
        let request = |last: u8, message: u8| PendingSccrq {
            from: (source(last), 1701).into(),
            to: ([192, 0, 2, 99], 1701).into(),
            datagram: vec![message],
            relayed: false,
        };
        let admit = |admission: &mut TunnelAdmission, now, request: &PendingSccrq| {
            admission.judge(now, request, false)
        };
        let mut admission = TunnelAdmission::new(at(0), LIMITS);
        for message in 0..3 {
            assert_eq!(admit(&mut admission, at(0), &request(1, message)), AdmissionDecision::Admitted);
        }
        let waits = AdmissionDecision::Waits(ExceededLimit::SourceHalfOpen);
        assert_eq!(admit(&mut admission, at(0), &request(1, 3)), waits);
        assert_eq!(admit(&mut admission, at(0), &request(2, 0)), AdmissionDecision::Admitted);
        assert!(admission.take_waiting(at(1), 9).is_empty());
        admission.half_open_ended(source(1));
        assert_eq!(admit(&mut admission, at(1), &request(1, 3)), waits, "a retransmission is queued too");
        assert_eq!(admission.take_waiting(at(1), 9), [request(1, 3)]);
        let busy = AdmissionDecision::Waits(ExceededLimit::TableBusy);
        assert_eq!(admission.judge(at(1), &request(2, 1), true), busy);
        assert_eq!(admission.take_waiting(at(1), 9), [request(2, 1)]);
        assert_eq!(admission.half_open(), 5);
        let full = AdmissionDecision::Waits(ExceededLimit::TotalHalfOpen);
        for message in 0..2 {
            assert_eq!(admit(&mut admission, at(1), &request(3, message)), full);
        }
    }

    #[test]
    fn half_open_slot_is_reclaimed_only_if_an_sccrq_is_waiting_for_it() {
        let mut admission = TunnelAdmission::new(at(0), LIMITS);
        assert!(!admission.needs_place_of(source(1)));
        let request = PendingSccrq {
            from: (source(1), 1701).into(),
            to: ([192, 0, 2, 99], 1701).into(),
            datagram: vec![1],
            relayed: false,
        };
        admission.half_open_began(at(0), source(1));
        let busy = AdmissionDecision::Waits(ExceededLimit::TableBusy);
        assert_eq!(admission.judge(at(0), &request, true), busy);
        assert!(!admission.needs_place_of(source(1)), "it waits for the table");
        for _ in 0..2 {
            admission.half_open_began(at(0), source(1));
        }
        assert_ne!(admission.judge(at(0), &request, false), AdmissionDecision::Admitted);
        assert!(admission.needs_place_of(source(1)) && !admission.needs_place_of(source(2)));
        for _ in 0..2 {
            admission.half_open_began(at(0), source(2));
        }
        assert!(admission.needs_place_of(source(2)));
        let answered = (0..1_000).filter(|_| admission.may_be_answered(at(0))).count();
        assert_eq!(answered, UNKNOWN_SOURCE_REPLIES_PER_SECOND as usize);
    }

    #[test]
    fn s_9_half_open_tunnels_are_capped_per_source_first() {
        let mut admission = TunnelAdmission::new(at(0), LIMITS);
        for _ in 0..3 {
            admission.half_open_began(at(0), source(1));
        }
        assert_eq!(admit_and_release(&mut admission, at(0), source(1)), Err(ExceededLimit::SourceHalfOpen));
        assert_eq!(admit_and_release(&mut admission, at(0), source(2)), Ok(()));
        for _ in 0..2 {
            admission.half_open_began(at(0), source(2));
        }
        assert_eq!(admit_and_release(&mut admission, at(0), source(3)), Err(ExceededLimit::TotalHalfOpen));
        admission.half_open_ended(source(1));
        assert_eq!(admit_and_release(&mut admission, at(0), source(3)), Ok(()));
        assert_eq!(admission.half_open(), 4);
    }
}
