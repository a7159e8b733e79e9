//! Simulates packet loss, duplication and reordering, deterministically from a seed.
//!
//! There is no I/O. A datagram is either delivered at once or held in a heap until it is due. Reordering
//! happens when later datagrams overtake a delayed one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

/// Maximum number of delayed datagrams per direction. Further datagrams are delivered at once.
const MAX_DELAYED: usize = 65_536;

/// Network faults, applied independently to each direction.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct Impairment {
    /// Percentage of datagrams to drop
    #[arg(long, default_value_t = 0.0)]
    pub loss: f64,
    /// Percentage of datagrams to duplicate
    #[arg(long, default_value_t = 0.0)]
    pub duplication: f64,
    /// Percentage of datagrams to reorder by delaying them
    #[arg(long, default_value_t = 0.0)]
    pub reordering: f64,
    /// Maximum delay of a reordered datagram, in milliseconds
    #[arg(long, default_value_t = 20)]
    pub delay_ms: u64,
}

impl Default for Impairment {
    fn default() -> Self {
        Self { loss: 0.0, duplication: 0.0, reordering: 0.0, delay_ms: 20 }
    }
}

impl Impairment {
    /// Whether datagrams may arrive twice or out of order.
    pub fn repeats(&self) -> bool {
        self.duplication > 0.0 || self.reordering > 0.0
    }
}

/// One direction of the impaired network, carrying items of type `T`.
#[derive(Debug)]
pub struct ImpairedLink<T> {
    impairment: Impairment,
    rng: StdRng,
    delayed: BinaryHeap<Reverse<DelayedItem<T>>>,
    offered: u64,
    latency: Duration,
    /// Datagrams dropped on purpose.
    pub dropped: u64,
}

impl<T: Clone> ImpairedLink<T> {
    /// Creates a link whose faults are drawn from `seed`.
    pub fn new(impairment: Impairment, seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        Self { impairment, rng, delayed: BinaryHeap::new(), offered: 0, latency: Duration::ZERO, dropped: 0 }
    }

    /// Delays every datagram.
    pub(crate) fn with_latency(self, latency: Duration) -> Self {
        Self { latency, ..self }
    }

    /// Changes the faults. Datagrams that are already delayed keep their delivery time.
    pub fn set(&mut self, impairment: Impairment) {
        self.impairment = impairment;
    }

    /// Returns whether the link drops all datagrams.
    pub fn is_cut(&self) -> bool {
        self.impairment.loss >= 100.0
    }

    /// Sends `item` over the link. Calls `pass` for each copy that is delivered immediately: zero, one or two
    /// times.
    pub fn offer(&mut self, now: Duration, item: T, mut pass: impl FnMut(T)) {
        if self.impairment == Impairment::default() && self.latency.is_zero() {
            return pass(item);
        }
        self.offered += 1;
        if self.chance(self.impairment.loss) {
            self.dropped += 1;
            return;
        }
        if self.chance(self.impairment.duplication) {
            self.route(now, item.clone(), &mut pass);
        }
        self.route(now, item, &mut pass);
    }

    /// Removes and returns the next delayed item that is due.
    pub fn take_due(&mut self, now: Duration) -> Option<T> {
        let due = self.delayed.peek().is_some_and(|Reverse(next)| next.due <= now);
        due.then(|| self.delayed.pop().expect("just peeked").0.item)
    }

    /// When the next delayed item is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.delayed.peek().map(|Reverse(next)| next.due)
    }

    fn route(&mut self, now: Duration, item: T, pass: &mut impl FnMut(T)) {
        let is_reordered = self.chance(self.impairment.reordering);
        if self.delayed.len() < MAX_DELAYED && (is_reordered || !self.latency.is_zero()) {
            let micros =
                if is_reordered { self.rng.random_range(0..=self.impairment.delay_ms * 1000) } else { 0 };
            let due = now + self.latency + Duration::from_micros(micros);
            self.delayed.push(Reverse(DelayedItem { due, order: self.offered, item }));
        } else {
            pass(item);
        }
    }

    fn chance(&mut self, percent: f64) -> bool {
        percent > 0.0 && self.rng.random_range(0.0..100.0) < percent
    }
}

/// A delayed item. Sorted by due time and then by send order, so that runs are deterministic.
#[derive(Debug)]
struct DelayedItem<T> {
    due: Duration,
    order: u64,
    item: T,
}

impl<T> PartialEq for DelayedItem<T> {
    fn eq(&self, other: &Self) -> bool {
        (self.due, self.order) == (other.due, other.order)
    }
}

impl<T> Eq for DelayedItem<T> {}

impl<T> PartialOrd for DelayedItem<T> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for DelayedItem<T> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.due, self.order).cmp(&(other.due, other.order))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(impairment: Impairment, seed: u64) -> Vec<u32> {
        let mut link = ImpairedLink::new(impairment, seed);
        let mut arrived = Vec::new();
        for n in 0..10_000_u32 {
            let now = Duration::from_millis(u64::from(n));
            while let Some(late) = link.take_due(now) {
                arrived.push(late);
            }
            link.offer(now, n, |item| arrived.push(item));
        }
        while let Some(late) = link.take_due(Duration::MAX) {
            arrived.push(late);
        }
        arrived
    }

    #[test]
    fn a_good_network_passes_everything_in_order() {
        assert_eq!(run(Impairment::default(), 1), (0..10_000).collect::<Vec<_>>());
    }

    #[test]
    fn faults_occur_at_the_configured_rate_and_are_deterministic() {
        let bad = Impairment { loss: 5.0, duplication: 2.0, reordering: 10.0, delay_ms: 20 };
        let arrived = run(bad, 7);
        assert!((9_500..9_900).contains(&arrived.len()), "{}", arrived.len());
        assert!(arrived.windows(2).any(|pair| pair[0] > pair[1]), "some packets are reordered");
        assert_eq!(arrived, run(bad, 7));
        assert_ne!(arrived, run(bad, 8));
    }
}
