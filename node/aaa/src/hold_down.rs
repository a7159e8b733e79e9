//! Tracks the addresses and prefixes that are in hold-down after their release, as the session table does.
//!
//! For 30 s, the table gives a released network only to its last user, and only as exactly the same network. The pools
//! skip networks in hold-down. For a statically assigned network, this module predicts the table's decision before the
//! change is proposed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::limits::{ADDRESS_REST_MS, TABLE_TIME_STEP_MS};

use super::free_list::HoldDown;

/// Time before a released address may be assigned to another user. It is slightly longer than the 30 s that
/// the session table enforces, because the table's replicated clock advances in steps.
pub const HOLD_DOWN_TIME: Duration = Duration::from_millis(ADDRESS_REST_MS + 2 * TABLE_TIME_STEP_MS);
/// Maximum expired entries to remove per release. Removing all entries of a mass disconnect at once would
/// stall the table's thread.
const EXPIRED_PER_RELEASE: usize = 16;

/// The previous user of a released network, and its hold-down.
#[derive(Clone, Debug)]
pub(super) struct HoldDownEntry {
    pub(super) user: String,
    pub(super) rest: HoldDown,
}

/// The networks in hold-down. The map grows only while none of its entries has expired.
#[derive(Debug)]
pub(super) struct HoldDownTracker<N> {
    last: BTreeMap<N, HoldDownEntry>,
    /// The entries ordered by the end of their hold-down.
    order: BTreeSet<(Duration, N)>,
    /// No hold-down ends before this time, because a node that is no longer a member may forward until then.
    pub(super) not_before: Duration,
    /// How long the table's clock has stood still within the last [`HOLD_DOWN_TIME`].
    pub(super) paused: Duration,
}

impl<N> Default for HoldDownTracker<N> {
    fn default() -> Self {
        Self {
            last: BTreeMap::new(),
            order: BTreeSet::new(),
            not_before: Duration::ZERO,
            paused: Duration::ZERO,
        }
    }
}

impl<N: Copy + Ord> HoldDownTracker<N> {
    /// The time up to which hold-downs have ended. Those of the table do not run while it has no leader.
    pub(super) fn expired_until(&self, now: Duration) -> Duration {
        now.saturating_sub(self.paused)
    }

    pub(super) fn is_active(&self, now: Duration, rest: HoldDown) -> bool {
        rest.free_at > self.expired_until(now)
    }

    /// A whole hold-down that begins now, for a release at log index `index`.
    pub(super) fn starting(&self, now: Duration, index: u64) -> HoldDown {
        HoldDown { free_at: (now + HOLD_DOWN_TIME).max(self.not_before), index }
    }

    /// Returns the previous user of a network in hold-down, unless that user's name is exactly `user`.
    pub(super) fn other_user(&self, now: Duration, network: N, user: &str) -> Option<&HoldDownEntry> {
        self.last.get(&network).filter(|last| self.is_active(now, last.rest) && last.user != user)
    }

    /// Starts the hold-down of a network that the table has released.
    pub(super) fn begin(&mut self, now: Duration, network: N, user: &str, rest: HoldDown) {
        for _ in 0..EXPIRED_PER_RELEASE {
            match self.order.first() {
                Some(&(free_at, expired)) if free_at <= self.expired_until(now) => self.end(expired),
                _ => break,
            }
        }
        self.end(network);
        let user = user.to_owned();
        self.last.insert(network, HoldDownEntry { user, rest });
        self.order.insert((rest.free_at, network));
    }

    /// Restores a hold-down from the table. The network was released at or before log index `index`, and
    /// stays reserved for `user` for another `hold_ms`.
    pub(super) fn restore(
        &mut self,
        now: Duration,
        network: N,
        user: &str,
        hold_ms: u64,
        index: u64,
    ) -> HoldDown {
        // Add a margin, because the session table's replicated clock advances in steps.
        let left = Duration::from_millis(if hold_ms > 0 { hold_ms + TABLE_TIME_STEP_MS } else { 0 });
        let free_at = (now + left).max(self.not_before);
        let rest = HoldDown { free_at, index };
        // The table erases the names of users who left long ago. Skip such entries: without the name, the
        // hold-down would block even the previous user from its own fixed address.
        if hold_ms > 0 || (free_at > now && !user.is_empty()) {
            self.begin(now, network, user, rest);
        }
        rest
    }

    /// Returns the last log index that all forwarding nodes have applied: `of_members`, or 0 while a former
    /// member may still forward.
    pub(super) fn horizon(&self, now: Duration, of_members: u64) -> u64 {
        if now < self.not_before { 0 } else { of_members }
    }

    /// Ends the hold-down of a network, because it was reassigned or has expired.
    pub(super) fn end(&mut self, network: N) {
        if let Some(last) = self.last.remove(&network) {
            self.order.remove(&(last.rest.free_at, network));
        }
    }

    /// All entries, some of which may have expired.
    pub(super) fn all(&self) -> &BTreeMap<N, HoldDownEntry> {
        &self.last
    }
}

impl HoldDownEntry {
    /// Returns whether another user may get the network immediately as a fixed assignment. Every member that
    /// still forwards must have applied the release. The previous user's exact name must also be known,
    /// because the network is claimed under that name (`holdfast_lns::hold_down_transfer`).
    pub(super) fn can_be_reassigned(&self, horizon: u64) -> bool {
        !self.user.is_empty() && self.rest.index <= horizon
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_a_mass_disconnect_expire_a_few_at_a_time() {
        let (mut tracker, period) = (HoldDownTracker::default(), Duration::from_secs(30));
        let mut release = |now, network| {
            tracker.begin(now, network, "ada", HoldDown { free_at: now + period, index: 0 });
            tracker.all().len()
        };
        for network in 1..=2 * EXPIRED_PER_RELEASE {
            assert_eq!(release(Duration::ZERO, network), network);
        }
        assert_eq!([901, 902, 903].map(|network| release(period, network)), [EXPIRED_PER_RELEASE + 1, 2, 3]);
    }
}
