//! Decides whether this node rides through, and whether any other member may be doing so.
//!
//! In ride-through, a node without a quorum keeps tunnels alive by acknowledging and discarding their control
//! messages. It starts only after the node has lost its lease, the leader's short-lived permission to send
//! control messages.

use std::ops::Range;
use std::time::Duration;

use holdfast_cluster::liveness::Health;
use holdfast_cluster::reachability::{Extent, Reachability};

/// Ride-through begins at least this long after the lease has ended. An election takes less, and LACs wait much longer.
pub const DELAY: Duration = Duration::from_secs(5);

/// The time that routers get to move away from a node that has become the route of last resort.
const CONVERGENCE: Duration = Duration::from_secs(3);

/// A process that was suspended needs this long to receive the other members' heartbeats again.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(1);

/// The maximum duration of ride-through. No Router Advertisements or DHCPv6 replies are sent meanwhile, but
/// earlier ones stay valid at least this long.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(2 * 3_600);

/// Ride-through ends after this long with only upstream traffic, which suggests that the core routers send
/// downstream traffic to other nodes that still have a quorum.
pub(crate) const UPSTREAM_ONLY_MAX: Duration = Duration::from_secs(30);

/// The inputs of the decision. Times are since boot.
#[derive(Clone, Copy, Debug, Default)]
pub struct RideThroughInputs {
    /// `[cluster] ride_through`.
    pub is_configured: bool,
    /// The end of this node's lease.
    pub lease_until: Duration,
    /// The cluster's current failure timeout.
    pub failure_timeout: Duration,
    /// When this node must stop forwarding (`[cluster] isolation_limit`); zero if this process has never been
    /// in sync with a leader, or if the node was removed from the cluster.
    pub forward_until: Duration,
    /// Whether this node has routes to the LACs and to the core network.
    pub routes: Reachability,
    /// This node's health.
    pub health: Health,
    /// The best connectivity to the LACs and the core among the other nodes that are healthy and have a
    /// leader.
    pub best_other: Option<Extent>,
    /// Whether some member does not answer this node.
    pub is_member_missing: bool,
    /// Whether the members that this node cannot reach could have a quorum among themselves.
    pub is_majority_possible: bool,
}

/// The subscriber packets that this node has forwarded so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForwardedPacketCounts {
    /// From subscribers.
    pub upstream: u64,
    /// To subscribers.
    pub downstream: u64,
}

/// What this node does with control messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RideThroughMode {
    /// The node has a quorum, has only just lost it, or can reach a node that can serve in its place.
    #[default]
    Normal,
    /// The node acknowledges and discards control messages.
    Riding {
        /// The deadline, since boot.
        until: Duration,
    },
    /// The node would have to ride through, and cannot.
    Unable(NoRideThroughReason),
}

/// Why a node without a quorum does not ride through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRideThroughReason {
    /// `[cluster] ride_through` is `false`.
    SwitchedOff,
    /// The isolation limit or [`DURATION_MAX`] has passed.
    Expired,
    /// The node has no route to the LACs or to the core.
    NoRoute,
    /// See [`UPSTREAM_ONLY_MAX`].
    UpstreamOnly,
}

impl RideThroughMode {
    /// Whether this node's tunnels must stay silent. Their outdated Nr would undo the acknowledgements of
    /// this node or of another survivor, and their retransmission timers would close them.
    pub const fn pauses_tunnels(self) -> bool {
        !matches!(self, Self::Normal | Self::Unable(NoRideThroughReason::SwitchedOff))
    }
}

/// The result of one observation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RideThroughDecision {
    /// What this node does.
    pub mode: RideThroughMode,
    /// Whether the configuration allows ride-through.
    pub is_enabled: bool,
    /// The latest period in which some member may have been riding through.
    pub doubt: Range<Duration>,
}

/// Turns a series of observations into decisions.
#[derive(Debug, Default)]
pub struct RideThroughDecider {
    /// The last time at which this node was seen to have a lease.
    leased_at: Duration,
    /// Since when this node has had neither a lease nor contact with a member that can serve in its place.
    isolated_since: Option<Duration>,
    forwarded: ForwardedPacketCounts,
    /// From the first to the last upstream packet since the last downstream packet.
    upstream_only: Option<Range<Duration>>,
    gap_window: Range<Duration>,
    in_gap_window: bool,
}

impl RideThroughDecider {
    /// Decides the current mode. Call this several times per second. `forwarded` is called only while the
    /// node has neither a lease nor contact with a member that can serve in its place.
    pub fn decide(
        &mut self,
        now: Duration,
        seen: &RideThroughInputs,
        forwarded: impl FnOnce() -> ForwardedPacketCounts,
    ) -> RideThroughDecision {
        let has_lease = now < seen.lease_until;
        self.leased_at = self.leased_at.max(seen.lease_until.min(now));
        // No other member rides through as long as all are in contact with this node, and this node is fully
        // healthy and has a leader.
        let is_faultless = has_lease && !seen.health.is_sick() && seen.routes.surely() == Extent::Whole;
        self.update_doubt_period(now, seen.is_member_missing || !is_faultless);
        if has_lease || seen.forward_until.is_zero() || seen.best_other >= Some(seen.routes.now()) {
            (self.isolated_since, self.upstream_only) = (None, None);
        } else {
            self.isolated_since.get_or_insert(now);
            self.track_upstream_only_traffic(now, forwarded());
        }
        RideThroughDecision {
            mode: self.mode(now, seen),
            is_enabled: seen.is_configured,
            doubt: self.gap_window.clone(),
        }
    }

    fn mode(&self, now: Duration, seen: &RideThroughInputs) -> RideThroughMode {
        // A node that is cut off stays a preferred route for up to three failure timeouts. Until the routers have moved
        // away from it, it would discard calls that a working majority can take.
        let delay = DELAY.max(3 * seen.failure_timeout + CONVERGENCE);
        if self.isolated_since.is_none_or(|since| now < since + HEARTBEAT_WAIT)
            || now < self.leased_at + delay
        {
            return RideThroughMode::Normal;
        }
        let until = seen.forward_until.min(self.leased_at + DURATION_MAX);
        let upstream_only = self.upstream_only.as_ref().map(|period| period.end - period.start);
        RideThroughMode::Unable(match () {
            () if !seen.is_configured => NoRideThroughReason::SwitchedOff,
            () if now >= until => NoRideThroughReason::Expired,
            () if seen.routes.perhaps() < Extent::Whole => NoRideThroughReason::NoRoute,
            () if seen.is_majority_possible && upstream_only >= Some(UPSTREAM_ONLY_MAX) => {
                NoRideThroughReason::UpstreamOnly
            }
            () => return RideThroughMode::Riding { until },
        })
    }

    fn update_doubt_period(&mut self, now: Duration, in_gap_window: bool) {
        match (std::mem::replace(&mut self.in_gap_window, in_gap_window), in_gap_window) {
            (false, true) => self.gap_window = now..now,
            (true, _) => self.gap_window.end = now,
            (false, false) => {}
        }
    }

    fn track_upstream_only_traffic(&mut self, now: Duration, forwarded: ForwardedPacketCounts) {
        let before = std::mem::replace(&mut self.forwarded, forwarded);
        // Occasional stray packets are not evidence.
        self.upstream_only.take_if(|period| now >= period.end + UPSTREAM_ONLY_MAX);
        if forwarded.downstream != before.downstream {
            self.upstream_only = None;
        } else if forwarded.upstream != before.upstream {
            self.upstream_only.get_or_insert(now..now).end = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::reachability::RouteState;

    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    const RIDING: RideThroughMode = RideThroughMode::Riding { until: at(700) };

    /// A node that loses its lease at second 100.
    fn survivor() -> RideThroughInputs {
        RideThroughInputs {
            is_configured: true,
            lease_until: at(100),
            forward_until: at(700),
            is_majority_possible: true,
            ..RideThroughInputs::default()
        }
    }

    /// The mode at second `end`, with the upstream and downstream packet counts of each second.
    fn mode_with(seen: RideThroughInputs, end: u64, packets: fn(u64) -> (u64, u64)) -> RideThroughMode {
        let mut decider = RideThroughDecider::default();
        (99..=end).fold(RideThroughMode::Normal, |_, second| {
            let (upstream, downstream) = packets(second);
            decider.decide(at(second), &seen, || ForwardedPacketCounts { upstream, downstream }).mode
        })
    }

    fn mode(end: u64, change: impl FnOnce(&mut RideThroughInputs)) -> RideThroughMode {
        let mut seen = survivor();
        change(&mut seen);
        mode_with(seen, end, |second| (second, second))
    }

    #[test]
    fn ride_through_starts_after_5_seconds_and_ends_at_the_forwarding_deadline() {
        let modes = [104, 105, 699, 700].map(|end| mode(end, |_| ()));
        assert_eq!(
            modes,
            [RideThroughMode::Normal, RIDING, RIDING, RideThroughMode::Unable(NoRideThroughReason::Expired)]
        );
        let until = at(100) + DURATION_MAX;
        assert_eq!(mode(105, |seen| seen.forward_until = at(86_400)), RideThroughMode::Riding { until });
    }

    #[test]
    fn long_failure_timeout_delays_the_start_of_ride_through() {
        let modes = [108, 109].map(|end| mode(end, |seen| seen.failure_timeout = at(2)));
        assert_eq!(modes, [RideThroughMode::Normal, RIDING]);
    }

    #[test]
    fn each_unmet_condition_prevents_ride_through() {
        assert_eq!(
            mode(110, |seen| seen.is_configured = false),
            RideThroughMode::Unable(NoRideThroughReason::SwitchedOff)
        );
        assert_eq!(
            mode(110, |seen| seen.routes.core = RouteState::Lost),
            RideThroughMode::Unable(NoRideThroughReason::NoRoute)
        );
        assert_eq!(mode(110, |seen| seen.forward_until = Duration::ZERO), RideThroughMode::Normal);
        assert_eq!(mode(110, |seen| seen.best_other = Some(Extent::Whole)), RideThroughMode::Normal);
        assert_eq!(mode(110, |seen| seen.best_other = Some(Extent::Part)), RIDING);
    }

    #[test]
    fn upstream_only_traffic_ends_ride_through_if_a_majority_is_possible() {
        let one_way = |second| (second, 0);
        assert_eq!(mode_with(survivor(), 129, one_way), RIDING);
        assert_eq!(
            mode_with(survivor(), 130, one_way),
            RideThroughMode::Unable(NoRideThroughReason::UpstreamOnly)
        );
        assert_eq!(mode_with(survivor(), 150, |second| (second, second / 150)), RIDING);
        assert_eq!(mode_with(survivor(), 400, |second| (second / 40, 0)), RIDING);
        let of_pair = RideThroughInputs { is_majority_possible: false, ..survivor() };
        assert_eq!(mode_with(of_pair, 200, one_way), RIDING);
    }

    #[test]
    fn a_resumed_process_first_listens_for_the_other_members() {
        let mut decider = RideThroughDecider::default();
        let modes = [99, 130, 131]
            .map(|second| decider.decide(at(second), &survivor(), ForwardedPacketCounts::default).mode);
        assert_eq!(modes, [RideThroughMode::Normal, RideThroughMode::Normal, RIDING]);
    }

    #[test]
    fn peer_ride_through_is_suspected_while_a_cluster_member_is_missing() {
        let mut decider = RideThroughDecider::default();
        for second in 1..50 {
            let is_member_missing = (10..20).contains(&second);
            decider.decide(
                at(second),
                &RideThroughInputs { is_member_missing, ..survivor() },
                ForwardedPacketCounts::default,
            );
        }
        assert_eq!(decider.gap_window, at(10)..at(20));
    }
}
