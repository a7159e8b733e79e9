//! Tracks the addresses and prefixes that are in hold-down after their release, as the session table does.
//!
//! For 30 s, the table gives a released network only to its last user, and only as exactly the same network. The pools
//! skip networks in hold-down. For a statically assigned network, this module predicts the table's decision before the
//! change is proposed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::limits::TABLE_TIME_STEP_MS;

use super::bins::Rest;

/// Expired entries that one release removes. Removing all those of a mass disconnect at once would stall the table's thread.
const EXPIRED_PER_RELEASE: usize = 16;

/// Who had a network last, and how it rests.
#[derive(Clone, Debug)]
pub(super) struct Last {
    pub(super) user: String,
    pub(super) rest: Rest,
}

/// It grows only while none of its entries has expired.
#[derive(Debug)]
pub(super) struct Resting<N> {
    last: BTreeMap<N, Last>,
    /// The first to have rested first.
    order: BTreeSet<(Duration, N)>,
    /// No hold-down ends before this time, because a node that is no longer a member may forward until then.
    pub(super) not_before: Duration,
}

impl<N> Default for Resting<N> {
    fn default() -> Self {
        Self {
            last: BTreeMap::new(),
            order: BTreeSet::new(),
            not_before: Duration::ZERO,
        }
    }
}

impl<N: Copy + Ord> Resting<N> {
    /// The table has released it.
    pub(super) fn begin(&mut self, now: Duration, network: N, user: &str, rest: Rest) {
        for _ in 0..EXPIRED_PER_RELEASE {
            match self.order.first() {
                Some(&(free_at, rested)) if free_at <= now => self.end(rested),
                _ => break,
            }
        }
        self.end(network);
        let user = user.to_owned();
        self.last.insert(network, Last { user, rest });
        self.order.insert((rest.free_at, network));
    }

    /// The table remembers its release at log index `index` at the latest, and keeps it for `user` for another `rests_ms`.
    pub(super) fn restore(
        &mut self,
        now: Duration,
        network: N,
        user: &str,
        rests_ms: u64,
        index: u64,
    ) -> Rest {
        // The table's clock runs in steps.
        let left = Duration::from_millis(if rests_ms > 0 {
            rests_ms + TABLE_TIME_STEP_MS
        } else {
            0
        });
        let free_at = (now + left).max(self.not_before);
        let rest = Rest { free_at, index };
        // The name of a user who left long ago is erased. That user must not be refused a fixed address.
        if rests_ms > 0 || (free_at > now && !user.is_empty()) {
            self.begin(now, network, user, rest);
        }
        rest
    }

    /// The last log entry that all forwarding nodes have applied, given that entry for the members.
    pub(super) fn horizon(&self, now: Duration, of_members: u64) -> u64 {
        if now < self.not_before { 0 } else { of_members }
    }

    /// The table has given it to somebody.
    pub(super) fn end(&mut self, network: N) {
        if let Some(last) = self.last.remove(&network) {
            self.order.remove(&(last.rest.free_at, network));
        }
    }

    /// All entries, some of which may have expired.
    pub(super) fn all(&self) -> &BTreeMap<N, Last> {
        &self.last
    }
}

impl Last {
    pub(super) fn still_rests(&self, now: Duration) -> bool {
        self.rest.free_at > now
    }

    /// Whether another user may have the network at once, where he is given it by name: every member that still forwards knows that it
    /// is the last one's no more. He takes it over in the last user's name (`lns::inherited`), so that has to be known to the letter.
    pub(super) fn may_be_succeeded(&self, horizon: u64) -> bool {
        !self.user.is_empty() && self.rest.index <= horizon
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_a_mass_disconnect_expire_a_few_at_a_time() {
        let (mut resting, period) = (Resting::default(), Duration::from_secs(30));
        let mut release = |now, network| {
            resting.begin(
                now,
                network,
                "ada",
                Rest {
                    free_at: now + period,
                    index: 0,
                },
            );
            resting.all().len()
        };
        for network in 1..=2 * EXPIRED_PER_RELEASE {
            assert_eq!(release(Duration::ZERO, network), network);
        }
        assert_eq!(
            [901, 902, 903].map(|network| release(period, network)),
            [EXPIRED_PER_RELEASE + 1, 2, 3]
        );
    }
}
