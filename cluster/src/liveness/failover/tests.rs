//! Tests of failover decisions: which groups move, to which nodes, and when.

use super::*;
use crate::ids::Epoch;
use crate::limits::{LEASE_MARGIN_MS, LEASE_MS};
use crate::testing::by_node;

const T0: Duration = Duration::from_secs(100);

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn owned(owner: u64, incarnation: u64) -> Ownership {
    Ownership {
        owner: NodeId::new(owner),
        epoch: Epoch::new(1),
        incarnation,
    }
}

/// Returns a state in which nodes 1 and 2 are alive and node 3 is down, all with incarnation 7.
fn judgement() -> Judgement {
    Judgement {
        alive: by_node([(1, 7), (2, 7)]),
        services: BTreeMap::new(),
        down: by_node([(3, 7)]),
        undecided: BTreeSet::new(),
    }
}

fn reassign(from: u64, incarnation: u64) -> Reassign {
    Reassign {
        from: NodeId::new(from),
        incarnation,
        alive: NodeId::each([1, 2]),
        steps_aside: false,
    }
}

fn due(takeover: &mut Takeover, now: Duration, judgement: &Judgement, groups: &[Ownership]) -> Vec<Reassign> {
    takeover.due(now, judgement, groups, with(&BTreeSet::new()))
}

/// Returns a context in which all members are healthy.
fn with(witnesses: &BTreeSet<NodeId>) -> Circumstances<'_> {
    Circumstances {
        witnesses,
        health: const { &BTreeMap::new() },
        timers: Timers::default(),
    }
}

#[test]
fn who_is_down_loses_its_groups_once() {
    let mut takeover = Takeover::default();
    let groups = [owned(1, 7), owned(3, 6), owned(3, 7)];
    assert_eq!(due(&mut takeover, T0, &judgement(), &groups), [reassign(3, 7)]);
    assert_eq!(
        due(&mut takeover, T0 + ms(999), &judgement(), &groups),
        [],
        "one under way"
    );
    assert_eq!(
        due(&mut takeover, T0 + ms(1_000), &judgement(), &groups),
        [reassign(3, 7)],
        "taken for lost"
    );
}

#[test]
fn after_a_verdict_without_effect_it_is_repeated_every_100_ms() {
    let mut takeover = Takeover::default();
    let groups = [owned(3, 7)];
    assert_eq!(due(&mut takeover, T0, &judgement(), &groups).len(), 1);
    takeover.handle_verdict(NodeId::new(3));
    assert_eq!(due(&mut takeover, T0 + ms(99), &judgement(), &groups), []);
    assert_eq!(due(&mut takeover, T0 + ms(100), &judgement(), &groups).len(), 1);
    assert_eq!(
        due(&mut takeover, T0 + ms(200), &judgement(), &groups),
        [],
        "again one under way"
    );
}

#[test]
fn nothing_is_due_when_all_owners_live_or_nobody_can_inherit() {
    let mut takeover = Takeover::default();
    assert_eq!(
        due(&mut takeover, T0, &judgement(), &[owned(1, 7), owned(2, 7)]),
        []
    );
    let none = Judgement {
        alive: by_node([(1, 0), (2, 7)]),
        ..judgement()
    };
    let witnesses = NodeId::each([2]);
    assert_eq!(
        takeover.due(T0, &none, &[owned(3, 7)], with(&witnesses)),
        [],
        "unregistered, and a witness"
    );
}

#[test]
fn a_witness_inherits_nothing() {
    let mut takeover = Takeover::default();
    let due = takeover.due(T0, &judgement(), &[owned(3, 7)], with(&NodeId::each([1])));
    assert_eq!(
        due,
        [Reassign {
            alive: vec![NodeId::new(2)],
            ..reassign(3, 7)
        }]
    );
}

#[test]
fn groups_of_nobody_wait_for_those_who_start() {
    let mut takeover = Takeover::default();
    let groups = [owned(0, 0)];
    let starting = Judgement {
        undecided: NodeId::each([4]),
        ..judgement()
    };
    assert_eq!(due(&mut takeover, T0, &starting, &groups), []);
    let unregistered = Judgement {
        alive: by_node([(1, 7), (2, 0)]),
        ..judgement()
    };
    assert_eq!(due(&mut takeover, T0 + ms(10), &unregistered, &groups), []);
    assert_eq!(
        due(&mut takeover, T0 + ms(20), &judgement(), &groups),
        [reassign(0, 0)]
    );

    let mut takeover = Takeover::default();
    assert_eq!(due(&mut takeover, T0, &starting, &groups), []);
    let patience = ms(START_GRACE_MS);
    assert_eq!(
        due(&mut takeover, T0 + patience, &starting, &groups),
        [reassign(0, 0)],
        "not for ever"
    );
}

#[test]
fn a_process_born_again_has_a_second_to_be_heard() {
    let mut takeover = Takeover::default();
    let groups = [owned(3, 8)];
    assert_eq!(due(&mut takeover, T0, &judgement(), &groups), []);
    assert_eq!(due(&mut takeover, T0 + ms(999), &judgement(), &groups), []);
    assert_eq!(
        due(&mut takeover, T0 + ms(1_000), &judgement(), &groups),
        [reassign(3, 8)]
    );
}

#[test]
fn an_owner_never_heard_or_no_member_loses_what_the_table_knows() {
    let mut takeover = Takeover::default();
    let never = Judgement {
        down: by_node([(3, 0)]),
        ..judgement()
    };
    let groups = [owned(3, 5), owned(9, 4)];
    assert_eq!(
        due(&mut takeover, T0, &never, &groups),
        [reassign(3, 5), reassign(9, 4)]
    );
    let mut takeover = Takeover::default();
    let undecided = Judgement {
        down: BTreeMap::new(),
        undecided: NodeId::each([3, 9]),
        ..judgement()
    };
    assert_eq!(due(&mut takeover, T0, &undecided, &groups), []);
}

const NOBODY_VOUCHES: Duration = Duration::from_millis(LEASE_MS + LEASE_MARGIN_MS);

/// Returns service levels for nodes that have lost their routes (`wayless`) or may have lost them
/// (`in_doubt`).
fn services(wayless: &[u64], in_doubt: &[u64]) -> BTreeMap<NodeId, Service> {
    let service = |perhaps| Service {
        surely: Extent::Nothing,
        perhaps,
    };
    let doubts = in_doubt
        .iter()
        .map(|node| (NodeId::new(*node), service(Extent::Whole)));
    let losses = wayless
        .iter()
        .map(|node| (NodeId::new(*node), service(Extent::Nothing)));
    doubts.chain(losses).collect()
}

/// Returns a state in which nodes 1 to 3 are alive, and those in `wayless` have lost their routes.
fn without_way(wayless: &[u64]) -> Judgement {
    Judgement {
        alive: by_node([(1, 7), (2, 7), (3, 7)]),
        services: services(wayless, &[]),
        ..Judgement::default()
    }
}

fn leaves(from: u64, alive: &[u64]) -> Reassign {
    Reassign {
        alive: NodeId::each(alive.iter().copied()),
        steps_aside: true,
        ..reassign(from, 7)
    }
}

#[test]
fn who_has_lost_its_way_loses_its_groups_when_nobody_vouches_for_it() {
    let mut takeover = Takeover::default();
    let (judgement, groups) = (without_way(&[3]), [owned(1, 7), owned(3, 7)]);
    assert_eq!(due(&mut takeover, T0, &judgement, &groups), []);
    assert!(takeover.is_leaving(NodeId::new(3)) && !takeover.is_leaving(NodeId::new(1)));
    let over = T0 + NOBODY_VOUCHES;
    assert_eq!(due(&mut takeover, over - ms(1), &judgement, &groups), []);
    assert_eq!(
        due(&mut takeover, over, &judgement, &groups),
        [leaves(3, &[1, 2])]
    );
    assert_eq!(
        due(&mut takeover, over + ms(999), &judgement, &groups),
        [],
        "one under way"
    );
    assert_eq!(due(&mut takeover, over + ms(999), &judgement, &[owned(1, 7)]), []);
    assert!(!takeover.is_leaving(NodeId::new(3)), "it owns nothing any more");
}

#[test]
fn a_way_that_is_back_in_time_ends_it_and_the_next_loss_begins_anew() {
    let mut takeover = Takeover::default();
    let groups = [owned(3, 7)];
    assert_eq!(due(&mut takeover, T0, &without_way(&[3]), &groups), []);
    assert_eq!(due(&mut takeover, T0 + ms(200), &without_way(&[]), &groups), []);
    assert!(!takeover.is_leaving(NodeId::new(3)));
    assert_eq!(due(&mut takeover, T0 + ms(210), &without_way(&[3]), &groups), []);
    assert_eq!(due(&mut takeover, T0 + ms(429), &without_way(&[3]), &groups), []);
    assert_eq!(
        due(&mut takeover, T0 + ms(430), &without_way(&[3]), &groups).len(),
        1
    );
}

#[test]
fn where_nobody_has_a_way_nothing_moves_and_the_dead_are_replaced_all_the_same() {
    let mut takeover = Takeover::default();
    let all = without_way(&[1, 2, 3]);
    let groups = [owned(1, 7), owned(2, 7), owned(3, 7)];
    for after in [ms(0), NOBODY_VOUCHES, ms(60_000)] {
        assert_eq!(due(&mut takeover, T0 + after, &all, &groups), []);
        assert!((1..=3).all(|node| !takeover.is_leaving(NodeId::new(node))));
    }
    let dead = Judgement {
        services: services(&[1, 2], &[]),
        ..judgement()
    };
    assert_eq!(
        due(&mut takeover, T0 + ms(60_000), &dead, &groups),
        [reassign(3, 7)]
    );
}

#[test]
fn whom_doubt_has_reached_is_nobody_to_count_on() {
    let mut takeover = Takeover::default();
    let groups = [owned(1, 7), owned(2, 7), owned(3, 7)];
    let doubts = |wayless: &[u64], in_doubt: &[u64]| Judgement {
        services: services(wayless, in_doubt),
        ..without_way(wayless)
    };
    // The shared router has failed. Node 3 has detected it, node 2 is about to, and node 1 becomes uncertain
    // just in time.
    assert_eq!(due(&mut takeover, T0, &doubts(&[3], &[2, 3]), &groups), []);
    let nobody = doubts(&[3], &[1, 2, 3]);
    assert_eq!(due(&mut takeover, T0 + ms(200), &nobody, &groups), []);
    assert_eq!(due(&mut takeover, T0 + ms(60_000), &nobody, &groups), []);
    assert!(
        !takeover.is_leaving(NodeId::new(3)),
        "it serves as well as anybody"
    );
}

#[test]
fn witnesses_and_the_unregistered_are_no_somebody_with_a_way() {
    let (groups, late) = ([owned(3, 7)], T0 + ms(60_000));
    let mut takeover = Takeover::default();
    let lost = without_way(&[2, 3]);
    for now in [T0, late] {
        assert_eq!(takeover.due(now, &lost, &groups, with(&NodeId::each([1]))), []);
    }
    let unregistered = Judgement {
        alive: by_node([(1, 0), (2, 7), (3, 7)]),
        ..without_way(&[2, 3])
    };
    for now in [T0, late] {
        assert_eq!(due(&mut takeover, now, &unregistered, &groups), []);
    }
}

#[test]
fn who_may_have_no_way_inherits_nothing_where_another_has_one() {
    let mut takeover = Takeover::default();
    let judgement = Judgement {
        services: services(&[], &[2]),
        ..judgement()
    };
    assert_eq!(
        due(&mut takeover, T0, &judgement, &[owned(3, 7)]),
        [Reassign {
            alive: vec![NodeId::new(1)],
            ..reassign(3, 7)
        }]
    );
}

#[test]
fn several_without_a_way_lose_their_groups_at_once() {
    let mut takeover = Takeover::default();
    let (judgement, groups) = (without_way(&[2, 3]), [owned(2, 7), owned(3, 7)]);
    assert_eq!(due(&mut takeover, T0, &judgement, &groups), []);
    assert_eq!(
        due(&mut takeover, T0 + NOBODY_VOUCHES, &judgement, &groups),
        [leaves(2, &[1]), leaves(3, &[1])]
    );
}

#[test]
fn who_lacks_the_core_gives_to_those_who_have_both_and_takes_from_those_who_cannot_answer_lacs() {
    let by_extent = |extents: [Extent; 3]| {
        let service = |extent| Service {
            surely: extent,
            perhaps: extent,
        };
        let services = (1..).zip(extents);
        Judgement {
            services: services
                .map(|(node, extent)| (NodeId::new(node), service(extent)))
                .collect(),
            ..without_way(&[])
        }
    };
    let groups = [owned(1, 7), owned(2, 7), owned(3, 7)];
    let (nothing, part, whole) = (Extent::Nothing, Extent::Part, Extent::Whole);
    let cases = [
        ([whole, whole, part], vec![leaves(3, &[1, 2])]),
        ([part, part, nothing], vec![leaves(3, &[1, 2])]),
        ([whole, part, nothing], vec![leaves(2, &[1]), leaves(3, &[1])]),
        // The core router has failed, which affects all nodes.
        ([part, part, part], vec![]),
    ];
    for (extents, expected) in cases {
        let mut takeover = Takeover::default();
        assert_eq!(due(&mut takeover, T0, &by_extent(extents), &groups), []);
        let given = due(&mut takeover, T0 + NOBODY_VOUCHES, &by_extent(extents), &groups);
        assert_eq!(given, expected, "{extents:?}");
    }
}
