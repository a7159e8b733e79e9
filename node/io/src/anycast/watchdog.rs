//! The heartbeat timeout state machine of the parent process and the watch process. It does no I/O: it takes
//! the time and returns an action.
//!
//! ```text
//!               heartbeat          timeout -> set the link down            long timeout -> kill
//!   Unheard ----------------> Alive --------------------------------> Silent -------------------> Killed
//!                               ^                                       |
//!                               +-------------- heartbeat --------------+
//! ```
//!
//! [`WatchdogTimeouts`] holds the timeouts. None applies before the first heartbeat: a starting daemon has no
//! TUN interface yet, and replaying a long log can take any time. If the monitoring process was itself
//! delayed, it restarts the timeout, but only once.

use std::time::Duration;

/// The interval between the heartbeats of a healthy daemon.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// If a timeout is handled more than this late, the monitoring process was itself delayed.
const LATE_WAKEUP_THRESHOLD: Duration = Duration::from_millis(50);

/// The heartbeat timeout of a node that no other can replace. If all members stall, withdrawing each in turn
/// only adds outages.
const INDISPENSABLE_TIMEOUT: Duration = Duration::from_secs(3);

/// The contents of a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatMessage {
    /// The index of the daemon's TUN device.
    pub interface: u32,
    /// Whether no other node can replace this one, which lengthens its timeout. See
    /// [`crate::HealthAssessment`].
    pub is_indispensable: bool,
}

impl HeartbeatMessage {
    /// Length of an encoded message.
    pub(super) const BYTES: usize = 5;
    /// The message that a daemon sends when it shuts down. No interface has index 0.
    pub(super) const SHUTDOWN: Self = Self::of(0);

    /// The heartbeat of a node that other nodes can replace.
    pub const fn of(interface: u32) -> Self {
        Self { interface, is_indispensable: false }
    }

    /// Encodes the message.
    pub(super) fn encode(self) -> [u8; Self::BYTES] {
        let [a, b, c, d] = self.interface.to_ne_bytes();
        [a, b, c, d, self.is_indispensable.into()]
    }

    pub(super) fn decode(message: &[u8]) -> Option<Self> {
        let &[a, b, c, d, flag] = message.first_chunk()?;
        Some(Self { interface: u32::from_ne_bytes([a, b, c, d]), is_indispensable: flag == 1 })
    }
}

/// The heartbeat timeouts of a monitoring process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchdogTimeouts {
    /// The time without heartbeats after which the link is set down.
    pub silence: Duration,
    /// The time without heartbeats after which the daemon is killed. `None` means never.
    pub dead: Option<Duration>,
}

impl WatchdogTimeouts {
    /// The timeouts of the parent process, which sets the link down after three missed heartbeats.
    pub(crate) const PARENT: Self =
        Self { silence: Duration::from_millis(300), dead: Some(Duration::from_secs(60)) };
    /// The timeouts of the watch process. It waits for five missed heartbeats, so that the parent process
    /// acts first if it can.
    pub(crate) const BESIDE_BIRD: Self = Self { silence: Duration::from_millis(500), dead: None };
}

/// The action to take after a timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Set the link down and notify the daemon.
    LinkDown,
    /// Kill the daemon.
    Kill,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Starting,
    Alive,
    Unresponsive,
    Killed,
}

/// Tracks a daemon's heartbeats and detects timeouts.
#[derive(Debug)]
pub(crate) struct HeartbeatWatchdog {
    timeouts: WatchdogTimeouts,
    state: State,
    /// The start of the current timeout: the last heartbeat, or this process's own late wake-up.
    timer_start: Duration,
    /// Whether the current timeout has been restarted. That happens only once, so that it still fires on an
    /// overloaded machine.
    extended: bool,
    /// The flag from the last heartbeat.
    is_indispensable: bool,
    action: Option<Action>,
}

impl HeartbeatWatchdog {
    /// Creates the state for a daemon that has not sent a heartbeat yet.
    pub(crate) fn new(timeouts: WatchdogTimeouts, now: Duration) -> Self {
        Self {
            timeouts,
            state: State::Starting,
            timer_start: now,
            extended: false,
            is_indispensable: false,
            action: None,
        }
    }

    /// Records a heartbeat.
    pub(crate) fn handle_beat(&mut self, now: Duration, beat: HeartbeatMessage) {
        self.is_indispensable = beat.is_indispensable;
        self.timer_start = now;
        self.extended = false;
        self.state = match self.state {
            State::Starting | State::Alive | State::Unresponsive => State::Alive,
            State::Killed => State::Killed,
        };
    }

    /// Stops the timeouts because the daemon is exiting. Its TUN device is gone, and its next start can take
    /// any time.
    pub(crate) fn handle_farewell(&mut self) {
        self.state = match self.state {
            State::Starting | State::Alive | State::Unresponsive => State::Starting,
            State::Killed => State::Killed,
        };
    }

    /// Handles the deadline from [`HeartbeatWatchdog::poll_timeout`]. Received heartbeats must be handled first.
    pub(crate) fn handle_timeout(&mut self, now: Duration) {
        let Some(due) = self.poll_timeout() else {
            return;
        };
        if now < due {
            return;
        }
        if now - due > LATE_WAKEUP_THRESHOLD && !self.extended {
            // This process or the whole machine was paused, so the daemon may have been paused too.
            self.timer_start = now;
            self.extended = true;
            return;
        }
        (self.state, self.action) = match self.state {
            State::Alive => (State::Unresponsive, Some(Action::LinkDown)),
            State::Unresponsive => (State::Killed, Some(Action::Kill)),
            state @ (State::Starting | State::Killed) => (state, None),
        };
    }

    /// Returns the time without heartbeats after which the link is set down.
    pub(crate) fn silence(&self) -> Duration {
        match self.is_indispensable {
            true => INDISPENSABLE_TIMEOUT,
            false => self.timeouts.silence,
        }
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        match self.state {
            State::Alive => Some(self.timer_start + self.silence()),
            State::Unresponsive => self.timeouts.dead.map(|dead| self.timer_start + dead),
            State::Starting | State::Killed => None,
        }
    }

    /// Takes the pending action, if any.
    pub(crate) fn poll_output(&mut self) -> Option<Action> {
        self.action.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// Handles every timeout up to `end`, and returns the actions with their times.
    fn run(watch: &mut HeartbeatWatchdog, end: Duration) -> Vec<(Duration, Action)> {
        let mut actions = Vec::new();
        while let Some(due) = watch.poll_timeout().filter(|due| *due <= end) {
            watch.handle_timeout(due);
            actions.extend(watch.poll_output().map(|order| (due, order)));
        }
        actions
    }

    #[test]
    fn missing_heartbeats_set_the_link_down_and_then_kill_the_daemon() {
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, ms(0));
        assert_eq!(run(&mut watch, ms(1_000_000)), [], "there is no timeout during startup");
        watch.handle_beat(ms(1_000), HeartbeatMessage::of(7));
        let actions = run(&mut watch, ms(1_000_000));
        assert_eq!(actions, [(ms(1_300), Action::LinkDown), (ms(61_000), Action::Kill)]);
        watch.handle_beat(ms(61_001), HeartbeatMessage::of(7));
        assert_eq!(run(&mut watch, ms(1_000_000)), [], "the daemon is already killed");
    }

    #[test]
    fn heartbeat_restarts_the_timeout() {
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, ms(0));
        watch.handle_beat(ms(100), HeartbeatMessage::of(7));
        assert_eq!(run(&mut watch, ms(399)), []);
        watch.handle_beat(ms(399), HeartbeatMessage::of(7));
        assert_eq!(run(&mut watch, ms(699)), [(ms(699), Action::LinkDown)]);
        watch.handle_beat(ms(30_000), HeartbeatMessage::of(7));
        assert_eq!(run(&mut watch, ms(30_299)), []);
        assert_eq!(run(&mut watch, ms(30_300)), [(ms(30_300), Action::LinkDown)]);
    }

    #[test]
    fn watch_process_waits_longer_and_never_kills() {
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::BESIDE_BIRD, ms(0));
        watch.handle_beat(ms(1_000), HeartbeatMessage::of(7));
        assert_eq!(run(&mut watch, ms(1_000_000)), [(ms(1_500), Action::LinkDown)]);
        watch.handle_beat(ms(2_000_000), HeartbeatMessage::of(7));
        watch.handle_farewell();
        assert_eq!(run(&mut watch, ms(9_000_000)), [], "the daemon has exited");
        watch.handle_beat(ms(9_000_000), HeartbeatMessage::of(7));
        assert_eq!(run(&mut watch, ms(10_000_000)), [(ms(9_000_500), Action::LinkDown)]);
    }

    #[test]
    fn watchdog_that_wakes_up_late_restarts_the_timeout_only_once() {
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, ms(0));
        watch.handle_beat(ms(100), HeartbeatMessage::of(7));
        // The timeout is due at 400 ms but handled at 5,000 ms.
        watch.handle_timeout(ms(5_000));
        assert_eq!(watch.poll_output(), None);
        assert_eq!(watch.poll_timeout(), Some(ms(5_300)));
        // Late again, but the timeout is restarted only once.
        watch.handle_timeout(ms(6_000));
        assert_eq!(watch.poll_output(), Some(Action::LinkDown));
    }

    #[test]
    fn no_timeout_applies_after_the_shutdown_message() {
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, ms(0));
        watch.handle_beat(ms(100), HeartbeatMessage::of(7));
        watch.handle_farewell();
        assert_eq!(run(&mut watch, ms(1_000_000)), []);
    }

    #[test]
    fn node_that_no_other_can_replace_has_a_longer_timeout() {
        let beat = HeartbeatMessage { interface: 7, is_indispensable: true };
        assert_eq!(HeartbeatMessage::decode(&beat.encode()), Some(beat));
        assert_eq!(HeartbeatMessage::decode(&beat.encode()[..4]), None);
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, ms(0));
        watch.handle_beat(ms(100), beat);
        assert_eq!(run(&mut watch, ms(9_000)), [(ms(3_100), Action::LinkDown)]);
    }

    #[test]
    fn nothing_happens_before_the_deadline() {
        let mut watch = HeartbeatWatchdog::new(WatchdogTimeouts::PARENT, ms(0));
        watch.handle_beat(ms(100), HeartbeatMessage::of(7));
        watch.handle_timeout(ms(399));
        assert_eq!(watch.poll_output(), None);
    }
}
