//! Tracks which tunnel IDs are free: neither in use nor in hold-down after their last tunnel.
//! [`holdfast_cluster::limits::ID_REST_MS`] sets the length of the hold-down.
//!
//! The session table validates each ID too. Without this index, when thousands of LACs dial after an outage, many would
//! get an ID in hold-down, be rejected, and retry seconds later. Each ID takes one machine word, so a search through
//! all IDs takes microseconds.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use holdfast_protocol::{Group, TunnelId};

/// The number of tunnel IDs in a group.
const IDS_PER_GROUP: u16 = 256;
/// Marks an ID that is in use or reserved.
const TAKEN: u64 = u64::MAX;

/// The tunnel ID allocator. Times are milliseconds on the session table's replicated clock.
#[derive(Debug)]
pub struct TunnelIdAllocator {
    /// For each ID, the time from which it is free, or [`TAKEN`].
    free_from: Box<[AtomicU64]>,
}

impl Default for TunnelIdAllocator {
    fn default() -> Self {
        let ids = 0..=u16::MAX;
        Self { free_from: ids.map(|_| AtomicU64::new(0)).collect() }
    }
}

impl TunnelIdAllocator {
    /// Reserves an ID. Returns `false` if it is not free.
    pub fn take(&self, id: TunnelId, now_ms: u64) -> bool {
        let take = |free_from| (free_from <= now_ms).then_some(TAKEN);
        self.of(id).try_update(Relaxed, Relaxed, take).is_ok()
    }

    /// Releases a reserved ID whose tunnel was never created.
    pub(crate) fn give_back(&self, id: TunnelId) {
        self.of(id).store(0, Relaxed);
    }

    /// Marks the ID of a tunnel in the table as in use.
    pub(crate) fn mark_taken(&self, id: TunnelId) {
        self.of(id).store(TAKEN, Relaxed);
    }

    /// Puts the ID of a removed tunnel in hold-down until `until_ms`.
    pub(crate) fn start_hold_down(&self, id: TunnelId, until_ms: u64) {
        self.of(id).store(until_ms, Relaxed);
    }

    /// How many IDs are in use or in hold-down.
    pub fn used(&self, now_ms: u64) -> usize {
        self.free_from.iter().filter(|from| from.load(Relaxed) > now_ms).count()
    }

    /// Finds a free ID in these groups that satisfies `fits`, starting at a random position.
    pub fn find(
        &self,
        groups: &[Group],
        random: u16,
        now_ms: u64,
        fits: impl Fn(TunnelId) -> bool,
    ) -> Option<TunnelId> {
        let count = groups.len() * usize::from(IDS_PER_GROUP);
        let start = (usize::from(random) * count) >> u16::BITS;
        let id_at = |at: usize| {
            let group = groups[at / usize::from(IDS_PER_GROUP)].index() as u16;
            TunnelId::new(group * IDS_PER_GROUP + at as u16 % IDS_PER_GROUP)
        };
        let is_free = |id: &TunnelId| self.of(*id).load(Relaxed) <= now_ms;
        (start..count).chain(0..start).filter_map(id_at).find(|id| is_free(id) && fits(*id))
    }

    fn of(&self, id: TunnelId) -> &AtomicU64 {
        &self.free_from[usize::from(id.get())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(id: u16) -> TunnelId {
        TunnelId::new(id).expect("not zero")
    }

    #[test]
    fn id_is_reserved_once_and_reused_only_after_its_hold_down() {
        let ids = TunnelIdAllocator::default();
        assert!(ids.take(id(0x0301), 5) && !ids.take(id(0x0301), 5));
        ids.give_back(id(0x0301));
        assert!(ids.take(id(0x0301), 5));
        ids.start_hold_down(id(0x0301), 90_000);
        assert!(!ids.take(id(0x0301), 89_999));
        assert!(ids.take(id(0x0301), 90_000));
    }

    #[test]
    fn the_last_free_id_is_found_wherever_the_search_begins() {
        let (ids, groups) = (TunnelIdAllocator::default(), [Group::new(0), Group::new(7)]);
        let all = || (1..256).chain(0x0700..0x0800).map(id);
        all().for_each(|one| ids.mark_taken(one));
        for random in [0, 1, 0x8000, u16::MAX] {
            assert_eq!(ids.find(&groups, random, 9, |_| true), None);
        }
        ids.start_hold_down(id(0x07ff), 9);
        for random in [0, 1, 0x8000, u16::MAX] {
            assert_eq!(ids.find(&groups, random, 9, |_| true), Some(id(0x07ff)));
        }
        assert_eq!(ids.find(&groups, 0, 8, |_| true), None, "the ID is in hold-down");
        assert_eq!(ids.find(&groups, 0, 9, |id| id.get() < 256), None);
        assert_eq!(ids.find(&[], 0, 9, |_| true), None);
    }
}
