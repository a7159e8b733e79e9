//! Preallocated buffers for the packets that a shaper queues. Packets are copied in and out, so queueing
//! never allocates.

use std::time::Duration;

use crate::NONE;

/// Size of a slot in bytes. A longer packet cannot be queued, and is dropped if it exceeds the rate limit.
pub const SLOT_BYTES: usize = 2_048;

/// A list of packets, oldest first.
#[derive(Clone, Copy, Debug)]
pub(super) struct PacketList {
    head: u32,
    tail: u32,
}

impl Default for PacketList {
    fn default() -> Self {
        Self { head: NONE, tail: NONE }
    }
}

/// Describes the packet in one slot of the arena.
#[derive(Clone, Copy, Debug, Default)]
struct PacketSlot {
    next: u32,
    length: u16,
    since: Duration,
}

/// A pool of fixed-size packet slots, which are linked into lists.
#[derive(Debug, Default)]
pub(super) struct PacketArena {
    octets: Vec<u8>,
    /// The slots that have ever been used.
    slots: Vec<PacketSlot>,
    /// Those of them that are free again.
    free: Vec<u32>,
}

impl PacketArena {
    /// Allocates space for `slots` packets. The kernel commits the pages only when they are used.
    pub(super) fn new(slots: u32) -> Self {
        Self {
            octets: vec![0; slots as usize * SLOT_BYTES],
            slots: Vec::with_capacity(slots as usize),
            free: Vec::with_capacity(slots as usize),
        }
    }

    /// How many more packets fit.
    pub(super) fn free(&self) -> u32 {
        (self.octets.len() / SLOT_BYTES - self.slots.len() + self.free.len()) as u32
    }

    fn take_slot(&mut self) -> Option<u32> {
        if self.free.is_empty() && self.free() > 0 {
            self.free.push(self.slots.len() as u32);
            self.slots.push(PacketSlot::default());
        }
        self.free.pop()
    }

    /// Appends a packet to `list`. Returns `false` if no slot is free or the packet is too long.
    pub(super) fn push(&mut self, list: &mut PacketList, packet: &[u8], since: Duration) -> bool {
        let length = packet.len();
        let Some(at) = (length <= SLOT_BYTES).then(|| self.take_slot()).flatten() else {
            return false;
        };
        let start = at as usize * SLOT_BYTES;
        self.octets[start..start + length].copy_from_slice(packet);
        self.slots[at as usize] = PacketSlot { next: NONE, length: length as u16, since };
        match list.tail {
            NONE => list.head = at,
            tail => self.slots[tail as usize].next = at,
        }
        list.tail = at;
        true
    }

    /// The oldest packet of `list`, and the time at which it was queued.
    #[inline]
    pub(super) fn peek(&self, list: &PacketList) -> Option<(&[u8], Duration)> {
        let slot = self.slots.get(list.head as usize)?;
        let start = self.octets.get(list.head as usize * SLOT_BYTES..)?;
        Some((start.get(..slot.length.into())?, slot.since))
    }

    /// Removes the oldest packet of `list` and passes it to `to`. Returns its length and the time at which it
    /// was queued.
    pub(super) fn pop(&mut self, list: &mut PacketList, to: impl FnOnce(&[u8])) -> Option<(usize, Duration)> {
        let at = list.head;
        let slot = *self.slots.get(at as usize)?;
        list.head = slot.next;
        if list.head == NONE {
            list.tail = NONE;
        }
        let (start, length) = (at as usize * SLOT_BYTES, usize::from(slot.length));
        to(&self.octets[start..start + length]);
        self.free.push(at);
        Some((length, slot.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_fifo_and_slots_are_reused() {
        let mut arena = PacketArena::new(3);
        let mut lists = [PacketList::default(); 2];
        let now = Duration::from_secs(1);
        assert!(arena.push(&mut lists[0], b"a", now));
        assert!(arena.push(&mut lists[1], b"bb", now));
        assert!(arena.push(&mut lists[0], b"ccc", now));
        assert!(arena.free() == 0 && !arena.push(&mut lists[1], b"d", now));
        let mut pop = |list: usize| {
            let mut octets = Vec::new();
            arena.pop(&mut lists[list], |packet| octets.extend_from_slice(packet))?;
            Some(octets)
        };
        assert_eq!(pop(0), Some(b"a".to_vec()));
        assert_eq!(pop(0), Some(b"ccc".to_vec()));
        assert_eq!(pop(0), None);
        assert_eq!(pop(1), Some(b"bb".to_vec()));
        assert!(lists.iter().all(|list| list.head == NONE && list.tail == NONE));
        assert!(arena.push(&mut lists[0], &[0; SLOT_BYTES], now));
        assert!(!arena.push(&mut lists[0], &[0; SLOT_BYTES + 1], now), "too large to queue");
    }
}
