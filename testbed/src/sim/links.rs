//! Simulates the links between nodes and routers. Each node has one link towards the LACs and one towards the
//! core.
//!
//! ```text
//!   packets   ─────┐ lost ............................ ┌─────
//!   routes    ───────────┐ gone .............................. ┌─────
//!                  └ BFD ┘                             └─ BGP ─┘
//! ```
//! A one-way failure also removes the routes, because BFD needs both directions. The router then sends
//! nothing to the node, and the node's kernel has no route.

use std::collections::BTreeMap;
use std::time::Duration;

/// The network that a link leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UplinkNetwork {
    Lacs,
    Core,
}

/// The direction in which a failed link drops packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossDirection {
    Everything,
    ToNode,
    FromNode,
}

/// One failure of a link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkFailure {
    pub lost: LossDirection,
    pub duration: Duration,
    /// Time until BFD detects the failure.
    pub detected_after: Duration,
    /// Time for BGP to restore the routes after the link recovers.
    pub settled_after: Duration,
}

#[derive(Debug, Default)]
struct LinkFailureState {
    /// Packets to the node are dropped until this time.
    rx_down_until: Duration,
    /// Packets from the node are dropped until this time.
    tx_down_until: Duration,
    /// Periods without routes, sorted and non-overlapping.
    gaps: Vec<RouteOutage>,
}

/// A period without routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RouteOutage {
    pub from: Duration,
    pub until: Duration,
}

impl RouteOutage {
    pub(crate) fn is_over(self, now: Duration) -> bool {
        self.until <= now
    }
}

/// Failure state of all router links, by node and side.
#[derive(Debug, Default)]
pub(crate) struct RouterLinks(BTreeMap<(u64, UplinkNetwork), LinkFailureState>);

impl RouterLinks {
    pub(crate) fn fail(&mut self, now: Duration, node: u64, side: UplinkNetwork, failure: LinkFailure) {
        let link = self.0.entry((node, side)).or_default();
        let end = now + failure.duration;
        if failure.lost != LossDirection::FromNode {
            link.rx_down_until = end.max(link.rx_down_until);
        }
        if failure.lost != LossDirection::ToNode {
            link.tx_down_until = end.max(link.tx_down_until);
        }
        // A failure that ends before BFD detects it does not remove routes.
        if failure.detected_after < failure.duration {
            link.add(RouteOutage { from: now + failure.detected_after, until: end + failure.settled_after });
        }
    }

    /// Repairs all links.
    pub(crate) fn heal(&mut self, now: Duration) {
        for link in self.0.values_mut() {
            (link.rx_down_until, link.tx_down_until) = (Duration::ZERO, Duration::ZERO);
            link.gaps.retain(|gap| gap.from < now);
            link.gaps.iter_mut().for_each(|gap| gap.until = gap.until.min(now));
        }
    }

    /// Returns the current or most recent period without routes.
    pub(crate) fn last_gap(&self, now: Duration, node: u64, side: UplinkNetwork) -> Option<RouteOutage> {
        let gaps = &self.0.get(&(node, side))?.gaps;
        gaps.iter().rev().find(|gap| gap.from <= now).copied()
    }

    /// Returns the start of the latest route outage. Outages that are at most `pause` apart are treated as
    /// one.
    pub(crate) fn outage_start(
        &self,
        now: Duration,
        node: u64,
        side: UplinkNetwork,
        pause: Duration,
    ) -> Option<Duration> {
        let gaps = &self.0.get(&(node, side))?.gaps;
        let mut started = gaps.iter().rev().filter(|gap| gap.from <= now);
        let last = started.next()?.from;
        Some(started.fold(last, |from, gap| match gap.until + pause >= from {
            true => gap.from.min(from),
            false => from,
        }))
    }

    /// Whether the node and the router have routes to each other.
    pub(crate) fn has_routes(&self, now: Duration, node: u64, side: UplinkNetwork) -> bool {
        self.last_gap(now, node, side).is_none_or(|gap| gap.is_over(now))
    }

    pub(crate) fn carries_to_node(&self, now: Duration, node: u64, side: UplinkNetwork) -> bool {
        let link = self.0.get(&(node, side));
        link.is_none_or(|link| link.rx_down_until <= now && self.has_routes(now, node, side))
    }

    pub(crate) fn carries_from_node(&self, now: Duration, node: u64, side: UplinkNetwork) -> bool {
        let link = self.0.get(&(node, side));
        link.is_none_or(|link| link.tx_down_until <= now && self.has_routes(now, node, side))
    }

    /// Returns when the last scheduled route outage ends.
    pub(crate) fn restored_at(&self) -> Duration {
        let ends = self.0.values().filter_map(|link| Some(link.gaps.last()?.until));
        ends.max().unwrap_or_default()
    }
}

impl LinkFailureState {
    fn add(&mut self, gap: RouteOutage) {
        self.gaps.push(gap);
        self.gaps.sort_by_key(|gap| gap.from);
        self.gaps.dedup_by(|next, last| {
            let overlap = next.from <= last.until;
            if overlap {
                last.until = last.until.max(next.until);
            }
            overlap
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn failure(lost: LossDirection, duration: u64) -> LinkFailure {
        LinkFailure { lost, duration: ms(duration), detected_after: ms(200), settled_after: ms(1_000) }
    }

    #[test]
    fn failed_link_drops_packets_before_its_routes_are_withdrawn() {
        let mut links = RouterLinks::default();
        links.fail(ms(0), 1, UplinkNetwork::Lacs, failure(LossDirection::ToNode, 3_000));
        let of = |now| {
            (
                links.carries_to_node(ms(now), 1, UplinkNetwork::Lacs),
                links.carries_from_node(ms(now), 1, UplinkNetwork::Lacs),
                links.has_routes(ms(now), 1, UplinkNetwork::Lacs),
            )
        };
        assert_eq!(of(100), (false, true, true));
        assert_eq!(of(200), (false, false, false));
        assert_eq!(of(3_999), (false, false, false));
        assert_eq!(of(4_000), (true, true, true));
        assert!(
            links.has_routes(ms(300), 1, UplinkNetwork::Core)
                && links.has_routes(ms(300), 2, UplinkNetwork::Lacs)
        );
        assert_eq!(links.restored_at(), ms(4_000));
    }

    #[test]
    fn short_failures_keep_routes_and_overlapping_ones_merge() {
        let mut links = RouterLinks::default();
        links.fail(ms(0), 1, UplinkNetwork::Core, failure(LossDirection::Everything, 150));
        assert_eq!(links.last_gap(ms(10_000), 1, UplinkNetwork::Core), None);
        links.fail(ms(1_000), 1, UplinkNetwork::Core, failure(LossDirection::Everything, 3_000));
        links.fail(ms(2_000), 1, UplinkNetwork::Core, failure(LossDirection::FromNode, 5_000));
        let gap = RouteOutage { from: ms(1_200), until: ms(8_000) };
        assert_eq!(links.last_gap(ms(2_500), 1, UplinkNetwork::Core), Some(gap));
        links.heal(ms(3_000));
        assert!(links.has_routes(ms(3_000), 1, UplinkNetwork::Core));
    }
}
