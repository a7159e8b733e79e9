//! The upstream and downstream token buckets of a session, and its membership in aggregates. An aggregate
//! limits the total rate of many sessions by giving each a rate, its share.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32};
use std::sync::{Arc, OnceLock};

use super::aggregate::{AggregateMembership, Aggregates, Direction};
use super::division::RatePart;
use super::rate_and_burst::{RateLimit, RateLimits, TokenBucket};
use super::shaper::LimitAndBucket;

/// The rate limit state of one session, shared by all shards.
#[derive(Debug, Default)]
pub struct SessionBuckets {
    /// From the subscriber.
    pub up: TokenBucket,
    /// To the subscriber.
    pub down: TokenBucket,
    membership: AtomicU32,
    is_policed: AtomicBool,
    /// See [`Self::part`], by direction. 0 means none.
    parts: [AtomicU8; 2],
    aggregates: OnceLock<Arc<Aggregates>>,
}

impl SessionBuckets {
    /// Applies new limits. A changed rate starts with a full burst, because a deficit built up at a low rate
    /// could take long to clear.
    pub fn set(&self, limits: &RateLimits) {
        self.up.set(limits.up);
        self.down.set(limits.down);
        self.membership.store(limits.membership.packed(), Relaxed);
        self.is_policed.store(limits.is_policed, Relaxed);
    }

    /// Returns whether the fast path drops excess traffic instead of having it queued.
    pub fn is_policed(&self) -> bool {
        self.is_policed.load(Relaxed)
    }

    /// Returns the aggregates that the session belongs to.
    pub fn membership(&self) -> AggregateMembership {
        AggregateMembership::unpacked(self.membership.load(Relaxed))
    }

    /// Returns the effective limit and its bucket. That limit is this node's part of the lowest of the session's own
    /// limit and its shares of aggregates.
    pub fn rate(&self, direction: Direction) -> Option<LimitAndBucket<'_>> {
        let whole = self.undivided(direction)?;
        Some((self.part(direction).map_or(whole, |part| whole.divided(part)), self.bucket(direction)))
    }

    /// Returns this node's part of the rate while the session is busy; see [`super::division`].
    pub fn part(&self, direction: Direction) -> Option<RatePart> {
        let part = self.parts[direction as usize].load(Relaxed);
        (part > 0).then_some(RatePart(part))
    }

    pub(crate) fn set_part(&self, direction: Direction, part: Option<RatePart>) {
        self.parts[direction as usize].store(part.map_or(0, |part| part.0), Relaxed);
    }

    /// The limit for the whole cluster.
    pub(super) fn undivided(&self, direction: Direction) -> Option<RateLimit> {
        let own = self.bucket(direction).limit()?;
        Some(self.lowered(&own, direction).map_or(own, |(limit, _)| limit))
    }

    /// Notes a packet that the limit has delayed. It must also be counted as sent or received.
    pub fn count_held(&self, shard: usize, direction: Direction, bytes: usize) {
        if let Some(aggregates) = self.aggregates.get()
            && let Some(own) = self.bucket(direction).limit()
            && let Some((_, number)) = self.lowered(&own, direction)
        {
            aggregates.count_held(shard, number, direction, bytes);
        }
    }

    pub(crate) fn join(&self, aggregates: &Arc<Aggregates>) {
        self.aggregates.get_or_init(|| aggregates.clone());
    }

    pub(crate) fn count(&self, shard: usize, direction: Direction, bytes: usize) {
        if let Some(aggregates) = self.aggregates.get() {
            aggregates.count(shard, self.membership(), direction, bytes);
        }
    }

    /// The limit and the number of the aggregate, if a share is lower than the session's own limit.
    fn lowered(&self, own: &RateLimit, direction: Direction) -> Option<(RateLimit, u8)> {
        let (share, number) = self.aggregates.get()?.share(self.membership(), direction)?;
        Some((own.lowered_to(share)?, number))
    }

    pub(super) fn bucket(&self, direction: Direction) -> &TokenBucket {
        match direction {
            Direction::Up => &self.up,
            Direction::Down => &self.down,
        }
    }
}
