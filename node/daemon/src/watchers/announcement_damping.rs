//! Keeps a node's routes from flapping between "ready" and "last resort". Each change is a BGP update, and moves
//! traffic between the nodes. This module does no I/O.
//!
//! A demotion or withdrawal is never delayed. Neither is the return from a single fault, such as an election.

use std::time::Duration;

use holdfast_cluster::liveness::Health;
use holdfast_cluster::reachability::Extent;
use holdfast_io::anycast::AnnouncementLevel::{self, LastResort, Ready, Withdrawn};
use holdfast_lns::ride_through::decision;

use super::readiness::ReadinessInputs;

/// A demotion within this time after the previous fault is a relapse.
const RELAPSE_WINDOW: Duration = Duration::from_secs(30);
/// After a relapse, the node must be free of faults for this long.
const HOLD_DOWN: Duration = Duration::from_secs(3);

// A working majority must be preferred again before a partitioned node begins to discard calls.
const _: () = assert!(HOLD_DOWN.as_millis() < decision::DELAY.as_millis());

/// Turns a series of [`ReadinessInputs`] into the level to announce.
#[derive(Debug, Default)]
pub struct AnnouncementDamper {
    level: AnnouncementLevel,
    /// When a fault was last seen. Faults before the node is first ready do not count.
    fault_at: Option<Duration>,
    is_relapse: bool,
}

impl AnnouncementDamper {
    /// Returns the new level. `well_others` is the best confirmed reachability among the other nodes that are
    /// [`Health::Well`].
    pub fn update(
        &mut self,
        now: Duration,
        mut inputs: ReadinessInputs,
        well_others: Option<Extent>,
    ) -> AnnouncementLevel {
        let reach = inputs.reachability.map(|reachability| reachability.now());
        // An unsteady node is about to stall too, so it gets no further traffic. It keeps what it has taken over.
        if inputs.health == Health::Stalling && self.level == Ready && well_others < reach {
            inputs.health = Health::Unsteady;
        }
        // A node with worse routes is a last resort too, and would drop its share of the traffic.
        let may_wait = self.level == LastResort && inputs.others >= reach;
        let had_fault_within = |time| self.fault_at.is_some_and(|at| now < at + time);
        self.level = match inputs.level_after(self.level) {
            Ready if may_wait && self.is_relapse && had_fault_within(HOLD_DOWN) => LastResort,
            LastResort if self.level == Ready => {
                (self.is_relapse, self.fault_at) = (had_fault_within(RELAPSE_WINDOW), Some(now));
                LastResort
            }
            LastResort => {
                self.fault_at = self.fault_at.and(Some(now));
                LastResort
            }
            level @ (Ready | Withdrawn) => level,
        };
        self.level
    }

    /// Returns the result of the last update.
    pub fn level(&self) -> AnnouncementLevel {
        self.level
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::reachability::{Reachability, RouteState};

    use super::*;

    const WHOLE: Option<Extent> = Some(Extent::Whole);

    fn healthy() -> ReadinessInputs {
        let reachability = Some(Reachability { lacs: RouteState::There, core: RouteState::There });
        ReadinessInputs { reachability, others: WHOLE, healthy_others: WHOLE, ..ReadinessInputs::default() }
    }

    /// Runs for a minute beside unsteady nodes, and returns each change with its time in milliseconds.
    fn changes(inputs: impl Fn(u64) -> ReadinessInputs) -> Vec<(u64, AnnouncementLevel)> {
        let mut damper = AnnouncementDamper::default();
        let level = |ms| (ms, damper.update(Duration::from_millis(ms), inputs(ms), None));
        let mut levels: Vec<_> = (0..60_000).step_by(50).map(level).collect();
        levels.dedup_by_key(|(_, level)| *level);
        levels
    }

    /// Six faults of 250 ms within three seconds.
    fn flaps(ms: u64) -> bool {
        ms < 3_000 && ms % 500 >= 250
    }

    #[test]
    fn repeated_faults_keep_the_node_a_last_resort_until_it_is_stable() {
        let inputs = |ms| ReadinessInputs { lacks_quorum: flaps(ms), ..healthy() };
        let mut undamped: Vec<_> = (0..4_000).map(|ms| inputs(ms).standing()).collect();
        undamped.dedup();
        assert_eq!(undamped.len(), 13);
        assert_eq!(
            changes(inputs),
            [(0, Ready), (250, LastResort), (500, Ready), (750, LastResort), (5_950, Ready)]
        );
    }

    #[test]
    fn startup_and_rare_faults_cause_no_hold_down() {
        let inputs = |ms| ReadinessInputs { lacks_quorum: [0, 2, 40].contains(&(ms / 1_000)), ..healthy() };
        let times: Vec<_> = changes(inputs).into_iter().map(|(ms, _)| ms).collect();
        assert_eq!(times, [0, 1_000, 2_000, 3_000, 40_000, 41_000]);
    }

    #[test]
    fn hold_down_delays_no_withdrawal_and_ends_if_the_others_lose_their_routes() {
        let stops = |ms| ReadinessInputs { lacks_quorum: flaps(ms), ends: ms >= 4_000, ..healthy() };
        assert_eq!(changes(stops).pop(), Some((4_000, Withdrawn)));
        let others = |ms| if ms < 4_000 { WHOLE } else { Some(Extent::Part) };
        let is_needed = |ms| ReadinessInputs { lacks_quorum: flaps(ms), others: others(ms), ..healthy() };
        assert_eq!(changes(is_needed).pop(), Some((4_000, Ready)));
    }

    #[test]
    fn stalling_node_yields_only_to_a_well_node_and_until_that_node_is_sick() {
        let mut damper = AnnouncementDamper::default();
        let (sick, unsteady, well) = ((None, None), (WHOLE, None), (WHOLE, WHOLE));
        let levels = [sick, unsteady, well, unsteady, sick].map(|(healthy_others, well_others)| {
            let inputs = ReadinessInputs { health: Health::Stalling, healthy_others, ..healthy() };
            damper.update(Duration::ZERO, inputs, well_others)
        });
        assert_eq!(levels, [Ready, Ready, LastResort, LastResort, Ready]);
    }
}
