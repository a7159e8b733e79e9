//! Fits the cluster's [`Timers`] to its deployment.
//!
//! Each member works out the failure timeout that it needs, and reports it in its probes. The leader moves the timers towards the longest of
//! these: up at once, and down only after a while.

use std::collections::BTreeMap;
use std::time::Duration;

use super::peer::Peer;
use super::{Health, Liveness};
use crate::ids::NodeId;
use crate::limits::{REASSIGN_PATIENCE_MS, TIMERS_HOLD_MS};
use crate::timers::Timers;

/// Round trips are measured in periods of at least this time and this many samples.
const PERIOD: Duration = Duration::from_secs(1);
const PERIOD_SAMPLES: u32 = 10;
/// A member's report counts for this long. A stalling member is often down for a moment, and must be heard all the same.
const REPORT_LIFE: Duration = Duration::from_secs(5);

/// The round-trip time to one member: the shortest sample of the last two periods, so that a stall does not count. A delay that all
/// samples have, such as a slow sync in every round, does count: it shortens the usable lease just as distance does.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The running period: its start, its samples and the shortest of them.
    running: Option<(Duration, u32, Duration)>,
    finished: [Option<Duration>; 2],
}

impl RoundTrip {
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

/// What one node knows about changes of the timers.
#[derive(Debug, Default)]
pub(super) struct Tuning {
    /// `[cluster] failure_timeout`.
    configured: Duration,
    /// When this node applied the current timers.
    applied: Duration,
    /// When a member last needed the current timers.
    needed: Duration,
    /// When this node proposed a step that has not been applied yet.
    proposed: Option<Duration>,
}

impl Liveness {
    /// The timers in the session table. To be called together with [`Self::set_view`].
    pub fn set_timers(&mut self, now: Duration, timers: Timers) {
        if timers != self.timers {
            self.timers = timers;
            (self.tuning.applied, self.tuning.proposed) = (now, None);
        }
    }

    /// The shortest failure timeout that this node's operator wants.
    pub fn set_shortest_timeout(&mut self, timeout: Duration) {
        self.tuning.configured = timeout;
    }

    /// The round-trip times to the members that were heard recently.
    pub fn round_trips(&self, now: Duration) -> BTreeMap<NodeId, Duration> {
        let heard = self
            .peers
            .iter()
            .filter(|(_, peer)| now < peer.observed + REPORT_LIFE);
        heard
            .filter_map(|(node, peer)| Some((*node, peer.round_trip.get()?)))
            .collect()
    }

    /// The longest failure timeout that any member needs. It can exceed [`Timers::TIMEOUT_MAX`].
    pub fn needed_timeout(&self, now: Duration) -> Duration {
        let heard = self
            .peers
            .values()
            .filter(|peer| now < peer.observed + REPORT_LIFE);
        heard
            .map(|peer| peer.wanted_timeout)
            .fold(self.wanted_timeout(now), Duration::max)
    }

    /// The step that this node, as the leader, has to propose now. To be asked at each tick, once the table has version
    /// [`TIMERS_FROM`](crate::limits::TIMERS_FROM).
    pub fn next_timers(&mut self, now: Duration) -> Option<Timers> {
        let (timers, needed) = (self.timers, self.needed_timeout(now));
        if needed >= timers.timeout() {
            self.tuning.needed = now;
        }
        let since = |time: Duration| now.saturating_sub(time);
        let is_under_way = |proposed| since(proposed) < Duration::from_millis(REASSIGN_PATIENCE_MS);
        if !self.leads() || self.tuning.proposed.is_some_and(is_under_way) {
            return None;
        }
        let next = timers.step_towards(needed)?;
        let is_due = match () {
            () if next.lease() < timers.lease() => {
                since(self.tuning.needed) >= Duration::from_millis(TIMERS_HOLD_MS)
            }
            // The leases of earlier leaders have expired if there is a judgement, and this leader's own after one wait.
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
        if self.health != Health::Stalling || self.members.is_alone(self.me) {
            let heard = self
                .peers
                .values()
                .filter(|peer| now < peer.observed + REPORT_LIFE);
            let round_trips = heard.filter_map(|peer| peer.round_trip.get());
            return round_trips.map(Timers::timeout_for).fold(least, Duration::max);
        }
        // A stalling node often takes the others for down, so their last reports count.
        let is_well = |peer: &Peer| peer.health == Health::Well && now < peer.observed + REPORT_LIFE;
        match self
            .members
            .is_quorum(|node| self.peers.get(&node).is_some_and(is_well))
        {
            // Its own stalls distort what it measures, and the others measure the same paths.
            true => least,
            // The cluster cannot do without stalling members, and failovers between them would only add to the disruption.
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
    fn a_longer_path_raises_the_round_trip_time_and_a_stall_does_not() {
        for stall_at in (1_000..2_100).step_by(20) {
            let mut round_trip = RoundTrip::default();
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
