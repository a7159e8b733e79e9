//! The state machine that tracks whether a RADIUS server is responding.
//!
//! | State | Reply | One timeout | All attempts of a request time out | A request is sent |
//! |---|---|---|---|---|
//! | alive | alive | suspect at the third in a row | dead | alive |
//! | suspect: used after the alive servers | alive | suspect | dead | suspect |
//! | dead: skipped for the dead time | alive | dead | dead, time restarts | on trial after the dead time |
//! | on trial: one request at a time | alive | dead, time restarts | dead, time restarts | on trial |

use std::time::Duration;

/// Number of consecutive timeouts after which a server is suspect.
pub(crate) const TIMEOUTS_UNTIL_SUSPECT: u32 = 3;

/// Whether a RADIUS server is responding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// No failure has been detected.
    Alive,
    /// Several consecutive transmissions have timed out.
    Suspect,
    /// All transmissions of a request have timed out.
    Dead {
        /// When the server was last found dead, on the caller's clock.
        since: Duration,
    },
    /// The dead time has passed, and one real request is testing whether the server has recovered.
    Trial {
        /// When the server was last found dead, on the caller's clock.
        since: Duration,
    },
}

/// An event that can change a server's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A verified reply has arrived.
    Answered,
    /// A transmission has timed out.
    TimedOut {
        /// Number of timeouts since the last reply, at least 1.
        silent: u32,
    },
    /// A request has used up its transmissions, and the server has sent no reply at all since the first one.
    Exhausted,
    /// A real request, not a probe, is sent to the server.
    Asked,
}

impl Health {
    /// Returns the state after an event. A dead server is skipped for `dead_time` or, with `None`, until it
    /// answers a probe.
    #[must_use]
    pub fn after(self, event: Event, now: Duration, dead_time: Option<Duration>) -> Self {
        let dead = Self::Dead { since: now };
        match (self, event) {
            (Self::Alive | Self::Suspect | Self::Dead { .. } | Self::Trial { .. }, Event::Answered) => {
                Self::Alive
            }
            (Self::Alive, Event::TimedOut { silent }) if silent >= TIMEOUTS_UNTIL_SUSPECT => Self::Suspect,
            (Self::Alive, Event::TimedOut { .. }) => Self::Alive,
            (Self::Suspect | Self::Dead { .. }, Event::TimedOut { .. }) => self,
            (Self::Trial { .. }, Event::TimedOut { .. }) => dead,
            (Self::Alive | Self::Suspect | Self::Dead { .. } | Self::Trial { .. }, Event::Exhausted) => dead,
            (Self::Dead { since }, Event::Asked) if self.may_be_tried(now, dead_time) => {
                Self::Trial { since }
            }
            (Self::Alive | Self::Suspect | Self::Dead { .. } | Self::Trial { .. }, Event::Asked) => self,
        }
    }

    /// Returns whether the server is dead and its dead time has passed.
    pub(crate) fn may_be_tried(self, now: Duration, dead_time: Option<Duration>) -> bool {
        match (self, dead_time) {
            (Self::Dead { since }, Some(dead_time)) => now >= since + dead_time,
            _ => false,
        }
    }

    /// Returns the state's name for logs and status output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead { .. } => "dead",
            Self::Trial { .. } => "on trial",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_transitions_match_the_state_table() {
        let s = Duration::from_secs;
        let (now, young, old) = (s(100), s(95), s(50));
        let dead = |since| Health::Dead { since };
        let trial = |since| Health::Trial { since };
        let cells = [
            (Health::Alive, Event::Answered, Health::Alive),
            (Health::Suspect, Event::Answered, Health::Alive),
            (dead(old), Event::Answered, Health::Alive),
            (trial(old), Event::Answered, Health::Alive),
            (Health::Alive, Event::TimedOut { silent: 1 }, Health::Alive),
            (Health::Alive, Event::TimedOut { silent: 2 }, Health::Alive),
            (Health::Alive, Event::TimedOut { silent: 3 }, Health::Suspect),
            (Health::Suspect, Event::TimedOut { silent: 4 }, Health::Suspect),
            (dead(old), Event::TimedOut { silent: 5 }, dead(old)),
            (trial(old), Event::TimedOut { silent: 5 }, dead(now)),
            (Health::Alive, Event::Exhausted, dead(now)),
            (Health::Suspect, Event::Exhausted, dead(now)),
            (dead(old), Event::Exhausted, dead(now)),
            (trial(old), Event::Exhausted, dead(now)),
            (Health::Alive, Event::Asked, Health::Alive),
            (Health::Suspect, Event::Asked, Health::Suspect),
            (dead(young), Event::Asked, dead(young)),
            (dead(old), Event::Asked, trial(old)),
            (trial(old), Event::Asked, trial(old)),
        ];
        for (state, event, expected) in cells {
            assert_eq!(state.after(event, now, Some(s(30))), expected, "{state:?}, {event:?}");
        }
        assert_eq!(dead(old).after(Event::Asked, now, None), dead(old), "only probes revive it");
    }
}
