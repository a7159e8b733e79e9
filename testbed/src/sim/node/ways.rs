//! A node's ways to the LACs and to the core, looked at as the daemon's `watchers/ways` does, and what follows for the routers.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use holdfast::anycast::Standing;
use holdfast::members::placement::{best_reachability, others_reach_core};
use holdfast::watchers::serving::Facts;
use holdfast::watchers::ways::{check_core, is_sample_due};
use holdfast_cluster::limits::WAY_LOOK_INTERVAL_MS;
use holdfast_cluster::records::TunnelState;
use holdfast_cluster::ways::{Extent, Found, Lookout, Sample, Ways};

use super::process::Process;

const LOOK_INTERVAL: Duration = Duration::from_millis(WAY_LOOK_INTERVAL_MS);
/// The address that LACs dial.
const OWN: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
/// A place in the internet.
const CORE: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 41, 0, 4));

/// What the node's kernel and its BIRD would say.
#[derive(Clone, Copy, Debug)]
pub struct Routes {
    pub lacs: Found,
    pub core: Found,
    /// No router is down.
    pub all_routers: bool,
}

impl Default for Routes {
    fn default() -> Self {
        Self {
            lacs: Found::Specific,
            core: Found::Specific,
            all_routers: true,
        }
    }
}

/// What one process knows of its ways.
#[derive(Debug, Default)]
pub(super) struct Watch {
    lacs: Lookout,
    core: Lookout,
    sample: Sample,
    begun: Option<Duration>,
    /// See [`Process::blind_for`].
    blind: Option<Duration>,
    looks: u32,
    next: Duration,
    /// `None` before the first look.
    pub(super) ways: Option<Ways>,
}

impl Process {
    /// Looks, if it is time to.
    pub(super) fn look_at_ways(&mut self, routes: Routes) {
        if self.now < self.watch.next {
            return;
        }
        self.watch.next = self.now + LOOK_INTERVAL;
        if self.witnesses.contains(&self.node()) {
            // It has no LACs.
            self.watch.ways = Some(Ways::UNSAID);
            self.liveness.set_ways(Ways::UNSAID);
            return;
        }
        // A process that begins has its table, and with it the first LACs, from one moment to the next.
        if is_sample_due(&self.watch.sample, self.watch.looks) {
            let keep = !self.watch.lacs.way().is_sure();
            let rows = self
                .runtime
                .table
                .replica()
                .table()
                .tunnels()
                .map(|(_, tunnel)| tunnel.row());
            let established = rows.filter(|row| row.state() == TunnelState::Established);
            let lacs = established.filter_map(|row| Some((row.peer.as_ref()?.to_std()?.ip(), OWN)));
            self.watch.sample.renew(lacs, keep);
        }
        self.watch.looks += 1;
        let begun = *self.watch.begun.get_or_insert(self.now);
        if self.watch.blind.is_none() && !self.watch.sample.is_empty() {
            self.watch.blind = Some(self.now - begun);
        }
        let lacs = self.watch.sample.iter().map(|(lac, _)| (lac, routes.lacs));
        let lacs: BTreeMap<IpAddr, Found> = lacs.collect();
        self.watch.lacs.handle_look(&lacs, routes.all_routers);
        let others_have_core = others_reach_core(&self.liveness.ways(), self.node());
        check_core(
            &mut self.watch.core,
            [(CORE, routes.core)].into(),
            others_have_core,
        );
        let ways = Ways {
            lacs: self.watch.lacs.way(),
            core: self.watch.core.way(),
        };
        self.watch.ways = Some(ways);
        self.liveness.set_ways(ways);
    }

    /// For how long it had no LACs to look for after it began; `None`: it has none yet.
    pub fn blind_for(&self) -> Option<Duration> {
        self.watch.blind
    }

    /// What the routers are told: `None` until it has caught up.
    pub fn standing(&self) -> Option<Standing> {
        if !self.runtime.has_groups() || self.witnesses.contains(&self.node()) {
            return None;
        }
        // Nobody can do more than all.
        let is_whole = self.watch.ways.is_some_and(|ways| ways.now() == Extent::Whole);
        let facts = Facts {
            is_lonely: self.lonely,
            ways: self.watch.ways,
            others: match is_whole {
                true => None,
                false => best_reachability(&self.liveness.ways(), self.node(), &self.witnesses),
            },
            health: self.pulse.health,
            healthy_others: self
                .pulse
                .health
                .is_sick()
                .then(|| self.best_of_healthy())
                .flatten(),
            ..Facts::default()
        };
        Some(facts.standing()).filter(|standing| *standing != Standing::Withdrawn)
    }
}
