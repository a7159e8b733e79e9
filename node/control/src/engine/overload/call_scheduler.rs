//! Shares a shard's free setup slots among the calls that wait in its tunnels: in turn among the LACs, and within a LAC
//! in turn among its tunnels.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use holdfast_lns::tunnel::CallBacklog;
use holdfast_protocol::TunnelId;

/// The calls that may wait on one shard, apart from one in each tunnel.
pub(in crate::engine) const CALLS_WAITING_MAX: usize = 32_768;
/// The calls of one turn. They share a change of the table.
const QUANTUM: usize = 4;
/// At this interval, one call of a tunnel with few passes even a full window.
const QUIET_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(in crate::engine) struct CallScheduler {
    backlogs: BTreeMap<TunnelId, (IpAddr, CallBacklog)>,
    waiting: usize,
    ready: BTreeMap<IpAddr, ReadyTunnels>,
    last_lac: Option<IpAddr>,
    /// The slots that tunnels have been given, but have not used yet.
    granted: BTreeMap<TunnelId, usize>,
    next_quiet: Duration,
    is_backlogged: bool,
}

/// The tunnels of one LAC that can answer calls, each with their number.
#[derive(Debug, Default)]
struct ReadyTunnels {
    calls: BTreeMap<TunnelId, usize>,
    last: Option<TunnelId>,
}

impl CallScheduler {
    pub(in crate::engine) fn set_backlog(&mut self, tunnel: TunnelId, lac: IpAddr, backlog: CallBacklog) {
        let before = match backlog.waiting {
            0 => self.backlogs.remove(&tunnel),
            _ => self.backlogs.insert(tunnel, (lac, backlog)),
        };
        self.waiting = self.waiting + backlog.waiting - before.map_or(0, |(_, it)| it.waiting);
        if backlog.admissible > 0 && !self.is_granted(tunnel) {
            self.ready.entry(lac).or_default().calls.insert(tunnel, backlog.admissible);
        } else if before.is_some() {
            self.take(lac, tunnel, usize::MAX);
        }
    }

    /// Forgets a tunnel's calls and its unused slots.
    pub(in crate::engine) fn remove(&mut self, tunnel: TunnelId) {
        self.granted.remove(&tunnel);
        if let Some(&(lac, _)) = self.backlogs.get(&tunnel) {
            self.set_backlog(tunnel, lac, CallBacklog::default());
        }
    }

    pub(in crate::engine) fn is_granted(&self, tunnel: TunnelId) -> bool {
        self.granted.contains_key(&tunnel)
    }

    pub(in crate::engine) fn waiting(&self) -> usize {
        self.waiting
    }

    /// The waiting calls for which the LAC's receive window is the bottleneck.
    pub(in crate::engine) fn waiting_for_lacs(&self) -> usize {
        self.backlogs.values().filter(|(_, it)| it.is_limited_by_lac).map(|(_, it)| it.waiting).sum()
    }

    /// The tunnels with waiting calls.
    pub(in crate::engine) fn tunnels(&self) -> impl Iterator<Item = TunnelId> {
        self.backlogs.keys().copied()
    }

    /// Whether the slots did not suffice at the last [`Self::grant`].
    pub(in crate::engine) fn is_backlogged(&self) -> bool {
        self.is_backlogged
    }

    /// Distributes about `free` slots. Returns how many calls each tunnel may answer.
    pub(in crate::engine) fn grant(&mut self, now: Duration, free: usize) -> BTreeMap<TunnelId, usize> {
        let (mut grants, mut used) = (BTreeMap::new(), self.granted.values().sum::<usize>());
        while used < free
            && let Some((lac, tunnel)) = self.next_in_turn()
        {
            let calls = self.take(lac, tunnel, QUANTUM);
            *grants.entry(tunnel).or_default() += calls;
            used += calls;
        }
        if now >= self.next_quiet {
            self.next_quiet = now + QUIET_INTERVAL;
            self.quietest().into_iter().for_each(|tunnel| *grants.entry(tunnel).or_default() += 1);
        }
        self.is_backlogged = used >= free && self.waiting > 0;
        for (tunnel, calls) in &grants {
            self.take(self.backlogs[tunnel].0, *tunnel, usize::MAX);
            self.granted.insert(*tunnel, *calls);
        }
        grants
    }

    fn next_in_turn(&mut self) -> Option<(IpAddr, TunnelId)> {
        let lac = advance(&self.ready, &mut self.last_lac)?;
        let ReadyTunnels { calls, last } = self.ready.get_mut(&lac)?;
        Some((lac, advance(calls, last)?))
    }

    /// Of the tunnels with few waiting calls, one of the LAC with the fewest.
    fn quietest(&self) -> Option<TunnelId> {
        let waiting = |tunnel: &TunnelId| self.backlogs[tunnel].1.waiting;
        let candidate = |lac: &ReadyTunnels| {
            let quiet = lac.calls.keys().find(|tunnel| waiting(tunnel) <= QUANTUM)?;
            Some((lac.calls.keys().map(waiting).sum::<usize>(), *quiet))
        };
        self.ready.values().filter_map(candidate).min().map(|(_, tunnel)| tunnel)
    }

    /// Takes up to `most` of a tunnel's admissible calls, and returns their number.
    fn take(&mut self, lac: IpAddr, tunnel: TunnelId, most: usize) -> usize {
        let Some(ReadyTunnels { calls, .. }) = self.ready.get_mut(&lac) else { return 0 };
        let count = calls.remove(&tunnel).unwrap_or(0);
        calls.extend((count > most).then(|| (tunnel, count - most)));
        if calls.is_empty() {
            self.ready.remove(&lac);
        }
        count.min(most)
    }
}

/// Moves a cursor to the next key, and from the last to the first.
fn advance<K: Copy + Ord, V>(map: &BTreeMap<K, V>, cursor: &mut Option<K>) -> Option<K> {
    let (next, _) = map.range((cursor.map_or(Unbounded, Excluded), Unbounded)).chain(map).next()?;
    Some(*cursor.insert(*next))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each tunnel is given as its LAC and its waiting calls.
    fn scheduler(tunnels: &[(u8, usize)]) -> CallScheduler {
        let mut scheduler = CallScheduler::default();
        for (id, &(lac, waiting)) in (1..).filter_map(TunnelId::new).zip(tunnels) {
            let backlog = CallBacklog { waiting, admissible: waiting, is_limited_by_lac: false };
            scheduler.set_backlog(id, [10, 0, 0, lac].into(), backlog);
        }
        scheduler
    }

    fn grant(scheduler: &mut CallScheduler, free: usize) -> Vec<(u16, usize)> {
        scheduler.grant(Duration::ZERO, free).into_iter().map(|(id, calls)| (id.get(), calls)).collect()
    }

    #[test]
    fn more_tunnels_give_a_lac_no_larger_share() {
        let mut scheduler = scheduler(&[(1, 50), (1, 50), (1, 50), (2, 50)]);
        assert_eq!(grant(&mut scheduler, 48), [(1, 8), (2, 8), (3, 8), (4, 24)]);
        assert!(scheduler.is_backlogged());
    }

    #[test]
    fn a_quiet_lac_passes_a_full_window_at_a_limited_rate() {
        let mut scheduler = scheduler(&[(1, 50), (1, 1), (2, 2), (3, 3)]);
        assert_eq!(grant(&mut scheduler, 0), [(3, 1)]);
        assert_eq!(grant(&mut scheduler, 0), []);
    }

    #[test]
    fn a_stopped_tunnel_returns_its_slots() {
        let mut scheduler = scheduler(&[(1, 50), (2, 50)]);
        assert_eq!(grant(&mut scheduler, 4), [(1, 4)]);
        assert_eq!(grant(&mut scheduler, 4), []);
        scheduler.remove(TunnelId::new(1).expect("not zero"));
        assert_eq!((grant(&mut scheduler, 4), scheduler.waiting()), (vec![(2, 4)], 50));
    }
}
