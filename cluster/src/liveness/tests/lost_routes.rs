//! Tests of leases and failover for nodes that have lost their routes to the LACs.

use std::collections::BTreeSet;

use super::*;
use crate::liveness::Reassign;

const LOST: Ways = Ways {
    lacs: Way::Lost,
    core: Way::There,
};

/// Returns a member's status, with the LACs unreachable if `wayless` is set.
fn with_way(wayless: bool) -> Standing {
    let mut standing = standing(1);
    let lacs = if wayless { Way::Lost } else { Way::There };
    let ways = Ways {
        lacs,
        core: Way::There,
    };
    ways.say(&mut standing);
    standing
}

/// Delivers a probe in which node 3 reports its reachability. Returns the granted lease in milliseconds.
fn say(liveness: &mut Liveness, now: u64, wayless: bool) -> u32 {
    let probe = Probe {
        sequence: now,
        boot: 1,
        standing: Some(with_way(wayless)),
    };
    give(liveness, at(now), 3, Body::Probe(probe));
    let granted = bodies(&drain(liveness))
        .into_iter()
        .find_map(|(_, body)| match body {
            Body::Ack(ack) => Some(ack.lease_ms),
            Body::Probe(_) => None,
        });
    granted.expect("acknowledged")
}

/// Runs a probe round in which node 3 reports its reachability. Returns the reassignments that are then due.
fn round(liveness: &mut Liveness, now: u64, wayless: bool) -> Vec<Reassign> {
    hear(liveness, now, wayless);
    liveness.reassign(at(now), &groups(), &BTreeSet::new())
}

/// Runs a probe round in which node 3 reports its reachability.
fn hear(liveness: &mut Liveness, now: u64, wayless: bool) {
    liveness.handle_timeout(at(now));
    let sequence = liveness.next_sequence - 1;
    give(liveness, at(now), 2, ack(sequence, 1, 0));
    let Body::Ack(of_3) = ack(sequence, 1, 0) else {
        unreachable!("an acknowledgement")
    };
    give(
        liveness,
        at(now),
        3,
        Body::Ack(ProbeAck {
            standing: Some(with_way(wayless)),
            ..of_3
        }),
    );
    drain(liveness);
}

#[test]
fn what_is_known_is_said_with_every_probe_and_acknowledgement() {
    let mut liveness = one_of_three(2);
    for (sequence, lacs) in (9..).zip([Way::Lost, Way::InDoubt, Way::There]) {
        let ways = Ways {
            lacs,
            core: Way::There,
        };
        liveness.set_ways(ways);
        liveness.handle_timeout(liveness.poll_timeout());
        let probe = Probe {
            sequence,
            boot: 4,
            standing: Some(standing(2)),
        };
        give(&mut liveness, at(0), 3, Body::Probe(probe));
        let said: Vec<Ways> = bodies(&drain(&mut liveness))
            .iter()
            .map(|(_, body)| match body {
                Body::Probe(probe) => probe.standing,
                Body::Ack(ack) => ack.standing,
            })
            .map(|standing| Ways::heard(&standing.expect("always")))
            .collect();
        assert_eq!(said, [ways; 3]);
        assert_eq!(liveness.ways()[&NodeId::new(1)], ways);
    }
}

#[test]
fn nobody_vouches_for_who_has_no_way_and_its_groups_go_when_the_last_lease_is_over() {
    let mut liveness = one_of_three(1);
    rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    assert_eq!(round(&mut liveness, 1_000, false), []);
    assert!(say(&mut liveness, 1_000, false) > 0);
    assert_eq!(round(&mut liveness, 1_020, true), []);
    assert_eq!(say(&mut liveness, 1_021, true), 0);
    for now in (1_040..1_240).step_by(20) {
        assert_eq!(round(&mut liveness, now, true), [], "{now}");
        assert_eq!(say(&mut liveness, now, true), 0, "{now}");
    }
    let due = round(&mut liveness, 1_240, true);
    let expected = Reassign {
        from: NodeId::new(3),
        incarnation: 5,
        alive: NodeId::each([1, 2]),
        steps_aside: true,
    };
    assert_eq!(due, [expected]);
    assert!(liveness.is_alive(NodeId::new(3)), "it votes and forwards");
    assert_eq!(say(&mut liveness, 1_241, false), 0, "it may not know of its loss");
    liveness.handle_verdict(NodeId::new(3), 10);
    assert_eq!(round(&mut liveness, 1_260, false), []);
    assert!(say(&mut liveness, 1_261, false) > 0);
}

#[test]
fn a_leader_without_a_way_holds_itself_for_stale_and_gives_its_own_groups_away() {
    let mut liveness = one_of_three(1);
    rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    assert_eq!(round(&mut liveness, 1_000, false), []);
    assert!(liveness.fresh_until() > Some(at(1_000)));
    liveness.set_ways(LOST);
    for now in (1_020..1_240).step_by(20) {
        assert_eq!(round(&mut liveness, now, false), [], "{now}");
        assert_eq!(liveness.fresh_until(), Some(Duration::ZERO), "{now}");
    }
    assert!(
        say(&mut liveness, 1_239, false) > 0,
        "it leads, and vouches for others"
    );
    let expected = Reassign {
        from: NodeId::new(1),
        incarnation: 1,
        alive: NodeId::each([2, 3]),
        steps_aside: true,
    };
    assert_eq!(round(&mut liveness, 1_240, false), [expected]);
    let given = groups().map(|group| Ownership {
        owner: NodeId::new(2),
        ..group
    });
    liveness.handle_verdict(NodeId::new(1), 10);
    assert_eq!(liveness.reassign(at(1_241), &given, &BTreeSet::new()), []);
    assert!(
        liveness.fresh_until() > Some(at(1_240)),
        "it owns nothing any more"
    );
}

#[test]
fn where_nobody_has_a_way_everybody_is_vouched_for() {
    let mut liveness = one_of_three(1);
    liveness.set_ways(LOST);
    rounds(&mut liveness, 0, 1_000, &[2, 3], 1);
    // Node 2 has routes, but is a witness and serves no LACs.
    for now in (1_000..3_000).step_by(20) {
        hear(&mut liveness, now, true);
        let due = liveness.reassign(at(now), &groups(), &NodeId::each([2]));
        assert!(due.is_empty(), "{due:?}");
    }
    assert!(say(&mut liveness, 3_000, true) > 0);
}
