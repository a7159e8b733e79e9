//! Injects failures of router links, updates each node's routes, and computes the reachability that the
//! invariants expect.

use std::time::Duration;

use holdfast_cluster::reachability::{Extent, Found, Reachability, RouteState};

use super::{ScheduledEvent, World};
use crate::sim::faults::BFD_DETECTION_TIME;
use crate::sim::links::{LinkFailure, LossDirection, RouteOutage, UplinkNetwork};
use crate::sim::network::NetworkHost;
use crate::sim::node::{Machine, SimulatedRoutingState};

/// Maximum time for routes to return after a link recovers. Nodes on the same router may therefore recover
/// this far apart.
const BGP_CONVERGENCE_MAX: Duration = Duration::from_secs(5);
/// Interval between checks of whether a link failure still affects service.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Other nodes rely on a node's routes once they have been present for this long.
const ROUTE_STABLE_TIME: Duration = Duration::from_secs(8);
/// A process that starts without a route waits this long before it declares the route lost.
const STARTUP_GRACE: Duration = Duration::from_secs(16);
/// A process treats an outage that begins within this time of its start as if the route had never existed.
const STARTUP_WINDOW: Duration = Duration::from_secs(3);

impl World {
    pub(super) fn break_links(
        &mut self,
        nodes: &[u64],
        side: UplinkNetwork,
        lost: LossDirection,
        duration: Duration,
    ) {
        for node in nodes {
            let failure = LinkFailure {
                lost,
                duration,
                detected_after: self.rng.between(BFD_DETECTION_TIME.0, BFD_DETECTION_TIME.1),
                settled_after: self.rng.between(Duration::ZERO, BGP_CONVERGENCE_MAX),
            };
            self.links.fail(self.now, *node, side, failure);
        }
        self.queue.schedule(self.now + POLL_INTERVAL, ScheduledEvent::CheckLinks);
    }

    /// Records a disturbance while link failures may cause LACs to time out. If some node has a stable route
    /// to the LACs, the others hand their tunnels over to it, and the LACs must be served normally.
    pub(super) fn check_links(&mut self) {
        if self.links.restored_at() + ROUTE_STABLE_TIME < self.now {
            return;
        }
        let owners = || self.machines.values().filter(|machine| self.may_own(machine));
        let is_stable = |machine: &Machine| {
            let gap = self.links.last_gap(self.now, machine.id(), UplinkNetwork::Lacs);
            gap.is_none_or(|gap| gap.until + ROUTE_STABLE_TIME < self.now)
        };
        let waits =
            |machine: &Machine| self.route_missing_since(machine).is_some_and(|since| since > self.now);
        if !owners().any(is_stable) || owners().any(waits) {
            self.record_disturbance(Duration::ZERO);
        }
        self.queue.schedule(self.now + POLL_INTERVAL, ScheduledEvent::CheckLinks);
    }

    /// Returns whether a node can own tunnel groups: it is running, not retired and not a vote-only witness.
    pub(crate) fn may_own(&self, machine: &Machine) -> bool {
        machine.running().is_some() && !machine.is_retired() && self.setup.witness != Some(machine.id())
    }

    /// Updates a node's kernel routes from the current state of its links.
    pub(super) fn update_routes(&mut self, node: u64) {
        let has = |side| self.links.has_routes(self.now, node, side);
        let (lacs, core) = (has(UplinkNetwork::Lacs), has(UplinkNetwork::Core));
        let routes = SimulatedRoutingState {
            lacs: match lacs {
                true => Found::Specific,
                false if core && self.setup.default_route => Found::Default,
                false => Found::Nothing,
            },
            core: if core { Found::Specific } else { Found::Nothing },
            all_routers: lacs && core,
        };
        let machine = self.machines.get_mut(&node).expect("the node exists");
        machine.set_routes(routes);
    }

    /// Returns whether the routes of all links have been present for `ROUTE_STABLE_TIME`.
    pub(crate) fn has_all_links(&self) -> bool {
        self.links.restored_at() + ROUTE_STABLE_TIME < self.now
    }

    fn gaps(&self, node: u64) -> impl Iterator<Item = RouteOutage> {
        let gaps =
            [UplinkNetwork::Lacs, UplinkNetwork::Core].map(|side| self.links.last_gap(self.now, node, side));
        gaps.into_iter().flatten()
    }

    /// Returns since when a node has had routes to both the LACs and the core. `None` if one is missing.
    pub(crate) fn has_both_routes_since(&self, node: u64) -> Option<Duration> {
        let ends = self.gaps(node).map(|gap| gap.until);
        Some(ends.max().unwrap_or_default()).filter(|end| *end <= self.now)
    }

    /// Returns the time from which a node's process should have detected a missing route. The time may be in
    /// the future.
    pub(crate) fn route_missing_since(&self, machine: &Machine) -> Option<Duration> {
        let known = [UplinkNetwork::Lacs, UplinkNetwork::Core].into_iter().filter_map(|side| {
            let gap = self.links.last_gap(self.now, machine.id(), side)?;
            let is_old = self.started_without_route(machine, side)?;
            match side {
                _ if gap.is_over(self.now) => None,
                // The process expects a core route only after another node has reported one, and its grace
                // period starts then.
                UplinkNetwork::Core if is_old => None,
                UplinkNetwork::Lacs if is_old => Some(self.monitors_lacs_since(machine) + STARTUP_GRACE),
                UplinkNetwork::Lacs | UplinkNetwork::Core => Some(gap.from),
            }
        });
        known.min()
    }

    /// Returns whether the latest outage began before the process could see the route. `None` if there was no
    /// outage.
    fn started_without_route(&self, machine: &Machine, side: UplinkNetwork) -> Option<bool> {
        let outage_start = self.links.outage_start(self.now, machine.id(), side, STARTUP_WINDOW)?;
        Some(outage_start < machine.started() + STARTUP_WINDOW)
    }

    /// Returns since when a process has been checking its routes to LACs without a pause. A new member has no
    /// LAC addresses until it has the table.
    fn monitors_lacs_since(&self, machine: &Machine) -> Duration {
        let awake = machine.steady_since().unwrap_or(self.now);
        let delay = machine.running().and_then(|process| process.time_to_first_lac());
        delay.map_or(self.now, |delay| machine.started() + delay).max(awake)
    }

    /// Returns since when two nodes have run without a pause and been connected by both streams and
    /// datagrams. `None` if one is not running.
    pub(crate) fn connected_since(&self, one: u64, other: u64) -> Option<Duration> {
        let steady = |node| self.machines.get(&node)?.steady_since();
        let network = self.network.restored_at(NetworkHost::Node(one), NetworkHost::Node(other));
        Some(network.max(steady(one)?).max(steady(other)?))
    }

    /// Returns the worst and the best reachability that other nodes may assume for `node`, if their
    /// information is up to `late` old. The worst case applies when the node loses groups, and the best when
    /// it gains groups. A route that was missing for more than `missed` is trusted only after it has been
    /// back for `back`.
    pub(crate) fn reachability_bounds(
        &self,
        node: u64,
        late: Duration,
        missed: Duration,
        back: Duration,
    ) -> (Extent, Extent) {
        // A process does not detect an outage that began and ended while it was paused or had no LAC
        // addresses.
        let machine = self.machines.get(&node);
        let awake = machine.and_then(Machine::steady_since).unwrap_or(self.now);
        let monitored_since = machine.map_or(self.now, |machine| self.monitors_lacs_since(machine));
        let of = |side| {
            let awake = match side {
                UplinkNetwork::Lacs => monitored_since,
                UplinkNetwork::Core => awake,
            };
            let Some(gap) = self.links.last_gap(self.now, node, side) else {
                return (RouteState::There, RouteState::There);
            };
            let lost = gap.until + late > self.now;
            let is_down = gap.from + late < self.now && !gap.is_over(self.now);
            let is_old = machine.and_then(|machine| self.started_without_route(machine, side)) == Some(true);
            let missed_from = match side {
                // A process that has never had a core route does not report it as lost.
                UplinkNetwork::Core if is_old => gap.until,
                UplinkNetwork::Lacs if is_old => awake + STARTUP_GRACE,
                UplinkNetwork::Lacs | UplinkNetwork::Core => gap.from.max(awake),
            };
            let was_missed = gap.until.saturating_sub(missed_from) > missed;
            let returning = was_missed && gap.is_over(self.now) && gap.until + back > self.now;
            let state = |lost| if lost { RouteState::Lost } else { RouteState::There };
            (state(lost), state(is_down || returning))
        };
        let (lacs, core) = (of(UplinkNetwork::Lacs), of(UplinkNetwork::Core));
        let extent = |lacs, core| Reachability { lacs, core }.perhaps();
        (extent(lacs.0, core.0), extent(lacs.1, core.1))
    }
}
