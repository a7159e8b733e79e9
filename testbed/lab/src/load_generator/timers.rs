//! A heap of timers for all tunnels and subscribers of the load generator.
//!
//! An entry only wakes its owner, which then checks its real deadline. Postponing a deadline therefore costs
//! nothing. Each owner has one valid entry, and superseded entries are ignored.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The tunnel or subscriber that a timer belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimerOwner {
    Tunnel(u32),
    Subscriber(u32),
}

/// Stored by the timer's owner: the due time of its valid heap entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ArmedTimer(Option<Duration>);

/// All timers, earliest first.
#[derive(Debug, Default)]
pub(super) struct Timers {
    heap: BinaryHeap<Reverse<(Duration, TimerOwner)>>,
}

impl Timers {
    /// Ensures that `owner` is woken at `due` or earlier.
    pub(super) fn schedule(&mut self, owner: TimerOwner, reminder: &mut ArmedTimer, due: Option<Duration>) {
        let Some(due) = due else { return };
        if reminder.0.is_none_or(|set| due < set) {
            reminder.0 = Some(due);
            self.heap.push(Reverse((due, owner)));
        }
    }

    /// Returns when the next timer expires.
    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.heap.peek().map(|Reverse((due, _))| *due)
    }

    /// Removes and returns the next expired timer.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<(Duration, TimerOwner)> {
        let due = self.heap.peek().is_some_and(|Reverse((due, _))| *due <= now);
        due.then(|| self.heap.pop().expect("just peeked").0)
    }
}

impl ArmedTimer {
    /// Returns whether the entry that expired at `due` is the valid one, and disarms the timer if so.
    pub(super) fn take(&mut self, due: Duration) -> bool {
        self.0.take_if(|armed| *armed == due).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_earlier_deadline_replaces_the_armed_timer() {
        let seconds = Duration::from_secs;
        let (mut timers, mut reminder, owner) =
            (Timers::default(), ArmedTimer::default(), TimerOwner::Tunnel(3));
        timers.schedule(owner, &mut reminder, Some(seconds(5)));
        timers.schedule(owner, &mut reminder, Some(seconds(9)));
        timers.schedule(owner, &mut reminder, Some(seconds(2)));
        assert_eq!(timers.poll_timeout(), Some(seconds(2)));
        assert_eq!(timers.take_due(seconds(1)), None);
        assert_eq!(timers.take_due(seconds(9)), Some((seconds(2), owner)));
        assert!(reminder.take(seconds(2)));
        assert_eq!(timers.take_due(seconds(9)), Some((seconds(5), owner)));
        assert!(!reminder.take(seconds(5)), "superseded");
        assert_eq!(timers.take_due(seconds(9)), None);
    }
}
