//! Runs the simulation with the faults that a test chooses, and checks all invariants.

use std::time::Duration;

use holdfast_protocol::Group;
use holdfast_testbed::invariants::{Invariants, Violation, service};
use holdfast_testbed::sim::*;

pub(crate) type Outcome<T = ()> = Result<T, Violation>;

pub(crate) const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Three nodes and four LACs with local users.
pub(crate) fn plain(bug: Option<Bug>) -> SimulationParams {
    let setup = SimulationParams::scripted(1, bug);
    SimulationParams { lacs: 4, subscribers: 6, radius: false, switching: false, pseudowires: 0, ..setup }
}

/// Checks that the script passes, and that it violates the invariant with the bug.
pub(crate) fn assert_finds(bug: Bug, invariant: &str, script: impl Fn(Option<Bug>) -> Outcome) {
    script(None).expect("no invariant is violated without the bug");
    let found = script(Some(bug)).expect_err("the bug violates an invariant");
    assert_eq!(found.invariant, invariant, "{}", found.what);
}

pub(crate) struct Script {
    pub world: World,
    /// An invariant whose premise the script does not meet.
    pub exempt: Option<&'static str>,
    invariants: Invariants,
}

impl Script {
    /// Runs until the subscribers are online.
    pub(crate) fn start(setup: SimulationParams) -> Outcome<Self> {
        Self::start_in(World::new(setup))
    }

    /// Configures all users, but only the first of each LAC dials.
    pub(crate) fn start_with_one_line(setup: SimulationParams) -> Outcome<Self> {
        let mut world = World::new(setup);
        world.setup.subscribers = 1;
        Self::start_in(world)
    }

    fn start_in(world: World) -> Outcome<Self> {
        let mut script = Self { world, exempt: None, invariants: Invariants::default() };
        script.wait(7_000).map(|()| script)
    }

    pub(crate) fn wait(&mut self, milliseconds: u64) -> Outcome {
        self.watch(milliseconds, |_, _| {})
    }

    pub(crate) fn watch(
        &mut self,
        milliseconds: u64,
        mut on_event: impl FnMut(&mut World, ObservedEvent),
    ) -> Outcome {
        let end = self.world.now() + ms(milliseconds);
        while let Some(events) = self.world.step(end) {
            match self.invariants.check(&self.world, &events) {
                Err(found) if self.exempt != Some(found.invariant) => return Err(found),
                Ok(()) | Err(_) => {}
            }
            events.into_iter().for_each(|event| on_event(&mut self.world, event));
        }
        Ok(())
    }

    /// Injects a fault, and runs for this long.
    pub(crate) fn fault(&mut self, fault: Fault, milliseconds: u64) -> Outcome {
        self.world.inject_fault(fault);
        self.wait(milliseconds)
    }

    pub(crate) fn power_off(&mut self, node: u64, milliseconds: u64) {
        self.world.inject_fault(Fault::Crash {
            node,
            crash: CrashKind::PowerLoss,
            duration: ms(milliseconds),
        });
    }

    /// Ends the hang-ups, and checks that every subscriber gets online.
    pub(crate) fn finish(&mut self) -> Outcome {
        self.world.end_faults();
        self.wait(20_000)?;
        service::all_online(&self.world)
    }

    pub(crate) fn leader(&self) -> u64 {
        self.world.leader().expect("a node leads")
    }

    pub(crate) fn groups_of(&self, node: u64) -> usize {
        let table = self.world.furthest_table().expect("a node runs");
        Group::all().filter(|group| table.ownership(*group).owner.get() == node).count()
    }
}

/// Both directions between one of three nodes and the others.
pub(crate) fn paths_of(node: u64) -> Vec<(NetworkHost, NetworkHost)> {
    let others = (1..=3).filter(|other| *other != node).map(NetworkHost::Node);
    others.flat_map(|other| [(NetworkHost::Node(node), other), (other, NetworkHost::Node(node))]).collect()
}
