//! The simulation's event queue, ordered by time. Events with the same time keep their insertion order.

use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    entries: BTreeMap<(Duration, u64), T>,
    next: u64,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), next: 0 }
    }
}

impl<T> EventQueue<T> {
    pub(super) fn schedule(&mut self, time: Duration, what: T) {
        self.entries.insert((time, self.next), what);
        self.next += 1;
    }

    /// Removes and returns the next event, unless it is later than `end`.
    pub(crate) fn pop_until(&mut self, end: Duration) -> Option<(Duration, T)> {
        let entry = self.entries.first_entry()?;
        let (time, _) = *entry.key();
        (time <= end).then(|| (time, entry.remove()))
    }
}
