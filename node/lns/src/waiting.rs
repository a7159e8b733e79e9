//! SCCRQs that wait for a place among the half-open tunnels (S-9).
//!
//! When every LAC comes back at once, honest SCCRQs alone exceed the caps of [`super::admission`]. Dropped, each would come again
//! after 1, 2, 4, 8 s, by luck into a free place or not, and its LAC would give up after 31 s while the places stand empty most of the
//! time. So they wait, without an answer and without a commit, and are taken one source after the other: a source that floods waits
//! behind itself.
//!
//! A forged SCCRQ comes once, a LAC's again after a second. So what was repeated goes before what was not, and no flood of single ones takes
//! its room, neither that of its own source nor others'.
//!
//! Pure.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::BuildHasher;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Messages that wait. Beyond it the source with the most loses its newest, or nobody has more than the newcomer, who is dropped.
pub const WAITING_MAX: usize = 32_768;

/// Messages that wait of one source address; beyond it they are dropped.
pub const WAITING_PER_SOURCE_MAX: usize = 1_024;

/// Octets of a message that may wait: an SCCRQ has some 100 to 300, and so many of the longest would fill the memory.
pub const WAITING_OCTETS_MAX: usize = 1_024;

/// A message that its LAC has not retransmitted for this long is forgotten. A LAC retransmits after 1, 2, 4 and 8 s.
pub const WAITING_TIME: Duration = Duration::from_secs(10);

/// After those retransmissions, a LAC may be silent for 16 s before it gives up, 31 s after its first attempt (RFC 2661 §5.8).
/// In a mass redial all LACs are silent together, and a node that forgot their messages would be idle.
const LAC_PATIENCE: Duration = Duration::from_secs(30);

/// A message that comes again after this long is repeated; sooner, the network has doubled it.
const REPEATED_AFTER: Duration = Duration::from_millis(500);

/// Messages of which it is remembered when they came first, whether they wait or found no room: twice as many, in two generations. Of 10,000
/// a second that is three seconds.
const SEEN_MAX: usize = 32_768;

/// A message with tunnel id 0, as it arrived.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Waiter {
    /// Who sent it.
    pub from: SocketAddr,
    /// Where to.
    pub to: SocketAddr,
    /// Its octets.
    pub datagram: Vec<u8>,
    /// Another node had no place for it.
    pub relayed: bool,
}

/// See the module. Messages are known by a digest that nobody outside can foresee.
#[derive(Debug, Default)]
pub struct Waiting {
    waiters: HashMap<u64, Entry>,
    repeated: FairQueue,
    single: FairQueue,
    /// When messages came first: the present generation, and the one before.
    seen: [HashMap<u64, Duration>; 2],
}

#[derive(Debug)]
struct Entry {
    waiter: Waiter,
    /// When it is forgotten, unless it is retransmitted.
    expires: Duration,
    is_repeated: bool,
}

/// The waiters of one priority, served round-robin by source address.
#[derive(Debug, Default)]
struct FairQueue {
    /// By source, the first come first.
    sources: HashMap<IpAddr, VecDeque<u64>>,
    /// Sources in the order in which they are served, each once; one may have nobody left.
    turns: VecDeque<IpAddr>,
    in_turns: HashSet<IpAddr>,
    /// The same by how many wait.
    sizes: BTreeSet<(usize, IpAddr)>,
}

impl Waiting {
    /// How many wait.
    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    /// Whether none waits.
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Whether anything of this source waits.
    pub fn has(&self, source: IpAddr) -> bool {
        self.repeated.size(source) + self.single.size(source) > 0
    }

    /// Puts a message behind those of its source and rank, or notes that it was repeated. `false` if there is no room, or it is too long.
    pub fn put(&mut self, now: Duration, waiter: &Waiter) -> bool {
        if waiter.datagram.len() > WAITING_OCTETS_MAX {
            return false;
        }
        let digest = self.waiters.hasher().hash_one(waiter);
        let first = self.first_seen(now, digest);
        let is_repeated = now >= first + REPEATED_AFTER;
        let expires = match now >= first + WAITING_TIME {
            true => (now + WAITING_TIME).max(first + LAC_PATIENCE),
            false => now + WAITING_TIME,
        };
        if let Some(known) = self.waiters.get_mut(&digest) {
            known.expires = expires;
            if known.is_repeated || !is_repeated {
                return true;
            }
            self.remove(digest);
        }
        if !self.make_room(waiter.from.ip(), is_repeated) {
            return false;
        }
        self.queue(is_repeated).push(waiter.from.ip(), digest);
        let entry = Entry {
            waiter: waiter.clone(),
            expires,
            is_repeated,
        };
        self.waiters.insert(digest, entry);
        true
    }

    /// Takes up to `most` messages, the repeated before the others and one of each source in turn, that `admit` lets in. It says for a source
    /// whether it may have a place; `None`: nobody may now.
    pub fn take(
        &mut self,
        now: Duration,
        most: usize,
        mut admit: impl FnMut(IpAddr) -> Option<bool>,
    ) -> Vec<Waiter> {
        let mut taken = Vec::new();
        for is_repeated in [true, false] {
            let mut in_vain = 0;
            while taken.len() < most && in_vain < self.queue(is_repeated).turns.len() {
                let Some(source) = self.queue(is_repeated).next_turn() else {
                    break;
                };
                self.forget_silent(now, source, is_repeated);
                let Some(first) = self.queue(is_repeated).first(source) else {
                    continue;
                };
                let admitted = admit(source);
                if admitted == Some(true) {
                    in_vain = 0;
                    taken.extend(self.remove(first));
                } else {
                    in_vain += 1;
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

    /// When a message came first, as far as is remembered.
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

    /// Whether there is room for one more of a source. A repeated one takes that of a single one; otherwise the source with the most of the
    /// same rank loses its newest, if it has more.
    fn make_room(&mut self, source: IpAddr, is_repeated: bool) -> bool {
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

    fn forget_silent(&mut self, now: Duration, source: IpAddr, is_repeated: bool) {
        while let Some(first) = self.queue(is_repeated).first(source)
            && now >= self.waiters[&first].expires
        {
            self.remove(first);
        }
    }

    fn remove(&mut self, digest: u64) -> Option<Waiter> {
        let Entry {
            waiter, is_repeated, ..
        } = self.waiters.remove(&digest)?;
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

    /// The source with the most, and how many that is.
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
        let source = self.turns.pop_front()?;
        self.in_turns.remove(&source);
        Some(source)
    }

    fn wait_for_turn(&mut self, source: IpAddr) {
        if self.size(source) > 0 && self.in_turns.insert(source) {
            self.turns.push_back(source);
        }
    }

    /// Most often it is the first or the last one.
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

    fn waiter(number: u32, message: u32) -> Waiter {
        Waiter {
            from: SocketAddr::new(source(number), 1701),
            to: SocketAddr::from(([192, 0, 2, 1], 1701)),
            datagram: message.to_be_bytes().to_vec(),
            relayed: false,
        }
    }

    fn all(waiting: &mut Waiting, now: Duration) -> Vec<Waiter> {
        waiting.take(now, usize::MAX, |_| Some(true))
    }

    #[test]
    fn sources_are_served_in_turn_and_each_in_its_order() {
        let mut waiting = Waiting::default();
        for (number, message) in [(1, 1), (1, 2), (1, 3), (2, 4), (3, 5), (1, 1)] {
            assert!(waiting.put(at(0), &waiter(number, message)));
        }
        assert_eq!(waiting.len(), 5, "a repetition waits but once");
        let order = [(1, 1), (2, 4), (3, 5), (1, 2), (1, 3)];
        assert_eq!(
            all(&mut waiting, at(1)),
            order.map(|(number, message)| waiter(number, message))
        );
        assert!(waiting.is_empty() && !waiting.has(source(1)));
    }

    #[test]
    fn who_may_not_is_passed_over_and_goes_on_waiting() {
        let mut waiting = Waiting::default();
        for number in 1..=3 {
            waiting.put(at(0), &waiter(number, number));
        }
        let taken = waiting.take(at(0), 9, |who| Some(who != source(1)));
        assert_eq!(taken, [waiter(2, 2), waiter(3, 3)]);
        assert!(waiting.take(at(0), 9, |_| None).is_empty());
        assert_eq!(all(&mut waiting, at(0)), [waiter(1, 1)]);
    }

    #[test]
    fn what_is_not_repeated_is_forgotten() {
        let mut waiting = Waiting::default();
        waiting.put(at(0), &waiter(1, 1));
        waiting.put(at(0), &waiter(1, 2));
        waiting.put(at(8), &waiter(1, 2));
        assert_eq!(all(&mut waiting, at(10)), [waiter(1, 2)]);
        assert!(waiting.is_empty());
    }

    #[test]
    fn a_message_is_kept_through_the_last_pause_of_its_lac() {
        for (now, expected) in [(29, 1), (30, 0)] {
            let mut waiting = Waiting::default();
            for sent in [0, 1, 3, 7, 15] {
                waiting.put(at(sent), &waiter(1, 1));
            }
            assert_eq!(all(&mut waiting, at(now)).len(), expected);
        }
    }

    #[test]
    fn what_a_lac_repeats_goes_before_a_flood_of_single_ones() {
        let (mut waiting, mut forged) = (Waiting::default(), 1_000..);
        let lac = [waiter(1, 1), waiter(2, 2)];
        let at = |milliseconds: u32| Duration::from_millis(milliseconds.into());
        // 10,000 a second of the first LAC's address; the second one's requests come to a full house of others.
        for millisecond in 0..1_000 {
            for message in forged.by_ref().take(10) {
                waiting.put(at(millisecond), &waiter(1, message));
            }
            if millisecond == 500 {
                assert!(
                    !waiting.put(at(500), &lac[0]),
                    "there is no room, but it is remembered"
                );
                waiting.put(at(500), &lac[1]);
            }
        }
        for number in 10..10 + WAITING_MAX as u32 {
            waiting.put(at(1_200), &waiter(number, 0));
        }
        assert_eq!(waiting.len(), WAITING_MAX);
        for lac in &lac {
            assert!(waiting.put(at(1_500), lac));
        }
        assert_eq!(waiting.len(), WAITING_MAX);
        assert_eq!(waiting.take(at(1_500), 2, |_| Some(true)), lac);
    }

    #[test]
    fn what_the_network_doubles_is_not_repeated() {
        let mut waiting = Waiting::default();
        waiting.put(at(0), &waiter(1, 1));
        waiting.put(at(0), &waiter(1, 2));
        waiting.put(Duration::from_millis(499), &waiter(1, 2));
        assert_eq!(all(&mut waiting, at(1)), [waiter(1, 1), waiter(1, 2)]);
    }

    #[test]
    fn a_long_message_does_not_wait() {
        let mut waiting = Waiting::default();
        let mut long = waiter(1, 1);
        long.datagram.resize(WAITING_OCTETS_MAX + 1, 0);
        assert!(!waiting.put(at(0), &long));
        long.datagram.pop();
        assert!(waiting.put(at(0), &long));
    }

    #[test]
    fn a_source_that_floods_makes_room_for_others_and_takes_none_of_theirs() {
        let mut waiting = Waiting::default();
        for message in 0..2_000 {
            let room = waiting.put(at(0), &waiter(0, message));
            assert_eq!(room, message < WAITING_PER_SOURCE_MAX as u32);
        }
        let others = (WAITING_MAX - WAITING_PER_SOURCE_MAX) as u32;
        for number in 1..=others + 10 {
            assert!(waiting.put(at(0), &waiter(number, 0)));
        }
        assert_eq!(waiting.len(), WAITING_MAX);
        assert!(!waiting.put(at(0), &waiter(0, 5_000)), "it has the most itself");
        for number in 1..=others + 10 {
            assert!(waiting.has(source(number)));
        }
    }
}
