//! The FQ-CoDel queue of one session in one direction: flows are served round-robin, and new flows go first
//! (RFC 8290 §4).

use std::time::Duration;

use super::arena::{PacketArena, PacketList};
use super::codel::{self, Codel};
use super::flow_hash::FlowId;
use super::rate_and_burst::RateLimit;
use crate::ecn;

/// How many flows can wait at once in a queue of their own. Further flows share those queues.
pub(super) const FLOWS: usize = u64::BITS as usize;
/// Bytes that a flow may send in its turn: one full-size packet.
const QUANTUM: i32 = 1_514;

/// The result of taking the next packet from a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DequeueResult {
    /// The length of the dequeued packet, if there is one.
    pub length: Option<usize>,
    /// Whether the packet was marked with ECN instead of being dropped.
    pub is_marked: bool,
    /// Packets that were dropped before it.
    pub dropped: u32,
}

#[derive(Debug, Default)]
struct FlowQueue {
    id: FlowId,
    list: PacketList,
    bytes: u32,
    deficit: i32,
    codel: Codel,
}

/// A ring buffer of flow indexes in round-robin order.
#[derive(Debug)]
struct RoundRobin {
    numbers: [u8; FLOWS],
    first: usize,
    len: usize,
}

impl RoundRobin {
    const EMPTY: Self = Self { numbers: [0; FLOWS], first: 0, len: 0 };

    fn front(&self) -> Option<usize> {
        (self.len > 0).then(|| self.numbers[self.first].into())
    }

    fn push_back(&mut self, number: usize) {
        self.numbers[(self.first + self.len) % FLOWS] = number as u8;
        self.len += 1;
    }

    fn remove_front(&mut self) {
        self.first = (self.first + 1) % FLOWS;
        self.len -= 1;
    }
}

/// The per-flow queues of one session and their scheduler.
#[derive(Debug)]
pub(super) struct FairQueue {
    flows: [FlowQueue; FLOWS],
    /// One bit for each flow that is in `new` or in `old`.
    in_use: u64,
    new: RoundRobin,
    old: RoundRobin,
    packets: u32,
    bytes: usize,
}

impl Default for FairQueue {
    fn default() -> Self {
        Self {
            flows: std::array::from_fn(|_| FlowQueue::default()),
            in_use: 0,
            new: RoundRobin::EMPTY,
            old: RoundRobin::EMPTY,
            packets: 0,
            bytes: 0,
        }
    }
}

impl FairQueue {
    pub(super) fn packets(&self) -> u32 {
        self.packets
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether packets of this flow wait. A flow that shares the queue of another one is not recognized.
    pub(super) fn has(&self, id: FlowId) -> bool {
        self.find(id).is_some_and(|number| self.flows[number].bytes > 0)
    }

    /// Appends a packet. Returns `false` if the arena cannot store it.
    pub(super) fn push(&mut self, arena: &mut PacketArena, id: FlowId, packet: &[u8], now: Duration) -> bool {
        let number = self.find(id).unwrap_or_else(|| self.assign(id));
        let flow = &mut self.flows[number];
        let queued = arena.push(&mut flow.list, packet, now);
        if queued {
            flow.bytes += packet.len() as u32;
            self.bytes += packet.len();
            self.packets += 1;
        }
        queued
    }

    /// Drops the oldest packet of the flow with the most bytes, and returns whether there was one.
    pub(super) fn drop_fattest(&mut self, arena: &mut PacketArena) -> bool {
        let largest = self.numbers_in_use().max_by_key(|number| self.flows[*number].bytes);
        largest.is_some_and(|number| self.remove(arena, number, |_| {}).is_some())
    }

    /// Copies the next packet to the start of `out`.
    pub(super) fn pop(
        &mut self,
        arena: &mut PacketArena,
        now: Duration,
        limit: Option<&RateLimit>,
        out: &mut [u8],
    ) -> DequeueResult {
        self.pop_if(arena, now, codel::target(limit), out, |_, _| true)
    }

    /// Like [`Self::pop`], but stops at a packet that `may_leave` refuses. It is also told the flow's backlog: how long
    /// the packet has waited, or zero if it is the flow's only one.
    pub(super) fn pop_if(
        &mut self,
        arena: &mut PacketArena,
        now: Duration,
        target: Duration,
        out: &mut [u8],
        mut may_leave: impl FnMut(&[u8], Duration) -> bool,
    ) -> DequeueResult {
        let mut popped = DequeueResult::default();
        while let Some(number) = self.next_flow() {
            let flow = &self.flows[number];
            if let Some((next, since)) = arena.peek(&flow.list) {
                let since = if next.len() == flow.bytes as usize { now } else { since };
                if !may_leave(next, now.saturating_sub(since)) {
                    break;
                }
            }
            let copy = |packet: &[u8]| out[..packet.len()].copy_from_slice(packet);
            let (length, since) = self.remove(arena, number, copy).expect("the flow has a packet");
            let flow = &mut self.flows[number];
            let is_late = flow.codel.should_drop(now, now.saturating_sub(since), flow.bytes as usize, target);
            if !is_late || ecn::mark(&mut out[..length]) {
                flow.deficit -= length as i32;
                (popped.length, popped.is_marked) = (Some(length), is_late);
                break;
            }
            popped.dropped += 1;
        }
        popped
    }

    /// Returns the next flow to serve, which always has a packet.
    fn next_flow(&mut self) -> Option<usize> {
        loop {
            let is_new = self.new.len > 0;
            let list = if is_new { &mut self.new } else { &mut self.old };
            let number = list.front()?;
            let flow = &mut self.flows[number];
            if flow.deficit > 0 && flow.bytes > 0 {
                return Some(number);
            }
            list.remove_front();
            if flow.deficit <= 0 {
                flow.deficit += QUANTUM;
                self.old.push_back(number);
            } else if is_new && self.old.len > 0 {
                // An empty flow must not become new again before the others have had their turn.
                self.old.push_back(number);
            } else {
                self.in_use &= !(1 << number);
            }
        }
    }

    fn remove(
        &mut self,
        arena: &mut PacketArena,
        number: usize,
        to: impl FnOnce(&[u8]),
    ) -> Option<(usize, Duration)> {
        let flow = &mut self.flows[number];
        let (length, since) = arena.pop(&mut flow.list, to)?;
        flow.bytes -= length as u32;
        self.bytes -= length;
        self.packets -= 1;
        Some((length, since))
    }

    fn find(&self, id: FlowId) -> Option<usize> {
        self.numbers_in_use().find(|number| self.flows[*number].id == id)
    }

    /// Gives a flow its own queue if one is free, and otherwise always the same shared one.
    fn assign(&mut self, id: FlowId) -> usize {
        let number = self.in_use.trailing_ones() as usize;
        let Some(flow) = self.flows.get_mut(number) else {
            return id.0 as usize % FLOWS;
        };
        // Keep the CoDel state if the same flow returns to this queue.
        if flow.id != id {
            *flow = FlowQueue { id, ..FlowQueue::default() };
        }
        flow.deficit = QUANTUM;
        self.in_use |= 1 << number;
        self.new.push_back(number);
        number
    }

    fn numbers_in_use(&self) -> impl Iterator<Item = usize> + use<> {
        let rest = std::iter::successors(Some(self.in_use), |bits| Some(bits & bits.wrapping_sub(1)));
        rest.take_while(|bits| *bits != 0).map(|bits| bits.trailing_zeros() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(3);

    fn push(queue: &mut FairQueue, arena: &mut PacketArena, flow: u8, bytes: usize) {
        assert!(queue.push(arena, FlowId(flow.into()), &vec![flow; bytes], NOW));
    }

    /// The flows of the next packets.
    fn drain(queue: &mut FairQueue, arena: &mut PacketArena, count: usize) -> Vec<u8> {
        let mut out = [0; 2048];
        let next = |_| queue.pop(arena, NOW, None, &mut out).length.map(|_| out[0]);
        (0..count).filter_map(next).collect()
    }

    #[test]
    fn sparse_flow_is_dequeued_before_a_bulk_flow() {
        let (mut queue, mut arena) = (FairQueue::default(), PacketArena::new(64));
        (0..20).for_each(|_| push(&mut queue, &mut arena, 1, 1500));
        assert_eq!(drain(&mut queue, &mut arena, 3), [1, 1, 1]);
        push(&mut queue, &mut arena, 2, 100);
        assert_eq!(drain(&mut queue, &mut arena, 3), [2, 1, 1]);
        assert_eq!((queue.packets(), queue.bytes()), (15, 22_500));
    }

    #[test]
    fn flows_have_equal_shares_of_bytes_whatever_their_hashes() {
        let (mut queue, mut arena) = (FairQueue::default(), PacketArena::new(256));
        for _ in 0..60 {
            for (flow, bytes) in [(1, 1500), (65, 750), (65, 750)] {
                push(&mut queue, &mut arena, flow, bytes);
            }
        }
        let sent = drain(&mut queue, &mut arena, 90);
        let bytes = |flow: u8, size: usize| sent.iter().filter(|sent| **sent == flow).count() * size;
        assert!(bytes(1, 1500).abs_diff(bytes(65, 750)) <= 3_000, "{sent:?}");
    }

    #[test]
    fn flows_beyond_the_limit_share_queues_and_lose_nothing() {
        let (mut queue, mut arena) = (FairQueue::default(), PacketArena::new(256));
        (0..200).for_each(|flow| push(&mut queue, &mut arena, flow, 1000));
        let mut sent = drain(&mut queue, &mut arena, 201);
        sent.sort_unstable();
        assert_eq!(sent, Vec::from_iter(0..200));
        assert_eq!((queue.in_use, queue.bytes(), arena.free()), (0, 0, 256));
    }

    #[test]
    fn overflow_drops_from_the_flow_with_the_most_bytes() {
        let (mut queue, mut arena) = (FairQueue::default(), PacketArena::new(64));
        assert!(!queue.drop_fattest(&mut arena));
        for (flow, bytes) in [(3, 100), (1, 1500), (1, 1500), (1, 1500)] {
            push(&mut queue, &mut arena, flow, bytes);
        }
        assert!((0..3).all(|_| queue.drop_fattest(&mut arena)));
        assert_eq!(drain(&mut queue, &mut arena, 3), [3]);
    }
}
