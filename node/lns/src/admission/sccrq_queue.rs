//! Fair queue for SCCRQs that wait for a half-open tunnel slot (S-9).
//!
//! When all LACs reconnect at once, legitimate SCCRQs exceed the limits of [`super`]. If they were
//! dropped, their retransmissions after 1, 2, 4 and 8 s would find a free slot only by chance. LACs would
//! then give up after 31 s although the slots are empty most of the time. SCCRQs are therefore queued,
//! without a reply or a commit, and served round robin by source address. A flooding source delays only
//! itself.
//!
//! A forged SCCRQ arrives once, whereas a real LAC retransmits after a second. Retransmitted SCCRQs therefore
//! have priority, and SCCRQs that were seen only once never evict them, whatever their source.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::BuildHasher;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Maximum queued messages. When the queue is full, the source with the most messages loses its newest. If no
/// source has more than the new message's source, the new message is dropped.
pub const WAITING_MAX: usize = 32_768;

/// Maximum queued messages per source address. Further messages are dropped.
pub(crate) const WAITING_PER_SOURCE_MAX: usize = 1_024;

/// Maximum size of a queued message in bytes. A typical SCCRQ has 100 to 300, and a queue full of
/// maximum-size datagrams would exhaust memory.
pub(crate) const WAITING_BYTES_MAX: usize = 1_024;

/// A queued message expires if it is not retransmitted for this long. A LAC retransmits after 1, 2, 4 and 8
/// s.
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long after its first arrival a message is kept once its LAC has sent all retransmissions. The LAC then
/// waits 16 s before it gives up, 31 s after its first attempt (RFC 2661 §5.8). In a mass redial all LACs
/// wait at the same time, and a node that expired their messages would be idle.
const LAC_GIVE_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// A copy that arrives after this time is a retransmission. An earlier copy was duplicated by the network.
const RETRANSMISSION_GAP_MIN: Duration = Duration::from_millis(500);

/// Maximum first-arrival times in each of the two `seen` maps, for both queued and dropped messages. At
/// 10,000 messages per second, this covers three seconds.
const SEEN_MAX: usize = 32_768;

/// An unparsed message with tunnel ID 0.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PendingSccrq {
    /// The source address.
    pub from: SocketAddr,
    /// The destination address.
    pub to: SocketAddr,
    /// The UDP payload.
    pub datagram: Vec<u8>,
    /// Whether another node relayed the message because it could not take the tunnel.
    pub relayed: bool,
}

/// The queue of SCCRQs that wait for admission. Messages are keyed by a hash that an attacker cannot predict.
#[derive(Debug, Default)]
pub(crate) struct SccrqQueue {
    waiters: HashMap<u64, QueuedSccrq>,
    repeated: FairQueue,
    single: FairQueue,
    /// The first arrival time of each message. When the first map is full, it replaces the second and starts
    /// empty.
    seen: [HashMap<u64, Duration>; 2],
}

#[derive(Debug)]
struct QueuedSccrq {
    waiter: PendingSccrq,
    /// When the entry expires, unless the message is retransmitted.
    expires: Duration,
    is_repeated: bool,
}

/// The queued messages of one priority, served round robin by source address.
#[derive(Debug, Default)]
struct FairQueue {
    /// A FIFO queue per source.
    sources: HashMap<IpAddr, VecDeque<u64>>,
    /// The sources in round-robin order, each once. A listed source's queue may be empty.
    rotation: VecDeque<IpAddr>,
    in_rotation: HashSet<IpAddr>,
    /// The sources, sorted by queue length.
    sizes: BTreeSet<(usize, IpAddr)>,
}

impl SccrqQueue {
    /// Returns the number of queued messages.
    pub(crate) fn len(&self) -> usize {
        self.waiters.len()
    }

    /// Returns whether the queue is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Returns whether any message from `source` is queued.
    pub(crate) fn has(&self, source: IpAddr) -> bool {
        self.repeated.size(source) + self.single.size(source) > 0
    }

    /// Queues a message, or records the retransmission of a queued one. Returns `false` if the queue is full
    /// or the message is too long.
    pub(crate) fn put(&mut self, now: Duration, waiter: &PendingSccrq) -> bool {
        if waiter.datagram.len() > WAITING_BYTES_MAX {
            return false;
        }
        let digest = self.waiters.hasher().hash_one(waiter);
        let first = self.first_seen(now, digest);
        let is_repeated = now >= first + RETRANSMISSION_GAP_MIN;
        let expires = match now >= first + QUEUE_TIMEOUT {
            true => (now + QUEUE_TIMEOUT).max(first + LAC_GIVE_UP_TIMEOUT),
            false => now + QUEUE_TIMEOUT,
        };
        if let Some(known) = self.waiters.get_mut(&digest) {
            known.expires = expires;
            if known.is_repeated || !is_repeated {
                return true;
            }
            self.remove(digest);
        }
        if !self.ensure_capacity(waiter.from.ip(), is_repeated) {
            return false;
        }
        self.queue(is_repeated).push(waiter.from.ip(), digest);
        let entry = QueuedSccrq { waiter: waiter.clone(), expires, is_repeated };
        self.waiters.insert(digest, entry);
        true
    }

    /// Dequeues up to `most` messages: retransmitted ones first, and round robin by source. `admit` returns
    /// whether a source gets a slot, or `None` if no source can get one now.
    pub(crate) fn take(
        &mut self,
        now: Duration,
        most: usize,
        mut admit: impl FnMut(IpAddr) -> Option<bool>,
    ) -> Vec<PendingSccrq> {
        let mut taken = Vec::new();
        for is_repeated in [true, false] {
            let mut skipped = 0;
            while taken.len() < most && skipped < self.queue(is_repeated).rotation.len() {
                let Some(source) = self.queue(is_repeated).next_turn() else {
                    break;
                };
                self.drop_expired(now, source, is_repeated);
                let Some(first) = self.queue(is_repeated).first(source) else {
                    continue;
                };
                let admitted = admit(source);
                if admitted == Some(true) {
                    skipped = 0;
                    taken.extend(self.remove(first));
                } else {
                    skipped += 1;
                }
                self.queue(is_repeated).wait_for_turn(source);
                if admitted.is_none() {
                    return taken;
                }
            }
        }
        taken
    }

    fn queue(&mut self, is_repeated: bool) -> &mut FairQueue {
        match is_repeated {
            true => &mut self.repeated,
            false => &mut self.single,
        }
    }

    /// Records a message's arrival, and returns its earliest known arrival time.
    fn first_seen(&mut self, now: Duration, digest: u64) -> Duration {
        let known = self.seen.iter().find_map(|seen| seen.get(&digest)).copied();
        let first = known.unwrap_or(now);
        self.seen[0].insert(digest, first);
        if self.seen[0].len() > SEEN_MAX {
            self.seen.swap(0, 1);
            self.seen[0].clear();
        }
        first
    }

    /// Returns whether another message from `source` fits, evicting one if necessary. A retransmitted message
    /// evicts one that was seen only once. Otherwise the longest queue of the same priority loses its newest
    /// message, if it is longer than that of `source`.
    fn ensure_capacity(&mut self, source: IpAddr, is_repeated: bool) -> bool {
        let loser = if self.repeated.size(source) + self.single.size(source) >= WAITING_PER_SOURCE_MAX {
            self.single.newest(source).filter(|_| is_repeated)
        } else if self.len() < WAITING_MAX {
            return true;
        } else {
            let has_more = |queue: &FairQueue, size: usize| size > queue.size(source) + 1;
            let of_single = self.single.largest();
            let of_single = of_single.filter(|(size, _)| is_repeated || has_more(&self.single, *size));
            let of_repeated = self.repeated.largest();
            let of_repeated = of_repeated.filter(|(size, _)| is_repeated && has_more(&self.repeated, *size));
            let newest = |queue: &FairQueue, found: Option<(usize, IpAddr)>| queue.newest(found?.1);
            newest(&self.single, of_single).or_else(|| newest(&self.repeated, of_repeated))
        };
        loser.and_then(|loser| self.remove(loser)).is_some()
    }

    fn drop_expired(&mut self, now: Duration, source: IpAddr, is_repeated: bool) {
        while let Some(first) = self.queue(is_repeated).first(source)
            && now >= self.waiters[&first].expires
        {
            self.remove(first);
        }
    }

    fn remove(&mut self, digest: u64) -> Option<PendingSccrq> {
        let QueuedSccrq { waiter, is_repeated, .. } = self.waiters.remove(&digest)?;
        self.queue(is_repeated).remove(waiter.from.ip(), digest);
        Some(waiter)
    }
}

impl FairQueue {
    fn size(&self, source: IpAddr) -> usize {
        self.sources.get(&source).map_or(0, VecDeque::len)
    }

    fn first(&self, source: IpAddr) -> Option<u64> {
        self.sources.get(&source)?.front().copied()
    }

    fn newest(&self, source: IpAddr) -> Option<u64> {
        self.sources.get(&source)?.back().copied()
    }

    /// Returns the length and source of the longest queue.
    fn largest(&self) -> Option<(usize, IpAddr)> {
        self.sizes.last().copied()
    }

    fn push(&mut self, source: IpAddr, digest: u64) {
        let own = self.sources.entry(source).or_default();
        own.push_back(digest);
        let size = own.len();
        self.resized(source, size - 1, size);
        self.wait_for_turn(source);
    }

    fn next_turn(&mut self) -> Option<IpAddr> {
        let source = self.rotation.pop_front()?;
        self.in_rotation.remove(&source);
        Some(source)
    }

    fn wait_for_turn(&mut self, source: IpAddr) {
        if self.size(source) > 0 && self.in_rotation.insert(source) {
            self.rotation.push_back(source);
        }
    }

    /// Removes a message from its source's queue. It is usually the first or the last.
    fn remove(&mut self, source: IpAddr, digest: u64) {
        let Some(own) = self.sources.get_mut(&source) else {
            return;
        };
        let size = own.len();
        if let Some(at) = own.iter().position(|known| *known == digest) {
            own.remove(at);
            if own.is_empty() {
                self.sources.remove(&source);
            }
            self.resized(source, size, size - 1);
        }
    }

    fn resized(&mut self, source: IpAddr, before: usize, after: usize) {
        self.sizes.remove(&(before, source));
        if after > 0 {
            self.sizes.insert((after, source));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn source(number: u32) -> IpAddr {
        Ipv4Addr::from(0x0a00_0000 + number).into()
    }

    fn sccrq(number: u32, message: u32) -> PendingSccrq {
        PendingSccrq {
            from: SocketAddr::new(source(number), 1701),
            to: SocketAddr::from(([192, 0, 2, 1], 1701)),
            datagram: message.to_be_bytes().to_vec(),
            relayed: false,
        }
    }

    fn all(waiting: &mut SccrqQueue, now: Duration) -> Vec<PendingSccrq> {
        waiting.take(now, usize::MAX, |_| Some(true))
    }

    #[test]
    fn sources_are_served_round_robin_and_each_in_fifo_order() {
        let mut waiting = SccrqQueue::default();
        for (number, message) in [(1, 1), (1, 2), (1, 3), (2, 4), (3, 5), (1, 1)] {
            assert!(waiting.put(at(0), &sccrq(number, message)));
        }
        assert_eq!(waiting.len(), 5, "a retransmission is queued only once");
        let order = [(1, 1), (2, 4), (3, 5), (1, 2), (1, 3)];
        assert_eq!(all(&mut waiting, at(1)), order.map(|(number, message)| sccrq(number, message)));
        assert!(waiting.is_empty() && !waiting.has(source(1)));
    }

    #[test]
    fn source_that_is_not_admitted_is_skipped_and_stays_queued() {
        let mut waiting = SccrqQueue::default();
        for number in 1..=3 {
            waiting.put(at(0), &sccrq(number, number));
        }
        let taken = waiting.take(at(0), 9, |ip| Some(ip != source(1)));
        assert_eq!(taken, [sccrq(2, 2), sccrq(3, 3)]);
        assert!(waiting.take(at(0), 9, |_| None).is_empty());
        assert_eq!(all(&mut waiting, at(0)), [sccrq(1, 1)]);
    }

    #[test]
    fn message_expires_unless_it_is_retransmitted() {
        let mut waiting = SccrqQueue::default();
        waiting.put(at(0), &sccrq(1, 1));
        waiting.put(at(0), &sccrq(1, 2));
        waiting.put(at(8), &sccrq(1, 2));
        assert_eq!(all(&mut waiting, at(10)), [sccrq(1, 2)]);
        assert!(waiting.is_empty());
    }

    #[test]
    fn message_stays_queued_until_its_lac_would_give_up() {
        for (now, expected) in [(29, 1), (30, 0)] {
            let mut waiting = SccrqQueue::default();
            for sent in [0, 1, 3, 7, 15] {
                waiting.put(at(sent), &sccrq(1, 1));
            }
            assert_eq!(all(&mut waiting, at(now)).len(), expected);
        }
    }

    #[test]
    fn retransmitted_sccrq_has_priority_over_a_flood() {
        let (mut waiting, mut forged) = (SccrqQueue::default(), 1_000..);
        let lac = [sccrq(1, 1), sccrq(2, 2)];
        let at = |milliseconds: u32| Duration::from_millis(milliseconds.into());
        // Forge 10,000 messages per second from the first LAC's address. The second LAC retransmits when
        // other sources have filled the queue.
        for millisecond in 0..1_000 {
            for message in forged.by_ref().take(10) {
                waiting.put(at(millisecond), &sccrq(1, message));
            }
            if millisecond == 500 {
                assert!(!waiting.put(at(500), &lac[0]), "the queue is full, but the SCCRQ is remembered");
                waiting.put(at(500), &lac[1]);
            }
        }
        for number in 10..10 + WAITING_MAX as u32 {
            waiting.put(at(1_200), &sccrq(number, 0));
        }
        assert_eq!(waiting.len(), WAITING_MAX);
        for lac in &lac {
            assert!(waiting.put(at(1_500), lac));
        }
        assert_eq!(waiting.len(), WAITING_MAX);
        assert_eq!(waiting.take(at(1_500), 2, |_| Some(true)), lac);
    }

    #[test]
    fn network_duplicate_is_not_treated_as_a_retransmission() {
        let mut waiting = SccrqQueue::default();
        waiting.put(at(0), &sccrq(1, 1));
        waiting.put(at(0), &sccrq(1, 2));
        waiting.put(Duration::from_millis(499), &sccrq(1, 2));
        assert_eq!(all(&mut waiting, at(1)), [sccrq(1, 1), sccrq(1, 2)]);
    }

    #[test]
    fn oversized_message_is_not_queued() {
        let mut waiting = SccrqQueue::default();
        let mut long = sccrq(1, 1);
        long.datagram.resize(WAITING_BYTES_MAX + 1, 0);
        assert!(!waiting.put(at(0), &long));
        long.datagram.pop();
        assert!(waiting.put(at(0), &long));
    }

    #[test]
    fn flooding_source_is_evicted_first_and_cannot_evict_others() {
        let mut waiting = SccrqQueue::default();
        for message in 0..2_000 {
            let queued = waiting.put(at(0), &sccrq(0, message));
            assert_eq!(queued, message < WAITING_PER_SOURCE_MAX as u32);
        }
        let others = (WAITING_MAX - WAITING_PER_SOURCE_MAX) as u32;
        for number in 1..=others + 10 {
            assert!(waiting.put(at(0), &sccrq(number, 0)));
        }
        assert_eq!(waiting.len(), WAITING_MAX);
        assert!(!waiting.put(at(0), &sccrq(0, 5_000)), "its source has the longest queue");
        for number in 1..=others + 10 {
            assert!(waiting.has(source(number)));
        }
    }
}
