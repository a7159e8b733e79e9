//! The traffic shaper of one packet thread in one direction. It has a queue for each session that exceeds its
//! rate limit.

mod bonded;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use slab::Slab;

use super::arena::PacketArena;
use super::dscp_priority::QueueBypassReason;
use super::flow_hash::FlowId;
use super::flow_queues::{DequeueResult, FairQueue};
use super::rate_and_burst::{RateLimit, TokenBucket};
use crate::ip::IpHeaderView;
use crate::routes::TrustedKeyMap;

/// Maximum number of queued packets in one shaper. Further packets are dropped and counted as `rate_full`.
pub(crate) const PACKETS_MAX: u32 = 16_384;
/// A session's queue is limited to the number of free slots divided by this, so that a few flooded sessions
/// cannot starve the others.
const FREE_SLOTS_PER_PACKET: u32 = 4;
/// Maximum number of queued packets per session. Beyond this or [`QUEUE_TIME_MAX`], the flow with the most
/// bytes loses its oldest packet.
pub(crate) const PACKETS_PER_SESSION_MAX: u32 = 1_024;
/// Maximum length of a session's queue, as time at its rate. It matters only for flows that ignore CoDel's
/// signals.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(125);
/// A queue may hold this much at any rate, which is one GSO packet.
const QUEUE_BYTES_MIN: usize = 64 * 1024;

/// Maximum time before a queue checks its bucket again, in case the rate has been raised.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// After waiting this often for one packet, a queue sends it on credit. Otherwise another thread's queue for the same
/// session could empty the bucket first every time. The bucket is charged, so the rate holds.
const WAITS_PER_PACKET_MAX: u8 = 2;

/// The local tunnel ID and session ID, as they appear in headers.
pub type SessionIds = (u16, u16);

/// The limit of one direction of a session, and its bucket.
pub(crate) type LimitAndBucket<'a> = (RateLimit, &'a TokenBucket);

/// The result of offering a packet to the shaper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnqueueResult {
    /// The packet has been charged and may be sent now.
    Send,
    /// The packet was queued.
    Waits {
        /// Packets of the session that were dropped because its queue was too long.
        dropped: u32,
    },
    /// The shaper is short of buffer space, so this packet or an older one of the session was dropped.
    Full,
}

/// Queues packets that exceed a rate limit, and releases them when they are due. [`Self::prepare`] reserves
/// all memory, and the kernel commits the pages that are used.
#[derive(Debug, Default)]
pub struct Shaper {
    arena: Option<Box<PacketArena>>,
    waiting: Slab<SessionQueue>,
    index: TrustedKeyMap<u32, u32>,
    /// One entry for each session with a queue, except the session that is being drained.
    due: BinaryHeap<Reverse<(Duration, u32)>>,
}

#[derive(Debug)]
struct SessionQueue {
    ids: SessionIds,
    queue: FairQueue,
    /// How often the queue has waited for the bucket since its last packet.
    waits: u8,
}

impl Shaper {
    /// Reserves the memory, so that no packet causes an allocation.
    pub fn prepare(&mut self) {
        if self.arena.is_none() {
            let sessions = PACKETS_MAX as usize;
            self.arena = Some(Box::new(PacketArena::new(PACKETS_MAX)));
            self.waiting = Slab::with_capacity(sessions);
            self.index.reserve(sessions);
            self.due.reserve(sessions);
        }
    }

    /// Lets a packet pass, or queues it.
    pub fn offer(
        &mut self,
        ids: SessionIds,
        packet: &[u8],
        view: &IpHeaderView,
        now: Duration,
        rate: LimitAndBucket<'_>,
    ) -> EnqueueResult {
        self.offer_shared(ids, packet, view, now, rate, std::iter::empty())
    }

    /// Like [`Self::offer`], for a queue that the lines with the limits `others` help to empty.
    pub fn offer_shared(
        &mut self,
        ids: SessionIds,
        packet: &[u8],
        view: &IpHeaderView,
        now: Duration,
        (limit, bucket): LimitAndBucket<'_>,
        others: impl Iterator<Item = RateLimit>,
    ) -> EnqueueResult {
        let queue = self.queue(ids);
        if queue.is_none() && bucket.take(&limit, now, packet.len()) {
            return EnqueueResult::Send;
        }
        let flow = FlowId::of(packet, view);
        // A packet never overtakes its own flow, so a flow that builds a queue loses its priority.
        let priority = QueueBypassReason::of(view).filter(|_| !queue.is_some_and(|queue| queue.has(flow)));
        if priority.is_some_and(|priority| bucket.take_ahead(&limit, now, packet.len(), priority)) {
            return EnqueueResult::Send;
        }
        let more: usize = others.map(|other| other.bytes_in(QUEUE_TIME_MAX)).sum();
        let bytes_max = (limit.bytes_in(QUEUE_TIME_MAX) + more).max(QUEUE_BYTES_MIN);
        let wait_max = if more == 0 { WAIT_MAX } else { Duration::ZERO };
        match self.open(ids, || now + bucket.wait(&limit, now).min(wait_max)) {
            Some((queue, arena)) => enqueue(queue, arena, (flow, packet), now, bytes_max),
            None => EnqueueResult::Full,
        }
    }

    /// Queues a packet that waits for something other than a rate limit. Such packets leave half of the
    /// buffer space free for shaping.
    pub fn hold(
        &mut self,
        ids: SessionIds,
        packet: &[u8],
        view: &IpHeaderView,
        now: Duration,
    ) -> EnqueueResult {
        match self.open(ids, || now).filter(|(_, arena)| arena.free() > PACKETS_MAX / 2) {
            Some((queue, arena)) => {
                enqueue(queue, arena, (FlowId::of(packet, view), packet), now, usize::MAX)
            }
            None => EnqueueResult::Full,
        }
    }

    /// Whether packets of this session are queued.
    pub fn has_waiting(&self, ids: SessionIds) -> bool {
        self.index.contains_key(&key(ids))
    }

    /// Charges several packets if they can all pass at once, as [`TokenBucket::take_all`] does. Otherwise they
    /// must be offered one by one.
    pub fn passes(
        &self,
        ids: SessionIds,
        bytes: usize,
        largest: usize,
        now: Duration,
        (limit, bucket): LimitAndBucket<'_>,
    ) -> bool {
        !self.has_waiting(ids) && bucket.take_all(&limit, now, bytes, largest)
    }

    /// When the next session may send again.
    pub fn next_due(&self) -> Option<Duration> {
        self.due.peek().map(|Reverse((at, _))| *at)
    }

    /// Takes a session that may send again, and returns its queue number and IDs. The caller must then call
    /// [`Self::pop`] until it returns no packet, or else [`Self::wait`] or [`Self::discard`].
    pub fn take_due(&mut self, now: Duration) -> Option<(u32, SessionIds)> {
        self.next_due().filter(|at| *at <= now)?;
        let Reverse((_, number)) = self.due.pop()?;
        Some((number, self.waiting.get(number as usize)?.ids))
    }

    /// Reschedules the session that is being drained.
    pub fn wait(&mut self, number: u32, until: Duration) {
        self.due.push(Reverse((until, number)));
    }

    /// Charges the next packet of the session that is being drained, and copies it to the start of `out`.
    /// Returns no packet if the queue is empty or the rate is used up.
    pub fn pop(
        &mut self,
        number: u32,
        now: Duration,
        rate: Option<LimitAndBucket<'_>>,
        out: &mut [u8],
    ) -> DequeueResult {
        let wait = rate.map_or(Duration::ZERO, |(limit, bucket)| bucket.wait(&limit, now));
        let (Some(waiting), Some(arena)) = (self.waiting.get_mut(number as usize), &mut self.arena) else {
            return DequeueResult::default();
        };
        if wait > WAIT_MAX || (!wait.is_zero() && waiting.waits < WAITS_PER_PACKET_MAX) {
            waiting.waits = if wait > WAIT_MAX { 0 } else { waiting.waits + 1 };
            self.wait(number, now + wait.min(WAIT_MAX));
            return DequeueResult::default();
        }
        waiting.waits = 0;
        let popped = waiting.queue.pop(arena, now, rate.as_ref().map(|(limit, _)| limit), out);
        match (popped.length, rate) {
            (Some(length), Some((limit, bucket))) => bucket.charge(&limit, now, length),
            (Some(_), None) => {}
            (None, _) => self.retire(number),
        }
        popped
    }

    /// Drops all packets of the session that is being drained, and returns their number.
    pub fn discard(&mut self, number: u32) -> u32 {
        let (Some(waiting), Some(arena)) = (self.waiting.get_mut(number as usize), &mut self.arena) else {
            return 0;
        };
        let packets = waiting.queue.packets();
        while waiting.queue.drop_fattest(arena) {}
        self.retire(number);
        packets
    }

    fn queue(&self, ids: SessionIds) -> Option<&FairQueue> {
        Some(&self.waiting.get(*self.index.get(&key(ids))? as usize)?.queue)
    }

    /// Returns the queue of a session, creating it if necessary. A new queue is scheduled for the time that
    /// `due` returns.
    fn open(
        &mut self,
        ids: SessionIds,
        due: impl FnOnce() -> Duration,
    ) -> Option<(&mut FairQueue, &mut PacketArena)> {
        self.prepare();
        let number = match self.index.get(&key(ids)) {
            Some(number) => *number,
            None if self.index.len() >= PACKETS_MAX as usize => return None,
            None => {
                let queue = FairQueue::default();
                let number = self.waiting.insert(SessionQueue { ids, queue, waits: 0 }) as u32;
                self.index.insert(key(ids), number);
                self.wait(number, due());
                number
            }
        };
        Some((&mut self.waiting.get_mut(number as usize)?.queue, self.arena.as_deref_mut()?))
    }

    fn retire(&mut self, number: u32) {
        if let Some(SessionQueue { ids, .. }) = self.waiting.try_remove(number as usize) {
            self.index.remove(&key(ids));
        }
    }
}

fn enqueue(
    queue: &mut FairQueue,
    arena: &mut PacketArena,
    (flow, packet): (FlowId, &[u8]),
    now: Duration,
    bytes_max: usize,
) -> EnqueueResult {
    if !queue.push(arena, flow, packet, now) {
        return EnqueueResult::Full;
    }
    let mut dropped = 0;
    while (queue.packets() > PACKETS_PER_SESSION_MAX || queue.bytes() > bytes_max)
        && queue.drop_fattest(arena)
    {
        dropped += 1;
    }
    if dropped == 0 && queue.packets() > (arena.free() / FREE_SLOTS_PER_PACKET).max(1) {
        queue.drop_fattest(arena);
        return EnqueueResult::Full;
    }
    EnqueueResult::Waits { dropped }
}

fn key((tunnel, session): SessionIds) -> u32 {
    u32::from(tunnel) << 16 | u32::from(session)
}
