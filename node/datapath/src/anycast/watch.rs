//! The heartbeat timeout state machine of the parent process and the watch process. It does no I/O: it takes the time
//! and returns an action.
//!
//! ```text
//!               heartbeat          timeout -> set the link down            long timeout -> kill
//!   Unheard ----------------> Alive --------------------------------> Silent -------------------> Killed
//!                               ^                                       |
//!                               +-------------- heartbeat --------------+
//! ```
//!
//! [`Patience`] holds the timeouts. None applies before the first heartbeat: a starting daemon has no TUN interface
//! yet, and replaying a long log can take any time. If the monitoring process was itself delayed, it restarts the
//! timeout, but only once.

use std::time::Duration;

/// Between two beats of a child that is well.
pub const BEAT: Duration = Duration::from_millis(100);
/// A look that comes this much after its time counts as late.
const LATE: Duration = Duration::from_millis(50);

/// The silence after which the link of an indispensable node is set down. If all members stall, withdrawing each in turn only adds outages.
const INDISPENSABLE_SILENCE: Duration = Duration::from_secs(3);

/// A heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beat {
    /// The index of the daemon's TUN device.
    pub interface: u32,
    /// See [`crate::io::Condition`].
    pub is_indispensable: bool,
}

impl Beat {
    /// Bytes of the longest message.
    pub(super) const BYTES: usize = 5;
    /// The last message of a daemon; no interface has its index.
    pub(super) const FAREWELL: Self = Self::of(0);

    /// The heartbeat of a node that other nodes can replace.
    pub const fn of(interface: u32) -> Self {
        Self {
            interface,
            is_indispensable: false,
        }
    }

    /// A watch process of an earlier release reads only the first four bytes of the message.
    pub(super) fn encode(self) -> [u8; Self::BYTES] {
        let [a, b, c, d] = self.interface.to_ne_bytes();
        [a, b, c, d, self.is_indispensable.into()]
    }

    pub(super) fn decode(message: &[u8]) -> Option<Self> {
        let (interface, flag) = message.split_first_chunk()?;
        Some(Self {
            interface: u32::from_ne_bytes(*interface),
            is_indispensable: flag == [1],
        })
    }
}

/// How long silence is borne.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// After this long the link is set down.
    pub silence: Duration,
    /// After this long the server is killed; never, if `None`.
    pub dead: Option<Duration>,
}

impl Patience {
    /// Of the parent process: three beats.
    pub const PARENT: Self = Self {
        silence: Duration::from_millis(300),
        dead: Some(Duration::from_secs(60)),
    };
    /// Of the watch beside BIRD: five beats, so that the parent is first wherever it can act.
    pub const BESIDE_BIRD: Self = Self {
        silence: Duration::from_millis(500),
        dead: None,
    };
}

/// What is to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Set the link down, and tell the server that it is.
    LinkDown,
    /// Kill the server.
    Kill,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unheard,
    Alive,
    Silent,
    Killed,
}

/// What is known of the server.
#[derive(Debug)]
pub struct Watch {
    patience: Patience,
    state: State,
    /// From when on the server is silent: the last beat, or our own late look.
    heard: Duration,
    /// Whether this silence has been extended already; on an overloaded machine we must act in the end.
    extended: bool,
    /// According to the last heartbeat.
    is_indispensable: bool,
    order: Option<Action>,
}

impl Watch {
    /// Of a server that is being started, or will be.
    pub fn new(patience: Patience, now: Duration) -> Self {
        Self {
            patience,
            state: State::Unheard,
            heard: now,
            extended: false,
            is_indispensable: false,
            order: None,
        }
    }

    /// The server has beaten.
    pub fn handle_beat(&mut self, now: Duration, beat: Beat) {
        self.is_indispensable = beat.is_indispensable;
        self.heard = now;
        self.extended = false;
        self.state = match self.state {
            State::Unheard | State::Alive | State::Silent => State::Alive,
            State::Killed => State::Killed,
        };
    }

    /// The server ends or has ended: it has no device any more, and its next start may take any time.
    pub fn handle_farewell(&mut self) {
        self.state = match self.state {
            State::Unheard | State::Alive | State::Silent => State::Unheard,
            State::Killed => State::Killed,
        };
    }

    /// The time of [`Watch::poll_timeout`] has come. Beats that have arrived must be handled before.
    pub fn handle_timeout(&mut self, now: Duration) {
        let Some(due) = self.poll_timeout() else {
            return;
        };
        if now < due {
            return;
        }
        if now - due > LATE && !self.extended {
            // We were stopped, or the machine was: so may the server have been.
            self.heard = now;
            self.extended = true;
            return;
        }
        (self.state, self.order) = match self.state {
            State::Alive => (State::Silent, Some(Action::LinkDown)),
            State::Silent => (State::Killed, Some(Action::Kill)),
            state @ (State::Unheard | State::Killed) => (state, None),
        };
    }

    /// The silence after which the link is set down.
    pub fn silence(&self) -> Duration {
        match self.is_indispensable {
            true => INDISPENSABLE_SILENCE,
            false => self.patience.silence,
        }
    }

    /// When the next look is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        match self.state {
            State::Alive => Some(self.heard + self.silence()),
            State::Silent => self.patience.dead.map(|dead| self.heard + dead),
            State::Unheard | State::Killed => None,
        }
    }

    /// What is to be done.
    pub fn poll_output(&mut self) -> Option<Action> {
        self.order.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// Looks whenever a look is due, until `end`; the orders with their times.
    fn run(watch: &mut Watch, end: Duration) -> Vec<(Duration, Action)> {
        let mut orders = Vec::new();
        while let Some(due) = watch.poll_timeout().filter(|due| *due <= end) {
            watch.handle_timeout(due);
            orders.extend(watch.poll_output().map(|order| (due, order)));
        }
        orders
    }

    #[test]
    fn silence_sets_the_link_down_then_kills() {
        let mut watch = Watch::new(Patience::PARENT, ms(0));
        assert_eq!(run(&mut watch, ms(1_000_000)), [], "a start may take any time");
        watch.handle_beat(ms(1_000), Beat::of(7));
        let orders = run(&mut watch, ms(1_000_000));
        assert_eq!(
            orders,
            [(ms(1_300), Action::LinkDown), (ms(61_000), Action::Kill)]
        );
        watch.handle_beat(ms(61_001), Beat::of(7));
        assert_eq!(run(&mut watch, ms(1_000_000)), [], "it is killed already");
    }

    #[test]
    fn a_beat_ends_the_silence() {
        let mut watch = Watch::new(Patience::PARENT, ms(0));
        watch.handle_beat(ms(100), Beat::of(7));
        assert_eq!(run(&mut watch, ms(399)), []);
        watch.handle_beat(ms(399), Beat::of(7));
        assert_eq!(run(&mut watch, ms(699)), [(ms(699), Action::LinkDown)]);
        watch.handle_beat(ms(30_000), Beat::of(7));
        assert_eq!(run(&mut watch, ms(30_299)), []);
        assert_eq!(run(&mut watch, ms(30_300)), [(ms(30_300), Action::LinkDown)]);
    }

    #[test]
    fn the_watch_beside_bird_waits_longer_and_never_kills() {
        let mut watch = Watch::new(Patience::BESIDE_BIRD, ms(0));
        watch.handle_beat(ms(1_000), Beat::of(7));
        assert_eq!(run(&mut watch, ms(1_000_000)), [(ms(1_500), Action::LinkDown)]);
        watch.handle_beat(ms(2_000_000), Beat::of(7));
        watch.handle_farewell();
        assert_eq!(run(&mut watch, ms(9_000_000)), [], "it has ended");
        watch.handle_beat(ms(9_000_000), Beat::of(7));
        assert_eq!(
            run(&mut watch, ms(10_000_000)),
            [(ms(9_000_500), Action::LinkDown)]
        );
    }

    #[test]
    fn a_parent_that_was_held_up_gives_the_time_again() {
        let mut watch = Watch::new(Patience::PARENT, ms(0));
        watch.handle_beat(ms(100), Beat::of(7));
        // Due at 400, looks at 5,000.
        watch.handle_timeout(ms(5_000));
        assert_eq!(watch.poll_output(), None);
        assert_eq!(watch.poll_timeout(), Some(ms(5_300)));
        // Late again, but once is enough.
        watch.handle_timeout(ms(6_000));
        assert_eq!(watch.poll_output(), Some(Action::LinkDown));
    }

    #[test]
    fn a_child_that_says_farewell_may_take_its_time() {
        let mut watch = Watch::new(Patience::PARENT, ms(0));
        watch.handle_beat(ms(100), Beat::of(7));
        watch.handle_farewell();
        assert_eq!(run(&mut watch, ms(1_000_000)), []);
    }

    #[test]
    fn an_indispensable_node_may_be_silent_for_longer() {
        let beat = Beat {
            interface: 7,
            is_indispensable: true,
        };
        assert_eq!(Beat::decode(&beat.encode()), Some(beat));
        assert_eq!(Beat::decode(&beat.encode()[..4]), Some(Beat::of(7)));
        let mut watch = Watch::new(Patience::PARENT, ms(0));
        watch.handle_beat(ms(100), beat);
        assert_eq!(run(&mut watch, ms(9_000)), [(ms(3_100), Action::LinkDown)]);
    }

    #[test]
    fn a_look_before_its_time_does_nothing() {
        let mut watch = Watch::new(Patience::PARENT, ms(0));
        watch.handle_beat(ms(100), Beat::of(7));
        watch.handle_timeout(ms(399));
        assert_eq!(watch.poll_output(), None);
    }
}
