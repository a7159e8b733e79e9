//! Mass redials against each bottleneck, in virtual time. LAC 0 is quiet, and every LAC already has one session.

mod ci;

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_lab::vendor_profiles::VendorProfile;
use holdfast_table::mass_redial::Backlog;
use holdfast_testbed::sim::*;

use super::script::{ms, plain};

/// The lines of each LAC, which its user names limit.
const LINES: u32 = 255;

/// What the subscribers and the operator see.
struct Redial {
    world: World,
    /// The logins of the other LACs.
    logins: usize,
    /// When each call of the quiet LAC was placed, and how long it took.
    quiet: BTreeMap<CallNumber, (Duration, Option<Duration>)>,
    /// Lost sessions and tunnels, and lockouts.
    harm: Vec<String>,
}

impl Redial {
    fn prepare(setup: SimulationParams) -> Self {
        let subscribers = 1 + LINES as usize;
        let mut world =
            World::new(SimulationParams { subscribers, shards: 1, sites: 0, vrfs: false, ..setup });
        // All users are configured by now.
        world.setup.subscribers = 1;
        while world.step(ms(1_000)).is_some() {}
        world.end_faults();
        while world.step(ms(9_000)).is_some() {}
        assert!(world.lacs().iter().all(|lac| lac.all_up()));
        Self { world, logins: 0, quiet: BTreeMap::new(), harm: Vec::new() }
    }

    fn start(setup: SimulationParams) -> Self {
        let mut redial = Self::prepare(setup);
        redial.world.add_subscribers(0, 40, ms(1_000));
        (1..redial.world.lacs().len()).for_each(|lac| redial.world.add_subscribers(lac, LINES, ms(0)));
        redial
    }

    /// Returns the logins of this time.
    fn run(&mut self, seconds: u64) -> usize {
        let (end, before) = (self.world.now() + ms(1_000 * seconds), self.logins);
        while let Some(events) = self.world.step(end) {
            events.into_iter().for_each(|event| self.observe(event));
        }
        self.logins - before
    }

    fn observe(&mut self, event: ObservedEvent) {
        let now = self.world.now();
        match event {
            ObservedEvent::CallPlaced { lac: 0, serial, .. } => _ = self.quiet.insert(serial, (now, None)),
            ObservedEvent::ClientUp { lac: 0, serial, .. } => {
                self.quiet.entry(serial).and_modify(|(placed, took)| *took = Some(now - *placed));
            }
            ObservedEvent::ClientUp { .. } => self.logins += 1,
            ObservedEvent::ClientDown { .. }
            | ObservedEvent::TunnelLost { .. }
            | ObservedEvent::LockedOut { .. } => self.harm.push(format!("{now:.1?} {event:?}")),
            _ => {}
        }
    }

    /// Whether 95 % of the quiet LAC's calls were online within five seconds.
    fn serves_quiet_lac(&self) -> bool {
        println!("calls of the quiet LAC: {:.1?}", self.quiet.values());
        let late = self.quiet.values().filter(|(_, took)| took.is_none_or(|took| took > ms(5_000)));
        late.count() * 20 <= self.quiet.len()
    }

    fn backlog(&self) -> Option<Backlog> {
        Some(self.world.machines().find_map(|it| it.process())?.mass_redial()?.backlog)
    }

    /// Checks that all lines get online within this time, without harm, and that the problem then ends.
    fn finish(&mut self, seconds: u64) {
        let is_online =
            (0..seconds).any(|_| self.run(1) == 0 && self.world.lacs().iter().all(|lac| lac.all_up()));
        assert!(is_online, "only {} lines are online", self.logins);
        self.run(12);
        assert_eq!((&self.harm, self.backlog()), (&Vec::new(), None));
    }
}

#[test]
fn a_small_window_at_the_lac_is_kept_full_and_named() {
    let outside = NetworkConditions { least: ms(250), most: ms(251), ..NetworkConditions::default() };
    let vendor = Some(VendorProfile { receive_window: 4, ..VendorProfile::CISCO });
    let mut redial = Redial::start(SimulationParams { lacs: 4, outside, vendor, ..plain(None) });
    redial.run(12);
    assert!(redial.backlog().is_some_and(|it| it.lac_window == it.total()), "{:?}", redial.backlog());
    let logins = redial.run(10);
    assert!(logins >= 3 * 8 * 10 * 8 / 10, "{logins} logins");
    redial.finish(30);
}
