//! The timer table of one control thread, which holds the next deadline of each tunnel and session.
//!
//! A periodic timer in each of 100,000 actors would use a tenth of a core, whereas one ordered table costs a
//! lookup per deadline change. Each actor registers only its earliest deadline. Most deadlines are postponed
//! before they expire, so a postponed entry is re-sorted only when its old time is reached.

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::time::Duration;

use holdfast_dataplane::routes::TrustedKeyMap;

/// At most one deadline per key, in order of time.
#[derive(Debug)]
pub struct TimerTable<K> {
    /// The keys, sorted by a time that is no later than their deadline.
    order: BTreeSet<(Duration, K)>,
    deadlines: TrustedKeyMap<K, Deadline>,
}

#[derive(Clone, Copy, Debug)]
struct Deadline {
    at: Duration,
    /// The time under which the key is sorted in `order`.
    sorted_at: Duration,
}

impl<K> Default for TimerTable<K> {
    fn default() -> Self {
        Self { order: BTreeSet::new(), deadlines: TrustedKeyMap::default() }
    }
}

impl<K: Copy + Eq + Ord + Hash> TimerTable<K> {
    /// Sets the deadline of `key`, or clears it.
    pub fn set(&mut self, key: K, deadline: Option<Duration>) {
        match (self.deadlines.entry(key), deadline) {
            (Entry::Vacant(_), None) => {}
            (Entry::Vacant(free), Some(at)) => {
                free.insert(Deadline { at, sorted_at: at });
                self.order.insert((at, key));
            }
            (Entry::Occupied(known), None) => {
                self.order.remove(&(known.remove().sorted_at, key));
            }
            (Entry::Occupied(mut known), Some(at)) => {
                let known = known.get_mut();
                known.at = at;
                if at < known.sorted_at {
                    self.order.remove(&(known.sorted_at, key));
                    self.order.insert((at, key));
                    known.sorted_at = at;
                }
            }
        }
    }

    /// Returns a lower bound for the next deadline.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.order.first().map(|(sorted_at, _)| *sorted_at)
    }

    /// Removes and returns the next key whose deadline has been reached.
    pub fn pop_due(&mut self, now: Duration) -> Option<K> {
        loop {
            let (sorted_at, key) = *self.order.first()?;
            if sorted_at > now {
                return None;
            }
            self.order.pop_first();
            let known = self.deadlines.get_mut(&key).expect("every sorted key has a deadline");
            if known.at <= now {
                self.deadlines.remove(&key);
                return Some(key);
            }
            known.sorted_at = known.at;
            self.order.insert((known.at, key));
        }
    }

    /// Whether `key` has a deadline.
    pub fn contains(&self, key: K) -> bool {
        self.deadlines.contains_key(&key)
    }

    /// How many deadlines are set.
    pub fn len(&self) -> usize {
        self.deadlines.len()
    }

    /// Whether no deadline is set.
    pub fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn keys_come_due_in_order_of_time_and_only_once() {
        let mut timers = TimerTable::default();
        timers.set('b', Some(at(2)));
        timers.set('a', Some(at(3)));
        timers.set('c', Some(at(9)));
        assert_eq!(timers.poll_timeout(), Some(at(2)));
        assert_eq!(timers.pop_due(at(3)), Some('b'));
        assert_eq!(timers.pop_due(at(3)), Some('a'));
        assert_eq!(timers.pop_due(at(3)), None);
        assert_eq!(timers.len(), 1);
    }

    #[test]
    fn postponed_and_advanced_deadlines_expire_in_order() {
        let mut timers = TimerTable::default();
        timers.set('a', Some(at(1)));
        timers.set('b', Some(at(3)));
        timers.set('a', Some(at(4)));
        timers.set('c', Some(at(9)));
        timers.set('c', Some(at(2)));
        let due: Vec<_> = (0..10).map(|second| timers.pop_due(at(second))).collect();
        assert_eq!(due[..5], [None, None, Some('c'), Some('b'), Some('a')]);
        assert!(due[5..].iter().all(Option::is_none) && timers.is_empty());
    }

    #[test]
    fn a_new_deadline_replaces_the_old_one() {
        let mut timers = TimerTable::default();
        timers.set('a', Some(at(2)));
        timers.set('a', Some(at(5)));
        assert_eq!(timers.pop_due(at(4)), None);
        timers.set('a', None);
        assert!(timers.is_empty());
        assert_eq!(timers.pop_due(at(9)), None);
    }
}
