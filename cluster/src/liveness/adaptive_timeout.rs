//! Adapts the cluster's failure timeout and lease ([`Timers`]) to round-trip times and configuration.
//!
//! Each member computes the failure timeout that it needs, and reports it in its probes. The leader moves the
//! timers towards the longest of these. It lengthens them immediately, and shortens them only after a delay.

use std::collections::BTreeMap;
use std::time::Duration;

use super::peer::Peer;
use super::{Health, Liveness};
use crate::failure_timeout_and_lease::Timers;
use crate::ids::NodeId;
use crate::limits::{REASSIGN_TIMEOUT_MS, TIMERS_HOLD_MS};

/// Minimum duration of a round-trip measurement period. A period also needs `PERIOD_SAMPLES` samples.
const PERIOD: Duration = Duration::from_secs(1);
const PERIOD_SAMPLES: u32 = 10;
/// How long a member's last reported health and needed timeout stay valid. A stalling member is often briefly
/// considered down, but its report must still count.
const REPORT_MAX_AGE: Duration = Duration::from_secs(5);

/// The round-trip time to one member: the minimum over the last two periods, which filters out stalls. A
/// delay in all samples, such as a slow disk sync in every round, is included, because it shortens the usable
/// lease just as distance does.
#[derive(Debug, Default)]
pub(super) struct MinRoundTripTime {
    /// The current period: its start time, sample count and shortest sample.
    running: Option<(Duration, u32, Duration)>,
    finished: [Option<Duration>; 2],
}

impl MinRoundTripTime {
    pub(super) fn add(&mut self, now: Duration, sample: Duration) {
        let (start, samples, shortest) = self.running.get_or_insert((now, 0, sample));
        (*samples, *shortest) = (*samples + 1, sample.min(*shortest));
        if now >= *start + PERIOD && *samples >= PERIOD_SAMPLES {
            self.finished = [self.finished[1], Some(*shortest)];
            self.running = None;
        }
    }

    fn get(&self) -> Option<Duration> {
        self.finished.into_iter().flatten().min()
    }
}

/// This node's state for adjusting the timers.
#[derive(Debug, Default)]
pub(super) struct AdaptiveTimeoutState {
    /// The value of `[cluster] failure_timeout`.
    configured: Duration,
    /// When this node applied the current timers.
    pub(super) applied: Duration,
    /// When a member last needed the current timers.
    needed: Duration,
    /// When this node proposed a change of the timers that has not been applied yet.
    proposed: Option<Duration>,
}

impl Liveness {
    /// Sets the timers that are stored in the session table. Call this together with [`Self::set_view`].
    pub fn set_timers(&mut self, now: Duration, timers: Timers) {
        self.compensate_for_local_stall(now);
        if timers != self.timers {
            self.timers = timers;
            (self.tuning.applied, self.tuning.proposed) = (now, None);
        }
    }

    /// Sets this node's configured minimum failure timeout.
    pub fn set_shortest_timeout(&mut self, timeout: Duration) {
        self.tuning.configured = timeout;
    }

    /// Returns the round-trip times to the members that have sent a message recently.
    pub fn round_trips(&self, now: Duration) -> BTreeMap<NodeId, Duration> {
        let seen = self.peers.iter().filter(|(_, peer)| now < peer.reported_at + REPORT_MAX_AGE);
        seen.filter_map(|(node, peer)| Some((*node, peer.round_trip.get()?))).collect()
    }

    /// The longest failure timeout that any member needs. It can exceed [`Timers::TIMEOUT_MAX`].
    pub fn needed_timeout(&self, now: Duration) -> Duration {
        let seen = self.peers.values().filter(|peer| now < peer.reported_at + REPORT_MAX_AGE);
        seen.map(|peer| peer.wanted_timeout).fold(self.wanted_timeout(now), Duration::max)
    }

    /// Returns the timer change that this node, as leader, must propose now. Call this on each tick.
    pub fn next_timers(&mut self, now: Duration) -> Option<Timers> {
        let (timers, needed) = (self.timers, self.needed_timeout(now));
        if needed >= timers.timeout() {
            self.tuning.needed = now;
        }
        let since = |time: Duration| now.saturating_sub(time);
        let is_pending = |proposed| since(proposed) < Duration::from_millis(REASSIGN_TIMEOUT_MS);
        if !self.is_leader() || self.tuning.proposed.is_some_and(is_pending) {
            return None;
        }
        let next = timers.step_towards(needed)?;
        let is_due = match () {
            () if next.lease() < timers.lease() => {
                since(self.tuning.needed) >= Duration::from_millis(TIMERS_HOLD_MS)
            }
            // A shorter timeout could fail over a node that still holds an old, longer lease, so wait until
            // those have expired. Earlier leaders' leases have expired once `judgement` returns `Some`, and
            // this leader's once `lease_wait` has passed.
            () if next.timeout() < timers.timeout() => {
                self.judgement(now).is_some() && since(self.tuning.applied) >= timers.lease_wait()
            }
            () => true,
        };
        is_due.then(|| {
            self.tuning.proposed = Some(now);
            next
        })
    }

    /// The failure timeout that this node needs.
    pub(super) fn wanted_timeout(&self, now: Duration) -> Duration {
        let least = self.tuning.configured.max(Timers::TIMEOUT_MIN);
        if self.health != Health::Stalling || self.members.is_sole_voter(self.me) {
            let seen = self.peers.values().filter(|peer| now < peer.reported_at + REPORT_MAX_AGE);
            let round_trips = seen.filter_map(|peer| peer.round_trip.get());
            return round_trips.map(Timers::timeout_for).fold(least, Duration::max);
        }
        // A stalling node often wrongly considers the others down, so use their last reports instead of their
        // state.
        let is_healthy = |peer: &Peer| peer.health == Health::Well && now < peer.reported_at + REPORT_MAX_AGE;
        match self.members.is_quorum(|node| self.peers.get(&node).is_some_and(is_healthy)) {
            // This node's stalls distort its measurements, and the other members measure the same paths.
            true => least,
            // The quorum depends on stalling members, and failovers between them would only add to the
            // disruption.
            false => Timers::TIMEOUT_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn rtt_estimate_follows_path_delay_but_ignores_stalls() {
        for stall_at in (1_000..2_100).step_by(20) {
            let mut round_trip = MinRoundTripTime::default();
            for sent in (0..8_000).step_by(20) {
                let is_stalled = (stall_at..stall_at + 1_900).contains(&sent);
                let answered = if is_stalled { stall_at + 1_900 } else { sent } + 2;
                round_trip.add(ms(answered), ms(answered - sent));
                assert!(round_trip.get() <= Some(ms(22)), "{:?}", round_trip.get());
            }
            for sent in (8_000..11_200).step_by(20) {
                round_trip.add(ms(sent + 150), ms(150));
            }
            assert_eq!(round_trip.get(), Some(ms(150)));
        }
    }
}
