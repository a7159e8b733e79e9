//! The cluster's two failover timers. The *failure timeout* is how long a member may be silent before it is
//! declared dead. The *lease* is how long a member may act as the owner of its tunnels without a new
//! confirmation from the leader. The session table stores both, so that all members use the same values.
//!
//! A leader grants leases of [`Timers::lease`], and assumes that no lease outlasts [`Timers::lease_wait`],
//! which follows from the failure timeout. Members apply a change at different times, and a partitioned
//! leader may never apply it. The two values therefore change in separate steps, so that the wait always
//! covers every lease that is still running:
//!
//! * To lengthen the timers, the timeout goes first. Every later leader applies that step before it declares
//!   a member dead.
//! * To shorten them, the lease goes first. The timeout follows once the longer leases have expired, which
//!   only a leader can tell ([`crate::liveness::Liveness::next_timers`]).
//!
//! Each step carries the next revision, so a step that was delayed cannot be applied after another change.

use std::time::Duration;

use crate::commands::Command;
use crate::commands::command::Kind;
use crate::limits::{
    LEASE_DOUBT_MS, LEASE_MARGIN_MS, LEASE_MS, PROBE_INTERVAL_MS, SILENCE_MAX_MS, SILENCE_MS, STALL_MS,
};
use crate::records::TimersRow;
use crate::table::Refusal;

/// How long a former owner may still send after its group has moved, in milliseconds at the shortest timeout.
/// It can get leases until it is declared down for not applying the move.
const FORMER_OWNER_MS: u64 = 1_000;

/// A timeout derived from a round-trip time is rounded up to a multiple of this many milliseconds, so that
/// jitter seldom changes it.
const TIMEOUT_STEP_MS: u64 = 100;

/// The cluster's failure timeout and lease duration, and the intervals derived from them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timers {
    revision: u64,
    timeout_ms: u64,
    lease_ms: u64,
}

impl Default for Timers {
    fn default() -> Self {
        Self { revision: 0, timeout_ms: SILENCE_MS, lease_ms: LEASE_MS }
    }
}

impl Timers {
    /// The shortest failure timeout, which is the default.
    pub const TIMEOUT_MIN: Duration = Duration::from_millis(SILENCE_MS);
    /// The longest failure timeout.
    pub const TIMEOUT_MAX: Duration = Duration::from_millis(SILENCE_MAX_MS);

    /// The timers with the longest timeout and lease.
    pub(crate) const LONGEST: Self =
        Self { revision: 0, timeout_ms: SILENCE_MAX_MS, lease_ms: lease_of(SILENCE_MAX_MS) };

    /// Returns the failure timeout that members with this round-trip time need. It can exceed
    /// [`Self::TIMEOUT_MAX`].
    ///
    /// A follower's lease is derived from the leader's, so it must last for two round trips and two probe
    /// intervals until it is renewed. The lease is two thirds of the timeout, and the result leaves about a
    /// third of the lease for jitter.
    pub fn timeout_for(round_trip: Duration) -> Duration {
        let needed = 4 * milliseconds(round_trip) + 6 * PROBE_INTERVAL_MS;
        Duration::from_millis(needed.next_multiple_of(TIMEOUT_STEP_MS).max(SILENCE_MS))
    }

    /// Returns the failure timeout: a member that has acknowledged no probe for this long is down.
    pub const fn timeout(self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    /// The length of the leases that a leader grants.
    pub const fn lease(self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// Returns the time after which a granted lease has certainly expired, even on a clock that runs 10 %
    /// slower.
    pub const fn lease_wait(self) -> Duration {
        self.scaled(LEASE_MS + LEASE_MARGIN_MS)
    }

    /// Returns the maximum time for which a former owner can still send after its group has moved.
    pub const fn former_owner(self) -> Duration {
        self.scaled(FORMER_OWNER_MS)
    }

    /// Returns how long before a member's timeout the leader stops renewing its lease.
    pub(crate) const fn lease_renewal_cutoff(self) -> Duration {
        self.scaled(LEASE_DOUBT_MS)
    }

    /// Returns the timeout for a member that answers probes but applies no entries.
    pub(crate) const fn apply_timeout(self) -> Duration {
        self.scaled(STALL_MS)
    }

    /// Returns the next step towards `timeout`, which is clamped to the permitted range. Returns `None` if
    /// the target is reached.
    pub(crate) fn step_towards(self, timeout: Duration) -> Option<Self> {
        let timeout_ms = milliseconds(timeout).clamp(SILENCE_MS, SILENCE_MAX_MS);
        let lease_ms = lease_of(timeout_ms);
        let next = Self { revision: self.revision + 1, ..self };
        match () {
            () if timeout_ms > self.timeout_ms => Some(Self { timeout_ms, ..next }),
            () if lease_ms != self.lease_ms => Some(Self { lease_ms, ..next }),
            () if timeout_ms < self.timeout_ms => Some(Self { timeout_ms, ..next }),
            () => None,
        }
    }

    /// Validates a proposed step and returns the resulting timers.
    pub(crate) fn after(self, step: &TimersRow) -> Result<Self, Refusal> {
        let next = Self::of_row(step).ok_or(Refusal::Malformed("the timers are out of range"))?;
        if next.revision != self.revision + 1 {
            return Err(Refusal::Malformed("the timers have changed since this step was proposed"));
        }
        if self.lease_ms.max(next.lease_ms) > lease_of(self.timeout_ms.min(next.timeout_ms)) {
            return Err(Refusal::Malformed("the lease and the timeout must change in separate steps"));
        }
        Ok(next)
    }

    /// Converts a stored row. Returns `None` if its values are out of range.
    pub(crate) fn of_row(row: &TimersRow) -> Option<Self> {
        let (timeout_ms, lease_ms) = (u64::from(row.timeout_ms), u64::from(row.lease_ms));
        let is_valid = (SILENCE_MS..=SILENCE_MAX_MS).contains(&timeout_ms)
            && (LEASE_MS..=lease_of(timeout_ms)).contains(&lease_ms);
        is_valid.then_some(Self { revision: row.revision, timeout_ms, lease_ms })
    }

    pub(crate) const fn to_row(self) -> TimersRow {
        TimersRow {
            revision: self.revision,
            timeout_ms: self.timeout_ms as u32,
            lease_ms: self.lease_ms as u32,
        }
    }

    /// Scales a duration that is specified for the shortest timeout to the current timeout.
    const fn scaled(self, shortest_ms: u64) -> Duration {
        Duration::from_millis((shortest_ms * self.timeout_ms).div_ceil(SILENCE_MS))
    }
}

impl From<Timers> for Command {
    fn from(timers: Timers) -> Self {
        Self { kind: Some(Kind::SetTimers(timers.to_row())), ..Self::default() }
    }
}

/// The longest lease that a timeout covers.
const fn lease_of(timeout_ms: u64) -> u64 {
    timeout_ms * LEASE_MS / SILENCE_MS
}

fn milliseconds(time: Duration) -> u64 {
    u64::from(u32::try_from(time.as_millis()).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// Steps the timers to `timeout_ms`. Returns the timeout and the lease after each step.
    fn steps(timers: &mut Timers, timeout_ms: u64) -> Vec<(u64, u64)> {
        let step = || {
            let next = timers.step_towards(ms(timeout_ms))?;
            *timers = timers.after(&next.to_row()).expect("a valid step");
            Some((timers.timeout_ms, timers.lease_ms))
        };
        std::iter::from_fn(step).collect()
    }

    #[test]
    fn timeout_is_raised_before_the_lease_and_lowered_after_it() {
        let mut timers = Timers::default();
        assert_eq!(steps(&mut timers, 900), [(900, 200), (900, 600)]);
        assert_eq!(steps(&mut timers, 450), [(900, 300), (450, 300)]);
        assert_eq!(steps(&mut timers, 60_000), [(2_000, 300), (2_000, 1_333)]);
        assert_eq!(steps(&mut timers, 0), [(2_000, 200), (300, 200)]);
        assert_eq!(steps(&mut timers, 300), []);
    }

    #[test]
    fn stale_or_invalid_timer_change_is_refused() {
        let mut timers = Timers::default();
        steps(&mut timers, 900);
        let is_accepted = |revision, timeout_ms, lease_ms| {
            let row = TimersRow { revision, timeout_ms, lease_ms };
            timers.after(&row).is_ok()
        };
        assert!(is_accepted(3, 900, 200) && is_accepted(3, 1_200, 600));
        assert!(!is_accepted(2, 900, 200) && !is_accepted(4, 900, 200));
        assert!(!is_accepted(3, 300, 200) && !is_accepted(3, 1_200, 800));
        assert!(!is_accepted(3, 900, 199) && !is_accepted(3, 2_001, 600));
    }

    #[test]
    fn the_lease_outlasts_two_round_trips_and_two_probe_intervals() {
        assert_eq!(Timers::timeout_for(ms(45)), Timers::TIMEOUT_MIN);
        assert_eq!(Timers::timeout_for(ms(150)), ms(800));
        for round_trip in 0..=470 {
            let mut timers = Timers::default();
            steps(&mut timers, milliseconds(Timers::timeout_for(ms(round_trip))));
            let renewed_after = 2 * (round_trip + PROBE_INTERVAL_MS);
            assert!(timers.lease() >= ms(renewed_after + 70), "{round_trip} ms");
            assert!(timers.lease() * 11 / 10 <= timers.lease_wait());
        }
    }
}
