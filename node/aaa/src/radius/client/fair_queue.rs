//! A fair queue for the requests that wait for one server. LACs are served round-robin, and each LAC's requests in
//! order, so a LAC whose subscribers keep reconnecting delays only its own requests.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

/// A queue of request tokens that is served round-robin by LAC.
#[derive(Debug, Default)]
pub(super) struct FairQueue {
    /// Ordered by round, then by arrival.
    waiting: BTreeMap<(u64, u64), (Option<IpAddr>, u64)>,
    /// The last round in which each LAC has a queued request.
    last: HashMap<Option<IpAddr>, u64>,
    round: u64,
    arrivals: u64,
}

impl FairQueue {
    /// Queues a request behind the other requests of its LAC.
    pub(super) fn push(&mut self, lac: Option<IpAddr>, token: u64) {
        let after_own = self.last.get(&lac).map_or(0, |last| last + 1);
        let round = self.round.max(after_own);
        self.arrivals += 1;
        self.last.insert(lac, round);
        self.waiting.insert((round, self.arrivals), (lac, token));
    }

    /// Removes and returns the next token.
    pub(super) fn pop(&mut self) -> Option<u64> {
        let ((round, _), (lac, token)) = self.waiting.pop_first()?;
        // Remember the current round: a new request from a LAC with nothing queued joins its end.
        self.round = round;
        if self.last.get(&lac) == Some(&round) {
            self.last.remove(&lac);
        }
        Some(token)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns all tokens in queue order.
    pub(super) fn into_tokens(self) -> impl Iterator<Item = u64> {
        self.waiting.into_values().map(|(_, token)| token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_lac_does_not_delay_other_lacs() {
        let lac = |last: u8| Some(IpAddr::from([192, 0, 2, last]));
        let mut queue = FairQueue::default();
        for token in 0..1_000 {
            queue.push(lac(1), token);
        }
        let mut taken: Vec<_> = (0..3).filter_map(|_| queue.pop()).collect();
        queue.push(lac(2), 2_000);
        queue.push(lac(2), 2_001);
        queue.push(lac(3), 3_000);
        taken.extend((0..6).filter_map(|_| queue.pop()));
        assert_eq!(taken, [0, 1, 2, 2_000, 3_000, 3, 2_001, 4, 5]);
        assert_eq!(queue.len(), 994);
        assert_eq!(queue.into_tokens().last(), Some(999));
    }

    #[test]
    fn empty_queue_keeps_no_per_lac_state() {
        let mut queue = FairQueue::default();
        for token in 0..10 {
            queue.push(None, token);
            queue.push(Some([192, 0, 2, token as u8].into()), token);
        }
        while queue.pop().is_some() {}
        assert!(queue.last.is_empty());
    }
}
