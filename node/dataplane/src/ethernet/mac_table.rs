//! Learns the MAC addresses behind the peer of one pseudowire, in a bounded set that packet threads update
//! without a lock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

/// A MAC address.
pub type Mac = [u8; 6];

/// An address can be stored in this many consecutive slots.
const PROBES: usize = 16;

/// An address expires after this many seconds without a frame. By then, switches have aged it out too.
const AGE_MAX_S: u16 = 3_600;

/// If there is no free slot, an address that has been idle for this many seconds is replaced.
const AGE_IDLE_S: u16 = 300;

const FREE: u64 = 0;

/// The learned MAC addresses of one pseudowire. Each slot holds an address, followed by the low 16 bits of
/// the second in which it was last seen.
#[derive(Debug)]
pub struct MacTable {
    slots: Box<[AtomicU64]>,
    has_changed: AtomicBool,
}

impl MacTable {
    /// Creates a table for about `addresses` entries. It has twice as many slots, to keep collisions rare.
    pub fn new(addresses: usize) -> Self {
        Self {
            slots: (0..slots_for(addresses)).map(|_| AtomicU64::new(FREE)).collect(),
            has_changed: AtomicBool::new(false),
        }
    }

    /// Whether [`Self::new`] would give a set of this size.
    pub fn is_sized_for(&self, addresses: usize) -> bool {
        self.slots.len() == slots_for(addresses)
    }

    /// Records a frame from `mac`. Returns `false` if no slot is available.
    pub fn learn(&self, mac: Mac, now: Duration) -> bool {
        let (key, seen) = (key(mac), second(now));
        let entry = key | u64::from(seen);
        if let Some(slot) = self.find(key) {
            if slot.load(Relaxed) != entry {
                slot.store(entry, Relaxed);
            }
            return true;
        }
        let is_free = |slot: &&AtomicU64| slot.load(Relaxed) == FREE;
        let is_idle = |slot: &&AtomicU64| age(slot.load(Relaxed), now) > AGE_IDLE_S;
        let slot =
            self.candidate_slots(key).find(is_free).or_else(|| self.candidate_slots(key).find(is_idle));
        slot.inspect(|slot| self.set(slot, entry)).is_some()
    }

    /// Removes the address of a host that has appeared on the trunk, so that it is not announced.
    pub fn forget(&self, mac: Mac) {
        if let Some(slot) = self.find(key(mac)) {
            self.set(slot, FREE);
        }
    }

    /// Removes addresses that have been idle for too long. Must be called at least once an hour.
    pub fn expire(&self, now: Duration) {
        for slot in &self.slots {
            let entry = slot.load(Relaxed);
            if entry != FREE && age(entry, now) > AGE_MAX_S {
                self.set(slot, FREE);
            }
        }
    }

    /// Replaces the contents with the addresses that another node has learned.
    pub fn replace(&self, macs: impl Iterator<Item = Mac>, now: Duration) {
        self.slots.iter().for_each(|slot| slot.store(FREE, Relaxed));
        macs.for_each(|mac| _ = self.learn(mac, now));
    }

    /// Iterates over the addresses from slot `position` on. Each item includes the position at which to
    /// resume.
    pub fn from(&self, position: usize) -> impl Iterator<Item = (usize, Mac)> {
        let slots = self.slots.iter().enumerate().skip(position);
        slots.filter_map(|(at, slot)| {
            let entry = slot.load(Relaxed);
            (entry != FREE).then_some((at + 1, *entry.to_be_bytes().first_chunk()?))
        })
    }

    /// Whether an address has been added or removed since the last call.
    pub fn take_changed(&self) -> bool {
        self.has_changed.swap(false, Relaxed)
    }

    fn set(&self, slot: &AtomicU64, entry: u64) {
        slot.store(entry, Relaxed);
        self.has_changed.store(true, Relaxed);
    }

    fn find(&self, key: u64) -> Option<&AtomicU64> {
        self.candidate_slots(key).find(|slot| slot.load(Relaxed) & !u64::from(u16::MAX) == key)
    }

    /// Returns the slots in which `key` can be stored. A peer that chooses colliding addresses fills only its
    /// own table, and each frame still costs only [`PROBES`] steps.
    fn candidate_slots(&self, key: u64) -> impl Iterator<Item = &AtomicU64> {
        let hash = (key >> u16::BITS).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> u32::BITS;
        let first = ((hash * (self.slots.len() - PROBES + 1) as u64) >> u32::BITS) as usize;
        self.slots[first..first + PROBES].iter()
    }
}

/// The highest `max_addresses` that can be configured. A stored row must not cause a larger allocation.
const ADDRESSES_MAX: usize = 4096;

fn slots_for(addresses: usize) -> usize {
    (2 * addresses.min(ADDRESSES_MAX)).max(PROBES)
}

fn key([a, b, c, d, e, f]: Mac) -> u64 {
    u64::from_be_bytes([a, b, c, d, e, f, 0, 0])
}

fn second(now: Duration) -> u16 {
    now.as_secs() as u16
}

/// Returns the entry's age in seconds, clamped at 0 because another thread's clock reading can be slightly
/// later than `now`.
fn age(entry: u64, now: Duration) -> u16 {
    second(now).wrapping_sub(entry as u16).cast_signed().max(0).cast_unsigned()
}
