//! Sizes the window of calls that a shard sets up at the same time, by the queueing delay that they cause.
//!
//! A slow commit alone is little reason to shrink it: with a slow disk or distant members, larger batches cost no more
//! time. Its whole time counts only while a thread cannot keep up.

use std::time::Duration;

const WINDOW_MIN: usize = 8;
pub(in crate::engine) const INITIAL_WINDOW: usize = 512;
const WINDOW_MAX: usize = 1_024;
/// The size at the first sign that the CPU is short.
const SHORT_OF_CPU_WINDOW: usize = 256;
/// Fewer calls than this are not the cause of a new delay.
const BURST_CALLS: usize = 32;
/// A LAC retransmits after a second, and a setup needs about four times this delay.
const DELAY_TARGET: Duration = Duration::from_millis(500);
/// The table sizes its entries to take much less CPU time, so a slower one waits for a disk or the network.
pub(in crate::engine) const SLOW_ENTRY: Duration = Duration::from_millis(100);
/// A setup needs three commits in a row, so slower ones shrink a large window whatever their cause.
const COMMIT_MAX: Duration = Duration::from_secs(1);
const PERIOD: Duration = Duration::from_millis(250);
/// An election slows the commits of at most this many periods.
const ELECTION_PERIODS: u32 = 3;
/// How long a sign of overload counts. Single measurements can be good even on a busy node.
const SIGN_HOLD_TIME: Duration = Duration::from_secs(2);

/// What a shard observes at one turn of its timer.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct LoadSample {
    /// The time for which the timer was set.
    pub(in crate::engine) turn: Duration,
    pub(in crate::engine) commit_time: Duration,
    /// How many log entries the changes that wait for the table would fill.
    pub(in crate::engine) queued_entries: u32,
}

#[derive(Debug)]
pub(in crate::engine) struct SetupWindow {
    size: usize,
    inbox: InboxDelay,
    period_start: Option<Duration>,
    /// How long the turns of this period should have taken.
    scheduled: Duration,
    was_full: bool,
    /// The consecutive periods with a burst of calls and slow commits.
    slow_periods: u32,
    short_of_cpu_until: Duration,
    strained_until: Duration,
}

/// Times how long the thread needs for as many packets as are queued, so that packets need no timestamps.
#[derive(Debug, Default)]
struct InboxDelay {
    marked_at: Duration,
    ahead: usize,
    last: Duration,
}

impl Default for SetupWindow {
    fn default() -> Self {
        Self {
            size: INITIAL_WINDOW,
            slow_periods: 0,
            inbox: InboxDelay::default(),
            period_start: None,
            scheduled: Duration::ZERO,
            was_full: false,
            short_of_cpu_until: Duration::ZERO,
            strained_until: Duration::ZERO,
        }
    }
}

impl SetupWindow {
    pub(in crate::engine) fn size(&self) -> usize {
        self.size
    }

    pub(in crate::engine) fn is_short_of_cpu(&self, now: Duration) -> bool {
        now < self.short_of_cpu_until
    }

    /// Whether a burst of calls has recently met a shortage of CPU, or slow commits.
    pub(in crate::engine) fn is_strained(&self, now: Duration) -> bool {
        now < self.strained_until
    }

    /// Records that a packet is handled, with `waiting` more behind it.
    pub(in crate::engine) fn note_packet(&mut self, now: Duration, waiting: usize) {
        match (self.inbox.ahead, waiting) {
            (2.., 1..) => self.inbox.ahead -= 1,
            (1, 1..) => {
                self.inbox = InboxDelay { marked_at: now, ahead: waiting, last: now - self.inbox.marked_at }
            }
            _ => self.inbox = InboxDelay { marked_at: now, ahead: waiting, last: Duration::ZERO },
        }
    }

    pub(in crate::engine) fn inbox_delay(&self, now: Duration) -> Duration {
        if self.inbox.ahead == 0 { Duration::ZERO } else { self.inbox.last.max(now - self.inbox.marked_at) }
    }

    /// Must be called at every turn. `used` calls are being set up, and `has_waiting` tells whether more would be.
    pub(in crate::engine) fn update(
        &mut self,
        now: Duration,
        sample: LoadSample,
        used: usize,
        has_waiting: bool,
    ) {
        self.scheduled += sample.turn;
        self.was_full |= has_waiting;
        let elapsed = now - *self.period_start.get_or_insert(now);
        if elapsed < PERIOD {
            return;
        }
        let (inbox, runs_late) = (self.inbox_delay(now), elapsed > self.scheduled * 3 / 2);
        // A change waits for the entry in flight, for the queued ones, and for its own.
        let entry_time = sample.commit_time / (sample.queued_entries + 2);
        let is_burst = used >= BURST_CALLS || self.was_full;
        if runs_late || inbox > DELAY_TARGET / 4 || (sample.queued_entries > 1 && entry_time < SLOW_ENTRY) {
            if is_burst && !self.is_strained(now) {
                // The first slow commit is known only when it ends, by when the window would be full.
                self.size = self.size.min(SHORT_OF_CPU_WINDOW);
            }
            self.short_of_cpu_until = now + SIGN_HOLD_TIME;
        }
        self.slow_periods =
            if is_burst && sample.commit_time > SLOW_ENTRY { self.slow_periods + 1 } else { 0 };
        if (is_burst && self.is_short_of_cpu(now)) || self.slow_periods > ELECTION_PERIODS {
            self.strained_until = now + SIGN_HOLD_TIME;
        }
        let in_table =
            if self.is_short_of_cpu(now) { sample.commit_time } else { entry_time * sample.queued_entries };
        let most = match sample.commit_time {
            time if time > COMMIT_MAX => SHORT_OF_CPU_WINDOW.max(self.size * 7 / 8),
            // The effect of a step shows only several commits later.
            time if time > DELAY_TARGET => SHORT_OF_CPU_WINDOW.max(self.size + self.size / 64),
            time if time > SLOW_ENTRY => INITIAL_WINDOW.max(self.size + self.size / 64),
            _ => WINDOW_MAX,
        };
        self.resize(inbox + in_table, used);
        self.size = self.size.min(most);
        (self.period_start, self.scheduled, self.was_full) = (Some(now), Duration::ZERO, false);
    }

    fn resize(&mut self, delay: Duration, used: usize) {
        let size = match () {
            () if delay < DELAY_TARGET / 2 && self.was_full => self.size + self.size / 4,
            () if delay < DELAY_TARGET => self.size + self.size.div_ceil(32),
            () if used < BURST_CALLS && !self.was_full => self.size,
            () => {
                // The delay falls only as calls finish, so the window must not run far ahead of them.
                (self.size.min(used) * 7 / 8).max(self.size.min(used / 2))
            }
        };
        self.size = size.clamp(WINDOW_MIN, (2 * used).clamp(INITIAL_WINDOW, WINDOW_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TURN: Duration = Duration::from_millis(10);

    /// The size after a minute with a full window, in which each turn takes `turn_ms`.
    fn settled(turn_ms: usize, commit_ms: fn(usize) -> usize) -> usize {
        let mut window = SetupWindow::default();
        for now in (0..60_000).step_by(turn_ms).map(Duration::from_millis) {
            let commit_time = Duration::from_millis(commit_ms(window.size) as u64);
            window.update(now, LoadSample { turn: TURN, commit_time, queued_entries: 0 }, window.size, true);
        }
        window.size
    }

    #[test]
    fn window_of_a_busy_thread_settles_at_the_delay_target() {
        assert!((80..=110).contains(&settled(50, |calls| 5 * calls)));
        assert_eq!(settled(50, |_| 900), WINDOW_MIN);
    }

    #[test]
    fn slow_commits_alone_do_not_shrink_the_window() {
        assert_eq!(settled(11, |_| 900), WINDOW_MAX);
    }

    #[test]
    fn window_keeps_commits_near_a_second_but_stays_large() {
        assert!((340..=420).contains(&settled(11, |calls| 200 + 2 * calls)));
        assert_eq!(settled(11, |_| 3_000), SHORT_OF_CPU_WINDOW);
    }

    #[test]
    fn inbox_delay_is_the_time_that_a_packet_waits() {
        let mut window = SetupWindow::default();
        (0..=100).for_each(|turn| window.note_packet(TURN * turn, 30));
        assert_eq!(window.inbox_delay(TURN * 100), TURN * 30);
        window.note_packet(TURN * 101, 0);
        assert_eq!(window.inbox_delay(TURN * 200), Duration::ZERO);
    }
}
