//! Per-session counters of the XDP fast path.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};

use crate::ledger::{self, TrafficCounts};
use crate::rate::division::RatePart;

/// A [`crate::xdp::FlowEntry`] in the kernel's map: one direction of a session.
#[derive(Debug, Default)]
#[repr(C)]
pub struct XdpFlowSlot {
    /// The raw bytes of the entry's forwarding fields, which precede the counters.
    pub way: [AtomicU8; 32],
    /// Packet and byte counters. Only the kernel writes them.
    pub counted: [AtomicU64; 2],
    /// Token bucket state of the session's rate limit; see [`crate::rate::TokenBucket`].
    pub until: AtomicU64,
    limit: AtomicU64,
}

impl XdpFlowSlot {
    /// Writes this node's part of the rate to the lowest byte of the entry's `price`, if the entry has a limit.
    pub(super) fn set_part(&self, part: Option<RatePart>) {
        let limit = self.limit.load(Relaxed);
        if limit as u32 != 0 {
            let rest = limit & !u64::from(RatePart::WHOLE.0);
            self.limit.store(rest | part.map_or(0, |part| part.0.into()), Relaxed);
        }
    }

    /// Whether the slot has what [`Self::fill`] writes, apart from what traffic changes.
    pub fn has_settings_of(&self, bytes: [u8; 64]) -> bool {
        let expected = Self::default();
        expected.fill(bytes);
        let settings = |slot: &Self| {
            (
                slot.way.each_ref().map(|byte| byte.load(Relaxed)),
                slot.limit.load(Relaxed) & !u64::from(RatePart::WHOLE.0),
            )
        };
        settings(self) == settings(&expected)
    }

    /// Overwrites an unused slot with the bytes of a [`crate::xdp::FlowEntry`].
    pub fn fill(&self, bytes: [u8; 64]) {
        let (flow, rest) = bytes.split_at(self.way.len());
        for (field, byte) in self.way.iter().zip(flow) {
            field.store(*byte, Relaxed);
        }
        for (field, word) in self.counted.iter().chain([&self.until, &self.limit]).zip(rest.as_chunks().0) {
            field.store(u64::from_ne_bytes(*word), Relaxed);
        }
    }
}

/// The XDP map slots that hold the counters of one session.
#[derive(Clone, Copy, Debug)]
pub struct SessionXdpSlots {
    /// The upstream slot, then the downstream slot.
    pub directions: &'static [XdpFlowSlot; 2],
    /// Packets dropped by the rate limit, upstream then downstream. The fast path leaves all other drops to
    /// the slow path.
    pub policed: &'static [AtomicU64; 2],
}

/// Packet and byte counts, and the number of packets dropped by the rate limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct XdpTotals {
    pub(super) counts: TrafficCounts,
    pub(super) policed: [u64; 2],
}

/// The current and the replaced XDP slots of a session. A session gets new slots whenever it changes. Most
/// sessions never change once they carry traffic, so `earlier` needs no allocation.
#[derive(Debug, Default)]
pub(super) struct XdpCounters {
    pub(super) current: Option<SessionXdpSlots>,
    earlier: Option<Box<ReplacedSlots>>,
}

#[derive(Debug, Default)]
struct ReplacedSlots {
    /// Replaced slots in which in-flight packets may still be counted.
    retiring: Vec<SessionXdpSlots>,
    ended: XdpTotals,
}

impl XdpTotals {
    pub(super) fn plus(self, slots: &SessionXdpSlots) -> Self {
        let more = std::array::from_fn(|at| slots.directions[at / 2].counted[at % 2].load(Relaxed));
        Self {
            counts: ledger::sum(self.counts, more),
            policed: [0, 1].map(|at| self.policed[at].saturating_add(slots.policed[at].load(Relaxed))),
        }
    }
}

impl XdpCounters {
    pub(super) fn totals(&self) -> XdpTotals {
        let earlier =
            self.earlier.as_ref().map(|earlier| earlier.retiring.iter().fold(earlier.ended, XdpTotals::plus));
        self.current.iter().fold(earlier.unwrap_or_default(), XdpTotals::plus)
    }

    pub(super) fn begin(&mut self, slots: SessionXdpSlots) {
        if let Some(replaced) = self.current.replace(slots) {
            self.earlier.get_or_insert_default().retiring.push(replaced);
        }
    }

    /// Releases `slots` and returns the sum over all released slots, or `None` if `slots` do not belong to
    /// this session.
    pub(super) fn end(&mut self, slots: SessionXdpSlots) -> Option<TrafficCounts> {
        let matches = |known: &mut SessionXdpSlots| std::ptr::eq(known.policed, slots.policed);
        if self.current.take_if(matches).is_none() {
            let retiring = &mut self.earlier.as_mut()?.retiring;
            retiring.extract_if(.., matches).next()?;
            retiring.shrink_to_fit();
        }
        let earlier = self.earlier.get_or_insert_default();
        earlier.ended = earlier.ended.plus(&slots);
        let ended = earlier.ended;
        self.earlier.take_if(|earlier| earlier.retiring.is_empty() && ended == XdpTotals::default());
        Some(ended.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(packets: u64) -> SessionXdpSlots {
        let slots =
            SessionXdpSlots { directions: Box::leak(Box::default()), policed: Box::leak(Box::default()) };
        slots.directions[1].counted[0].store(packets, Relaxed);
        slots.policed[0].store(2 * packets, Relaxed);
        slots
    }

    #[test]
    fn totals_stay_exact_when_slots_are_released_in_any_order() {
        let expected = XdpTotals { counts: [0, 0, 12, 0], policed: [24, 0] };
        for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
            let (mut fast, all) = (XdpCounters::default(), [0, 5, 7].map(slots));
            all.into_iter().for_each(|slots| fast.begin(slots));
            let sums = order.map(|at| {
                let sum = fast.end(all[at]);
                // Simulate reuse of the slots by another session.
                all[at].directions[1].counted[0].store(1_000, Relaxed);
                assert_eq!((fast.end(all[at]), fast.totals()), (None, expected));
                sum
            });
            assert_eq!(sums[2], Some(expected.counts));
        }
    }
}
