//! The unverified sessions of the cluster, and the calls of this node that are about to become one.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::records::Unverified;
use holdfast_config::Config;
use holdfast_protocol::{SessionIds, TunnelId};
use holdfast_telemetry::metrics::Limit;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct UnverifiedIndex(Mutex<Sets>);

#[derive(Debug, Default)]
struct Sets {
    outage: BTreeSet<SessionIds>,
    rejected: BTreeSet<SessionIds>,
    reserved: BTreeSet<SessionIds>,
    by_tunnel: BTreeMap<TunnelId, usize>,
}

impl UnverifiedIndex {
    /// Counts a call towards the limits until it is stored or released. Fails with the limit that is reached.
    pub fn reserve(&self, ids: SessionIds, mark: &Unverified, config: &Config) -> Result<(), Limit> {
        let max_rejected = if mark.is_outage() { usize::MAX } else { config.max_rejected() };
        let mut sets = self.0.lock();
        let others = sets.rejected.len() + sets.reserved.len();
        match () {
            () if sets.outage.len() + others >= config.login.max_unverified => {
                return Err(Limit::UnverifiedSessions);
            }
            () if others >= max_rejected => {
                return Err(Limit::RejectedSessions);
            }
            () => sets.reserved.insert(ids),
        };
        Ok(())
    }

    /// The number of stored sessions in each tunnel that has some.
    pub fn by_tunnel(&self) -> BTreeMap<TunnelId, usize> {
        self.0.lock().by_tunnel.clone()
    }

    pub fn release(&self, ids: SessionIds) {
        self.0.lock().reserved.remove(&ids);
    }

    pub fn contains(&self, ids: SessionIds) -> bool {
        let sets = self.0.lock();
        [&sets.outage, &sets.rejected, &sets.reserved].iter().any(|set| set.contains(&ids))
    }

    /// The numbers of sessions from outages, and from rejected logins.
    pub fn counts(&self) -> [usize; 2] {
        let sets = self.0.lock();
        [sets.outage.len(), sets.rejected.len()]
    }

    pub fn of_outages(&self) -> Vec<SessionIds> {
        self.0.lock().outage.iter().copied().collect()
    }

    pub(crate) fn set(&self, ids: SessionIds, mark: Option<Unverified>) {
        let Sets { outage, rejected, reserved, by_tunnel } = &mut *self.0.lock();
        if (outage.remove(&ids) || rejected.remove(&ids))
            && let Some(count @ 2..) = by_tunnel.remove(&ids.0)
        {
            by_tunnel.insert(ids.0, count - 1);
        }
        if let Some(mark) = mark {
            *by_tunnel.entry(ids.0).or_default() += 1;
            reserved.remove(&ids);
            (if mark.is_outage() { outage } else { rejected }).insert(ids);
        }
    }
}
