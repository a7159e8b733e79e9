//! The requests that wait for one server. A free place goes to the LAC with the fewest requests in flight, and there
//! to the realm with the fewest. Neither a LAC's mass redial nor a slow realm can therefore hold up the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::congestion_window::MIN_WINDOW;
use crate::radius::request::RealmHash;

/// Once a login has waited this long, newer ones go first. In order of arrival, each would be sent just before its
/// subscriber hangs up.
const NEWEST_FIRST_AFTER: Duration = Duration::from_secs(5);

/// A LAC with at most this many requests, waiting or in flight, goes before those with more.
const QUIET_REQUESTS_MAX: usize = 4;

/// `None` for requests that are no logins.
type Lac = Option<IpAddr>;

/// What decides a request's place in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    pub(super) lac: Lac,
    pub(super) realm: RealmHash,
    pub(super) since: Duration,
    pub(super) token: u64,
}

/// The lowest share is served next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Share {
    /// The number of requests of a LAC. It is the same for all busy ones.
    load: usize,
    in_flight: usize,
    turn: u64,
}

#[derive(Debug, Default)]
struct LacQueue {
    share: Share,
    waiting: BTreeMap<RealmHash, BTreeSet<(Duration, u64)>>,
}

impl LacQueue {
    fn requests(&self) -> usize {
        self.share.in_flight + self.waiting.values().map(BTreeSet::len).sum::<usize>()
    }
}

/// The waiting requests of one server, and the shares of its window.
#[derive(Debug, Default)]
pub(super) struct FairQueue {
    lacs: BTreeMap<Lac, LacQueue>,
    /// The LACs that have waiting requests.
    order: BTreeSet<(Share, Lac)>,
    realms: BTreeMap<RealmHash, Share>,
    in_flight: usize,
    len: usize,
    turns: u64,
}

impl FairQueue {
    pub(super) fn push(&mut self, ticket: Ticket) {
        self.len += 1;
        self.change(ticket.lac, |lac| {
            lac.waiting.entry(ticket.realm).or_default().insert((ticket.since, ticket.token));
        });
    }

    /// Removes a request that is queued.
    pub(super) fn remove(&mut self, ticket: Ticket) {
        self.len -= 1;
        self.change(ticket.lac, |lac| {
            let waiting = lac.waiting.entry(ticket.realm).or_default();
            waiting.remove(&(ticket.since, ticket.token));
            if waiting.is_empty() {
                lac.waiting.remove(&ticket.realm);
            }
        });
    }

    /// The request whose turn it is.
    pub(super) fn next(&self, now: Duration) -> Option<Ticket> {
        let &(_, lac) = self.order.first()?;
        let (&realm, waiting) =
            self.lacs[&lac].waiting.iter().min_by_key(|(realm, _)| self.realms.get(realm))?;
        let is_overloaded = lac.is_some() && waiting.first()?.0 + NEWEST_FIRST_AFTER <= now;
        let &(since, token) = if is_overloaded { waiting.last() } else { waiting.first() }?;
        Some(Ticket { lac, realm, since, token })
    }

    /// Records that a request has taken a place in the window.
    pub(super) fn acquire(&mut self, ticket: Ticket) {
        self.in_flight += 1;
        let turn = self.turns;
        let serve = |share: &mut Share| *share = Share { in_flight: share.in_flight + 1, turn, ..*share };
        serve(self.realms.entry(ticket.realm).or_default());
        self.change(ticket.lac, |lac| serve(&mut lac.share));
    }

    /// Records that a request has completed or failed over.
    pub(super) fn release(&mut self, ticket: Ticket) {
        self.in_flight -= 1;
        self.realms.entry(ticket.realm).and_modify(|share| share.in_flight -= 1);
        self.change(ticket.lac, |lac| lac.share.in_flight -= 1);
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// The requests of a LAC that are waiting or in flight.
    pub(super) fn requests_of(&self, lac: Lac) -> usize {
        self.lacs.get(&lac).map_or(0, LacQueue::requests)
    }

    /// Whether a few other realms hold all places. One whose home server is down holds them for a long time.
    pub(super) fn is_shut_out(&self, realm: RealmHash) -> bool {
        let holds_places = |share: &&Share| share.in_flight > 0;
        self.realms.get(&realm).filter(holds_places).is_none()
            && (1..MIN_WINDOW).contains(&self.realms.values().filter(holds_places).count())
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The realms of the waiting requests, once for each LAC.
    pub(super) fn realms(&self) -> impl Iterator<Item = RealmHash> {
        self.lacs.values().flat_map(|lac| lac.waiting.keys().copied())
    }

    /// The tokens of all waiting requests.
    pub(super) fn tokens(&self) -> Vec<u64> {
        self.lacs.values().flat_map(|lac| lac.waiting.values().flatten()).map(|(_, token)| *token).collect()
    }

    fn change(&mut self, key: Lac, change: impl FnOnce(&mut LacQueue)) {
        self.turns += 1;
        let share = Share { turn: self.turns, ..Share::default() };
        let lac = self.lacs.entry(key).or_insert(LacQueue { share, ..LacQueue::default() });
        self.order.remove(&(lac.share, key));
        change(lac);
        lac.share.load = lac.requests().min(QUIET_REQUESTS_MAX + 1);
        if !lac.waiting.is_empty() {
            self.order.insert((lac.share, key));
        } else if lac.share.in_flight == 0 {
            self.lacs.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(lac: u8, token: u64) -> Ticket {
        let lac = (lac > 0).then(|| [192, 0, 2, lac].into());
        Ticket { lac, realm: RealmHash::default(), since: Duration::from_millis(token), token }
    }

    /// Serves requests one after the other.
    fn serve(queue: &mut FairQueue, now: Duration, count: usize) -> Vec<u64> {
        let next = |_| {
            let ticket = queue.next(now)?;
            queue.remove(ticket);
            queue.acquire(ticket);
            queue.release(ticket);
            Some(ticket.token)
        };
        (0..count).map_while(next).collect()
    }

    #[test]
    fn busy_lac_does_not_delay_other_lacs() {
        let mut queue = FairQueue::default();
        (0..1_000).for_each(|token| queue.push(ticket(1, token)));
        assert_eq!(serve(&mut queue, Duration::ZERO, 3), [0, 1, 2]);
        [ticket(2, 2_000), ticket(2, 2_001), ticket(3, 3_000)].into_iter().for_each(|it| queue.push(it));
        assert_eq!(serve(&mut queue, Duration::ZERO, 6), [3_000, 2_000, 2_001, 3, 4, 5]);
        assert_eq!((queue.len(), queue.tokens().last()), (994, Some(&999)));
    }

    #[test]
    fn only_logins_are_served_newest_first_and_an_empty_queue_keeps_no_lac() {
        for (lac, order) in [(1, [2, 1, 0]), (0, [0, 1, 2])] {
            let mut queue = FairQueue::default();
            (0..3).for_each(|token| queue.push(ticket(lac, token)));
            assert_eq!(serve(&mut queue, NEWEST_FIRST_AFTER, 9), order);
            assert!(queue.lacs.is_empty() && queue.order.is_empty());
        }
    }
}
