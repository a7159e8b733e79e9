//! The sessions that lack an IPv6 value of their login, by cause.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::records::{Withheld, WithheldCause};
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct WithheldIndex(Mutex<BTreeMap<(WithheldCause, String), BTreeSet<SessionIds>>>);

/// The sessions with one cause, and with one pool if that is exhausted.
#[derive(Debug, PartialEq, Eq)]
pub struct WithheldGroup {
    pub cause: WithheldCause,
    pub pool: String,
    pub sessions: usize,
    pub example: SessionIds,
}

impl WithheldIndex {
    pub fn groups(&self) -> Vec<WithheldGroup> {
        let group = |((cause, pool), all): (&(WithheldCause, String), &BTreeSet<SessionIds>)| {
            Some(WithheldGroup {
                cause: *cause,
                pool: pool.clone(),
                sessions: all.len(),
                example: *all.first()?,
            })
        };
        self.0.lock().iter().filter_map(group).collect()
    }

    pub(crate) fn update(&self, ids: SessionIds, before: &[Withheld], now: &[Withheld]) {
        if before == now {
            return;
        }
        let mut groups = self.0.lock();
        before.iter().for_each(|withheld| _ = groups.entry(key(withheld)).or_default().remove(&ids));
        now.iter().for_each(|withheld| _ = groups.entry(key(withheld)).or_default().insert(ids));
        groups.retain(|_, sessions| !sessions.is_empty());
    }
}

impl WithheldGroup {
    /// Whether a session is in this group because of that value.
    pub fn has(&self, withheld: &Withheld) -> bool {
        key(withheld) == (self.cause, self.pool.clone())
    }
}

/// Only configured pools can be exhausted, so RADIUS cannot make the number of groups grow.
fn key(withheld: &Withheld) -> (WithheldCause, String) {
    let is_pool = withheld.cause() == WithheldCause::PoolExhausted;
    (withheld.cause(), if is_pool { withheld.value.clone() } else { String::new() })
}
