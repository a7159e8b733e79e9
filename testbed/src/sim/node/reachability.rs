//! Checks a simulated node's routes to the LACs and to the core as the daemon's reachability watcher does,
//! and derives the node's route announcement.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use holdfast_cluster::limits::ROUTE_POLL_INTERVAL_MS;
use holdfast_cluster::reachability::{Found, Lookout, Reachability};
use holdfast_daemon::watchers::announcement_damping::AnnouncementDamper;
use holdfast_daemon::watchers::reachability::{LacSampler, check_core};
use holdfast_daemon::watchers::readiness::ReadinessInputs;
use holdfast_io::anycast::AnnouncementLevel;
use holdfast_members::placement::{best_reachability, others_reach_core};

use super::process::Process;

const POLL_INTERVAL: Duration = Duration::from_millis(ROUTE_POLL_INTERVAL_MS);
/// An internet address, used to look up the route to the core.
const CORE: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 41, 0, 4));

/// The routing state that the node's kernel and BIRD would report.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SimulatedRoutingState {
    pub lacs: Found,
    pub core: Found,
    /// No router is down.
    pub all_routers: bool,
}

impl Default for SimulatedRoutingState {
    fn default() -> Self {
        Self { lacs: Found::Specific, core: Found::Specific, all_routers: true }
    }
}

/// Reachability state of one process.
#[derive(Debug, Default)]
pub(super) struct ReachabilityWatcher {
    lacs: Lookout,
    core: Lookout,
    sampler: LacSampler,
    announcement: AnnouncementDamper,
    started: Option<Duration>,
    /// See [`Process::time_to_first_lac`].
    time_to_first_lac: Option<Duration>,
    polls: u32,
    next: Duration,
    /// Whether this node reaches the LACs and the core. `None` before the first poll.
    pub(super) reach: Option<Reachability>,
}

impl Process {
    /// Polls the routes if the interval has elapsed.
    pub(super) fn poll_reachability(&mut self, routes: SimulatedRoutingState) {
        if self.now < self.watch.next {
            return;
        }
        self.watch.next = self.now + POLL_INTERVAL;
        if self.witnesses.contains(&self.node()) {
            // A witness only votes and serves no LACs, so it reports no reachability.
            self.watch.reach = Some(Reachability::UNSAID);
            return;
        }
        if self.watch.sampler.is_due(self.watch.polls) {
            let lacs = self.runtime.shared.directory.established_lacs();
            let is_caught_up = self.runtime.shared.table.published().caught_up();
            self.watch.sampler.renew(lacs, self.watch.lacs.state(), is_caught_up);
        }
        self.watch.polls += 1;
        let started = *self.watch.started.get_or_insert(self.now);
        if self.watch.time_to_first_lac.is_none() && !self.watch.sampler.sample.is_empty() {
            self.watch.time_to_first_lac = Some(self.now - started);
        }
        let lacs = self.watch.sampler.sample.iter().map(|(lac, _)| (lac, routes.lacs));
        let lacs: BTreeMap<IpAddr, Found> = lacs.collect();
        self.watch.lacs.handle_look(&lacs, routes.all_routers);
        let others_have_core = others_reach_core(&self.members.reach, self.node());
        check_core(&mut self.watch.core, [(CORE, routes.core)].into(), others_have_core);
        let reach = Reachability {
            lacs: self.watch.sampler.reported(self.watch.lacs.state()),
            core: self.watch.core.state(),
        };
        self.watch.reach = Some(reach);
    }

    /// Returns how long after its start the process had no LAC addresses to check. `None` if it still has
    /// none.
    pub(crate) fn time_to_first_lac(&self) -> Option<Duration> {
        self.watch.time_to_first_lac
    }

    /// Returns the preference of the node's route announcement. `None` if it announces nothing, for example
    /// until it has caught up.
    pub(crate) fn route_preference(&self) -> Option<AnnouncementLevel> {
        if !self.runtime.has_groups() || self.witnesses.contains(&self.node()) {
            return None;
        }
        Some(self.watch.announcement.level()).filter(|level| *level != AnnouncementLevel::Withdrawn)
    }

    /// Decides what the node announces, as the daemon's health monitor does.
    pub(super) fn update_announcement(&mut self) {
        // One thread of the daemon first decides on ride-through, and then on the announcement.
        if self.is_riding() && !self.ticks.is_multiple_of(super::health::DECISION_TICKS) {
            return;
        }
        let facts = ReadinessInputs {
            is_isolated: !self.runtime.has_groups(),
            lacks_quorum: self.lacks_quorum,
            reachability: self.watch.reach,
            others: best_reachability(&self.members.reach, self.node(), &self.witnesses),
            health: self.health.health,
            healthy_others: self.best_of_healthy(),
            ..ReadinessInputs::default()
        };
        let well = self.health.candidates.best_well(self.now, |node| !self.witnesses.contains(&node));
        self.watch.announcement.update(self.now, facts, well);
    }
}
