//! Tests of failover decisions: which groups move, to which nodes, and when.

use super::*;
use crate::ids::Epoch;
use crate::limits::{LEASE_MARGIN_MS, LEASE_MS};
use crate::testing::by_node;

const T0: Duration = Duration::from_secs(100);

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn owned_by(owner: u64, incarnation: u64) -> Ownership {
    Ownership { owner: NodeId::new(owner), epoch: Epoch::new(1), incarnation }
}

/// Returns a state in which nodes 1 and 2 are alive and node 3 is down, all with incarnation (process start
/// count) 7.
fn node_3_down() -> Judgement {
    Judgement {
        alive: by_node([(1, 7), (2, 7)]),
        services: BTreeMap::new(),
        down: by_node([(3, 7)]),
        undecided: BTreeSet::new(),
    }
}

fn reassign(from: u64, incarnation: u64) -> Reassign {
    Reassign { from: NodeId::new(from), incarnation, alive: NodeId::each([1, 2]), steps_aside: false }
}

fn due(
    planner: &mut FailoverPlanner,
    now: Duration,
    assessment: &Judgement,
    groups: &[Ownership],
) -> Vec<Reassign> {
    planner.due_reassignments(now, assessment, groups, context_with_witnesses(&BTreeSet::new()))
}

/// Returns a context in which all members are healthy.
fn context_with_witnesses(witnesses: &BTreeSet<NodeId>) -> FailoverContext<'_> {
    FailoverContext { witnesses, health: const { &BTreeMap::new() }, timers: Timers::default() }
}

#[test]
fn only_one_reassignment_per_failed_node_is_pending() {
    let mut planner = FailoverPlanner::default();
    let groups = [owned_by(1, 7), owned_by(3, 6), owned_by(3, 7)];
    assert_eq!(due(&mut planner, T0, &node_3_down(), &groups), [reassign(3, 7)]);
    assert_eq!(due(&mut planner, T0 + ms(999), &node_3_down(), &groups), [], "a proposal is pending");
    assert_eq!(
        due(&mut planner, T0 + ms(1_000), &node_3_down(), &groups),
        [reassign(3, 7)],
        "the proposal is presumed lost"
    );
}

#[test]
fn reassignment_that_moved_no_groups_is_retried_after_100_ms() {
    let mut planner = FailoverPlanner::default();
    let groups = [owned_by(3, 7)];
    assert_eq!(due(&mut planner, T0, &node_3_down(), &groups).len(), 1);
    planner.handle_result(NodeId::new(3));
    assert_eq!(due(&mut planner, T0 + ms(99), &node_3_down(), &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(100), &node_3_down(), &groups).len(), 1);
    assert_eq!(due(&mut planner, T0 + ms(200), &node_3_down(), &groups), [], "the retry is pending");
}

#[test]
fn no_reassignment_without_a_failed_owner_or_a_candidate() {
    let mut planner = FailoverPlanner::default();
    assert_eq!(due(&mut planner, T0, &node_3_down(), &[owned_by(1, 7), owned_by(2, 7)]), []);
    let none = Judgement { alive: by_node([(1, 0), (2, 7)]), ..node_3_down() };
    let witnesses = NodeId::each([2]);
    assert_eq!(
        planner.due_reassignments(T0, &none, &[owned_by(3, 7)], context_with_witnesses(&witnesses)),
        [],
        "unregistered, and a witness"
    );
}

#[test]
fn witness_gets_no_groups() {
    let mut planner = FailoverPlanner::default();
    let due = planner.due_reassignments(
        T0,
        &node_3_down(),
        &[owned_by(3, 7)],
        context_with_witnesses(&NodeId::each([1])),
    );
    assert_eq!(due, [Reassign { alive: vec![NodeId::new(2)], ..reassign(3, 7) }]);
}

#[test]
fn unowned_groups_wait_for_starting_members() {
    let mut planner = FailoverPlanner::default();
    let groups = [owned_by(0, 0)];
    let starting = Judgement { undecided: NodeId::each([4]), ..node_3_down() };
    assert_eq!(due(&mut planner, T0, &starting, &groups), []);
    let unregistered = Judgement { alive: by_node([(1, 7), (2, 0)]), ..node_3_down() };
    assert_eq!(due(&mut planner, T0 + ms(10), &unregistered, &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(20), &node_3_down(), &groups), [reassign(0, 0)]);

    let mut planner = FailoverPlanner::default();
    assert_eq!(due(&mut planner, T0, &starting, &groups), []);
    let grace = ms(START_GRACE_MS);
    assert_eq!(
        due(&mut planner, T0 + grace, &starting, &groups),
        [reassign(0, 0)],
        "the grace period has ended"
    );
}

#[test]
fn restarted_process_has_one_second_to_answer() {
    let mut planner = FailoverPlanner::default();
    let groups = [owned_by(3, 8)];
    assert_eq!(due(&mut planner, T0, &node_3_down(), &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(999), &node_3_down(), &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(1_000), &node_3_down(), &groups), [reassign(3, 8)]);
}

#[test]
fn never_seen_or_removed_owner_loses_its_groups() {
    let mut planner = FailoverPlanner::default();
    let never = Judgement { down: by_node([(3, 0)]), ..node_3_down() };
    let groups = [owned_by(3, 5), owned_by(9, 4)];
    assert_eq!(due(&mut planner, T0, &never, &groups), [reassign(3, 5), reassign(9, 4)]);
    let mut planner = FailoverPlanner::default();
    let undecided = Judgement { down: BTreeMap::new(), undecided: NodeId::each([3, 9]), ..node_3_down() };
    assert_eq!(due(&mut planner, T0, &undecided, &groups), []);
}

const LEASE_WAIT: Duration = Duration::from_millis(LEASE_MS + LEASE_MARGIN_MS);

/// Returns service levels for nodes that have lost their routes (`no_route`) or may have lost them
/// (`uncertain`).
fn services(no_route: &[u64], uncertain: &[u64]) -> BTreeMap<NodeId, Service> {
    let service = |best_case| Service { surely: Extent::Nothing, perhaps: best_case };
    let unsure = uncertain.iter().map(|node| (NodeId::new(*node), service(Extent::Whole)));
    let losses = no_route.iter().map(|node| (NodeId::new(*node), service(Extent::Nothing)));
    unsure.chain(losses).collect()
}

/// Returns a state in which nodes 1 to 3 are alive, and those in `no_route` have lost their routes.
fn with_lost_routes(no_route: &[u64]) -> Judgement {
    Judgement {
        alive: by_node([(1, 7), (2, 7), (3, 7)]),
        services: services(no_route, &[]),
        ..Judgement::default()
    }
}

fn reassign_degraded(from: u64, alive: &[u64]) -> Reassign {
    Reassign { alive: NodeId::each(alive.iter().copied()), steps_aside: true, ..reassign(from, 7) }
}

#[test]
fn degraded_node_loses_its_groups_after_its_lease_expires() {
    let mut planner = FailoverPlanner::default();
    let (assessment, groups) = (with_lost_routes(&[3]), [owned_by(1, 7), owned_by(3, 7)]);
    assert_eq!(due(&mut planner, T0, &assessment, &groups), []);
    assert!(planner.is_losing_groups(NodeId::new(3)) && !planner.is_losing_groups(NodeId::new(1)));
    let over = T0 + LEASE_WAIT;
    assert_eq!(due(&mut planner, over - ms(1), &assessment, &groups), []);
    assert_eq!(due(&mut planner, over, &assessment, &groups), [reassign_degraded(3, &[1, 2])]);
    assert_eq!(due(&mut planner, over + ms(999), &assessment, &groups), [], "a proposal is pending");
    assert_eq!(due(&mut planner, over + ms(999), &assessment, &[owned_by(1, 7)]), []);
    assert!(!planner.is_losing_groups(NodeId::new(3)), "it owns nothing any more");
}

#[test]
fn restored_route_cancels_failover_and_resets_the_wait() {
    let mut planner = FailoverPlanner::default();
    let groups = [owned_by(3, 7)];
    assert_eq!(due(&mut planner, T0, &with_lost_routes(&[3]), &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(200), &with_lost_routes(&[]), &groups), []);
    assert!(!planner.is_losing_groups(NodeId::new(3)));
    assert_eq!(due(&mut planner, T0 + ms(210), &with_lost_routes(&[3]), &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(429), &with_lost_routes(&[3]), &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(430), &with_lost_routes(&[3]), &groups).len(), 1);
}

#[test]
fn only_dead_nodes_lose_groups_if_all_nodes_lack_routes() {
    let mut planner = FailoverPlanner::default();
    let all = with_lost_routes(&[1, 2, 3]);
    let groups = [owned_by(1, 7), owned_by(2, 7), owned_by(3, 7)];
    for after in [ms(0), LEASE_WAIT, ms(60_000)] {
        assert_eq!(due(&mut planner, T0 + after, &all, &groups), []);
        assert!((1..=3).all(|node| !planner.is_losing_groups(NodeId::new(node))));
    }
    let dead = Judgement { services: services(&[1, 2], &[]), ..node_3_down() };
    assert_eq!(due(&mut planner, T0 + ms(60_000), &dead, &groups), [reassign(3, 7)]);
}

#[test]
fn nodes_with_uncertain_routes_do_not_replace_a_degraded_node() {
    let mut planner = FailoverPlanner::default();
    let groups = [owned_by(1, 7), owned_by(2, 7), owned_by(3, 7)];
    let unsure = |no_route: &[u64], uncertain: &[u64]| Judgement {
        services: services(no_route, uncertain),
        ..with_lost_routes(no_route)
    };
    // The shared router has failed. Node 3 has detected it, and node 2 is about to. Node 1 reports its routes
    // as uncertain just before it would get node 3's groups.
    assert_eq!(due(&mut planner, T0, &unsure(&[3], &[2, 3]), &groups), []);
    let all_uncertain = unsure(&[3], &[1, 2, 3]);
    assert_eq!(due(&mut planner, T0 + ms(200), &all_uncertain, &groups), []);
    assert_eq!(due(&mut planner, T0 + ms(60_000), &all_uncertain, &groups), []);
    assert!(!planner.is_losing_groups(NodeId::new(3)), "no other node has better routes");
}

#[test]
fn witnesses_and_unregistered_nodes_do_not_replace_a_degraded_node() {
    let (groups, late) = ([owned_by(3, 7)], T0 + ms(60_000));
    let mut planner = FailoverPlanner::default();
    let lost = with_lost_routes(&[2, 3]);
    for now in [T0, late] {
        assert_eq!(
            planner.due_reassignments(now, &lost, &groups, context_with_witnesses(&NodeId::each([1]))),
            []
        );
    }
    let unregistered = Judgement { alive: by_node([(1, 0), (2, 7), (3, 7)]), ..with_lost_routes(&[2, 3]) };
    for now in [T0, late] {
        assert_eq!(due(&mut planner, now, &unregistered, &groups), []);
    }
}

#[test]
fn failover_prefers_nodes_with_confirmed_routes() {
    let mut planner = FailoverPlanner::default();
    let assessment = Judgement { services: services(&[], &[2]), ..node_3_down() };
    assert_eq!(
        due(&mut planner, T0, &assessment, &[owned_by(3, 7)]),
        [Reassign { alive: vec![NodeId::new(1)], ..reassign(3, 7) }]
    );
}

#[test]
fn several_degraded_nodes_lose_their_groups_at_once() {
    let mut planner = FailoverPlanner::default();
    let (assessment, groups) = (with_lost_routes(&[2, 3]), [owned_by(2, 7), owned_by(3, 7)]);
    assert_eq!(due(&mut planner, T0, &assessment, &groups), []);
    assert_eq!(
        due(&mut planner, T0 + LEASE_WAIT, &assessment, &groups),
        [reassign_degraded(2, &[1]), reassign_degraded(3, &[1])]
    );
}

#[test]
fn node_without_core_route_ranks_between_healthy_and_no_lac_route() {
    let by_extent = |extents: [Extent; 3]| {
        let service = |extent| Service { surely: extent, perhaps: extent };
        let services = (1..).zip(extents);
        Judgement {
            services: services.map(|(node, extent)| (NodeId::new(node), service(extent))).collect(),
            ..with_lost_routes(&[])
        }
    };
    let groups = [owned_by(1, 7), owned_by(2, 7), owned_by(3, 7)];
    let (nothing, part, whole) = (Extent::Nothing, Extent::Part, Extent::Whole);
    let cases = [
        ([whole, whole, part], vec![reassign_degraded(3, &[1, 2])]),
        ([part, part, nothing], vec![reassign_degraded(3, &[1, 2])]),
        ([whole, part, nothing], vec![reassign_degraded(2, &[1]), reassign_degraded(3, &[1])]),
        // The core router has failed, which affects all nodes.
        ([part, part, part], vec![]),
    ];
    for (extents, expected) in cases {
        let mut planner = FailoverPlanner::default();
        assert_eq!(due(&mut planner, T0, &by_extent(extents), &groups), []);
        let given = due(&mut planner, T0 + LEASE_WAIT, &by_extent(extents), &groups);
        assert_eq!(given, expected, "{extents:?}");
    }
}
