//! Tracks the addresses and prefixes that are in hold-down after their release, as the session table does.
//!
//! For 30 s, the table gives a released network only to its last user, and only as exactly the same network. The pools
//! skip networks in hold-down. For a statically assigned network, this module predicts the table's decision before the
//! change is proposed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::bins::Rest;

/// Who had a network last, and how it rests.
#[derive(Clone, Debug)]
pub(super) struct Last {
    pub(super) user: String,
    pub(super) rest: Rest,
}

/// Forgets what has rested, so there are never more than sessions that ended in the last 32 s.
#[derive(Debug)]
pub(super) struct Resting<N> {
    last: BTreeMap<N, Last>,
    /// The first to have rested first.
    order: BTreeSet<(Duration, N)>,
}

impl<N> Default for Resting<N> {
    fn default() -> Self {
        Self {
            last: BTreeMap::new(),
            order: BTreeSet::new(),
        }
    }
}

impl<N: Copy + Ord> Resting<N> {
    /// The table has released it.
    pub(super) fn begin(&mut self, now: Duration, network: N, user: &str, rest: Rest) {
        while let Some((free_at, rested)) = self.order.first().copied()
            && free_at <= now
        {
            self.end(rested);
        }
        self.end(network);
        let user = user.to_owned();
        self.last.insert(network, Last { user, rest });
        self.order.insert((rest.free_at, network));
    }

    /// The table has given it to somebody.
    pub(super) fn end(&mut self, network: N) {
        if let Some(last) = self.last.remove(&network) {
            self.order.remove(&(last.rest.free_at, network));
        }
    }

    /// All, those too that have rested since anything was released.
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
