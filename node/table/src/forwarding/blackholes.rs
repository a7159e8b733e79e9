//! Applies the table's blackholes to the pools, the announcements and the filters of the sessions that have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Table;
use holdfast_cluster::records::SessionRow;
use holdfast_cluster::table::Blackholes;
use holdfast_lns::rows::grant_row::net;
use holdfast_protocol::SessionIds;
use ipnet::IpNet;

use super::ForwardingUpdater;

/// The blackholes in force, each with its end as a time since boot.
pub type ActiveBlackholes = BTreeMap<IpNet, Duration>;

#[derive(Debug, Default)]
pub(super) struct AppliedBlackholes {
    stored: Blackholes,
    /// The table's elapsed time, and when it was first seen. Blackholes must also end while the table has no leader.
    clock: Option<(u64, Duration)>,
    next_end: Option<Duration>,
    active: Arc<ActiveBlackholes>,
    of_sessions: BTreeMap<SessionIds, Vec<IpNet>>,
}

/// The addresses, prefixes and routes of a session in the default VRF.
pub fn networks(row: &SessionRow) -> impl Iterator<Item = IpNet> {
    let routes = row.grant.routes.iter().map(|route| &route.network);
    let all = row.grant.addresses.iter().filter_map(net).chain(routes.filter_map(net));
    all.filter(|_| row.grant.vrf.is_none() && row.ppp.is_some())
}

/// The blackholes within the networks of a session.
pub fn of_row(active: &ActiveBlackholes, row: &SessionRow) -> impl Iterator<Item = (IpNet, Duration)> {
    let within = |own: IpNet| active.range(own.trunc()..).take_while(move |(net, _)| own.contains(*net));
    networks(row).take_while(|_| !active.is_empty()).flat_map(within).map(|(net, end)| (*net, *end))
}

impl AppliedBlackholes {
    /// Returns the blackholes that a session has had, and those of its new row.
    pub(super) fn set_session(&mut self, ids: SessionIds, row: Option<&SessionRow>) -> [Vec<IpNet>; 2] {
        let now =
            Vec::from_iter(row.into_iter().flat_map(|row| of_row(&self.active, row)).map(|(net, _)| net));
        let before = match now.is_empty() {
            true => self.of_sessions.remove(&ids),
            false => self.of_sessions.insert(ids, now.clone()),
        };
        [before.unwrap_or_default(), now]
    }

    /// Returns whether `active` may have changed.
    fn update(&mut self, now: Duration, stored: &Blackholes, elapsed_ms: u64) -> bool {
        let unchanged = self.clock.filter(|(known_ms, _)| *known_ms == elapsed_ms);
        let (has_ticked, (_, ticked_at)) =
            (unchanged.is_none(), *self.clock.insert(unchanged.unwrap_or((elapsed_ms, now))));
        let end = |until_ms: u64| {
            ticked_at.saturating_add(Duration::from_millis(until_ms.saturating_sub(elapsed_ms)))
        };
        let is_due = self.next_end.is_some_and(|next| has_ticked || next <= now);
        if !is_due && (Arc::ptr_eq(&self.stored, stored) || (self.stored.is_empty() && stored.is_empty())) {
            return false;
        }
        let all = stored.iter().map(|((address, length), until_ms)| {
            (IpNet::new_assert(*address, *length).trunc(), end(*until_ms))
        });
        self.active = Arc::new(all.filter(|(_, end)| *end > now).collect());
        (self.stored, self.next_end) = (stored.clone(), self.active.values().min().copied());
        true
    }
}

impl ForwardingUpdater {
    pub(super) fn follow_blackholes(&mut self, now: Duration, table: &Table) {
        if !self.blackholes.update(now, table.blackholes(), table.elapsed_ms()) {
            return;
        }
        let active = self.blackholes.active.clone();
        let before = self.directory.blackholes.swap(active.clone());
        if before.keys().eq(active.keys()) {
            return;
        }
        let (mut addresses, mut prefixes) = (BTreeSet::new(), BTreeSet::new());
        for net in active.keys() {
            match net {
                IpNet::V4(net) => addresses.insert(net.addr()),
                IpNet::V6(net) => prefixes.insert(*net),
            };
        }
        self.pools
            .pools
            .lock()
            .expect("the lock is not poisoned")
            .default
            .withhold(|it| it.blackholed = addresses);
        self.pools
            .prefixes
            .lock()
            .expect("the lock is not poisoned")
            .default
            .withhold(|it| it.blackholed = prefixes);
        self.routes.set_blackholes(active.keys().copied().collect());
        let has_new = active.keys().any(|net| !before.contains_key(net));
        let limit = if has_new { usize::MAX } else { 0 };
        let holders = self.directory.select(limit, |_, facts| of_row(&active, &facts.row).next().is_some());
        let affected = holders.iter().map(|(ids, _)| ids).chain(self.blackholes.of_sessions.keys());
        self.regroup(&Vec::from_iter(BTreeSet::from_iter(affected.copied())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blackhole_ends_even_if_the_clock_of_the_table_stands_still() {
        let stored = Blackholes::new([(([100, 64, 0, 7].into(), 32), 60_000)].into());
        let mut applied = AppliedBlackholes::default();
        let active = [100, 159, 160].map(|now| {
            applied.update(Duration::from_secs(now), &stored, 0);
            applied.active.len()
        });
        assert_eq!(active, [1, 1, 0]);
    }
}
