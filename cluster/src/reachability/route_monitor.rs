//! Detects the loss and return of a node's routes to the LACs or to the core, with hysteresis.
//!
//! Several times per second, the node looks up the routes to a few destinations in the kernel. For the LAC
//! side, these are LACs that have tunnels in the table, on any node. All nodes thus check the same LACs, even
//! a node that owns no tunnels. For the core, they are internet addresses. Thresholds are numbers of polls,
//! not times, so a node that polls late also decides late.
//!
//! ```text
//!             | a destination has a route | none has a route        | no destinations
//!   ----------+---------------------------+-------------------------+------------------------
//!   Unproven  | There                     | Lost, after GRACE polls | Unproven
//!   There     | There                     | Lost, after LOST polls  | There
//!   Lost      | There, after BACK polls   | Lost                    | There, after BACK polls
//! ```
//! *Unproven* is the state after start-up, when the routers may not have announced their routes yet. If the
//! first polls find no route, the node must then prove itself for as long as after a loss. It may have
//! started during a router outage, and be the first node to regain its routes.
//!
//! Normally only routes other than the default route are accepted. Core routers often announce a default
//! route, which would hide the withdrawal of the routes to the LACs. The default route is accepted only for a
//! destination that used it while all routers were up, and that never had a more specific route.
//!
//! A route that stays installed but leads nowhere is not detected. BGP and BFD remove the routes of a dead
//! router, but a static route disappears only when its link goes down.
//!
//! A failed lookup leaves the state unchanged. After [`ROUTE_FAILED_POLLS`] failures, an uncertain state is
//! cleared, because it cannot be resolved. The node is then treated like one that has never polled, and keeps
//! its groups. A lost route stays lost until a poll finds it again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::RouteState;
use crate::limits::{ROUTE_BACK_POLLS, ROUTE_FAILED_POLLS, ROUTE_GRACE_POLLS, ROUTE_LOST_POLLS};

/// The result of a route lookup for one destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// No route, or one that drops or rejects packets.
    Nothing,
    /// The default route.
    Default,
    /// A route that is more specific than the default route.
    Specific,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unproven,
    Reachable,
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RouteCheckResult {
    Route,
    NoRoute,
    NoTargets,
}

/// Tracks this node's reachability of one side (the LACs or the core) from periodic route lookups.
#[derive(Debug, Default)]
pub struct Lookout {
    state: State,
    /// Consecutive polls that contradicted the current state.
    against: u32,
    /// Remaining successful polls before the route is considered stable.
    unsettled: u32,
    /// Consecutive failed polls.
    failed: u32,
    /// The current destinations that have had a more specific route than the default route.
    specific: BTreeSet<IpAddr>,
    /// The destinations that had only the default route while all routers were up.
    plain: BTreeSet<IpAddr>,
}

impl Lookout {
    /// Handles the results of one poll. `all_routers` means that no router is known to be down, so the
    /// default route hides no loss. Returns `Some(true)` if reachability was just lost, and `Some(false)` if
    /// it was just restored.
    pub fn handle_look(&mut self, lookups: &BTreeMap<IpAddr, Found>, all_routers: bool) -> Option<bool> {
        self.failed = 0;
        let was_lost = self.state == State::Lost;
        let seen = self.classify_poll(lookups, all_routers);
        let (next, threshold) = match (self.state, seen) {
            (State::Unproven, RouteCheckResult::Route) => (State::Reachable, 1),
            (State::Unproven, RouteCheckResult::NoRoute) => (State::Lost, ROUTE_GRACE_POLLS),
            (State::Reachable, RouteCheckResult::NoRoute) => (State::Lost, ROUTE_LOST_POLLS),
            (State::Lost, RouteCheckResult::Route | RouteCheckResult::NoTargets) => {
                (State::Reachable, ROUTE_BACK_POLLS)
            }
            (state @ State::Unproven, RouteCheckResult::NoTargets)
            | (state @ State::Reachable, RouteCheckResult::Route | RouteCheckResult::NoTargets)
            | (state @ State::Lost, RouteCheckResult::NoRoute) => (state, 0),
        };
        if next == self.state {
            self.against = 0;
            self.unsettled = self.unsettled.saturating_sub(1);
            return None;
        }
        let began_without = self.state == State::Unproven && self.against > 0;
        self.against += 1;
        if self.against >= threshold {
            let is_late = began_without && next == State::Reachable;
            self.unsettled = if is_late { ROUTE_BACK_POLLS - 1 } else { 0 };
            self.state = next;
            self.against = 0;
        }
        let is_lost = self.state == State::Lost;
        (is_lost != was_lost).then_some(is_lost)
    }

    /// Records a failed poll. Returns `true` when the failures have just reached the limit and should be
    /// reported.
    pub fn handle_failure(&mut self) -> bool {
        self.failed = self.failed.saturating_add(1);
        let too_often = self.failed == ROUTE_FAILED_POLLS;
        if too_often {
            self.against = 0;
        }
        too_often
    }

    /// Returns whether reachability is unknown because too many consecutive polls failed.
    pub fn is_unknown(&self) -> bool {
        self.failed >= ROUTE_FAILED_POLLS
    }

    /// Returns the reachability to report.
    pub fn state(&self) -> RouteState {
        match (self.state, self.against) {
            (State::Unproven, 0) => RouteState::Unknown,
            (State::Reachable, 0) if self.unsettled > 0 => RouteState::Returning,
            (State::Reachable, 0) => RouteState::There,
            (State::Unproven | State::Reachable, _) => RouteState::InDoubt,
            (State::Lost, 0) => RouteState::Lost,
            (State::Lost, _) => RouteState::Returning,
        }
    }

    /// Returns whether the state is still the initial one: no poll has found a route, and no loss has been
    /// declared.
    pub fn is_unproven(&self) -> bool {
        self.state == State::Unproven
    }

    fn classify_poll(&mut self, lookups: &BTreeMap<IpAddr, Found>, all_routers: bool) -> RouteCheckResult {
        self.specific.retain(|target| lookups.contains_key(target));
        self.plain.retain(|target| lookups.contains_key(target));
        for (target, found) in lookups {
            match found {
                Found::Specific => {
                    self.plain.remove(target);
                    self.specific.insert(*target);
                }
                Found::Default if all_routers && !self.specific.contains(target) => {
                    self.plain.insert(*target);
                }
                Found::Default | Found::Nothing => {}
            }
        }
        let reaches = |(target, found): (&IpAddr, &Found)| match found {
            Found::Nothing => false,
            Found::Default => self.plain.contains(target),
            Found::Specific => true,
        };
        match lookups.is_empty() {
            true => RouteCheckResult::NoTargets,
            false if lookups.iter().any(reaches) => RouteCheckResult::Route,
            false => RouteCheckResult::NoRoute,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup_results(found: &[Found]) -> BTreeMap<IpAddr, Found> {
        let lac = |last: usize| IpAddr::from([10, 10, 1, u8::try_from(last).expect("few")]);
        found.iter().enumerate().map(|(last, found)| (lac(last), *found)).collect()
    }

    /// Repeats the same poll `times` times. Returns each state change with the number of its poll.
    fn run_polls(route: &mut Lookout, times: u32, found: &[Found]) -> Vec<(u32, bool)> {
        let lookups = lookup_results(found);
        (1..=times)
            .filter_map(|number| route.handle_look(&lookups, true).map(|lost| (number, lost)))
            .collect()
    }

    fn reachable_monitor() -> Lookout {
        let mut route = Lookout::default();
        assert_eq!(run_polls(&mut route, 1, &[Found::Specific; 2]), []);
        assert_eq!(route.state, State::Reachable);
        route
    }

    fn unreachable_monitor() -> Lookout {
        let mut route = reachable_monitor();
        assert_eq!(run_polls(&mut route, ROUTE_LOST_POLLS, &[Found::Nothing; 2]), [(ROUTE_LOST_POLLS, true)]);
        route
    }

    #[test]
    fn state_transitions_match_the_table() {
        let (route, no_route, no_lacs): (&[Found], &[Found], &[Found]) =
            (&[Found::Specific], &[Found::Nothing], &[]);
        let make = |state| match state {
            State::Unproven => Lookout::default(),
            State::Reachable => reachable_monitor(),
            State::Lost => unreachable_monitor(),
        };
        let cells = [
            (State::Unproven, route, Some((1, State::Reachable))),
            (State::Unproven, no_route, Some((ROUTE_GRACE_POLLS, State::Lost))),
            (State::Unproven, no_lacs, None),
            (State::Reachable, route, None),
            (State::Reachable, no_route, Some((ROUTE_LOST_POLLS, State::Lost))),
            (State::Reachable, no_lacs, None),
            (State::Lost, route, Some((ROUTE_BACK_POLLS, State::Reachable))),
            (State::Lost, no_route, None),
            (State::Lost, no_lacs, Some((ROUTE_BACK_POLLS, State::Reachable))),
        ];
        for (state, found, change) in cells {
            let mut route = make(state);
            let (polls_before, next) = change.unwrap_or((1_000, state));
            run_polls(&mut route, polls_before - 1, found);
            assert_eq!(route.state, state, "{state:?}, {found:?}: too early");
            run_polls(&mut route, 1, found);
            assert_eq!(route.state, next, "{state:?}, {found:?}");
        }
    }

    #[test]
    fn one_opposite_poll_result_resets_the_debounce_count() {
        let mut route = reachable_monitor();
        for _ in 0..10 {
            assert_eq!(run_polls(&mut route, ROUTE_LOST_POLLS - 1, &[Found::Nothing; 2]), []);
            assert_eq!(route.state(), RouteState::InDoubt);
            assert_eq!(run_polls(&mut route, 1, &[Found::Specific; 2]), []);
            assert_eq!(route.state(), RouteState::There);
        }
        let mut route = unreachable_monitor();
        for _ in 0..10 {
            assert_eq!(run_polls(&mut route, ROUTE_BACK_POLLS - 1, &[Found::Specific; 2]), []);
            assert_eq!(route.state(), RouteState::Returning);
            assert_eq!(run_polls(&mut route, 1, &[Found::Nothing; 2]), []);
            assert_eq!(route.state(), RouteState::Lost);
        }
        assert_eq!(
            run_polls(&mut route, ROUTE_BACK_POLLS, &[Found::Specific; 2]),
            [(ROUTE_BACK_POLLS, false)]
        );
    }

    #[test]
    fn node_that_starts_without_routes_waits_until_they_are_stable() {
        let mut route = Lookout::default();
        run_polls(&mut route, 1, &[Found::Nothing]);
        for _ in 1..ROUTE_BACK_POLLS {
            assert_eq!(run_polls(&mut route, 1, &[Found::Specific]), []);
            assert_eq!(route.state(), RouteState::Returning);
        }
        run_polls(&mut route, 1, &[Found::Specific]);
        assert_eq!(route.state(), RouteState::There);
    }

    #[test]
    fn failed_route_lookups_keep_the_last_confirmed_reachability() {
        let fail = |route: &mut Lookout| (0..1_000).filter(|_| route.handle_failure()).count();
        let mut route = reachable_monitor();
        run_polls(&mut route, ROUTE_LOST_POLLS - 1, &[Found::Nothing; 2]);
        assert!((1..ROUTE_FAILED_POLLS).all(|_| !route.handle_failure()));
        assert!(route.state() == RouteState::InDoubt && !route.is_unknown(), "too early");
        assert!(route.handle_failure() && route.is_unknown());
        assert_eq!(route.state(), RouteState::There);
        assert_eq!(fail(&mut route), 0, "reported once");
        assert_eq!(run_polls(&mut route, ROUTE_LOST_POLLS - 1, &[Found::Nothing; 2]), []);
        assert!(!route.is_unknown());
        assert_eq!(fail(&mut route), 1, "reported again");

        let mut route = unreachable_monitor();
        assert_eq!(fail(&mut route), 1);
        assert_eq!(route.state(), RouteState::Lost);
    }

    #[test]
    fn one_reachable_lac_is_enough() {
        let mut route = reachable_monitor();
        assert_eq!(run_polls(&mut route, 1_000, &[Found::Nothing, Found::Specific]), []);
        assert_eq!(route.state(), RouteState::There);
    }

    #[test]
    fn default_route_suffices_if_there_was_never_a_specific_one() {
        let mut route = Lookout::default();
        assert_eq!(run_polls(&mut route, 1_000, &[Found::Default; 2]), []);
        assert_eq!(route.state(), RouteState::There);
        assert_eq!(run_polls(&mut route, 1_000, &[Found::Default, Found::Nothing]), []);
        assert_eq!(run_polls(&mut route, ROUTE_LOST_POLLS, &[Found::Nothing; 2]), [(ROUTE_LOST_POLLS, true)]);
        assert_eq!(
            run_polls(&mut route, ROUTE_BACK_POLLS, &[Found::Default; 2]),
            [(ROUTE_BACK_POLLS, false)]
        );
    }

    #[test]
    fn default_route_does_not_hide_the_loss_of_specific_routes() {
        let mut route = reachable_monitor();
        assert_eq!(run_polls(&mut route, 1_000, &[Found::Default; 2]), [(ROUTE_LOST_POLLS, true)]);
        assert_eq!(
            run_polls(&mut route, 1_000, &[Found::Specific, Found::Default]),
            [(ROUTE_BACK_POLLS, false)]
        );
    }

    #[test]
    fn route_history_is_dropped_when_a_lac_leaves_the_sample() {
        let mut route = reachable_monitor();
        run_polls(&mut route, 1, &[Found::Specific]);
        assert_eq!(run_polls(&mut route, 1_000, &[Found::Default; 2]), [], "the second is new");
    }

    #[test]
    fn default_route_is_ignored_for_new_lacs_while_a_router_is_down() {
        let (found, mut route) = (lookup_results(&[Found::Default; 2]), Lookout::default());
        for _ in 1..ROUTE_GRACE_POLLS {
            assert_eq!(route.handle_look(&found, false), None);
            assert_eq!(route.state(), RouteState::InDoubt, "a newly started process");
        }
        assert_eq!(route.handle_look(&found, false), Some(true));
        assert_eq!(run_polls(&mut route, ROUTE_BACK_POLLS, &[Found::Default; 2]).len(), 1);
        assert_eq!(route.handle_look(&found, false), None, "learned while all routers were up");
        assert_eq!(route.state(), RouteState::There);
        let another = BTreeMap::from([([10, 99, 0, 1].into(), Found::Default)]);
        assert_eq!(route.handle_look(&another, false), None);
        assert_eq!(route.state(), RouteState::InDoubt);
    }
}
